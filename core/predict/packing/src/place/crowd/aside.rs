//! Chooses which tasks to displace from a machine, so that an unplaced task fits there.

use super::{Crowd, size};
use crate::budget::Budget;
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::placement::{Amounts, Free, Shape};

/// Limits the total number of turns in which the search displaces tasks, to this multiple of the
/// stall limit. The stall limit is the number of turns without progress after which the search
/// gives up.
const TURNS_MAX: usize = 7;

/// The maximum number of tasks that [`Crowd::take_turns`] displaces to place one task.
const ASIDE_MAX: usize = 6;

/// The search builds sets of tasks to displace by adding one task at a time. On each machine, it
/// extends at most this many sets that already have two or more tasks.
const EXTENDED_MAX: usize = 32;

/// The factor by which displacing a running task costs more than displacing a task that has yet to
/// start.
const MOVE_COST: i64 = 4;

/// A search for the cheapest sets of tasks that free enough capacity for another task.
struct Ways<'a> {
    crowd: &'a Crowd,
    shape: &'a Shape,
    /// The limits of the search: the maximum number of sets of tasks to find, and the maximum
    /// number of tasks in each set.
    most: (usize, usize),
    /// The sets found so far, the best first. Each has its rank (the cost, and how often tasks were
    /// already displaced from the machine), the machine, and the tasks to displace.
    found: Vec<((i64, u32), usize, Vec<usize>)>,
    aside: Vec<usize>,
    extended: usize,
    steps: u64,
}

impl Crowd {
    /// Places the waiting tasks, the largest first. Tasks that they displace are added to the
    /// waiting tasks. Each time that a kind of task needs to be placed, it becomes more expensive
    /// to displace (Nagata and Bräysy, "A powerful route minimization heuristic for the vehicle
    /// routing problem with time windows", 2009).
    ///
    /// Stops after `stall_limit` turns in which no more tasks were placed, and keeps the best
    /// placement. Returns whether all tasks are placed.
    pub fn take_turns(
        &mut self,
        mut waiting: Vec<usize>,
        stall_limit: usize,
        budget: &Budget,
    ) -> bool {
        let mut fewest = waiting.len();
        let mut best = 0;
        let mut last_success = 0;
        for turn in 0..TURNS_MAX * stall_limit {
            waiting.sort_by_key(|task| Reverse(self.kind(*task).size));
            waiting = self.settle_each(&waiting, 0, budget);
            if waiting.len() < fewest {
                (fewest, best, last_success) = (waiting.len(), self.steps.len(), turn);
            }
            if waiting.is_empty() || turn - last_success > stall_limit {
                break;
            }
            let task = waiting.remove(0);
            self.kinds[self.kind_of[task]].weight += 1;
            // First try only the cheapest set of tasks to displace. That fails only if a limit or a
            // reservation forbids the task there; in that case, try many more.
            let mut tries = [1, 256].into_iter();
            let Some(aside) = tries.find_map(|most| self.push_in(task, most, budget)) else {
                break;
            };
            waiting.extend(aside);
        }
        self.undo(best);
        fewest == 0
    }

    /// Places a task by displacing others. Tries the `most` cheapest sets of tasks to displace, and
    /// uses the first that works. Returns the displaced tasks.
    fn push_in(&mut self, task: usize, most: usize, budget: &Budget) -> Option<Vec<usize>> {
        let before = self.steps.len();
        for (machine, aside) in self.ways(task, (most, ASIDE_MAX), budget) {
            aside.iter().for_each(|one| self.evict(*one));
            if self.try_go(task, machine) {
                self.disturbed[machine] += 1;
                return Some(aside);
            }
            self.undo(before);
        }
        None
    }

    fn is_at_home(&self, task: usize) -> bool {
        self.home[task].is_some() && self.home[task] == self.at[task]
    }

    /// Finds the cheapest sets of tasks whose removal would make `task` fit, each with its machine,
    /// the cheapest first. `most` is as in [`Ways::most`]. The result is empty once the budget is
    /// exhausted.
    pub(super) fn ways(
        &self,
        task: usize,
        most: (usize, usize),
        budget: &Budget,
    ) -> Vec<(usize, Vec<usize>)> {
        let mut ways = Ways {
            crowd: self,
            shape: self.shape(task),
            most,
            found: Vec::new(),
            aside: Vec::new(),
            extended: 0,
            steps: 0,
        };
        let mut loose = Vec::new();
        let open = (0..self.free.len()).filter(|one| self.open[*one]);
        open.for_each(|machine| ways.on(machine, task, &mut loose));
        if !budget.spend(ways.steps) {
            return Vec::new();
        }
        let found = ways.found.into_iter();
        found.map(|(_, machine, aside)| (machine, aside)).collect()
    }
}

impl Ways<'_> {
    /// Finds the sets of tasks on one machine that could be displaced for `task`. `loose` is a
    /// scratch buffer, which is passed in to avoid allocations.
    fn on(&mut self, machine: usize, task: usize, loose: &mut Vec<(i64, usize)>) {
        let crowd = self.crowd;
        let free = &self.crowd.free[machine];
        self.steps += 2;
        if !self.is_cheap(size(&crowd.worth, &self.missing(free)), machine)
            || self.shape.gpus as usize > free.devices().len()
            || self.shape.gpus > 0 && !self.shape.models.allow(free.model)
            || crowd.machine_of(task) == Some(machine)
            || crowd.waits(task, machine)
        {
            return;
        }
        loose.clear();
        let mut without_all = *free;
        for one in crowd.on[machine].iter().copied() {
            let kind = crowd.kind(one);
            let is_move = crowd.is_at_home(one);
            let cost = (kind.size.max(1) * kind.weight) * if is_move { MOVE_COST } else { 1 };
            // Displacing a task of the same kind is pointless, because that task would not fit
            // anywhere else either.
            let is_other = crowd.kind_of[one] != crowd.kind_of[task];
            if crowd.loose[one] && is_other && self.is_cheap(cost, machine) {
                loose.push((cost, one));
                without_all = self.without(without_all, one);
            }
        }
        self.steps += (crowd.on[machine].len() + 2 * loose.len()) as u64;
        if without_all.fits(self.shape) {
            loose.sort_unstable_by_key(|(cost, one)| (Reverse(*cost), crowd.kind_of[*one], *one));
            self.extended = 0;
            self.extend((machine, free), loose, 0, crowd.moves);
        }
    }

    /// Extends the current set of tasks to displace with each entry of `loose` in turn. `before` is
    /// the cost of the set so far.
    fn extend(&mut self, at: (usize, &Free), loose: &[(i64, usize)], before: i64, moves: usize) {
        let (crowd, (machine, free), mut last) = (self.crowd, at, None);
        let missing = self.missing(free);
        if !self.is_cheap(before + size(&crowd.worth, &missing), machine) {
            return;
        }
        for (number, (cost, one)) in loose.iter().copied().enumerate() {
            self.steps += 2;
            let alike = (cost, crowd.kind_of[one], crowd.at[one]);
            let cost = before + cost;
            let is_move = usize::from(crowd.is_at_home(one));
            if last.replace(alike) == Some(alike)
                || is_move > moves
                || !self.is_cheap(cost, machine)
                || Amounts::of_shape(crowd.shape(one)).min(&missing) == Amounts::default()
            {
                continue;
            }
            let free = self.without(*free, one);
            self.aside.push(one);
            if free.fits(self.shape) {
                self.add(cost, machine);
            } else if self.aside.len() == 1
                || self.aside.len() < self.most.1 && self.extended < EXTENDED_MAX
            {
                self.extended += usize::from(self.aside.len() > 1);
                self.extend(
                    (machine, &free),
                    &loose[number + 1..],
                    cost,
                    moves - is_move,
                );
            }
            self.aside.pop();
        }
    }

    /// Records the current set of tasks to displace, unless the new task would also fit without
    /// displacing the set's first task.
    fn add(&mut self, cost: i64, machine: usize) {
        let others = self.aside[1..].iter();
        let free = self.crowd.free[machine];
        let free = others.fold(free, |free, one| self.without(free, *one));
        if !free.fits(self.shape) {
            let rank = (cost, self.crowd.disturbed[machine]);
            let index = self.found.partition_point(|way| way.0 <= rank);
            (self.found).insert(index, (rank, machine, self.aside.clone()));
            self.found.truncate(self.most.0);
        }
    }

    /// Whether a set of tasks with this cost is cheap enough to be among the results.
    fn is_cheap(&self, cost: i64, machine: usize) -> bool {
        let worst = self.found.get(self.most.0 - 1);
        worst.is_none_or(|worst| (cost, self.crowd.disturbed[machine]) < worst.0)
    }

    fn without(&self, mut free: Free, task: usize) -> Free {
        let (_, devices) = self.crowd.at[task].expect("it runs here");
        free.give_back(self.crowd.shape(task), devices);
        free
    }

    fn missing(&self, free: &Free) -> Amounts {
        let mut missing = Amounts::of_shape(self.shape);
        missing -= missing.min(&Amounts::of_free(free));
        // The total free GPU capacity may be enough although no single GPU has enough, so check the
        // GPUs individually.
        let enough = |device: &&i32| **device >= self.shape.gpu_milli;
        if self.shape.gpus > 0
            && free.devices().iter().filter(enough).count() < self.shape.gpus as usize
        {
            missing.gpu_milli = missing.gpu_milli.max(1);
        }
        missing
    }
}
