use super::{Fatal, Notice, Probe, Write};
use crate::durable::WriteSequence;
use crate::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, Peer};
use crate::message::{agent, executor};
use crate::model::{CommandInfo, ExecutorInfo, TaskInfo};
use crate::resources::Resources;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The context in which the agent handles one input.
pub(super) type Context<'a> = crate::context::Context<'a, Effect>;

impl Context<'_> {
    pub(super) fn notice(&mut self, notice: Notice) {
        self.push(Effect::Notice(notice));
    }

    pub(super) fn probe(&mut self, probe: Probe) {
        self.notice(Notice::Probe(probe));
    }

    /// Reports that a request was rejected.
    pub(super) fn refuse(&mut self, what: String) {
        self.notice(Notice::Refused { what });
    }
}

/// What the driver needs to start one executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContainerLaunch {
    /// Identifies this run of the executor.
    pub container_id: ContainerId,
    /// The agent's id, for the sandbox's path and the environment.
    pub agent_id: AgentId,
    /// The executor's framework.
    pub framework_id: FrameworkId,
    /// The executor.
    pub executor_id: ExecutorId,
    /// The command to start; `None` for the agent's own command executor.
    pub command: Option<CommandInfo>,
    /// The executor's description as the framework sent it.
    pub executor: Arc<ExecutorInfo>,
    /// The task that the command executor is started for; `None` for other executors.
    pub task: Option<Arc<TaskInfo>>,
    /// The operating system's user that runs the executor.
    pub user: String,
    /// The container's initial resource limits. They change as tasks start and finish.
    pub resources: Resources,
    /// Whether the executor must survive the agent's restart.
    pub checkpoint: bool,
}

/// What the driver must do. The agent emits only `Persist` and notices at once. All other effects
/// wait until the writes issued before them are durable, so that no peer sees a state that a power
/// failure could undo.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// Open a connection to a master. The driver answers with `Connected` or `Disconnected`.
    Connect {
        /// Identifies the new connection.
        peer: Peer,
        /// The address to connect to, as `host:port`.
        address: String,
    },
    /// Close a connection.
    Close {
        /// The connection to close.
        peer: Peer,
    },
    /// Send a message to a master.
    ToMaster {
        /// The connection to the master on which to send the message.
        peer: Peer,
        /// The message.
        message: agent::ToMaster,
    },
    /// Send an event to an executor. If it contains tasks, first adapt the executor's container to
    /// them. If that fails, answer with `ContainerUpdateFailed`, and do not send the event.
    ToExecutor {
        /// The connection to the executor.
        peer: Peer,
        /// The event.
        event: executor::Event,
    },
    /// Start a container. The driver answers with `ContainerStarted` or `ContainerExited`.
    Launch(Arc<ContainerLaunch>),
    /// Kill a container with all its processes. The driver answers with `ContainerExited`.
    Destroy {
        /// The container to kill.
        container_id: ContainerId,
    },
    /// Delete all data in these persistent volumes, because they were just created or destroyed.
    WipeVolumes {
        /// The volumes.
        volumes: Resources,
    },
    /// Append a record to the agent's journal. The driver reports `Persisted` once the record is
    /// durable. A `Write::Snapshot` replaces all earlier records.
    Persist {
        /// The number of the write.
        sequence: WriteSequence,
        /// The record to append.
        write: Write,
    },
    /// An event for logs and metrics.
    Notice(Notice),
    /// Exit the process: the agent was shut down permanently, and all its containers have exited.
    Exit,
    /// Exit the process with this error, because the agent cannot continue.
    Halt(Fatal),
}
