//! Counts the machines that may fail after others were switched off.

use crate::budget::Budget;
use crate::cluster::Snapshot;
use crate::compact::board::Board;
use crate::place::Crowd;
use std::ops::RangeInclusive;

/// How deep a chain of tasks may go that push each other aside.
const DEPTH: usize = 2;

/// How often tasks are pushed aside in each order, times the machines to try and all machines; and
/// the most for one machine.
const EFFORT: (usize, usize) = (187_500, 1500);

/// Like [`EFFORT`], for the steps of the exhaustive search that places the tasks of one machine.
const STEPS: (usize, usize) = (5_000_000, 4000);

/// How many of the `doubtful` machines may fail, any one of them, while all tasks on the others
/// stay: at least and at most. `after` is the cluster of the board.
///
/// This limits its own work, because it also runs after the budget has ended.
pub(super) fn spare(after: &Snapshot, board: &Board, doubtful: &[usize]) -> RangeInclusive<usize> {
    let mut crowd = Crowd::new(after, &[]);
    crowd.open.clone_from(&board.open);
    let shares = doubtful.len().max(1) * board.open.len().max(1);
    let effort = (EFFORT.0 / shares).min(EFFORT.1);
    let budget = Budget::default();
    let mut least = 0;
    let mut most = 0;
    for machine in doubtful.iter().copied() {
        let tasks = &board.on[machine];
        crowd.open[machine] = false;
        for task in tasks {
            crowd.evict(*task);
            crowd.loose[*task] = true;
        }
        // Most machines have a task that fits nowhere, which this finds at once.
        let found = crowd.fit(tasks, &mut (STEPS.0 / shares).clamp(2, STEPS.1));
        let pushed = || effort > 0 && crowd.settle_all(tasks, DEPTH, effort, &budget).is_empty();
        least += usize::from(found.unwrap_or_else(pushed));
        most += usize::from(found != Some(false));
        crowd.undo(0);
        tasks.iter().for_each(|task| crowd.loose[*task] = false);
        crowd.open[machine] = board.open[machine];
    }
    least..=most
}
