use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How an agent is drained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainConfig {
    /// The longest grace period for a task to end. `None` leaves each task its own grace period.
    pub max_grace_period: Option<Duration>,
    /// Whether the agent is marked as permanently gone once it is drained.
    pub mark_gone: bool,
}

/// The progress of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainState {
    /// Tasks may still be running on the agent.
    Draining,
    /// No tasks are running on the agent.
    Drained,
}

/// The drain of an agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainInfo {
    /// Whether the drain is still in progress or is complete.
    pub state: DrainState,
    /// How the agent is drained.
    pub config: DrainConfig,
}

/// Marks an agent as draining, drained or deactivated until an operator reactivates it. The
/// resources of a marked agent are never offered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentMark {
    /// Set during and after a drain. `None` means that the agent is only deactivated.
    pub drain: Option<DrainInfo>,
}
