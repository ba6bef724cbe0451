//! The rules for a job that depend on no other job.

use super::{Job, Trigger};
use crate::api::request::Error;
use alloc::format;
use alloc::string::{String, ToString};
use tepui_core::wire;
use tepui_network::{JOIN_NAME, Join, Segments};
use tepui_workload::{ContainerKind, Limit, Network, OptionProblem, Surroundings};

const PARENTS_MAX: usize = 1_000;

const DEFINITION_BYTES_MAX: usize = 512 * 1024;

/// The maximum length of one argument or environment variable of a job. Linux refuses to start a
/// program with longer ones.
const ARGUMENT_BYTES_MAX: usize = 127 * 1024;

/// The name of a field, and why it is invalid.
type Problem = (&'static str, String);

impl Job {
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
        let is_below = |limit, amount| matches!(limit, Some(Limit::AtMost(most)) if most < amount);
        let mut containers = self.container.iter();
        let has_engine =
            self.network_group.is_none() && containers.any(|own| own.kind == ContainerKind::Docker);
        first_problem([
            (
                is_below(self.limits.cpus, self.cpus) || is_below(self.limits.mem, self.mem),
                "resourceLimits",
                "a limit must not be less than the job's cpus or mem",
            ),
            (
                has_engine && self.limits.named().next().is_some(),
                "resourceLimits",
                "they need a container of the type MESOS",
            ),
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
}

fn first_problem<const N: usize>(checks: [(bool, &'static str, &str); N]) -> Option<Problem> {
    let (_, field, why) = checks.into_iter().find(|(is_invalid, ..)| *is_invalid)?;
    Some((field, why.to_string()))
}
