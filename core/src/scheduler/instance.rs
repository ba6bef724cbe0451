//! What the driver does for an instance of a [replicated scheduler](super::replicated). It keeps a
//! connection to the leading master open without subscribing, and it writes nothing to disk.

use super::driver::Link;
use super::updates::Updates;
use super::{Config, Context, Effect, Event, LinkEnd, SchedulerDriver};
use crate::ballot::Ballot;
use crate::durable::{Parked, WriteSequence};
use crate::ids::{FrameworkId, Peer};
use crate::message::scheduler::{Call, ToMaster};
use crate::message::{Reject, replicated};
use crate::model::FrameworkInfo;
use crate::rng::Rng;
use crate::time::Now;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl SchedulerDriver {
    pub(super) fn for_instance(
        config: Config,
        info: FrameworkInfo,
        masters: Vec<String>,
        rng: &Rng,
        now: Now,
    ) -> SchedulerDriver {
        let info = FrameworkInfo { id: None, ..info };
        let mut driver = SchedulerDriver::new(config, info, masters, rng, now);
        driver.is_instance = true;
        driver
    }

    /// The connection to the master, once it is open.
    pub(super) fn open_peer(&self) -> Option<Peer> {
        if matches!(self.link, Link::Connecting { .. }) {
            return None;
        }
        self.peer()
    }

    /// Whether the connection is open, and no subscription was sent on it.
    pub(super) const fn is_standing_by(&self) -> bool {
        matches!(self.link, Link::Open { .. })
    }

    /// Call this when the master with this ballot has accepted the instance. Returns false, and
    /// closes the connection, if a master with a higher ballot has already accepted the instance.
    pub(super) fn on_joined(&mut self, ballot: Ballot, cx: &mut Context<'_>) -> bool {
        let is_current = self.is_taken_by(ballot, cx);
        if is_current && !self.has_joined {
            self.has_joined = true;
            self.detector.on_accepted();
            self.watch.on_accepted();
        }
        is_current
    }

    /// Handles the master's rejection of a message that this process of a replicated scheduler sent
    /// while it was not subscribed.
    pub(super) fn on_instance_rejected(&mut self, reject: &Reject, cx: &mut Context<'_>) {
        match reject {
            Reject::Invalid(why) | Reject::Refused(why) | Reject::Forbidden(why) => {
                self.fail(format!("the master rejected the instance: {why}"), cx);
            }
            _ => {
                let reject = reject.clone();
                cx.notice(super::Notice::CallRejected { reject });
                self.lose(LinkEnd::Refused, cx);
            }
        }
    }

    /// Sets the framework when a term begins or ends, and resets all state that belongs to the
    /// previous term's logic. The effects of the updates that the previous logic handled may not be
    /// stored, so the next logic must receive these updates again.
    pub(super) fn set_framework(&mut self, id: Option<FrameworkId>) {
        assert!(!self.is_subscribed(), "a subscription ends with its term");
        Arc::make_mut(&mut self.info).id = id;
        self.updates = Updates::new(self.config.completed_tasks_max);
        self.outgoing = Parked::default();
        self.suppressed.clear();
        self.claims.wanted.clear();
        self.events.drain().for_each(drop);
    }

    /// Returns the sequence number for a new write. Later calls are held back until
    /// [`Self::on_persisted`] reports that write as durable.
    pub(super) fn issue_write(&mut self) -> WriteSequence {
        self.outgoing.issue()
    }

    pub(super) fn has_events(&self) -> bool {
        !self.events.is_empty() && !self.is_ended()
    }

    pub(super) fn take_events(&mut self) -> Vec<Event> {
        self.events.drain().collect()
    }

    /// Sends a message of the protocol for replicated schedulers to the master immediately. Drops
    /// the message if no connection is open.
    pub(super) fn send_replicated(&mut self, message: replicated::ToMaster, cx: &mut Context<'_>) {
        if let Some(peer) = self.open_peer() {
            let message = ToMaster {
                id: self.next_call(),
                framework_id: None,
                call: Call::Replicated(Box::new(message)),
            };
            cx.push(Effect::ToMaster { peer, message });
        }
    }
}
