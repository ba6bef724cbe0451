//! Finds places for tasks on machines that are nearly full.
//!
//! A task that fits nowhere displaces other tasks, which may displace others in turn (ejection
//! chains: Glover 1996). In [`Crowd::settle`], displaced tasks are moved first, so every step obeys
//! all rules, and the steps can be carried out in order. In [`Crowd::take_turns`], only the final
//! placement matters, so displaced tasks are placed again in a later turn. [`Crowd::fit`] tries all
//! placements of a few tasks while all others stay in place, so it can prove that none exists.

mod aside;

use super::failed_first;
use crate::budget::Budget;
use crate::cluster::{Demand, Rules, Snapshot, Task, Tenant};
use crate::lists::{numbered, total};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::placement::{Amounts, Devices, Free, Shape};

/// How many sets of tasks to displace are tried for one task, indexed by the remaining depth of the
/// chain.
const WAYS: [usize; 4] = [0, 24, 12, 8];

/// How many different orders the search tries for placing the tasks.
const ORDERS: usize = 8;

/// [`Candidates`] lists at most this many machines for a shape. If it fits on more, a search
/// through all machines finds them quickly.
const LISTED_MAX: usize = 512;

/// The machines that [`Crowd::fit`] tries. They are valid as long as no other machine is opened,
/// and no open machine has more free resources than when they were listed.
#[derive(Debug)]
pub struct Candidates {
    open: Vec<usize>,
    /// The open machines on which each shape fits; `None` if there are many.
    by_shape: BTreeMap<Shape, Option<Vec<usize>>>,
}

/// A machine and the GPUs that a task uses there.
type Place = (usize, Devices);

/// A task that starts, moves, or is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The task's index.
    pub task: usize,
    /// Where the task ran before this step; `None` if it was waiting.
    pub from: Option<Place>,
    /// Where the task runs after this step; `None` if it then waits for a place.
    pub to: Option<Place>,
}

/// Tasks with the same demand.
#[derive(Clone, Debug)]
struct Kind {
    tenant: Tenant,
    size: i64,
    /// The cost of displacing a task of this kind, as a multiple of its size.
    weight: i64,
}

/// A cluster with running and waiting tasks.
#[derive(Clone, Debug)]
pub struct Crowd {
    /// Whether each machine accepts tasks.
    pub open: Vec<bool>,
    /// For each task, whether the search may displace it to free capacity for another task.
    pub loose: Vec<bool>,
    /// The remaining number of times that the search may displace tasks.
    pub effort: usize,
    free: Vec<Free>,
    rules: Rules,
    kinds: Vec<Kind>,
    kind_of: Vec<usize>,
    at: Vec<Option<Place>>,
    on: Vec<Vec<usize>>,
    /// The free resources of each machine, combined into one number like the size of a task.
    /// Comparing sizes rules out most machines quickly.
    room: Vec<i64>,
    /// Where each running task runs in the real cluster, before any move. Only set if the number of
    /// `moves` is limited.
    home: Vec<Option<Place>>,
    moves: usize,
    /// How often [`Crowd::take_turns`] pushed tasks off each machine. Among equal costs, the
    /// least disturbed machine comes first: otherwise two tasks could take turns forever.
    disturbed: Vec<u32>,
    /// The value of one unit of each resource, for computing sizes. It is scaled so that the
    /// cluster's total of each resource has the same value.
    worth: [f64; 5],
    steps: Vec<Step>,
}

impl Crowd {
    /// Creates the placement state for a search. Its tasks are the snapshot's running tasks,
    /// followed by the `waiting` tasks. Initially, no task may be displaced.
    #[must_use]
    pub fn new(snapshot: &Snapshot, waiting: &[Task]) -> Crowd {
        let machines = snapshot.machines.iter();
        let total = total(machines.map(|one| Amounts::of_capacity(&one.capacity)));
        let running = snapshot.running.iter();
        let rules = snapshot.rules();
        let (demands, kind_of) = numbered(snapshot.tasks().chain(waiting).map(Demand::of));
        let tenants = demands.iter().map(|one| rules.tenant(one)).collect();
        let at = running
            .map(|one| Some((one.machine, one.devices)))
            .chain(waiting.iter().map(|_| None))
            .collect();
        Crowd::of(snapshot.free(), (rules, tenants), (kind_of, at), &total)
    }

    /// Creates a crowd from its parts. `free` and `rules` must already account for the placed
    /// tasks. The sizes of tasks are measured relative to `total`.
    #[must_use]
    pub fn of(
        free: Vec<Free>,
        (rules, tenants): (Rules, Vec<Tenant>),
        (kind_of, at): (Vec<usize>, Vec<Option<Place>>),
        total: &Amounts,
    ) -> Crowd {
        let worth = total.to_array().map(|total| 1e9 / total.max(1) as f64);
        let kinds = tenants.into_iter().map(|tenant| Kind {
            size: size(&worth, &Amounts::of_shape(tenant.shape())),
            weight: 1,
            tenant,
        });
        let mut on = vec![Vec::new(); free.len()];
        for (task, at) in at.iter().enumerate() {
            at.iter().for_each(|(machine, _)| on[*machine].push(task));
        }
        let room = free.iter().map(|one| size(&worth, &Amounts::of_free(one)));
        Crowd {
            open: (0..free.len()).map(|one| !rules.is_closed(one)).collect(),
            loose: vec![false; at.len()],
            effort: 0,
            room: room.collect(),
            home: vec![None; at.len()],
            moves: 0,
            disturbed: vec![0; free.len()],
            kinds: kinds.collect(),
            free,
            rules,
            kind_of,
            at,
            on,
            worth,
            steps: Vec::new(),
        }
    }

    /// Allows at most `moves` more tasks to leave their `home`, where they run in the real cluster.
    pub fn limit_moves(&mut self, home: Vec<Option<Place>>, moves: usize) {
        self.home = home;
        self.moves = moves;
    }

    /// The free resources of a machine.
    #[must_use]
    pub fn free(&self, machine: usize) -> &Free {
        &self.free[machine]
    }

    /// The starts, moves and removals of tasks that the search has performed so far, in order.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// The machine of a task; `None` if it waits.
    #[must_use]
    pub fn machine_of(&self, task: usize) -> Option<usize> {
        self.at[task].map(|(machine, _)| machine)
    }

    /// The tasks on a machine.
    #[must_use]
    pub fn tasks_on(&self, machine: usize) -> &[usize] {
        &self.on[machine]
    }

    /// Undoes the most recent steps, until only the first `kept` steps remain.
    pub fn undo(&mut self, kept: usize) {
        while self.steps.len() > kept {
            let step = self.steps.pop().expect("there are more");
            self.change(step.task, step.from);
            self.steps.pop();
        }
    }

    /// Removes a task from its machine, so that it becomes a waiting task.
    pub fn evict(&mut self, task: usize) {
        self.change(task, None);
    }

    /// Sorts tasks, the largest first.
    pub fn largest_first(&self, tasks: &mut [usize]) {
        tasks.sort_by_key(|task| (Reverse(self.kind(*task).size), *task));
    }

    fn change(&mut self, task: usize, to: Option<Place>) {
        let from = core::mem::replace(&mut self.at[task], to);
        let tenant = &self.kinds[self.kind_of[task]].tenant;
        if let Some((machine, devices)) = to {
            self.free[machine].take(tenant.shape(), devices);
            self.rules.add(machine, tenant);
            self.on[machine].push(task);
        }
        if let Some((machine, devices)) = from {
            self.free[machine].give_back(tenant.shape(), devices);
            self.rules.remove(machine, tenant);
            self.on[machine].retain(|one| *one != task);
        }
        for (machine, _) in from.into_iter().chain(to) {
            self.room[machine] = size(&self.worth, &Amounts::of_free(&self.free[machine]));
        }
        if let home @ Some(_) = self.home[task] {
            self.moves = self.moves + usize::from(to == home) - usize::from(from == home);
        }
        self.steps.push(Step { task, from, to });
    }

    /// Starts `task` on `machine`, or moves it there, if all placement rules allow that. A moving
    /// task still counts on its current machine during this check. Returns whether the task was
    /// placed.
    pub fn try_go(&mut self, task: usize, machine: usize) -> bool {
        let shape = self.shape(task);
        let free = &self.free[machine];
        // A task that returns to its original machine must get its original GPUs, because switching
        // GPUs within a machine is not a possible move.
        let home = self.home[task].filter(|(home, _)| *home == machine);
        let (_, devices) = home.unwrap_or((machine, free.usual_devices(shape)));
        let mut gpus = free.devices().iter().enumerate();
        let goes = gpus.all(|(gpu, free)| devices.0 >> gpu & 1 == 0 || *free >= shape.gpu_milli)
            && self.allows(task, machine);
        if goes {
            self.change(task, Some((machine, devices)));
        }
        goes
    }

    /// The resources that a task requests.
    #[must_use]
    pub fn shape(&self, task: usize) -> &Shape {
        self.kind(task).tenant.shape()
    }

    fn kind(&self, task: usize) -> &Kind {
        &self.kinds[self.kind_of[task]]
    }

    /// Whether a constraint forbids moving a task from its current machine to `machine`.
    fn waits(&self, task: usize, machine: usize) -> bool {
        (self.rules).waits_to_move(machine, &self.kind(task).tenant, self.machine_of(task))
    }

    fn allows(&self, task: usize, machine: usize) -> bool {
        self.open[machine]
            && (self.rules).has_room(machine, &self.free[machine], &self.kind(task).tenant)
            && !self.waits(task, machine)
            && self.machine_of(task) != Some(machine)
    }

    /// The best fit for a task: the machine with the least free capacity on which it may start. The
    /// first one wins a tie. The task's original machine is excluded.
    fn tightest(&self, task: usize) -> Option<usize> {
        let size = self.kind(task).size;
        let home = self.home[task].map(|home| home.0);
        let mut least = i64::MAX;
        let mut found = None;
        for (machine, room) in self.room.iter().enumerate() {
            if (size..least).contains(room) && self.allows(task, machine) && home != Some(machine) {
                (least, found) = (*room, Some(machine));
            }
        }
        found
    }

    /// Starts or moves a task on the machine with the least free capacity that fits it. If it fits
    /// nowhere, displaces other tasks, in chains of at most `depth`, while the budget lasts.
    /// Returns whether the task was placed; on failure, nothing changes.
    pub fn settle(&mut self, task: usize, depth: usize, budget: &Budget) -> bool {
        if self.home[task].is_some_and(|(home, _)| self.try_go(task, home)) {
            return true;
        }
        let may_push = budget.spend(20 + self.room.len() as u64 / 3);
        if let Some(machine) = self.tightest(task) {
            return self.try_go(task, machine);
        }
        if depth == 0 || self.effort == 0 || !may_push {
            return false;
        }
        self.effort -= 1;
        for (machine, aside) in self.ways(task, (WAYS[depth.min(WAYS.len() - 1)], 2), budget) {
            let before = self.steps.len();
            self.open[machine] = false;
            let have_left = aside.iter().all(|one| self.settle(*one, depth - 1, budget));
            self.open[machine] = true;
            if have_left && self.try_go(task, machine) {
                return true;
            }
            self.undo(before);
        }
        false
    }

    /// Tries to place the waiting tasks in several orders, and keeps the result that leaves the
    /// fewest unplaced. Returns the unplaced tasks. The limit `effort` applies to each order
    /// separately.
    pub fn settle_all(
        &mut self,
        tasks: &[usize],
        depth: usize,
        effort: usize,
        budget: &Budget,
    ) -> Vec<usize> {
        let start = self.steps.len();
        let mut order = tasks.to_vec();
        self.largest_first(&mut order);
        let mut best: Option<(Vec<usize>, Vec<Step>)> = None;
        let kind_of = self.kind_of.clone();
        let kind = |task: usize| kind_of[task];
        failed_first(&order, ORDERS, kind, |order| {
            self.effort = effort;
            let left = self.settle_each(order, depth, budget);
            let failed: BTreeSet<usize> = left.iter().copied().map(kind).collect();
            if best.as_ref().is_none_or(|best| left.len() < best.0.len()) {
                best = Some((left, self.steps[start..].to_vec()));
            }
            self.undo(start);
            (!failed.is_empty() && !budget.has_ended()).then_some(failed)
        });
        let (left, steps) = best.expect("the first order is tried");
        steps.iter().for_each(|one| self.change(one.task, one.to));
        left
    }

    /// Places tasks in this order until no more fit. Returns the tasks that remain unplaced.
    pub fn settle_each(&mut self, order: &[usize], depth: usize, budget: &Budget) -> Vec<usize> {
        let mut left = order.to_vec();
        loop {
            let before = left.len();
            let mut failed = BTreeSet::new();
            left.retain(|task| {
                let kind = self.kind_of[*task];
                let waits = failed.contains(&kind) || !self.settle(*task, depth, budget);
                if waits {
                    failed.insert(kind);
                }
                waits
            });
            // Repeat as long as a pass places any task: a new instance may even out the groups of a
            // `GROUP_BY` constraint, which then allows tasks that it forbade before.
            if left.len() == before || left.is_empty() {
                return left;
            }
        }
    }

    /// Lists the machines on which these tasks fit now.
    pub fn candidates(&self, tasks: impl Iterator<Item = usize>) -> Candidates {
        let open = Vec::from_iter((0..self.open.len()).filter(|one| self.open[*one]));
        let mut by_shape = BTreeMap::new();
        for task in tasks {
            let shape = self.shape(task);
            by_shape.entry(*shape).or_insert_with(|| {
                let fitting = open.iter().filter(|one| self.free[**one].fits(shape));
                let fitting = Vec::from_iter(fitting.copied().take(LISTED_MAX + 1));
                (fitting.len() <= LISTED_MAX).then_some(fitting)
            });
        }
        Candidates { open, by_shape }
    }

    /// Whether all these waiting tasks can be placed without moving any other task. Returns `None`
    /// if the search runs out of `steps` before it knows. The placement is not kept.
    pub fn fit(&mut self, tasks: &[usize], among: &Candidates, steps: &mut usize) -> Option<bool> {
        self.fit_from(tasks, among, &mut BTreeMap::new(), steps)
    }

    /// The machines on which a task may start, beginning at the one that `first` has for its kind.
    fn options(
        &self,
        task: usize,
        among: &Candidates,
        first: &BTreeMap<usize, usize>,
    ) -> impl Iterator<Item = usize> {
        let listed = among.by_shape.get(self.shape(task));
        let listed = listed.and_then(Option::as_ref).unwrap_or(&among.open);
        let least = first.get(&self.kind_of[task]).copied().unwrap_or(0);
        let later = &listed[listed.partition_point(|one| *one < least)..];
        let size = self.kind(task).size;
        let later = later.iter().copied();
        later.filter(move |one| self.room[*one] >= size && self.allows(task, *one))
    }

    /// A task of the first kind that has the fewest [`Crowd::options`].
    fn hardest(
        &self,
        tasks: &[usize],
        among: &Candidates,
        first: &BTreeMap<usize, usize>,
    ) -> Option<usize> {
        let mut kinds: BTreeMap<usize, usize> = BTreeMap::new();
        for task in tasks {
            kinds.insert(self.kind_of[*task], *task);
        }
        let tasks = Vec::from_iter(kinds.into_values());
        let mut options = Vec::from_iter(tasks.iter().map(|one| self.options(*one, among, first)));
        // The kinds take turns, so that none lists more machines than the hardest one has.
        let mut turns = (0..tasks.len()).cycle();
        let ended = turns.find(|turn| options[*turn].next().is_none())?;
        Some(tasks[ended])
    }

    /// The recursive step of [`Crowd::fit`]. For each kind without constraints, `first` is the
    /// first machine that its next task may use, because identical tasks are placed in machine
    /// order.
    fn fit_from(
        &mut self,
        tasks: &[usize],
        among: &Candidates,
        first: &mut BTreeMap<usize, usize>,
        steps: &mut usize,
    ) -> Option<bool> {
        let Some(task) = self.hardest(tasks, among, first) else {
            return Some(true);
        };
        let kind = self.kind_of[task];
        let options = Vec::from_iter(self.options(task, among, first));
        if options.is_empty() && self.has_relatives(kind, tasks) || *steps == 0 {
            return None;
        }
        *steps -= 1;
        let rest: Vec<usize> = tasks.iter().copied().filter(|one| *one != task).collect();
        let is_ordered = !self.kinds[kind].tenant.is_bound_elsewhere();
        let before = first.get(&kind).copied();
        let mut result = Some(false);
        for machine in options {
            if is_ordered {
                first.insert(kind, machine);
            }
            assert!(self.try_go(task, machine), "all later steps were undone");
            let found = self.fit_from(&rest, among, first, steps);
            self.undo(self.steps.len() - 1);
            if found != Some(false) {
                result = found;
            }
            if found == Some(true) {
                break;
            }
        }
        match before {
            Some(machine) => first.insert(kind, machine),
            None => first.remove(&kind),
        };
        result
    }

    /// Whether `tasks` contains a task of the same application as `kind`, but of another kind.
    /// Placing such a task may change what the application's constraints allow.
    fn has_relatives(&self, kind: usize, tasks: &[usize]) -> bool {
        let tenant = &self.kinds[kind].tenant;
        let mut others = tasks.iter().map(|task| self.kind_of[*task]);
        others.any(|one| one != kind && self.kinds[one].tenant.shares_constraints(tenant))
    }
}

fn size(worth: &[f64; 5], amounts: &Amounts) -> i64 {
    let parts = worth.iter().zip(amounts.to_array());
    parts
        .map(|(worth, amount)| worth * amount as f64)
        .sum::<f64>() as i64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Machine;
    use tepui_core::placement::Capacity;

    #[test]
    fn the_exhaustive_search_tries_only_machines_with_capacity() {
        let machines = [1000, 3000, 500, 2000].map(|cpu_milli| Machine {
            capacity: Capacity {
                cpu_milli,
                ..Capacity::default()
            },
            ..Machine::default()
        });
        let snapshot = Snapshot {
            machines: machines.to_vec(),
            ..Snapshot::default()
        };
        let waiting = [1000, 2000, 3000, 2000].map(|cpu_milli| Task {
            shape: Shape {
                cpu_milli,
                ..Shape::default()
            },
            ..Task::default()
        });
        let mut crowd = Crowd::new(&snapshot, &waiting);
        let among = crowd.candidates(0..4);
        let listed = Vec::from_iter(among.by_shape.values().flatten().map(Vec::len));
        assert_eq!(listed, [3, 2, 1]);
        assert_eq!(crowd.hardest(&[0, 1, 2], &among, &BTreeMap::new()), Some(2));
        assert_eq!(crowd.fit(&[0, 1, 2], &among, &mut 100), Some(true));
        assert_eq!(crowd.fit(&[1, 2, 3], &among, &mut 100), Some(false));
    }
}
