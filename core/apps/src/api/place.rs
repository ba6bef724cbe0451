//! The place outside the cluster, to which backups of volumes and of the cluster's state go.
//!
//! Credentials and keys never pass through the scheduler's state. The masters keep them, and the
//! driver adds them to each call.

use super::{AgentReport, Backup, BackupLabel};
use crate::definition::PathId;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use tepui_workload::Agent;

/// A restic repository in the place, with the backups of one app or named volume. Each has its own
/// password and its own locks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename = "BackupRepository")]
pub struct Repository {
    /// The app or the named volume.
    pub owner: PathId,
    /// How many earlier repositories of the owner were left because of damage. A new snapshot
    /// would refer to their damaged data, instead of storing it again.
    pub generation: u32,
}

impl Repository {
    /// Its path below the place, such as `apps/shop_db` or `volumes/shop_data__1`.
    #[must_use]
    pub fn name(&self) -> String {
        let kind = match self.owner.is_named_volume() {
            true => "volumes",
            false => "apps",
        };
        // No id contains an underscore.
        let flat = self.owner.shown().trim_start_matches('/').replace('/', "_");
        match self.generation {
            0 => format!("{kind}/{flat}"),
            generation => format!("{kind}/{flat}__{generation}"),
        }
    }
}

/// A backup as its repository lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSnapshot {
    /// What the backup contains.
    pub label: BackupLabel,
    /// Whether a user requested it.
    pub is_manual: bool,
    /// What kind of files it has.
    pub contents: super::BackupContents,
}

/// A backup of the cluster's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedState {
    /// The id of its snapshot.
    pub id: Arc<str>,
    /// When it was made.
    pub taken_at: Wall,
}

/// Why the cluster's state was not saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateFailure {
    /// The cause, and the fix.
    pub why: String,
    /// Whether another cluster has taken the place over. This one then writes nothing there.
    pub is_superseded: bool,
}

/// Work on the place, apart from making and reading backups of volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlaceJob {
    /// Lists a repository, and reports [`PlaceRequest::Listed`].
    List {
        /// The agent that does it.
        agent: Arc<Agent>,
        /// The repository, which need not exist.
        repository: Repository,
        /// Identifies this job.
        serial: u64,
    },
    /// Deletes a backup, and reports [`PlaceRequest::Forgotten`].
    Forget {
        /// The agent that does it.
        agent: Arc<Agent>,
        /// The backup.
        backup: Arc<Backup>,
        /// Whether to free the repository's unused space afterwards, which is slow.
        prunes: bool,
        /// Identifies this job.
        serial: u64,
    },
    /// Has the leading master check that the place is still this cluster's, and save the cluster's
    /// state there. Reports [`PlaceRequest::StateSaved`].
    SaveState {
        /// The snapshots of earlier states to delete afterwards.
        expired: Vec<Arc<str>>,
        /// The repositories whose passwords the state lists, for users of restic.
        repositories: Vec<Repository>,
        /// Identifies this job.
        serial: u64,
    },
}

/// A request about the place.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PlaceRequest {
    /// A user names the place, whose credentials the masters have just stored. Another place than
    /// the current one starts without backups. `None` sends backups to other hosts again.
    Set(Option<Arc<str>>),
    /// A user has the cluster's state saved now.
    SaveState,
    /// The result of [`PlaceJob::List`].
    Listed {
        /// The job's serial.
        serial: u64,
        /// `Ok(None)` if the repository does not exist.
        result: Result<Option<Vec<StoredSnapshot>>, String>,
    },
    /// The result of [`PlaceJob::Forget`].
    Forgotten {
        /// The job's serial.
        serial: u64,
        /// Success also if the backup was not there.
        result: Result<(), String>,
    },
    /// The result of [`PlaceJob::SaveState`].
    StateSaved {
        /// The job's serial.
        serial: u64,
        /// All backups of the state that the place has now, in the order in which they were saved.
        result: Result<Vec<SavedState>, StateFailure>,
    },
}

/// The place, as users see it.
#[derive(Clone, Debug, PartialEq)]
pub struct PlaceView {
    /// Its location in restic's notation. It contains no credentials.
    pub url: Arc<str>,
    /// When the last backup of the cluster's state started.
    pub state_saved_at: Option<Wall>,
    /// Whether a requested backup of the state is waiting or running.
    pub is_saving: bool,
    /// Set in a trial cluster.
    pub is_read_only: bool,
    /// Why the last attempt to save the state failed.
    pub failure: Option<StateFailure>,
    /// The apps and named volumes that have data, but no `backup` schedule.
    pub unscheduled: Vec<PathId>,
}

/// A request about the restore of all volumes after the loss of all hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RecoveryRequest {
    /// The masters were restored from the place onto new hosts.
    Begin {
        /// The place, which may be a copy of the recorded one.
        url: Arc<str>,
        /// How many agents must be in use before the volumes are restored.
        hosts: u32,
    },
    /// A user has the volumes restored onto the agents that there are.
    Continue,
    /// Starts the restores that are due. The driver sends this about once a second while there is
    /// a [recovery](crate::Services::recovery), with the agents that are in use.
    Advance(Vec<AgentReport>),
}

/// The restore of all volumes after the loss of all hosts.
#[derive(Clone, Debug, PartialEq)]
pub struct RecoveryView {
    /// How many more agents it waits for.
    pub missing_hosts: u32,
    /// The volumes that are not restored yet.
    pub pending: Vec<PendingRestore>,
}

/// A lost volume that is not restored yet.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingRestore {
    /// The app or the named volume.
    pub owner: PathId,
    /// Why the last attempt failed.
    pub failure: Option<String>,
}
