//! Backups of volumes: their records, and the work that the driver does for them.
//!
//! The driver calls [`BackupRequest::Poll`] about once a second, and passes the returned
//! [`BackupJob`]s to [`crate::AgentJobs`], which reports each result. A job is returned again until
//! its result is reported, so a lost reply loses nothing.

use super::{DeletionCause, PlaceJob, PlaceRequest, Repository};
use crate::definition::Owner;
use crate::definition::PathId;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::resources::Role;
use tepui_core::time::Wall;
use tepui_workload::Agent;

/// What a backup contains. Its agent stores this beside the data, so that the backup can be found
/// without the scheduler's records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLabel {
    /// A UUID.
    pub id: Arc<str>,
    /// The key of the volumes that were copied.
    pub volume: Arc<str>,
    /// Orders the backups of one volume, even if a leader's clock was wrong.
    pub serial: u64,
    /// When the backup started. It contains everything that was written before.
    pub taken_at: Wall,
}

/// How a backup came into the records. Only scheduled backups expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupOrigin {
    /// The app's `backup` setting.
    Scheduled,
    /// A user requested it.
    Manual,
    /// An agent had it, and the records did not, for example after a rescue of the masters.
    Found,
}

/// A complete copy of the volumes of one instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// What the backup contains.
    pub label: BackupLabel,
    /// The app of the volumes. It may have been destroyed.
    #[serde(rename = "app")]
    pub owner: Owner,
    /// The agent that stores the backup. For one in the place, the agent that made or found it.
    pub agent: Arc<Agent>,
    /// The size of the archive, or of the files in the place. Zero if it is not known yet.
    pub bytes: u64,
    /// How the backup came into the records.
    pub origin: BackupOrigin,
    /// Set if the backup is in the place outside the cluster.
    #[serde(default)]
    pub repository: Option<Repository>,
    /// Whether a restore must load it.
    #[serde(default)]
    pub contents: BackupContents,
}

/// What kind of files a backup has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupContents {
    /// A command may have written them. A restore loads them if the definition says how.
    #[default]
    Unknown,
    /// The volume's own files.
    Files,
    /// A command has written them, while the definition also had a command to load them.
    Dump,
}

/// Whether a backup can be read now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Availability {
    /// This leader has not asked the agent yet.
    Unknown,
    /// The agent has the backup.
    Available,
    /// The agent does not respond.
    Unreachable,
    /// The agent responds, but does not have the backup.
    Missing,
    /// The backup exists, but cannot be restored.
    Damaged,
}

/// A backup, with its current state.
#[derive(Clone, Debug, PartialEq)]
pub struct BackupView {
    /// The record.
    pub backup: Arc<Backup>,
    /// Whether it can be read now.
    pub availability: Availability,
    /// Set if its deletion was decided, and its agent has not confirmed that yet.
    pub deletion: Option<DeletionCause>,
    /// When it was last read in full, without an error.
    pub verified_at: Option<Wall>,
    /// Whether it is about to be read, because a user has asked or a restore has failed.
    pub is_verifying: bool,
    /// Why it is damaged, or why it could not be read the last time.
    pub problem: Option<String>,
}

/// The state of the backups of one attached volume.
#[derive(Clone, Debug, PartialEq)]
pub struct BackupStatus {
    /// The volume's key.
    pub volume: Arc<str>,
    /// The volume's app.
    pub app: PathId,
    /// The id of the backup that a restore uses unless the user names another.
    pub newest: Option<Arc<str>>,
    /// Whether a user's request for a backup is waiting or running.
    pub is_requested: bool,
    /// Why the last attempt failed. `None` after a success.
    pub failure: Option<String>,
    /// What the attempt that is due does or waits for, in words that can follow "the backup".
    pub activity: Option<String>,
    /// What `tepui status` says about the backups of its app.
    pub warning: Option<String>,
    /// Whether its app asks for restore tests.
    pub is_tested: bool,
    /// When the last of those passed.
    pub test_passed_at: Option<Wall>,
}

/// A backup as its agent lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBackup {
    /// What the backup contains.
    pub label: BackupLabel,
    /// The size of the archive.
    pub bytes: u64,
}

/// The backups of this scheduler on one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupListing {
    /// The complete backups.
    pub backups: Vec<StoredBackup>,
    /// The space that further backups may use.
    pub free_bytes: u64,
}

/// The order to make one backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupCopy {
    /// What the backup will contain.
    pub label: BackupLabel,
    /// The agent that has the volumes.
    pub source: Arc<Agent>,
    /// The agent that will store the backup. With a `repository`, this is the source.
    pub target: Arc<Agent>,
    /// Set if the backup goes to the place outside the cluster.
    pub repository: Option<Repository>,
    /// The role of the volumes.
    pub role: Role,
    /// How many volumes the instance has.
    pub volumes: usize,
    /// The command that writes a copy of the first volume.
    pub command: Option<BackupCommand>,
    /// What kind of files the backup will have.
    pub contents: BackupContents,
    /// Whether a task uses the volumes. If not, the copy fails if one starts.
    pub is_live: bool,
    /// Whether a user requested the backup.
    pub is_manual: bool,
}

/// One of the commands of a [`crate::BackupPolicy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupCommand {
    /// The task in which the command runs.
    pub task_id: TaskId,
    /// The shell command.
    pub text: String,
    /// How long it may run.
    pub timeout: Duration,
}

/// Work for the driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupJob {
    /// Lists an agent's backups, and reports [`BackupRequest::Listed`] with the same serial.
    List {
        /// The agent.
        agent: Arc<Agent>,
        /// Identifies this job, so that an outdated listing is ignored.
        serial: u64,
    },
    /// Makes a backup, and reports [`BackupRequest::Copied`].
    Copy(Arc<BackupCopy>),
    /// Deletes a backup on its agent, and reports [`BackupRequest::Deleted`].
    Delete(Arc<Backup>),
    /// Reads a backup in full, and reports [`BackupRequest::Verified`].
    Verify {
        /// The agent that reads it.
        agent: Arc<Agent>,
        /// The backup.
        backup: Arc<Backup>,
        /// Distinguishes this job from an earlier one for the same backup.
        serial: u64,
    },
    /// Other work on the place outside the cluster.
    Place(PlaceJob),
}

/// The result of reading a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verification {
    /// It is complete, and has this size.
    Good(u64),
    /// It cannot be restored, for this reason.
    Damaged(String),
    /// The reading has failed for a reason that says nothing about the backup.
    Failed(String),
}

/// Why an attempt made no backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyFailure {
    /// The agent with the volumes failed, or the command did.
    Source(String),
    /// The agent that was to store the backup failed. The next attempt prefers another. For a
    /// backup in the place, its repository is damaged.
    Target(String),
}

/// A request about backups.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum BackupRequest {
    /// Decides what is due. The answer is [`super::Reply::BackupJobs`].
    Poll,
    /// The result of [`BackupJob::List`].
    Listed {
        /// The agent.
        agent_id: AgentId,
        /// The job's serial.
        serial: u64,
        /// `None` if the agent did not respond, or cannot store backups.
        listing: Option<BackupListing>,
    },
    /// The result of [`BackupJob::Copy`].
    Copied {
        /// The backup's id.
        id: Arc<str>,
        /// The size of the archive, which is verified and on disk.
        result: Result<u64, CopyFailure>,
    },
    /// The result of [`BackupJob::Delete`].
    Deleted {
        /// The backup's id.
        id: Arc<str>,
        /// Whether the agent has confirmed the deletion.
        is_done: bool,
    },
    /// A user requests a backup of each attached volume of this app.
    Make(PathId),
    /// A user deletes the backup with this id.
    Wipe(Arc<str>),
    /// A user has the backup with this id read now.
    Verify(Arc<str>),
    /// The result of [`BackupJob::Verify`].
    Verified {
        /// The job's serial.
        serial: u64,
        /// What the agent has found.
        result: Verification,
    },
    /// A request about the place outside the cluster.
    Place(PlaceRequest),
}
