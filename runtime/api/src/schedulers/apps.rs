//! The views of apps and their instances.

use super::deployments::Deployment;
use super::named_volumes::NamedVolume;
use super::report::report;
use super::{Autoscale, Container, FailedDeployment, Rollout, Volume};
use super::{DataWarning, RoutingAlert, VolumeAlert};
use super::{Scheduler, counted};
use crate::answer::Refusal;
use crate::problems::Severity;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The maximum number of instances in an app's detail view. Instances with problems are listed
/// first.
const INSTANCES_MAX: usize = 100;

/// The maximum number of versions in an app's detail view.
const VERSIONS_MAX: usize = 50;

/// The maximum number of an app's own volumes, and of its named ones, in its detail view.
const VOLUMES_MAX: usize = 100;

/// The maximum number of addresses that are listed for one app.
pub(super) const URLS_MAX: usize = 20;

/// The maximum number of ports, and of containers, listed for one instance.
const ENDPOINTS_MAX: usize = 8;

/// An app as it appears in a scheduler's list of apps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct App {
    pub id: String,
    pub instances: u32,
    /// CPUs per instance.
    pub cpus: f64,
    /// Memory per instance, in MiB.
    pub mem: f64,
    pub version: String,
    pub running: u32,
    pub healthy: u32,
    pub unhealthy: u32,
    pub progress: Progress,
}

report! {
    /// How closely an app's running instances match its definition.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Progress {
        /// `running`, `deploying`, `waiting`, `delayed`, `degraded`, `suspended` or `completed`.
        pub status: String => "status",
        pub why: Option<String> => "why",
        /// The problems with the app's network, routes and certificates, with which `why` ends.
        /// Lists of apps omit them.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub not_reachable: Option<String> => "notReachable" if some,
        pub every_agent: bool => "everyAgent",
        /// Instances of the current definition that are healthy and ready, or have completed.
        pub serving: u32 => "serving",
        /// Instances of an earlier definition.
        pub outdated: u32 => "outdated",
        /// Instances whose agent is disconnected or missing. They do not count as ready.
        #[serde(skip_serializing_if = "is_zero")]
        pub unknown: u32 => "unknown" if set,
        /// The names of the secrets that the app uses.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub secrets: Vec<String> => "secrets" if any,
        /// The names of the secrets with the app's certificates.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub certificate_secrets: Vec<String> => "certificateSecrets" if any,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub rollout: Option<Rollout> => "rollout" if some,
        #[serde(rename = "setback", skip_serializing_if = "Option::is_none")]
        pub failed_deployment: Option<FailedDeployment> => "setback" if some,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub autoscale: Option<Autoscale> => "autoscale" if some,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub pod: bool,
        /// Whether the app's deployment still waits for its dependencies.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub pending: bool => "pending" if set,
        /// Set if the app is a step.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub step: Option<LastRun> => "step" if some,
    }
}

report! {
    /// The latest run of a step.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct LastRun {
        /// `none`, `running`, `succeeded`, `failed`, `unknown`, or `reverted` if a rollback has
        /// left the version that failed.
        pub outcome: String => "outcome",
        /// The task that has the output.
        pub task_id: Option<String> => "taskId",
    }
}

const fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Progress {
    /// The part of `why` that concerns the app's instances.
    #[must_use]
    pub fn why_not_ready(&self) -> Option<&str> {
        let why = self.why.as_deref()?;
        let suffix = self.not_reachable.as_deref().unwrap_or_default();
        match why.trim_suffix(suffix).trim_end() {
            "" => None,
            rest => Some(rest),
        }
    }
}

impl App {
    /// Returns how severe it is that the app lacks instances: critical if no instance is ready and
    /// none of an earlier definition runs, otherwise a warning.
    #[must_use]
    pub const fn severity(&self) -> Severity {
        // The scheduler does not report whether instances of an earlier definition are ready.
        let old_ones_run = self.progress.outdated > 0 && self.running > 0;
        if self.instances > 0 && self.progress.serving == 0 && !old_ones_run {
            Severity::Critical
        } else {
            Severity::Warning
        }
    }

    /// The app's status, or the more specific `sleeping` or `paused`.
    #[must_use]
    pub fn word(&self) -> &str {
        match (&self.progress.autoscale, &self.progress.rollout) {
            (Some(autoscale), _) if autoscale.sleeping => "sleeping",
            (_, Some(rollout)) if rollout.phase == "paused" => "paused",
            _ => &self.progress.status,
        }
    }

    /// The note that a list of apps shows for this app: what the app is waiting for, or else the
    /// outcome of its last deployment, if that failed and needs attention.
    #[must_use]
    pub fn note(&self) -> Option<String> {
        let failed_deployment = self.progress.failed_deployment.as_ref();
        let failed_deployment =
            failed_deployment.filter(|failed_deployment| failed_deployment.needs_attention());
        let failed = failed_deployment
            .map(|failed_deployment| format!("Its last deployment {}", failed_deployment.text()));
        self.progress.why.clone().or(failed)
    }

    /// The desired number of instances.
    #[must_use]
    pub const fn wanted(&self) -> u32 {
        if self.progress.every_agent && self.instances > 0 {
            self.progress.serving.saturating_add(self.progress.unknown)
        } else {
            self.instances
        }
    }

    /// The ready count for a table column: `2 of 3`, or `0 of 3, 3 old` during a rolling update.
    #[must_use]
    pub fn serving(&self) -> String {
        let Progress {
            serving, outdated, ..
        } = self.progress;
        let count = match self.progress.every_agent && self.instances > 0 {
            true => format!("on {}", counted(serving, "agent")),
            false => format!("{serving} of {}", self.instances),
        };
        match outdated {
            0 => count,
            _ => format!("{count}, {outdated} old"),
        }
    }

    /// The ready count for a sentence: `2 of 3 ready`.
    #[must_use]
    pub fn summary(&self) -> String {
        let Progress {
            serving, outdated, ..
        } = self.progress;
        if let Some(last) = &self.progress.step {
            return match &*last.outcome {
                "none" => "a step that has not run".into(),
                "running" => "a step that runs".into(),
                "unknown" => "a step whose outcome is unknown".into(),
                "reverted" => "a step whose failed version was rolled back".into(),
                outcome => format!("a step that has {outcome}"),
            };
        }
        let new = if outdated > 0 { " new" } else { "" };

        let count = if self.progress.every_agent && self.instances > 0 {
            format!("{serving}{new} ready, one on each agent")
        } else {
            format!("{serving} of {}{new} ready", self.instances)
        };
        match outdated {
            0 => count,
            1 => format!("1 old instance still runs, {count}"),
            _ => format!("{outdated} old instances still run, {count}"),
        }
    }

    /// Summarizes the health checks. Empty for an app without any.
    #[must_use]
    pub fn health(&self) -> String {
        match (self.healthy, self.unhealthy) {
            (0, 0) => String::new(),
            (healthy, 0) => format!("{healthy} healthy"),
            (_, unhealthy) => format!("{unhealthy} unhealthy"),
        }
    }
}

report! {
    /// A warning that an app is valid but probably does not do what its author intended.
    #[derive(Clone, Debug, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    pub struct Hint {
        pub app: String => "app",
        pub text: String => "text",
    }
}

/// A task of an app.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Instance {
    pub id: String,
    pub host: String,
    /// The task's state, by its name in Mesos, such as `TASK_RUNNING`.
    pub state: String,
    pub staged_at: Moment,
    pub version: String,
    pub checks: Vec<Check>,
    pub service: Service,
}

/// The state of one health check of an instance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Check {
    pub alive: bool,
    pub last_failure_cause: Option<String>,
}

report! {
    /// An instance's readiness, health and endpoints.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Service {
        pub outdated: bool => "outdated",
        pub ready: bool => "ready",
        /// `None` without health checks, or before their first result.
        pub healthy: Option<bool> => "healthy",
        /// The addresses of this instance, as `host:port`, one for each of its ports.
        pub endpoints: Vec<String> => "endpoints",
        /// The containers of a pod instance. Empty for an app.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub containers: Vec<Container> => "containers" if any,
        /// Set if the app has `stableIdentity`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub identity: Option<InstanceIdentity> => "identity" if some,
        /// Why the scheduler is stopping the instance, if it is.
        #[serde(skip)]
        pub kill_cause: Option<String> => "killCause",
    }
}

report! {
    /// The number and the names that an instance keeps through restarts.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct InstanceIdentity {
        pub number: u32 => "number",
        /// The name with the number, such as `db-0`.
        pub name: String => "name",
        /// `None` if the app is not on the cluster network.
        pub dns_name: Option<String> => "dnsName" if some,
    }
}

pub(crate) fn status(state: &str, healthy: Option<bool>) -> String {
    match (state, healthy) {
        ("TASK_RUNNING", Some(true)) => "healthy".to_string(),
        ("TASK_RUNNING", Some(false)) => "unhealthy".to_string(),
        _ => state.trim_start_matches("TASK_").to_lowercase(),
    }
}

impl Instance {
    /// The name with the instance's number. Empty if it has no identity.
    #[must_use]
    pub fn name(&self) -> &str {
        self.service.identity.as_ref().map_or("", |own| &own.name)
    }

    /// State and health in one word.
    #[must_use]
    pub fn status(&self) -> String {
        status(&self.state, self.service.healthy)
    }

    /// Why the instance is not ready. Empty if it is ready, or if its state already explains that.
    #[must_use]
    pub fn note(&self) -> &str {
        let mut failed = self.checks.iter().filter(|check| !check.alive);
        match failed.find_map(|check| check.last_failure_cause.as_deref()) {
            Some(cause) => cause,
            None if self.service.outdated => "runs an earlier version",
            None if self.state == "TASK_RUNNING" && !self.service.ready => "not ready yet",
            None => "",
        }
    }
}

/// The most recent failure of one of the app's tasks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Failure {
    pub task_id: String,
    pub host: String,
    pub state: String,
    pub message: String,
    pub at: Moment,
}

/// Everything about one app.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppDetail {
    pub scheduler: Scheduler,
    pub app: App,
    pub instances: Vec<Instance>,
    /// The total number of instances. `instances` may list fewer.
    pub instance_count: usize,
    pub last_failure: Option<Failure>,
    pub deployment: Option<Deployment>,
    /// The app's versions, newest first.
    pub versions: Vec<String>,
    /// The versions of which no instance ever became ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub never_served: Vec<String>,
    /// A summary of the changes in each of the newest versions. Only filled in with `changes=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// The newest version that differs from the current one, and is not in `never_served`.
    #[serde(default)]
    pub rollback_to: Option<String>,
    #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
    pub definition: Value,
    /// The digest that a release has fixed for each image name in the definition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub digests: BTreeMap<String, String>,
    /// The id of a deployment that will change the app once hosts have its images.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetching: Option<String>,
    /// The app's volumes. Only filled in with `changes=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// The named volumes that the app mounts. Only filled in with `changes=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_volumes: Vec<NamedVolume>,
    /// The app's full DNS name, if it is on the cluster network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_name: Option<String>,
    /// The URLs and TCP ports that the app publishes. Only filled in with `changes=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<String>,
}

impl AppDetail {
    /// Limits every list. A scheduler does so before it answers, and a master does it again.
    pub fn bound(&mut self) {
        let is_well = |one: &Instance| one.note().is_empty() && one.state == "TASK_RUNNING";
        self.instances.sort_by_key(is_well);
        self.instances.truncate(INSTANCES_MAX);
        for one in &mut self.instances {
            one.service.endpoints.truncate(ENDPOINTS_MAX);
            one.service.containers.truncate(ENDPOINTS_MAX);
        }
        self.deployment.iter_mut().for_each(Deployment::bound);
        self.versions.truncate(VERSIONS_MAX);
        self.never_served.truncate(VERSIONS_MAX);
        self.changes.truncate(VERSIONS_MAX);
        self.volumes.truncate(VOLUMES_MAX);
        self.named_volumes.truncate(VOLUMES_MAX);
        self.urls.truncate(URLS_MAX);
    }
}

/// An app's id with its leading slash.
#[must_use]
pub fn absolute(id: &str) -> String {
    format!("/{}", id.trim_matches('/'))
}

report! {
    /// What a scheduler adds to a list of apps. All but `counts` concern all apps, not only those
    /// listed, and are set only if the list is filtered by status.
    #[derive(Debug, Default, Serialize, Deserialize)]
    pub struct AppsReport {
        /// The number of apps with each status.
        pub counts: BTreeMap<String, u32> => "counts",
        pub hints: Option<Vec<Hint>> => "hints" if some,
        pub failing: Option<Vec<String>> => "failing" if some,
        pub volume_alerts: Option<Vec<VolumeAlert>> => "volumeAlerts" if some,
        pub data_warnings: Option<Vec<DataWarning>> => "dataWarnings" if some,
        /// Listed apart, because each of the `data_warnings` raises an alarm.
        pub data_notes: Option<Vec<DataWarning>> => "dataNotes" if some,
        pub routing_alerts: Option<Vec<RoutingAlert>> => "routingAlerts" if some,
    }
}

pub(crate) fn unknown(id: &str) -> Refusal {
    let next = "See the list of apps.".to_string();
    Refusal::NotFound(format!("There is no app {}.", absolute(id)), next)
}
