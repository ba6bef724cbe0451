//! Checks that a converged cluster stays unchanged, even while the connection between two masters
//! is cut.

use super::Run;
use crate::node::NodeIndex;
use crate::units::{Chance, show_duration};
use std::time::Duration;

/// Within this time, all nodes notice the connections that earlier faults have broken.
const GRACE: Duration = Duration::from_secs(10);

/// The name and the value of a counter that must not grow while the cluster is healthy and idle.
type Counted = (&'static str, u64);

impl Run<'_> {
    /// Continues the run for the time `liveness.steady` after the cluster has converged. The run
    /// fails if anything is lost, started or elected in that time. This finds timeouts that were
    /// not cancelled, and heartbeats that are not sent.
    pub(super) fn hold_steady(&mut self) {
        let Some(lasts) = self.plan.scenario.liveness.steady else {
            return;
        };
        if !self.plan.scenario.liveness.heal {
            // With `heal: false`, the remaining faults may still have effects, so only the
            // assertions are checked.
            return self.advance(self.world.now + lasts.0);
        }
        // Turn off datagram loss. In a cluster with only two masters, four lost datagrams in a row
        // would end the leader's lease.
        self.world.net.config.loss = Chance::NEVER;
        self.cut_one_link();
        // Wait before taking the counts, because an agent that missed a ping during the faults may
        // only notice that now.
        self.advance(self.world.now + GRACE);
        let before = self.restless();
        self.advance(self.world.now + lasts.0);
        let after = self.restless();
        let changed = before
            .iter()
            .zip(&after)
            .find(|(before, after)| before != after);
        if let Some(((name, before), (_, after))) = changed {
            let more = after - before;
            let within = show_duration(lasts.0);
            let found = format!("{name}: {more} more within {within} after everything was settled");
            let node = self.leader().unwrap_or(NodeIndex(0));
            let now = self.world.now;
            self.world
                .observer
                .violate(now, node, "run.stays-converged", found);
        }
    }

    /// Cuts the connection between the leader and one other master. All other masters still reach
    /// both, so there is no reason for an election.
    fn cut_one_link(&mut self) {
        let mut others = self.members();
        if others.len() <= 2 {
            return;
        }
        let Some(leader) = self.leader() else {
            return;
        };
        others.retain(|node| *node != leader);
        let place = self.world.streams.faults.below(others.len() as u64);
        let other = others[place as usize];
        let names = self.names(&[leader, other]);
        self.announce(&format!("the link between these two is cut: {names}"));
        let leader = vec![leader];
        let other = vec![other];
        self.cut_all(&[(leader.clone(), other.clone()), (other, leader)]);
    }

    fn restless(&self) -> [Counted; 7] {
        let observer = &self.world.observer;
        let tallies = &observer.tallies;
        let probes = &observer.probes;
        let seen = |name: &str| probes.get(name).copied().unwrap_or(0);
        [
            ("elections", tallies.elections),
            ("starts of tasks", tallies.task_starts),
            (
                "task state changes that schedulers received",
                observer.tasks.changes(),
            ),
            ("removed frameworks", tallies.frameworks_removed),
            ("subscriptions", seen("master.framework-subscribed")),
            ("returned agents", seen("master.agent-reregistered")),
            ("halted processes", tallies.halts),
        ]
    }
}
