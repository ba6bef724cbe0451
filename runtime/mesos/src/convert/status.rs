//! Converts task statuses between the Mesos v1 API's messages and the core's types.

use super::{ConvertError, filled, ids, restore, task, time, verbatim};
use crate::v1;
use crate::v1::task_status;
use std::sync::Arc;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{MalformedTask, Reason, Source, TaskState, TaskStatus};
use tepui_core::time::Wall;

/// Converts a status from an executor.
///
/// # Errors
/// If the state is missing or an id is invalid.
pub fn to_core(status: &v1::TaskStatus) -> Result<TaskStatus, ConvertError> {
    let state = status.state.ok_or_else(|| ConvertError::missing("state"))?;
    let uuid = status.uuid.as_deref().filter(|uuid| !uuid.is_empty());
    Ok(TaskStatus {
        task_id: ids::task_id(status.task_id.as_ref())?,
        state: task::state_to_core(state),
        source: source_to_core(status.source),
        reason: status.reason.and_then(reason_to_core),
        message: status.message.clone().unwrap_or_default(),
        agent_id: ids::optional_agent_id(status.agent_id.as_ref())?,
        executor_id: ids::optional_executor_id(status.executor_id.as_ref())?,
        timestamp: time::wall_of_seconds(status.timestamp.unwrap_or(0.0)),
        update_id: uuid.map(|uuid| ids::update_id(Some(uuid))).transpose()?,
        healthy: status.healthy,
        data: task::bytes_to_core(status.data.as_deref()),
        unreachable_at: status.unreachable_time.as_ref().map(time::wall_to_core),
        verbatim: verbatim(status),
        end_cause: None,
    })
}

/// A status from an executor that contains only the state.
#[must_use]
pub fn plain(task_id: TaskId, agent_id: AgentId, state: TaskState, timestamp: Wall) -> TaskStatus {
    TaskStatus {
        task_id,
        state,
        source: Source::Executor,
        reason: None,
        message: String::new(),
        agent_id: Some(agent_id),
        executor_id: None,
        timestamp,
        update_id: None,
        healthy: None,
        data: Arc::default(),
        unreachable_at: None,
        verbatim: Arc::default(),
        end_cause: None,
    }
}

/// Converts a status for schedulers and tools.
#[must_use]
pub fn to_v1(status: &TaskStatus) -> v1::TaskStatus {
    v1::TaskStatus {
        task_id: Some(ids::task_id_to_v1(&status.task_id)),
        state: Some(task::state_to_v1(status.state)),
        message: filled(&status.message),
        source: Some(source_to_v1(status.source)),
        reason: status.reason.and_then(reason_to_v1),
        data: task::bytes_to_v1(&status.data),
        agent_id: status.agent_id.as_ref().map(ids::agent_id_to_v1),
        executor_id: status.executor_id.as_ref().map(ids::executor_id_to_v1),
        timestamp: Some(time::wall_to_seconds(status.timestamp)),
        uuid: status.update_id.map(|id| id.0.to_vec()),
        healthy: status.healthy,
        unreachable_time: status.unreachable_at.map(time::wall_to_v1),
        ..restore(&status.verbatim)
    }
}

/// Creates the status of a task whose description is invalid. The task's ids may be invalid too, so
/// they are returned as the scheduler wrote them.
#[must_use]
pub fn malformed_to_v1(
    task: &MalformedTask,
    state: TaskState,
    reason: Reason,
    now: Wall,
) -> v1::TaskStatus {
    v1::TaskStatus {
        task_id: Some(v1::TaskId {
            value: Some(task.task_id.clone()),
        }),
        state: Some(task::state_to_v1(state)),
        message: filled(&task.why),
        source: Some(task_status::Source::Master),
        reason: reason_to_v1(reason),
        agent_id: filled(&task.agent_id).map(|value| v1::AgentId { value: Some(value) }),
        timestamp: Some(time::wall_to_seconds(now)),
        ..Default::default()
    }
}

/// The component that created a status: an executor, unless the status names another one.
const fn source_to_core(source: Option<task_status::Source>) -> Source {
    match source {
        Some(task_status::Source::Master) => Source::Master,
        Some(task_status::Source::Agent) => Source::Agent,
        Some(task_status::Source::Executor) | None => Source::Executor,
    }
}

const fn source_to_v1(source: Source) -> task_status::Source {
    match source {
        Source::Master => task_status::Source::Master,
        Source::Agent => task_status::Source::Agent,
        Source::Executor => task_status::Source::Executor,
    }
}

/// Converts an exit status to the format of Mesos' messages, which is that of wait(2): the signal's
/// number, or the exit code in the second byte. `status` is the exit code, or 128 plus the signal's
/// number, or negative if it is unknown.
#[must_use]
pub const fn raw_exit_status(status: i32) -> i32 {
    match status {
        ..0 => status,
        0..=128 => status << 8,
        _ => status - 128,
    }
}

/// Converts the reason of a status. `None` if the core does not have this reason.
#[must_use]
pub fn reason_to_core(reason: task_status::Reason) -> Option<Reason> {
    let all = Reason::ALL.into_iter();
    all.into_iter().find(|ours| ours.name() == reason.name())
}

/// Converts a status reason to the v1 API's reason of the same name, if there is one. The inverse
/// of [`reason_to_core`].
#[must_use]
pub fn reason_to_v1(reason: Reason) -> Option<task_status::Reason> {
    let all = task_status::Reason::ALL.iter();
    let (_, number) = all.into_iter().find(|(name, _)| *name == reason.name())?;
    task_status::Reason::from_number(*number)
}
