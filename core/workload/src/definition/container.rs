//! Containers, their volumes and their networks.

use super::{ContainerOptions, Mount};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::ImageName;

/// The container of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// The program that runs the container.
    pub kind: ContainerKind,
    /// The name of a Docker image. [`ContainerKind::Docker`] requires one.
    pub image: Option<String>,
    /// Whether to query the registry even if the agent has the image.
    pub force_pull: bool,
    /// Whether the container is privileged. Only for [`ContainerKind::Docker`].
    pub privileged: bool,
    /// Options of `docker run`, without their dashes. Keys may repeat. Only for
    /// [`ContainerKind::Docker`].
    pub parameters: Vec<(String, String)>,
    /// What is mounted into the container.
    pub volumes: Vec<Volume>,
    /// How the program runs. Only for [`ContainerKind::Mesos`].
    #[serde(default)]
    pub options: ContainerOptions,
    /// The named volumes that are mounted into the container.
    #[serde(default)]
    pub mounts: Vec<Mount>,
}

impl Container {
    /// Makes the container start from the image with `digest`, whatever its tag means by now.
    pub fn pin(&mut self, digest: &str) {
        if let Some(name) = &mut self.image
            && ImageName::of(name).digest.is_none()
        {
            name.push('@');
            name.push_str(digest);
        }
        self.force_pull = false;
    }
}

/// The program that runs a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContainerKind {
    /// Docker Engine.
    #[default]
    Docker,
    /// The agent runs the container itself, without Docker Engine.
    Mesos,
}

/// Changes to the isolation of a container that the agent runs itself. The agent's flags must allow
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinuxInfo {
    /// The name of one of the agent's seccomp profiles.
    pub seccomp_profile: Option<String>,
    /// Whether seccomp filtering is disabled. Cannot be combined with a profile.
    pub unconfined: bool,
    /// Whether the container uses the agent's IPC namespace. `None` for the agent's default.
    pub shares_ipc: Option<bool>,
    /// The size of the container's own `/dev/shm`, in MiB.
    pub shm_mib: Option<u32>,
}

/// A directory or file that is mounted into a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// The path at which the task sees the volume. For a persistent volume, this is a single
    /// directory name in the sandbox.
    pub container_path: String,
    /// Whether the mount is read-only. Persistent volumes are always writable.
    pub read_only: bool,
    /// The storage that is mounted: a host path or a persistent volume.
    pub source: VolumeSource,
}

/// What a volume mounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeSource {
    /// A path of the host. A relative path starts in the sandbox.
    Host(String),
    /// Disk space that is reserved for one instance and outlives its tasks.
    Persistent(PersistentVolume),
}

/// The disk space of a persistent volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    /// The size in MiB, above 0. A [`DiskKind::Mount`] disk is used as a whole and may be larger.
    pub size_mib: u64,
    /// The kind of disk that the volume is created on.
    pub disk: DiskKind,
    /// The largest [`DiskKind::Mount`] disk that may be used, in MiB.
    pub size_max_mib: Option<u64>,
}

/// The kinds of disks that agents offer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskKind {
    /// The disk of the agent's work directory.
    #[default]
    Root,
    /// Another disk, which is shared with other volumes.
    Path,
    /// A separate disk that is dedicated to one volume.
    Mount,
}

/// The networks that a task joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Network {
    /// The host's own network.
    #[default]
    Host,
    /// A private network on the host. The container's ports are mapped to ports of the host.
    Bridge,
    /// Networks in which the task has an address of its own. Docker Engine supports only one.
    Named(Vec<NamedNetwork>),
    /// No network. Only for [`ContainerKind::Docker`].
    None,
}

impl Network {
    /// The cluster network. In a definition, it is the container network without a name.
    #[must_use]
    pub fn cluster() -> Network {
        Network::Named(alloc::vec![NamedNetwork::default()])
    }

    /// Whether this is the [cluster network](Self::cluster).
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        matches!(self, Network::Named(all) if matches!(&all[..], [only] if only.name.is_empty()))
    }

    /// No network, in a container that the agent runs itself.
    #[must_use]
    pub fn loopback() -> Network {
        Network::Named(alloc::vec![NamedNetwork {
            name: tepui_network::LOOPBACK_NAME.into(),
            labels: BTreeMap::new(),
        }])
    }

    /// How a launch tells the agent to attach a container to the cluster network.
    #[must_use]
    pub fn joining(join: &tepui_network::Join) -> Network {
        Network::Named(alloc::vec![NamedNetwork {
            name: tepui_network::JOIN_NAME.into(),
            labels: join.labels(),
        }])
    }
}

/// A network of CNI or of Docker Engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedNetwork {
    /// The name of the network, as it is configured on the agent's host.
    pub name: String,
    /// Labels that are passed to the network's plugin.
    pub labels: BTreeMap<String, String>,
}

impl Container {
    /// The persistent volumes with their paths, as [`crate::Needs::volumes`] lists them.
    #[must_use]
    pub fn persistent_volumes(&self) -> Vec<(String, PersistentVolume)> {
        let persistent = |volume: &Volume| match &volume.source {
            VolumeSource::Persistent(space) => Some((volume.container_path.clone(), *space)),
            VolumeSource::Host(_) => None,
        };
        self.volumes.iter().filter_map(persistent).collect()
    }
}
