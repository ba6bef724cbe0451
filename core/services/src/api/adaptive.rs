//! What users see of guarded deployments and of scaling by load.

use super::DeploymentId;
use crate::definition::Version;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// What a user does to a deployment that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// No further task is replaced, and no further step begins.
    Pause,
    /// Ends a pause. Deadlines begin again.
    Resume,
    /// Lets the apps of the current step go on after their canaries.
    Promote {
        /// Whether to do so even if a canary does not serve.
        force: bool,
    },
}

/// Where an app is in its deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Not all canaries serve yet.
    Canaries,
    /// All canaries serve.
    AwaitingPromotion,
    /// A user has paused the deployment.
    Paused,
    /// Tasks are started and replaced by the upgrade strategy.
    Rolling,
    /// The deployment undoes another one.
    Returning,
}

/// An app in a deployment that is guarded, paused or returning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolloutView {
    /// The phase.
    pub phase: Phase,
    /// How many canaries are needed; 0 after the promotion.
    pub canaries: usize,
    /// How many of them serve.
    pub canaries_serving: usize,
    /// The time until the deployment fails, unless a further task serves.
    pub time_left: Option<Duration>,
    /// The time until the deployment is promoted by itself.
    pub promotes_in: Option<Duration>,
}

/// How a deployment has ended for an app, if not with success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It made no progress, and the app keeps the new definition.
    Failed,
    /// It made no progress, and the app returns to this version.
    Reverted(Version),
    /// A user has ended it.
    Cancelled,
    /// A user has replaced it or rolled it back.
    Superseded,
}

/// The last deployment of an app that did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setback {
    /// The deployment.
    pub deployment: DeploymentId,
    /// The version that it deployed.
    pub version: Version,
    /// How it ended.
    pub outcome: Outcome,
    /// The cause, in sentences.
    pub why: String,
    /// When it ended.
    pub at: Wall,
    /// The deployment that took its place.
    pub successor: Option<DeploymentId>,
    /// The last version that it has led to. Later ones are changes by users.
    pub settled: Version,
    /// Whether a user has since sent the definition that the app has now.
    #[serde(default)]
    pub is_dismissed: bool,
}

impl Setback {
    /// Whether it still describes an app whose latest version is `latest`.
    #[must_use]
    pub fn is_current(&self, latest: Version) -> bool {
        latest <= self.settled && !self.is_dismissed
    }
}

/// What one load balancer has measured for an app.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Requests per 1,000 seconds.
    pub rate_milli: u64,
    /// The requests and connections that are in progress or wait.
    pub open: u64,
}

/// The load of an app with [`crate::Autoscale`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadView {
    /// Whether it has no instances until the next request.
    pub is_sleeping: bool,
    /// The average use of its measured tasks, in thousandths of a CPU.
    pub cpu_milli: Option<u64>,
    /// Its requests per 1,000 seconds.
    pub rate_milli: Option<u64>,
    /// Why it has its number of instances.
    pub sentence: String,
}
