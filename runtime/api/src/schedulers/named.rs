//! What the scheduler of apps reports about named volumes.

use super::report::report;
use serde::{Deserialize, Serialize};

report! {
    /// What only a copy of a named volume has. The lists are empty unless the copy is current.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "NamedVolumeDetails"))]
    #[serde(default)]
    pub struct NamedDetails {
        /// The size in the definition. `None` if only the disk limits the volume.
        pub size_mib: Option<u64> => "sizeMiB",
        /// Whether this is the copy that the name stands for.
        pub current: bool => "current",
        /// Why the volume has no agent, or needs attention.
        pub why: Option<String> => "why",
        pub apps: Vec<MountingApp> => "apps",
        /// The tasks of apps that mount the volume now.
        pub tasks: Vec<String> => "tasks",
        /// The first of the jobs' and one-off commands' tasks that mount the volume now.
        pub other_tasks: Vec<OtherTask> => "otherTasks",
        /// How many such tasks there are.
        pub other_count: u32 => "otherCount",
        /// False if there may be more, for example because the agent is unreachable.
        pub other_known: bool => "otherKnown",
    }
}

report! {
    /// A mount in an app's definition.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct MountingApp {
        pub id: String => "id",
        pub path: String => "path",
        pub read_only: bool => "readOnly",
        pub concurrent: bool => "concurrent",
    }
}

report! {
    /// A task of another framework that mounts a named volume.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "MountingTask"))]
    #[serde(default)]
    pub struct OtherTask {
        pub framework_id: String => "frameworkId",
        pub task_id: String => "taskId",
        pub read_only: bool => "readOnly",
    }
}
