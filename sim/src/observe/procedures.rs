//! Observes the leaders' drains, rebalances and removals of hosts.

use super::Observer;
use crate::node::NodeIndex;
use crate::time::SimTime;
use tepui_core::procedure::{Outcome, Phase};
use tepui_core::time::Now;
use tepui_core_master::MasterNode;
use tepui_core_master::log::{Action, Message};

/// The name under which scenarios wait for a phase.
pub(super) const fn occurrence(phase: Phase, outcome: Option<Outcome>) -> &'static str {
    match phase {
        _ if outcome.is_some() => "operation-ended",
        Phase::Stopping => "operation-stopping",
        Phase::Draining => "operation-draining",
        Phase::RemovingMaster => "operation-removing-master",
        Phase::Revoking => "operation-revoking",
        Phase::Undoing => "operation-undoing",
        _ => "operation-started",
    }
}

pub(super) const fn probe(outcome: Option<Outcome>) -> &'static str {
    match outcome {
        None => "procedure.advanced",
        Some(Outcome::Succeeded) => "procedure.succeeded",
        Some(Outcome::Failed) => "procedure.failed",
        Some(Outcome::TimedOut) => "procedure.timed-out",
        Some(Outcome::Cancelled) => "procedure.cancelled",
    }
}

impl Observer {
    /// Called after a master has handled an input. `now` is the time on its clock.
    pub(crate) fn check_procedures(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        master: &MasterNode,
        now: Now,
    ) {
        self.procedures.on_alive(at, master.log().me());
        if self.leading.is_some_and(|(leader, _)| leader == node) {
            let result = self.procedures.on_leader(at, master, now);
            self.record_check(at, node, result);
        }
    }

    /// Called when a master sends a message to another one.
    pub(crate) fn check_proposal(&mut self, at: SimTime, node: NodeIndex, message: &Message) {
        let Message::Accept { actions, .. } = message else {
            return;
        };
        for action in actions.iter() {
            if let Action::Membership(next) = action {
                let result = self.procedures.on_proposal(at, next);
                self.record_check(at, node, result);
            }
        }
    }
}
