//! The leader's record of a task, how the leader learns of a task, and what it retains after the
//! task has terminated.

use super::history::History;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{AgentId, ExecutorId, TaskId, UpdateId};
use tepui_core::model::{TaskInfo, TaskState};
use tepui_core::time::Wall;

/// A task from its launch until its last update is acknowledged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Task {
    /// The task's description. Its resources are marked as allocated to a role.
    pub info: Arc<TaskInfo>,
    pub framework: FrameworkIndex,
    /// The task's agent. `None` while that agent is unreachable.
    pub agent: Option<AgentIndex>,
    /// The latest state, which may be newer than the one that the framework received.
    pub state: TaskState,
    /// The state in the last update for the framework. Reconciliation answers with it.
    pub reported: TaskState,
    /// The update that the framework has not acknowledged yet.
    pub awaiting: Option<UpdateId>,
    /// Whether the allocator counts the task's resources as used.
    pub charged: bool,
    /// Whether the task is known only from the report with which its agent returned to this leader.
    /// That report may have been delayed for a long time.
    pub only_reported: bool,
    /// Whether this leader launched the task. If so, the task's description came directly from the
    /// scheduler.
    pub is_launched: bool,
    pub changed_at: Wall,
    pub healthy: Option<bool>,
    pub history: History,
    /// A pending request to kill the task. The leader resends it whenever the agent returns, until
    /// the agent reports that it is killing the task.
    pub kill: Option<Kill>,
    /// While the task's agent is unreachable: the task's key in the framework's `out_of_sight` map.
    pub lost_as: Option<u64>,
}

impl Task {
    /// Whether the task uses resources of its agent.
    pub fn occupies(&self) -> bool {
        self.agent.is_some() && !self.state.is_terminal() && self.state != TaskState::Unreachable
    }

    /// Whether the task is being killed.
    pub fn is_stopping(&self) -> bool {
        self.kill.is_some() || self.state == TaskState::Killing
    }

    /// The earliest time at which the task is known to have existed.
    pub fn started_at(&self) -> Wall {
        match self.history.statuses().first() {
            Some(status) if status.timestamp > Wall(0) => status.timestamp.min(self.changed_at),
            _ => self.changed_at,
        }
    }

    pub fn executor_id(&self) -> Option<&ExecutorId> {
        self.info.executor.as_ref().map(|e| &e.executor_id)
    }
}

/// A scheduler's request to kill a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kill {
    pub grace: Option<Duration>,
}

/// A task that is new to this leader.
pub struct Arrival {
    pub info: Arc<TaskInfo>,
    pub state: TaskState,
    pub reported: TaskState,
    pub awaiting: Option<UpdateId>,
    /// Whether the task's resources were offered, so that the allocator already counts them as
    /// used.
    pub charged: bool,
    /// Whether the leader knows of the task only from an agent's report.
    pub only_reported: bool,
}

/// A task for which the leader has no record, but has sent a terminal state to the scheduler.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Refused {
    pub task_id: TaskId,
    /// The id of the task's agent. `None` if the task was never launched.
    pub agent_id: Option<AgentId>,
    pub state: TaskState,
}

/// A task that has ended, kept for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ended {
    pub info: Arc<TaskInfo>,
    pub state: TaskState,
    /// Whether the task's framework received the terminal state.
    pub is_told: bool,
    pub at: Wall,
    pub history: History,
}
