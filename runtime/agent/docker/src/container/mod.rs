//! Converts a task to a Docker container, following the rules of Mesos' Docker containerizer.
//!
//! [`Container::new`] is a pure function, so an agent can reject a task before it pulls the image.

mod command;
mod network;
mod parameters;
mod resources;
mod volumes;

pub(crate) use volumes::{Directory, SecretFile, Source};

use bollard::models::{ContainerCreateBody, HostConfig};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use tepui_docker_args::full_image_name;
use tepui_mesos::v1;

/// Where the container finds its sandbox, as in Mesos.
pub const SANDBOX: &str = "/mnt/mesos/sandbox";

/// The Docker labels that an agent sets on its containers, so that it can find them again.
pub(crate) const LABEL_AGENT: &str = "tepui.agent";
pub(crate) const LABEL_CONTAINER: &str = "tepui.container";
pub(crate) const LABEL_FRAMEWORK: &str = "tepui.framework";
pub(crate) const LABEL_TASK: &str = "tepui.task";

/// A task to run: its framework's description of it, plus the settings that the agent adds.
#[derive(Clone, Copy, Debug)]
pub struct Task<'a> {
    /// The container's id, unique on this host. The engine's name for it is `mesos-<id>`.
    pub container_id: &'a str,
    /// The id of the task's framework.
    pub framework_id: &'a str,
    /// The task's id.
    pub task_id: &'a str,
    /// The description of the container, with `type: DOCKER`.
    pub container: &'a v1::ContainerInfo,
    /// What to run. Its `user` must exist in the image, or be a number or `uid:gid`; without one
    /// the image's user is used.
    pub command: &'a v1::CommandInfo,
    /// The agent's variables. They take precedence over the task's.
    pub environment: &'a BTreeMap<String, String>,
    /// The role to which the task's resources are allocated.
    pub role: &'a str,
    /// The task's resources and limits.
    pub resources: &'a Resources,
    /// The absolute path of the task's sandbox on the host.
    pub sandbox: &'a Path,
}

/// The resources and limits of a task.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Resources {
    /// The requested CPUs, which set the container's CPU weight under load.
    pub cpus: f64,
    /// The CPU limit, which applies even if other CPUs are idle. `None` for no limit.
    pub cpus_max: Option<f64>,
    /// The requested memory.
    pub memory_bytes: u64,
    /// The memory limit, at least 32 MiB. The container is killed if it exceeds it. `None` for no
    /// limit.
    pub memory_max_bytes: Option<u64>,
    /// The total memory of the host.
    pub host_memory_bytes: u64,
    /// How many processes and threads the container may have. `None` for no limit.
    pub processes_max: Option<u32>,
    /// The ports of the host that are allocated to the task.
    pub ports: Vec<RangeInclusive<u32>>,
    /// Whether any resource is revocable. The kernel then kills the container first if the host
    /// runs out of memory.
    pub is_revocable: bool,
    /// Whether the CPUs are revocable. They then get about a hundredth of the normal weight.
    pub has_revocable_cpus: bool,
}

/// What the agent's operator allows Docker tasks to do. The default allows none of these things.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Whether tasks may be root on the host. Only then do they keep all of Docker's default
    /// capabilities, and may request `privileged` containers or mount any named volume.
    pub privileged: bool,
    /// The host directories that tasks may mount, including their contents. Symlinks in these paths
    /// are followed, so none of the paths may be inside a directory that tasks can write to.
    pub host_paths: Vec<PathBuf>,
    /// The named volumes that tasks may mount. A trailing `*` matches any suffix.
    pub volumes: Vec<String>,
}

/// A container to create.
#[derive(Clone, PartialEq)]
pub struct Container {
    pub(crate) name: String,
    pub(crate) image: String,
    pub(crate) force_pull: bool,
    /// Whether the task sets the `init` parameter explicitly.
    pub(crate) is_init_chosen: bool,
    /// The names of the task's variables that the image overrides with values of its own.
    pub(crate) default_variables: Vec<String>,
    pub(crate) body: ContainerCreateBody,
    /// The host mounts, by index in the request's mount list. Their paths are filled in when the
    /// container starts.
    pub(crate) sources: BTreeMap<usize, Source>,
}

/// A request to create a container, while its body and its host configuration are being filled in.
#[derive(Default)]
struct Draft {
    body: ContainerCreateBody,
    host: HostConfig,
    /// The agent's limit on the number of processes. The task's Docker parameters can only lower
    /// it.
    processes_max: Option<u32>,
}

/// Why a task cannot run in Docker Engine. The messages match those of Mesos, where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTask {
    /// The task's container has no `docker` field.
    #[error("No docker info found in container info")]
    NoDockerInfo,
    /// The container ID cannot be used in a Docker container name.
    #[error("{0}")]
    ContainerId(String),
    /// The image name is invalid.
    #[error("{0}")]
    Image(String),
    /// The task requests a privileged container, which this agent does not allow.
    #[error("this agent does not allow 'privileged' containers")]
    Privileged,
    /// The command or an environment variable is invalid.
    #[error("{0}")]
    Command(String),
    /// A volume is invalid or not allowed.
    #[error("{0}")]
    Volume(String),
    /// The network, hostname or a port mapping is invalid.
    #[error("{0}")]
    Network(String),
    /// A Docker parameter is invalid or not allowed.
    #[error("{0}")]
    Parameter(String),
}

impl Container {
    /// The name of the container's image.
    #[must_use]
    pub fn image(&self) -> &str {
        &self.image
    }

    /// Makes the container see the files in the allowed host directory `root` with the owners that
    /// a container with an id map sees. See [`tepui_isolation::launch::unshift`].
    pub fn unshift(&mut self, root: &Path, namespace: &Path) {
        for source in self.sources.values_mut() {
            if let Source::Directory(directory) = source
                && directory.root == root
            {
                *source = Source::Unshifted(directory.clone(), namespace.to_owned());
            }
        }
    }

    /// Builds the settings of a Docker Engine container from a task's description.
    ///
    /// # Errors
    /// When the description is invalid, or requests something that this agent does not allow. The
    /// error messages match those of Mesos wherever Mesos has an equivalent.
    pub fn new(task: &Task<'_>, rules: &Rules) -> Result<Container, InvalidTask> {
        let docker = task.container.docker.as_deref();
        let docker = docker.ok_or(InvalidTask::NoDockerInfo)?;
        let name = name_of(task.container_id).map_err(InvalidTask::ContainerId)?;
        let image = full_image_name(docker.image.as_deref().unwrap_or_default())
            .map_err(|error| InvalidTask::Image(error.to_string()))?;
        let privileged = docker.privileged == Some(true);
        if privileged && !rules.privileged {
            return Err(InvalidTask::Privileged);
        }
        let mut draft = Draft {
            processes_max: task.resources.processes_max,
            ..Draft::default()
        };
        draft.body.image = Some(image.clone());
        draft.body.labels = Some(labels(task));
        draft.host.privileged = privileged.then_some(true);
        // Run Docker's init as process 1, so that it forwards signals and reaps orphans. Most
        // programs would ignore SIGTERM if they ran as process 1 themselves.
        draft.host.init = Some(true);
        command::apply(task, &name, &mut draft).map_err(InvalidTask::Command)?;
        resources::apply(task.resources, &mut draft.host);
        let sources =
            volumes::apply(task, docker, rules, &mut draft.host).map_err(InvalidTask::Volume)?;
        network::apply(task, docker, &mut draft).map_err(InvalidTask::Network)?;
        parameters::apply(&docker.parameters, &mut draft).map_err(InvalidTask::Parameter)?;
        if !rules.privileged {
            confine(&mut draft.host);
        }
        draft.body.host_config = Some(draft.host);
        let options = task.container.options.as_deref();
        Ok(Container {
            name,
            image,
            force_pull: docker.force_pull_image == Some(true),
            is_init_chosen: docker
                .parameters
                .iter()
                .any(|one| one.key.as_deref() == Some("init")),
            default_variables: options.map_or_else(Vec::new, |own| own.default_variables.clone()),
            body: draft.body,
            sources,
        })
    }
}

/// Drops the privileges that would let the container's root affect anything outside it.
fn confine(host: &mut HostConfig) {
    let dropped = host.cap_drop.get_or_insert_default();
    // Drop the capabilities for creating device files, sniffing network traffic, and setting file
    // capabilities.
    dropped.extend(["MKNOD", "NET_RAW", "SETFCAP"].map(String::from));
    if host.network_mode.as_deref() == Some("host") {
        // On the host's network, the task must not bind ports below 1024: clients trust whatever
        // listens on them.
        dropped.push(String::from("NET_BIND_SERVICE"));
    }
    // Parameters cannot set any other security option, so nothing is overwritten.
    host.security_opt = Some(vec![String::from("no-new-privileges")]);
}

/// The engine's name for a container. Tools around Mesos rely on this form.
pub(crate) fn name_of(container_id: &str) -> Result<String, String> {
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    match !container_id.is_empty() && container_id.chars().all(valid) {
        true => Ok(format!("mesos-{container_id}")),
        false => Err(format!(
            "invalid container id '{}'",
            container_id.escape_debug()
        )),
    }
}

fn labels(task: &Task<'_>) -> HashMap<String, String> {
    let labels = [
        (LABEL_CONTAINER, task.container_id),
        (LABEL_FRAMEWORK, task.framework_id),
        (LABEL_TASK, task.task_id),
    ];
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    labels.map(owned).into_iter().collect()
}

/// Omits the environment, which may contain passwords.
impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container")
            .field("name", &self.name)
            .field("image", &self.image)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
