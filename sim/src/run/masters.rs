//! Simulates operators who add and remove masters, one change at a time. Each change is retried
//! against the current leader until it succeeds or is rejected.

use super::{Planned, Run, wording};
use crate::node::NodeIndex;
use crate::scenario::MastersStep;
use crate::world::Delivery;
use std::collections::VecDeque;
use std::time::Duration;
use tepui_core::model::MasterInfo;
use tepui_core_master::log::{Change, ChangeState};

/// How often a request to add or remove a master is repeated.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// Random changes add a master only while there are fewer masters than this.
const GROWN_MAX: usize = 6;

/// With fewer masters than this, no disk may be lost during a membership change. The remaining
/// masters might not form the majority that the affected replica needs to recover and vote again.
const SOUND_MIN: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Add(NodeIndex),
    Remove(NodeIndex),
}

/// The state of the membership changes that operators request.
#[derive(Debug, Default)]
pub(super) struct Masters {
    wanted: VecDeque<Wanted>,
    spares_used: usize,
    token: u64,
    asking: bool,
}

impl Run<'_> {
    /// The set of masters after the latest membership change that any replica has learned.
    pub(super) fn members(&self) -> Vec<NodeIndex> {
        let learned = &self.world.observer.members;
        if learned.is_empty() {
            let first = self.plan.scenario.cluster.masters as usize;
            return self.world.masters()[..first].to_vec();
        }
        let nodes = learned.iter().filter_map(|id| self.world.master(*id));
        nodes.collect()
    }

    /// Checks that all requested changes are done or refused.
    pub(super) fn masters_are_changed(&self) -> Result<(), String> {
        match self.masters.wanted.front() {
            None => Ok(()),
            Some(Wanted::Add(node)) => Err(format!("{} is not added", self.names(&[*node]))),
            Some(Wanted::Remove(node)) => Err(format!("{} is not removed", self.names(&[*node]))),
        }
    }

    pub(super) fn on_masters_step(&mut self, step: &MastersStep) -> bool {
        let (target, replaces) = match step {
            MastersStep::Add(count) => return (0..*count).all(|_| self.add_master()),
            MastersStep::Remove(target) => (target, false),
            MastersStep::Replace(target) => (target, true),
        };
        let nodes = self.resolve(target);
        for node in &nodes {
            if replaces && !self.add_master() {
                return false;
            }
            self.remove_master(*node);
        }
        !nodes.is_empty()
    }

    /// Starts a spare master, and requests that it be added to the cluster. Returns `false` if no
    /// spare master is left.
    fn add_master(&mut self) -> bool {
        let first = self.plan.scenario.cluster.masters as usize;
        let spares = &self.world.masters()[first..];
        let Some(node) = spares.get(self.masters.spares_used).copied() else {
            return false;
        };
        self.masters.spares_used += 1;
        let names = self.names(&[node]);
        self.announce(&format!("{names} is started, and is to be added"));
        self.world.nodes[node.slot()].left = false;
        self.world.start(node);
        self.want(Wanted::Add(node));
        true
    }

    fn remove_master(&mut self, node: NodeIndex) {
        let names = self.names(&[node]);
        self.announce(&format!("{names} is to be removed"));
        self.want(Wanted::Remove(node));
    }

    fn want(&mut self, wanted: Wanted) {
        self.masters.wanted.push_back(wanted);
        if !self.masters.asking {
            self.masters.asking = true;
            self.plan(self.world.now, Planned::Masters);
        }
    }

    pub(super) fn random_masters(&mut self) {
        if self.masters_are_changed().is_err() {
            return;
        }
        let members = self.members();
        let faults = &mut self.world.streams.faults;
        let what = faults.below(3);
        let one = members[faults.below(members.len() as u64) as usize];
        let spares_used = self.masters.spares_used;
        let removes = if what == 0 && members.len() > 1 {
            true
        } else {
            // Add a master. If `what` is 1, also remove one below, so that the new master replaces
            // it.
            members.len() < GROWN_MAX && self.add_master() && what == 1
        };
        if self.masters.spares_used > spares_used {
            self.spell("masters: { add: 1 }", &[], None);
        }
        if removes {
            self.spell("masters: { remove: @ }", &[one], None);
            self.remove_master(one);
        }
    }

    /// Asks the leader to make the oldest pending change to the set of masters.
    pub(super) fn ask_for_masters(&mut self) {
        let Some(wanted) = self.masters.wanted.front().copied() else {
            self.masters.asking = false;
            return;
        };
        let now = self.world.now;
        self.plan(now + ASK_EVERY, Planned::Masters);
        let sound = self.members().len() >= SOUND_MIN || {
            let mut members = self.members().into_iter();
            !members.any(|node| self.world.observer.log.lacks_disk(node.slot()))
        };
        if !sound {
            return;
        }
        let Some(leader) = self.leader() else {
            return;
        };
        let id = |node| self.world.master_id(node).expect("it is a master");
        let change = match wanted {
            Wanted::Add(node) => Change::Add(MasterInfo {
                id: id(node),
                address: format!("{}:5050", id(node)),
            }),
            Wanted::Remove(node) => Change::Remove(id(node)),
        };
        self.masters.token += 1;
        let token = self.masters.token;
        let delivery = Delivery::ChangeMasters { token, change };
        self.world.plan_local(now, leader, delivery);
    }

    /// Handles a master's answer to a request to change the set of masters. If the current change
    /// is done or refused, removes it from the queue.
    pub(super) fn on_masters_answer(&mut self, token: u64, state: &ChangeState) {
        let over = matches!(state, ChangeState::Done | ChangeState::Refused(_));
        if over && token == self.masters.token {
            self.announce(&format!(
                "the masters' change is over: {}",
                wording::change(state)
            ));
            self.masters.wanted.pop_front();
            // Change the token, so that a late answer to this change does not count for the next
            // one.
            self.masters.token += 1;
        }
    }

    /// Whether it is safe to lose a master's disk now, given that a membership change may be in
    /// progress.
    pub(super) fn may_lose_disk_now(&self) -> bool {
        let procedures = &self.world.observer.procedures;
        let is_steady = self.masters_are_changed().is_ok() && !procedures.may_remove_master();
        is_steady || self.members().len() >= SOUND_MIN
    }
}
