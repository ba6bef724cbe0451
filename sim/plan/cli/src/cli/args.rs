//! Flags.

use super::agent_order::AgentOrders;
use super::compact::Compact;
use super::fit::Fit;
use super::fragmentation::Fragmentation;
use super::generate::Generate;
use super::grow::Grow;
use super::outputs::Outputs;
use super::replay::Replay;
use super::what_if::WhatIf;
use clap::{Parser, Subcommand};

/// Plan capacity: what really fits, what is stranded, what can be switched off.
#[derive(Debug, Parser)]
#[command(name = "tepui plan", max_term_width = 100)]
pub(super) struct Arguments {
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run a workload through placement policies and compare them.
    Replay(Replay),
    /// How many more tasks of each shape fit, and what runs out first.
    Fit(Fit),
    /// How much of the free resources is useless for the workload's tasks, by machine.
    Fragmentation(Fragmentation),
    /// How many machines a workload needs, which could be switched off now, and which moves of
    /// tasks free the most.
    Compact(Compact),
    /// The cheapest mix of machine types for a workload, now and as it grows.
    Grow(Grow),
    /// What happens to the running tasks when machines are lost or added, applications grow, or
    /// weights and quota change.
    WhatIf(WhatIf),
    /// Generate a small random cluster and its tasks, to try the other commands with.
    #[command(hide = true)]
    Generate(Generate),
    /// Simulate tasks that start and end, and compare the orders in which the allocator offers
    /// agents.
    AgentOrder(AgentOrders),
}

impl Command {
    pub(super) fn outputs(&mut self) -> Option<&mut Outputs> {
        Some(match self {
            Command::Replay(arguments) => &mut arguments.outputs,
            Command::Fit(arguments) => &mut arguments.outputs,
            Command::Fragmentation(arguments) => &mut arguments.outputs,
            Command::Compact(arguments) => &mut arguments.outputs,
            Command::Grow(arguments) => &mut arguments.outputs,
            Command::WhatIf(arguments) => &mut arguments.outputs,
            Command::AgentOrder(arguments) => &mut arguments.outputs,
            Command::Generate(_) => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_consistent() {
        use clap::CommandFactory;
        Arguments::command().debug_assert();
    }
}
