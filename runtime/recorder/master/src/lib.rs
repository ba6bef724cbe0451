//! The parts of recording that only masters need.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::message::replicated::{Transaction, Value};
use tepui_core::model::{TaskState, VolumeDirectory};
use tepui_core::wire::Format;
use tepui_core_master::log::Action;
use tepui_core_master::registry::{Batch, Registry};
use tepui_core_master::{
    self as master, Direct, MasterNode, Opaque, OpaqueError, ProcedureEntry, leading,
};
use tepui_recorder::pack::{Packed, Packer};
use tepui_recorder::tape::{check, through};
use tepui_recorder::{Recorded, format};

/// The marker of a master's [`Recorded`].
#[derive(Debug)]
pub struct OfMasters;

/// Whether a task's state is a failure, which gets a line in the recording. `Finished` and `Killed`
/// are too frequent for that.
fn is_failure(state: TaskState) -> bool {
    use TaskState::{Finished, Killed, Unreachable};
    state == Unreachable || state.is_terminal() && !matches!(state, Finished | Killed)
}

impl Recorded<OfMasters> for MasterNode {
    const ACTIVE: &'static str = format::LEADS;

    fn pack(&self, to: &mut Packer) -> Packed {
        to.pack(self)
    }

    #[inline]
    fn pack_effect(effect: &master::Effect, to: &mut Packer) -> Packed {
        match effect {
            // Pack only the position. Packing the effect would encode the whole registry on the
            // node's thread.
            master::Effect::EncodeSnapshot { through, .. } => to.pack(through),
            effect => to.pack(effect),
        }
    }

    #[inline]
    fn line(effect: &master::Effect) -> Option<&dyn ToString> {
        use leading::Notice::{Ignored, Offered, Probe, Rescinded, TaskSaid, TaskState};
        use master::Notice::{Cluster, Stored};
        match effect {
            master::Effect::Halt(fatal) => Some(fatal),
            master::Effect::Notice(notice) => match notice {
                Cluster(TaskState { to, .. }) if !is_failure(*to) => None,
                Cluster(TaskSaid { .. } | Offered { .. } | Rescinded { .. }) => None,
                Cluster(Probe(_) | Ignored { .. }) | Stored { .. } => None,
                notice => Some(notice),
            },
            _ => None,
        }
    }

    #[inline]
    fn is_active(&self) -> bool {
        self.leading().is_some()
    }

    fn gauges(&self) -> Vec<(&'static str, usize)> {
        let summary = self
            .leading()
            .map(leading::Leading::summary)
            .unwrap_or_default();
        let tasks = |state| summary.tasks[state as usize];
        vec![
            ("agents", summary.agents),
            ("running tasks", tasks(TaskState::Running)),
            ("staging tasks", tasks(TaskState::Staging)),
            ("unreachable tasks", tasks(TaskState::Unreachable)),
        ]
    }
}

/// Routes everything that a master computes from opaque bytes through the tape, which records the
/// results. A replay sees only placeholders for those bytes, and cannot compute the results itself.
pub fn read_through_tape(master: &mut MasterNode) {
    master.read_opaque_bytes_with(&Taped);
    master.read_launches_with(|task, executor, user| {
        through(|| {
            tepui_mesos::launch::of_task(task, executor, user).map_err(|error| error.to_string())
        })
    });
}

struct Taped;

/// A wrapper whose field name makes the recorder hide the digest.
#[derive(Serialize, Deserialize)]
struct Digest {
    digest: u64,
}

impl Opaque for Taped {
    fn record(&self, encoded: Arc<[u8]>) -> Arc<[u8]> {
        let batch = || Direct.batch(&encoded, &Format::PRESENT);
        check(batch, "it stores other operations in the registry");
        // Record the encoded log record on the tape. Other masters may later send the same record
        // to this one, and in a replay both copies must be the same placeholder.
        through(|| Value(encoded)).0
    }

    fn batch(&self, record: &[u8], format: &Format) -> Result<Batch, OpaqueError> {
        through(|| Direct.batch(record, format))
    }

    fn registry(&self, snapshot: &[u8], format: &Format) -> Result<Registry, OpaqueError> {
        through(|| Direct.registry(snapshot, format))
    }

    fn transaction(&self, parts: &[u8]) -> Result<Transaction, OpaqueError> {
        through(|| Direct.transaction(parts))
    }

    fn own_transaction(&self, encoded: Arc<[u8]>) -> Arc<[u8]> {
        through(|| Value(encoded)).0
    }

    fn procedure_entry(&self, value: &[u8]) -> Result<ProcedureEntry, OpaqueError> {
        through(|| Direct.procedure_entry(value))
    }

    fn volume_directory(&self, value: &[u8]) -> Result<VolumeDirectory, OpaqueError> {
        through(|| Direct.volume_directory(value))
    }

    fn job_handover(&self, value: &[u8]) -> Result<JobHandover, OpaqueError> {
        through(|| Direct.job_handover(value))
    }

    fn adoption(&self, value: &[u8]) -> Result<Adoption, OpaqueError> {
        through(|| Direct.adoption(value))
    }

    fn digest(&self, before: u64, action: &Action) -> u64 {
        let digest = || Direct.digest(before, action);
        through(|| Digest { digest: digest() }).digest
    }
}
