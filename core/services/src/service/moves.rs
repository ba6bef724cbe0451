//! Moves tasks to other agents on request. The successor starts first.
//!
//! A move is a lease that is not stored. So it ends with the command that has asked for it, and an
//! app is never left waiting for room that nothing asks for any more.

use super::tasks::Class;
use super::{Context, Service, Timer};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::Time;

const LEASE: Duration = Duration::from_secs(60);
/// After this time, the successor takes any other agent.
const TARGET_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Move {
    /// The agent for the successor, until that is launched or the time has passed.
    target: Option<(AgentId, Time)>,
    until: Time,
}

impl Service {
    /// Begins or renews the move of a task.
    pub fn start_move(&mut self, task_id: &TaskId, to: Option<AgentId>, cx: &mut Context<'_>) {
        let until = cx.now.mono + LEASE;
        let target = to.map(|agent_id| (agent_id, cx.now.mono + TARGET_PATIENCE));
        let entry = self.moves.entry(task_id.clone());
        entry.or_insert(Move { target, until }).until = until;
        self.tasks.modify(task_id, |task| task.is_evacuating = true);
        let timer = Timer::Moves(self.id.clone());
        let next = cx.now.mono + TARGET_PATIENCE;
        let next = cx.shared.timers.at(&timer).map_or(next, |at| at.min(next));
        cx.shared.timers.set(timer, next);
    }

    pub fn moving_tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.moves.keys().filter(|id| self.tasks.get(id).is_some())
    }

    pub fn expire_moves(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.mono;
        self.moves.retain(|task_id, one| {
            one.target.take_if(|(_, until)| *until <= now);
            if one.until <= now {
                (self.tasks).modify(task_id, |task| task.is_evacuating = false);
            }
            one.until > now
        });
        let end = |one: &Move| one.target.as_ref().map_or(one.until, |(_, until)| *until);
        if let Some(next) = self.moves.values().map(end).min() {
            cx.shared.timers.set(Timer::Moves(self.id.clone()), next);
        }
        self.is_woken = true;
    }

    /// The moves whose successors wait for a certain agent.
    pub(super) fn targets(&self) -> Vec<(TaskId, AgentId)> {
        let target = |(id, one): (&TaskId, &Move)| Some((id.clone(), one.target.clone()?.0));
        self.moves.iter().filter_map(target).collect()
    }

    pub(super) fn reach_target(&mut self, task_id: &TaskId) {
        if let Some(one) = self.moves.get_mut(task_id) {
            one.target = None;
        }
    }

    /// The agents that tasks are leaving. There are none if the app lacks instances, because any
    /// agent is better for those than none.
    pub(super) fn sources(&self) -> BTreeSet<AgentId> {
        let is_whole = self.tasks.count(Class::is_instance) >= self.wanted();
        let tasks = self.moves.keys().filter_map(|id| self.tasks.get(id));
        let leaving = tasks.filter(|_| is_whole);
        leaving.map(|task| task.agent.id.clone()).collect()
    }
}
