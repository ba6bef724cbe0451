//! Finds the moves with the best benefit for their cost.
//!
//! The goal (fewer fragments, empty machines, or room for one shape) is a sum over machines, so the
//! benefit of a move is how much it changes the value of two machines. The search is greedy. For
//! each machine, it forms the group of tasks whose moves to other machines have the best benefit
//! for their cost. Then it carries out the best of these groups. A group can have more than one
//! task, because the first moves may have no benefit by themselves: a machine is empty only after
//! its last task has left. Groups are evaluated again only when they are the best candidate (as in
//! Minoux, "Accelerated greedy algorithms for maximizing submodular set functions", 1978). The sums
//! here are not submodular, so all groups are evaluated once more before the search ends.
//!
//! No task is moved twice. Each task fits on its new machine while it still runs on the old one.

mod board;
mod goal;

pub use goal::Goal;

use super::moves::{Move, Terms, carry_out};
use crate::cluster::{Demand, Snapshot};
use crate::fit::Occupied;
use crate::parallel::in_parallel;
use board::{Board, Try};
use std::cmp::Ordering;
use tepui_core::placement::Measure;

/// Machines are evaluated in parallel, in groups of this size: each group needs its own copy of the
/// cluster.
const SEEN_TOGETHER: usize = 128;

/// The most tasks that leave a machine together.
const GROUP_MAX: usize = 64;

/// When the search ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limits {
    /// The most moves.
    pub moves: usize,
    /// The smallest benefit of a group for each unit of its cost, in GPUs, machines or tasks.
    pub min_benefit: f64,
}

/// Tasks that leave one machine together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The moves, in order.
    pub moves: Vec<Move>,
    /// The benefit of the moves. Divide it by [`Goal::unit`] to get GPUs, machines or tasks.
    pub benefit: i64,
    /// The cost of the moves.
    pub cost: i64,
}

/// Key figures of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The fragmentation, in thousandths of a GPU times [`Measure::count`].
    pub f_count: i64,
    /// The idle part of all GPUs, in thousandths of a GPU.
    pub idle_gpu_milli: i64,
    /// Machines without tasks, except for per-host daemons.
    pub empty_machines: usize,
    /// How many more tasks of the goal's shape fit. `None` for other goals.
    pub headroom: Option<i64>,
}

impl Figures {
    /// The figures of a cluster. `terms` are those from before any move: moves may spread an
    /// application over all machines, but that does not make it a per-host daemon.
    #[must_use]
    pub fn of(snapshot: &Snapshot, terms: &Terms, measure: &Measure, goal: &Goal) -> Figures {
        let free = snapshot.free();
        let mut used = vec![false; free.len()];
        for (running, ends) in snapshot.running.iter().zip(&terms.ends) {
            used[running.machine] |= !ends;
        }
        Figures {
            f_count: free.iter().map(|free| measure.of(free)).sum(),
            idle_gpu_milli: free.iter().map(|free| free.gpu_milli).sum(),
            empty_machines: used.iter().filter(|used| !**used).count(),
            headroom: match goal {
                Goal::Headroom(shape) => {
                    let demand = Demand {
                        shape: *shape,
                        ..Demand::default()
                    };
                    let occupied = Occupied::of(snapshot);
                    Some(occupied.fit_more(&occupied.tenant(&demand)))
                }
                _ => None,
            },
        }
    }
}

/// The result of the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defragmented {
    /// The groups, in the order in which they are carried out.
    pub groups: Vec<Group>,
    /// The cluster before the moves.
    pub before: Figures,
    /// The cluster after all moves.
    pub after: Figures,
}

impl Defragmented {
    /// All moves, in order.
    pub fn moves(&self) -> impl Iterator<Item = &Move> {
        self.groups.iter().flat_map(|group| &group.moves)
    }

    /// The cost of all moves.
    #[must_use]
    pub fn cost(&self) -> i64 {
        self.groups.iter().map(|group| group.cost).sum()
    }

    /// The benefit of all moves.
    #[must_use]
    pub fn benefit(&self) -> i64 {
        self.groups.iter().map(|group| group.benefit).sum()
    }
}

/// Searches for moves.
///
/// # Panics
/// If a move that was found cannot be carried out. This would be a bug.
#[must_use]
pub fn defragment(
    snapshot: &Snapshot,
    terms: &Terms,
    measure: &Measure,
    goal: Goal,
    limits: Limits,
) -> Defragmented {
    let workload = snapshot.workload();
    let mut search = Search {
        board: Board::new(snapshot, &workload, terms, (measure, goal)),
        seen: Vec::new(),
        left: limits.moves,
    };
    let least = limits.min_benefit * goal.unit(measure) as f64;
    let enough =
        |group: &Tries| group.benefit > 0 && group.benefit as f64 >= least * group.cost as f64;
    let mut groups = Vec::new();
    search.see_all();
    let mut all_new = true;
    while search.left > 0 {
        let Some(tries) = search.best().filter(enough) else {
            if all_new {
                break;
            }
            search.see_all();
            all_new = true;
            continue;
        };
        all_new = false;
        groups.push(search.take(&tries));
    }
    let moves: Vec<Move> = groups
        .iter()
        .flat_map(|group: &Group| group.moves.clone())
        .collect();
    let after = carry_out(snapshot, &moves).expect("each move was tried on the board");
    Defragmented {
        groups,
        before: Figures::of(snapshot, terms, measure, &goal),
        after: Figures::of(&after, terms, measure, &goal),
    }
}

/// Tasks that could leave one machine.
#[derive(Clone, Debug)]
struct Tries {
    tries: Vec<Try>,
    benefit: i64,
    cost: i64,
}

impl Tries {
    /// Compares the benefit for each unit of cost. If it is equal, the cheaper group is better.
    fn compare(&self, other: &Tries) -> Ordering {
        let product = |benefit: i64, cost: i64| i128::from(benefit) * i128::from(cost);
        let (ours, theirs) = (
            product(self.benefit, other.cost),
            product(other.benefit, self.cost),
        );
        ours.cmp(&theirs).then(other.cost.cmp(&self.cost))
    }
}

struct Search<'a> {
    board: Board<'a>,
    /// The best group of each machine, as of its last evaluation.
    seen: Vec<Option<Tries>>,
    /// How many moves may still be made.
    left: usize,
}

impl Search<'_> {
    fn see_all(&mut self) {
        let count = self.board.order.len();
        let starts: Vec<usize> = (0..count).step_by(SEEN_TOGETHER).collect();
        let (board, left) = (&self.board, self.left);
        let seen = in_parallel(&starts, |start| {
            let mut board = board.clone();
            let places = *start..(start + SEEN_TOGETHER).min(count);
            places
                .map(|place| best_group(&mut board, place, left))
                .collect::<Vec<_>>()
        });
        self.seen = seen.into_iter().flatten().collect();
    }

    /// The best group, after it was evaluated again. If several are equal, the one on the machine
    /// with the fewest used resources wins.
    fn best(&mut self) -> Option<Tries> {
        let mut new = vec![false; self.seen.len()];
        loop {
            let seen = self.seen.iter().enumerate();
            let seen = seen.filter_map(|(place, tries)| Some((place, tries.as_ref()?)));
            let best =
                seen.max_by(|(left, one), (right, other)| one.compare(other).then(left.cmp(right)));
            let (place, tries) = best?;
            if new[place] {
                return Some(tries.clone());
            }
            new[place] = true;
            self.seen[place] = best_group(&mut self.board, place, self.left);
        }
    }

    fn take(&mut self, tries: &Tries) -> Group {
        for tried in &tries.tries {
            self.board.apply(tried);
        }
        self.left -= tries.tries.len();
        Group {
            moves: tries
                .tries
                .iter()
                .map(|tried| self.board.as_move(tried))
                .collect(),
            benefit: tries.benefit,
            cost: tries.cost,
        }
    }
}

/// The group of up to `most` tasks of one machine with the best benefit for its cost; `None` if no
/// group has a benefit. All moves on the board are undone before this returns.
fn best_group(board: &mut Board<'_>, place: usize, most: usize) -> Option<Tries> {
    let mut now = Tries {
        tries: Vec::new(),
        benefit: 0,
        cost: 0,
    };
    let mut best: Option<Tries> = None;
    while now.tries.len() < most.min(GROUP_MAX) {
        let Some(tried) = best_next(board, place) else {
            break;
        };
        board.apply(&tried);
        now.tries.push(tried);
        now.benefit += tried.benefit;
        now.cost += tried.cost;
        let better = |best: &Tries| now.compare(best) == Ordering::Greater;
        if now.benefit > 0 && best.as_ref().is_none_or(better) {
            best = Some(now.clone());
        }
    }
    for tried in now.tries.iter().rev() {
        board.take_back(tried);
    }
    best
}

/// The best next move of a task away from a machine.
fn best_next(board: &mut Board<'_>, place: usize) -> Option<Try> {
    let mut best: Option<(Try, i64)> = None;
    for task in board.kinds_left(place) {
        let Some(tried) = board.best_move(task, place) else {
            continue;
        };
        let near = board.nearness(&tried);
        let by_cost = |value: i64, other: &Try| i128::from(value) * i128::from(other.cost);
        let better = best.as_ref().is_none_or(|(other, other_near)| {
            let ours = (by_cost(tried.benefit, other), by_cost(near, other));
            let theirs = (by_cost(other.benefit, &tried), by_cost(*other_near, &tried));
            ours > theirs
        });
        if better {
            best = Some((tried, near));
        }
    }
    best.map(|(tried, _)| tried)
}
