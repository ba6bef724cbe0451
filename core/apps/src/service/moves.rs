//! Moves tasks to other agents on request. The replacement starts before the old task is killed.
//!
//! Moves are not stored. A user's move is a lease, so an app never keeps waiting for capacity for a
//! move that was given up. A move that the master directs lasts until the master withdraws it.

use super::tasks::Class;
use super::{Context, Service, Timer};
use crate::api::Task;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::Time;

const LEASE: Duration = Duration::from_secs(60);
/// How long a task's move waits for its target agent. After this time, the replacement task may
/// start on any other agent.
const TARGET_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Move {
    /// The agent for the replacement, and until when to wait for it. Cleared after the launch or
    /// the timeout.
    target: Option<(AgentId, Time)>,
    until: Time,
}

/// The moves of one app.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Moves {
    /// The moves from agents that are still offered, so placement must examine them.
    leases: BTreeMap<TaskId, Move>,
    /// The tasks that leave agents which the master has deactivated. There may be very many.
    drained: BTreeSet<TaskId>,
}

impl Moves {
    pub(super) fn is_empty(&self) -> bool {
        self.leases.is_empty() && self.drained.is_empty()
    }

    pub(super) fn contains(&self, task_id: &TaskId) -> bool {
        self.leases.contains_key(task_id) || self.drained.contains(task_id)
    }
}

impl Service {
    /// Starts moving a task to another agent at a user's request. The move is a lease that expires
    /// unless it is requested again; a repeated request only extends the lease. `to` is the
    /// preferred agent for the replacement. This only marks the task. When the app next converges,
    /// it launches the replacement, and kills the old task afterwards.
    pub fn start_move(&mut self, task_id: &TaskId, to: Option<AgentId>, cx: &mut Context<'_>) {
        let until = cx.now.mono + LEASE;
        let target = to.map(|agent_id| (agent_id, cx.now.mono + TARGET_TIMEOUT));
        let entry = self.moves.leases.entry(task_id.clone());
        let lease = entry.or_insert(Move { target, until });
        lease.until = lease.until.max(until);
        self.tasks.modify(task_id, |task| task.is_evacuating = true);
        self.set_move_timer(cx);
    }

    /// A lease of the task stays, because its replacement may still wait for the target agent.
    pub(super) fn update_moves_without(&mut self, ended: &Task, cx: &mut Context<'_>) {
        self.moves.drained.remove(&ended.id);
        if ended.started_at.is_some() || ended.kill.is_some() || ended.is_evacuating {
            return;
        }
        // The launch of a replacement can be lost, for example with the leading master.
        let mut leases = self.moves.leases.values_mut();
        if let Some(lease) = leases.find(|one| one.until == Time::MAX && one.target.is_none()) {
            lease.target = Some((ended.agent.id.clone(), cx.now.mono + TARGET_TIMEOUT));
            self.set_move_timer(cx);
        }
    }

    /// All moves of the app share one timer, so an earlier time stays.
    fn set_move_timer(&self, cx: &mut Context<'_>) {
        let timer = Timer::Moves(self.id.clone());
        let next = cx.now.mono + TARGET_TIMEOUT;
        let next = cx.shared.timers.at(&timer).map_or(next, |at| at.min(next));
        cx.shared.timers.set(timer, next);
    }

    /// Like [`Self::start_move`], but the move lasts until [`Self::end_move`]. Without `to`, the
    /// task's agent must be deactivated.
    pub fn start_directed_move(
        &mut self,
        task_id: &TaskId,
        to: Option<AgentId>,
        cx: &mut Context<'_>,
    ) {
        if to.is_none() {
            self.moves.drained.insert(task_id.clone());
            self.tasks.modify(task_id, |task| task.is_evacuating = true);
            return;
        }
        self.moves.leases.remove(task_id);
        self.start_move(task_id, to, cx);
        if let Some(lease) = self.moves.leases.get_mut(task_id) {
            lease.until = Time::MAX;
        }
    }

    /// Ends a move that the master has directed. The task stays, unless a user moves it too.
    pub fn end_move(&mut self, task_id: &TaskId) {
        let moves = &mut self.moves;
        moves.drained.remove(task_id);
        if moves
            .leases
            .get(task_id)
            .is_some_and(|lease| lease.until == Time::MAX)
        {
            moves.leases.remove(task_id);
        }
        if !moves.contains(task_id) {
            self.tasks
                .modify(task_id, |task| task.is_evacuating = false);
        }
        self.is_woken = true;
    }

    /// The tasks that are being moved. A task may occur twice.
    pub fn moving_tasks(&self) -> impl Iterator<Item = &TaskId> {
        let all = self.moves.leases.keys().chain(&self.moves.drained);
        all.filter(|id| self.tasks.get(id).is_some())
    }

    /// Handles the timer for requested moves of tasks. A move whose preferred agent has timed out
    /// continues without that preference. A move whose lease has expired is dropped, and its task
    /// stays. Sets the timer for the next such timeout.
    pub fn expire_moves(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.mono;
        self.moves.leases.retain(|task_id, lease| {
            lease.target.take_if(|(_, until)| *until <= now);
            if lease.until <= now && !self.moves.drained.contains(task_id) {
                self.tasks
                    .modify(task_id, |task| task.is_evacuating = false);
            }
            lease.until > now
        });
        let end = |lease: &Move| {
            lease
                .target
                .as_ref()
                .map_or(lease.until, |(_, until)| *until)
        };
        if let Some(next) = self.moves.leases.values().map(end).min()
            && next < Time::MAX
        {
            cx.shared.timers.set(Timer::Moves(self.id.clone()), next);
        }
        // Offers that were declined before may fit now.
        self.is_woken = true;
    }

    /// Returns each moving task whose replacement waits for a specific agent, with that agent.
    pub(super) fn move_targets(&self) -> Vec<(TaskId, AgentId)> {
        let target = |(id, lease): (&TaskId, &Move)| Some((id.clone(), lease.target.clone()?.0));
        self.moves.leases.iter().filter_map(target).collect()
    }

    /// Records that the replacement of a task was launched on its target agent.
    pub(super) fn reach_target(&mut self, task_id: &TaskId) {
        if let Some(one) = self.moves.leases.get_mut(task_id) {
            one.target = None;
        }
    }

    /// Returns the agents from which a user has requested to move tasks away, and which new tasks
    /// must therefore avoid. Empty if the app lacks instances, because any agent is then better
    /// than none.
    pub(super) fn move_sources(&self) -> BTreeSet<AgentId> {
        if self.tasks.count(Class::is_instance) < self.wanted() {
            return BTreeSet::new();
        }
        let moving = self.moves.leases.keys().filter_map(|id| self.tasks.get(id));
        moving.map(|task| task.agent.id.clone()).collect()
    }
}
