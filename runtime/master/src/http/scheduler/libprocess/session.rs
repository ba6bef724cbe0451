//! Handles the session of one scheduler that uses the libprocess protocol, from its first message
//! to the end of its subscription.

use super::refusals::Cause;
use super::{Delivery, Driver, link};
use crate::http::scheduler::{EventStream, SchedulerHttp};
use crate::peers;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::Reject;
use tepui_core::message::operator::Request;
use tepui_core::message::scheduler::{Call, Event, ToScheduler};
use tepui_core_master::Input;
use tepui_libprocess::{FromDriver, ToDriver};
use tepui_mesos::convert::ids;
use tepui_mesos::convert::scheduler::Called;
use tepui_mesos::media::Codec;
use tepui_process::access::{Caller, Credential, Denied};
use tepui_process::http::body::aside;
use tepui_process::http::hangup::Hangup;
use tepui_process::net::Kind;
use tokio::net::TcpStream;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a login stays valid if no subscription follows. The driver tries to subscribe at least
/// once a minute.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(120);

/// A driver that sends calls without being subscribed is aborted after this time. The delay lets it
/// learn about a new leader from ZooKeeper, and subscribe again.
const UNSUBSCRIBED_TIMEOUT: Duration = Duration::from_secs(5);

/// How long calls are still accepted after the master's connection to the driver has closed. The
/// driver's TEARDOWN travels on another connection, so it may arrive after the close.
const LAST_CALLS: Duration = Duration::from_millis(250);

/// These error messages have the same wording as in Mesos, because some schedulers match on it.
const DISCONNECTED: &str = "Framework disconnected";
const FAILED_OVER: &str = "Framework failed over";

const TOO_OLD: &str = "This driver is too old for Tepui: it registers without \
    mesos.scheduler.Call. Use libmesos 0.24 or later, Tepui's libmesos.so, or the HTTP API.";

const NO_LOGIN: &str = "This cluster is secure: give the scheduler a principal and its secret.";

struct Session {
    driver: Driver,
    inbox: Receiver<Delivery>,
    credential: Option<Credential>,
}

struct Subscription {
    peer: Peer,
    framework_id: FrameworkId,
    /// Whether the latest SUBSCRIBE came from a driver that was subscribed before.
    is_return: AtomicBool,
}

/// The master's connection to a subscribed driver.
struct Outbound {
    link: TcpStream,
    events: EventStream,
    /// Closes the connection when the driver has fallen too far behind in reading events.
    hangup: Hangup,
}

pub(super) async fn run(driver: Driver, inbox: Receiver<Delivery>) {
    let mut session = Session {
        driver: driver.clone(),
        inbox,
        credential: None,
    };
    let (subscription, mut outbound) = match session.register().await {
        Ok(Some(subscribed)) => subscribed,
        Ok(None) => return,
        Err(why) => return driver.abort(&why).await,
    };
    let end = tokio::select! {
        end = outbound.forward(&driver, &subscription) => end,
        () = session.serve(&subscription) => End::Quiet,
    };
    // From here on, the framework is disconnected.
    drop(outbound.events);
    match end {
        End::Quiet => {}
        End::Error => link::close(outbound.link).await,
        // Abort the driver explicitly. It ignores a broken connection, so it would otherwise wait
        // forever.
        End::Broken => driver.abort(DISCONNECTED).await,
    }
}

/// How a subscription has ended.
#[derive(PartialEq, Eq)]
enum End {
    /// The subscription ended because of a teardown or an election. A driver with `zk://` finds the
    /// next leader automatically.
    Quiet,
    /// The subscription ended with an error event, which was sent to the driver.
    Error,
    Broken,
}

impl Outbound {
    async fn forward(&mut self, driver: &Driver, subscription: &Subscription) -> End {
        let id = ids::framework_id_to_v1(&subscription.framework_id);
        let ((mut reader, mut writer), events) = (self.link.split(), &mut self.events);
        let sending = async {
            while let Some(event) = poll_fn(|context| events.poll_event(context)).await {
                let Ok(event) = event else {
                    return End::Broken;
                };
                let is_error = event.error.is_some();
                let is_return = subscription.is_return.load(Ordering::Acquire);
                if let Some(message) = ToDriver::of_event(event, &id, driver.master, is_return)
                    && driver.send(&mut writer, &message).await.is_err()
                {
                    return End::Broken;
                }
                if is_error {
                    return End::Error;
                }
            }
            End::Quiet
        };
        let end = tokio::select! {
            end = sending => end,
            () = link::closed(&mut reader) => End::Broken,
            () = self.hangup.wanted() => End::Broken,
        };
        if end == End::Broken {
            sleep(LAST_CALLS).await;
        }
        end
    }
}

/// Whether this rejection of a SUBSCRIBE is temporary, so that the driver's automatic retry may
/// succeed.
fn is_temporary(why: &Reject) -> bool {
    matches!(why, Reject::NotLeading { .. } | Reject::Busy(_))
}

impl Session {
    fn api(&self) -> &SchedulerHttp {
        &self.driver.translator.api
    }

    /// Decodes a delivery. `None` if it is not a valid message.
    async fn decode(&self, delivery: Delivery) -> Option<FromDriver> {
        let Delivery::Message(name, body) = delivery else {
            return None;
        };
        let read = aside(body.len(), move || FromDriver::read(name, &body)).await;
        let note = |why| self.driver.note(Cause::Rejected, &format!("{why}"));
        read.ok()?.map_err(note).ok()
    }

    /// Waits for a successful subscription. `None` if the driver sends nothing in time. The caller
    /// must send any returned error to the driver.
    async fn register(&mut self) -> Result<Option<(Subscription, Outbound)>, String> {
        let mut since = Instant::now();
        let mut has_called = false;
        loop {
            let limit = match has_called {
                true => UNSUBSCRIBED_TIMEOUT,
                false => SUBSCRIBE_TIMEOUT,
            };
            let delivery = match timeout_at(since + limit, self.inbox.recv()).await {
                Ok(Some(delivery)) => delivery,
                _ if has_called && self.driver.translator.leads() => {
                    return Err(DISCONNECTED.into());
                }
                _ => return Ok(None),
            };
            if let Delivery::LoggedIn(credential) = delivery {
                (self.credential, since, has_called) = (credential, Instant::now(), false);
                continue;
            }
            match self.decode(delivery).await {
                Some(FromDriver::Subscribe { called, force }) => {
                    (since, has_called) = (Instant::now(), false);
                    match self.subscribe(called, force).await {
                        Ok(None) | Err(Reject::NotLeading { .. }) => {}
                        Err(Reject::Busy(why)) => self.driver.note(Cause::Rejected, &why),
                        done => return done.map_err(|why| why.to_string()),
                    }
                }
                Some(FromDriver::TooOld) => return Err(TOO_OLD.into()),
                Some(FromDriver::Deactivate) => return Ok(None),
                _ if has_called => {}
                _ => (since, has_called) = (Instant::now(), true),
            }
        }
    }

    /// The scheduler's principal, with its current permissions.
    async fn caller(&self) -> Result<Caller, Reject> {
        let (arrival, credential) = self.driver.proof(self.credential.clone());
        let gate = &self.api().guard.gate;
        let why = match gate.identify(&arrival, credential.as_ref()).await {
            Ok(caller) => return Ok(caller),
            Err(Denied::Unavailable(why)) => return Err(Reject::Busy(why)),
            Err(Denied::Refused(why)) if credential.is_some() => why,
            Err(Denied::Refused(_)) => String::from(NO_LOGIN),
        };
        self.driver.translator.audit(&arrival, "call", &why);
        Err(Reject::Forbidden(why))
    }

    /// Attempts one subscription. `None` if the attempt was interrupted.
    async fn subscribe(
        &self,
        called: Result<Called, Reject>,
        force: bool,
    ) -> Result<Option<(Subscription, Outbound)>, Reject> {
        let api = self.api();
        let caller = self.caller().await?;
        let called = called?;
        let returning = if force {
            None
        } else {
            called.framework_id.clone()
        };
        let is_return = AtomicBool::new(returning.is_some());
        // Refuse a returning scheduler if its framework already has a subscriber. Another scheduler
        // has then replaced it without its noticing, and it must not reclaim the framework.
        if let Some(id) = returning {
            let is_taken = (api.node).inspect(move |node| node.leading()?.is_subscribed(&id));
            if is_taken.await == Some(Some(true)) {
                return Err(Reject::Refused(FAILED_OVER.into()));
            }
        }
        // Connect first: an unreachable driver must not create or take over a framework.
        let Some(link) = self.driver.connect().await else {
            return Ok(None);
        };
        let peer = api.names.next();
        let hangup = Hangup::default();
        let (events, _) = api.open(peer, Some(hangup.clone()), Codec::Protobuf);
        let proof = self.driver.proof(self.credential.clone());
        let admitted = api.guard.watch(peer, Kind::Scheduler, caller, proof);
        api.begin(peer, &admitted, called).await.transpose()?;
        let Some(framework_id) = api.streams.framework_of(peer) else {
            return Ok(None);
        };
        let subscription = Subscription {
            peer,
            framework_id,
            is_return,
        };
        let outbound = Outbound {
            link,
            events: events.watched(api.clone().watch(peer, admitted)),
            hangup,
        };
        Ok(Some((subscription, outbound)))
    }

    /// Passes the driver's calls to the core, in their order.
    async fn serve(&mut self, subscription: &Subscription) {
        // The loop ignores any further login message, because a driver has only one credential.
        while let Some(delivery) = self.inbox.recv().await {
            let (result, is_fatal) = match self.decode(delivery).await {
                Some(FromDriver::Call(called)) => (self.call(subscription, called).await, false),
                Some(FromDriver::Subscribe { called, force }) => {
                    (self.repeat(subscription, called, force).await, true)
                }
                Some(FromDriver::UpdateFramework(called)) => {
                    (self.describe(subscription, called).await, true)
                }
                Some(FromDriver::Deactivate) => (self.deactivate(subscription).await, false),
                _ => continue,
            };
            match result {
                Err(why) if is_fatal && !is_temporary(&why) => {
                    let message = why.to_string();
                    let error = ToScheduler::Event(Event::Error { message });
                    self.api().streams.send(subscription.peer, error);
                }
                // As in Mesos, the driver is not told about these rejections. They are only
                // recorded for operators.
                Err(why @ (Reject::Invalid(_) | Reject::Forbidden(_) | Reject::Busy(_))) => {
                    self.driver.note(Cause::Rejected, &why.to_string());
                }
                _ => {}
            }
        }
    }

    async fn call(&self, own: &Subscription, called: Result<Called, Reject>) -> Result<(), Reject> {
        let api = self.api();
        let called = called?;
        if matches!(called.call, Call::Acknowledge { .. }) {
            api.acknowledge(own.peer, called).await;
            return Ok(());
        }
        // `None` means that the subscription has been closed. That needs no handling here, because
        // this tokio task is about to stop.
        api.ask(own.peer, None, called).await.unwrap_or(Ok(()))
    }

    /// Sends the core a call that contains a `FrameworkInfo`. The caller's current permissions go
    /// with it, because the core needs them to check such a call.
    async fn describe(
        &self,
        own: &Subscription,
        called: Result<Called, Reject>,
    ) -> Result<(), Reject> {
        let subscriber = peers::subscriber(&self.caller().await?);
        let answer = self.api().ask(own.peer, subscriber, called?).await;
        answer.unwrap_or(Ok(()))
    }

    /// Handles a SUBSCRIBE call from a scheduler that is already subscribed. Mesos' scheduler
    /// driver repeats the call if it has not received the response yet, or if it lost its
    /// connection to ZooKeeper.
    async fn repeat(
        &self,
        own: &Subscription,
        called: Result<Called, Reject>,
        force: bool,
    ) -> Result<(), Reject> {
        let mut called = called?;
        let is_return = called.framework_id.is_some() && !force;
        own.is_return.store(is_return, Ordering::Release);
        // Add the framework's ID. Without it, the call would count as one more framework of the
        // principal.
        if let Call::Subscribe { framework, .. } = &mut called.call {
            (Arc::make_mut(framework).id).get_or_insert_with(|| own.framework_id.clone());
        }
        self.describe(own, Ok(called)).await?;
        // Rescind the outstanding offers: the driver dropped any that arrived while it knew of no
        // leader.
        if is_return {
            self.rescind_offers(own).await;
        }
        Ok(())
    }

    /// Stops the offers to an aborted driver. It stays subscribed, because it may still send
    /// TEARDOWN.
    async fn deactivate(&self, own: &Subscription) -> Result<(), Reject> {
        let suppress = Called {
            framework_id: Some(own.framework_id.clone()),
            call: Call::Suppress { roles: Vec::new() },
        };
        self.call(own, Ok(suppress)).await?;
        self.rescind_offers(own).await;
        Ok(())
    }

    async fn rescind_offers(&self, own: &Subscription) {
        let request = Request::RescindOffers {
            framework_id: own.framework_id.clone(),
            refuse: Duration::ZERO,
        };
        // Do not wait for the answer: the request fails only if the framework no longer has offers
        // at this master.
        if let Some(expected) = self.driver.translator.requests.expect_answer() {
            let id = expected.id;
            self.api().node.input(Input::Operator { id, request }).await;
        }
    }
}
