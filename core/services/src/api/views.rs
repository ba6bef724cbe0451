//! Snapshots for readers. They share their contents with the scheduler, so they are cheap to take
//! and can be serialised on another thread.

use super::{DeploymentId, FailedDeployment, Tasks};
use crate::definition::{Definition, Version};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::time::Wall;
use tepui_workload::Explanation;

/// An app with its tasks.
#[derive(Clone, Debug, PartialEq)]
pub struct AppView {
    /// The latest version.
    pub definition: Arc<Definition>,
    /// The number of tasks in each state.
    pub counts: Counts,
    /// The tasks that have not ended.
    pub tasks: Tasks,
    /// The deployment that locks the app.
    pub deployment: Option<DeploymentId>,
    /// The last task that failed.
    pub last_failure: Option<Arc<Failure>>,
    /// The desired number of instances. It differs from the definition's only with autoscaling.
    pub instances: u32,
    /// The app's last deployment that did not succeed.
    pub failed_deployment: Option<Arc<FailedDeployment>>,
    /// A warning that is set after a restart for a changed secret has failed, until that secret is
    /// corrected.
    pub secret_warning: Option<String>,
}

/// Which of the newest versions of an app have worked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppHistory {
    /// The versions that had instances but never a ready task, newest first.
    pub never_ready: Vec<Version>,
    /// The version that a rollback deploys: the newest working version that differs from the
    /// current one.
    pub rollback_to: Option<Version>,
}

/// Numbers of tasks, by [`super::Task::state`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Staging or starting.
    pub staged: usize,
    /// Running.
    pub running: usize,
    /// Running, with health checks that all pass.
    pub healthy: usize,
    /// Running, with a health check that fails.
    pub unhealthy: usize,
}

/// A task that failed, was lost, or was killed because it was unhealthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The task.
    pub task_id: TaskId,
    /// The state in which it ended.
    pub state: TaskState,
    /// The message of its last status.
    pub message: String,
    /// Its agent's host name.
    pub host: String,
    /// Its agent.
    pub agent_id: AgentId,
    /// The version from which it was launched.
    pub version: Version,
    /// When it failed.
    pub at: Wall,
}

/// An app with tasks that are not launched yet.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueEntry {
    /// The version from which they will be launched.
    pub definition: Arc<Definition>,
    /// How many tasks are missing.
    pub count: usize,
    /// What is left of the backoff; zero if there is none.
    pub delay_left: Duration,
    /// Why the offers were not used. Its sentence also covers backoff and dependencies.
    pub explanation: Explanation,
}

/// Totals for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// The number of apps.
    pub apps: usize,
    /// The number of groups, with the root.
    pub groups: usize,
    /// The number of deployments that have not ended.
    pub deployments: usize,
    /// The tasks of all apps.
    pub tasks: Counts,
    /// The tasks that wait for an offer or for the end of a backoff.
    pub waiting: usize,
    /// The tasks that this leader has launched.
    pub launched: u64,
}
