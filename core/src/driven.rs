//! What a node's loop needs to know about each state machine of this package.

use crate::agent::AgentNode;
use crate::executor::CommandExecutor;
use crate::machine::Driven;
use crate::scheduler::replicated::{self, Replicated, ReplicatedNode};
use crate::scheduler::{FrameworkNode, Logic};

/// How many effects one input may cause in an executor: an update for each of its tasks, and
/// retries.
const EXECUTOR_EFFECTS_MAX: usize = 1 << 18;

/// How many effects one input may cause in a framework, whose calls are bounded by its
/// configuration.
const FRAMEWORK_EFFECTS_MAX: usize = 1 << 18;

impl Driven for AgentNode {
    const EFFECTS_MAX: usize = crate::agent::EFFECTS_MAX;

    fn tick() -> crate::agent::Input {
        crate::agent::Input::Tick
    }
}

impl Driven for CommandExecutor {
    const EFFECTS_MAX: usize = EXECUTOR_EFFECTS_MAX;

    fn tick() -> crate::executor::Input {
        crate::executor::Input::Tick
    }
}

impl<F: Logic> Driven for FrameworkNode<F> {
    const EFFECTS_MAX: usize = FRAMEWORK_EFFECTS_MAX;

    fn tick() -> crate::scheduler::Input {
        crate::scheduler::Input::Tick
    }
}

impl<L: Replicated> Driven for ReplicatedNode<L> {
    const EFFECTS_MAX: usize = ReplicatedNode::<L>::EFFECTS_MAX;

    fn tick() -> replicated::Input<L::Request> {
        replicated::Input::Tick
    }
}
