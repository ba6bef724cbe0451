//! The definition of a job, and its validation.

use super::request::Error;
use crate::schedule::Schedule;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize, Serializer};
use tepui_core::resources::Scalar;
use tepui_core::wire;
use tepui_network::{JOIN_NAME, Join, Segments, Zone};
use tepui_workload::{
    Constraint, Container, ContainerKind, Conventions, Fetch, Mount, Network, Operator,
    OptionProblem, Secrets, Surroundings,
};

/// The maximum length of a job's name, in bytes. The name is part of each task's id, so it must
/// leave space for the id's other parts.
const NAME_BYTES_MAX: usize = 160;
const PARENTS_MAX: usize = 1_000;
const DEFINITION_BYTES_MAX: usize = 512 * 1024;
/// The maximum length of one argument or environment variable of a job. Linux refuses to start a
/// program with longer ones.
const ARGUMENT_BYTES_MAX: usize = 127 * 1024;

/// The name of a job: letters, digits, spaces and `_ - . #`. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct JobName(Arc<str>);

impl JobName {
    /// Validates a name.
    ///
    /// # Errors
    /// [`Error::Name`].
    pub fn new(text: &str) -> Result<JobName, Error> {
        let is_allowed = |c: char| c.is_alphanumeric() || "_-.# ".contains(c);
        // Clients remove `.` and `..` from the path of a URL, so such a job could not be addressed.
        let is_usable = !matches!(text.trim(), "" | "." | "..");
        if is_usable && text.len() <= NAME_BYTES_MAX && text.chars().all(is_allowed) {
            Ok(JobName(Arc::from(text)))
        } else {
            Err(Error::Name(text.chars().take(64).collect()))
        }
    }

    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for JobName {
    type Error = Error;

    fn try_from(text: String) -> Result<JobName, Error> {
        JobName::new(&text)
    }
}

impl Serialize for JobName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl Borrow<str> for JobName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for JobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Joins names for a message. A long list is truncated.
pub(super) fn listed(names: &[JobName], separator: &str) -> String {
    const SHOWN_MAX: usize = 12;
    let shown: Vec<&str> = names.iter().take(SHOWN_MAX).map(JobName::as_str).collect();
    match names.len() - shown.len() {
        0 => shown.join(separator),
        more => format!("{} and {more} more", shown.join(separator)),
    }
}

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
        }
    }

    /// Checks everything that does not depend on other jobs, except for the regular expressions in
    /// constraints. These take too long to compile in the scheduler's loop, so the caller should
    /// validate them by creating each constraint with [`Constraint::parse`]. No agent satisfies an
    /// invalid pattern.
    ///
    /// # Errors
    /// [`Error::Invalid`], with the first problem found.
    pub fn validate(&self) -> Result<(), Error> {
        let problem = self
            .limits_problem()
            .or_else(|| self.command_problem())
            .or_else(|| self.launch_problem())
            .or_else(|| self.network_problem())
            .or_else(|| self.option_problem())
            .or_else(|| self.mount_problem())
            .or_else(|| {
                let mut problems = self.secrets.problems(self.container.as_ref()).into_iter();
                problems.next().map(|(_, why)| ("secret", why))
            });
        match problem.or_else(|| self.container_problem()) {
            None => Ok(()),
            Some((field, why)) => Err(Error::Invalid {
                name: self.name.clone(),
                field,
                why,
            }),
        }
    }

    fn limits_problem(&self) -> Option<Problem> {
        let parents = self.trigger.parents().count();
        if matches!(self.trigger, Trigger::Parents(_)) && !(1..=PARENTS_MAX).contains(&parents) {
            return Some(("list of parents", format!("name 1 to {PARENTS_MAX} jobs")));
        }
        if wire::encoded_len(self) > DEFINITION_BYTES_MAX {
            return Some(("size", format!("at most {DEFINITION_BYTES_MAX} bytes")));
        }
        if self.constraints.len() > Job::CONSTRAINTS_MAX {
            let why = format!("at most {}", Job::CONSTRAINTS_MAX);
            return Some(("list of constraints", why));
        }
        let mut constraints = self.constraints.iter().filter(|one| !one.is_pattern());
        if let Some(error) = constraints.find_map(|one| one.validate().err()) {
            return Some(("constraint", error.to_string()));
        }
        let is_zero_limit = self.time_limit.is_some_and(|limit| limit.is_zero());
        first_problem([
            (self.cpus.is_zero(), "number of cpus", "use at least 0.001"),
            (self.mem.is_zero(), "amount of memory", "use more than 0"),
            (is_zero_limit, "time limit", "use more than 0, or no limit"),
        ])
    }

    fn command_problem(&self) -> Option<Problem> {
        let has_program = !self.command.trim().is_empty() || self.has_image();
        let is_bad = |text: &String| text.contains('\0') || text.len() > ARGUMENT_BYTES_MAX;
        let is_bad_variable = |(name, value): &(String, String)| {
            name.is_empty() || name.contains(['=', '\0']) || is_bad(value)
        };
        let mut uris = self
            .uris
            .iter()
            .chain(self.fetch.iter().map(|file| &file.uri));
        first_problem([
            (
                !has_program && self.executor.is_empty(),
                "command",
                "it is empty: give a command, or a container with an image",
            ),
            (
                is_bad(&self.command) || self.arguments.iter().any(is_bad),
                "command",
                "it and each argument may have 127 KiB at most, and no NUL character",
            ),
            (
                self.environment.iter().any(is_bad_variable),
                "environment variable",
                "each needs a name without '=', and a value of at most 127 KiB without NUL",
            ),
            (
                !self.uris.is_empty() && !self.fetch.is_empty(),
                "list of files",
                "use either uris or fetch",
            ),
            (
                uris.any(|uri| uri.trim().is_empty()),
                "list of files",
                "a URI is empty",
            ),
        ])
    }

    /// Checks the strings that the scheduler builds from the job's fields against Linux's limits.
    fn launch_problem(&self) -> Option<Problem> {
        let is_long = |one: &str, other: &str| {
            one.len() + 1 + other.len() > tepui_workload::ARGUMENT_BYTES_MAX
        };
        let mut variables = self.environment.iter();
        let mut texts = [&self.executor, &self.executor_flags]
            .into_iter()
            .chain(&self.user);
        first_problem([
            (
                variables.any(|(name, value)| is_long(name, value)),
                "environment variable",
                "NAME=VALUE must have less than 128 KiB",
            ),
            (
                is_long("CHRONOS_JOB_OWNER", &self.owner),
                "owner",
                "it becomes the variable CHRONOS_JOB_OWNER, which must have less than 128 KiB",
            ),
            (
                !self.executor.is_empty() && is_long(&self.executor, &self.executor_flags),
                "executor",
                "together with its flags, it must have less than 128 KiB",
            ),
            (
                texts.any(|text| text.contains('\0')),
                "executor or user",
                "it must not contain the character NUL",
            ),
        ])
    }

    fn network_problem(&self) -> Option<Problem> {
        if let Network::Named(networks) = &self.network
            && networks.iter().any(|network| network.name == JOIN_NAME)
        {
            let why = format!(
                "the name {JOIN_NAME} is reserved: set networkGroup to join the cluster network"
            );
            return Some(("network", why));
        }
        if !self.segments.is_empty() && self.network_group.is_none() {
            return Some(("segments", "it requires networkGroup".into()));
        }
        let names = &self.segments.0;
        if names.len() > Segments::COUNT_MAX || !names.iter().all(|name| Segments::is_name(name)) {
            let why = format!(
                "use at most {} names, each of 1 to {} letters, digits, hyphens, underscores and \
                 dots",
                Segments::COUNT_MAX,
                Segments::NAME_BYTES_MAX
            );
            return Some(("segments", why));
        }
        let join = self.join()?;
        let container = self.container.as_ref();
        first_problem([
            (
                Join::from_labels(&join.labels()).is_none(),
                "networkGroup",
                "use the absolute path of a group of apps, such as /shop",
            ),
            (
                self.network != Network::Host,
                "networkGroup",
                "a job on the cluster network cannot join another network: remove network, \
                 networkName and networkInfos from its container",
            ),
            (
                container.is_some_and(|own| own.privileged || !own.parameters.is_empty()),
                "networkGroup",
                "the cluster network does not support privileged or Docker parameters: remove them",
            ),
        ])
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

    fn option_problem(&self) -> Option<Problem> {
        let cluster = Network::cluster();
        let around = Surroundings {
            network: match self.network_group {
                Some(_) => &cluster,
                None => &self.network,
            },
            has_program: !self.command.trim().is_empty() || !self.executor.is_empty(),
            has_arguments: !self.arguments.is_empty(),
        };
        let problems = self.container.as_ref()?.option_problems(around);
        let OptionProblem { key, message } = problems.into_iter().next()?;
        Some((key, format!("it {message}")))
    }

    /// The named volumes that the job mounts.
    #[must_use]
    pub fn mounts(&self) -> &[Mount] {
        self.container.as_ref().map_or(&[], |own| &own.mounts)
    }

    fn mount_problem(&self) -> Option<Problem> {
        if !self.mounts().is_empty() && !self.executor.is_empty() {
            let why = "a job with a custom executor cannot mount named volumes";
            return Some(("volume", why.to_string()));
        }
        Some(("volume", self.container.as_ref()?.full_mount_problem()?))
    }

    fn container_problem(&self) -> Option<Problem> {
        let container = self.container.as_ref()?;
        let mut volumes = container.volumes.iter();
        first_problem([
            (
                container.kind == ContainerKind::Docker && !self.has_image(),
                "container",
                "a Docker container needs an image",
            ),
            (
                !container.persistent_volumes().is_empty(),
                "container",
                "jobs cannot have persistent volumes: mount a path of the host",
            ),
            (
                volumes.any(|volume| volume.container_path.is_empty()),
                "container",
                "each volume needs a path in the container",
            ),
        ])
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

/// The name of a field, and why it is invalid.
type Problem = (&'static str, String);

fn first_problem<const N: usize>(checks: [(bool, &'static str, &str); N]) -> Option<Problem> {
    let (_, field, why) = checks.into_iter().find(|(is_invalid, ..)| *is_invalid)?;
    Some((field, why.to_string()))
}
