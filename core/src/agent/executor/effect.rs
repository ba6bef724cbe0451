use super::{CheckKind, Watch};
use crate::ids::{Peer, TaskId};
use crate::message::executor;
use crate::model::{TaskInfo, Termination};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The context in which an executor handles one input.
pub(super) type Context<'a> = crate::context::Context<'a, Effect>;

/// The inputs of an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// The executor's deadline was reached.
    Tick,
    /// The connection to the agent is open.
    Connected {
        /// Identifies the newly opened connection to the agent.
        peer: Peer,
    },
    /// The connection broke, or could not be opened.
    Disconnected {
        /// The connection.
        peer: Peer,
    },
    /// An event from the agent.
    FromAgent {
        /// The connection on which the event arrived.
        peer: Peer,
        /// The event that the agent sent to the executor.
        event: executor::Event,
    },
    /// A task's process was started.
    ProcessStarted {
        /// The task whose process was started.
        task_id: TaskId,
        /// The process's id.
        pid: u32,
    },
    /// A task's process has exited, or could not be started.
    ProcessExited {
        /// The task.
        task_id: TaskId,
        /// Exit code, or 128 + signal; `None` if it is unknown or the process was never started.
        status: Option<i32>,
        /// Why `status` is `None`, written for operators.
        message: String,
        /// Whether a `status` above 128 stands for a signal, if the driver can tell.
        #[serde(default)]
        is_signal: Option<bool>,
    },
    /// A task's container exceeded a limit, or its launch was interrupted. Its exit follows.
    Limited {
        /// The task whose container exceeded the limit, or whose launch was interrupted.
        task_id: TaskId,
        /// The reason to report in the task's terminal update.
        termination: Termination,
    },
    /// A task that is about to start must be monitored.
    Watch {
        /// The task.
        task_id: TaskId,
        /// The checks to run on the task, and the task's time limit.
        watch: Watch,
    },
    /// A check has completed.
    Checked {
        /// The task that was checked.
        task_id: TaskId,
        /// The kind of the check.
        kind: CheckKind,
        /// Whether the check passed.
        passed: bool,
        /// The result for the task's status updates, in Mesos' v1 protobuf encoding.
        #[serde(with = "crate::wire::bytes")]
        seen: Arc<[u8]>,
        /// Why the check failed, if it did.
        #[serde(default)]
        cause: String,
    },
}

/// What the driver must do for an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// Open a connection to the agent. The driver answers with `Connected` or `Disconnected`.
    Connect {
        /// Identifies the new connection.
        peer: Peer,
    },
    /// Close a connection.
    Close {
        /// The connection.
        peer: Peer,
    },
    /// Send a message to the agent.
    ToAgent {
        /// The connection to the agent on which the message is sent.
        peer: Peer,
        /// The message.
        message: executor::ToAgent,
    },
    /// Start a task's process. The driver answers with `ProcessStarted` or `ProcessExited`.
    Start {
        /// The task.
        task: Arc<TaskInfo>,
    },
    /// Cancel the start of a task's process, if it still waits for something, such as files. The
    /// driver then reports `ProcessStarted` or `ProcessExited`, as it does without a cancellation.
    Cancel {
        /// The task whose start is cancelled.
        task_id: TaskId,
    },
    /// Signal a task's whole process group: SIGKILL if `force` is set, otherwise SIGTERM.
    Signal {
        /// The task whose process group is signalled.
        task_id: TaskId,
        /// Whether to send SIGKILL.
        force: bool,
    },
    /// Run a task's check. The driver answers with `Checked`, at the latest after the check's own
    /// timeout.
    Check {
        /// The task to check.
        task_id: TaskId,
        /// The kind of the check.
        kind: CheckKind,
    },
    /// Exit the executor's process once all messages have been sent.
    Exit,
}
