//! Places the tasks of a machine in the hard case: the other machines have enough free resources in
//! total, but too little on any single machine.
//!
//! A task that fits nowhere displaces a few tasks that weigh less together, and these are placed
//! next. A task's initial weight is its request of scarce resources. Its kind gains weight whenever
//! no such exchange exists, so that eventually only easily placed tasks remain (weighted local
//! search: Morris 1993). Only the final result is a valid placement; `sequence` finds the moves
//! that lead to it.

use crate::budget::Budget;
use crate::cluster::Rules;
use crate::compact::board::Board;
use crate::lists::total;
use crate::place::Placement;
use std::collections::BTreeMap;
use tepui_core::placement::{Amounts, Free};
use tepui_core::rng::SplitMix64;

/// Limits for placing one task: how many machines are checked for free capacity, and how many are
/// then checked for tasks that it could displace.
const TRIED: (usize, usize) = (256, 16);

/// The maximum number of tasks that one task may displace.
const ASIDE_MAX: i64 = 3;

/// The factor on the weight of a task that is still on its original machine. Displacing such a task
/// is more expensive, because it adds a move.
const AT_HOME: f64 = 1.3;

/// The state of the search that finds new machines for the tasks of the machines that are being
/// emptied.
pub(super) struct Packing<'a> {
    pub(super) board: Board<'a>,
    /// The rules for checking constraints. In these, a displaced task still counts on its previous
    /// machine until it is placed again, so that it can go only where a real move could take it.
    counted: Rules,
    /// The free resources of each machine if only per-host daemons run on it.
    rooms: Vec<Free>,
    homes: Vec<usize>,
    /// Whether the search may move each task.
    loose: Vec<bool>,
    /// The machines that accept tasks, in a random order.
    stay: Vec<usize>,
    /// For each resource, how much one unit of it adds to a task's weight. The search prefers to
    /// displace tasks with a low weight.
    worth: [f64; 5],
    /// The weight of a task of each kind.
    weights: Vec<f64>,
    /// The tasks that still have to be placed.
    left: Vec<usize>,
    /// The previous placements of the tasks that were moved while trying to empty the current
    /// machine.
    before: BTreeMap<usize, Placement>,
    random: SplitMix64,
}

/// The state of a search for the set of tasks with the lowest total weight whose removal from a
/// machine frees enough capacity for another task.
#[derive(Default)]
struct Exchange {
    task: usize,
    /// The tasks of one machine that could be displaced, the heaviest first. Each entry has the
    /// task's weight, its index, its request, and the largest request among it and all later
    /// entries.
    tasks: Vec<(f64, usize, Amounts, Amounts)>,
    chosen: Vec<usize>,
    best: Vec<usize>,
    /// The weight to beat: the total weight of `best`, or the weight of the task to be placed if no
    /// set has been found yet.
    weight: f64,
    steps: u64,
}

impl<'a> Packing<'a> {
    /// Prepares the search. `there` is the total capacity of the machines that are expected to stay
    /// on.
    pub(super) fn new(board: Board<'a>, rooms: &[Free], there: &Amounts, seed: u64) -> Self {
        let mut used = Amounts::default();
        let mut loose = vec![false; board.at.len()];
        for task in board.on.concat() {
            used += Amounts::of_shape(board.shape(task));
            // A task that no other machine would accept even if it were empty has to stay.
            let has_place = |one: usize| board.would_allow(task, one, &rooms[one]);
            loose[task] = board.terms.movable[task] && (0..rooms.len()).any(has_place);
        }
        let worth = std::array::from_fn(|index| {
            let there = there.to_array()[index].max(1) as f64;
            (used.to_array()[index] as f64 / there).min(1.0).powi(4) / there
        });
        let mut random = SplitMix64::new(seed);
        let mut stay = random.shuffled(rooms.len());
        stay.retain(|machine| board.open[*machine]);
        Packing {
            counted: board.rules.clone(),
            homes: board.at.iter().map(|at| at.place).collect(),
            weights: Vec::new(),
            board,
            rooms: rooms.to_vec(),
            loose,
            stay,
            worth,
            left: Vec::new(),
            before: BTreeMap::new(),
            random,
        }
    }

    /// The initial weight of a task that requests these resources, before the search increases it.
    /// Negative amounts count as 0.
    pub(super) fn size(&self, amounts: &Amounts) -> f64 {
        let parts = self.worth.iter().zip(amounts.to_array());
        parts.map(|(worth, one)| worth * one.max(0) as f64).sum()
    }

    fn size_of(&self, task: usize) -> f64 {
        self.size(&Amounts::of_shape(self.board.shape(task)))
    }

    /// Whether a machine is worth trying to empty: all its tasks may be moved, and the other
    /// machines have enough free resources in total.
    pub(super) fn may_empty(&mut self, machine: usize) -> bool {
        let others = self.stay.iter().filter(|other| **other != machine);
        let free = total(others.map(|other| Amounts::of_free(&self.board.free[*other])));
        self.board.steps += self.stay.len() as u64 / 2;
        let board = &self.board;
        let tasks = &self.board.on[machine];
        let asked = total(tasks.iter().map(|one| Amounts::of_shape(board.shape(*one))));
        tasks.iter().all(|task| self.loose[*task]) && free.contains(&asked)
    }

    /// Tries to empty and close a machine; on failure, nothing changes. Gives up when the budget is
    /// exhausted, or after `stall_limit` turns without progress.
    pub(super) fn empty(&mut self, machine: usize, stall_limit: usize, budget: &Budget) -> bool {
        self.stay.retain(|other| *other != machine);
        self.before.clear();
        let tenants = self.board.tenants.iter();
        let sizes = tenants.map(|tenant| self.size(&Amounts::of_shape(tenant.shape())));
        self.weights = sizes.collect();
        (self.board.on[machine].clone().into_iter()).for_each(|task| self.lift(task));
        let mut least = f64::MAX;
        let mut in_vain = 0;
        while !self.left.is_empty() && in_vain < stall_limit && self.board.spend(budget) {
            self.turn();
            let size = self.left.iter().map(|task| self.size_of(*task)).sum();
            in_vain = if size < least { 0 } else { in_vain + 1 };
            least = least.min(size);
        }
        if self.left.is_empty() {
            self.board.set_open(machine, false);
            return true;
        }
        let before = self.before.clone();
        let left = std::mem::take(&mut self.left);
        let placed = before.keys().filter(|task| !left.contains(task));
        placed.for_each(|task| self.board.lift(*task));
        (before.into_iter()).for_each(|(task, at)| self.put(task, at));
        self.stay
            .extend(self.board.open[machine].then_some(machine));
        false
    }

    fn lift(&mut self, task: usize) {
        self.before.entry(task).or_insert(self.board.at[task]);
        self.board.lift(task);
        self.left.push(task);
    }

    fn put(&mut self, task: usize, at: Placement) {
        let tenant = self.board.tenant(task);
        self.counted.remove(self.board.at[task].place, tenant);
        self.counted.add(at.place, tenant);
        self.board.put(task, at);
    }

    /// One step of the search: places one task, displacing others if necessary. If that is
    /// impossible, increases the weight of the task's kind instead.
    fn turn(&mut self) {
        let index = self.random.below(self.left.len());
        let task = self.left[index];
        let start = self.random.below(self.stay.len().max(1));
        let kind = self.board.kind_of[task];
        let mut exchange = Exchange {
            task,
            weight: self.weights[kind],
            ..Exchange::default()
        };
        let found = self.choose(&mut exchange, start);
        self.board.steps += exchange.steps + self.left.len() as u64;
        let Some(machine) = found else {
            self.weights[kind] += self.size_of(task);
            return;
        };
        exchange.best.iter().for_each(|other| self.lift(*other));
        // A limit or a reservation may still forbid the task here. It then stays unplaced, and the
        // tasks that were just displaced are placed again in later turns.
        let free = &self.board.free[machine];
        let tenant = self.board.tenant(task);
        if self.board.rules.has_room(machine, free, tenant) {
            self.left.swap_remove(index);
            self.put(task, self.board.usual(task, machine));
        }
    }

    /// Chooses a machine for the task in `exchange`, searching from the index `start`. The tasks
    /// that must be displaced from that machine are stored in `exchange.best`.
    fn choose(&self, exchange: &mut Exchange, start: usize) -> Option<usize> {
        let board = &self.board;
        let task = exchange.task;
        let tenant = board.tenant(task);
        let shape = board.shape(task);
        let from = board.at[task].place;
        let counted = &self.counted;
        let is_allowed =
            |one: &usize| *one == from || !counted.waits_to_move(*one, tenant, Some(from));
        let (last, first) = self.stay.split_at(start);
        let ring = || first.iter().chain(last).copied();
        let mut seen = ring().take(TRIED.0).inspect(|_| exchange.steps += 1);
        let has_room = |one: &usize| board.rules.has_room(*one, &board.free[*one], tenant);
        let found =
            seen.find(|one| board.free[*one].fits(shape) && has_room(one) && is_allowed(one));
        if found.is_some() {
            return found;
        }
        let mut best = None;
        let mut tried = 0;
        for machine in ring() {
            exchange.steps += 1;
            if !self.rooms[machine].fits(shape) || !is_allowed(&machine) {
                continue;
            }
            if has_room(&machine) {
                exchange.best.clear();
                return Some(machine);
            }
            let before = exchange.weight;
            self.list(exchange, machine);
            let mut missing = Amounts::of_shape(shape);
            missing -= Amounts::of_free(&board.rules.view(machine, &board.free[machine], tenant));
            self.extend(exchange, machine, (0, 0.0), &missing);
            best = (exchange.weight < before).then_some(machine).or(best);
            tried += 1;
            if tried == TRIED.1 {
                break;
            }
        }
        best
    }

    /// Stores in `exchange` the tasks of a machine that are light enough to be displaced.
    fn list(&self, exchange: &mut Exchange, machine: usize) {
        exchange.tasks.clear();
        for task in self.board.on[machine].iter().copied() {
            let factor = if self.homes[task] == machine {
                AT_HOME
            } else {
                1.0
            };
            let weight = self.weights[self.board.kind_of[task]] * factor;
            if self.loose[task] && weight < exchange.weight {
                let asked = Amounts::of_shape(self.board.shape(task));
                exchange.tasks.push((weight, task, asked, asked));
            }
        }
        (exchange.tasks).sort_by(|left, right| right.0.total_cmp(&left.0));
        let mut most = Amounts::default();
        for (_, _, asked, later) in exchange.tasks.iter_mut().rev() {
            (asked.iter()).for_each(|(one, asked)| most[one] = most[one].max(asked));
            *later = most;
        }
        exchange.steps += 5 + 2 * self.board.on[machine].len() as u64;
    }

    /// The recursive step of the search: extends the chosen set of tasks to displace, with
    /// candidates from a given index on, until the set frees enough resources.
    fn extend(&self, search: &mut Exchange, machine: usize, now: (usize, f64), missing: &Amounts) {
        let more = ASIDE_MAX - search.chosen.len() as i64;
        for index in now.0..search.tasks.len() {
            let (weight, task, asked, later) = search.tasks[index];
            search.steps += 1;
            let mut parts = missing.to_array().into_iter().zip(later.to_array());
            if more == 0 || parts.any(|(missing, most)| missing > more * most) {
                return;
            }
            let mut rest = *missing;
            let sum = now.1 + weight;
            rest -= asked;
            let last = search.tasks[now.0..index].last();
            let is_repeated = last.is_some_and(|last| (last.0, last.2) == (weight, asked));
            if is_repeated || sum + self.size(&rest) >= search.weight {
                continue;
            }
            search.chosen.push(task);
            if Amounts::default().contains(&rest) && self.fits(search, machine) {
                search.weight = sum;
                search.best.clone_from(&search.chosen);
            } else {
                self.extend(search, machine, (index + 1, sum), &rest);
            }
            search.chosen.pop();
        }
    }

    /// Whether the task fits on the machine once the chosen tasks are removed. Comparing sums is
    /// not enough, because a share of a GPU must fit on a single GPU.
    fn fits(&self, search: &Exchange, machine: usize) -> bool {
        let mut free = self.board.free[machine];
        for task in &search.chosen {
            free.give_back(self.board.shape(*task), self.board.at[*task].devices);
        }
        free.fits(self.board.shape(search.task))
    }
}
