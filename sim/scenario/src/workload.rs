//! What the frameworks and clients of a cluster do.

use super::{Apps, Jobs, Settings};
use crate::units::Span;
use serde::Deserialize;
use std::num::NonZeroU32;
use std::time::Duration;

/// One entry of the workload: one or more frameworks, or clients of the log.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Workload {
    /// Your own apps, from Marathon's files. A scenario has at most one such entry.
    Apps(Apps),
    /// Your own jobs, from Chronos' files. A scenario has at most one such entry.
    Jobs(Jobs),
    /// Keeps a number of instances running.
    Service(Service),
    /// Runs jobs to completion.
    Batch(Batch),
    /// Runs one command a few times.
    Execute(Execute),
    /// Reserves resources and creates volumes.
    Reserver(Reserver),
    /// A custom scheduler, defined in another crate.
    Scheduler(OwnScheduler),
    /// A scheduler that runs as several instances.
    Replicated(ReplicatedScheduler),
    /// Appends values to the log of a cluster of kind `log`.
    Append(Append),
    /// A scheduler in any language, which connects to `tepui sim serve`.
    Outside(Outside),
}

/// The settings that frameworks of all kinds have.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct FrameworkSettings {
    /// How long the framework's tasks keep running while it has no scheduler.
    pub failover_timeout: Span,
    /// Whether the framework's executors survive a restart of their agent.
    pub checkpoint: bool,
    /// Whether the framework has the capability `PARTITION_AWARE`.
    pub partition_aware: bool,
    /// Whether the framework has the capability `GPU_RESOURCES`, without which it gets no offers
    /// of agents with GPUs.
    pub gpu_resources: bool,
    /// The framework's role.
    pub role: String,
    /// Changes to the configuration of the scheduler's driver.
    pub scheduler: Settings,
}

impl Default for FrameworkSettings {
    fn default() -> Self {
        FrameworkSettings {
            failover_timeout: Span(Duration::from_secs(600)),
            checkpoint: true,
            partition_aware: true,
            gpu_resources: false,
            role: String::from("*"),
            scheduler: Settings::default(),
        }
    }
}

/// A framework that keeps a number of instances running.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// The framework's name, and the first part of its tasks' ids.
    #[serde(default = "service_name")]
    pub name: String,
    /// How many frameworks of this kind there are. If there are several, a number is added to their
    /// names.
    #[serde(default = "one")]
    pub frameworks: u32,
    /// How many instances each framework runs.
    pub instances: u32,
    /// The resources of one instance.
    #[serde(default = "small")]
    pub resources: String,
    /// The command of each task.
    #[serde(default = "forever")]
    pub command: String,
    /// Whether the processes of the tasks ignore SIGTERM.
    #[serde(default)]
    pub ignores_sigterm: bool,
    /// The settings that all frameworks have.
    #[serde(default)]
    pub framework: FrameworkSettings,
    /// Changes to the configuration of the service.
    #[serde(default)]
    pub settings: Settings,
}

/// A framework that runs jobs to completion. The jobs arrive at random times.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Batch {
    /// The framework's name, and the first part of its tasks' ids.
    #[serde(default = "batch_name")]
    pub name: String,
    /// How many frameworks of this kind there are. If there are several, a number is added to their
    /// names.
    #[serde(default = "one")]
    pub frameworks: u32,
    /// How many jobs each framework runs.
    pub jobs: u64,
    /// The mean time between two arrivals.
    #[serde(default = "second")]
    pub every: Span,
    /// The shortest and the longest run time of a job.
    #[serde(default = "few_seconds")]
    pub lasts: (Span, Span),
    /// The resources of one job.
    #[serde(default = "small")]
    pub resources: String,
    /// The settings that all frameworks have.
    #[serde(default)]
    pub framework: FrameworkSettings,
    /// Changes to the configuration of the batch framework.
    #[serde(default)]
    pub settings: Settings,
}

/// A framework that runs one command a few times.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Execute {
    /// The framework's name, and the first part of its tasks' ids.
    #[serde(default = "execute_name")]
    pub name: String,
    /// How many frameworks of this kind there are. If there are several, a number is added to their
    /// names.
    #[serde(default = "one")]
    pub frameworks: u32,
    /// How many tasks each framework runs.
    #[serde(default = "one")]
    pub instances: u32,
    /// The resources of one task.
    #[serde(default = "small")]
    pub resources: String,
    /// The command of each task.
    #[serde(default = "forever")]
    pub command: String,
    /// The settings that all frameworks have.
    #[serde(default)]
    pub framework: FrameworkSettings,
    /// Changes to the configuration of this framework.
    #[serde(default)]
    pub settings: Settings,
}

/// A framework that creates reservations and volumes, and removes them again.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Reserver {
    /// The framework's name.
    #[serde(default = "reserver_name")]
    pub name: String,
    /// How many frameworks of this kind there are. If there are several, a number is added to their
    /// names.
    #[serde(default = "one")]
    pub frameworks: u32,
    /// How many operations each framework performs.
    pub operations: u64,
    /// The settings that all frameworks have. The role must not be `*`.
    pub framework: FrameworkSettings,
    /// Changes to the configuration of this framework.
    #[serde(default)]
    pub settings: Settings,
}

/// A scheduler that is defined in another crate; see `tepui_sim::author::Schedulers`.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct OwnScheduler {
    /// The name with which the scheduler was added to `tepui_sim::author::Schedulers`.
    pub logic: String,
    /// The framework's name. The default is the value of `logic`.
    #[serde(default)]
    pub name: Option<String>,
    /// How many frameworks of this kind there are. If there are several, a number is added to their
    /// names.
    #[serde(default = "one")]
    pub frameworks: u32,
    /// The settings that all frameworks have.
    #[serde(default)]
    pub framework: FrameworkSettings,
    /// Changes to the settings that the scheduler defines.
    #[serde(default)]
    pub settings: Settings,
}

impl OwnScheduler {
    /// The framework's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.logic)
    }
}

/// A scheduler that runs as several instances; see `tepui_sim::author::replicated`.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ReplicatedScheduler {
    /// The name with which the scheduler was added to `tepui_sim::author::Schedulers`.
    pub logic: String,
    /// The scheduler's name. The default is the value of `logic`.
    #[serde(default)]
    pub name: Option<String>,
    /// How many instances there are. If there are several, a number is added to their names.
    #[serde(default = "three")]
    pub instances: NonZeroU32,
    /// The settings that all frameworks have.
    #[serde(default)]
    pub framework: FrameworkSettings,
    /// Overrides for the settings of the scheduler's simulated users.
    #[serde(default)]
    pub settings: Settings,
}

impl ReplicatedScheduler {
    /// The scheduler's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.logic)
    }
}

/// A scheduler that runs as a real process.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Outside {
    /// The name by which faults refer to the scheduler's node. The default is `outside`.
    pub name: String,
    /// The exact number of the scheduler's tasks that must be running at the end.
    pub running: Option<u64>,
    /// The maximum number of the scheduler's tasks that may run at any time.
    pub running_at_most: Option<u64>,
    /// The exact number of tasks for which the scheduler must have received `TASK_FINISHED` at the
    /// end.
    pub finished: Option<u64>,
}

impl Default for Outside {
    fn default() -> Self {
        Outside {
            name: String::from("outside"),
            running: None,
            running_at_most: None,
            finished: None,
        }
    }
}

/// Clients of the log.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Append {
    /// How many clients there are. Each waits for the answer to its value before it appends the
    /// next one.
    #[serde(default = "one")]
    pub clients: u32,
    /// How long a client waits after an answer before it appends the next value.
    #[serde(default)]
    pub every: Span,
    /// The length of each value in bytes.
    #[serde(default = "value_bytes")]
    pub bytes: usize,
}

const fn one() -> u32 {
    1
}

pub(crate) const fn three() -> NonZeroU32 {
    NonZeroU32::MIN.saturating_add(2)
}

const fn second() -> Span {
    Span(Duration::from_secs(1))
}

const fn few_seconds() -> (Span, Span) {
    (second(), Span(Duration::from_secs(10)))
}

const fn value_bytes() -> usize {
    64
}

fn small() -> String {
    String::from("cpus:0.5;mem:128")
}

fn forever() -> String {
    String::from("sleep infinity")
}

fn service_name() -> String {
    String::from("service")
}

fn batch_name() -> String {
    String::from("batch")
}

fn execute_name() -> String {
    String::from("execute")
}

fn reserver_name() -> String {
    String::from("reserver")
}

/// The names of `count` frameworks: `name` itself if there is only one, or `name-1`, `name-2` and
/// so on.
#[must_use]
pub fn numbered(name: &str, count: u32) -> Vec<String> {
    if count == 1 {
        return vec![name.to_owned()];
    }
    (1..=count).map(|n| format!("{name}-{n}")).collect()
}

impl Workload {
    /// The name in `leader of NAME`, if this entry is a scheduler with several instances.
    #[must_use]
    pub fn replicated_name(&self) -> Option<&str> {
        match self {
            Workload::Replicated(own) => Some(own.name()),
            Workload::Apps(apps) => Some(&apps.name),
            Workload::Jobs(jobs) => Some(&jobs.name),
            _ => None,
        }
    }

    /// The names of the frameworks of this entry, which are also the names of their nodes.
    #[must_use]
    pub fn framework_names(&self) -> Vec<String> {
        match self {
            Workload::Service(service) => numbered(&service.name, service.frameworks),
            Workload::Batch(batch) => numbered(&batch.name, batch.frameworks),
            Workload::Execute(execute) => numbered(&execute.name, execute.frameworks),
            Workload::Reserver(reserver) => numbered(&reserver.name, reserver.frameworks),
            Workload::Scheduler(own) => numbered(own.name(), own.frameworks),
            Workload::Replicated(own) => numbered(own.name(), own.instances.get()),
            Workload::Apps(apps) => numbered(&apps.name, apps.schedulers.get()),
            Workload::Jobs(jobs) => numbered(&jobs.name, jobs.schedulers.get()),
            Workload::Append(_) => Vec::new(),
            Workload::Outside(outside) => vec![outside.name.clone()],
        }
    }
}
