//! What is stored about a procedure.

use crate::Writes;
use crate::api::{Absence, Backup};
use crate::definition::{PathId, Version};
use crate::keys::{self, PROCEDURE};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Phase, Procedure};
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
    pub origin: DataOrigin,
    pub target: AgentId,
    pub target_name: String,
    /// The apps of the pairs, each with its `last_config_change_at` at the start. The checks of the
    /// plan are void once that differs.
    pub apps: Vec<(PathId, Version)>,
    pub pairs: Vec<VolumePair>,
    /// Whether no task may run on the sources.
    pub is_holding: bool,
    /// How many times a new leader has started the copy again.
    pub restarts: u32,
    /// Whether the client has reported the end of its upload.
    pub is_uploaded: bool,
}

/// Where the data for the spares comes from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum DataOrigin {
    /// Each spare gets the data of the volume that it replaces.
    Sources,
    Backup(Arc<Backup>),
    Upload,
}

/// A spare, and the volume whose place it takes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct VolumePair {
    pub app: PathId,
    /// `None` if the app had no volume.
    pub source: Option<SourceVolume>,
    pub spare: Arc<str>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SourceVolume {
    pub key: Arc<str>,
    pub agent: Arc<Agent>,
    /// Whether the agent was absent at the start, so that nothing waits for its task to stop.
    pub was_absent: bool,
    /// What the scheduler had recorded about the agent at the start.
    pub earlier_absence: Option<Absence>,
}

impl Record {
    pub fn store(&self, writes: &mut Writes) {
        writes.put(keys::key(PROCEDURE, &self.common.id), wire::encode(self));
    }

    /// The volumes that the spares replace, each with its app.
    pub fn sources(&self) -> impl Iterator<Item = (&PathId, &SourceVolume)> {
        let pairs = self.pairs.iter();
        pairs.filter_map(|pair| Some((&pair.app, pair.source.as_ref()?)))
    }

    pub fn has_swapped(&self) -> bool {
        self.common.phase == Phase::Starting
    }

    pub fn backup(&self) -> Option<&Arc<Backup>> {
        match &self.origin {
            DataOrigin::Backup(backup) => Some(backup),
            DataOrigin::Sources | DataOrigin::Upload => None,
        }
    }

    /// The ids of the apps, for messages.
    pub fn subject(&self) -> String {
        self.common.subjects.join(", ")
    }
}
