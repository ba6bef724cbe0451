//! The calls that [`super::AgentJobs`] makes to agents, and their results.

use crate::api::{
    BackupCommand, BackupCopy, BackupLabel, ExchangedVolume, Repository, Request, SavedState,
    StoredBackup, StoredSnapshot, Transfer, VolumeSet,
};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_workload::Agent;

/// What the driver must do.
#[derive(Clone, Debug)]
pub enum JobEffect {
    /// Make this call, and pass its result to [`super::AgentJobs::on_result`].
    Call(Box<AgentCall>),
    /// Have the leading master save the cluster's state, and pass the result to the same function.
    /// It is answered by [`AgentResponse::States`].
    SaveState {
        /// Identifies the call, like [`AgentCall::id`].
        id: u64,
        /// See [`crate::PlaceJob::SaveState`].
        expired: Vec<Arc<str>>,
        /// See [`crate::PlaceJob::SaveState`].
        repositories: Vec<Repository>,
    },
    /// Close the connection of the call with this id, which stops the agent's work.
    Abort(u64),
    /// Send this request to the scheduler, in the same term.
    Report(Box<Request>),
}

/// One request to an agent.
#[derive(Clone, Debug)]
pub struct AgentCall {
    /// Identifies the call among those of one leader.
    pub id: u64,
    /// The agent.
    pub agent: Arc<Agent>,
    /// How long to wait before the call.
    pub delay: Duration,
    /// After this time, the result is [`AgentError::no_response`].
    pub timeout: Duration,
    /// What the agent is to do.
    pub request: AgentRequest,
}

/// What an agent is to do.
#[derive(Clone, Debug)]
pub enum AgentRequest {
    /// Answered by [`AgentResponse::Listing`].
    ListBackups,
    /// Deletes the backup with this id.
    DeleteBackup(Arc<str>),
    /// Lets another agent read volumes once. Answered by [`AgentResponse::Ticket`].
    ExportVolumes {
        /// The volumes.
        volumes: VolumeSet,
        /// Whether tasks may use them meanwhile.
        is_live: bool,
        /// The command that writes a copy of the first volume.
        command: Option<BackupCommand>,
    },
    /// The same, for the backup with this id.
    ExportBackup(Arc<str>),
    /// Fetches an export, and stores it as a backup. Answered by [`AgentResponse::Stored`].
    StoreBackup {
        /// What the backup contains.
        label: BackupLabel,
        /// The export.
        export: Export,
        /// How long the other agent may take to respond.
        wait: Duration,
        /// Whether that agent runs a command first.
        has_command: bool,
    },
    /// Fails unless the volumes exist with their data. Answered by [`AgentResponse::Inspected`].
    Inspect(VolumeSet),
    /// The same, but also fails unless the agent can connect to this other one.
    InspectAndReach(VolumeSet, Arc<Agent>),
    /// Fetches an export into the transfer's spare, which must be empty. If the transfer has a
    /// command, that gets the export instead.
    Fill(Arc<Transfer>, Export),
    /// Runs the command that checks the data in these volumes.
    CheckData(VolumeSet, BackupCommand),
    /// Exchanges the directories of two volumes once. Answered by [`AgentResponse::Exchanged`].
    Exchange {
        /// Names the spare, which is on the same agent as the other volume.
        transfer: Arc<Transfer>,
        /// The volume that has the data at first.
        from: ExchangedVolume,
        /// Whether to undo the exchange, and to forbid it from now on.
        is_undone: bool,
    },
    /// Reads the agent's backup with this id. Answered by [`AgentResponse::Stored`].
    VerifyBackup(Arc<str>),
    /// Works on a repository in the place. The driver adds its credentials.
    InPlace(Repository, PlaceWork),
}

/// What an agent is to do with a repository.
#[derive(Clone, Debug)]
pub enum PlaceWork {
    /// Answered by [`AgentResponse::Snapshots`].
    List,
    /// Backs up the volumes, and creates the repository if necessary. Answered by
    /// [`AgentResponse::Stored`].
    Store(Arc<BackupCopy>, VolumeSet),
    /// Reads the backup with this id. Answered by [`AgentResponse::Stored`].
    Verify(Arc<str>),
    /// Deletes a backup.
    Forget {
        /// The backup's id.
        id: Arc<str>,
        /// Whether to free the unused space too.
        prunes: bool,
    },
    /// Like [`AgentRequest::Fill`], for the backup with this id.
    Fill(Arc<Transfer>, Arc<str>),
}

/// An archive that an agent has agreed to send.
#[derive(Clone, Debug)]
pub struct Export {
    /// That agent.
    pub source: Arc<Agent>,
    /// The ticket that it has returned.
    pub ticket: String,
}

/// The answer to an [`AgentRequest`] that has succeeded.
#[derive(Clone, Debug)]
pub enum AgentResponse {
    /// The request has no other result.
    Done,
    /// The backups of all schedulers.
    Listing {
        /// The id of the agent that has responded.
        agent_id: String,
        /// Each backup, with the framework name of its scheduler.
        backups: Vec<(String, StoredBackup)>,
        /// The space that further backups may use.
        free_bytes: u64,
    },
    /// The ticket for an export.
    Ticket(String),
    /// The size of a backup that is verified and on disk.
    Stored(u64),
    /// Whether an archive was unpacked into the volumes.
    Inspected {
        /// True even if that archive had no files.
        is_filled: bool,
    },
    /// Which volume of an exchange has the data.
    Exchanged {
        /// False if the original volume has it.
        is_in_spare: bool,
    },
    /// The backups in a repository. `None` if it does not exist.
    Snapshots(Option<Vec<StoredSnapshot>>),
    /// The backups of the cluster's state.
    States(Vec<SavedState>),
}

/// Why an [`AgentRequest`] has failed.
#[derive(Clone, Debug)]
pub struct AgentError {
    /// What follows from the failure.
    pub kind: AgentErrorKind,
    /// The reason, in words that can follow "on HOST,".
    pub why: String,
}

/// What follows from an [`AgentError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentErrorKind {
    /// The agent is busy, has not created the volume yet, or still has a task on it.
    NotReady,
    /// The agent of the [`Export`] is at fault.
    OfSource,
    /// The backup that was read cannot be restored.
    Damaged,
    /// Another cluster has taken the place over.
    Superseded,
    /// Anything else, including a connection that has failed.
    Other,
}

impl AgentError {
    /// The result of a call that has timed out.
    #[must_use]
    pub fn no_response() -> AgentError {
        AgentError {
            kind: AgentErrorKind::Other,
            why: "the agent does not respond".into(),
        }
    }
}
