//! Builds the Mesos task for one attempt to run a job, with the same id, name and environment
//! variables that Chronos would give it.

use crate::{Job, JobName, Run};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_core::ids::{ExecutorId, ID_BYTES_MAX, TaskId};
use tepui_core::model::CommandInfo;
use tepui_network::JOIN_NAME;
use tepui_queue::{TaskKey, Template};
use tepui_workload::{
    ContainerKind, Conventions, Fetch, Needs, Network, TaskSpec, default_kill_grace,
};

/// Builds the task id `ct:DUE:NUMBER:NAME:ARGUMENTS`. The arguments are reduced to the characters
/// and length that an id allows.
pub(super) fn task_id(job: &Job, run: &Run, number: u32) -> TaskId {
    let mut text = format!("ct:{}:{number}:{}:", run.due.0, job.name);
    let room = ID_BYTES_MAX - text.len();
    let is_allowed = |c: &char| (c.is_ascii_graphic() || *c == ' ') && !"/\\:".contains(*c);
    let arguments = without_logins(&run.arguments);
    text.extend(arguments.chars().filter(is_allowed).take(room));
    TaskId::new(&text).expect("a job's name is short and has no characters that ids forbid")
}

/// Removes `user:password@` from URLs, because the ids of tasks appear in every list and log.
fn without_logins(arguments: &str) -> String {
    let words = arguments.split_inclusive(' ').map(|word| {
        let Some((scheme, rest)) = word.split_once("://") else {
            return String::from(word);
        };
        match rest.rsplit_once('@') {
            Some((login, host)) if login.contains(':') => format!("{scheme}://{host}"),
            _ => String::from(word),
        }
    });
    words.collect()
}

/// Returns the name of the job in a task's id.
pub(super) fn job_of(task_id: &TaskId) -> Option<JobName> {
    // The name in the id of a queued task is that of its submission.
    if TaskKey::of(task_id).is_some() {
        return None;
    }
    let rest = task_id.as_str().strip_prefix("ct:")?;
    JobName::new(rest.split(':').nth(2)?).ok()
}

impl Job {
    /// The resources of one run.
    #[must_use]
    pub fn needs(&self) -> Needs {
        Needs {
            cpus: self.cpus,
            mem: self.mem,
            disk: self.disk,
            gpus: self.gpus,
            accepts_revocable: self.revocable,
            ..Needs::default()
        }
    }

    /// The job's task, for a submission to the queue.
    #[must_use]
    pub fn template(&self) -> Template {
        let mut spec = self.outline();
        set_network(self, &mut spec);
        spec.command = CommandInfo {
            user: self.user.clone(),
            environment: self.environment.clone(),
            ..own_command(self, "", &mut spec)
        };
        Template {
            spec,
            needs: self.needs(),
            constraints: self.constraints.clone(),
        }
    }

    /// Whether a task of the scheduler belongs to this job.
    #[must_use]
    pub fn has_task(&self, task_id: &TaskId) -> bool {
        job_of(task_id).is_some_and(|name| name == self.name)
    }

    /// Returns what all tasks of this job have in common, without their command. Permissions are
    /// checked against this spec.
    #[must_use]
    pub fn outline(&self) -> TaskSpec {
        let mut spec = bare(self);
        spec.command.user.clone_from(&self.user);
        spec.command.environment.clone_from(&self.environment);
        if !self.executor.is_empty() {
            spec.executor = ExecutorId::new(self.name.as_str()).ok();
        }
        spec
    }
}

fn bare(job: &Job) -> TaskSpec {
    let uris = job.uris.iter().map(|uri| Fetch::of_uri(uri));
    TaskSpec {
        name: format!("ChronosTask:{}", job.name),
        fetch: uris.chain(job.fetch.iter().cloned()).collect(),
        container: job.container.clone(),
        network: job.network.clone(),
        time_limit: job.time_limit,
        secrets: job.secrets.clone(),
        limits: job.limits,
        kill_grace: default_kill_grace(false, job.has_image()),
        conventions: job.conventions.unwrap_or(Conventions::Docker),
        ..TaskSpec::default()
    }
}

pub(super) fn of(job: &Job, run: &Run, task_id: &TaskId, hostname: &str) -> TaskSpec {
    let mut spec = bare(job);
    set_network(job, &mut spec);
    spec.command = if job.executor.is_empty() {
        own_command(job, &run.arguments, &mut spec)
    } else {
        // Give each task its own executor, because the environment variables differ between tasks.
        spec.executor = ExecutorId::new(task_id.as_str()).ok();
        spec.data = if job.task_data.is_empty() {
            joined(&job.command, &run.arguments).into_bytes()
        } else {
            job.task_data.clone().into_bytes()
        };
        CommandInfo::shell(&joined(&job.executor, &job.executor_flags))
    };
    spec.command.user.clone_from(&job.user);
    let mut fixed = Vec::from(fixed_variables(job, run, task_id, hostname));
    spec.command.environment.clone_from(&job.environment);
    if !spec.make_room_for_host() {
        fixed.retain(|(name, _)| *name != "HOST");
    }
    let is_free = |name: &str| fixed.iter().all(|(taken, _)| *taken != name);
    spec.secrets.variables.retain(|name, _| is_free(name));
    spec.command.environment.retain(|(name, _)| is_free(name));
    spec.command.environment.extend(
        fixed
            .into_iter()
            .map(|(name, value)| (name.to_string(), value)),
    );
    spec
}

/// Builds the command of a job without a custom executor, with `arguments` added. A command that is
/// a URL is added to the files of `spec`.
fn own_command(job: &Job, arguments: &str, spec: &mut TaskSpec) -> CommandInfo {
    if let Some((file, line)) = download(&job.command) {
        spec.fetch.push(file);
        CommandInfo::shell(&joined(&line, arguments))
    } else if job.shell && !job.command.trim().is_empty() {
        CommandInfo::shell(&joined(&job.command, arguments))
    } else {
        program(job, arguments, spec)
    }
}

fn set_network(job: &Job, spec: &mut TaskSpec) {
    if let Some(join) = job.join() {
        spec.join_cluster_network(Network::joining(&join));
    } else if let Network::Named(networks) = &mut spec.network {
        // Earlier releases stored jobs with any network name. Without its labels, the reserved name
        // cannot join a group for which the job's author has no permission.
        for network in networks.iter_mut().filter(|one| one.name == JOIN_NAME) {
            network.labels.clear();
        }
    }
}

fn joined(line: &str, more: &str) -> String {
    if more.is_empty() {
        line.to_string()
    } else {
        format!("{line} {more}")
    }
}

/// If `command` starts with a URL, returns the file to download, and the command line that runs the
/// downloaded file.
fn download(command: &str) -> Option<(Fetch, String)> {
    let (uri, rest) = command.split_once(' ').unwrap_or((command, ""));
    let (scheme, path) = uri.split_once("://")?;
    if !matches!(scheme, "http" | "https" | "ftp" | "ftps") {
        return None;
    }
    let last = path.split(['?', '#']).next()?.rsplit('/').next()?;
    // The file name is inserted into a shell command, so allow only characters that need no
    // quoting.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_usable = last.chars().all(is_plain) && !matches!(last, "" | "." | "..");
    let name = if is_usable { last } else { "command" };
    let file = Fetch {
        uri: uri.to_string(),
        executable: true,
        output_file: Some(name.to_string()),
        ..Fetch::default()
    };
    Some((file, joined(&format!("./{name}"), rest)))
}

/// Builds the command for a program that runs without a shell, or for the image's entry point.
fn program(job: &Job, arguments: &str, spec: &TaskSpec) -> CommandInfo {
    let value = job.command.trim();
    let is_docker = spec
        .container
        .as_ref()
        .is_some_and(|one| one.kind == ContainerKind::Docker);
    // Add `argv[0]` unless it is there already: Docker supplies it, and users who know Mesos list
    // it themselves.
    let is_name = |first: &String| first == value || value.rsplit('/').next() == Some(first);
    let has_name = value.is_empty() || is_docker || job.arguments.first().is_some_and(is_name);
    let name = (!has_name).then(|| value.to_string());
    let own = name.into_iter().chain(job.arguments.iter().cloned());
    let added = arguments.split_whitespace().map(String::from);
    CommandInfo {
        value: value.to_string(),
        arguments: own.chain(added).collect(),
        ..CommandInfo::default()
    }
}

fn fixed_variables(
    job: &Job,
    run: &Run,
    task_id: &TaskId,
    hostname: &str,
) -> [(&'static str, String); 9] {
    // Chronos prints amounts with at least one decimal, such as `128.0`.
    [
        ("mesos_task_id", task_id.to_string()),
        ("CHRONOS_JOB_OWNER", job.owner.replace('\0', "")),
        ("CHRONOS_JOB_NAME", job.name.to_string()),
        ("HOST", hostname.to_string()),
        ("CHRONOS_RESOURCE_MEM", format!("{:?}", job.mem.to_f64())),
        ("CHRONOS_RESOURCE_CPU", format!("{:?}", job.cpus.to_f64())),
        ("CHRONOS_RESOURCE_DISK", format!("{:?}", job.disk.to_f64())),
        ("CHRONOS_JOB_RUN_TIME", run.due.0.to_string()),
        ("CHRONOS_JOB_RUN_ATTEMPT", run.failures.to_string()),
    ]
}
