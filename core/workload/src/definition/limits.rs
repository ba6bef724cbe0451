//! Resource limits: how much of a resource a task may use beyond the amount that it requested.

use serde::{Deserialize, Serialize};
use tepui_core::resources::Scalar;

/// The limit on a task's use of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// The task may use whatever the host has free.
    Unlimited,
    /// A fixed limit, which must not be less than the task's requested amount.
    AtMost(Scalar),
}

/// A task's CPU and memory limits. Where one is missing, the agent's flags decide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// The CPU limit, in CPUs.
    pub cpus: Option<Limit>,
    /// The memory limit, in MiB.
    pub mem: Option<Limit>,
}

impl ResourceLimits {
    /// The limits that are set, with the names of their resources.
    pub fn named(self) -> impl Iterator<Item = (&'static str, Limit)> {
        let both = [("cpus", self.cpus), ("mem", self.mem)].into_iter();
        both.filter_map(|(name, limit)| Some((name, limit?)))
    }
}
