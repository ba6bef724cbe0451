//! The session of a scheduler's driver: it stays subscribed to the master, and sends the
//! scheduler's calls in order.

pub mod calls;
mod framework;
mod login;
mod search;

use crate::driver::{Callback, Driver, Order, Status};
use crate::http::{ANSWER_TIMEOUT, Client, Events, IDLE, within};
use crate::say;
use framework::Framework;
use login::Login;
use search::{Search, Subscription};
use std::cell::RefCell;
use std::io;
use std::time::Duration;
use tepui_mesos_v1::protobuf::encode;
use tepui_mesos_v1::v1::scheduler::{Call, Event, call::Type};
use tepui_mesos_v1::v1::{Credential, FrameworkInfo};

/// How many heartbeats may be missing, as Mesos advises.
const HEARTBEATS_MISSED_MAX: f64 = 5.0;

/// After the connection to a master has failed, how long its stream is still read for a final error
/// event.
const LAST_LOOK: Duration = Duration::from_millis(100);

/// The settings of a scheduler session, taken from the fields of a `MesosSchedulerDriver`.
pub struct Settings {
    pub info: FrameworkInfo,
    pub suppressed: Vec<String>,
    pub master: String,
    pub acknowledges: bool,
    pub credential: Option<Credential>,
}

/// A scheduler driver's session with the masters, set up but not yet running.
pub struct Session {
    search: Search,
    framework: RefCell<Framework>,
}

impl Session {
    pub(crate) fn new(mut settings: Settings) -> Result<Session, String> {
        let login = Login::new(settings.credential.take())?;
        Ok(Session {
            search: Search::new(&settings.master, login)?,
            framework: RefCell::new(Framework::new(settings)?),
        })
    }

    /// Runs until the driver stops, or a master refuses the framework.
    pub(crate) async fn run(mut self, driver: &Driver) -> Result<(), String> {
        let framework = &self.framework;
        // Keep the previous stream open until there is a new one. If the master was only slow,
        // closing it would start the failover timeout, which is often 0.
        let mut _previous: Option<Events> = None;
        loop {
            let subscription = tokio::select! {
                biased;
                () = wait(driver, framework) => return Ok(()),
                found = self.search.subscribe(|| framework.borrow_mut().subscription()) => found?,
            };
            _previous = None;
            let Subscription {
                subscribed,
                mut events,
                endpoint,
            } = subscription;
            let interval = subscribed.heartbeat_interval_seconds.unwrap_or(15.0);
            let silence = Duration::try_from_secs_f64(interval * HEARTBEATS_MISSED_MAX)
                .unwrap_or(Duration::MAX)
                .max(ANSWER_TIMEOUT);
            let first = framework.borrow_mut().subscribed(subscribed, driver);
            let mut client = Client::new(endpoint);
            let ended = tokio::select! {
                // Poll the events first: if a call has failed, an error event may explain why.
                biased;
                refused = read(driver, framework, &mut events, silence) => refused.map(Err),
                stopped = write(driver, framework, &mut client, first) => stopped.map(Ok),
            };
            let error = match ended {
                Ok(ended) => return ended,
                Err(error) => error,
            };
            // Read the rest of the stream before subscribing again. If this process was paused, a
            // timeout may fire before it reads the error event which says that another scheduler
            // has taken over.
            let rest = read(driver, framework, &mut events, silence);
            if let Ok(refused) = within(LAST_LOOK, rest).await {
                return Err(refused);
            }
            // An aborted driver must not subscribe again: that would take the framework away from
            // the scheduler that replaced it.
            if driver.status() != Status::Running {
                return Ok(());
            }
            say(&format!(
                "lost the master {}: {error}",
                client.endpoint.address
            ));
            framework.borrow_mut().lost(driver);
            _previous = Some(events);
        }
    }
}

/// Handles the driver's commands while there is no subscription, until one of them stops the
/// session.
async fn wait(driver: &Driver, framework: &RefCell<Framework>) {
    while let Order::Send(call) = driver.order().await {
        let call = calls::read(&call);
        let mut framework = framework.borrow_mut();
        match framework.note(&call) {
            Ok(()) => framework.unsent(&call, driver),
            Err(why) => driver.fail(why),
        }
    }
}

/// Reads the master's events and passes them to the framework, until an error event arrives.
/// Returns the message of that error.
async fn read(
    driver: &Driver,
    framework: &RefCell<Framework>,
    events: &mut Events,
    silence: Duration,
) -> io::Result<String> {
    loop {
        driver.room().await;
        let event: Event = within(silence, events.next()).await?;
        if let Some(error) = event.error {
            return Ok(error.message.unwrap_or_default());
        }
        if let Some(callback) = framework.borrow_mut().event(event) {
            driver.call_back(callback);
        }
    }
}

/// Sends the calls in `first` to the master, and then the calls that the user's scheduler makes,
/// until the driver stops.
async fn write(
    driver: &Driver,
    framework: &RefCell<Framework>,
    client: &mut Client,
    first: Vec<Call>,
) -> io::Result<()> {
    let mut next = first;
    loop {
        for call in next.drain(..) {
            send(driver, framework, client, call).await?;
        }
        match tokio::time::timeout(IDLE, driver.order()).await {
            Ok(Order::Send(call)) => {
                let call = calls::with_following(calls::read(&call), driver);
                match framework.borrow_mut().note(&call) {
                    Ok(()) => next.push(call),
                    Err(why) => driver.fail(why),
                }
            }
            Ok(Order::Abort) => next = framework.borrow_mut().abort(),
            Ok(Order::Stop { tears_down: false }) => return Ok(()),
            Ok(Order::Stop { tears_down: true }) => {
                let teardown = calls::of(Type::Teardown);
                if let Err(error) = send(driver, framework, client, teardown).await {
                    say(&format!("the framework may not be removed: {error}"));
                }
                return Ok(());
            }
            Err(_) => {
                // Probe the leader while there are no calls. Missing heartbeats alone would take a
                // minute to reveal that its host is down.
                client.probe(ANSWER_TIMEOUT).await?;
                next.extend(framework.borrow_mut().unwanted());
            }
        }
    }
}

async fn send(
    driver: &Driver,
    framework: &RefCell<Framework>,
    client: &mut Client,
    mut call: Call,
) -> io::Result<()> {
    framework.borrow_mut().sending(&mut call);
    let Err((status, why)) = client.call(encode(&call)).await? else {
        return Ok(());
    };
    // The subscription has ended. Its event stream will report the reason.
    if status.is_redirection() || why.contains("not subscribed") || why.contains("stream ID") {
        return Ok(());
    }
    let name = call.r#type.map_or("a call", Type::name);
    let why = format!("the master refuses {name}: {why}");
    if call.update_framework.is_some() {
        // Abort the driver, but keep the subscription, so that `stop` can still remove the
        // framework.
        driver.fail(why);
        return Ok(());
    }
    say(&why);
    let updates: Vec<Callback> = framework.borrow_mut().refused(&call, &why);
    updates
        .into_iter()
        .for_each(|update| driver.call_back(update));
    // The master rejected the call, so it still counts these offers as outstanding. Decline them.
    if let Some(accept) = call.accept {
        let mut decline = calls::decline(accept.offer_ids, accept.filters);
        framework.borrow_mut().sending(&mut decline);
        let _refused = client.call(encode(&decline)).await?;
    }
    Ok(())
}
