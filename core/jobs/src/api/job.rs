//! The definition of a job.

mod name;
mod validate;

pub use name::JobName;
pub(super) use name::listed;

use crate::schedule::Schedule;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::resources::Scalar;
use tepui_network::{Join, Segments, Zone};
use tepui_workload::{
    Constraint, Container, Conventions, Fetch, Mount, Network, Operator, ResourceLimits, Secrets,
};

/// What starts a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trigger {
    /// The job runs at its scheduled times.
    Schedule(Schedule),
    /// The job runs each time that all these parent jobs have finished with the result that
    /// [`Job::after`] requires.
    Parents(BTreeSet<JobName>),
    /// The job runs only on a [`crate::Intent::Run`].
    Manual,
}

impl Trigger {
    /// The schedule, if there is one.
    #[must_use]
    pub fn schedule(&self) -> Option<&Schedule> {
        match self {
            Trigger::Schedule(schedule) => Some(schedule),
            Trigger::Parents(_) | Trigger::Manual => None,
        }
    }

    /// The names of the parent jobs that trigger this job, sorted. Empty if the job is scheduled or
    /// started manually.
    pub fn parents(&self) -> impl Iterator<Item = &JobName> {
        let parents = match self {
            Trigger::Parents(parents) => Some(parents),
            Trigger::Schedule(_) | Trigger::Manual => None,
        };
        parents.into_iter().flatten()
    }

    pub(crate) fn has_parent(&self, name: &JobName) -> bool {
        matches!(self, Trigger::Parents(parents) if parents.contains(name))
    }
}

/// Which results of its parents a job waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum After {
    /// Wait until the parent succeeds. A failure also counts if the parent has [`Job::soft_error`]
    /// set.
    #[default]
    Success,
    /// The job waits for its parents to fail. A run counts as failed only after all its retries.
    Failure,
    /// The job waits for each parent to finish, whether it succeeds or fails.
    Any,
}

/// What happens to scheduled times that could not start within their windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatchUp {
    /// Late scheduled times never run, and are recorded as missed or skipped.
    #[default]
    Never,
    /// Only the latest of the missed times runs, late. The earlier ones are recorded without
    /// running.
    One,
    /// Every missed scheduled time gets a late run. These runs start in order, one at a time.
    All,
}

/// What happens to a run whose agent is unreachable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnLost {
    /// The job waits until the agent returns or is marked as gone, or the time limit has passed.
    #[default]
    Wait,
    /// The attempt counts as failed, and a retry starts immediately. The original task may still be
    /// running.
    Retry,
}

/// What happens to a run whose task is preempted, or loses its revocable resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnPreempted {
    /// The run is queued again, and uses no retry.
    #[default]
    Requeue,
    /// The attempt counts as failed. Without retries, the command is not repeated.
    Fail,
}

/// The definition of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// The job's name, which is unique among all jobs.
    pub name: JobName,
    /// What starts the job.
    pub trigger: Trigger,
    /// Which results of its parents start the job. Unused without parents.
    pub after: After,
    /// A line for the shell, a program, or the URL of a program to download and run. If it is
    /// empty, the image's own command runs.
    pub command: String,
    /// Whether `command` is a line for the shell.
    pub shell: bool,
    /// The arguments of the program or of the image's entry point. Empty if `command` is a shell
    /// command line.
    pub arguments: Vec<String>,
    /// Environment variables. They cannot override those that the scheduler sets.
    pub environment: Vec<(String, String)>,
    /// The user that runs the command; the framework's user if absent.
    pub user: Option<String>,
    /// The URIs of files to download into the sandbox. This is Chronos' older alternative to
    /// `fetch`, and cannot be combined with it.
    pub uris: Vec<String>,
    /// Files for the sandbox.
    pub fetch: Vec<Fetch>,
    /// The job's container. Persistent volumes are not supported.
    pub container: Option<Container>,
    /// The networks that the container joins.
    pub network: Network,
    /// Constraints on the agents on which the job may run.
    pub constraints: Vec<Constraint>,
    /// The CPUs of each run; above zero.
    pub cpus: Scalar,
    /// The memory of each run, in MiB; above zero.
    pub mem: Scalar,
    /// The disk space of each run, in MiB.
    pub disk: Scalar,
    /// The command of a custom executor. Empty if the job uses the agent's built-in executor.
    pub executor: String,
    /// Extra flags that are appended to the custom executor's command.
    pub executor_flags: String,
    /// The data that a custom executor receives. If this is empty, the executor receives `command`
    /// instead.
    pub task_data: String,
    /// How long after its scheduled time a run may still start.
    pub epsilon: Duration,
    /// How many more attempts a run gets after its first one has failed.
    pub retries: u32,
    /// The time between two attempts; [`crate::Config::retry_delay`] if absent.
    pub retry_delay: Option<Duration>,
    /// An attempt is killed after it has run for this long. Above zero.
    pub time_limit: Option<Duration>,
    /// What happens to scheduled times that could not start within `epsilon`.
    pub catch_up: CatchUp,
    /// What happens to a run whose agent is unreachable.
    pub on_lost: OnLost,
    /// Whether new runs are skipped. Running tasks continue.
    pub disabled: bool,
    /// Whether runs may overlap.
    pub concurrent: bool,
    /// Whether an attempt ends with [`crate::Intent::Complete`], rather than when its task
    /// finishes.
    pub is_async: bool,
    /// Whether the jobs that depend on this job start even if this job has failed.
    pub soft_error: bool,
    /// Whether the job's runs are placed before those of other jobs.
    pub high_priority: bool,
    /// Whether the job accepts [`crate::Intent::Progress`].
    pub data_processing: bool,
    /// The owners' mail addresses, separated by commas.
    pub owner: String,
    /// Free text, for display only.
    pub owner_name: String,
    /// Free text, for display only.
    pub description: String,
    /// For display: `epsilon` as it was posted, if that was an ISO 8601 duration.
    #[serde(default)]
    pub epsilon_text: Option<String>,
    /// For display: `retry_delay` as it was posted, if that was an ISO 8601 duration.
    #[serde(default)]
    pub retry_delay_text: Option<String>,
    /// The secrets that tasks receive. Runs start only while all of them exist.
    #[serde(default)]
    pub secrets: Secrets,
    /// The absolute path of a group of apps. If it is set, runs join the cluster network as members
    /// of that group, and `network` must be [`Network::Host`].
    #[serde(default)]
    pub network_group: Option<String>,
    /// The GPUs of each run.
    #[serde(default)]
    pub gpus: u32,
    /// Whether runs may use revocable resources where the ordinary ones are too few. A run that
    /// loses them counts as preempted.
    #[serde(default)]
    pub revocable: bool,
    /// What happens to a run whose task is preempted.
    #[serde(default)]
    pub on_preempted: OnPreempted,
    /// How the image starts and stops. `None` keeps the choice of the job that this one replaces,
    /// and otherwise means Docker's conventions.
    #[serde(default)]
    pub conventions: Option<Conventions>,
    /// The segments within `network_group`. Without any, runs reach the whole top-level group.
    #[serde(default)]
    pub segments: Segments,
    /// How much a run may use beyond `cpus` and `mem`.
    #[serde(default)]
    pub limits: ResourceLimits,
}

impl Job {
    /// How many constraints a job may have.
    pub const CONSTRAINTS_MAX: usize = 64;

    /// A job with Chronos' defaults.
    #[must_use]
    pub fn new(name: JobName, trigger: Trigger, command: &str) -> Job {
        Job {
            name,
            trigger,
            after: After::default(),
            command: command.to_string(),
            shell: true,
            arguments: Vec::new(),
            environment: Vec::new(),
            user: None,
            uris: Vec::new(),
            fetch: Vec::new(),
            container: None,
            network: Network::Host,
            constraints: Vec::new(),
            cpus: Scalar::from_milli(100).expect("0.1 is a valid amount"),
            mem: Scalar::from_units(128),
            disk: Scalar::from_units(256),
            executor: String::new(),
            executor_flags: String::new(),
            task_data: String::new(),
            epsilon: Duration::from_secs(60),
            retries: 2,
            retry_delay: None,
            time_limit: None,
            catch_up: CatchUp::default(),
            on_lost: OnLost::default(),
            disabled: false,
            concurrent: false,
            is_async: false,
            soft_error: false,
            high_priority: false,
            data_processing: false,
            owner: String::new(),
            owner_name: String::new(),
            description: String::new(),
            epsilon_text: None,
            retry_delay_text: None,
            secrets: Secrets::default(),
            network_group: None,
            gpus: 0,
            revocable: false,
            on_preempted: OnPreempted::default(),
            conventions: None,
            segments: Segments::default(),
            limits: ResourceLimits::default(),
        }
    }

    /// How the job's runs join the cluster network, if they do.
    pub(crate) fn join(&self) -> Option<Join> {
        Some(Join {
            group: self.network_group.clone()?,
            segments: self.segments.clone(),
            version: None,
        })
    }

    /// The top-level group whose apps the job's runs can reach on the cluster network.
    #[must_use]
    pub fn network_zone(&self) -> Option<Zone> {
        self.network_group.as_deref().map(Zone::of_group)
    }

    /// The named volumes that the job mounts.
    #[must_use]
    pub fn mounts(&self) -> &[Mount] {
        self.container.as_ref().map_or(&[], |own| &own.mounts)
    }

    pub(crate) fn has_image(&self) -> bool {
        let image = self.container.as_ref().and_then(|one| one.image.as_ref());
        image.is_some_and(|image| !image.is_empty())
    }

    /// Whether a constraint depends on where the job's other runs are.
    pub(crate) fn counts_agents(&self) -> bool {
        use Operator::{Cluster, GroupBy, MaxPer, Unique};
        let counts = |constraint: &Constraint| {
            matches!(constraint.operator, Unique | Cluster | GroupBy | MaxPer)
        };
        self.constraints.iter().any(counts)
    }
}
