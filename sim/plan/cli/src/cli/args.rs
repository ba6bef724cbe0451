//! The subcommands of `tepui plan`.

use super::agent_order::AgentOrders;
use super::compact::Compact;
use super::fit::Fit;
use super::fragmentation::Fragmentation;
use super::generate::Generate;
use super::grow::Grow;
use super::replay::Replay;
use super::sharing::Sharing;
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
    /// JSON: `policy`, `seed`, `arrivals` (what was run); `failed` (unplaced tasks);
    /// `allocated_gpu_milli` (used by the placed tasks, in thousandths of a GPU); `f_count` (the
    /// final fragmentation, in milli times the number of typical tasks: an integer); `loads` (by
    /// load in percent: `alloc_pct` and `frag_pct` of all GPUs, `frag_idle_pct` of idle ones).
    ///
    /// In the HTML report, lines are labelled at their right ends, and the shaded band spans all
    /// seeds. The colours are colour-blind safe, and a reused colour is dashed. The dotted line is
    /// the total requested: where a policy falls below it, tasks stop fitting.
    Replay(Replay),
    /// Show how many more tasks of each shape fit, and which resource runs out first.
    ///
    /// JSON: `fits` (whether all requested tasks fit); `fit_more` (how many really fit);
    /// `by_totals` (how many the sums of free resources suggest); `mix_more_pct`, `mix_more_tasks`
    /// (by how much all kinds can grow together; null if some tasks are already waiting, or on a
    /// very large cluster), `mix_bound_pct` (its proven bound); `orders_tried` (without success;
    /// null if everything fits or no order helps); `runs_out` (on how many machines each resource
    /// runs out first); `would_take_one_more` (machines, after all tasks were placed); `obstacles`
    /// (the resources, reservations, constraints and limits that block one more task, and on how
    /// many machines); `missing` (by resource: on how many machines, on how many it `alone` blocks
    /// the task, how much more is needed at `least` and at the `median`).
    Fit(Fit),
    /// Show how much of the free resources the workload's tasks cannot use, by machine.
    ///
    /// JSON: `idle`, `stranded`; `frag_gpu_milli`, `frag_pct`, `frag_idle_pct`, `f_count`
    /// (fragments, as in replay); `kinds` (the tasks considered, and on how many machines one more
    /// fits); `groups` (sums by attribute and kind of machine); `machines` (the worst).
    Fragmentation(Fragmentation),
    /// Show how many machines a workload needs, which could be switched off now, and which task
    /// moves free the most.
    ///
    /// JSON: `tasks`, `allow_pending` (how many of them may stay unplaced); `machines` (needed, by
    /// seed) with their `median` and `p90` (nearest rank); `bound` (a lower bound), `bound_by` (its
    /// proof). With --drain: `drainable`, `drainable_alone`, `drainable_at_most` (with any plan),
    /// `moves`, `cost`, `freed`; `spare` to `spare_at_most` (how many of the remaining machines
    /// could fail, one at a time). With --moves: `groups`, `benefit`, `cost`, `before` and `after`
    /// (recomputed from the moved tasks), `violations_after` (goal spread), `places` (goal room),
    /// `moves_at_least` (both goals). With either flag: `violations`. With --survive: `outcome`, as
    /// in what-if.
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
    /// Show how many machines services and batch work need apart, and how many if they share them.
    ///
    /// JSON: `apart`, `shared`, `saved` (machines; null if no number is enough), `saved_pct`;
    /// `needs_preemption` (for that saving); `clusters` (`services`, `batch`, `shared` and
    /// `shared_with_preemption`, each with its `machines`, `cpu_milli`, `memory_mib`, `gpus`,
    /// `preemptions`, the run time that these destroy as `lost_s`, and `service_waits` and
    /// `batch_waits` with `tasks`, how many `waited`, `mean_s` and `longest_s`).
    Sharing(Sharing),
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
