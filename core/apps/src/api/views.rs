//! Snapshots for readers. They share their contents with the scheduler, so they are cheap to take
//! and can be serialised on another thread.

use super::{DeploymentId, FailedDeployment, Tasks};
use crate::definition::{Definition, Version};
use alloc::collections::BTreeSet;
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
    /// The latest version of the app's definition.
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
    /// What agents have reported about the app's tasks since this scheduler became the leader.
    pub notices: Option<Arc<Notices>>,
    /// How many of `instances` need no task, because they have exited with 0. A step also counts
    /// if no deployment has ordered it to run.
    pub completed: u32,
    /// Whether its deployment still waits for its dependencies.
    pub is_pending: bool,
    /// For a step, its latest run.
    pub step_run: Option<super::StepRun>,
    /// The outcome of that run, or `Unknown` if a restore of the masters may have lost a later one.
    pub step_outcome: Option<super::StepOutcome>,
}

impl AppView {
    /// How many tasks should run: the instances that have not completed.
    #[must_use]
    pub const fn needed_tasks(&self) -> usize {
        self.instances.saturating_sub(self.completed) as usize
    }

    /// The last stop of one of the app's tasks that needed SIGKILL.
    #[must_use]
    pub fn forced_stop(&self) -> Option<&ForcedStop> {
        self.notices.as_ref()?.forced_stop.as_ref()
    }

    /// The paths that the app's current images declare as `VOLUME`, and that no volume covers.
    /// `None` if all such paths are covered, or if no task has reported them yet.
    #[must_use]
    pub fn uncovered_volumes(&self) -> Option<&BTreeSet<String>> {
        let notices = self.notices.as_ref()?;
        let is_current = notices.config == self.definition.last_config_change_at;
        is_current.then_some(&notices.uncovered_volumes)
    }
}

/// Reports about an app's tasks that may mean a loss of data. [`AppView`] has methods to read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notices {
    pub(crate) forced_stop: Option<ForcedStop>,
    pub(crate) uncovered_volumes: BTreeSet<String>,
    /// The configuration whose tasks have reported `uncovered_volumes`.
    pub(crate) config: Version,
}

/// A task that got SIGKILL, because it did not exit within its grace period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedStop {
    /// The task, or the container of a pod.
    pub task_id: TaskId,
    /// The host name of the task's agent.
    pub host: String,
    /// When the scheduler received the task's last status.
    pub at: Wall,
    /// The deployment that was changing the app at that time.
    pub deployment: Option<DeploymentId>,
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
    /// The number of tasks that are staging or starting.
    pub staged: usize,
    /// The number of running tasks.
    pub running: usize,
    /// The number of running tasks whose health checks all pass.
    pub healthy: usize,
    /// The number of running tasks that fail at least one health check.
    pub unhealthy: usize,
}

/// A task that failed, was lost, or was killed because it was unhealthy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The task that failed, was lost, or was killed.
    pub task_id: TaskId,
    /// The terminal state of the failed task.
    pub state: TaskState,
    /// The message in the task's last status update.
    pub message: String,
    /// The host name of the agent on which the task failed.
    pub host: String,
    /// The id of the agent on which the failed task ran.
    pub agent_id: AgentId,
    /// The version of the app from which the failed task was launched.
    pub version: Version,
    /// When it failed.
    pub at: Wall,
    /// When it started, or was launched if it never ran. `None` if an earlier release recorded the
    /// failure.
    #[serde(default)]
    pub started_at: Option<Wall>,
}

/// An app with tasks that are not launched yet.
#[derive(Clone, Debug, PartialEq)]
pub struct QueueEntry {
    /// The version of the app from which the missing tasks will be launched.
    pub definition: Arc<Definition>,
    /// How many of the app's tasks still have to be launched.
    pub count: usize,
    /// What is left of the backoff; zero if there is none.
    pub delay_left: Duration,
    /// Why the offers were not used. Its sentence also covers backoff and dependencies.
    pub explanation: Explanation,
}

/// The service scheduler's totals of apps, groups, deployments and tasks, for its metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// The number of apps.
    pub apps: usize,
    /// The number of groups, with the root.
    pub groups: usize,
    /// The number of deployments that have not ended.
    pub deployments: usize,
    /// The task counts, summed over all apps.
    pub tasks: Counts,
    /// The tasks that wait for an offer or for the end of a backoff.
    pub waiting: usize,
    /// The tasks that this leader has launched.
    pub launched: u64,
}
