use super::{EndCause, TaskState};
use crate::ids::{AgentId, ExecutorId, FrameworkId, TaskId, UpdateId};
use crate::time::Wall;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

/// The component that created a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The master generated the status.
    Master,
    /// The agent generated the status.
    Agent,
    /// The executor.
    Executor,
}

/// The reason for a status, with Mesos' names (`REASON_` and the variant in capitals).
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    VariantArray,
    IntoStaticStr,
)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE", prefix = "REASON_")]
pub enum Reason {
    /// The agent is not connected.
    AgentDisconnected,
    /// The agent was removed.
    AgentRemoved,
    /// An operator removed the agent.
    AgentRemovedByOperator,
    /// The agent reregistered.
    AgentReregistered,
    /// The agent restarted.
    AgentRestarted,
    /// The task's agent is unknown, or is not the one that received the task.
    AgentUnknown,
    /// The command executor could not run the command.
    CommandExecutorFailed,
    /// The container could not be started.
    ContainerLaunchFailed,
    /// The executor did not register in time.
    ExecutorRegistrationTimeout,
    /// The executor did not reregister in time after the agent restarted.
    ExecutorReregistrationTimeout,
    /// The executor ended.
    ExecutorTerminated,
    /// The executor has exited or does not accept tasks.
    ExecutorUnregistered,
    /// The framework was torn down.
    FrameworkRemoved,
    /// An offer was no longer valid.
    InvalidOffers,
    /// The task was killed before it was launched.
    TaskKilledDuringLaunch,
    /// The status answers a reconciliation request.
    Reconciliation,
    /// The task requires resources that the agent does not have.
    ResourcesUnknown,
    /// The task's description is invalid.
    TaskInvalid,
    /// The framework is not authorized to launch the task.
    TaskUnauthorized,
    /// The task is unknown.
    TaskUnknown,
    /// The launch was interrupted by the loss of the master. The task's command has not run.
    MasterDisconnected,
    /// The container exceeded a resource limit.
    ContainerLimitation,
    /// The container exceeded its disk limit.
    ContainerLimitationDisk,
    /// The container exceeded its memory limit.
    ContainerLimitationMemory,
    /// The task was stopped for a claim, or lost its revocable resources.
    ContainerPreempted,
    /// The container's resource limits could not be changed.
    ContainerUpdateFailed,
    /// The task exceeded its maximum run time.
    MaxCompletionTimeReached,
    /// The agent's garbage collection of sandboxes failed.
    GcError,
    /// The framework's id is invalid.
    #[strum(to_string = "INVALID_FRAMEWORKID")]
    InvalidFrameworkId,
    /// The I/O switchboard, which carries the container's input and output, has exited.
    IoSwitchboardExited,
    /// The agent is being drained.
    AgentDraining,
    /// The result of the task's check changed.
    TaskCheckStatusUpdated,
    /// The result of the task's health check changed.
    TaskHealthCheckStatusUpdated,
    /// The task group's description is invalid.
    TaskGroupInvalid,
    /// The framework is not authorized to launch the task group.
    TaskGroupUnauthorized,
}

impl Reason {
    /// All reasons, in the order of their declaration.
    pub const ALL: [Reason; Reason::VARIANTS.len()] = match Reason::VARIANTS.first_chunk() {
        Some(all) => *all,
        None => unreachable!(),
    };

    /// Mesos' v1 name, such as `REASON_TASK_INVALID`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Why an agent ended a container, for the terminal updates of its tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Termination {
    /// The reason code that the tasks' terminal updates report.
    pub reason: Reason,
    /// A message for operators.
    pub message: String,
    /// Additional fields of the status, in Mesos' v1 protobuf form, such as which resources
    /// exceeded the container's limits. May be empty.
    #[serde(with = "crate::wire::bytes")]
    pub details: Arc<[u8]>,
    /// The cause that the tasks' terminal updates report.
    pub end_cause: EndCause,
}

impl Termination {
    /// Creates a termination without details.
    #[must_use]
    pub fn new(reason: Reason, message: impl Into<String>) -> Termination {
        Termination {
            reason,
            message: message.into(),
            details: Arc::default(),
            end_cause: EndCause::of_reason(reason),
        }
    }

    /// The terminal state of the container's tasks. An interrupted launch does not count as a task
    /// failure.
    #[must_use]
    pub const fn state(&self) -> TaskState {
        match self.reason {
            Reason::MasterDisconnected => TaskState::Dropped,
            _ => TaskState::Failed,
        }
    }
}

/// A status of a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// The id of the task that this status describes.
    pub task_id: TaskId,
    /// The task's state.
    pub state: TaskState,
    /// The component that created the status.
    pub source: Source,
    /// The reason for the state.
    pub reason: Option<Reason>,
    /// A human-readable explanation of the status. It is for display only.
    pub message: String,
    /// The agent that runs the task.
    pub agent_id: Option<AgentId>,
    /// The executor that runs the task.
    pub executor_id: Option<ExecutorId>,
    /// When the status was created. Zero if the executor did not set it; the agent then sets the
    /// time at which it received the status.
    pub timestamp: Wall,
    /// Identifies the update for its acknowledgement. `None` for reconciliation answers and for
    /// statuses that a master generates, which need no acknowledgement.
    pub update_id: Option<UpdateId>,
    /// Whether the task's health check passes, if it has one.
    pub healthy: Option<bool>,
    /// An opaque message from the executor to the scheduler.
    #[serde(with = "crate::wire::bytes")]
    pub data: Arc<[u8]>,
    /// When the task's agent became unreachable.
    pub unreachable_at: Option<Wall>,
    /// The original status in Mesos' v1 protobuf form, which the core does not read. It preserves
    /// labels and the states of the container, of checks and of limits. Empty if there is no
    /// original.
    #[serde(with = "crate::wire::bytes")]
    pub verbatim: Arc<[u8]>,
    /// Why the task has ended; read it with [`TaskStatus::cause`]. `None` while the task lives, and
    /// if the status comes from a framework's own executor, or from a release before 0.4.0.
    #[serde(default)]
    pub end_cause: Option<EndCause>,
}

impl TaskStatus {
    /// Whether the task has ended for a claim, or because it lost its revocable resources.
    #[must_use]
    pub fn is_preemption(&self) -> bool {
        self.state.is_terminal() && self.reason == Some(Reason::ContainerPreempted)
    }

    /// Whether the status says why a task has ended without success.
    #[must_use]
    pub fn explains_end(&self) -> bool {
        matches!(self.state, TaskState::Failed | TaskState::Killed) || self.is_preemption()
    }

    /// The status of a preempted task: `TASK_KILLING` and `TASK_KILLED` get the reason for
    /// preemptions and `message`. Returns `None` for other states, which stay as they are.
    #[must_use]
    pub fn as_preempted(&self, message: &str) -> Option<TaskStatus> {
        if !matches!(self.state, TaskState::Killing | TaskState::Killed) {
            return None;
        }
        Some(TaskStatus {
            reason: Some(Reason::ContainerPreempted),
            message: message.into(),
            ..self.clone()
        })
    }
}

/// A status on its way from an agent to a scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatusUpdate {
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The task's status.
    pub status: Arc<TaskStatus>,
    /// The task's latest state on the agent. It may be newer than `status`, which is the oldest
    /// unacknowledged one.
    pub latest_state: TaskState,
}
