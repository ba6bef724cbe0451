//! Lets scenarios plan the procedures about hosts as the commands do. Those plans need the app
//! scheduler's code, which this package does not contain.

use tepui_core::ids::AgentId;
use tepui_core::message::hosts::{DrainMethod, PlannedMove, RemovalOrder};
use tepui_core::time::Wall;
use tepui_core_master::MasterNode;

/// The cluster for which a plan is made.
#[derive(Clone, Copy, Debug)]
pub struct Planning<'a> {
    /// The leading master.
    pub master: &'a MasterNode,
    /// The time on its clock.
    pub now: Wall,
    /// The name of the scheduler of the workload `apps`.
    pub apps: Option<&'a str>,
}

/// Why a command would start no procedure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoPlan(pub String);

/// The plans of the commands.
#[derive(Clone, Copy, Debug)]
pub struct HostPlanner {
    /// The method of a plain drain of these agents.
    pub routed_first: fn(Planning<'_>, &[AgentId]) -> DrainMethod,
    /// The moves that balance the load.
    pub rebalance: fn(Planning<'_>) -> Result<Vec<PlannedMove>, NoPlan>,
    /// Checks the removal of a host, and decides how its agents are drained.
    pub removal: fn(Planning<'_>, &RemovalOrder) -> Result<RemovalOrder, NoPlan>,
}
