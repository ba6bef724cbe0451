//! The responses to a change: its preview, and its result.

use super::DataEffect;
use crate::act::Preview;
use crate::schedulers::GroupOutline;
use crate::schedulers::releases::ReleaseName;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What a change will do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ChangePreview"))]
pub struct Planned {
    #[serde(flatten)]
    pub preview: Preview,
    /// Whether the change only adds, and modifies nothing that exists.
    pub only_adds: bool,
    /// For a job, its first few scheduled times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub next_runs: Vec<String>,
    /// The scheduler's warnings about settings that are valid, but probably unintended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// For a change of apps: always `0.4`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<String>,
    /// The volumes that the change leaves behind, and those that start empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<DataEffect>,
    /// Whether the change deletes the data of a volume at once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes_data: bool,
    /// For definitions that need a load balancer: how many the cluster has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balancers: Option<usize>,
    /// For `put-group`: what the group has now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<GroupOutline>,
    /// For `all`: the preview of each change. Its capacity check counts the changes before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Planned>,
}

/// A change that the scheduler has accepted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ChangeDone"))]
pub struct Done {
    /// A sentence that describes what was done.
    pub done: String,
    /// The id of the deployment that applies the change.
    pub deployment: Option<String>,
    /// The version of the apps that the deployment changes.
    pub version: Option<String>,
    /// Some of the apps that the deployment starts, scales or restarts.
    pub apps: Vec<String>,
    /// The id of the run that the change started, or null.
    #[cfg_attr(test, schemars(with = "Option<u64>"))]
    pub run: Value,
    /// The id of the submission, if the change has submitted work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submission: Option<u64>,
    /// The id of the operation, if the change has started one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// Whether an earlier request with the same key or id had already made the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// The same as in the preview.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<DataEffect>,
    /// For an unchanged app or pod that has not recovered from its last deployment: how that
    /// deployment failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_before: Option<String>,
    /// The release that the change has made, or that already has its definitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseName>,
    /// For `all`: the result of each change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Done>,
}
