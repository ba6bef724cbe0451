//! Named volumes, which belong to a group, and the mounts by which apps use them.
//!
//! The catalog stores a named volume as an [`App`] with one persistent volume that never has a
//! task. Its id is in a namespace of its own: the volume `/shop/data` is `/shop/versions/data`.

use super::{App, BackupPolicy, PathError, PathId, Ratio, UnreachableStrategy};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::resources::{Role, Scalar};
use tepui_workload::{
    Container, ContainerKind, Mount, Network, PersistentVolume, Port, Volume, VolumeSource,
};

/// No release accepts a group with this name, so no app has the id of a volume. Earlier releases
/// still parse such ids, as they must for the keys of reservations and for backups.
const NAMESPACE: &str = "versions";

/// The space that a named volume without a size reserves, in MiB. A size must be larger.
pub const UNSIZED_MIB: u64 = 1;

/// The path in a named volume's resource, by which agents recognize it. No task sees it.
pub(crate) const RESOURCE_PATH: &str = "named-volume";

/// A named volume, as its group defines it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupVolume {
    /// The name within the group, such as `data`.
    pub name: String,
    /// The space that is reserved, in MiB. It can only grow. Without it, [`UNSIZED_MIB`] are
    /// reserved, and only the disk limits the data.
    pub size_mib: Option<u64>,
    /// The schedule on which the volume is copied to another host.
    pub backup: Option<VolumeBackup>,
}

/// The `backup` setting of a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeBackup {
    /// The schedule and the command.
    pub policy: BackupPolicy,
    /// The app in whose task the command runs. Given exactly if there is a command.
    pub app: Option<PathId>,
}

/// What a task may do with a volume, in ascending order of strength.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Access {
    /// The task only reads.
    Read,
    /// The task writes, possibly beside other tasks with this access.
    Concurrent,
    /// The task is the only one of any app that writes.
    Exclusive,
}

impl Access {
    /// The access that a mount gives.
    #[must_use]
    pub fn of(mount: &Mount) -> Access {
        if mount.read_only {
            Access::Read
        } else if mount.is_concurrent {
            Access::Concurrent
        } else {
            Access::Exclusive
        }
    }

    /// Whether two tasks with these accesses to one volume must not run at the same time.
    #[must_use]
    pub fn conflicts_with(self, other: Access) -> bool {
        self.min(other) != Access::Read && self.max(other) == Access::Exclusive
    }
}

impl PathId {
    /// The id of the volume `name` of this group.
    ///
    /// # Errors
    /// If `name` is not one part of a path, or the id is too long.
    pub fn named_volume(&self, name: &str) -> Result<PathId, PathError> {
        if matches!(name, "" | "." | "..") || name.contains('/') {
            return Err(PathError::Segment);
        }
        let group = self.as_str().trim_end_matches('/');
        PathId::resolve(group, [NAMESPACE, name].into_iter())
    }

    /// The id of the volume with a full name such as `/shop/data`.
    #[must_use]
    pub fn of_volume_name(name: &str) -> Option<PathId> {
        let (group, name) = name.rsplit_once('/')?;
        PathId::parse(group).ok()?.named_volume(name).ok()
    }

    /// Whether this is the id of a named volume.
    #[must_use]
    pub fn is_named_volume(&self) -> bool {
        let mut parts = self.as_str().as_bytes().rsplit(|byte| *byte == b'/');
        parts.nth(1) == Some(NAMESPACE.as_bytes())
    }

    /// Whether `text` is or starts with the id of a named volume, or is a key of its reservations.
    pub(crate) fn is_about_named_volume(text: &str) -> bool {
        text.rsplit(['/', '_']).nth(1) == Some(NAMESPACE)
    }

    /// The group that has this app or named volume as a member. `None` for the root.
    #[must_use]
    pub fn group(&self) -> Option<PathId> {
        let parent = self.parent()?;
        if self.is_named_volume() {
            parent.parent()
        } else {
            Some(parent)
        }
    }

    /// What users type for this id: the full name of a named volume, and otherwise the id itself.
    #[must_use]
    pub fn shown(&self) -> String {
        let mut parts = self.as_str().rsplitn(3, '/');
        match (parts.next(), parts.next(), parts.next()) {
            (Some(name), Some(NAMESPACE), Some(group)) => format!("{group}/{name}"),
            _ => self.as_str().into(),
        }
    }

    /// The top-level group, whose apps and volumes share the limits for backups.
    pub(crate) fn team(&self) -> tepui_network::Zone {
        tepui_network::Zone::of_app(&self.shown())
    }
}

impl GroupVolume {
    /// The definition of the volume that the catalog stores as `app`.
    #[must_use]
    pub fn of(app: &App) -> GroupVolume {
        let backup = app.backup.clone().map(|policy| VolumeBackup {
            policy,
            app: app.backup_app().cloned(),
        });
        GroupVolume {
            name: app.short_name().into(),
            size_mib: (!app.is_unsized_volume()).then(|| app.volume_mib()),
            backup,
        }
    }

    /// The form in which the catalog stores the volume.
    pub(crate) fn to_app(&self, id: PathId) -> App {
        let volume = Volume {
            container_path: RESOURCE_PATH.into(),
            read_only: false,
            source: VolumeSource::Persistent(PersistentVolume {
                size_mib: self.size_mib.unwrap_or(UNSIZED_MIB),
                ..PersistentVolume::default()
            }),
        };
        let backup = self.backup.as_ref();
        App {
            cpus: Scalar::ZERO,
            mem: Scalar::ZERO,
            ports: Vec::new(),
            container: Some(Container {
                kind: ContainerKind::Mesos,
                volumes: vec![volume],
                ..Container::default()
            }),
            accepted_roles: vec![Role::any()],
            unreachable: UnreachableStrategy::Disabled,
            backup: backup.map(|backup| backup.policy.clone()),
            dependencies: Vec::from_iter(backup.and_then(|backup| backup.app.clone())),
            ..App::new(id)
        }
    }
}

impl App {
    /// The named volumes that the app mounts. A stored definition has their full names.
    #[must_use]
    pub fn mounts(&self) -> &[Mount] {
        self.container.as_ref().map_or(&[], |own| &own.mounts)
    }

    /// Whether the app mounts a named volume.
    #[must_use]
    pub fn has_mounts(&self) -> bool {
        !self.mounts().is_empty()
    }

    /// The ids of the named volumes that a stored definition mounts.
    #[must_use]
    pub fn mounted_volumes(&self) -> BTreeSet<PathId> {
        let names = self.mounted_names().into_iter();
        names.filter_map(PathId::of_volume_name).collect()
    }

    pub(crate) fn mounted_names(&self) -> BTreeSet<&str> {
        self.mounts().iter().map(|one| &*one.volume).collect()
    }

    /// The strongest access that the app has to the volume with this name.
    #[must_use]
    pub fn access_to(&self, name: &str) -> Option<Access> {
        let own = self.mounts().iter().filter(|mount| mount.volume == name);
        own.map(Access::of).max()
    }

    /// Like [`Self::access_to`], but `None` if the app is suspended.
    pub(crate) fn running_access_to(&self, name: &str) -> Option<Access> {
        self.access_to(name).filter(|_| self.instances > 0)
    }

    pub(crate) fn writes_named_volume(&self) -> bool {
        self.mounts().iter().any(|mount| !mount.read_only)
    }

    /// Whether at most one task of this definition may exist, because it writes to a named volume
    /// and does not allow concurrent writers.
    #[must_use]
    pub fn is_only_writer(&self) -> bool {
        let mut accesses = self.mounts().iter().map(Access::of);
        accesses.any(|access| access == Access::Exclusive)
    }

    /// Whether a task of this version must stop before one of the version `next` starts. That holds
    /// for different volumes too: apps that exchange theirs would otherwise wait for each other.
    pub(crate) fn must_stop_before(&self, next: &App) -> bool {
        self.writes_named_volume()
            && next.writes_named_volume()
            && (self.is_only_writer() || next.is_only_writer())
    }

    /// Whether a task that writes must have stopped before the app starts another in its place.
    /// A database may share its volume with other apps, but never with its own replacement.
    pub(crate) fn writes_without_overlap(&self) -> bool {
        let allows_no_extra_task = self.upgrade.maximum_over_capacity == Ratio::ZERO;
        self.is_only_writer() || (self.writes_named_volume() && allows_no_extra_task)
    }

    /// Whether a task of an app with mounts must stop before its replacement can start: because
    /// it writes, or because it has a fixed host port.
    pub(crate) fn stops_first_for_mounts(&self) -> bool {
        if !self.has_mounts() {
            return false;
        }
        let requires_ports = self.require_ports && self.network == Network::Host;
        let is_fixed = |port: u16| requires_ports || port != 0;
        self.writes_without_overlap() || Port::needed(&self.ports).into_iter().any(is_fixed)
    }

    /// Whether the app's tasks can run only where their data is: in its own or in named volumes.
    #[must_use]
    pub fn is_bound_to_host(&self) -> bool {
        self.is_resident() || self.has_mounts()
    }

    /// Whether this is a named volume without a size.
    #[must_use]
    pub fn is_unsized_volume(&self) -> bool {
        self.id.is_named_volume() && self.volume_mib() == UNSIZED_MIB
    }

    /// The space that a named volume asks for.
    pub(crate) fn volume_mib(&self) -> u64 {
        let volumes = self.persistent_volumes();
        volumes.first().map_or(0, |(_, space)| space.size_mib)
    }

    /// The app that runs the backup command of a named volume.
    pub(crate) fn backup_app(&self) -> Option<&PathId> {
        self.dependencies.first()
    }
}
