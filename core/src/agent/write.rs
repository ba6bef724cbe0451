use super::Checkpoint;
use crate::ballot::Ballot;
use crate::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, OperationUuid, TaskId, UpdateId};
use crate::message::agent::{AgentRun, OperationReport};
use crate::model::{AgentInfo, ExecutorInfo, FrameworkInfo, TaskInfo, TaskStatus};
use crate::resources::Resources;
use crate::time::Wall;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// One record in the agent's journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Write {
    /// Records that the agent's process has started.
    Started {
        /// Identifies this run of the agent's process: each start gets a new number.
        run: AgentRun,
        /// The host's boot id, which changes when the host reboots.
        boot_id: String,
        /// A random number that identifies the agent in its first registration, before it has an
        /// id.
        nonce: u64,
        /// The agent's current description.
        info: Arc<AgentInfo>,
    },
    /// A leader registered the agent.
    Registered {
        /// The agent's id.
        agent_id: AgentId,
        /// The leader's ballot. The agent rejects leaders with a lower one from now on.
        ballot: Ballot,
    },
    /// A framework has its first task on this agent, or a new description.
    FrameworkSeen {
        /// The framework's id.
        framework_id: FrameworkId,
        /// The framework's current description.
        info: Arc<FrameworkInfo>,
    },
    /// Records that the agent is about to start an executor.
    ExecutorLaunched {
        /// The description of the executor that will be started.
        executor: Arc<ExecutorInfo>,
        /// Identifies this run.
        container_id: ContainerId,
        /// Whether the executor is the agent's own command executor.
        command: bool,
    },
    /// A task was accepted.
    TaskLaunched {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task's description.
        task: Arc<TaskInfo>,
        /// The executor that runs the task.
        executor_id: ExecutorId,
        /// The id of the group's first task, if the task belongs to a group.
        group: Option<TaskId>,
    },
    /// The kill of a task was requested.
    KillRequested {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task.
        task_id: TaskId,
        /// Time between SIGTERM and SIGKILL, if the scheduler set one.
        grace: Option<Duration>,
        /// If the kill is a preemption, the message for the task's last status.
        #[serde(default)]
        preemption: Option<String>,
    },
    /// An update was appended to its task's stream. For a rejected task this creates the record.
    UpdateReceived {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The status update that was appended.
        status: Arc<TaskStatus>,
    },
    /// The scheduler acknowledged an update.
    UpdateAcknowledged {
        /// The task's framework.
        framework_id: FrameworkId,
        /// The task whose update was acknowledged.
        task_id: TaskId,
        /// The id of the status update that was acknowledged.
        update_id: UpdateId,
    },
    /// The agent started to shut an executor down.
    ExecutorTerminating {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor that is terminating.
        executor_id: ExecutorId,
    },
    /// An executor's container exited.
    ExecutorExited {
        /// The executor's framework.
        framework_id: FrameworkId,
        /// The executor.
        executor_id: ExecutorId,
    },
    /// A framework was torn down: its tasks and updates are removed, and its executors end.
    FrameworkTornDown {
        /// The framework.
        framework_id: FrameworkId,
    },
    /// The agent discards its identity. It retains its run counter, its dynamic reservations, its
    /// persistent volumes (which contain data), and the information that distinguishes the original
    /// volumes from a copy of them.
    Retired,
    /// The whole state; replaces all earlier writes.
    Snapshot(Arc<Checkpoint>),
    /// An operation on the agent's resources was applied or rejected.
    OperationSettled {
        /// The outcome that is reported to the master.
        report: Arc<OperationReport>,
        /// All dynamic reservations and persistent volumes of the agent after the operation.
        kept: Resources,
    },
    /// The outcome of an operation was acknowledged.
    OperationAcknowledged {
        /// The operation whose outcome a master has acknowledged.
        uuid: OperationUuid,
    },
    /// Records which cluster the agent belongs to.
    OfCluster {
        /// The cluster's id.
        cluster: u64,
        /// See [`Checkpoint::used_at`].
        #[serde(default)]
        used_at: Wall,
        /// See [`Checkpoint::is_duplicate`].
        #[serde(default)]
        is_duplicate: bool,
    },
    /// Sets [`Checkpoint::is_leaving`].
    Leaving(bool),
}

/// The state that a driver finds on disk and on the host when it starts an agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Recovered {
    /// The journal: all writes that were acknowledged as durable, and possibly later ones.
    pub writes: Vec<Write>,
    /// Containers of this agent that are alive, found by their ids.
    pub live_containers: Vec<ContainerId>,
    /// Identifies the current boot of the host. After a reboot no container is alive, even if its
    /// process ids are in use again (MESOS-9501).
    pub boot_id: String,
}
