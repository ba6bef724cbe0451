//! Configures the node loop for each of the core's state machines. The ports of masters, agents and
//! schedulers are in their own packages.

pub mod framework;

use crate::driver::Driven;
use rustix::rand::{GetRandomFlags, getrandom};
use std::io;
use tepui_core::agent::AgentNode;
use tepui_core::executor::CommandExecutor;
use tepui_core::log;
use tepui_core::master::MasterNode;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{self, Replicated, ReplicatedNode};
use tepui_core::scheduler::{FrameworkNode, Logic};

/// How many effects one input may cause in an executor: an update for each of its tasks, and
/// retries.
const EXECUTOR_EFFECTS_MAX: usize = 1 << 18;

/// How many effects one input may cause in a framework, whose calls are bounded by its
/// configuration.
const FRAMEWORK_EFFECTS_MAX: usize = 1 << 18;

impl Driven for MasterNode {
    const EFFECTS_MAX: usize = MasterNode::EFFECTS_MAX;

    fn tick() -> tepui_core::master::Input {
        tepui_core::master::Input::Tick
    }
}

impl Driven for AgentNode {
    const EFFECTS_MAX: usize = tepui_core::agent::EFFECTS_MAX;

    fn tick() -> tepui_core::agent::Input {
        tepui_core::agent::Input::Tick
    }
}

impl Driven for CommandExecutor {
    const EFFECTS_MAX: usize = EXECUTOR_EFFECTS_MAX;

    fn tick() -> tepui_core::executor::Input {
        tepui_core::executor::Input::Tick
    }
}

impl<F: Logic> Driven for FrameworkNode<F> {
    const EFFECTS_MAX: usize = FRAMEWORK_EFFECTS_MAX;

    fn tick() -> tepui_core::scheduler::Input {
        tepui_core::scheduler::Input::Tick
    }
}

impl<L: Replicated> Driven for ReplicatedNode<L> {
    const EFFECTS_MAX: usize = ReplicatedNode::<L>::EFFECTS_MAX;

    fn tick() -> replicated::Input<L::Request> {
        replicated::Input::Tick
    }
}

impl Driven for log::Node {
    const EFFECTS_MAX: usize = 1 << 20;

    fn tick() -> log::Input {
        log::Input::Tick
    }
}

/// A random number generator with a fresh seed, so that no two runs share their random numbers.
///
/// # Errors
/// When the host has no entropy.
pub fn fresh_rng(name: &str) -> io::Result<Rng> {
    let mut seed = [0; 8];
    // The kernel always fills a buffer of up to 256 bytes completely.
    rustix::io::retry_on_intr(|| getrandom(&mut seed, GetRandomFlags::empty()))?;
    Ok(Rng::from_seed(u64::from_le_bytes(seed), name))
}
