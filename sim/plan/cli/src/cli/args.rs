//! Flags.

use super::agent_order::AgentOrders;
use super::compact::Compact;
use super::fit::Fit;
use super::fragmentation::Fragmentation;
use super::generate::Generate;
use super::grow::Grow;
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
    ///
    /// JSON: `policy`, `seed`, `arrivals` (what was run); `failed` (tasks without a place);
    /// `allocated_gpu_milli` (what the others took, in thousandths of a GPU); `f_count` (the last
    /// fragments, in milli times the number of typical tasks: an integer); `loads` (by load in
    /// percent: `alloc_pct` and `frag_pct` of all GPUs, `frag_idle_pct` of idle ones).
    ///
    /// On the page, lines are named at their right ends, and their shade spans all seeds. The
    /// colours suit the colour-blind, and are dashed when used again. The dotted line is all that
    /// was requested: where a policy leaves it, tasks begin to find no place.
    Replay(Replay),
    /// How many more tasks of each shape fit, and what runs out first.
    ///
    /// JSON: `fits` (all that was wanted); `fit_more` (how many really fit); `by_totals` (how many
    /// the sums promise); `mix_more_pct`, `mix_more_tasks` (by how much all kinds can grow
    /// together; null if some wait already, or on a very large cluster), `mix_bound_pct` (its
    /// proven bound); `orders_tried` (in vain; null if all fits or no order helps); `runs_out` (on
    /// how many machines each resource is the first to lack); `would_take_one_more` (machines,
    /// after all were placed); `obstacles` (the resources, reservations, constraints and limits
    /// that keep one more off the others, and off how many); `missing` (by resource: on how many
    /// machines, on how many it `alone` is in the way, how much more is needed at `least` and at
    /// the `median`).
    Fit(Fit),
    /// How much of the free resources is useless for the workload's tasks, by machine.
    ///
    /// JSON: `idle`, `stranded`; `frag_gpu_milli`, `frag_pct`, `frag_idle_pct`, `f_count`
    /// (fragments, as in replay); `kinds` (the tasks that count, and on how many machines one more
    /// fits); `groups` (sums by attribute and kind of machine); `machines` (the worst).
    Fragmentation(Fragmentation),
    /// How many machines a workload needs, which could be switched off now, and which moves of
    /// tasks free the most.
    ///
    /// JSON: `tasks`, `allow_pending` (how many of them may lack a place); `machines` (needed, by
    /// seed) with their `median` and `p90` (by the nearest rank); `bound` (no fewer are enough),
    /// `bound_by` (its proof). With --drain: `drainable`, `drainable_alone`, `drainable_at_most`
    /// (with any plan), `moves`, `cost`, `freed`; `spare` to `spare_at_most` (how many of the
    /// others may then fail, any one of them). With --moves: `groups`, `benefit`, `cost`, `before`
    /// and `after` (computed anew from the moved tasks), `violations_after` (spread), `places`
    /// (room), `moves_at_least` (both). With either: `violations`. With --survive:
    /// `outcome`, as in what-if.
    Compact(Compact),
    /// The cheapest mix of machine types for a workload, now and as it grows.
    ///
    /// JSON: `points` (each with `when`, `tasks`, their `kinds`, the `mix` of types, and the
    /// `capacity` and `free` of all machines); `price`, `bound`, `bound_by` (its proof), `gap_pct`
    /// (null if the bound is 0); `places` (machines by rack, in words; null if no type needs one);
    /// `price_at_once` (of the largest workload alone; null for one moment); `left_out` (`why`, and
    /// which attribute `helps`); `after_moves` (cheaper purchases: `mix`, `price`, `bound`,
    /// `places`, `moves` in order); like these, `room_for_daemons` (with `without_place`) and
    /// `exchange` (with `give_back`, `fleet_price`, `saving`).
    Grow(Grow),
    /// What happens to the running tasks when machines are lost or added, applications grow, or
    /// weights and quota change.
    ///
    /// JSON: `outcome` (`survives`, `does_not_survive` or `cannot_tell`); `survives` (in all that
    /// was tried); `losses` (how many were `tried`, and are `possible`); `how` (losses were
    /// chosen); `best_cases` (for each loss
    /// that is not survived: the `least` and `most` tasks without a place, the same
    /// `without_moves`, running tasks to be `moved`, constraints with `too_few` values left);
    /// `futures` (of over 64 losses only the worst;
    /// for each loss and seed: `lost`, `seed`, `survives`, `hit` for tasks that ran
    /// there, `ended` for those of daemons, `refused`, `notes`, `stages`). The stages `now`,
    /// `changed` and `lost` each have a `state`: `machines`, `runs`, `waits`, `frag_pct`, `roles`
    /// (share, guarantee, limit), `applications`, `waiting` (why), `headroom`.
    WhatIf(WhatIf),
    /// Generate a small random cluster and its tasks, to try the other commands with.
    #[command(hide = true)]
    Generate(Generate),
    /// Simulate tasks that start and end, and compare the orders in which the allocator offers
    /// agents.
    AgentOrder(AgentOrders),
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
