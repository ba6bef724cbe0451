//! Kills tasks that are not wanted any more. A kill may be lost with its connection or its master,
//! so it is repeated until the master reports that the task has ended.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::frameworks::Context;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::scheduler::{KillCause, Notice};
use tepui_core::time::Time;
use tepui_core::timers::Timers;

/// How many kills one tick sends. If more are due, the next tick follows at once. So even thousands
/// of kills neither block the process nor fill the outbox.
const KILLS_PER_TICK: usize = 1_000;

/// The tasks that are being killed.
#[derive(Clone, Debug)]
pub(crate) struct Unwanted {
    tasks: BTreeMap<TaskId, UnwantedTask>,
    /// Unwanted tasks on unreachable agents. They cannot be killed now, but are still tracked so
    /// that their end is recorded if it is reported.
    out_of_reach: BTreeSet<TaskId>,
    timers: Timers<TaskId>,
    retry_interval: Duration,
    grace: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct UnwantedTask {
    agent_id: Option<AgentId>,
    why: KillCause,
}

impl Unwanted {
    pub(crate) fn new(retry_interval: Duration, grace: Option<Duration>) -> Unwanted {
        Unwanted {
            tasks: BTreeMap::new(),
            out_of_reach: BTreeSet::new(),
            timers: Timers::default(),
            retry_interval,
            grace,
        }
    }

    /// Adds a task that is not wanted any more. The first kill is sent with the next tick.
    pub(crate) fn add(&mut self, task_id: TaskId, agent_id: Option<AgentId>, why: KillCause) {
        self.timers.set(task_id.clone(), Time::ZERO);
        self.out_of_reach.remove(&task_id);
        self.tasks.insert(task_id, UnwantedTask { agent_id, why });
    }

    /// Removes a task that has ended or is needed again. Returns whether it was listed.
    pub(crate) fn remove(&mut self, task_id: &TaskId) -> bool {
        self.timers.cancel(task_id);
        let was_lost = self.out_of_reach.remove(task_id);
        self.tasks.remove(task_id).is_some() || was_lost
    }

    /// Stops sending kills for a task, because its agent is unreachable. If the task is reported
    /// again later, the caller must add it again.
    pub(crate) fn lose(&mut self, task_id: &TaskId) {
        if self.remove(task_id) {
            self.out_of_reach.insert(task_id.clone());
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Unwanted::new(self.retry_interval, self.grace);
    }

    pub(crate) fn contains(&self, task_id: &TaskId) -> bool {
        self.tasks.contains_key(task_id)
    }

    pub(crate) fn len(&self) -> usize {
        self.tasks.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Repeats all kills at once. Called after each new subscription, because earlier kills may
    /// have been lost.
    pub(crate) fn hurry(&mut self) {
        for task_id in self.tasks.keys() {
            self.timers.set(task_id.clone(), Time::ZERO);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Sends the kills that are due, at most `KILLS_PER_TICK`, and returns how many it sent. Sends
    /// none while the scheduler is not subscribed.
    pub(crate) fn on_tick(&mut self, subscribed: bool, cx: &mut Context<'_>) -> u64 {
        let mut told = 0;
        for _ in 0..KILLS_PER_TICK {
            let Some(task_id) = self.timers.pop_due(cx.now.mono) else {
                break;
            };
            let task = self.tasks.get(&task_id);
            let task = task.expect("a task's timer is removed with the task");
            self.timers
                .set(task_id.clone(), cx.now.mono + self.retry_interval);
            if !subscribed {
                continue;
            }
            told += 1;
            cx.notice(Notice::Killing {
                task_id: task_id.clone(),
                why: task.why,
            });
            cx.call(Call::Kill {
                agent_id: task.agent_id.clone(),
                grace: self.grace,
                task_id,
            });
        }
        told
    }

    /// All tasks that are being killed, with their agents if known.
    pub(crate) fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let tasks = self.tasks.iter();
        tasks
            .map(|(task_id, task)| (task_id.clone(), task.agent_id.clone()))
            .collect()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &TaskId> {
        self.tasks.keys()
    }

    /// Checks that every unwanted task has a timer for its next kill request.
    pub(crate) fn check(&self) -> Result<(), String> {
        let silent = |task_id: &&TaskId| self.timers.at(task_id).is_none();
        match self.tasks.keys().find(silent) {
            Some(task_id) => Err(format!("no kill is scheduled for {task_id}")),
            None => Ok(()),
        }
    }
}
