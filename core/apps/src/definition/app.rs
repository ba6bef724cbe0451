//! The definition of an app.

use super::{
    Autoscale, Backoff, BackupPolicy, HealthCheck, KillSelection, Lifecycle, Naming, PathId, Pod,
    ReadinessCheck, Rollout, Routing, UnreachableStrategy, UpgradeStrategy,
};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{
    Constraint, Container, Conventions, DiskKind, Fetch, LinuxInfo, Network, PersistentVolume,
    Port, Protocol, ResourceLimits, Secrets, VolumeSource,
};

/// If an app has this label with the value `true`, its new task starts only after its previous task
/// has stopped.
pub const SINGLE_INSTANCE_LABEL: &str = "MARATHON_SINGLE_INSTANCE_APP";

/// With the value `true`, the app is restarted when one of its secrets gets a new value.
pub const SECRET_RESTART_LABEL: &str = "TEPUI_RESTART_ON_SECRET_CHANGE";

/// The maximum length of a label's name or value in a task's environment. Longer labels are left
/// out, as in Marathon.
pub(crate) const LABEL_BYTES_MAX: usize = 512;

/// An app. Changing any field from `id` to `every_agent` replaces its tasks, and so does changing
/// `linux`, `tty`, `secrets`, `check`, `limits`, `has_group_role`, `pod`, `naming`,
/// `conventions` or `pins`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct App {
    /// The id.
    pub id: PathId,
    /// The command line that the app's tasks run with `/bin/sh -c`.
    pub cmd: Option<String>,
    /// A program and its arguments, or the arguments of the image's entry point. Cannot be combined
    /// with `cmd`.
    pub args: Vec<String>,
    /// The user that runs the tasks; the framework's if missing.
    pub user: Option<String>,
    /// Environment variables. They override those that the scheduler sets.
    pub env: BTreeMap<String, String>,
    /// The CPUs of each task; at least 0.001.
    pub cpus: Scalar,
    /// The memory of each task, in MiB.
    pub mem: Scalar,
    /// The disk space of each sandbox, in MiB.
    pub disk: Scalar,
    /// The number of GPUs that each task requests.
    pub gpus: u32,
    /// The path of a custom executor; empty or `//cmd` for the agent's own.
    pub executor: String,
    /// The container, with its volumes.
    pub container: Option<Container>,
    /// The networks that the tasks join.
    pub network: Network,
    /// The app's ports. On the host's network these are the `portDefinitions`, and only
    /// `service_port` (their `port`), `protocol`, `name` and `labels` are used. On other networks
    /// they are the `portMappings`. The scheduler replaces a `service_port` of 0.
    pub ports: Vec<Port>,
    /// Whether the service ports are also the host ports, on the host's network.
    pub require_ports: bool,
    /// Files to download into the sandbox.
    pub fetch: Vec<Fetch>,
    /// Placement constraints. An agent must satisfy all of them.
    pub constraints: Vec<Constraint>,
    /// Only resources of these roles are used. Empty for the scheduler's default.
    pub accepted_roles: Vec<Role>,
    /// The health checks. A task is healthy if all of them pass.
    pub health_checks: Vec<HealthCheck>,
    /// Runs one task on every agent that satisfies the constraints, unless `instances` is 0.
    pub every_agent: bool,
    /// The wanted number of tasks.
    pub instances: u32,
    /// If given, it must be the scheduler's role or the name of the app's top-level group.
    pub role: Option<Role>,
    /// The readiness checks; at most one.
    pub readiness_checks: Vec<ReadinessCheck>,
    /// Apps and groups that are deployed first.
    pub dependencies: Vec<PathId>,
    /// Labels for load balancers and other tools. A task keeps the labels that it was launched
    /// with.
    pub labels: BTreeMap<String, String>,
    /// The delay after failures.
    pub backoff: Backoff,
    /// The limits on the number of tasks during a rolling update. If an app with persistent volumes
    /// specifies none, the code that builds the app should use [`UpgradeStrategy::RESIDENT`].
    pub upgrade: UpgradeStrategy,
    /// Which tasks are killed first.
    pub kill_selection: KillSelection,
    /// What happens to unreachable tasks. Must be [`UnreachableStrategy::Disabled`] with persistent
    /// volumes.
    pub unreachable: UnreachableStrategy,
    /// The time between SIGTERM and SIGKILL; the agent's default if missing.
    pub kill_grace: Option<Duration>,
    /// Linux isolation settings. Not supported in Docker Engine containers.
    #[serde(default)]
    pub linux: LinuxInfo,
    /// Whether the command has a terminal. Not supported in Docker Engine containers.
    #[serde(default)]
    pub tty: bool,
    /// The secrets that tasks receive. Tasks are launched only while all of them exist.
    #[serde(default)]
    pub secrets: Secrets,
    /// The deadline and the canary settings for this app's deployments.
    #[serde(default)]
    pub rollout: Rollout,
    /// The autoscaling rules. If set, `instances` is only the initial number, or 0 for a suspended
    /// app.
    #[serde(default)]
    pub autoscale: Option<Autoscale>,
    /// A check that the agent runs. Its result is only reported in [`crate::Task::check`], and has
    /// no other effect.
    #[serde(default)]
    pub check: Option<HealthCheck>,
    /// How much a task may use beyond `cpus` and `mem`.
    #[serde(default)]
    pub limits: ResourceLimits,
    /// Constraints on the disks of new persistent volumes, each with the path of its volume.
    #[serde(default)]
    pub disk_constraints: Vec<(String, Constraint)>,
    /// Whether `role` is that of the top-level group. The scheduler sets it.
    #[serde(default)]
    pub has_group_role: bool,
    /// Set if each instance consists of several containers.
    #[serde(default)]
    pub pod: Option<Box<Pod>>,
    /// What the app publishes, and who may connect to it.
    #[serde(default)]
    pub routing: Routing,
    /// The schedule on which the volumes are copied to another host.
    #[serde(default)]
    pub backup: Option<BackupPolicy>,
    /// The app's aliases, and whether its instances have an identity.
    #[serde(default)]
    pub naming: Naming,
    /// Whether the app is a step, and what it waits for.
    #[serde(default)]
    pub lifecycle: Lifecycle,
    /// How the image starts and stops. `None` keeps the choice of the app that this one replaces,
    /// and otherwise means Docker's conventions.
    #[serde(default)]
    pub conventions: Option<Conventions>,
    /// For the name of each image, the digest that its tasks run. The scheduler sets it.
    #[serde(default)]
    pub pins: BTreeMap<String, String>,
}

impl App {
    /// Returns each non-zero service port, and whether it is UDP only. Two apps conflict if they
    /// have the same pair.
    pub fn listened_ports(&self) -> impl Iterator<Item = (u16, bool)> {
        let chosen = self.ports.iter().filter(|port| port.service_port != 0);
        chosen.map(|port| (port.service_port, port.protocol == Protocol::Udp))
    }

    /// Whether any of the app's mapped ports admits only the cluster's hosts.
    pub(crate) fn has_internal_port(&self) -> bool {
        self.ports.iter().any(|port| port.is_internal)
    }

    /// Whether both are the same app, or the two apps of a blue-green deployment.
    #[must_use]
    pub fn may_share_ports_with(&self, other: &App) -> bool {
        let own = self.labels.get("HAPROXY_DEPLOYMENT_GROUP");
        let theirs = other.labels.get("HAPROXY_DEPLOYMENT_GROUP");
        self.id == other.id || (own.is_some() && own == theirs)
    }

    /// An app with Marathon's defaults. It is invalid until it has a command or an image.
    #[must_use]
    pub fn new(id: PathId) -> App {
        App {
            id,
            cmd: None,
            args: Vec::new(),
            user: None,
            env: BTreeMap::new(),
            cpus: Scalar::from_units(1),
            mem: Scalar::from_units(128),
            disk: Scalar::from_units(0),
            gpus: 0,
            executor: String::new(),
            container: None,
            network: Network::Host,
            ports: vec![Port::default()],
            require_ports: false,
            fetch: Vec::new(),
            constraints: Vec::new(),
            accepted_roles: Vec::new(),
            health_checks: Vec::new(),
            every_agent: false,
            instances: 1,
            role: None,
            readiness_checks: Vec::new(),
            dependencies: Vec::new(),
            labels: BTreeMap::new(),
            backoff: Backoff::DEFAULT,
            upgrade: UpgradeStrategy::DEFAULT,
            kill_selection: KillSelection::default(),
            unreachable: UnreachableStrategy::DEFAULT,
            kill_grace: None,
            linux: LinuxInfo::default(),
            tty: false,
            secrets: Secrets::default(),
            rollout: Rollout::default(),
            autoscale: None,
            check: None,
            limits: ResourceLimits::default(),
            disk_constraints: Vec::new(),
            has_group_role: false,
            pod: None,
            routing: Routing::default(),
            backup: None,
            naming: Naming::default(),
            lifecycle: Lifecycle::default(),
            conventions: None,
            pins: BTreeMap::new(),
        }
    }

    /// For each of the app's ports, in order, the number of its service port.
    pub fn service_ports(&self) -> impl Iterator<Item = u16> + use<'_> {
        self.ports.iter().map(|port| port.service_port)
    }

    pub(crate) fn set_service_ports(&mut self, numbers: &[u16]) {
        for (port, number) in self.ports.iter_mut().zip(numbers) {
            port.service_port = *number;
        }
    }

    /// Whether the app has persistent volumes of its own.
    #[must_use]
    pub fn is_resident(&self) -> bool {
        let mut volumes = self.container.iter().flat_map(|own| &own.volumes);
        volumes.any(|volume| matches!(volume.source, VolumeSource::Persistent(_)))
    }

    /// The persistent volumes of each instance, with their paths.
    #[must_use]
    pub fn persistent_volumes(&self) -> Vec<(String, PersistentVolume)> {
        let container = self.container.as_ref();
        container.map_or_else(Vec::new, Container::persistent_volumes)
    }

    /// Whether this app can run on the persistent volumes of `other`: it defines the same volumes
    /// in the same order, and possibly further ones after them. A pod cannot have further ones. The
    /// sizes of volumes on the root disk are ignored, because those can grow. Validation uses this
    /// to reject a change of an app's volumes, and the scheduler to decide whether the volumes of a
    /// removed app can be attached to this one.
    pub(crate) fn can_use_volumes_of(&self, other: &App) -> bool {
        let outline = |app: &App| {
            let mut volumes = app.persistent_volumes();
            let growing = volumes.iter_mut().filter(|(_, v)| v.disk == DiskKind::Root);
            growing.for_each(|(_, space)| space.size_mib = 0);
            volumes
        };
        match self.pod {
            Some(_) => outline(self) == outline(other),
            None => outline(self).starts_with(&outline(other)),
        }
    }

    /// The maximum number of instances that this definition allows, including autoscaling.
    #[must_use]
    pub fn most_instances(&self) -> u32 {
        match self.autoscale {
            Some(rules) if self.instances > 0 => rules.max,
            _ => self.instances,
        }
    }

    /// Whether the app has the [`SINGLE_INSTANCE_LABEL`].
    #[must_use]
    pub fn is_single_instance(&self) -> bool {
        let label = self.labels.get(SINGLE_INSTANCE_LABEL);
        label.is_some_and(|value| value == "true")
    }

    /// The name of the container's image.
    #[must_use]
    pub fn image(&self) -> Option<&str> {
        self.container.as_ref()?.image.as_deref()
    }

    /// The role to which tasks are allocated, if that is not the scheduler's. It is the role of the
    /// app's top-level group. With `None`, callers use the scheduler's own role.
    #[must_use]
    pub fn group_role(&self) -> Option<&Role> {
        if self.has_group_role {
            self.role.as_ref()
        } else {
            None
        }
    }

    /// Returns the path of the app's custom executor, or `None` if the app uses the default command
    /// executor.
    pub(crate) fn custom_executor(&self) -> Option<&str> {
        match self.executor.as_str() {
            "" | "//cmd" => None,
            path => Some(path),
        }
    }

    /// Converts equivalent definitions to one canonical form, so that they compare as equal.
    /// Submitting an unchanged app in another spelling then causes no restart.
    pub fn normalise(&mut self) {
        // Treat empty strings as missing values, because web forms send them for fields that were
        // not filled in.
        self.user.take_if(|user| user.is_empty());
        for port in &mut self.ports {
            port.name.take_if(|name| name.is_empty());
            match self.network {
                // A pod's endpoint specifies its own host port.
                Network::Host if self.pod.is_some() => {
                    port.container_port = 0;
                    port.host_port = port.host_port.or(Some(0));
                }
                Network::Host => {
                    port.container_port = 0;
                    port.host_port = Some(0);
                }
                Network::Bridge => port.host_port = port.host_port.or(Some(0)),
                Network::Named(_) | Network::None => {}
            }
        }
        for check in self.health_checks.iter_mut().chain(&mut self.check) {
            check.normalise(self.ports.len());
        }
        for mount in self.container.iter_mut().flat_map(|own| &mut own.mounts) {
            mount.is_concurrent &= !mount.read_only;
        }
        self.normalise_pod();
        self.routing.normalise();
        self.dependencies.sort();
        self.dependencies.dedup();
        self.accepted_roles.sort();
        self.accepted_roles.dedup();
    }

    /// Whether `other` is this app, apart from its number of instances.
    #[must_use]
    pub fn differs_only_in_instances(&self, other: &App) -> bool {
        let scaled = App {
            instances: other.instances,
            ..self.clone()
        };
        scaled == *other
    }

    /// Whether both definitions launch equivalent tasks, so that changing from one to the other
    /// needs no restart.
    #[must_use]
    pub fn same_tasks(&self, other: &App) -> bool {
        // No `..` here, so that adding a field forces a decision on whether changing it replaces
        // tasks.
        let App {
            id,
            cmd,
            args,
            user,
            env,
            cpus,
            mem,
            disk,
            gpus,
            executor: _,
            container,
            network,
            ports: _,
            require_ports: _,
            fetch,
            constraints,
            accepted_roles,
            health_checks,
            every_agent,
            instances: _,
            role: _,
            readiness_checks: _,
            dependencies: _,
            labels: _,
            backoff: _,
            upgrade: _,
            kill_selection: _,
            unreachable: _,
            kill_grace: _,
            linux,
            tty,
            secrets,
            rollout: _,
            autoscale: _,
            check,
            limits,
            disk_constraints: _,
            has_group_role,
            pod,
            routing: _,
            backup: _,
            naming,
            lifecycle,
            conventions,
            pins,
        } = other;
        (id, cmd, args, user, env) == (&self.id, &self.cmd, &self.args, &self.user, &self.env)
            && (*cpus, *mem, *disk, *gpus) == (self.cpus, self.mem, self.disk, self.gpus)
            && (container, network, fetch) == (&self.container, &self.network, &self.fetch)
            && (accepted_roles, *every_agent) == (&self.accepted_roles, self.every_agent)
            && (linux, *tty, secrets) == (&self.linux, self.tty, &self.secrets)
            && (check, limits, pod) == (&self.check, &self.limits, &self.pod)
            && (*has_group_role, naming) == (self.has_group_role, &self.naming)
            && lifecycle.restart == self.lifecycle.restart
            && (*conventions, pins) == (self.conventions, &self.pins)
            && same_members(constraints, &self.constraints)
            && *health_checks == self.health_checks
            && other.custom_executor() == self.custom_executor()
            && self.same_ports(other)
    }

    /// Whether tasks of both apps get the same ports. Service ports matter only on the host's
    /// network, where tasks see them in variables such as `PORT_8080`. If not, a change from one
    /// app to the other must replace the running tasks.
    fn same_ports(&self, other: &App) -> bool {
        if self.network == Network::Host {
            return self.ports == other.ports && self.require_ports == other.require_ports;
        }
        let visible = |port: &Port| Port {
            service_port: 0,
            ..port.clone()
        };
        let own = self.ports.iter().map(visible);
        own.eq(other.ports.iter().map(visible))
    }
}

fn same_members<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one.iter().all(|item| other.contains(item)) && other.iter().all(|item| one.contains(item))
}
