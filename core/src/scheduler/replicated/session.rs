//! The connection from one replica of a scheduler to the leading master. It carries both the
//! scheduler driver's messages and those of the replicas' election.

use super::channel::Channel;
use super::pings::Pings;
use super::{Config, Effect, Notice};
use crate::context::Context;
use crate::ids::{FrameworkId, Peer};
use crate::message::replicated::{Part, ToInstance, ToMaster};
use crate::message::scheduler::ToScheduler;
use crate::model::{ClaimStatus, FrameworkInfo};
use crate::outbox::Outbox;
use crate::rng::Rng;
use crate::scheduler::{self, Event, Exit, LinkEnd, SchedulerDriver};
use crate::time::{Now, Time};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The maximum number of effects that the scheduler driver may emit for one input. It emits one
/// notice or one message for each call.
const DRIVER_EFFECTS_MAX: usize = 1 << 22;

/// The connection to the masters of one instance of a replicated scheduler.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Session {
    driver: SchedulerDriver,
    driver_fx: Outbox<scheduler::Effect>,
    /// Identifies this process to the masters.
    instance: u64,
    pings: Pings,
    /// The last connection on which the instance has sent a `Join`.
    joined: Option<Peer>,
    /// The last connection on which the master has answered with `Lead`.
    leads: Option<Peer>,
    /// The oldest wire format version that the master reported in its last answer to a ping.
    #[serde(default)]
    pub(super) oldest_version: Option<u16>,
    /// The region that the leading master has reported.
    #[serde(default)]
    pub(super) region: Option<String>,
    #[serde(default)]
    pub(super) channel: Channel,
}

impl Session {
    pub(super) fn new(
        config: &Config,
        info: FrameworkInfo,
        rng: &Rng,
        masters: Vec<String>,
        now: Now,
    ) -> Session {
        Session {
            driver: SchedulerDriver::for_instance(config.driver.clone(), info, masters, rng, now),
            driver_fx: Outbox::new(DRIVER_EFFECTS_MAX),
            instance: rng.fork("instance").next_u64(),
            pings: Pings::default(),
            joined: None,
            leads: None,
            oldest_version: None,
            region: None,
            channel: Channel::default(),
        }
    }

    pub(super) const fn driver(&self) -> &SchedulerDriver {
        &self.driver
    }

    /// Returns the driver, and a context for calling it. [`Session::flush`] passes on the effects
    /// from that context.
    pub(super) fn drive(&mut self, now: Now) -> (&mut SchedulerDriver, scheduler::Context<'_>) {
        let fx = &mut self.driver_fx;
        (&mut self.driver, Context { now, fx })
    }

    /// The time at which the session next needs a tick. `None` once the scheduler's driver has
    /// stopped.
    pub(super) fn deadline(&self) -> Option<Time> {
        if self.driver.has_events() {
            return Some(Time::ZERO);
        }
        let driver = self.driver.deadline().unwrap_or(Time::MAX);
        (!self.driver.is_ended()).then(|| driver.min(self.pings.deadline()))
    }

    /// Whether the master has confirmed the instance's term on the current connection.
    pub(super) fn holds_term(&self) -> bool {
        self.leads.is_some() && self.leads == self.driver.open_peer()
    }

    fn has_joined(&self) -> bool {
        self.joined.is_some() && self.joined == self.driver.open_peer()
    }

    pub(super) fn may_subscribe(&self) -> bool {
        self.holds_term() && self.driver.is_standing_by()
    }

    /// Subscribes, if the term is confirmed and the driver has not subscribed yet.
    pub(super) fn subscribe(&mut self, now: Now) {
        if let (true, Some(peer)) = (self.may_subscribe(), self.leads) {
            let (driver, mut cx) = self.drive(now);
            driver.subscribe(peer, &mut cx);
        }
    }

    pub(super) fn take_events(&mut self) -> Vec<Event> {
        self.driver.take_events()
    }

    /// Returns true if no leading master has sent anything for too long.
    pub(super) fn on_tick(&mut self, now: Now) -> bool {
        let (driver, mut cx) = self.drive(now);
        driver.on_tick(&mut cx);
        let interval = self.driver.config.ping_interval;
        if !self.pings.on_tick(now.mono, interval) {
            return false;
        }
        if self.has_joined() && self.pings.is_connection_silent() {
            let (driver, mut cx) = self.drive(now);
            driver.lose(LinkEnd::Silent, &mut cx);
        }
        if self.has_joined() {
            self.ping(now);
        }
        self.pings.are_masters_silent()
    }

    pub(super) fn on_connected(&mut self, peer: Peer, now: Now) {
        let (driver, mut cx) = self.drive(now);
        driver.on_connected(peer, &mut cx);
    }

    pub(super) fn on_disconnected(&mut self, peer: Peer, now: Now) {
        let (driver, mut cx) = self.drive(now);
        driver.on_disconnected(peer, &mut cx);
    }

    /// Handles a message from a master. Returns the message if it concerns the election or the
    /// stored entries, and arrived on the current connection.
    pub(super) fn on_message(
        &mut self,
        peer: Peer,
        message: ToScheduler,
        now: Now,
    ) -> Option<ToInstance> {
        let is_current = self.driver.open_peer() == Some(peer);
        // Note whether the message is a reply to a call. A reply does not prove that its sender
        // leads, because followers send replies too.
        let is_reply = matches!(message, ToScheduler::Reply { .. });
        let (driver, mut cx) = self.drive(now);
        let message = match message {
            ToScheduler::Replicated(message) if is_current => Some(*message),
            message => {
                driver.on_message(peer, message, &mut cx);
                None
            }
        };
        if message.is_some() {
            driver.on_any_message(&mut cx);
        }
        if let Some(ToInstance::Standby { ballot, .. } | ToInstance::Lead { ballot, .. }) = &message
            && !driver.on_joined(*ballot, &mut cx)
        {
            return None;
        }
        if let Some(ToInstance::Lead { region, .. }) = &message {
            self.region.clone_from(region);
            self.channel.on_lead();
        }
        if let Some(ToInstance::Pong {
            number,
            oldest_version,
            ..
        }) = message
        {
            self.pings.on_pong(number);
            self.oldest_version = Some(oldest_version);
        }
        if is_current && !is_reply {
            self.pings.on_message();
        }
        message
    }

    /// A new term has begun on the current connection. Requests the first entries.
    pub(super) fn on_elected(&mut self, framework_id: FrameworkId, now: Now) {
        self.leads = self.driver.open_peer();
        self.driver.set_framework(Some(framework_id));
        self.fetch(None, now);
    }

    /// Called when this scheduler instance may continue its term as the leader on its current
    /// connection to the master. Subscribes on that connection.
    pub(super) fn on_resumed(&mut self, now: Now) {
        self.leads = self.driver.open_peer();
        self.subscribe(now);
    }

    pub(super) fn take_claim_statuses(&mut self) -> Option<Vec<ClaimStatus>> {
        self.driver.claims.news.take()
    }

    pub(super) fn on_stepped_down(&mut self) {
        self.leads = None;
        self.channel = Channel::default();
        self.driver.set_framework(None);
    }

    pub(super) fn fetch(&mut self, after: Option<String>, now: Now) {
        self.send(ToMaster::Fetch { after }, now);
    }

    pub(super) fn write(&mut self, part: Part, now: Now) {
        self.send(ToMaster::Write(part), now);
    }

    /// Requests a ping that is sent after this call, and returns its number.
    pub(super) const fn request_ping(&mut self) -> u64 {
        self.pings.request()
    }

    fn ping(&mut self, now: Now) {
        let number = self.pings.send();
        self.send(ToMaster::Ping { number }, now);
    }

    pub(super) fn send(&mut self, message: ToMaster, now: Now) {
        let (driver, mut cx) = self.drive(now);
        driver.send_replicated(message, &mut cx);
    }

    /// Closes the connection if it is open. The driver opens another one.
    pub(super) fn reconnect(&mut self, now: Now) {
        let (driver, mut cx) = self.drive(now);
        if driver.open_peer().is_some() {
            driver.lose(LinkEnd::TermEnded, &mut cx);
        }
    }

    /// Stops the scheduler driver, which makes the process exit successfully.
    pub(super) fn stop(&mut self, now: Now) {
        let (driver, mut cx) = self.drive(now);
        driver.stop(false, Exit::SUCCESS, &mut cx);
    }

    /// Exits the process with an error.
    pub(super) fn fail(&mut self, message: String, now: Now) {
        let (driver, mut cx) = self.drive(now);
        driver.fail(message, &mut cx);
    }

    /// Sends `Join` if the connection is new, and passes on the driver's effects. `term` is the
    /// term that the instance asks to continue, if any.
    pub(super) fn flush<A, O>(
        &mut self,
        config: &Config,
        term: Option<u64>,
        cx: &mut Context<'_, Effect<A, O>>,
    ) {
        if self.driver.open_peer().is_some() && !self.has_joined() {
            self.joined = self.driver.open_peer();
            self.pings.on_connected();
            let join = ToMaster::Join {
                name: config.name.clone(),
                instance: self.instance,
                address: config.address.clone(),
                term,
                version: crate::wire::VERSION,
                directives: Some(self.channel.directives().clone()),
            };
            self.send(join, cx.now);
        }
        if self.holds_term() && self.pings.is_requested() {
            self.ping(cx.now);
        }
        for effect in self.driver_fx.drain() {
            cx.push(match effect {
                scheduler::Effect::Connect { peer, address } => Effect::Connect { peer, address },
                scheduler::Effect::Close { peer } => Effect::Close { peer },
                scheduler::Effect::ToMaster { peer, message } => Effect::ToMaster { peer, message },
                scheduler::Effect::Notice(notice) => Effect::Notice(Notice::Driver(notice)),
                scheduler::Effect::Exit(exit) => Effect::Exit(exit),
                scheduler::Effect::Persist { .. } => unreachable!("an instance has no disk"),
            });
        }
    }
}
