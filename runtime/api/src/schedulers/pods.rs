//! Pods. Their views are those of apps, except for the definition and the containers.

use super::report::report;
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
