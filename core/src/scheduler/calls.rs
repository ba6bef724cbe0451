//! Sends the scheduler's calls to the master, and shuts the framework down. A call waits until all
//! earlier writes are durable, and is dropped if the scheduler is not subscribed.

use super::driver::{Link, Outgoing, Stopping};
use super::reconcile::Question;
use super::{Context, Effect, Event, Exit, Notice, SchedulerDriver, Write};
use crate::durable::WriteSequence;
use crate::ids::TaskId;
use crate::message::scheduler::{Call, CallId, CallKind, ToMaster};
use crate::model::OfferOperation;
use crate::resources::Role;
use crate::time::Now;
use alloc::string::String;
use alloc::vec::Vec;

impl CallKind {
    /// Whether the driver needs the master's reply to this call. The other calls are frequent, and
    /// events show their result.
    const fn wants_answer(self) -> bool {
        matches!(
            self,
            CallKind::Subscribe
                | CallKind::Teardown
                | CallKind::Revive
                | CallKind::Suppress
                | CallKind::Reconcile
                | CallKind::UpdateFramework
                | CallKind::Claims
        )
    }
}

impl SchedulerDriver {
    /// Sends a call for the framework's logic.
    pub(super) fn on_logic_call(&mut self, call: Call, cx: &mut Context<'_>) {
        let kind = CallKind::from(&call);
        assert!(
            !matches!(
                kind,
                CallKind::Subscribe
                    | CallKind::Teardown
                    | CallKind::Acknowledge
                    | CallKind::Replicated
            ),
            "{kind:?} is the driver's own call"
        );
        match call {
            Call::Claims(claims) => self.set_claims(claims, cx),
            call => self.call(call, cx),
        }
    }

    /// Sends `call` once all writes issued so far are durable. Drops it if the scheduler is not
    /// subscribed, or if too many calls wait.
    pub(super) fn call(&mut self, call: Call, cx: &mut Context<'_>) {
        self.note_suppression(&call);
        let Link::Subscribed { peer, .. } = self.link else {
            self.drop_call(&call, cx);
            return;
        };
        if self.outgoing.len() >= self.config.calls_parked_max {
            self.drop_call(&call, cx);
            return;
        }
        if let Some(outgoing) = self.outgoing.park(Outgoing { peer, call }) {
            self.send(outgoing, cx);
        }
    }

    /// Records which roles a call suppresses or revives. Even if the call is lost, the next
    /// subscription contains the suppressed roles.
    fn note_suppression(&mut self, call: &Call) {
        let all = |roles: &[Role], info: &[Role]| {
            if roles.is_empty() {
                info.to_vec()
            } else {
                roles.to_vec()
            }
        };
        match call {
            Call::Suppress { roles } => self.suppressed.extend(all(roles, &self.info.roles)),
            Call::Revive { roles } => {
                for role in all(roles, &self.info.roles) {
                    self.suppressed.remove(&role);
                }
            }
            Call::Subscribe { .. }
            | Call::Teardown
            | Call::Accept { .. }
            | Call::Decline { .. }
            | Call::Kill { .. }
            | Call::Shutdown { .. }
            | Call::Acknowledge { .. }
            | Call::Reconcile { .. }
            | Call::Message { .. }
            | Call::UpdateFramework { .. }
            | Call::AcceptInverseOffers { .. }
            | Call::DeclineInverseOffers { .. }
            | Call::AcknowledgeOperationStatus { .. }
            | Call::ReconcileOperations { .. }
            | Call::Request
            | Call::Claims(_)
            | Call::RequestResources(_)
            | Call::Replicated(_) => {}
        }
    }

    fn send(&mut self, outgoing: Outgoing, cx: &mut Context<'_>) {
        assert!(
            self.id_write <= self.outgoing.durable(),
            "a call would leave before the framework's id is durable"
        );
        let kind = CallKind::from(&outgoing.call);
        let id = if kind.wants_answer() {
            self.next_call()
        } else {
            CallId::default()
        };
        if let (CallKind::Teardown, Some(stopping)) = (kind, &mut self.stopping) {
            stopping.call = Some(id);
        }
        let message = ToMaster {
            id,
            framework_id: self.info.id.clone(),
            call: outgoing.call,
        };
        let peer = outgoing.peer;
        cx.push(Effect::ToMaster { peer, message });
    }

    fn drop_call(&mut self, call: &Call, cx: &mut Context<'_>) {
        self.counters.calls_dropped += 1;
        cx.notice(Notice::CallDropped {
            call: CallKind::from(call),
        });
        if let Call::Accept { operations, .. } = call {
            let task_ids = launched(operations);
            if !task_ids.is_empty() {
                self.events.push(Event::LaunchDropped { task_ids });
            }
        }
    }

    /// Writes a record. Later calls are sent only once it is durable.
    pub(super) fn persist(&mut self, write: Write, cx: &mut Context<'_>) {
        let sequence = self.outgoing.issue();
        cx.push(Effect::Persist { sequence, write });
    }

    /// Call this when all writes up to `up_to` are durable. Sends the calls that waited for them.
    pub(super) fn on_persisted(&mut self, up_to: WriteSequence, cx: &mut Context<'_>) {
        self.outgoing.persisted(up_to);
        while let Some(outgoing) = self.outgoing.pop() {
            let current =
                matches!(self.link, Link::Subscribed { peer, .. } if peer == outgoing.peer);
            if current {
                self.send(outgoing, cx);
            } else {
                self.drop_call(&outgoing.call, cx);
            }
        }
        self.exit_when_flushed(cx);
    }

    /// Repeats the reconciliation request for tasks that the master has not reported yet, if the
    /// repetition is due.
    pub(super) fn ask_again(&mut self, cx: &mut Context<'_>) {
        if !self.is_subscribed() || self.stopping.is_some() {
            return;
        }
        match self.reconciler.on_due(cx.now.mono) {
            None => return,
            Some(Question::Implicit) => {
                self.call(Call::Reconcile { tasks: Vec::new() }, cx);
            }
            Some(Question::Explicit(tasks)) => {
                for chunk in tasks.chunks(self.config.reconcile_tasks_max) {
                    let tasks = chunk.to_vec();
                    self.call(Call::Reconcile { tasks }, cx);
                }
            }
        }
        self.arm_reconciler(cx.now);
    }

    /// Shuts the framework down: calls that are still waiting are sent first, then the teardown, if
    /// `teardown` is set.
    pub(super) fn stop(&mut self, teardown: bool, exit: Exit, cx: &mut Context<'_>) {
        if self.stopping.is_some() || self.is_ended() {
            return;
        }
        cx.notice(Notice::Stopping { teardown });
        // A framework that has no id yet is unknown to all masters, so there is nothing to tear
        // down.
        let teardown = teardown && self.info.id.is_some();
        self.stopping = Some(Stopping {
            teardown,
            exit,
            deadline: cx.now.mono + self.config.teardown_timeout,
            call: None,
        });
        // Stop reconciling. Otherwise a reconciliation request that is due but never sent would
        // keep the deadline in the past, and the process would spin until the master answers.
        self.reconciler.stop();
        if teardown && self.is_subscribed() {
            self.call(Call::Teardown, cx);
        }
        self.exit_when_flushed(cx);
    }

    /// Stops the driver if it is shutting down without a teardown, and no call is still waiting for
    /// a write to become durable.
    fn exit_when_flushed(&mut self, cx: &mut Context<'_>) {
        let done = self
            .stopping
            .as_ref()
            .is_some_and(|stopping| !stopping.teardown && self.outgoing.is_empty());
        if done {
            self.exit(cx);
        }
    }

    pub(super) fn stopping_is_late(&self, now: Now) -> bool {
        let stopping = self.stopping.as_ref();
        !self.is_ended() && stopping.is_some_and(|stopping| stopping.deadline <= now.mono)
    }

    /// Stops the driver, because the shutdown is complete or has taken too long.
    pub(super) fn exit(&mut self, cx: &mut Context<'_>) {
        let exit = match self.stopping.take() {
            Some(stopping) => stopping.exit,
            None => Exit::SUCCESS,
        };
        self.end(exit, cx);
    }

    /// Stops the driver at once with an error, even if calls are still waiting.
    pub(super) fn fail(&mut self, message: String, cx: &mut Context<'_>) {
        self.end(Exit::failure(message), cx);
    }

    fn end(&mut self, exit: Exit, cx: &mut Context<'_>) {
        assert!(!self.is_ended(), "a framework ends once");
        if let Some(peer) = self.peer() {
            cx.push(Effect::Close { peer });
        }
        if let Some(question) = self.watch.stop() {
            cx.push(Effect::Close { peer: question });
        }
        self.link = Link::Ended;
        self.master = None;
        self.reconciler.stop();
        cx.push(Effect::Exit(exit));
    }
}

fn launched(operations: &[OfferOperation]) -> Vec<TaskId> {
    let mut task_ids = Vec::new();
    for operation in operations {
        task_ids.extend(operation.tasks().iter().map(|task| task.task_id.clone()));
    }
    task_ids
}
