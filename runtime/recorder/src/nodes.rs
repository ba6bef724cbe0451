//! The parts of recording that differ between masters, agents and schedulers.

use crate::pack::{Packed, Packer};
use crate::tape::{check, through};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tepui_core::agent::{self, AgentNode};
use tepui_core::log::Action;
use tepui_core::machine::Machine;
use tepui_core::master::{self, Direct, MasterNode, Opaque, OpaqueError, ProcedureEntry, leading};
use tepui_core::message::replicated::{Transaction, Value};
use tepui_core::model::{TaskState, VolumeDirectory};
use tepui_core::registry::{Batch, Registry};
use tepui_core::scheduler::replicated::{self, Recordable, ReplicatedNode};
use tepui_core::wire::Format;

/// A state machine that can be recorded.
///
/// The methods that run for every step are `#[inline]`, so that they are compiled with their
/// caller, which is optimized for speed. All other methods are compiled in this package, which is
/// optimized for size.
pub trait Recorded: Machine<Input: Serialize> + Clone + Send + 'static {
    /// The name of the gauge that records the result of [`Recorded::is_active`].
    const ACTIVE: &'static str;

    /// A scheduler builds its state from opaque bytes in the step in which it becomes active. That
    /// step cannot be replayed, so a new segment begins after it.
    const IS_SCHEDULER: bool = false;

    fn pack(&self, to: &mut Packer) -> Packed;

    /// Packs the parts of an effect that its checksum covers.
    fn pack_effect(effect: &Self::Effect, to: &mut Packer) -> Packed;

    /// The line that a replay displays for an effect.
    fn line(effect: &Self::Effect) -> Option<&dyn ToString>;

    /// Whether the node leads or, for an agent, whether it is registered.
    fn is_active(&self) -> bool;

    /// Counts of tasks and agents. Their sum predicts the size of the state.
    fn gauges(&self) -> Vec<(&'static str, usize)>;
}

/// Whether a task's state is a failure, which gets a line in the recording. `Finished` and `Killed`
/// are too frequent for that.
fn is_failure(state: TaskState) -> bool {
    use TaskState::{Finished, Killed, Unreachable};
    state == Unreachable || state.is_terminal() && !matches!(state, Finished | Killed)
}

impl Recorded for MasterNode {
    const ACTIVE: &'static str = crate::format::LEADS;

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

impl Recorded for AgentNode {
    const ACTIVE: &'static str = crate::format::FOLLOWS;

    fn pack(&self, to: &mut Packer) -> Packed {
        to.pack(self)
    }

    #[inline]
    fn pack_effect(effect: &agent::Effect, to: &mut Packer) -> Packed {
        to.pack(effect)
    }

    fn line(effect: &agent::Effect) -> Option<&dyn ToString> {
        match effect {
            agent::Effect::Halt(fatal) => Some(fatal),
            agent::Effect::Notice(agent::Notice::Probe(_)) => None,
            agent::Effect::Notice(notice) => Some(notice),
            _ => None,
        }
    }

    fn is_active(&self) -> bool {
        self.registered_with().is_some()
    }

    fn gauges(&self) -> Vec<(&'static str, usize)> {
        vec![("tasks", self.checkpoint().task_count())]
    }
}

impl<L> Recorded for ReplicatedNode<L>
where
    L: Recordable<Config: Send, Request: Serialize, Answer: Send, Output: Send> + Clone + Send,
{
    const ACTIVE: &'static str = crate::format::LEADS;
    const IS_SCHEDULER: bool = true;

    fn pack(&self, to: &mut Packer) -> Packed {
        to.pack(self)
    }

    fn pack_effect(effect: &Self::Effect, to: &mut Packer) -> Packed {
        // A scheduler builds commands and payloads from hidden values, so a replay builds different
        // ones. Leave them out of the checksum.
        to.omit_hidden();
        to.pack(effect)
    }

    fn line(effect: &Self::Effect) -> Option<&dyn ToString> {
        match effect {
            replicated::Effect::Notice(notice) => Some(notice),
            _ => None,
        }
    }

    fn is_active(&self) -> bool {
        self.logic().is_some()
    }

    fn gauges(&self) -> Vec<(&'static str, usize)> {
        Vec::new()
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

    fn digest(&self, before: u64, action: &Action) -> u64 {
        let digest = || Direct.digest(before, action);
        through(|| Digest { digest: digest() }).digest
    }
}
