//! Messages between an agent and the leading master, over a connection that the agent opened.
//!
//! Messages on one connection arrive in order, but the connection may break at any point. The agent
//! accepts commands only on the connection on which it registered last. Once it has registered with
//! a leader, it never registers with a leader that has a lower ballot (MESOS-858).

use crate::ballot::Ballot;
use crate::ids::{AgentId, ExecutorId, FrameworkId, OperationId, OperationUuid, TaskId, UpdateId};
use crate::model::{
    AgentInfo, DrainConfig, ExecutorInfo, FrameworkInfo, HostAssignment, MasterInfo,
    OperationStatus, ResourceOperation, StatusUpdate, TaskInfo, TaskState, TaskStatus,
};
use crate::resources::Resources;
use crate::time::Wall;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A task as its agent reports it on re-registration.
///
/// If the oldest unacknowledged update reports a preemption, `status` is that update.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskReport {
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The task's description.
    pub info: Arc<TaskInfo>,
    /// The state in the oldest unacknowledged update, or the latest state if all updates are
    /// acknowledged.
    pub state: TaskState,
    /// The id of the oldest unacknowledged update.
    pub unacknowledged: Option<UpdateId>,
    /// The task's latest state on the agent.
    pub latest_state: TaskState,
    /// The last status that the scheduler acknowledged, without the executor's data. It tells a new
    /// leader the container's addresses and the results of checks. If the next status explains the
    /// task's end, it is that one.
    #[serde(default)]
    pub status: Option<Arc<TaskStatus>>,
}

/// The outcome of an operation on resources. The agent reports it until it is acknowledged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OperationReport {
    /// Identifies the operation.
    pub uuid: OperationUuid,
    /// The framework that requested the operation; `None` for an operator's operation.
    pub framework_id: Option<FrameworkId>,
    /// The requested operation.
    pub operation: Arc<ResourceOperation>,
    /// The outcome. It carries the framework's id for the operation, if there is one.
    pub status: OperationStatus,
}

/// Counts the starts of an agent's process. Messages from a later run supersede those from an
/// earlier run (MESOS-7187).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct AgentRun(pub u64);

/// The data by which a leader distinguishes an agent from a copy of its work directory on another
/// host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkDirReport {
    /// Identifies the current boot of the host.
    pub boot: u64,
    /// The last time at which the agent was registered while it had persistent volumes; zero if
    /// never. The value only grows, so a copy of the work directory has a lower value than the
    /// original.
    pub used_at: Wall,
    /// Whether a leader has rejected this work directory as a copy, and no leader has accepted it
    /// since.
    pub is_duplicate: bool,
    /// The previous id of an agent that has lost its id, for example because its host was renamed.
    pub former_id: Option<AgentId>,
    /// Whether the host was drained in order to be marked gone. A new agent on it is deactivated.
    #[serde(default)]
    pub is_leaving: bool,
}

/// What an admitted agent reports when it returns to a leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Reregistration {
    /// The agent's description, which includes its id.
    pub info: Arc<AgentInfo>,
    /// Identifies which start of the agent's process sent this report.
    pub run: AgentRun,
    /// A random number that the agent chose before its first registration. Agents of other clusters
    /// may have the same ids, but not the same nonce.
    pub nonce: Option<u64>,
    /// The cluster to which the agent belongs; zero if the agent has not stored it.
    pub cluster: u64,
    /// All tasks that have not ended, and those whose last update is unacknowledged.
    pub tasks: Vec<TaskReport>,
    /// The agent's executors, except command executors.
    pub executors: Vec<Arc<ExecutorInfo>>,
    /// The frameworks of these tasks and executors, so that a new leader can answer requests before
    /// their schedulers resubscribe.
    pub frameworks: Vec<Arc<FrameworkInfo>>,
    /// The agent's dynamic reservations and persistent volumes.
    pub kept: Resources,
    /// Operations whose outcome is not acknowledged yet.
    pub operations: Vec<Arc<OperationReport>>,
    /// The agent's report about its work directory.
    #[serde(default)]
    pub work_dir: Option<WorkDirReport>,
    /// The agent's [`wire::VERSION`](crate::wire::VERSION).
    #[serde(default)]
    pub version: u16,
    /// Whether executors of a framework that was torn down still run. Their tasks are not reported,
    /// but may still mount named volumes.
    #[serde(default)]
    pub is_tearing_down: bool,
}

/// A message from an agent to a master.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToMaster {
    /// A new agent asks to be admitted.
    Register {
        /// The agent's description, without an id.
        info: Arc<AgentInfo>,
        /// The run of the agent's process that sends this. If two runs both send a first
        /// registration, the master answers the later run.
        run: AgentRun,
        /// A random number that identifies the agent while it has no id. The agent sends the same
        /// number in each attempt, so that it is admitted only once.
        nonce: u64,
        /// Dynamic reservations and persistent volumes that the agent kept when it lost an earlier
        /// id.
        kept: Resources,
        /// The agent's report on its work directory.
        #[serde(default)]
        work_dir: Option<WorkDirReport>,
        /// The agent's [`wire::VERSION`](crate::wire::VERSION).
        #[serde(default)]
        version: u16,
    },
    /// An agent that has an id registers again.
    Reregister(Arc<Reregistration>),
    /// The answer to a ping.
    Pong,
    /// A status update of a task.
    Update(StatusUpdate),
    /// An opaque message from an executor to its scheduler.
    ExecutorMessage {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor that sends the message.
        executor_id: ExecutorId,
        /// The payload.
        #[serde(with = "crate::wire::bytes")]
        data: Arc<[u8]>,
    },
    /// An executor ended.
    ExecutorExited {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor that exited.
        executor_id: ExecutorId,
        /// The executor's exit code, or 128 plus the signal that ended it; -1 if unknown.
        status: i32,
    },
    /// An operator is shutting the agent down permanently.
    Unregister,
    /// The outcome of an operation on the agent's resources.
    Operation(Arc<OperationReport>),
    /// The agent's disk status and revocable resources. After a registration, the master assumes
    /// that the agent has disk space and no revocable resources.
    Room {
        /// False while the agent's disk is nearly full. The agent's resources are not offered then.
        left: bool,
        /// The agent's estimate of the resources that tasks have requested but do not use.
        #[serde(default)]
        revocable: Resources,
        /// The latest [`WorkDirReport::used_at`]. The agent has already stored this value durably.
        #[serde(default)]
        used_at: Wall,
    },
    /// The answer to [`ToAgent::Drain`], sent when no process of any framework is left.
    Empty,
}

/// From a master to the agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToAgent {
    /// This master does not lead.
    NotLeading {
        /// The leading master, if known.
        leader: Option<MasterInfo>,
    },
    /// The master has admitted the agent, and has stored the admission durably.
    Registered {
        /// The agent's new id. A duplicate registration receives the same id again.
        agent_id: AgentId,
        /// The leader's ballot, by which the agent distinguishes old leaders from new ones.
        ballot: Ballot,
        /// If no ping arrives for this long, the agent looks for the leading master again.
        ping_timeout: Duration,
        /// Identifies the cluster to which the agent now belongs.
        cluster: u64,
    },
    /// The agent is registered again. Changes to the registry, if any were needed, are stored
    /// durably.
    Reregistered {
        /// The leader's ballot.
        ballot: Ballot,
        /// If no ping arrives for this long, the agent looks for the leading master again.
        ping_timeout: Duration,
        /// The cluster's id. It is sent for agents that have not stored it yet.
        cluster: u64,
        /// Tasks that the master has recorded on this agent but that the agent did not report. The
        /// agent answers with status updates. The agent decides whether they are lost, because a
        /// launch may still be on its way.
        reconcile: Vec<(FrameworkId, TaskId)>,
    },
    /// Checks that the agent is alive.
    Ping {
        /// Whether the agent is registered with the master. If not, it must register again.
        registered: bool,
    },
    /// Launches tasks in order. All belong to one framework and run on one executor.
    Run {
        /// The framework's description.
        framework: Arc<FrameworkInfo>,
        /// The tasks. Several tasks form a task group only if `group` is set.
        tasks: Vec<Arc<TaskInfo>>,
        /// Whether the tasks form a task group: all of them start or none, and if one fails or is
        /// killed, the others are killed.
        group: bool,
    },
    /// Kills a task.
    Kill {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's own grace period.
        grace: Option<Duration>,
    },
    /// Shuts down an executor and its tasks.
    ShutdownExecutor {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor to shut down.
        executor_id: ExecutorId,
    },
    /// Shuts down all executors of a framework and discards its pending updates, since the
    /// framework was torn down.
    ShutdownFramework {
        /// The framework to shut down.
        framework_id: FrameworkId,
    },
    /// The framework's description changed, or its scheduler failed over.
    UpdateFramework {
        /// The new description.
        framework: Arc<FrameworkInfo>,
    },
    /// Tells the agent that the scheduler has acknowledged this status update.
    Acknowledge {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task whose status update is acknowledged.
        task_id: TaskId,
        /// The id of the status update that the scheduler has acknowledged.
        update_id: UpdateId,
    },
    /// An opaque message from a scheduler to its executor.
    FrameworkMessage {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor that receives the message.
        executor_id: ExecutorId,
        /// The payload.
        #[serde(with = "crate::wire::bytes")]
        data: Arc<[u8]>,
    },
    /// Kills all tasks and stops the agent, because the agent was removed permanently.
    Shutdown {
        /// A message that says why the agent is shut down.
        message: String,
    },
    /// Kills all tasks, because the agent is being drained. Sent again whenever the agent
    /// re-registers.
    Drain {
        /// How to drain the agent.
        config: DrainConfig,
    },
    /// Applies an operation to the agent's resources, such as RESERVE or CREATE.
    Operate {
        /// Identifies the operation between masters and the agent.
        uuid: OperationUuid,
        /// The id that the framework gave the operation.
        operation_id: Option<OperationId>,
        /// The framework that requested the operation; `None` for an operator's operation.
        framework_id: Option<FrameworkId>,
        /// The operation that the agent must apply to its resources.
        operation: Arc<ResourceOperation>,
    },
    /// The master confirms that it has received the outcome of an operation.
    AcknowledgeOperation {
        /// The operation.
        uuid: OperationUuid,
        /// The status update that is acknowledged.
        update_id: UpdateId,
    },
    /// The leader is alive. The next such message follows within `interval`. After a longer silence
    /// the agent asks another master for the leader.
    Alive {
        /// The longest time until the next such message.
        interval: Duration,
        /// The current list of all masters in the cluster, which the agent can ask if the leader
        /// becomes unresponsive.
        masters: Arc<[MasterInfo]>,
        /// What the app scheduler asks hosts to run. The master's driver sets it, and the agent's
        /// driver reads it. `None` means that it is unknown, so the host keeps what it runs.
        #[serde(default)]
        assignment: Option<Arc<HostAssignment>>,
    },
    /// The master rejects the agent.
    Refused {
        /// The reason, and what the operator can do.
        why: String,
        /// Whether the agent was rejected because its work directory is a copy of another agent's.
        /// The agent stores this flag.
        #[serde(default)]
        is_duplicate: bool,
    },
    /// Announces that the next [`ToAgent::Kill`] of this task is a preemption, so that the task's
    /// last status says so even under another leader.
    Preempt {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task.
        task_id: TaskId,
        /// The message for the task's status.
        message: String,
    },
}
