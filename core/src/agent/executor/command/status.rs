//! The status updates that an executor sends.

use super::{CommandExecutor, Task, Watched};
use crate::executor::Context;
use crate::ids::{TaskId, UpdateId};
use crate::model::{Reason, Source, TaskState, TaskStatus};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

impl CommandExecutor {
    /// Sends a task's status update with its state, its reason, and a message for operators.
    pub(super) fn send_status(
        &mut self,
        task_id: &TaskId,
        state: TaskState,
        reason: Option<Reason>,
        message: String,
        cx: &mut Context<'_>,
    ) {
        let update_id = UpdateId::draw(&mut self.rng);
        let (healthy, verbatim) = self.attached(task_id, state);
        if let Some(task) = self.tasks.get_mut(task_id) {
            task.last_update = Some(update_id);
        }
        let status = TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Executor,
            reason,
            message,
            agent_id: self.agent_id.clone(),
            executor_id: Some(self.identity.executor_id.clone()),
            timestamp: cx.now.wall,
            update_id: Some(update_id),
            healthy,
            data: Arc::default(),
            unreachable_at: None,
            verbatim,
        };
        self.driver.update(cx.now, Arc::new(status), cx.fx);
    }
}

/// The status message for a task that was killed. It begins with the same words as in Mesos,
/// because clients parse the exit status from it.
pub(super) fn killed_with(task: &Task, status: i32) -> String {
    let ended = ended_with(status);
    let watched = task.watched.as_deref();
    match watched.is_some_and(Watched::has_failed_checks) {
        true => format!("{ended}: its health check failed"),
        false => ended,
    }
}

/// The message for a process that has exited, in Mesos' wording.
pub(super) fn ended_with(status: i32) -> String {
    let signal = match status {
        129..=192 => status - 128,
        _ => return format!("Command exited with status {status}"),
    };
    let name = match signal {
        1 => "Hangup",
        2 => "Interrupt",
        3 => "Quit",
        6 => "Aborted",
        9 => "Killed",
        11 => "Segmentation fault",
        13 => "Broken pipe",
        15 => "Terminated",
        _ => return format!("Command terminated with signal {signal}"),
    };
    format!("Command terminated with signal {name}")
}
