//! The inputs from which the scheduler places and enlarges named volumes.

use crate::definition::PathId;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::resources::Role;
use tepui_workload::{Census, Needs};

/// Named volumes that wait for space on one agent: the new volumes of a set, or one that must grow.
#[derive(Clone, Debug)]
pub struct VolumeDemand {
    /// The ids of the volumes. Not empty.
    pub volumes: Vec<PathId>,
    /// Whether the volume exists and must grow. Its apps do not wait for that.
    pub is_growth: bool,
    /// Whether the volumes go to the agent of another volume, which is not decided yet.
    pub is_undecided: bool,
    /// The role of the volumes.
    pub role: Role,
    /// The constraints of all apps of the set, or the agent that the set already has.
    pub census: Census,
    /// The agents that one of the apps cannot use.
    pub excluded: BTreeSet<AgentId>,
    /// What one offer must contain, in the order in which the scheduler tries these. An entry with
    /// an agent applies only to that agent.
    pub attempts: Vec<(Option<AgentId>, Needs)>,
    /// What the volumes themselves take on the chosen agent.
    pub space: Needs,
}
