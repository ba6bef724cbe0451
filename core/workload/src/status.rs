//! What the last status of a task says about its command.

use alloc::string::String;
use tepui_core::frameworks::execute::exit_code;
use tepui_core::model::{Reason, TaskState, TaskStatus};

/// How many characters of a status update's message are stored.
const MESSAGE_MAX: usize = 240;

/// Whether the status proves that the agent never received the task. An agent keeps a task's
/// updates until they are acknowledged, so it would still have a record of any task that ran.
///
/// `UNKNOWN` proves nothing: it is the master's response for an agent that no longer exists.
#[must_use]
pub fn is_undelivered(status: &TaskStatus) -> bool {
    let is_not_on_agent = status.reason == Some(Reason::Reconciliation)
        && status.message.ends_with("unknown to the agent");
    status.state == TaskState::Dropped || (status.state == TaskState::Gone && is_not_on_agent)
}

/// The exit code of the task's command, if the status contains it.
#[must_use]
pub fn command_exit(status: &TaskStatus) -> Option<i32> {
    let message_has_exit =
        status.message.contains("with status ") || status.message.contains("with signal ");
    // If the executor died, the message contains the executor's exit status, and the command's is
    // unknown.
    let is_of_command = status.reason != Some(Reason::ExecutorTerminated);
    let has_exit = status.state == TaskState::Finished || (message_has_exit && is_of_command);
    has_exit.then(|| exit_code(status).into())
}

/// The beginning of the status' message, for storing.
#[must_use]
pub fn short_message(status: &TaskStatus) -> String {
    status.message.chars().take(MESSAGE_MAX).collect()
}
