//! The limit on the number of tasks. A task counts until its scheduler has acknowledged its last
//! update, so the limit also bounds what a scheduler that acknowledges nothing can cost the agent.

use super::node::AgentNode;
use super::status::FinalStatus;
use super::{Context, Notice, Probe};
use crate::ids::{FrameworkId, TaskId};
use serde::{Deserialize, Serialize};

/// The message for a task that exceeds [`Config::tasks_max`](super::Config::tasks_max).
pub(super) const TOO_MANY_TASKS: &str = "the agent has too many tasks, including those whose last \
                                         status update is not acknowledged. Use another agent, \
                                         and check that all schedulers acknowledge their updates";

/// How close the agent is to its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum TaskLoad {
    #[default]
    Normal,
    /// More than 80 % of the limit.
    High,
    /// New tasks are rejected.
    Full,
}

impl AgentNode {
    /// Warns if `incoming` new tasks bring the agent close to its limit, or exceed it. Each warning
    /// is repeated only after the number of tasks has fallen to half of the limit.
    pub(super) fn warn_of_load(&mut self, incoming: usize, cx: &mut Context<'_>) {
        let tasks = self.checkpoint.task_count();
        let tasks_max = self.config.tasks_max;
        if tasks <= tasks_max / 2 {
            self.reported_load = TaskLoad::Normal;
        }
        let load = if tasks + incoming > tasks_max {
            TaskLoad::Full
        } else if tasks + incoming > tasks_max - tasks_max / 5 {
            TaskLoad::High
        } else {
            TaskLoad::Normal
        };
        if load <= self.reported_load {
            return;
        }
        self.reported_load = load;
        let all = self.checkpoint.tasks();
        let ended = all.filter(|(_, _, task)| !task.is_live()).count();
        cx.notice(Notice::ManyTasks {
            tasks,
            ended,
            tasks_max,
            rejects: load == TaskLoad::Full,
        });
    }

    /// Whether the agent can store another task, at least as a rejected one.
    pub(super) fn stores_rejections(&self) -> bool {
        self.checkpoint.task_count() < self.config.tasks_max.saturating_mul(2)
    }

    /// Reports that the agent does not run a task. The update is stored and repeated like any
    /// other, until the agent holds twice as many tasks as its limit.
    pub(super) fn reject_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        status: FinalStatus<'_>,
        cx: &mut Context<'_>,
    ) {
        if self.stores_rejections() {
            self.end_task(framework_id, task_id, status, cx);
        } else {
            cx.probe(Probe::RejectionNotStored);
            // If this update is lost, the master still has the task. It asks for the task when the
            // agent registers again, and `answer_unknown` reports it as dropped.
            self.send_unstored(framework_id, task_id, status, cx);
        }
    }
}
