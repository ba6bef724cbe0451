//! Persistent volumes as users see them.

use crate::definition::{Definition, PathId};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::resources::{Role, Scalar};
use tepui_core::time::Wall;
use tepui_workload::{Agent, OfferedVolume};

/// What the volumes of one instance are there for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeState {
    /// They belong to an app.
    Attached,
    /// Their app was removed.
    Kept,
    /// Other volumes have taken their place.
    Replaced,
    /// They were made to be filled and attached.
    Spare,
}

/// All volumes of one instance.
#[derive(Clone, Debug, PartialEq)]
pub struct VolumeView {
    /// The key of the reservation. The volume with the index `N` has the persistence id `KEY.N`.
    pub key: Arc<str>,
    /// The version with their paths and sizes.
    pub definition: Arc<Definition>,
    /// The sizes that they have got, in MiB. Empty until a task has used them.
    pub sizes: Vec<Scalar>,
    /// What they are there for.
    pub state: VolumeState,
    /// Where they are.
    pub agent_id: AgentId,
    /// `None` while a spare is being made.
    pub agent: Option<Arc<Agent>>,
    /// The task that uses them. It may be ending on volumes that are not attached any more.
    pub task_id: Option<TaskId>,
    /// Unless they are attached: since when they are kept, and until when.
    pub kept: Option<(Wall, Wall)>,
    /// Only [`Retention::Timed`] volumes are deleted at the end of `kept`.
    pub retention: Retention,
    /// Set if their agent is not in the cluster. It is known only for volumes that an app needs.
    pub absence: Option<Absence>,
}

/// For how long volumes that belong to no app are kept. All but `Timed` ones stay until a user
/// wipes them or takes them back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retention {
    /// Until the end of their keep time.
    #[default]
    Timed,
    /// Without an end.
    Indefinite,
    /// The masters were rescued from a backup, and no offer has shown these volumes since. It has
    /// the end of their keep time in the backup, if they had one.
    Unverified(Option<Wall>),
    /// They may have been used after the backup. Their app waits until a user decides.
    Disputed,
    /// Their app has continued without them while their agent was away.
    Lost,
    /// They were lost, and their agent has returned at this time.
    Returned(Wall),
}

/// The volumes of one instance that an agent has, and for which no definition is stored.
#[derive(Clone, Debug, PartialEq)]
pub struct StrayView {
    /// The key of the reservation.
    pub key: Arc<str>,
    /// The app that the key names. It may not exist.
    pub app: PathId,
    /// Where they are.
    pub agent: Arc<Agent>,
    /// The role of the reservation.
    pub role: Role,
    /// The directories.
    pub volumes: Vec<OfferedVolume>,
    /// When they were found.
    pub since: Wall,
    /// Whether their app waits until a user decides about them.
    pub is_disputed: bool,
}

/// Since when an agent is not in the cluster, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// Why.
    pub kind: AbsenceKind,
    /// When the master, or else this scheduler, first noticed it.
    pub since: Wall,
}

/// Why an agent is not in the cluster. In each case its host can return with its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AbsenceKind {
    /// It does not answer.
    Unreachable,
    /// An operator has marked it gone.
    Gone,
    /// It was shut down, for example for a maintenance.
    Removed,
}

/// An order to delete the volumes of one instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deletion {
    /// The key of the reservation.
    pub key: Arc<str>,
    /// The app that had them.
    pub app: PathId,
    /// Their agent.
    pub agent_id: AgentId,
    /// Its host name; `None` for a spare that was not made yet.
    pub host: Option<String>,
    /// Why they are deleted.
    pub cause: DeletionCause,
    /// When that was decided.
    pub at: Wall,
}

/// All causes for which data is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionCause {
    /// A user has ordered it.
    Wiped,
    /// The keep time has ended.
    Expired,
    /// A user has removed the app, and the scheduler keeps no volumes.
    AppRemoved,
    /// Another app needs the disk space. See [`crate::Reclaim`].
    Reclaimed,
}

impl DeletionCause {
    /// The name in the API, the audit log and the masters' timeline.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            DeletionCause::Wiped => "wiped",
            DeletionCause::Expired => "expired",
            DeletionCause::AppRemoved => "app_removed",
            DeletionCause::Reclaimed => "reclaimed",
        }
    }
}

impl fmt::Display for DeletionCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DeletionCause::Wiped => "a user wiped it",
            DeletionCause::Expired => "its keep time ended",
            DeletionCause::AppRemoved => "its app was destroyed, and --keep_volumes is not set",
            DeletionCause::Reclaimed => "an app needed its disk space (--reclaim_volumes)",
        })
    }
}

/// Something about an app's data that an operator must decide or repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataWarning {
    /// The app. It may not exist.
    pub app: PathId,
    /// Whether an instance is down because of it.
    pub is_critical: bool,
    /// Since when it holds.
    pub since: Wall,
    /// Sentences that name the host, the time, and the commands that help.
    pub text: String,
}
