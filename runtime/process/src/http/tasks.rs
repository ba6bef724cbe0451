//! Tasks in the operator API of masters and agents.

use super::amounts::user_of;
use tepui_core::ids::{ExecutorId, FrameworkId};
use tepui_core::model::{TaskInfo, TaskState};
use tepui_mesos::convert::resources::{self, Form};
use tepui_mesos::convert::{ids, task};
use tepui_mesos::v1;

/// A task as the operator API reports it, without its statuses.
#[must_use]
pub fn task_to_v1(
    info: &TaskInfo,
    framework_id: &FrameworkId,
    executor_id: Option<&ExecutorId>,
    state: TaskState,
) -> v1::Task {
    let more = task::public(info);
    v1::Task {
        name: Some(info.name.clone()),
        task_id: Some(ids::task_id_to_v1(&info.task_id)),
        framework_id: Some(ids::framework_id_to_v1(framework_id)),
        executor_id: executor_id.map(ids::executor_id_to_v1),
        agent_id: Some(ids::agent_id_to_v1(&info.agent_id)),
        state: Some(task::state_to_v1(state)),
        resources: resources::to_v1(&info.resources, Form::Refined),
        labels: more.labels,
        discovery: more.discovery,
        container: more.container,
        health_check: more.health_check,
        kill_policy: more.kill_policy,
        user: user_of(info).cloned(),
        limits: more.limits,
        ..v1::Task::default()
    }
}
