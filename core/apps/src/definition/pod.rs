//! Pods: apps whose instances consist of several containers.

use super::{App, HealthCheck};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::resources::Scalar;
use tepui_workload::{
    Container, ContainerKind, ContainerOptions, Fetch, LinuxInfo, ResourceLimits, SharedDirectory,
    TaskAmounts, Volume, VolumeSource,
};

/// The settings that a pod has in addition to those of its [`App`].
///
/// The app's `ports` and `health_checks` list those of all containers, in container order. The
/// app's `container` holds the pod's persistent volumes under their names. The app's `user`, `env`,
/// `labels` and `secrets` apply to all containers. The scheduler sets the app's resources to the
/// totals of the pod.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pod {
    /// The pod's containers; at least one.
    pub containers: Vec<PodContainer>,
    /// What the containers can mount.
    pub volumes: Vec<PodVolume>,
    /// The executor's resources, in addition to those of the containers. Masters require at least
    /// [`Pod::EXECUTOR_MIN`].
    pub executor: TaskAmounts,
    /// Whether limits hold only for the sum of all containers (`legacySharedCgroups`).
    pub shares_limits: bool,
}

/// One container of a pod. Fields that [`App`] also has mean the same here.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of an app")]
pub struct PodContainer {
    /// The name, of lower-case letters, digits and hyphens.
    pub name: String,
    pub cmd: Option<String>,
    pub args: Vec<String>,
    /// Whether the first of `args` runs in place of the image's entry point.
    pub overrides_entry_point: bool,
    pub image: Option<String>,
    pub force_pull: bool,
    /// The alias of the secret with the login for the image.
    pub pull_config: Option<String>,
    pub user: Option<String>,
    pub env: BTreeMap<String, String>,
    /// The alias of the secret for each variable.
    pub secret_variables: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub amounts: TaskAmounts,
    pub limits: ResourceLimits,
    /// How many of the app's ports belong to this container.
    pub port_count: usize,
    /// Whether one of the app's health checks belongs to this container.
    pub has_health_check: bool,
    /// The container's check. Its port index refers to the ports of the whole app, as in health
    /// checks.
    pub check: Option<HealthCheck>,
    pub mounts: Vec<PodMount>,
    pub fetch: Vec<Fetch>,
    pub kill_grace: Option<Duration>,
    pub linux: LinuxInfo,
    pub tty: bool,
    #[serde(default)]
    pub options: ContainerOptions,
}

/// A volume of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodVolume {
    /// The name, of lower-case letters, digits and hyphens.
    pub name: String,
    /// What is mounted.
    pub source: PodVolumeSource,
}

/// What a volume of a pod contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PodVolumeSource {
    /// A directory that is empty when an instance starts.
    Ephemeral,
    /// The file or directory at this absolute path on the host.
    Host(String),
    /// The secret with this alias, as a file.
    Secret(String),
    /// The app's persistent volume with the same name.
    Persistent,
}

/// A mount of one of the pod's volumes in one of its containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodMount {
    /// The name of a [`PodVolume`].
    pub volume: String,
    /// The mount point. A relative path starts in the container's sandbox.
    pub path: String,
    /// Whether this mount is read-only. Other containers may still write to the volume.
    pub read_only: bool,
}

impl PodContainer {
    /// A container with the resources of a new [`App`]. It needs a command or an image.
    #[must_use]
    pub fn new(name: &str) -> PodContainer {
        PodContainer {
            name: name.into(),
            amounts: TaskAmounts {
                cpus: Scalar::from_units(1),
                mem: Scalar::from_units(128),
                ..TaskAmounts::default()
            },
            ..PodContainer::default()
        }
    }
}

impl Pod {
    /// The minimum CPUs, memory and disk of the executor, in thousandths.
    pub const EXECUTOR_MIN: [i64; 3] = [10, 32_000, 1];

    /// A pod with Marathon's defaults.
    #[must_use]
    pub fn new(containers: Vec<PodContainer>) -> Pod {
        Pod {
            containers,
            volumes: Vec::new(),
            executor: TaskAmounts {
                cpus: Scalar::from_milli(100).unwrap_or_default(),
                mem: Scalar::from_units(32),
                disk: Scalar::from_units(10),
                gpus: 0,
            },
            shares_limits: false,
        }
    }

    /// What the containers and the executor of one instance need together. These totals become the
    /// resources of the pod's app, so that an offer must fit the whole instance. The sums saturate
    /// instead of overflowing.
    #[must_use]
    pub fn total_amounts(&self) -> TaskAmounts {
        let all = || {
            let containers = self.containers.iter().map(|own| &own.amounts);
            containers.chain([&self.executor])
        };
        let sum = |amount: fn(&TaskAmounts) -> Scalar| {
            let milli = all().map(|own| amount(own).milli());
            Scalar::from_milli(milli.fold(0, i64::saturating_add)).unwrap_or(Scalar::MAX)
        };
        TaskAmounts {
            cpus: sum(|own| own.cpus),
            mem: sum(|own| own.mem),
            disk: sum(|own| own.disk),
            gpus: all().map(|own| own.gpus).fold(0, u32::saturating_add),
        }
    }

    /// The indices of a container's ports among those of the app.
    #[must_use]
    pub fn ports_of(&self, index: usize) -> core::ops::Range<usize> {
        let before = self.containers[..index].iter();
        let start = before.map(|container| container.port_count).sum();
        start..start + self.containers[index].port_count
    }

    /// The index of a container's health check among those of the app. The app lists the health
    /// checks of all containers in their order, and a task lists its results in the same way.
    /// Returns `None` if the container `index` has no health check.
    #[must_use]
    pub fn health_check_of(&self, index: usize) -> Option<usize> {
        let before = self.containers[..index].iter();
        let count = before
            .filter(|container| container.has_health_check)
            .count();
        if self.containers[index].has_health_check {
            Some(count)
        } else {
            None
        }
    }

    /// Returns each mount of a container with the source of its volume. Mounts of undefined volumes
    /// are skipped.
    fn mounts_of(&self, index: usize) -> impl Iterator<Item = (&PodMount, &PodVolumeSource)> {
        self.containers[index].mounts.iter().filter_map(|mount| {
            let volume = self
                .volumes
                .iter()
                .find(|volume| volume.name == mount.volume)?;
            Some((mount, &volume.source))
        })
    }

    /// Returns the directories in the executor's sandbox that a container mounts: its ephemeral and
    /// persistent volumes. They are passed to the agent at the launch, so that the containers of
    /// one instance can share files. Host and secret volumes are mounted separately.
    pub(crate) fn directories_of(&self, index: usize) -> Vec<SharedDirectory> {
        let directory = |(mount, source): (&PodMount, &PodVolumeSource)| {
            let name = match source {
                // Volume names cannot contain a dot, so this never collides with a persistent
                // volume.
                PodVolumeSource::Ephemeral => format!("volume.{}", mount.volume),
                PodVolumeSource::Persistent => mount.volume.clone(),
                PodVolumeSource::Host(_) | PodVolumeSource::Secret(_) => return None,
            };
            Some(SharedDirectory {
                name,
                container_path: mount.path.clone(),
                read_only: mount.read_only,
            })
        };
        self.mounts_of(index).filter_map(directory).collect()
    }
}

impl App {
    /// The names of the secrets that tasks receive, with those of all containers of a pod. The
    /// scheduler uses them to wait for missing secrets before a launch, and to notice when a value
    /// changes. A definition refers to a secret by an *alias*, which is resolved here.
    #[must_use]
    pub fn secret_names(&self) -> BTreeSet<&str> {
        let mut names = self.secrets.names();
        let Some(pod) = &self.pod else { return names };
        for (index, own) in pod.containers.iter().enumerate() {
            let files = pod.mounts_of(index).filter_map(|(_, source)| match source {
                PodVolumeSource::Secret(alias) => Some(alias),
                _ => None,
            });
            let aliases = files
                .chain(own.secret_variables.values())
                .chain(&own.pull_config);
            names.extend(aliases.filter_map(|alias| self.secrets.name_of(alias)));
        }
        names
    }

    /// Normalises the containers of a pod, and sets the app's resources to the pod's totals.
    /// Equivalent pods then compare as equal, and the scheduler can place an instance like the task
    /// of an ordinary app. Does nothing for an ordinary app.
    pub(super) fn normalise_pod(&mut self) {
        let Some(pod) = &mut self.pod else { return };
        for own in &mut pod.containers {
            own.user.take_if(|user| user.is_empty());
            if let Some(check) = &mut own.check {
                check.normalise(self.ports.len());
            }
        }
        let total = pod.total_amounts();
        self.cpus = total.cpus;
        self.mem = total.mem;
        self.disk = total.disk;
        self.gpus = total.gpus;
    }

    /// Converts one container of this app's `pod` to a standalone app, so that it can be validated
    /// and launched by the same code. The result omits [`Pod::directories_of`].
    pub(crate) fn member(&self, pod: &Pod, index: usize) -> App {
        let own = &pod.containers[index];
        let ports = pod.ports_of(index);
        let own_check = |check: &HealthCheck| HealthCheck {
            // Make the index relative to this container. The port of an earlier container wraps
            // around to an invalid index, which validation rejects.
            port_index: check
                .port_index
                .map(|port| port.wrapping_sub(ports.start as u32)),
            ..check.clone()
        };
        let health = pod
            .health_check_of(index)
            .and_then(|index| self.health_checks.get(index));
        // The container's own variables and secrets override those of the pod.
        let mut env = self.env.clone();
        let mut secrets = self.secrets.clone();
        secrets
            .variables
            .retain(|name, _| !own.env.contains_key(name));
        secrets.variables.extend(own.secret_variables.clone());
        secrets.pull_config.clone_from(&own.pull_config);
        env.extend(own.env.clone());
        let mut volumes = Vec::new();
        for (mount, source) in pod.mounts_of(index) {
            match source {
                PodVolumeSource::Host(path) => volumes.push(Volume {
                    container_path: mount.path.clone(),
                    read_only: mount.read_only,
                    source: VolumeSource::Host(path.clone()),
                }),
                PodVolumeSource::Secret(alias) => {
                    secrets.files.push((mount.path.clone(), alias.clone()));
                }
                // Skip these volumes: they are directories that belong to the pod's executor, and
                // the caller mounts them.
                PodVolumeSource::Ephemeral | PodVolumeSource::Persistent => {}
            }
        }
        App {
            cmd: own.cmd.clone(),
            args: own.args.clone(),
            user: own.user.clone().or_else(|| self.user.clone()),
            env,
            cpus: own.amounts.cpus,
            mem: own.amounts.mem,
            disk: own.amounts.disk,
            gpus: own.amounts.gpus,
            container: Some(Container {
                kind: ContainerKind::Mesos,
                image: own.image.clone(),
                force_pull: own.force_pull,
                volumes,
                options: ContainerOptions {
                    // The volumes belong to the whole pod.
                    enforces_volume_size: (self.container.iter())
                        .any(|whole| whole.options.enforces_volume_size),
                    ..own.options.clone()
                },
                ..Container::default()
            }),
            network: self.network.clone(),
            ports: self.ports.get(ports.clone()).unwrap_or_default().to_vec(),
            fetch: own.fetch.clone(),
            health_checks: health.map(own_check).into_iter().collect(),
            labels: self
                .labels
                .clone()
                .into_iter()
                .chain(own.labels.clone())
                .collect(),
            kill_grace: own.kill_grace,
            linux: own.linux.clone(),
            tty: own.tty,
            secrets,
            check: own.check.as_ref().map(own_check),
            limits: own.limits,
            pins: self.pins.clone(),
            ..App::new(self.id.clone())
        }
    }
}
