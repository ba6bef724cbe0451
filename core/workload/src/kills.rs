//! Retries kills, because a kill can be lost when its connection or its master fails.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::scheduler::Event;
use tepui_core::time::{Now, Time, doubled};
use tepui_core::timers::Timers;

/// How many kills one step sends. If more are due, the next tick follows at once.
const KILLS_PER_STEP: usize = 1_000;
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The tasks that the scheduler is killing. This set is only in memory: after a failover, the new
/// leader adds the tasks again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Kills {
    /// The agent of each task, and the number of kills that were sent.
    tasks: BTreeMap<TaskId, (Option<AgentId>, u32)>,
    timers: Timers<TaskId>,
    subscribed: bool,
}

impl Kills {
    /// Schedules the kill of a task for `at`, with retries. Does nothing if the task is already
    /// listed.
    pub fn add(&mut self, task_id: TaskId, agent_id: Option<AgentId>, at: Time) {
        if !self.tasks.contains_key(&task_id) {
            self.timers.set(task_id.clone(), at);
            self.tasks.insert(task_id, (agent_id, 0));
        }
    }

    /// Stops repeating the kill request for a task. Returns whether the task was being killed.
    pub fn remove(&mut self, task_id: &TaskId) -> bool {
        self.timers.cancel(task_id);
        self.tasks.remove(task_id).is_some()
    }

    /// Whether the task is being killed.
    #[must_use]
    pub fn contains(&self, task_id: &TaskId) -> bool {
        self.tasks.contains_key(task_id)
    }

    /// The tasks that are being killed, with their agents.
    pub fn tasks(&self) -> impl Iterator<Item = (TaskId, Option<AgentId>)> {
        let tasks = self.tasks.iter();
        tasks.map(|(task_id, (agent_id, _))| (task_id.clone(), agent_id.clone()))
    }

    /// Call this with every event, before the event causes [`Self::add`]. It removes tasks that
    /// have ended, are unknown or are unreachable. If such a task is reported as running later, the
    /// caller must add it again.
    pub fn on_event(&mut self, event: &Event) {
        use tepui_core::model::TaskState::{Killing, Running, Staging, Starting};
        match event {
            Event::Subscribed { .. } => {
                self.subscribed = true;
                for (task_id, _) in self.tasks.iter().filter(|(_, (_, sent))| *sent > 0) {
                    self.timers.set(task_id.clone(), Time::ZERO);
                }
            }
            Event::Disconnected => self.subscribed = false,
            Event::Update { status }
                if !matches!(status.state, Staging | Starting | Running | Killing) =>
            {
                self.remove(&status.task_id);
            }
            Event::LaunchDropped { task_ids } => {
                for task_id in task_ids {
                    self.remove(task_id);
                }
            }
            _ => {}
        }
    }

    /// Sends the kills that are due. Call this at the end of every step.
    pub fn settle(&mut self, now: Now, calls: &mut Vec<Call>) {
        if !self.subscribed {
            return;
        }
        for _ in 0..KILLS_PER_STEP {
            let Some(task_id) = self.timers.pop_due(now.mono) else {
                break;
            };
            let Some((agent_id, sent)) = self.tasks.get_mut(&task_id) else {
                continue;
            };
            let retry = now.mono + doubled(RETRY_FIRST, *sent, RETRY_MAX);
            *sent = sent.saturating_add(1);
            self.timers.set(task_id.clone(), retry);
            calls.push(Call::Kill {
                task_id,
                agent_id: agent_id.clone(),
                grace: None,
            });
        }
    }

    /// When [`Self::settle`] must be called next.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        if self.subscribed {
            self.timers.next()
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests;
