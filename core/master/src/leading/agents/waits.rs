//! Decides when the leader waits longer than usual before it marks agents unreachable.
//!
//! A single unresponsive agent has probably failed. If most agents are unresponsive, or the masters
//! have all just started, the likely cause is the network or the power supply. The remaining agents
//! lack the capacity for all replacement tasks, and the unresponsive agents are likely to return.

use super::super::{Leading, Timer};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Time, Wall};

/// The time between two counts of the unresponsive agents. Each count visits all agents.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

/// Why the leader does not mark agents unreachable yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// The leader is waiting for agents that have not registered again since it was elected.
    Election,
    /// The agents have not returned since the election, and this leader is the first since the
    /// masters started.
    ColdStart,
    /// More than half of the agents do not answer.
    MassFailure,
}

/// Describes the leader's wait for missing agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgentWait {
    /// Why the leader is waiting for the missing agents.
    pub reason: WaitReason,
    /// When the leader will mark the remaining missing agents unreachable.
    pub until: Wall,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Waits {
    is_cold_start: bool,
    next_count_at: Time,
    /// When the wait that a mass failure caused is over. The value is kept until no agent is queued
    /// to be marked unreachable, so that one failure causes only one wait.
    mass_failure: Option<Now>,
}

impl Leading {
    /// Gives missing agents the full `agent_reregister_timeout`. Call this before the first input.
    pub(crate) fn on_cold_start(&mut self) {
        self.waits.is_cold_start = true;
        if !self.agents.recovered().is_empty() {
            let deadline = self.reregister_deadline();
            self.timers.set(Timer::Reregister, deadline);
        }
    }

    pub(super) fn reregister_deadline(&self) -> Time {
        self.elected_at.mono + self.config.agent_reregister_timeout
    }

    /// Why the leader currently postpones marking agents unreachable, if it does. The returned
    /// deadline may have just passed.
    #[must_use]
    pub fn agent_wait(&self) -> Option<AgentWait> {
        if let Some(end) = self.waits.mass_failure {
            return Some(AgentWait {
                reason: WaitReason::MassFailure,
                until: end.wall,
            });
        }
        let due = self.timers.at(&Timer::Reregister)?;
        let (reason, until) = if self.waits.is_cold_start {
            (WaitReason::ColdStart, due)
        } else if self.are_most_missing() {
            (WaitReason::MassFailure, due.max(self.reregister_deadline()))
        } else {
            (WaitReason::Election, due)
        };
        let until = self.elected_at.wall_at(until);
        Some(AgentWait { reason, until })
    }

    /// Whether more than half of the agents have not returned since the election.
    fn are_most_missing(&self) -> bool {
        self.agents.recovered().len() > self.agents.len()
    }

    /// If most agents are missing or unresponsive (a mass failure), returns until when the leader
    /// would wait for them, starting at `now`. `None` if there is no mass failure, or no such wait
    /// is configured.
    fn mass_failure_end(&self, now: Time) -> Option<Time> {
        let config = &self.config;
        let waits =
            config.agent_failover_timeout.is_some() || config.mass_failure_timeout.is_some();
        if waits && self.are_most_missing() {
            return Some(self.reregister_deadline());
        }
        let timeout = config.mass_failure_timeout?;
        let admitted = self.agents.recovered().len() + self.agents.len();
        let unresponsive = admitted - self.agents_answering();
        if 2 * unresponsive <= admitted {
            return None;
        }
        Some(now + timeout)
    }

    /// Clears the state of a mass failure, in which most agents stopped answering at once. Call
    /// this when no more agents are queued to be marked unreachable.
    pub(super) fn end_mass_failure(&mut self, now: Time) {
        if let Some(end) = self.waits.mass_failure.take()
            && end.mono <= now
        {
            // Delay the next count of unresponsive agents. It would still include the agents that
            // were just marked unreachable, until their marks are stored.
            self.waits.next_count_at = now + self.config.agent_timeout();
        }
    }

    /// While a mass failure lasts, postpones marking the queued agents as unreachable.
    pub(super) fn check_mass_failure(&mut self, now: Now) {
        if self.agents.removals() == 0 || now.mono < self.waits.next_count_at {
            return;
        }
        if self
            .waits
            .mass_failure
            .is_some_and(|end| end.mono <= now.mono)
        {
            // The wait after this mass failure has expired. Do not start another one, because each
            // mass failure may cause only one wait.
            return;
        }
        let next_count_at = now.mono + COUNT_INTERVAL;
        self.waits.next_count_at = next_count_at;
        match (self.mass_failure_end(now.mono), self.waits.mass_failure) {
            (Some(_), Some(end)) => self.postpone_unreachable(next_count_at.min(end.mono)),
            (Some(mono), None) => {
                let wall = now.wall_at(mono);
                self.waits.mass_failure = Some(Now { mono, wall });
                self.postpone_unreachable(next_count_at.min(mono));
            }
            (None, Some(end)) => {
                // The mass failure is over, as agents are returning. The remaining ones may be
                // about to return too, so give them the usual agent timeout.
                self.waits.mass_failure = None;
                let until = now.mono + self.config.agent_timeout();
                self.postpone_unreachable(until.min(end.mono));
            }
            (None, None) => {}
        }
    }
}
