use crate::durable::WriteSequence;
use crate::ids::{ContainerId, Peer};
use crate::message::{agent, executor};
use crate::model::Termination;
use crate::resources::Resources;
use serde::{Deserialize, Serialize};

/// The inputs of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// The time for which the agent requested its next tick has been reached.
    Tick,
    /// A connection that the agent requested is open.
    Connected {
        /// The connection that was opened.
        peer: Peer,
    },
    /// A connection broke, or could not be opened.
    Disconnected {
        /// The connection.
        peer: Peer,
    },
    /// A message from a master.
    FromMaster {
        /// The connection.
        peer: Peer,
        /// The message from the master.
        message: agent::ToAgent,
    },
    /// A call from an executor. The first one on a connection is a subscription.
    FromExecutor {
        /// The connection on which the executor sent the call.
        peer: Peer,
        /// The message.
        message: executor::ToAgent,
    },
    /// A container was started.
    ContainerStarted {
        /// The container that was started.
        container_id: ContainerId,
        /// The container's first process, for operators only; recovery finds containers by their
        /// id.
        pid: u32,
    },
    /// A container exceeded a limit and is being killed. Its exit is reported afterwards.
    ContainerLimited {
        /// The container that exceeded its limit.
        container_id: ContainerId,
        /// The reason to report in the tasks' terminal updates.
        termination: Termination,
    },
    /// A container exited with all its processes, or could not be started.
    ContainerExited {
        /// The container that exited, or that could not be started.
        container_id: ContainerId,
        /// Exit code, or 128 + signal; `None` if unknown or if the container never started.
        status: Option<i32>,
        /// For operators: why the container could not be started, or what ended it.
        message: alloc::string::String,
    },
    /// Reports that the agent's disk writes, up to and including `up_to`, are now durable.
    Persisted {
        /// The last durable write; all before it are durable too.
        up_to: WriteSequence,
    },
    /// The disk's free space fell below what new tasks need, or is sufficient again.
    Room {
        /// Whether the agent's disk has enough free space for new tasks.
        left: bool,
    },
    /// A new estimate of the resources that tasks have requested but do not use. The agent offers
    /// them to other tasks as revocable resources.
    Oversubscribed {
        /// All revocable resources, including those that tasks already use.
        estimate: Resources,
    },
    /// Kill a container, because it uses more than it requested or interferes with other
    /// containers.
    End {
        /// The container.
        container_id: ContainerId,
        /// The reason to report in the terminal updates of the container's tasks.
        why: Termination,
    },
    /// The operator removes the agent permanently: kill all tasks, unregister and exit.
    Shutdown,
    /// The container of a running executor could not be resized for the tasks in an event, so the
    /// event was not sent.
    ContainerUpdateFailed {
        /// The container whose update failed.
        container_id: ContainerId,
        /// The cause of the failure, for operators.
        message: alloc::string::String,
    },
}
