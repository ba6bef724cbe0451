//! Pods. With `embed=tepui`, the scheduler reports a pod in the same format as an app, except for
//! its definition.

use super::Call;
use super::apps::path;
use crate::link::encoded;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tepui_documents::Kind;

/// One container of a pod instance. Each container is a separate task, with its own output and
/// files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Container {
    pub name: String,
    #[serde(alias = "taskId")]
    pub task_id: String,
    /// The state of the container's task, by its name in Mesos, such as `TASK_RUNNING`.
    pub state: String,
    pub healthy: Option<bool>,
    pub message: Option<String>,
}

impl Container {
    /// State and health in one word.
    #[must_use]
    pub fn status(&self) -> String {
        super::apps::status(&self.state, self.healthy)
    }
}

pub(crate) fn is_pod(definition: &Value) -> bool {
    Kind::in_marathon(definition) == Kind::Pod
}

/// Builds the GET request that fetches one version of an app or a pod from the scheduler.
pub(crate) fn version(id: &str, version: &str, is_pod: bool) -> Call {
    Call::get(match is_pod {
        true => format!("{}::versions/{}", path("pods", id), encoded(version)),
        false => format!("{}/versions/{}", path("apps", id), encoded(version)),
    })
}

/// Returns the JSON pointer to the instance count in `definition`, which differs between pods and
/// apps.
pub(crate) fn instances_at(definition: &Value) -> &'static str {
    match is_pod(definition) {
        true => "/scaling/instances",
        false => "/instances",
    }
}

/// Extracts the settings that a preview needs, under the keys that an app would use.
pub(crate) fn as_app(definition: &Value) -> Value {
    if !is_pod(definition) {
        return definition.clone();
    }
    let sum = |key: &str, of_executor: f64| {
        let containers = definition["containers"].as_array().into_iter().flatten();
        let each = containers.filter_map(|one| one["resources"][key].as_f64());
        let executor = definition["executorResources"][key].as_f64();
        each.sum::<f64>() + executor.unwrap_or(of_executor)
    };
    json!({
        "cpus": sum("cpus", 0.1), "mem": sum("mem", 32.0), "disk": sum("disk", 10.0),
        "instances": definition["scaling"]["instances"],
        "upgradeStrategy": definition["scheduling"]["upgrade"],
        "rollout": definition["rollout"], "volumes": definition["volumes"],
    })
}
