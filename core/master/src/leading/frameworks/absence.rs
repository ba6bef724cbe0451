//! Frameworks whose schedulers are absent, and the removal of frameworks: what the registry must
//! store before anyone is informed, and how failover timeouts continue under the next leader.
//!
//! An absence is stored only once it has lasted for [`Config::failover_precision`], so that short
//! disconnections cost no writes. After that, the scheduler's return must be stored as well before
//! it is subscribed: otherwise the next leader would remove the framework at the old time.
//!
//! [`Config::failover_precision`]: super::Config::failover_precision

use super::super::notice::Probe;
use super::super::operator::failure;
use super::super::out::Out;
use super::super::{Leading, Timer};
use super::changes::{Asker, Change, Held};
use crate::Subscriber;
use crate::registry::{self, Operation};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::message::Reject;
use tepui_core::message::operator::Answer;
use tepui_core::message::scheduler::{Call, CallId, ToMaster, ToScheduler};
use tepui_core::time::{Now, Time};

impl Leading {
    /// The total time that the cluster has had a leader, up to now. Failover timeouts are measured
    /// on this clock.
    fn led(&self, now: Now) -> Duration {
        let own = now.mono.since(self.elected_at.mono);
        self.frameworks.led_before().saturating_add(own)
    }

    /// Starts the framework's failover timeout, extended to `at_least` if it is shorter. If the
    /// registry already records the scheduler as absent, the running timeout continues instead of
    /// restarting.
    pub(in super::super) fn start_failover(
        &mut self,
        index: FrameworkIndex,
        at_least: Duration,
        out: &Out<'_>,
    ) {
        let now = out.now;
        let framework = &self.frameworks[index];
        assert!(framework.peer.is_none(), "its scheduler is away");
        let left = match self.frameworks.absent().get(&framework.id) {
            Some(ends_at) => ends_at.saturating_sub(self.led(now)),
            None => framework.info.failover_timeout.max(at_least),
        };
        let at = now.mono + left;
        self.frameworks.set_end(index, now.mono, at);
        self.timers.set(Timer::Failover(index), at);
        self.watch_absences(now);
    }

    /// Starts the timer at which the leader stores which frameworks have been disconnected for a
    /// long time. Does nothing if that timer is already set.
    fn watch_absences(&mut self, now: Now) {
        if self.timers.at(&Timer::Absences).is_none() {
            let at = now.mono + self.config.failover_precision;
            self.timers.set(Timer::Absences, at);
        }
    }

    pub(in super::super) fn on_failover_timeout(
        &mut self,
        index: FrameworkIndex,
        out: &mut Out<'_>,
    ) {
        let framework = &self.frameworks[index];
        let due = framework.ends_at.is_some_and(|at| at <= out.now.mono);
        assert!(
            due && framework.peer.is_none(),
            "a scheduler that returns cancels the timeout"
        );
        let id = framework.id.clone();
        // If another operation about the framework is being stored, `resume` sets this timer again.
        if !self.frameworks.changes.contains(&id) {
            self.store_removal(id, true, None, out);
        }
    }

    /// Removes a framework permanently, once the removal is stored. No later leader accepts it
    /// again.
    pub(in super::super) fn remove_framework(
        &mut self,
        id: &FrameworkId,
        asker: Asker,
        out: &mut Out<'_>,
    ) {
        if !self.frameworks.changes.contains(id) {
            self.store_removal(id.clone(), false, Some(asker), out);
        } else if !self.frameworks.changes.ask(id, asker) {
            answer_removal(asker, Err(None), out);
        }
    }

    fn store_removal(
        &mut self,
        framework_id: FrameworkId,
        timed_out: bool,
        asker: Option<Asker>,
        out: &mut Out<'_>,
    ) {
        let change = Change {
            timed_out,
            askers: asker.into_iter().collect(),
            ..Change::default()
        };
        self.store_change(change, Operation::RemoveFramework { framework_id }, out);
    }

    pub(super) fn store_change(&mut self, change: Change, operation: Operation, out: &mut Out<'_>) {
        let id = operation
            .framework_id()
            .expect("a change is about a framework");
        self.frameworks.changes.begin(id, change);
        out.store(operation);
    }

    /// Delays a scheduler's `SUBSCRIBE` call until the registry has stored a change to the
    /// framework's record, and begins that change if necessary. Returns false if the call need not
    /// wait.
    pub(super) fn hold_subscription(
        &mut self,
        peer: Peer,
        subscriber: Option<&Arc<Subscriber>>,
        message: &ToMaster,
        out: &mut Out<'_>,
    ) -> bool {
        let Call::Subscribe { framework, .. } = &message.call else {
            return false;
        };
        let Some(id) = &framework.id else {
            return false;
        };
        if !self.frameworks.changes.contains(id) {
            let framework_id = id.clone();
            if self.is_late(out.now, id) {
                // The failover timeout has expired, but its timer has not fired yet (MESOS-1219).
                out.probe(Probe::FailoverTooLate);
                self.store_removal(framework_id, true, None, out);
            } else if self.frameworks.absent().contains_key(id) {
                let operation = Operation::MarkFrameworkPresent { framework_id };
                self.store_change(Change::default(), operation, out);
            } else if let Some(subscriber) = subscriber
                && self.lacks_owner(id)
            {
                self.store_owner(framework_id, subscriber, false, out);
            } else {
                return false;
            }
        }
        let subscriber = subscriber.cloned();
        let message = message.clone();
        let held = Held {
            subscriber,
            message,
        };
        if !self.frameworks.changes.hold(id, peer, held) {
            out.close(peer);
        }
        true
    }

    /// Whether the framework's failover timeout has expired.
    fn is_late(&self, now: Now, id: &FrameworkId) -> bool {
        match self.frameworks.find(id) {
            Some(index) => {
                let ends_at = self.frameworks[index].ends_at;
                ends_at.is_some_and(|at| at <= now.mono)
            }
            None => {
                let ends_at = self.frameworks.absent().get(id);
                ends_at.is_some_and(|at| *at <= self.led(now))
            }
        }
    }

    /// Handles an operation about a framework that is durable now.
    pub(in super::super) fn on_framework_stored(
        &mut self,
        operation: &Operation,
        out: &mut Out<'_>,
    ) {
        let Some(id) = operation.framework_id() else {
            return;
        };
        let mut change = self.frameworks.changes.finish(id);
        match operation {
            Operation::MarkFrameworkAbsent { ends_at, .. } => {
                self.frameworks.on_marked_absent(id, *ends_at);
            }
            Operation::MarkFrameworkPresent { .. } => {
                self.frameworks.on_marked_present(id);
            }
            Operation::SetFrameworkOwner { principal, .. } => {
                self.frameworks.on_owned(id, principal);
            }
            _ => {
                self.frameworks.on_removed(id);
                for asker in change.askers.drain(..) {
                    answer_removal(asker, Ok(()), out);
                }
                if let Some(index) = self.frameworks.find(id) {
                    self.end_framework(index, change.timed_out, out);
                }
            }
        }
        self.resume(id, change, out);
    }

    /// Handles an operation about a framework that was not stored: it was illegal, or the registrar
    /// did not accept it.
    pub(in super::super) fn on_framework_refused(
        &mut self,
        operation: &Operation,
        why: Option<&registry::Reject>,
        out: &mut Out<'_>,
    ) {
        let Some(id) = operation.framework_id() else {
            return;
        };
        let mut change = self.frameworks.changes.finish(id);
        if matches!(operation, Operation::RemoveFramework { .. }) {
            for asker in change.askers.drain(..) {
                answer_removal(asker, Err(why), out);
            }
        }
        // Close the connections of the subscriptions that were waiting for this change, because
        // they can be neither accepted nor rejected now. Their schedulers will retry.
        for (peer, _) in change.held.drain(..) {
            out.close(peer);
        }
        if let Some(index) = self.frameworks.find(id) {
            // Postpone the framework's removal, because the registrar would reject an immediate
            // retry as well.
            let retry = out.now.mono + self.config.agent_ping_timeout;
            self.frameworks.postpone_end(index, retry);
        }
        self.resume(id, change, out);
    }

    /// Handles the requests about the framework `id` that were held back while a change of that
    /// framework was being stored in the registry.
    fn resume(&mut self, id: &FrameworkId, change: Change, out: &mut Out<'_>) {
        if let Some(index) = self.frameworks.find(id) {
            if !change.held.is_empty() {
                // A held subscription arrived before the failover timeout expired, even if the
                // timeout has passed while it waited for the registry. So postpone the framework's
                // removal until the subscription is handled below.
                let soon = out.now.mono + Duration::from_nanos(1);
                self.frameworks.postpone_end(index, soon);
            }
            if let Some(at) = self.frameworks[index].ends_at {
                self.timers.set(Timer::Failover(index), at);
            }
        }
        for asker in change.askers {
            self.remove_framework(id, asker, out);
        }
        for (peer, held) in change.held {
            self.on_call(peer, held.subscriber, held.message, out);
        }
        // Clean up an unused id. No scheduler has received it, so its owner's record would
        // otherwise stay forever.
        let is_unused = change.is_new && self.frameworks.find(id).is_none();
        if is_unused && self.frameworks.owner(id).is_some() && !self.frameworks.changes.contains(id)
        {
            self.store_removal(id.clone(), false, None, out);
        }
    }

    /// Stores absences that have lasted long enough, and the total time that masters have led.
    pub(in super::super) fn on_absences_due(&mut self, out: &mut Out<'_>) {
        let led = self.led(out.now);
        let away: Vec<(FrameworkId, Time, Time)> = self
            .frameworks
            .iter()
            .filter_map(|(_, framework)| {
                let ends_at = framework.ends_at?;
                Some((framework.id.clone(), framework.away_since, ends_at))
            })
            .collect();
        if away.is_empty() && self.frameworks.absent().is_empty() {
            return;
        }
        out.store(Operation::RecordLedTime { led });
        for (framework_id, since, ends_at) in away {
            let is_known = self.frameworks.absent().contains_key(&framework_id)
                || self.frameworks.changes.contains(&framework_id);
            if !is_known && out.now.mono.since(since) >= self.config.failover_precision {
                let ends_at = led.saturating_add(ends_at.since(out.now.mono));
                let operation = Operation::MarkFrameworkAbsent {
                    framework_id,
                    ends_at,
                };
                self.store_change(Change::default(), operation, out);
            }
        }
        self.expire_unknown(led, out);
        self.watch_absences(out.now);
    }

    /// Removes frameworks whose timeout has expired and that no agent has reported to this leader.
    fn expire_unknown(&mut self, led: Duration, out: &mut Out<'_>) {
        let absent = self.frameworks.absent().iter();
        let expired: Vec<FrameworkId> = absent
            .filter(|(id, ends_at)| {
                **ends_at <= led
                    && self.frameworks.find(id).is_none()
                    && !self.frameworks.changes.contains(id)
            })
            .map(|(id, _)| id.clone())
            .collect();
        for id in expired {
            self.store_removal(id, true, None, out);
        }
    }
}

/// Answers a request to remove a framework.
fn answer_removal(asker: Asker, result: Result<(), Option<&registry::Reject>>, out: &mut Out<'_>) {
    match asker {
        Asker::Operator(id) => out.answer(id, result.map(|()| Answer::Done).map_err(failure)),
        Asker::Scheduler(_, CallId(0)) => {}
        Asker::Scheduler(peer, id) => {
            let result = result.map_err(|why| Reject::Busy(failure(why).to_string()));
            let message = ToScheduler::Reply { id, result };
            out.send_to_scheduler(peer, message);
        }
    }
}
