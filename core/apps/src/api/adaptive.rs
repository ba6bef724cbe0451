//! The public types for rollouts and autoscaling.

use super::DeploymentId;
use crate::definition::Version;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// A user's command to a running deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Control {
    /// Pauses the deployment: it replaces no further task and begins no further step until it is
    /// resumed.
    Pause,
    /// Continues a paused deployment, and restarts its deadlines.
    Resume,
    /// Promotes the canaries of the apps in the current step, so that their rolling updates
    /// continue.
    Promote {
        /// Whether to promote even if a canary is not ready.
        force: bool,
    },
}

/// The phase of an app's deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Not all canaries are ready yet.
    Canaries,
    /// All canary tasks are ready, and the deployment waits to be promoted before it continues.
    AwaitingPromotion,
    /// A user has paused the deployment.
    Paused,
    /// Tasks are being started and replaced according to the upgrade strategy.
    Rolling,
    /// The deployment rolls back another one.
    RollingBack,
}

/// The progress of an app in a deployment that has `rollout` settings, is paused or is a rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolloutView {
    /// The phase that the app's rollout is currently in.
    pub phase: Phase,
    /// How many canaries are needed; 0 after the promotion.
    pub canaries: usize,
    /// How many canaries are ready.
    pub canaries_ready: usize,
    /// The time until the deployment fails, unless another task becomes ready.
    pub time_left: Option<Duration>,
    /// The time until the deployment is promoted automatically.
    pub promotes_in: Option<Duration>,
}

/// How an unsuccessful deployment ended for an app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The deployment failed, and the app keeps the new definition.
    Failed,
    /// The deployment failed, and the app was rolled back to this version.
    Reverted(Version),
    /// A user cancelled the deployment.
    Cancelled,
    /// A user replaced the deployment with another one, or rolled it back.
    Superseded,
}

/// The last deployment of an app that did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Setback")]
pub struct FailedDeployment {
    /// The id of the deployment that did not succeed.
    pub deployment: DeploymentId,
    /// The version that the deployment tried to roll out.
    pub version: Version,
    /// How the deployment ended.
    pub outcome: Outcome,
    /// The cause, as complete sentences for users.
    pub why: String,
    /// When the deployment ended.
    pub at: Wall,
    /// The deployment that replaced this one or rolled it back.
    pub successor: Option<DeploymentId>,
    /// The last version that resulted from this deployment or its rollback. Later versions are new
    /// changes by users.
    pub settled: Version,
    /// Whether a user has dismissed the warning, by submitting the app's current definition again.
    #[serde(default)]
    pub is_dismissed: bool,
}

impl FailedDeployment {
    /// Whether this failed deployment is still relevant to an app whose latest version is `latest`:
    /// no user has changed the app since, or dismissed the warning.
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
    /// The number of requests and connections that are in progress or queued.
    pub open: u64,
}

/// The load of an app with [`crate::Autoscale`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadView {
    /// Whether the app is scaled to zero until the next request.
    pub is_sleeping: bool,
    /// The average CPU usage of the measured tasks, in thousandths of a CPU.
    pub cpu_milli: Option<u64>,
    /// The app's requests per 1,000 seconds.
    pub rate_milli: Option<u64>,
    /// Explains the current number of instances.
    pub sentence: String,
}
