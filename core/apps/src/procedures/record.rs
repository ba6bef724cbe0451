//! What is stored about a procedure.

use super::Scope;
use super::conversion::Conversion;
use super::scratch::ScratchWork;
use crate::Writes;
use crate::api::{Absence, Backup, ExchangedVolume};
use crate::definition::Owner;
use crate::definition::{PathId, Version};
use crate::keys::{self, PROCEDURE};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Kind, Outcome, Phase, Procedure};
use tepui_core::wire;
use tepui_workload::Agent;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "VolumeProcedure")]
pub(super) struct Record {
    pub common: Procedure,
    /// The term of the last leader that has worked on the procedure.
    pub term: u64,
    /// Orders the procedures that have ended.
    pub end_serial: u64,
    /// See [`crate::ProcedureOrder::wait`].
    pub wait: Duration,
    pub keeps_set_id: bool,
    pub target: AgentId,
    pub target_name: String,
    /// What the scheduler had recorded about the target at the start.
    pub target_absence: Option<Absence>,
    /// What no other procedure may change meanwhile.
    pub scope: Scope,
    /// The apps and named volumes that the plan has checked, each with its `last_config_change_at`
    /// at the start. The checks are void once that differs.
    pub versions: Vec<(PathId, Version)>,
    /// The keys of the scope's attached volumes at the start, if the procedure depends on all of
    /// them.
    pub attached: Option<Vec<Arc<str>>>,
    /// Whether the procedure is about a named volume that its group no longer defines.
    pub is_unused: bool,
    /// The named volumes that a hold closes. If there are none, it covers only the sources.
    pub closed: Vec<PathId>,
    /// See [`crate::VolumePlan::apps`].
    pub apps: Vec<PathId>,
    pub pairs: Vec<VolumePair>,
    pub hold: Hold,
    /// How many times a new leader has started the copy again.
    pub restarts: u32,
    /// Whether the client has reported the end of its upload.
    pub is_uploaded: bool,
    pub conversion: Option<Conversion>,
}

/// How far a procedure keeps tasks off its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename = "ProcedureHold")]
pub(super) enum Hold {
    Nothing,
    /// No new task mounts the named volumes. Their apps serve until the last job has ended.
    Closed,
    Stopped,
}

/// Where the data for a spare comes from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum DataOrigin {
    /// A copy of the volume that the spare replaces.
    Source,
    Backup(Arc<Backup>),
    Upload,
    /// The spare stays empty, because its named volume has no data yet.
    Nowhere,
    /// The directory of this part of the source.
    Exchange(ExchangedVolume),
}

/// A spare, and the volume whose place it takes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct VolumePair {
    /// The app or named volume that gets the spare.
    #[serde(rename = "app")]
    pub owner: Owner,
    /// `None` if there was no volume.
    pub source: Option<SourceVolume>,
    pub spare: Arc<str>,
    pub origin: DataOrigin,
    pub is_unsized: bool,
    #[serde(default)]
    pub scratch: Option<ScratchWork>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SourceVolume {
    /// The app or named volume that it is attached to.
    pub owner: Owner,
    pub key: Arc<str>,
    pub agent: Arc<Agent>,
    /// Whether the agent was absent at the start, so that nothing waits for its task to stop.
    pub was_absent: bool,
    /// What the scheduler had recorded about the agent at the start.
    pub earlier_absence: Option<Absence>,
}

/// Why a procedure ends.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "ProcedureEnding")]
pub(super) struct Ending {
    pub outcome: Outcome,
    /// The start of the result's text. Empty after a success.
    pub why: String,
}

impl Ending {
    pub fn failed(why: String) -> Ending {
        Ending {
            outcome: Outcome::Failed,
            why,
        }
    }
}

impl VolumePair {
    /// Whether an agent must do or confirm something for this spare in `phase`.
    pub fn has_work_in(&self, phase: Phase) -> bool {
        let has_command = |phase| self.scratch.iter().any(|one| one.text_in(phase).is_some());
        match self.origin {
            _ if phase == Phase::Preparing || has_command(phase) => true,
            _ if has_command(Phase::Loading) => false,
            DataOrigin::Source | DataOrigin::Backup(_) => phase == Phase::Copying,
            DataOrigin::Upload => phase == Phase::Uploading,
            DataOrigin::Nowhere => false,
            DataOrigin::Exchange(_) => matches!(phase, Phase::Copying | Phase::Undoing),
        }
    }

    pub fn backup(&self) -> Option<&Arc<Backup>> {
        match &self.origin {
            DataOrigin::Backup(backup) => Some(backup),
            _ => None,
        }
    }
}

impl Record {
    pub fn store(&self, writes: &mut Writes) {
        writes.put(keys::key(PROCEDURE, &self.common.id), wire::encode(self));
    }

    /// The volumes that the spares replace. That of a conversion occurs once for each spare.
    pub fn sources(&self) -> impl Iterator<Item = &SourceVolume> {
        self.pairs.iter().filter_map(|pair| pair.source.as_ref())
    }

    pub fn has_swapped(&self) -> bool {
        self.common.phase == Phase::Starting
    }

    /// Whether the spares get the current data, so that the tasks must stop first.
    pub fn reads_sources(&self) -> bool {
        matches!(self.common.kind, Kind::Move | Kind::Convert)
    }

    /// See [`Conversion::is_unsettled`].
    pub fn is_unsettled(&self) -> bool {
        self.conversion.as_ref().is_some_and(|one| one.is_unsettled)
    }

    /// The backup for the volume that the user has named, whose pair is the first.
    pub fn backup(&self) -> Option<&Arc<Backup>> {
        self.pairs.first()?.backup()
    }

    /// The names of the apps or named volumes, for messages.
    pub fn subject(&self) -> String {
        self.common.subjects.join(", ")
    }
}
