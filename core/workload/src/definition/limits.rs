//! How much a task may use beyond its resources.

use serde::{Deserialize, Serialize};
use tepui_core::resources::Scalar;

/// The most that a task may use of one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// All that the host has free.
    Unlimited,
    /// It must not be less than the task's resource.
    AtMost(Scalar),
}

/// Where a limit is missing, the agent's flags decide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// In cpus.
    pub cpus: Option<Limit>,
    /// In MiB.
    pub mem: Option<Limit>,
}

impl ResourceLimits {
    /// The limits that are set, with the names of their resources.
    pub fn named(self) -> impl Iterator<Item = (&'static str, Limit)> {
        let both = [("cpus", self.cpus), ("mem", self.mem)].into_iter();
        both.filter_map(|(name, limit)| Some((name, limit?)))
    }
}
