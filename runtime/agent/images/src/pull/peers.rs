//! Requests blobs from other agents.

use crate::digest::Digest;
use crate::error::Error;
use hyper::header::{HeaderMap, HeaderValue, RANGE};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tepui_http::secure::Expect;
use tepui_http::{Http, Proxies, Request, Response, Timeouts, TlsError, Url, connector, encoded};
use tepui_process::http::images::BLOBS;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// Further sources are ignored.
const PEERS_MAX: usize = 16;
/// If an agent has not responded after this time, the next one is asked too.
const STAGGER: Duration = Duration::from_millis(200);
/// A transfer that stalls for this long continues from another agent.
const STALL: Duration = Duration::from_secs(3);

/// How long to wait for any agent to respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The image's registry may be faster.
    Short,
    /// There is no other source.
    Long,
}

/// The client for all requests to other agents.
pub(crate) fn client() -> Result<Arc<Http>, Error> {
    let tls = connector(None);
    let tls = tls.map_err(|TlsError { action, reason }| Error::Storage { action, reason })?;
    let timeouts = Timeouts {
        stall: STALL,
        ..Timeouts::default()
    };
    let http = Http::new(tls, timeouts, Proxies::default());
    Ok(Arc::new(http.in_cluster(Expect::Agent)))
}

/// The agents that have copies of one image.
pub(super) struct Peers {
    http: Arc<Http>,
    /// The image's registry.
    host: String,
    /// The agent that responded last comes first, so a dead one delays only the first blob.
    addresses: Mutex<Vec<String>>,
    /// Set once a short wait has passed without a response, so that other blobs skip that wait.
    is_silent: AtomicBool,
}

const NO_COPY: &str =
    "this agent's copy is missing or was damaged, and no other agent has one. Push the image again";

impl Peers {
    pub(super) fn new(http: Arc<Http>, host: &str, addresses: &[String]) -> Peers {
        Peers {
            http,
            host: host.to_owned(),
            addresses: Mutex::new(addresses.iter().take(PEERS_MAX).cloned().collect()),
            is_silent: AtomicBool::new(false),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses.lock().is_empty()
    }

    /// The first response with the blob's bytes from `start` on, and the address of its agent.
    /// `failed` has the agents that are not asked, each with the cause, and receives further ones.
    pub(super) async fn request(
        &self,
        digest: &Digest,
        start: u64,
        wait: Wait,
        failed: &mut Vec<(String, String)>,
    ) -> Result<(String, Response), Error> {
        let mut waiting = self.addresses.lock().clone();
        waiting.retain(|address| failed.iter().all(|(other, _)| other != address));
        let timeout = match wait {
            Wait::Short if self.is_silent.load(Ordering::Relaxed) => {
                return Err(self.lacking(digest, "they do not respond"));
            }
            Wait::Short => Duration::from_secs(1),
            Wait::Long => Duration::from_secs(10),
        };
        let deadline = Instant::now() + timeout;
        let mut waiting = waiting.into_iter();
        let mut running = JoinSet::new();
        loop {
            if let Some(address) = waiting.next() {
                let target = format!("{BLOBS}/{digest}?registry={}", encoded(&self.host));
                let http = Arc::clone(&self.http);
                running.spawn_boxed(async move {
                    let response = ask(&http, &address, &target, start).await;
                    (address, response)
                });
            } else if running.is_empty() {
                let causes = failed.iter().map(|(agent, why)| format!("{agent}: {why}"));
                let causes = Vec::from_iter(causes).join("; ");
                return Err(match causes.is_empty() {
                    true => self.lacking(digest, NO_COPY),
                    false => self.lacking(digest, &causes),
                });
            }
            tokio::select! {
                biased;
                Some(Ok((address, response))) = running.join_next() => match response {
                    Ok(response) => {
                        self.addresses.lock().sort_by_key(|other| *other != address);
                        return Ok((address, response));
                    }
                    Err(why) => failed.push((address, why)),
                },
                () = sleep_until(deadline) => {
                    self.is_silent.store(true, Ordering::Relaxed);
                    return Err(self.lacking(digest, "they do not respond"));
                }
                () = sleep(STAGGER) => {}
            }
        }
    }

    fn lacking(&self, digest: &Digest, why: &str) -> Error {
        Error::Copies(format!("no agent has sent {digest}: {why}"))
    }
}

async fn ask(http: &Http, address: &str, target: &str, start: u64) -> Result<Response, String> {
    let url = Url::new(false, address, target).map_err(|error| error.to_string())?;
    let mut headers = HeaderMap::new();
    if start > 0 {
        let range = HeaderValue::from_str(&format!("bytes={start}-"));
        headers.insert(RANGE, range.expect("digits are valid in a header"));
    }
    let response = http.send(&url, Request::get(headers)).await;
    let response = response.map_err(|failure| failure.reason)?;
    match response.status.as_u16() {
        200 | 206 => Ok(response),
        404 => Err(String::from("it does not have the blob")),
        status => Err(format!("status {status}")),
    }
}
