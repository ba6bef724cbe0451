//! Mesos' v1 executor API as data types: calls to the agent and events from it.

use crate::ids::{ContainerId, ExecutorId, FrameworkId, TaskId, UpdateId};
use crate::model::{AgentInfo, ExecutorInfo, FrameworkInfo, TaskInfo, TaskStatus};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// From an executor to its agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ToAgent {
    /// The framework of the calling executor.
    pub framework_id: FrameworkId,
    /// The calling executor.
    pub executor_id: ExecutorId,
    /// The executor's container, from its environment. Calls from an earlier run of the executor
    /// are rejected.
    pub container_id: ContainerId,
    /// The call.
    pub call: Call,
}

/// A call of an executor to its agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Call {
    /// Makes this connection the executor's event stream. Sent when the executor starts, and again
    /// after the stream broke, for example because the agent restarted.
    Subscribe {
        /// Tasks that the executor has received but whose first update is not acknowledged yet.
        unacknowledged_tasks: Vec<Arc<TaskInfo>>,
        /// Unacknowledged updates, oldest first.
        unacknowledged_updates: Vec<Arc<TaskStatus>>,
    },
    /// A status update of a task, with an update id. The agent acknowledges it, unless too many
    /// updates of the task are pending.
    Update {
        /// The status.
        status: Arc<TaskStatus>,
    },
    /// An opaque message to the scheduler.
    Message {
        /// The payload.
        #[serde(with = "crate::wire::bytes")]
        data: Arc<[u8]>,
    },
}

/// An event that an agent sends to an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The first event of every stream.
    Subscribed {
        /// The description of the executor that has subscribed.
        executor: Arc<ExecutorInfo>,
        /// The executor's framework.
        framework: Arc<FrameworkInfo>,
        /// The executor's agent.
        agent: Arc<AgentInfo>,
        /// The executor's container.
        container_id: ContainerId,
    },
    /// Launches a task.
    Launch {
        /// The task to launch.
        task: Arc<TaskInfo>,
    },
    /// Launches a task group. If one of its tasks fails or is killed, the executor kills the
    /// others.
    LaunchGroup {
        /// The tasks.
        tasks: Vec<Arc<TaskInfo>>,
    },
    /// Kills a task.
    Kill {
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's own grace period.
        grace: Option<Duration>,
    },
    /// The agent has stored this update durably, or does not need it. The executor must not send it
    /// again.
    Acknowledged {
        /// The task that the acknowledged update is about.
        task_id: TaskId,
        /// The id of the status update that is acknowledged.
        update_id: UpdateId,
    },
    /// An opaque message from the scheduler.
    Message {
        /// The contents of the scheduler's message to the executor.
        #[serde(with = "crate::wire::bytes")]
        data: Arc<[u8]>,
    },
    /// The executor must kill all tasks and exit.
    Shutdown,
    /// The subscription is rejected.
    Error {
        /// Why the executor's subscription is rejected.
        message: String,
    },
    /// Shows that the agent is alive.
    Heartbeat,
}
