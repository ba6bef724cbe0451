//! Tears down frameworks whose scheduler will never return.
//!
//! A scheduler that has lost its framework id registers a new framework. The old framework keeps
//! its tasks until its failover timeout, which is a week by default. Their agents cannot be drained
//! meanwhile, because no scheduler acknowledges the tasks' status updates. In production, an
//! operator tears down such frameworks by hand. This module simulates that operator.

use super::operators::Want;
use super::{Planned, Run};
use crate::machine::SimNode;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_core::ids::FrameworkId;
use tepui_core::message::operator::Request;
use tepui_core_master::leading::Leading;

/// How often the operator searches for frameworks without a scheduler, after all faults are healed.
const LOOK_EVERY: Duration = Duration::from_secs(5);

impl Run<'_> {
    /// Starts the regular search for frameworks without a scheduler.
    pub(super) fn watch_orphans(&mut self) {
        self.plan(self.world.now + LOOK_EVERY, Planned::Orphans);
    }

    pub(super) fn end_orphans(&mut self) {
        // A scheduler whose framework was torn down may have exited only after all faults were
        // healed, and so was not restarted then. Restart it before looking for frameworks without a
        // scheduler.
        self.renew_ended();
        for framework_id in self.orphans() {
            self.order(Want::Ask(Request::Teardown { framework_id }));
        }
        self.watch_orphans();
    }

    /// Frameworks that are registered with the leader, but belong to no scheduler.
    pub(super) fn orphans(&self) -> Vec<FrameworkId> {
        let known = self
            .world
            .observer
            .frameworks
            .iter()
            .filter(|(node, _)| !self.world.node(**node).left);
        let scheduled: BTreeSet<&FrameworkId> = known.map(|(_, id)| id).collect();
        let machine = self
            .leader()
            .and_then(|leader| self.world.node(leader).machine.as_ref());
        let Some(SimNode::Master(master)) = machine else {
            return Vec::new();
        };
        let known = master
            .leading()
            .into_iter()
            .flat_map(Leading::known_frameworks);
        let left = known.filter(|(id, subscribed)| !subscribed && !scheduled.contains(id));
        left.map(|(id, _)| id.clone()).collect()
    }
}
