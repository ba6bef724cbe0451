//! Persistent volumes as users see them.

use crate::definition::Owner;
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

/// The state of one instance's volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeState {
    /// The volumes belong to an app.
    Attached,
    /// The app that owned the volumes was removed, but the volumes have not been deleted. A named
    /// volume in this state is *unused*: it has left its group's definition.
    Kept,
    /// The app no longer uses these volumes, because other volumes were attached in their place.
    Replaced,
    /// The volumes were created empty, to be filled and then attached.
    Spare,
}

/// All volumes of one instance.
#[derive(Clone, Debug, PartialEq)]
pub struct VolumeView {
    /// The key of the reservation. The volume with the index `N` has the persistence id `KEY.N`.
    pub key: Arc<str>,
    /// The version of the app that defines the volumes' paths and sizes. Its id shows whether this
    /// is a [named volume](PathId::is_named_volume).
    pub definition: Arc<Definition>,
    /// The actual sizes of the volumes, in MiB. Empty until a task has used them.
    pub sizes: Vec<Scalar>,
    /// The number of the instance that has or had these volumes, if it had one.
    pub number: Option<u32>,
    /// Whether the volumes are attached, kept, replaced or spare.
    pub state: VolumeState,
    /// The agent that has the volumes.
    pub agent_id: AgentId,
    /// The description of the agent that has the volumes; `None` while a spare volume is being
    /// created.
    pub agent: Option<Arc<Agent>>,
    /// The task that uses the volumes. If the volumes were already detached, this may be a task
    /// that is still stopping. For a named volume, it is one of the tasks that mount it.
    pub task_id: Option<TaskId>,
    /// For unattached volumes, the start and the end of the period for which they are retained;
    /// `None` for attached volumes.
    pub kept: Option<(Wall, Wall)>,
    /// Whether the volumes expire. Only with [`Retention::Timed`] are they deleted when the period
    /// in `kept` is over.
    pub retention: Retention,
    /// Set if the volumes' agent is not in the cluster. Only known for volumes that an app needs.
    pub absence: Option<Absence>,
}

/// How long unattached volumes are kept. Except with `Timed`, they stay until a user wipes or
/// undeletes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retention {
    /// The volumes are deleted at the end of their keep time.
    #[default]
    Timed,
    /// The volumes never expire.
    Indefinite,
    /// The masters were rescued from a backup, and no offer has shown these volumes since. Contains
    /// the end of their keep time from the backup, if they had one.
    Unverified(Option<Wall>),
    /// The volumes may have been used after the backup. Their app waits until a user decides.
    Disputed,
    /// The volumes' agent was absent, and the app continued without these volumes.
    Lost,
    /// The volumes were `Lost`, and their agent returned at this time.
    Returned(Wall),
}

/// The volumes of one instance that exist on an agent, but have no stored definition.
#[derive(Clone, Debug, PartialEq)]
pub struct StrayView {
    /// The key of the reservation.
    pub key: Arc<str>,
    /// The app that the reservation's key names. That app may not exist.
    pub owner: Owner,
    /// The agent that has the volumes.
    pub agent: Arc<Agent>,
    /// The role of the reservation.
    pub role: Role,
    /// The volumes, as the agent offered them.
    pub volumes: Vec<OfferedVolume>,
    /// When the volumes were found.
    pub since: Wall,
    /// Whether the app that these volumes belong to is waiting for a user to decide what to do with
    /// them.
    pub is_disputed: bool,
}

/// Since when and why an agent has been absent from the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// The reason for the absence.
    pub kind: AbsenceKind,
    /// When the master noticed the absence, or when this scheduler did if the master gave no time.
    pub since: Wall,
}

/// Why an agent is not in the cluster. In each case its host can return with its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AbsenceKind {
    /// The agent does not respond.
    Unreachable,
    /// An operator has marked the agent as gone.
    Gone,
    /// The agent was shut down, for example for maintenance.
    Removed,
}

/// A decision to delete the volumes of one instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deletion {
    /// The key of the reservation.
    pub key: Arc<str>,
    /// The app that the volumes belonged to.
    #[serde(rename = "app")]
    pub owner: Owner,
    /// The agent that has the volumes.
    pub agent_id: AgentId,
    /// The agent's host name; `None` for a spare that was not created yet.
    pub host: Option<String>,
    /// Why the volumes are deleted.
    pub cause: DeletionCause,
    /// When the deletion was decided.
    pub at: Wall,
}

/// All the reasons for which the scheduler deletes data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionCause {
    /// A user requested the deletion.
    Wiped,
    /// The period for which the detached volume was to be retained is over.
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
            DeletionCause::AppRemoved => "its app was destroyed, and --keep_volumes is 0",
            DeletionCause::Reclaimed => "an app needed its disk space (--reclaim_volumes)",
        })
    }
}

/// Something about an app's data that an operator must decide or repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataWarning {
    /// The id of the app or named volume that the warning is about. It does not necessarily exist.
    pub app: PathId,
    /// Whether an instance is down because of the problem.
    pub is_critical: bool,
    /// Whether the problem is that backups are not made.
    pub is_about_backups: bool,
    /// Whether nothing is wrong: a replaced volume only waits for a decision, as after a restore.
    pub is_note: bool,
    /// When the problem with the app's data started.
    pub since: Wall,
    /// A description for users, with the host, the time, and the commands that help.
    pub text: String,
}
