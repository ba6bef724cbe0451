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

use super::board::Board;
use super::moves::{Move, Terms, carry_out};
use crate::budget::Budget;
use crate::cluster::{Demand, Snapshot, Tenant};
use crate::fit::Occupied;
use crate::place::Placement;
use std::cmp::Ordering;
use tepui_core::placement::{
    Amounts, Devices, Free, Measure, Shape, WHOLE_GPU_MILLI, best_devices, on_machine,
};

/// The maximum number of tasks that are moved off one machine as a group.
const GROUP_MAX: usize = 64;

/// What the moves should achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Less GPU fragmentation, as measured by the method of Weng et al.
    Fragments,
    /// As many machines without tasks as possible.
    Machines,
    /// Free capacity for more tasks of this shape (the resources that one task needs).
    Headroom(Shape),
}

impl Goal {
    /// The benefit value that corresponds to one GPU, one machine or one task. Benefits are scaled
    /// in this way so that they can be integers.
    #[must_use]
    pub fn unit(&self, measure: &Measure) -> i64 {
        match self {
            Goal::Fragments => measure.count.max(1) * i64::from(WHOLE_GPU_MILLI),
            Goal::Machines | Goal::Headroom(_) => 1,
        }
    }
}

/// The conditions under which the search stops.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limits {
    /// The maximum number of task moves that the search may propose.
    pub moves: usize,
    /// The minimum benefit that a group of moves must have per unit of its cost. The benefit is
    /// measured in GPUs, machines or tasks.
    pub min_benefit: f64,
}

/// Tasks that leave one machine together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The moves, in order.
    pub moves: Vec<Move>,
    /// The benefit of the moves. Divide it by [`Goal::unit`] to get GPUs, machines or tasks.
    pub benefit: i64,
    /// The cost of the moves.
    pub cost: i64,
}

impl Group {
    /// Compares the benefit for each unit of cost. If it is equal, the cheaper group is better.
    fn compare(&self, other: &Group) -> Ordering {
        let times = |one: &Group, other: &Group| i128::from(one.benefit) * i128::from(other.cost);
        (times(self, other).cmp(&times(other, self))).then(other.cost.cmp(&self.cost))
    }
}

/// Summary figures by which a cluster's placement is rated: its GPU fragmentation, idle GPUs, empty
/// machines and headroom.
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
    /// Computes the figures of the cluster in `snapshot`. Pass the `terms` that were computed
    /// before any move. Otherwise, an application that the moves have spread over all machines
    /// would be mistaken for a per-host daemon.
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
                    let occupied = Occupied::of(snapshot);
                    Some(occupied.fit_more(&occupied.tenant(&Demand::from(*shape))))
                }
                _ => None,
            },
        }
    }
}

/// The task moves that the defragmentation found, and figures for the cluster before and after
/// them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defragmented {
    /// The groups of moves, in the order in which they are carried out.
    pub groups: Vec<Group>,
    /// The cluster before the moves.
    pub before: Figures,
    /// The cluster after all moves.
    pub after: Figures,
}

impl Defragmented {
    /// Builds the result from these groups of moves, and computes the cluster's figures before and
    /// after them.
    ///
    /// # Panics
    /// If the moves cannot be carried out.
    #[must_use]
    pub fn of(
        snapshot: &Snapshot,
        terms: &Terms,
        by: (&Measure, Goal),
        groups: Vec<Group>,
    ) -> Self {
        let moves: Vec<Move> = groups.iter().flat_map(|one| one.moves.clone()).collect();
        let after = carry_out(snapshot, &moves).expect("the moves were tried in this order");
        Defragmented {
            groups,
            before: Figures::of(snapshot, terms, by.0, &by.1),
            after: Figures::of(&after, terms, by.0, &by.1),
        }
    }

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

/// Searches for task moves that bring the cluster closer to `goal`. Once `budget` is exhausted, the
/// search moves tasks only from machines that it has already evaluated.
#[must_use]
pub fn defragment(
    snapshot: &Snapshot,
    terms: &Terms,
    measure: &Measure,
    goal: Goal,
    limits: Limits,
    budget: &Budget,
) -> Defragmented {
    let mut board = Board::new(snapshot, terms);
    // Like a scheduler, this search checks constraints only when the new instance starts.
    board.stays_even = false;
    // Sort the machines by how full they are. Among moves with equal benefits, this prefers the
    // fullest machine as the target and the emptiest one as the source.
    let mut order: Vec<usize> = (0..board.free.len()).collect();
    let rest = |free: &Free| (free.gpu_milli, free.cpu_milli, free.memory_mib);
    order.sort_by_key(|machine| rest(&board.free[*machine]));
    board.prefer(order.clone());
    let mut search = Search {
        goal,
        measure,
        plain: board.rules.tenant(&Demand::default()),
        loose: terms.movable.clone(),
        most: limits.moves,
    };
    let least = limits.min_benefit * goal.unit(measure) as f64;
    let enough = |group: &Group| group.benefit as f64 >= least * group.cost as f64;
    let mut groups = Vec::new();
    let mut before = usize::MAX;
    while groups.len() != before && board.moves.len() < limits.moves {
        before = groups.len();
        // For each machine, the best group of moves found for it, and how many groups had been
        // applied when it was found. That number shows whether the entry is outdated.
        let mut seen: Vec<Option<(Group, usize)>> = vec![None; order.len()];
        for (rank, machine) in order.iter().enumerate().rev() {
            budget.tell(format!("{} moves found", board.moves.len()));
            if board.spend(budget) {
                seen[rank] = search.group(&mut board, *machine).map(|one| (one, before));
            }
        }
        while let Some(rank) = best(&seen) {
            board.steps += seen.len() as u64 / 4;
            let (group, age) = seen[rank].take().expect("it is the best");
            let should_continue = board.spend(budget);
            let now = match age == groups.len() {
                true if !enough(&group) => break,
                true => Some(group),
                false => search.group(&mut board, order[rank]),
            };
            let Some(group) = now else { continue };
            // Apply the group's moves if their benefit was computed for the current placement of
            // tasks. Once the search budget is exhausted, apply any group whose benefit is high
            // enough, without comparing it with the other groups again.
            if age == groups.len() || !should_continue && enough(&group) {
                for step in &group.moves {
                    let place = step.to;
                    let devices = step.devices;
                    board.go(step.task, Placement { place, devices });
                    search.loose[step.task] = false;
                }
                groups.push(group.clone());
                seen[rank] = should_continue.then_some((group, age));
            } else {
                seen[rank] = should_continue.then_some((group, groups.len()));
            }
        }
    }
    Defragmented::of(snapshot, terms, (measure, goal), groups)
}

/// The index of the best group. If several are equally good, the last one wins.
fn best(seen: &[Option<(Group, usize)>]) -> Option<usize> {
    let seen = seen
        .iter()
        .enumerate()
        .filter_map(|(rank, one)| Some((rank, &one.as_ref()?.0)));
    Some(seen.max_by(|left, right| left.1.compare(right.1))?.0)
}

struct Search<'a> {
    goal: Goal,
    measure: &'a Measure,
    /// A tenant that may use only unreserved resources.
    plain: Tenant,
    /// Whether each task may still be moved.
    loose: Vec<bool>,
    /// The maximum total number of moves.
    most: usize,
}

impl Search<'_> {
    /// How much a machine with these free resources and `count` tasks contributes to the goal.
    fn worth(&self, board: &Board<'_>, machine: usize, free: &Free, count: usize) -> i64 {
        match &self.goal {
            Goal::Fragments => -self.measure.of(free),
            Goal::Machines => i64::from(count == 0),
            Goal::Headroom(one) => on_machine(&board.rules.view(machine, free, &self.plain), one).0,
        }
    }

    fn worth_now(&self, board: &Board<'_>, machine: usize) -> i64 {
        self.worth(
            board,
            machine,
            &board.free[machine],
            board.on[machine].len(),
        )
    }

    /// Returns how much a machine's value would change if `task` were placed on it, and which of
    /// the machine's GPUs the task should use. The task must fit on the machine.
    fn gain(&self, board: &mut Board<'_>, machine: usize, task: usize) -> (i64, Devices) {
        let before = self.worth_now(board, machine);
        let kind = board.kind_of[task];
        board.rules.add(machine, &board.tenants[kind]);
        let (after, devices) = best_devices(&board.free[machine], board.shape(task), |after| {
            self.worth(board, machine, after, 1)
        });
        board.rules.remove(machine, &board.tenants[kind]);
        board.steps += 8 + 3 * board.free[machine].devices().len() as u64;
        (after - before, devices)
    }

    /// The tasks of one machine whose moves have the best benefit for their cost; `None` if no
    /// group has a benefit. The board does not change.
    fn group(&self, board: &mut Board<'_>, machine: usize) -> Option<Group> {
        let start = board.moves.len();
        let tasks = &board.on[machine];
        let most = GROUP_MAX.min(self.most - start);
        let may_gain = match self.goal {
            Goal::Fragments => !board.free[machine].devices().is_empty(),
            Goal::Machines => tasks.len() <= most && tasks.iter().all(|task| self.loose[*task]),
            Goal::Headroom(_) => true,
        };
        let mut now = Group::default();
        let mut best = None::<Group>;
        while may_gain
            && now.moves.len() < most
            && let Some((task, to, benefit)) = self.next(board, machine)
        {
            board.go(task, to);
            now.moves.extend(board.moves.last());
            now.benefit += benefit;
            now.cost += board.terms.cost[task];
            if now.benefit > 0 && best.as_ref().is_none_or(|best| now.compare(best).is_gt()) {
                best = Some(now.clone());
            }
        }
        board.undo(start);
        best
    }

    /// The best next move away from a machine, and its benefit.
    fn next(&self, board: &mut Board<'_>, machine: usize) -> Option<(usize, Placement, i64)> {
        let mut tasks = board.largest_first(machine);
        tasks.retain(|task| self.loose[*task]);
        tasks.dedup_by_key(|one| (board.kind_of[*one], board.terms.cost[*one], board.at[*one]));
        let before = self.worth_now(board, machine);
        let mut best: Option<(usize, Placement, [i64; 2])> = None;
        for task in tasks {
            let Some((to, gain)) = board.best(task, |board, one| self.gain(board, one, task))
            else {
                continue;
            };
            let mut rest = board.free[machine];
            let kind = board.kind_of[task];
            rest.give_back(board.shape(task), board.at[task].devices);
            board.rules.remove(machine, &board.tenants[kind]);
            let after = self.worth(board, machine, &rest, board.on[machine].len() - 1);
            board.rules.add(machine, &board.tenants[kind]);
            let ours = [gain + after - before, self.nearness(&rest)];
            let times = |values: [i64; 2], task: usize| {
                values.map(|value| i128::from(value) * i128::from(board.terms.cost[task]))
            };
            if best.is_none_or(|(other, _, theirs)| times(ours, other) > times(theirs, task)) {
                best = Some((task, to, ours));
            }
        }
        best.map(|(task, to, [benefit, _])| (task, to, benefit))
    }

    /// How close a machine is to fitting one more task of the goal's shape, in thousandths. After
    /// as many whole tasks as fit are subtracted, this is the fraction of one more task that the
    /// scarcest resource still covers. It breaks ties between moves that have no benefit by
    /// themselves.
    fn nearness(&self, free: &Free) -> i64 {
        let Goal::Headroom(wanted) = &self.goal else {
            return 0;
        };
        let mut has = Amounts::of_free(free);
        // Count at most one task's share of each GPU, because a task cannot use more than that of a
        // single GPU.
        let gpus = free.devices().iter().map(|one| wanted.gpu_milli.min(*one));
        has.gpu_milli = gpus.map(i64::from).sum();
        let asked = Amounts::of_shape(wanted);
        let parts = asked
            .iter()
            .filter(|(_, asked)| *asked > 0)
            .map(|(resource, asked)| 1000 * (has[resource] % asked) / asked);
        parts.min().unwrap_or(0)
    }
}
