//! Finds moves for a running cluster that balance the load of its machines.
//!
//! The load of a machine is the requested share of its cpus or of its memory, whichever is larger.

use super::board::Board;
use super::{Move, Terms};
use crate::budget::Budget;
use crate::cluster::Snapshot;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// A move is made only if the target machine's load afterwards is at most this fraction of the
/// source machine's load before. Smaller gains are not worth restarting a task.
const WORTHWHILE: f64 = 0.9;

/// Returns up to `most` moves that balance the load, in order. The search stops when no single move
/// is worthwhile. It always terminates, because each move lowers the source machine's load and
/// keeps the target machine below the source's previous load.
#[must_use]
pub fn balance(snapshot: &Snapshot, terms: &Terms, most: usize, budget: &Budget) -> Vec<Move> {
    let mut board = Board::new(snapshot, terms);
    // The machines from which no move was found.
    let mut stuck = BTreeSet::new();
    let mut made = 0;
    while board.moves.len() < most && board.spend(budget) {
        let load = |machine: &usize| load(snapshot, &board, *machine, None);
        let left = (0..board.free.len()).filter(|one| terms.open[*one] && !stuck.contains(one));
        let Some(from) = left.max_by(|one, other| load(one).total_cmp(&load(other))) else {
            // Retry the stuck machines if later moves may have freed capacity for their tasks.
            if core::mem::replace(&mut made, board.moves.len()) == made {
                break;
            }
            stuck.clear();
            continue;
        };
        board.steps += (board.free.len() * (1 + board.on[from].len())) as u64;
        match best_move(snapshot, &board, from) {
            Some((task, to)) => board.go(task, board.usual(task, to)),
            None => drop(stuck.insert(from)),
        }
    }
    board.moves
}

/// The load that a machine would have if a task were added to it (sign 1) or removed from it (sign
/// -1).
fn load(snapshot: &Snapshot, board: &Board<'_>, machine: usize, with: Option<(usize, i64)>) -> f64 {
    let all = &snapshot.machines[machine].capacity;
    let free = &board.free[machine];
    let (cpus, memory) = with.map_or((0, 0), |(task, sign)| {
        let shape = board.shape(task);
        (sign * shape.cpu_milli, sign * shape.memory_mib)
    });
    let share = |all: i64, free: i64| (all - free) as f64 / all.max(1) as f64;
    let cpus = share(all.cpu_milli, free.cpu_milli - cpus);
    cpus.max(share(all.memory_mib, free.memory_mib - memory))
}

/// Chooses a task on the machine `from` and a target machine for it, so that the higher of the two
/// machines' loads after the move is as low as possible.
fn best_move(snapshot: &Snapshot, board: &Board<'_>, from: usize) -> Option<(usize, usize)> {
    let before = load(snapshot, board, from, None);
    let movable = board.on[from]
        .iter()
        .filter(|one| board.terms.movable[**one]);
    let each = movable.filter_map(|&task| {
        let left =
            Some(load(snapshot, board, from, Some((task, -1)))).filter(|now| *now < before)?;
        let all = (0..board.free.len()).map(|to| (load(snapshot, board, to, Some((task, 1))), to));
        let allowed =
            all.filter(|(load, to)| *load <= WORTHWHILE * before && board.allows(task, *to));
        let (there, to) = allowed.min_by(|one, other| one.0.total_cmp(&other.0))?;
        let application = |one: &usize| &snapshot.running[*one].task.application;
        let count = |machine: usize| {
            let own = board.on[machine].iter();
            own.filter(|one| application(one) == application(&task))
                .count() as i64
        };
        // Positive floats sort in the same order as their bit patterns. Among equally good moves,
        // the one that spreads its application best wins.
        let higher = there.max(left).to_bits();
        Some((higher, Reverse(count(from) - count(to)), task, to))
    });
    each.min().map(|(_, _, task, to)| (task, to))
}
