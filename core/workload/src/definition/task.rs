//! The description of one task, and its translation to `TaskInfo`.

use super::{
    Container, Conventions, Fetch, HealthCheck, LinuxInfo, Mount, Network, Port, ResourceLimits,
    Secrets,
};
use crate::{Placement, messages};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{ExecutorId, TaskId};
use tepui_core::model::{CommandInfo, ExecutorInfo, Label, NamedVolume, TaskInfo};
use tepui_core::resources::Resources;
use tepui_mesos_v1::{protobuf, v1};

/// The longest argument that Linux passes to a program, and the longest `NAME=VALUE`. A line for
/// the shell is one argument.
pub const ARGUMENT_BYTES_MAX: usize = 128 * 1024 - 1;

/// Everything about one task except its id and its placement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TaskSpec {
    /// The display name. DNS names are built from it if there is no [`Self::discovery`].
    pub name: String,
    /// What runs, with its user and its complete environment. See [`command`].
    pub command: CommandInfo,
    /// The files to download into the task's sandbox.
    pub fetch: Vec<Fetch>,
    /// The container. `None` runs the command on the host's file system.
    pub container: Option<Container>,
    /// Linux isolation settings. Not supported for tasks that Docker Engine runs.
    pub linux: LinuxInfo,
    /// Whether the command has a terminal. Only for a task that Docker Engine does not run.
    pub tty: bool,
    /// The networks that the task joins.
    pub network: Network,
    /// The task's ports. The placement must have been made for [`Port::needed`] of these.
    pub ports: Vec<Port>,
    /// A check that the agent runs.
    pub health_check: Option<HealthCheck>,
    /// Publishes the task's name and ports for DNS and load balancers.
    pub discovery: Option<Discovery>,
    /// Labels for operators and tools.
    pub labels: Vec<Label>,
    /// The time between SIGTERM and SIGKILL; the agent's default if absent.
    pub kill_grace: Option<Duration>,
    /// The agent kills the command after it has run for this long. Custom executors may ignore it.
    pub time_limit: Option<Duration>,
    /// If this is set, the command, the files and the container are those of a custom executor
    /// with this id, which receives the task.
    pub executor: Option<ExecutorId>,
    /// Opaque data for a custom executor.
    pub data: Vec<u8>,
    /// The task's secrets. Their variables override those of the command. Secret files require a
    /// container.
    pub secrets: Secrets,
    /// A check whose result is only reported. Its grace period and its failure limit are ignored.
    #[serde(default)]
    pub check: Option<HealthCheck>,
    /// How much the task may use beyond its resources.
    #[serde(default)]
    pub limits: ResourceLimits,
    /// How the image starts and stops.
    #[serde(default, rename = "defaults")]
    pub conventions: Conventions,
    /// The names of the command's variables that yield to an image's variable of the same name.
    #[serde(default)]
    pub default_variables: Vec<String>,
    /// The volume of each of [`Self::mounts`], in the same order. The master refuses a task with a
    /// mount that has none. See [`Self::resolve_mounts`].
    #[serde(default)]
    pub mounted: Vec<NamedVolume>,
}

/// A task's information for service discovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discovery {
    /// For an app, its path in reverse with dots: `/shop/web` is `web.shop`.
    pub name: String,
}

/// Builds the command from a shell line or a list of arguments. With an image, the arguments go to
/// its entry point. With neither a line nor arguments, the image's own command runs.
#[must_use]
pub fn command(line: Option<&str>, arguments: &[String], has_image: bool) -> CommandInfo {
    if let Some(line) = line {
        return CommandInfo::shell(line);
    }
    let program = if has_image { None } else { arguments.first() };
    CommandInfo {
        value: program.cloned().unwrap_or_default(),
        arguments: arguments.to_vec(),
        ..CommandInfo::default()
    }
}

impl TaskSpec {
    /// Attaches the task to the cluster network, as [`Network::joining`] describes it. The agent's
    /// own runtime then runs the container, because Docker Engine cannot join that network.
    pub fn join_cluster_network(&mut self, network: Network) {
        self.network = network;
        if let Some(container) = &mut self.container {
            container.kind = super::ContainerKind::Mesos;
        }
    }

    /// The named volumes that the task mounts, as its definition gives them.
    #[must_use]
    pub fn mounts(&self) -> &[Mount] {
        self.container.as_ref().map_or(&[], |own| &own.mounts)
    }

    /// Looks up the volume of each mount. Returns false if `find` has none for one of them.
    pub fn resolve_mounts(&mut self, find: &dyn Fn(&Mount) -> Option<NamedVolume>) -> bool {
        self.mounted = self.mounts().iter().map_while(find).collect();
        self.mounted.len() == self.mounts().len()
    }

    /// Whether the task has an image, which gets what Docker would give it.
    #[must_use]
    pub fn follows_docker(&self) -> bool {
        let has_image = self.container.iter().any(|own| own.image.is_some());
        has_image && self.conventions == Conventions::Docker
    }

    /// Returns whether the scheduler is to set `HOST` to the agent's name. Images have their own
    /// meaning for it, so the user's value wins there, and then the image's.
    pub fn make_room_for_host(&mut self) -> bool {
        const NAME: &str = "HOST";
        if !self.follows_docker() {
            return true;
        }
        let mut variables = self.command.environment.iter();
        if variables.any(|(name, _)| name == NAME) || self.secrets.variables.contains_key(NAME) {
            return false;
        }
        self.default_variables.push(String::from(NAME));
        true
    }

    /// Builds the `TaskInfo` that is sent to the master to launch this task at `placement`.
    #[must_use]
    pub fn into_task(self, task_id: TaskId, placement: &Placement) -> Arc<TaskInfo> {
        self.into_adjusted(task_id, placement, |_| {})
    }

    pub(super) fn into_adjusted(
        mut self,
        task_id: TaskId,
        placement: &Placement,
        adjust: impl FnOnce(&mut v1::TaskInfo),
    ) -> Arc<TaskInfo> {
        let secret = &self.secrets.variables;
        self.command
            .environment
            .retain(|(name, _)| !secret.contains_key(name));
        let mut message = messages::task(&self, &task_id, placement);
        adjust(&mut message);
        let executor = self.executor.as_ref().zip(message.executor.as_deref()).map(
            |(executor_id, message)| {
                Arc::new(ExecutorInfo {
                    executor_id: executor_id.clone(),
                    framework_id: placement.framework_id.clone(),
                    command: self.command.clone(),
                    resources: Resources::EMPTY,
                    name: String::new(),
                    data: Arc::default(),
                    shutdown_grace: None,
                    verbatim: protobuf::encode(message).into(),
                })
            },
        );
        let mounts = messages::references(&self);
        Arc::new(TaskInfo {
            task_id,
            name: self.name,
            agent_id: placement.agent.id.clone(),
            resources: placement.resources.clone(),
            command: executor.is_none().then_some(self.command),
            executor,
            data: Arc::from(self.data),
            labels: self.labels,
            kill_grace: self.kill_grace,
            verbatim: protobuf::encode(&message).into(),
            mounts,
        })
    }
}
