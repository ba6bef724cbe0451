//! The parts of recording that differ between agents and schedulers.

use crate::pack::{Packed, Packer};
use serde::Serialize;
use tepui_core::agent::{self, AgentNode};
use tepui_core::machine::Machine;
use tepui_core::scheduler::replicated::{self, Recordable, ReplicatedNode};

/// A state machine that can be recorded.
///
/// The methods that run for every step are `#[inline]`, so that they are compiled with their
/// caller, which is optimized for speed. All other methods are compiled in this package, which is
/// optimized for size.
///
/// With a `Marker` of its own, another package can implement this for a machine that it does not
/// define. So agents and schedulers do not depend on the master.
pub trait Recorded<Marker = ()>: Machine<Input: Serialize> + Clone + Send + 'static {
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
