//! Moves tasks to other agents on request. The replacement starts before the old task is killed.
//!
//! A move is a lease that is not stored. So it expires when the command that requested it exits,
//! and an app never keeps waiting for capacity for a move that was given up.

use super::tasks::Class;
use super::{Context, Service, Timer};
use alloc::collections::BTreeSet;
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
pub(super) struct Move {
    /// The agent for the replacement, and until when to wait for it. Cleared after the launch or
    /// the timeout.
    target: Option<(AgentId, Time)>,
    until: Time,
}

impl Service {
    /// Starts moving a task to another agent at a user's request. The move is a lease that expires
    /// unless it is requested again; a repeated request only extends the lease. `to` is the
    /// preferred agent for the replacement. This only marks the task. When the app next converges,
    /// it launches the replacement, and kills the old task afterwards.
    pub fn start_move(&mut self, task_id: &TaskId, to: Option<AgentId>, cx: &mut Context<'_>) {
        let until = cx.now.mono + LEASE;
        let target = to.map(|agent_id| (agent_id, cx.now.mono + TARGET_TIMEOUT));
        let entry = self.moves.entry(task_id.clone());
        let lease = entry.or_insert(Move { target, until });
        lease.until = until;
        self.tasks.modify(task_id, |task| task.is_evacuating = true);
        // All moves of the app share one timer, so do not postpone it if it is already set to an
        // earlier time.
        let timer = Timer::Moves(self.id.clone());
        let next = cx.now.mono + TARGET_TIMEOUT;
        let next = cx.shared.timers.at(&timer).map_or(next, |at| at.min(next));
        cx.shared.timers.set(timer, next);
    }

    pub fn moving_tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.moves.keys().filter(|id| self.tasks.get(id).is_some())
    }

    /// Handles the timer for requested moves of tasks. A move whose preferred agent has timed out
    /// continues without that preference. A move whose lease has expired is dropped, and its task
    /// stays. Sets the timer for the next such timeout.
    pub fn expire_moves(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.mono;
        self.moves.retain(|task_id, lease| {
            lease.target.take_if(|(_, until)| *until <= now);
            if lease.until <= now {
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
        if let Some(next) = self.moves.values().map(end).min() {
            cx.shared.timers.set(Timer::Moves(self.id.clone()), next);
        }
        // Offers that were declined before may fit now.
        self.is_woken = true;
    }

    /// Returns each moving task whose replacement waits for a specific agent, with that agent.
    pub(super) fn move_targets(&self) -> Vec<(TaskId, AgentId)> {
        let target = |(id, lease): (&TaskId, &Move)| Some((id.clone(), lease.target.clone()?.0));
        self.moves.iter().filter_map(target).collect()
    }

    /// Records that the replacement of a task was launched on its target agent.
    pub(super) fn reach_target(&mut self, task_id: &TaskId) {
        if let Some(one) = self.moves.get_mut(task_id) {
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
        let moving = self.moves.keys().filter_map(|id| self.tasks.get(id));
        moving.map(|task| task.agent.id.clone()).collect()
    }
}
