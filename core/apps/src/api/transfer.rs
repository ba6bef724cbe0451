//! The work that agents do for a procedure. [`crate::AgentJobs`] carries it out.

use super::{Backup, BackupCommand};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::procedure::{Phase, ProcedureId};
use tepui_core::resources::Role;
use tepui_workload::Agent;

/// The volumes of one instance, as their agent identifies them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSet {
    /// The agent that has the volumes.
    pub agent: Arc<Agent>,
    /// The role of their reservation.
    pub role: Role,
    /// The key of their reservation.
    pub key: Arc<str>,
    /// How many volumes the instance has.
    pub count: usize,
}

impl VolumeSet {
    /// The persistence id of each volume.
    pub fn ids(&self) -> impl Iterator<Item = String> {
        (0..self.count).map(|index| format!("{}.{index}", self.key))
    }
}

/// One step for one spare. It is listed until its result is reported, or its procedure has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The procedure, for the agent's audit log.
    pub procedure: ProcedureId,
    /// The procedure's author, for the same log.
    pub author: Option<String>,
    /// The volumes that receive the data.
    pub spare: VolumeSet,
    /// See [`super::ProcedureOrder::keeps_set_id`].
    pub keeps_set_id: bool,
    /// Whether only the free space of the disk limits the data.
    pub is_unsized: bool,
    /// What to do.
    pub step: TransferStep,
}

/// What a [`Transfer`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferStep {
    /// Checks that the spare exists, and that its agent can read the volumes to be moved.
    Check(Option<VolumeSet>),
    /// Fills the spare from these volumes. Fails if a task uses them meanwhile.
    CopyVolumes(VolumeSet),
    /// Fills the spare from this backup.
    CopyBackup(Arc<Backup>),
    /// Gives this backup, which is a dump, to the command that loads it into the spare.
    LoadBackup(Arc<Backup>, BackupCommand),
    /// Runs the command that checks the data in the spare.
    CheckData(BackupCommand),
    /// Checks that a client has filled the spare.
    ConfirmUpload,
    /// Gives the directory of this volume to the spare. After a failure, it is unknown which of
    /// them has the data.
    Exchange(ExchangedVolume),
    /// Undoes that exchange if it has happened, and forbids it otherwise. This never fails, but
    /// is repeated until the agent confirms it.
    ExchangeBack(ExchangedVolume),
}

/// A single volume on the agent of a spare.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExchangedVolume {
    /// The role of its reservation.
    pub role: Role,
    /// Its persistence id.
    pub id: String,
}

impl TransferStep {
    /// The phase that this step belongs to. A spare has at most one step in each phase.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        match self {
            TransferStep::Check(_) => Phase::Preparing,
            TransferStep::CopyVolumes(_)
            | TransferStep::CopyBackup(_)
            | TransferStep::Exchange(_) => Phase::Copying,
            TransferStep::ExchangeBack(_) => Phase::Undoing,
            TransferStep::ConfirmUpload => Phase::Uploading,
            TransferStep::LoadBackup(..) => Phase::Loading,
            TransferStep::CheckData(_) => Phase::Checking,
        }
    }

    /// The command that the spare's agent runs.
    #[must_use]
    pub const fn command(&self) -> Option<&BackupCommand> {
        match self {
            TransferStep::LoadBackup(_, command) | TransferStep::CheckData(command) => {
                Some(command)
            }
            _ => None,
        }
    }
}
