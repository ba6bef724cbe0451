//! Faults in the programs of apps and jobs. The simulated users apply them, because they also
//! simulate the programs.

use super::Run;
use crate::node::Role;
use crate::replicated::Cue;
use crate::scenario::Target;
use crate::time::SimTime;
use std::time::Duration;

impl Run<'_> {
    /// Makes new tasks on the target's agents fail. Returns `false` if the target selects no agent.
    pub(super) fn fail_tasks(&mut self, target: &Target, lasts: Option<Duration>) -> bool {
        let mut hosts = self.resolve(target);
        hosts.retain(|node| self.world.node(*node).role == Role::Agent);
        if hosts.is_empty() {
            return false;
        }
        self.announce(&format!("new tasks fail: {}", self.names(&hosts)));
        let until = self.end_of_fault(lasts);
        self.world.cue(Cue::FailTasks(&hosts, until));
        true
    }

    pub(super) fn fail_checks(&mut self, app: &str, lasts: Option<Duration>) -> bool {
        self.announce(&format!("checks fail: {app}"));
        let until = self.end_of_fault(lasts);
        self.world.cue(Cue::FailChecks(app, until));
        true
    }

    pub(super) fn fail_ca(&mut self, lasts: Option<Duration>) -> bool {
        self.announce("the CA cannot be reached");
        let until = self.end_of_fault(lasts);
        self.world.cue(Cue::FailCa(until));
        true
    }

    /// The end time of a fault that starts now: after `lasts`, or when all faults are healed if
    /// that is earlier.
    fn end_of_fault(&self, lasts: Option<Duration>) -> Duration {
        let now = self.world.now.since(SimTime::ZERO);
        let end = lasts.map_or(Duration::MAX, |lasts| now + lasts);
        match self.plan.scenario.liveness.heal {
            true => end.min(self.healed_at.since(SimTime::ZERO)),
            false => end,
        }
    }
}
