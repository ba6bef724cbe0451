//! The status updates that an executor sends.

use super::{CommandExecutor, Task, Watched};
use crate::executor::Context;
use crate::ids::{TaskId, UpdateId};
use crate::model::{Reason, SIGNAL_NAMES, Source, TaskState, TaskStatus};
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
        let mut end_cause = None;
        if let Some(task) = self.tasks.get_mut(task_id) {
            task.last_update = Some(update_id);
            end_cause = state.is_terminal().then_some(task.end_cause);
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
            end_cause,
        };
        self.driver.update(cx.now, Arc::new(status), cx.fx);
    }
}

/// The status message for a task that was killed. It begins with the same words as in Mesos,
/// because clients parse the exit status from it.
pub(super) fn killed_with(task: &Task, status: i32) -> String {
    let ended = ended_with(task, status);
    let watched = task.watched.as_deref();
    match watched.is_some_and(Watched::has_failed_checks) {
        true => format!("{ended}: its health check failed"),
        false => ended,
    }
}

/// The message for a process that has exited, in Mesos' wording.
pub(super) fn ended_with(task: &Task, status: i32) -> String {
    let Some(signal) = task.end_cause.likely_signal() else {
        return format!("Command exited with status {status}");
    };
    match SIGNAL_NAMES.iter().find(|(_, number)| *number == signal) {
        Some((name, _)) => format!("Command terminated with signal {name}"),
        None => format!("Command terminated with signal {signal}"),
    }
}
