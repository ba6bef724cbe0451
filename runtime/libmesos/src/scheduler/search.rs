//! Finds the leading master, and subscribes the scheduler to it.

use super::login::Login;
use crate::http::{ANSWER_TIMEOUT, Client, Endpoint, Events, text, within};
use crate::{duration, say};
use hyper::body::Bytes;
use hyper::header::LOCATION;
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};
use tepui_locator::find::Masters;
use tepui_mesos_v1::v1::scheduler::{Event, event::Subscribed};

const STREAM_ID: &str = "mesos-stream-id";

/// The environment variable that sets how long a new driver waits for the first answer of any
/// master.
const TIMEOUT_VARIABLE: &str = "TEPUI_LIBMESOS_PATIENCE";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(15);

/// In the first round of the search for the leader, how long to wait for a master's response before
/// asking the next master.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The lower and upper limits of the pause between two rounds of querying the masters. Within them,
/// the pause is a tenth of the time that the search for the leader has taken so far.
const PAUSE_MIN: Duration = Duration::from_millis(40);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How often to log why the search is still in progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum number of masters that the search remembers, or asks in one round, in addition to
/// the masters that the user has named.
const LEARNT_MAX: usize = 16;

/// A subscription that the leader has accepted.
pub struct Subscription {
    pub subscribed: Subscribed,
    pub events: Events,
    /// The endpoint to which the scheduler's calls are sent during this subscription.
    pub endpoint: Endpoint,
}

enum Answer {
    Subscribed(Box<Subscription>),
    Elsewhere(String),
    Later(String),
    Refused(String),
}

/// A driver's state for finding the leading master.
pub struct Search {
    masters: Masters,
    /// The master addresses that the driver has learned from redirects or from ZooKeeper, the most
    /// recent first.
    learnt: VecDeque<String>,
    login: Login,
    /// How long to wait for the first response from any master. `None` once a master has responded,
    /// because the configured address is then known to be correct.
    first_contact_timeout: Option<Duration>,
}

impl Search {
    pub(crate) fn new(master: &str, login: Login) -> Result<Search, String> {
        let master = master.trim();
        // libmesos also accepts the master's pid, `master@HOST:PORT`. Strip only this exact prefix,
        // because a ZooKeeper URL with a login contains an `@` too.
        let masters = master.trim_prefix("master@").parse();
        let masters = masters.map_err(|why| {
            format!("wrong address of the masters: {why}. Use HOST:PORT,HOST:PORT or zk://")
        })?;
        Ok(Search {
            masters,
            learnt: VecDeque::new(),
            login,
            first_contact_timeout: Some(duration(TIMEOUT_VARIABLE)?.unwrap_or(TIMEOUT_DEFAULT)),
        })
    }

    /// Sends the SUBSCRIBE that `call` builds to the masters until one accepts it. A returned error
    /// is permanent.
    pub(crate) async fn subscribe(
        &mut self,
        call: impl Fn() -> Vec<u8>,
    ) -> Result<Subscription, String> {
        let start = Instant::now();
        let mut reported = None;
        loop {
            // Raise the timeout over time, so that a slow master eventually gets through.
            let limit = (PROBE_TIMEOUT + start.elapsed() / 4).min(ANSWER_TIMEOUT);
            let mut failures = Vec::new();
            if let Some(subscription) = self.round(&call, limit, &mut failures).await? {
                return Ok(subscription);
            }
            let is_denied = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
            let is_hopeless = failures.iter().any(is_denied);
            let why: Vec<String> = failures.iter().map(io::Error::to_string).collect();
            let why = why.join("; ");
            match self.first_contact_timeout {
                Some(_) if is_hopeless => return Err(format!("cannot reach a master: {why}")),
                Some(timeout) if start.elapsed() >= timeout => {
                    return Err(format!(
                        "cannot reach a master: {why}. Check the address, or set \
                         {TIMEOUT_VARIABLE}=10mins to wait longer"
                    ));
                }
                _ => {}
            }
            if reported.is_none_or(|last: Instant| last.elapsed() >= REPORT_INTERVAL) {
                say(&format!("waiting for a leading master: {why}"));
                reported = Some(Instant::now());
            }
            tokio::time::sleep((start.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    /// Tries each master once, in search of the leader.
    async fn round(
        &mut self,
        call: &impl Fn() -> Vec<u8>,
        limit: Duration,
        failures: &mut Vec<io::Error>,
    ) -> Result<Option<Subscription>, String> {
        let named = self.masters.addresses().iter();
        let mut waiting: VecDeque<String> = self.learnt.iter().chain(named).cloned().collect();
        let mut asked = Vec::new();
        let asked_max = waiting.len() + LEARNT_MAX;
        while asked.len() < asked_max
            && let Some(next) = waiting.pop_front()
        {
            let address = match self.masters.target(next).find().await {
                Ok(address) if asked.contains(&address) => continue,
                Ok(address) => address,
                Err(error) => {
                    failures.push(error);
                    continue;
                }
            };
            asked.push(address.clone());
            let failed = |kind, why: String| io::Error::new(kind, format!("{address}: {why}"));
            match self.ask(&address, call, limit).await {
                Ok(Answer::Subscribed(subscription)) => {
                    self.learn(address);
                    return Ok(Some(*subscription));
                }
                Ok(Answer::Elsewhere(leader)) => {
                    self.learn(address);
                    waiting.push_front(leader);
                }
                Ok(Answer::Later(why)) => {
                    failures.push(failed(io::ErrorKind::Other, why));
                    self.learn(address);
                }
                Ok(Answer::Refused(why)) => return Err(why),
                Err(error) => failures.push(failed(error.kind(), error.to_string())),
            }
        }
        Ok(None)
    }

    fn learn(&mut self, master: String) {
        self.first_contact_timeout = None;
        self.learnt.retain(|known| *known != master);
        self.learnt.push_front(master);
        self.learnt.truncate(LEARNT_MAX);
    }

    async fn ask(
        &self,
        address: &str,
        call: &impl Fn() -> Vec<u8>,
        limit: Duration,
    ) -> io::Result<Answer> {
        let mut client = Client::new(Endpoint {
            address: address.to_owned(),
            path: "/api/v1/scheduler",
            tls: self.login.tls.clone(),
            headers: self.login.headers.clone(),
        });
        // Probe before sending SUBSCRIBE. A paused master would process the SUBSCRIBE when it
        // resumes, and that stale call would replace the scheduler's newer subscription.
        client.probe(limit).await?;
        within(ANSWER_TIMEOUT, self.answer(client, call().into())).await
    }

    async fn answer(&self, mut client: Client, call: Bytes) -> io::Result<Answer> {
        let response = client.open(call).await?;
        let status = response.status();
        let mut endpoint = client.endpoint;
        let location = response.headers().get(LOCATION);
        let leader = location.and_then(|url| url.to_str().ok()?.split('/').nth(2));
        let stream_id = response.headers().get(STREAM_ID).cloned();
        let refused = |why| Answer::Refused(format!("{} refuses: {why}", endpoint.address));
        Ok(match (status.as_u16(), leader, stream_id) {
            (200, _, Some(stream_id)) => {
                endpoint.headers.insert(STREAM_ID, stream_id);
                let mut events = Events::new(response);
                let first: Event = events.next().await?;
                match (first.subscribed, first.error) {
                    (Some(subscribed), _) => Answer::Subscribed(Box::new(Subscription {
                        subscribed,
                        events,
                        endpoint,
                    })),
                    // Pass on the master's error message unchanged, because schedulers compare it
                    // with the messages of Mesos.
                    (None, Some(error)) => Answer::Refused(error.message.unwrap_or_default()),
                    (None, None) => return Err(io::Error::other("its first event is wrong")),
                }
            }
            (307, Some(leader), _) => Answer::Elsewhere(leader.to_owned()),
            (429 | 503, ..) => Answer::Later(text(response).await?),
            (401, ..) => refused(self.login.advice().unwrap_or(text(response).await?)),
            (400 | 403 | 413, ..) => refused(text(response).await?),
            _ => return Err(io::Error::other(format!("it is not a master ({status})"))),
        })
    }
}
