//! Builds the JSON objects from which the responses of the agent's legacy endpoints are assembled.

use serde_json::{Map, Value, json};
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::resources::{AttributeValue, Attributes, Resources, Role, Value as Amount};

use crate::node::history::{ExecutorEntry, FrameworkEntry, TaskEntry};
use std::path::Path;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_mesos::convert::task::public;
use tepui_mesos::{protobuf, v1};
use tepui_process::http::amounts::{Counted, role_of, user_of};

/// Resources that the pages always list, even if the amount is 0.
const ALWAYS: [&str; 4] = ["disk", "mem", "gpus", "cpus"];

/// Amounts by name. Revocable resources have their own entries, e.g. `cpus_revocable`.
#[must_use]
pub fn amounts(resources: &Resources) -> Value {
    let mut sums: Map<String, Value> = ALWAYS
        .iter()
        .map(|name| ((*name).into(), json!(0.0)))
        .collect();
    let flat = resources.flatten();
    for item in flat.iter() {
        let mut name = item.name().to_owned();
        if item.kind.revocable {
            name.push_str("_revocable");
        }
        match &item.value {
            Amount::Scalar(scalar) => {
                let before = sums.get(&name).and_then(Value::as_f64).unwrap_or_default();
                sums.insert(name, json!(before + scalar.to_f64()));
            }
            other => {
                sums.insert(name, json!(other.to_string()));
            }
        }
    }
    Value::Object(sums)
}

/// Converts an agent's attributes to JSON, keyed by attribute name.
#[must_use]
pub fn attributes(attributes: &Attributes) -> Value {
    let pairs = attributes.iter().map(|attribute| {
        let value = match &attribute.value {
            AttributeValue::Scalar(scalar) => json!(scalar.to_f64()),
            AttributeValue::Ranges(ranges) => json!(ranges.to_string()),
            AttributeValue::Text(text) => json!(&**text),
        };
        (attribute.name.to_string(), value)
    });
    Value::Object(pairs.collect())
}

/// Converts a task's status to JSON.
fn status(status: &TaskStatus) -> Value {
    let more: v1::TaskStatus = protobuf::decode(&status.verbatim).unwrap_or_default();
    let mut shown = json!({
        "state": status.state.to_string(),
        "timestamp": status.timestamp.0 as f64 / 1e3,
    });
    if let Some(labels) = &more.labels {
        shown["labels"] = labels_of(labels);
    }
    if let Some(container) = &more.container_status {
        let mut container = message(&**container);
        // The legacy endpoints do not have this field.
        if let Some(fields) = container.as_object_mut() {
            fields.remove("executor_pid");
        }
        shown["container_status"] = container;
    }
    if let Some(healthy) = status.healthy {
        shown["healthy"] = json!(healthy);
    }
    shown
}

/// Converts a Mesos API message to JSON, in the format of the legacy endpoints.
pub fn message<M: tepui_mesos::reflect::Message>(message: &M) -> Value {
    serde_json::from_slice(&tepui_mesos::json::encode(message)).unwrap_or_default()
}

fn labels_of(labels: &v1::Labels) -> Value {
    labels.labels.iter().map(message).collect()
}

/// Converts a task to the JSON that the agent's HTTP endpoints return.
#[must_use]
pub fn task(entry: &TaskEntry, framework_id: &FrameworkId, executor: &ExecutorEntry) -> Value {
    let info = &entry.info;
    let executor_id = if executor.command {
        ""
    } else {
        executor.info.executor_id.as_str()
    };
    let statuses: Vec<Value> = entry.statuses.iter().map(|s| status(s)).collect();
    let mut shown = json!({
        "id": info.task_id.as_str(),
        "name": info.name,
        "framework_id": framework_id.as_str(),
        "executor_id": executor_id,
        "slave_id": info.agent_id.as_str(),
        "state": entry.state().to_string(),
        "resources": amounts(&info.resources),
        "role": role_of(&info.resources).unwrap_or("*"),
        "statuses": statuses,
    });
    let more = public(info);
    if !more.limits.is_empty() {
        shown["limits"] = json!(Counted::from(&more.limits));
    }
    if let Some(user) = user_of(info) {
        shown["user"] = json!(user);
    }
    if let Some(labels) = &more.labels {
        shown["labels"] = labels_of(labels);
    }
    if let Some(discovery) = &more.discovery {
        shown["discovery"] = message(&**discovery);
    }
    if let Some(container) = &more.container {
        shown["container"] = message(&**container);
    }
    if let Some(check) = &more.health_check {
        shown["health_check"] = message(&**check);
    }
    shown
}

/// The executor's own resources, without those of its tasks. For a command task, this is what Mesos
/// reports for its built-in executor, although masters neither receive nor subtract it.
#[must_use]
pub fn own_resources(executor: &ExecutorEntry) -> Resources {
    if !executor.command {
        return executor.info.resources.clone();
    }
    let mut tasks = executor.tasks.values().chain(&executor.completed_tasks);
    let role = tasks.find_map(|task| {
        let mut items = task.info.resources.iter();
        items.find_map(|item| item.kind.allocation.clone())
    });
    let own = Resources::parse("cpus:0.1;mem:32", &Role::any()).unwrap_or_default();
    match role {
        Some(role) => own.allocated_to(&role),
        None => own,
    }
}

/// What an executor and its tasks use now.
#[must_use]
pub fn used_by(executor: &ExecutorEntry) -> Resources {
    let mut sum = own_resources(executor);
    for task in executor.tasks.values() {
        if !task.state().is_terminal() {
            // Leave this task out if its resources cannot be added to the sum.
            sum = sum.checked_add(&task.info.resources).unwrap_or(sum);
        }
    }
    sum
}

/// The path of an executor's sandbox.
#[must_use]
pub fn directory(
    root: &Path,
    agent_id: Option<&AgentId>,
    framework_id: &FrameworkId,
    executor: &ExecutorEntry,
) -> String {
    format!(
        "{}/slaves/{}/frameworks/{framework_id}/executors/{}/runs/{}",
        root.display(),
        agent_id.map_or("", |id| id.as_str()),
        executor.info.executor_id,
        executor.container_id,
    )
}

/// The `source` that the framework set in the executor's description. For a command task, the
/// executor's id.
#[must_use]
pub fn source(executor: &ExecutorEntry) -> String {
    if executor.command {
        return executor.info.executor_id.as_str().to_owned();
    }
    let more: v1::ExecutorInfo = protobuf::decode(&executor.info.verbatim).unwrap_or_default();
    more.source.unwrap_or_default()
}

/// Renders an executor and its tasks as JSON.
#[must_use]
pub fn executor(
    entry: &ExecutorEntry,
    framework_id: &FrameworkId,
    framework: &FrameworkEntry,
    root: &Path,
    agent_id: Option<&AgentId>,
) -> Value {
    let shown = |tasks: Vec<&TaskEntry>| -> Vec<Value> {
        tasks
            .into_iter()
            .map(|t| task(t, framework_id, entry))
            .collect()
    };
    let tasks = entry.tasks.values();
    let (over, live): (Vec<_>, Vec<_>) = tasks.partition(|task| task.state().is_terminal());
    let queued = |task: &&TaskEntry| task.state() == TaskState::Staging && !entry.subscribed;
    let (queued, live): (Vec<_>, Vec<_>) = live.into_iter().partition(queued);
    let completed = entry.completed_tasks.iter().chain(over).collect();
    let default_role = framework
        .info
        .as_ref()
        .and_then(|info| info.roles.first())
        .map_or("*", |role| role.as_str());
    let first_task = entry.tasks.values().chain(&entry.completed_tasks).next();
    let role = role_of(&entry.info.resources)
        .or_else(|| role_of(&first_task?.info.resources))
        .unwrap_or(default_role);
    let mut page = json!({
        "id": entry.info.executor_id.as_str(),
        "name": entry.info.name,
        "source": source(entry),
        "container": entry.container_id.as_str(),
        "directory": directory(root, agent_id, framework_id, entry),
        "resources": amounts(&used_by(entry)),
        "role": role,
        "tasks": shown(live),
        "queued_tasks": shown(queued),
        "completed_tasks": shown(completed),
    });
    let more: v1::ExecutorInfo = protobuf::decode(&entry.info.verbatim).unwrap_or_default();
    if let Some(labels) = more.labels.filter(|labels| !labels.labels.is_empty()) {
        page["labels"] = labels_of(&labels);
    }
    if let Some(kind) = entry.kind {
        page["type"] = json!(kind.name());
    }
    page
}

/// Builds the description of a framework that the agent's HTTP endpoints return.
#[must_use]
pub fn framework(
    id: &FrameworkId,
    entry: &FrameworkEntry,
    root: &Path,
    agent_id: Option<&AgentId>,
) -> Value {
    let executors = |list: Vec<&ExecutorEntry>| -> Vec<Value> {
        let shown = list
            .into_iter()
            .map(|e| executor(e, id, entry, root, agent_id));
        shown.collect()
    };
    let mut shown = json!({
        "id": id.as_str(),
        "executors": executors(entry.executors.values().collect()),
        "completed_executors": executors(entry.completed_executors.iter().collect()),
    });
    let Some(info) = &entry.info else {
        return shown;
    };
    shown["name"] = json!(info.name);
    shown["user"] = json!(info.user);
    shown["failover_timeout"] = json!(info.failover_timeout.as_secs_f64());
    shown["checkpoint"] = json!(info.checkpoint);
    shown["hostname"] = json!(info.hostname);
    if let Some(principal) = &info.principal {
        shown["principal"] = json!(principal);
    }
    let roles: Vec<_> = info.roles.iter().map(Role::as_str).collect();
    if info.capabilities.multi_role {
        shown["roles"] = json!(roles);
    } else {
        shown["role"] = json!(roles.first().copied().unwrap_or("*"));
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::history::AgentHistory;
    use std::sync::Arc;
    use tepui_core::agent::Write;
    use tepui_core::ids::{ContainerId, ExecutorId};
    use tepui_core::model::TaskInfo;
    use tepui_mesos::convert::task::{executor_to_core, to_core};
    use tepui_process::http::tasks::task_to_v1;

    const TASK: &str = r#"{
        "name": "t",
        "task_id": { "value": "t" },
        "agent_id": { "value": "a" },
        "command": { "value": "true", "user": "nobody" },
        "limits": { "cpus": { "value": 0.5 }, "mem": { "value": 64 } }
    }"#;

    fn launched(task: &Arc<TaskInfo>, framework_id: &FrameworkId) -> AgentHistory {
        let executor = v1::ExecutorInfo {
            executor_id: Some(v1::ExecutorId {
                value: Some("t".into()),
            }),
            ..v1::ExecutorInfo::default()
        };
        let executor = executor_to_core(&executor, framework_id).unwrap();
        AgentHistory::replay(&[
            Write::ExecutorLaunched {
                executor: Arc::new(executor),
                container_id: ContainerId::new("c").unwrap(),
                command: true,
            },
            Write::TaskLaunched {
                framework_id: framework_id.clone(),
                task: Arc::clone(task),
                executor_id: ExecutorId::new("t").unwrap(),
                group: None,
            },
        ])
    }

    #[test]
    fn limits_and_user_of_a_task_are_on_the_pages_of_agents() {
        let framework_id = FrameworkId::new("f").unwrap();
        let info = tepui_mesos::json::decode(TASK.as_bytes()).unwrap();
        let info = Arc::new(to_core(&info, &framework_id).unwrap());
        let history = launched(&info, &framework_id);
        let executor = history.frameworks[&framework_id]
            .executors
            .values()
            .next()
            .unwrap();
        let entry = executor.tasks.values().next().unwrap();
        let page = task(entry, &framework_id, executor);
        assert_eq!(page["limits"], json!({ "cpus": 0.5, "mem": 64.0 }));
        assert_eq!(page["user"], "nobody");
        let listed = task_to_v1(&info, &framework_id, None, TaskState::Staging);
        assert_eq!(listed.user.as_deref(), Some("nobody"));
    }
}
