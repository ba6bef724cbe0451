//! Counts the remaining machines whose loss the cluster would survive, after the drained machines
//! were switched off.

use crate::budget::Budget;
use crate::cluster::Snapshot;
use crate::compact::board::Board;
use crate::place::Crowd;
use std::ops::RangeInclusive;

/// The maximum length of a chain in which one task displaces the next.
const DEPTH: usize = 2;

/// Limits how often tasks are displaced for each placement order. The first number is divided by
/// (machines to check × all machines). The second number caps the result.
const EFFORT: (usize, usize) = (187_500, 1500);

/// Like [`EFFORT`], for the steps of the exhaustive search that places the tasks of one machine.
const STEPS: (usize, usize) = (5_000_000, 4000);

/// Counts the `doubtful` machines whose tasks fit elsewhere if that machine alone fails, without
/// moving any other task. Returns a lower and an upper bound. `after` is the state of `board` as a
/// snapshot.
///
/// This limits its own work, because it also runs after the budget is exhausted.
pub(super) fn spare(after: &Snapshot, board: &Board, doubtful: &[usize]) -> RangeInclusive<usize> {
    let mut crowd = Crowd::new(after, &[]);
    crowd.open.clone_from(&board.open);
    let shares = doubtful.len().max(1) * board.open.len().max(1);
    let effort = (EFFORT.0 / shares).min(EFFORT.1);
    let budget = Budget::default();
    let all_tasks = doubtful.iter().flat_map(|machine| &board.on[*machine]);
    let candidates = crowd.candidates(all_tasks.copied());
    let mut least = 0;
    let mut most = 0;
    for machine in doubtful.iter().copied() {
        let tasks = &board.on[machine];
        crowd.open[machine] = false;
        for task in tasks {
            crowd.evict(*task);
            crowd.loose[*task] = true;
        }
        // Try the exhaustive search first. It is usually fast, because most machines have a task
        // that fits nowhere else.
        let mut steps = (STEPS.0 / shares).clamp(2, STEPS.1);
        let found = crowd.fit(tasks, &candidates, &mut steps);
        let pushed = || effort > 0 && crowd.settle_all(tasks, DEPTH, effort, &budget).is_empty();
        least += usize::from(found.unwrap_or_else(pushed));
        most += usize::from(found != Some(false));
        crowd.undo(0);
        tasks.iter().for_each(|task| crowd.loose[*task] = false);
        crowd.open[machine] = board.open[machine];
    }
    least..=most
}
