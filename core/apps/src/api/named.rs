//! Named volumes as users see them, and what a change does to the data of any volume.

use crate::definition::Owner;
use crate::definition::{Definition, GroupVolume, PathId};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::model::VolumeUsers;
use tepui_workload::Agent;

/// Named volumes that are on one host because they have common apps, and those apps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedSet {
    /// The ids of the volumes.
    pub volumes: BTreeSet<PathId>,
    /// The apps that mount any of them, or still have a task that does.
    pub apps: BTreeSet<PathId>,
}

/// A named volume that is defined, or unused.
#[derive(Clone, Debug, PartialEq)]
pub struct NamedVolumeView {
    /// The id. [`PathId::shown`] gives the full name.
    pub id: PathId,
    /// The stored definition, for [`GroupVolume::of`]. `None` if the volume is unused: it has left
    /// its group's definition, and returns with its data when it is defined again.
    pub definition: Option<Arc<Definition>>,
    /// The key of its entry in [`crate::Services::volumes`]. `None` until it has an agent.
    pub key: Option<Arc<str>>,
    /// The agent that has the volume.
    pub agent: Option<Arc<Agent>>,
    /// The apps whose latest definitions mount it.
    pub apps: Vec<PathId>,
    /// The tasks of apps that mount it now.
    pub tasks: Vec<TaskId>,
    /// The tasks of other frameworks that mount it now, if the master has reported them.
    pub other_users: Option<VolumeUsers>,
}

/// A named volume that a change defines, changes or removes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeDifference {
    /// The volume's id.
    pub id: PathId,
    /// The definition before the change.
    pub before: Option<GroupVolume>,
    /// The definition after the change.
    pub after: Option<GroupVolume>,
}

/// How a change separates apps from their data. A named volume is identified by its id, and an
/// app's own volumes by the app's id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataChanges {
    /// The existing volumes that the change leaves behind, ordered by owner.
    pub left_behind: Vec<LeftVolume>,
    /// The volumes that the change defines or mounts, and that have no data, ordered by owner.
    pub start_empty: Vec<EmptyVolume>,
    /// The volumes that seem to take the place of others.
    pub renames: Vec<LikelyRename>,
    /// The owners in `start_empty` that [`super::Intent::start_empty`] must still name. Unless
    /// this is empty, the change can be planned, but not applied.
    pub unconfirmed: BTreeSet<PathId>,
}

/// Data that its apps no longer use after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftVolume {
    /// The named volume, or the app whose own volumes these are.
    pub owner: Owner,
    /// The key and the host name of the volume, or of each instance's volumes.
    pub copies: Vec<(Arc<str>, String)>,
    /// The paths at which the changed apps saw the data.
    pub paths: BTreeSet<String>,
    /// What becomes of the data.
    pub fate: DataFate,
}

/// What becomes of data that a change leaves behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataFate {
    /// The named volume stays in its group's definition.
    StaysDefined,
    /// The data stays until a user wipes it.
    KeptIndefinitely,
    /// The data is deleted after this time, unless a user undeletes it.
    KeptFor(Duration),
    /// The data is deleted when the app's tasks have stopped.
    Deleted,
}

/// A volume without data that a change defines or mounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyVolume {
    /// The named volume, or the app whose own volumes these are.
    pub owner: PathId,
    /// The paths at which the changed apps will see it.
    pub paths: BTreeSet<String>,
}

/// Two owners of volumes, of which one seems to continue the other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LikelyRename {
    /// An owner in [`DataChanges::left_behind`].
    pub from: PathId,
    /// The owner that takes its place. If it has data, it is not in [`DataChanges::start_empty`].
    pub to: PathId,
}
