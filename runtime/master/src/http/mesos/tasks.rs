//! Tasks, executors and offers in the JSON format of the classic pages.

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::sync::Arc;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::{ExecutorInfo, Offer, TaskInfo, TaskState, TaskStatus};
use tepui_core_master::leading::{EndedTaskPart, TaskPart};
use tepui_mesos::convert::restore;
use tepui_mesos::convert::task::{labels_to_v1, public, public_executor};
use tepui_mesos::convert::time::wall_to_seconds;
use tepui_mesos::json::Shown;
use tepui_mesos::v1;
use tepui_process::http::amounts::{Amounts, Counted, role_of, user_of};

/// A task, whether it has ended or not.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// The framework that the task belongs to.
    pub framework_id: &'a FrameworkId,
    /// The task's description.
    pub info: &'a TaskInfo,
    /// The task's latest state.
    pub state: TaskState,
    /// The task's status updates, oldest first.
    pub statuses: &'a [Arc<TaskStatus>],
}

impl<'a> Task<'a> {
    /// A task that the leader still tracks. It may be unreachable.
    #[must_use]
    pub fn living(framework_id: &'a FrameworkId, task: &'a TaskPart) -> Task<'a> {
        Task {
            framework_id,
            info: &task.info,
            state: task.state,
            statuses: task.statuses(),
        }
    }

    /// A task that has ended.
    #[must_use]
    pub fn ended(framework_id: &'a FrameworkId, task: &'a EndedTaskPart) -> Task<'a> {
        Task {
            framework_id,
            info: task.info(),
            state: task.state(),
            statuses: task.statuses(),
        }
    }
}

impl Serialize for Task<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let info = self.info;
        let more = public(info);
        let executor = info.executor.as_ref();
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", info.task_id.as_str())?;
        map.serialize_entry("name", &info.name)?;
        map.serialize_entry("framework_id", self.framework_id.as_str())?;
        let executor_id = executor.map_or("", |executor| executor.executor_id.as_str());
        map.serialize_entry("executor_id", executor_id)?;
        map.serialize_entry("slave_id", info.agent_id.as_str())?;
        map.serialize_entry("state", self.state.name())?;
        map.serialize_entry("resources", &Amounts(&info.resources))?;
        if !more.limits.is_empty() {
            map.serialize_entry("limits", &Counted::from(&more.limits))?;
        }
        if let Some(role) = role_of(&info.resources) {
            map.serialize_entry("role", role)?;
        }
        let statuses = || self.statuses.iter().map(|status| Status(status));
        map.serialize_entry("statuses", &Each(statuses))?;
        if let Some(user) = user_of(info) {
            map.serialize_entry("user", user)?;
        }
        if let Some(labels) = labels_to_v1(&info.labels) {
            map.serialize_entry("labels", &List(&labels.labels))?;
        }
        if let Some(discovery) = more.discovery.as_deref() {
            map.serialize_entry("discovery", &Shown(discovery))?;
        }
        if let Some(container) = more.container.as_deref() {
            map.serialize_entry("container", &Shown(container))?;
        }
        if let Some(check) = more.health_check.as_deref() {
            map.serialize_entry("health_check", &Shown(check))?;
        }
        map.end()
    }
}

/// Serializes a list lazily, from the iterator that the function returns.
pub(super) struct Each<F>(pub(super) F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for Each<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}

struct Status<'a>(&'a TaskStatus);

impl Serialize for Status<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let status = self.0;
        let more: v1::TaskStatus = restore(&status.verbatim);
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("state", status.state.name())?;
        map.serialize_entry("timestamp", &wall_to_seconds(status.timestamp))?;
        if let Some(labels) = &more.labels {
            map.serialize_entry("labels", &List(&labels.labels))?;
        }
        if let Some(container) = more.container_status {
            let mut container = *container;
            // The classic pages do not have this field.
            container.executor_pid = None;
            map.serialize_entry("container_status", &Shown(&container))?;
        }
        if let Some(healthy) = status.healthy {
            map.serialize_entry("healthy", &healthy)?;
        }
        map.end()
    }
}

/// Serializes a list of API messages as part of the response of a classic endpoint.
pub(crate) struct List<'a, M>(pub(crate) &'a [M]);

impl<M: tepui_mesos::reflect::Message> Serialize for List<'_, M> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|one| Shown(one)))
    }
}

/// An executor, in the form in which the master's classic JSON endpoints serialize it.
#[derive(Clone, Copy, Debug)]
pub struct Executor<'a> {
    /// The executor's description.
    pub info: &'a ExecutorInfo,
    /// The agent on which the executor runs.
    pub agent_id: &'a AgentId,
}

impl Serialize for Executor<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let info = self.info;
        let shown = public_executor(info);
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("executor_id", info.executor_id.as_str())?;
        map.serialize_entry("name", &info.name)?;
        map.serialize_entry("framework_id", info.framework_id.as_str())?;
        let command = shown.command.unwrap_or_default();
        map.serialize_entry("command", &Command(&command))?;
        map.serialize_entry("resources", &Amounts(&info.resources))?;
        if let Some(role) = role_of(&info.resources) {
            map.serialize_entry("role", role)?;
        }
        if let Some(kind) = shown.r#type {
            map.serialize_entry("type", kind.name())?;
        }
        if let Some(labels) = &shown.labels {
            map.serialize_entry("labels", &List(&labels.labels))?;
        }
        if let Some(discovery) = shown.discovery.as_deref() {
            map.serialize_entry("discovery", &Shown(discovery))?;
        }
        map.serialize_entry("slave_id", self.agent_id.as_str())?;
        map.end()
    }
}

struct Command<'a>(&'a v1::CommandInfo);

impl Serialize for Command<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let command = self.0;
        let mut map = serializer.serialize_map(None)?;
        if let Some(shell) = command.shell {
            map.serialize_entry("shell", &shell)?;
        }
        if let Some(value) = &command.value {
            map.serialize_entry("value", value)?;
        }
        map.serialize_entry("argv", &command.arguments)?;
        if let Some(environment) = &command.environment {
            map.serialize_entry("environment", &Shown(environment))?;
        }
        map.serialize_entry("uris", &List(&command.uris))?;
        map.end()
    }
}

/// Serializes an offer as JSON for Mesos' classic endpoints.
#[derive(Clone, Copy, Debug)]
pub struct Offered<'a>(pub &'a Offer);

impl Serialize for Offered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Allocation<'a> {
            role: &'a str,
        }
        let offer = self.0;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("id", offer.id.as_str())?;
        map.serialize_entry("framework_id", offer.framework_id.as_str())?;
        let role = offer.role.as_str();
        map.serialize_entry("allocation_info", &Allocation { role })?;
        map.serialize_entry("slave_id", offer.agent_id.as_str())?;
        map.serialize_entry("resources", &Amounts(&offer.resources))?;
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_and_user_of_a_task_are_on_the_pages_of_masters() {
        let task = serde_json::json!({
            "name": "t",
            "task_id": { "value": "t" },
            "agent_id": { "value": "a" },
            "command": { "value": "true", "user": "nobody" },
            "limits": { "cpus": { "value": 0.5 }, "mem": { "value": 64 } }
        });
        let framework_id = FrameworkId::new("f").unwrap();
        let info = tepui_mesos::json::decode(task.to_string().as_bytes()).unwrap();
        let page = serde_json::json!(Task {
            framework_id: &framework_id,
            info: &tepui_mesos::convert::task::to_core(&info, &framework_id).unwrap(),
            state: TaskState::Staging,
            statuses: &[],
        });
        assert_eq!(
            page["limits"],
            serde_json::json!({ "cpus": 0.5, "mem": 64.0 })
        );
        assert_eq!(page["user"], "nobody");
    }
}
