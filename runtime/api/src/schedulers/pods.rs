//! Pods. With `embed=tepui`, the scheduler reports a pod in the same format as an app, except for
//! its definition.

use super::Call;
use super::apps::path;
use super::report::report;
use crate::link::encoded;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tepui_documents::Kind;

report! {
    /// One container of a pod instance. Each container is a separate task, with its own output and
    /// files.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Container {
        pub name: String => "name",
        pub task_id: String => "taskId",
        /// The state of the container's task, by its name in Mesos, such as `TASK_RUNNING`.
        pub state: String => "state",
        pub healthy: Option<bool> => "healthy",
        pub message: Option<String> => "message",
    }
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
        false => format!(
            "{}/versions/{}?embed=tepui",
            path("apps", id),
            encoded(version)
        ),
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
