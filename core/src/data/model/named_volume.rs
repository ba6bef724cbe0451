//! Named volumes, which tasks of any framework mount by reference instead of as a resource.
//!
//! The app scheduler stores a [`VolumeDirectory`] among its entries. The leading master accepts a
//! launch only if each of its [`VolumeRef`]s matches an open row, passes the directory on to other
//! replicated schedulers, and sends the app scheduler a [`MountReport`].
//!
//! # The fence
//! A row is closed by a write to the registry, so every later leader refuses launches with it too.
//! An earlier leader's launch reaches the agent before the agent registers with a later leader, or
//! never. So a leader with which the agent has registered has a record of every task that mounts a
//! closed volume, and their number can only fall.

use crate::ids::{AgentId, FrameworkId, TaskId};
use crate::resources::Role;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The most named volumes in a cluster. The master ignores further rows.
pub const NAMED_VOLUMES_MAX: usize = 4_096;

/// The most named volumes that one task may mount.
pub const MOUNTS_MAX: usize = 32;

/// How many tasks one [`VolumeUsers`] names.
pub const LISTED_USERS_MAX: usize = 20;

/// A row of the [`VolumeDirectory`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedVolume {
    /// The full name, such as `/shop/data`.
    pub name: String,
    /// The agent that has the data.
    pub agent_id: AgentId,
    /// The role of the volume's reservation.
    pub role: Role,
    /// The id of the persistent volume on the agent.
    pub persistence_id: String,
    /// Whether new tasks may mount the volume.
    pub is_open: bool,
    /// Whether only its disk limits the volume's size.
    pub is_unsized: bool,
}

impl NamedVolume {
    /// The label of a reservation that names the framework which has made it.
    pub const OWNER_LABEL: &str = "framework_id";
}

/// A task's reference to a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRef {
    /// See [`NamedVolume::name`].
    pub name: String,
    /// See [`NamedVolume::role`].
    pub role: Role,
    /// See [`NamedVolume::persistence_id`].
    pub persistence_id: String,
    /// Whether the task can only read the volume.
    pub read_only: bool,
}

impl VolumeRef {
    /// Whether this refers to the persistent volume of `row`, under whichever name.
    #[must_use]
    pub fn is_of(&self, row: &NamedVolume) -> bool {
        self.persistence_id == row.persistence_id && self.role == row.role
    }
}

/// Where the named volumes of the cluster are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeDirectory {
    /// Must increase with each change.
    pub revision: u64,
    /// The volumes that have an agent, in ascending order of their names.
    pub volumes: Vec<NamedVolume>,
    /// The names of the volumes that are defined but have no agent yet, in ascending order.
    pub unplaced: Vec<String>,
    /// What the current definitions of apps mount. Their one-off commands may mount the same.
    pub app_mounts: Vec<AppMount>,
}

/// An app's use of a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppMount {
    /// The app's id.
    pub app: String,
    /// The volume's full name.
    pub volume: String,
    /// Whether the app can only read the volume.
    pub read_only: bool,
}

impl VolumeDirectory {
    /// The key of the app scheduler's entry. It is stored, and is no step despite its prefix.
    pub const KEY: &str = "step:named-volumes";

    /// The row with this full name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&NamedVolume> {
        let rows = &self.volumes;
        let index = rows.binary_search_by(|row| row.name.as_str().cmp(name));
        Some(&rows[index.ok()?])
    }

    /// Whether a volume has this full name, with or without an agent.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        let unplaced = self.unplaced.binary_search_by(|own| own.as_str().cmp(name));
        unplaced.is_ok() || self.find(name).is_some()
    }
}

/// Which tasks of other frameworks than the app scheduler's mount each named volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountReport {
    /// The [`VolumeDirectory::revision`] that the master enforced when it made this report.
    pub revision: u64,
    /// One entry for each of [`VolumeDirectory::volumes`], in the same order.
    pub volumes: Vec<VolumeUsers>,
}

/// The tasks that mount one named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUsers {
    /// See [`NamedVolume::name`].
    pub name: String,
    /// False if there may be further tasks, because the agent is unreachable, has not registered
    /// with this master yet, or has not listed all mounts. An agent that is marked as gone has no
    /// tasks.
    pub is_complete: bool,
    /// How many tasks mount the volume and have not ended.
    pub count: u32,
    /// How many of them can write to it.
    pub writers: u32,
    /// The first [`LISTED_USERS_MAX`] of them.
    pub tasks: Vec<VolumeUser>,
}

/// A task that mounts a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUser {
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The task.
    pub task_id: TaskId,
    /// Whether the task can only read the volume.
    pub read_only: bool,
}

impl MountReport {
    /// The users of a volume. `None` if the report is older than the directory's revision `since`,
    /// or the volume has no row.
    #[must_use]
    pub fn users(&self, name: &str, since: u64) -> Option<&VolumeUsers> {
        if self.revision < since {
            return None;
        }
        let rows = &self.volumes;
        let index = rows.binary_search_by(|row| row.name.as_str().cmp(name));
        Some(&rows[index.ok()?])
    }

    /// Whether no task of another framework mounts a volume that has been closed ever since the
    /// revision `closed_in`. That then remains so until the volume is opened.
    #[must_use]
    pub fn is_released(&self, name: &str, closed_in: u64) -> bool {
        let users = self.users(name, closed_in);
        users.is_some_and(|users| users.is_complete && users.count == 0)
    }
}
