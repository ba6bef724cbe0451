//! Finds a few moves after which waiting tasks fit, such as a new daemon on full hosts.
//!
//! Machines are tried in the order of the fewest tasks that must leave them. At first these tasks
//! move only into free capacity. After that, they may displace others.

use super::{Move, Terms};
use crate::budget::Budget;
use crate::cluster::{Demand, Rules, Snapshot, Task, can_run, per_host};
use crate::lists::numbered;
use crate::place::{Crowd, Placement};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::placement::Amounts;

/// The maximum chain lengths to try, in order, for tasks that displace each other. 0 means that no
/// task is displaced.
pub const DEPTHS: [usize; 2] = [0, 2];

/// The numbers of additional tasks, beyond the minimum, that may be moved off a machine; they are
/// tried in order. The minimum assumes that the largest tasks leave, but these may fit nowhere
/// else.
const EXTRA: [usize; 5] = [0, 1, 2, 4, 8];

/// How many moves are tried to free capacity for one task on one machine.
const TRIES: usize = 100;

/// How many times other tasks may be displaced to make a single move possible, when freeing
/// capacity for a waiting task.
const EFFORT: usize = 8;

/// The result of freeing capacity for waiting tasks: the moves of running tasks, and where the
/// waiting tasks are placed afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoomMade {
    /// The moves, in order. All of them are made before the waiting tasks start.
    pub moves: Vec<Move>,
    /// Where each waiting task is placed, or `None` if it could not be placed. A placement
    /// identifies its machine by an index into [`Snapshot::machines`].
    pub places: Vec<Option<Placement>>,
    /// How many tasks got a place without moves.
    pub at_once: usize,
    /// A lower bound for the number of moves that any plan would need to place the same waiting
    /// tasks.
    pub least: usize,
}

/// Finds places for the `waiting` tasks by moving at most `most` running tasks. The constraints of
/// the waiting tasks must already be in `snapshot`.
#[must_use]
pub fn make_room(
    snapshot: &Snapshot,
    terms: &Terms,
    waiting: &[Task],
    most: usize,
    budget: &Budget,
) -> RoomMade {
    let running = snapshot.running.len();
    let mut rules = snapshot.rules();
    let mut mover = Mover::new(snapshot, terms, waiting, most, budget);
    let task = |index: usize| &waiting[index - running];
    let tenant = |index: usize| rules.tenant(&Demand::of(task(index)));
    let mut order: Vec<usize> = (running..running + waiting.len()).collect();
    mover.crowd.largest_first(&mut order);
    // Place daemons first: they have no choice of hosts, so other tasks must not take their
    // capacity.
    order.sort_by_cached_key(|one| !is_alone(snapshot, &task(*one).application));
    let (demands, numbers) = numbered(order.iter().map(|one| Demand::of(task(*one))));
    let mut kinds: Vec<_> = demands.into_iter().map(|one| (one, Vec::new())).collect();
    for (one, number) in order.iter().zip(numbers) {
        kinds[number].1.push(*one);
    }
    let first = mover.crowd.clone();
    let at_once = waiting.len() - mover.crowd.settle_each(&order, 0, budget).len();
    let started = order
        .iter()
        .filter_map(|one| Some((mover.crowd.machine_of(*one)?, tenant(*one))));
    for (machine, tenant) in started.collect::<Vec<_>>() {
        rules.add(machine, &tenant);
    }
    // Do not move running instances of a constrained application that also has waiting tasks. All
    // moves happen before the waiting tasks start, so its constraints would then see other instance
    // counts than this search does.
    let ruled: BTreeSet<_> = waiting.iter().map(|task| &task.application).collect();
    for (loose, one) in mover.crowd.loose.iter_mut().zip(&snapshot.running) {
        let application = &one.task.application;
        *loose &= !ruled.contains(application) || !snapshot.constraints.contains_key(application);
    }
    let mut placed = at_once;
    let all = waiting.len();
    for depth in DEPTHS {
        for (demand, tasks) in &kinds {
            budget.tell(format!("{placed} of {all} waiting tasks have a place"));
            let alone = is_alone(snapshot, &demand.application);
            placed += mover.seat_all(tasks, &mut rules, demand, depth, alone);
        }
    }
    let mut places = vec![None; waiting.len()];
    for step in mover
        .crowd
        .steps()
        .iter()
        .filter(|step| step.task >= running)
    {
        places[step.task - running] = step.to.map(|(place, devices)| Placement { place, devices });
    }
    let least = kinds.iter().map(|(demand, tasks)| {
        let placed = tasks.iter().filter(|one| places[**one - running].is_some());
        // If nothing was moved, the lower bound is 0. Passing 0 tasks skips its computation.
        let placed = if mover.made == 0 { 0 } else { placed.count() };
        least_moves(snapshot, &first, (demand, tasks[0]), placed)
    });
    RoomMade {
        least: least.max().unwrap_or(0),
        moves: mover.moves(),
        places,
        at_once,
    }
}

/// Whether an application may have only one instance on each host.
fn is_alone(snapshot: &Snapshot, application: &str) -> bool {
    let mut all = snapshot.constraints_of(application).iter();
    all.any(|one| per_host(one, &snapshot.machines) == Some(1))
}

/// The machines that would accept a task if they were empty.
fn able<'a>(snapshot: &'a Snapshot, demand: &'a Demand) -> impl Iterator<Item = usize> + 'a {
    let constraints = snapshot.constraints_of(&demand.application);
    let open = (0..snapshot.machines.len()).filter(|one| !snapshot.machines[*one].closed);
    open.filter(move |one| can_run(&snapshot.machines[*one], &demand.shape, constraints))
}

/// The number of hosts that could run an instance of the application, but run none. `None` unless
/// the application is limited to one instance per host.
#[must_use]
pub fn hosts_without(snapshot: &Snapshot, demand: &Demand) -> Option<usize> {
    let host = |machine: usize| snapshot.machines[machine].host();
    let mut hosts: BTreeSet<&str> = able(snapshot, demand).map(host).collect();
    for one in &snapshot.running {
        if one.task.application == demand.application {
            hosts.remove(host(one.machine));
        }
    }
    is_alone(snapshot, &demand.application).then_some(hosts.len())
}

/// Returns a lower bound for the number of moves that are needed to free capacity for `count` tasks
/// of this `kind`. A move frees capacity on only one machine, so the bounds of the individual
/// machines can be added.
fn least_moves(snapshot: &Snapshot, crowd: &Crowd, kind: (&Demand, usize), count: usize) -> usize {
    let (demand, task) = kind;
    let alone = is_alone(snapshot, &demand.application);
    let is_own = |one: &usize| snapshot.running[*one].task.application == demand.application;
    let mut each: Vec<usize> = able(snapshot, demand)
        .take_while(|_| count > 0)
        .filter_map(|machine| {
            let mut own = crowd
                .tasks_on(machine)
                .iter()
                .filter(|one| alone && is_own(one));
            let own = own
                .next()
                .map_or(Some(0), |one| crowd.loose[*one].then_some(1))?;
            let tasks = loose_on(crowd, machine);
            Some(fewest(crowd, missing(crowd, task, machine), &tasks)?.max(own))
        })
        .collect();
    each.sort_unstable();
    each.iter().take(if alone { count } else { 1 }).sum()
}

/// The tasks that may be moved off a machine. The smallest come first, because they are the easiest
/// to place elsewhere.
fn loose_on(crowd: &Crowd, machine: usize) -> Vec<usize> {
    let mut tasks = crowd.tasks_on(machine).to_vec();
    tasks.retain(|task| crowd.loose[*task]);
    crowd.largest_first(&mut tasks);
    tasks.reverse();
    tasks
}

fn missing(crowd: &Crowd, task: usize, machine: usize) -> Amounts {
    let mut missing = Amounts::of_shape(crowd.shape(task));
    missing -= Amounts::of_free(crowd.free(machine));
    missing
}

/// The minimum number of `tasks` that must leave their machine to free the `missing` resources.
/// `None` if not even all of them free enough.
fn fewest(crowd: &Crowd, missing: Amounts, tasks: &[usize]) -> Option<usize> {
    let mut short = missing.iter().filter(|(_, missing)| *missing > 0);
    short.try_fold(0, |most, (resource, mut missing)| {
        let amount = |task: &usize| Amounts::of_shape(crowd.shape(*task))[resource];
        let mut amounts: Vec<i64> = tasks.iter().map(amount).collect();
        amounts.sort_unstable();
        let last = amounts.iter().rev().position(|amount| {
            missing -= amount;
            missing <= 0
        });
        Some(most.max(last? + 1))
    })
}

/// Frees capacity for a task on a specific machine, by moving other tasks away from it.
pub struct Mover<'a> {
    /// The tasks, and where they run after the moves so far.
    pub crowd: Crowd,
    terms: &'a Terms,
    budget: &'a Budget,
    made: usize,
    most: usize,
}

impl<'a> Mover<'a> {
    /// A search that makes at most `most` moves.
    pub fn new(
        snapshot: &Snapshot,
        terms: &'a Terms,
        waiting: &[Task],
        most: usize,
        budget: &'a Budget,
    ) -> Mover<'a> {
        let mut crowd = Crowd::new(snapshot, waiting);
        for task in 0..snapshot.running.len() {
            crowd.loose[task] = terms.movable[task] && !terms.ends[task];
        }
        Mover {
            crowd,
            terms,
            budget,
            made: 0,
            most,
        }
    }

    /// The moves so far, in order.
    pub fn moves(&self) -> Vec<Move> {
        let moves = self.crowd.steps().iter().filter_map(|step| {
            let (from, (place, devices)) = (step.from?.0, step.to?);
            Some(Move::new(step.task, from, Placement { place, devices }))
        });
        moves.collect()
    }

    /// The options for freeing capacity for a task, the best first. Each is a pair: the number of
    /// tasks that may be moved away, and the machine.
    pub fn ways(&mut self, task: usize, among: impl Fn(usize) -> bool) -> Vec<[usize; 2]> {
        self.crowd.open.clone_from(&self.terms.open);
        let crowd = &self.crowd;
        let mut ways = Vec::new();
        if self.made == self.most || !self.budget.spend(50 * crowd.open.len() as u64) {
            return ways;
        }
        for machine in (0..crowd.open.len()).filter(|one| crowd.open[*one] && among(*one)) {
            let tasks = loose_on(crowd, machine);
            let least = fewest(crowd, missing(crowd, task, machine), &tasks);
            let counts = least
                .iter()
                .flat_map(|least| EXTRA.map(|more| least + more));
            ways.extend(counts.map(|count| [count.min(tasks.len()), machine]));
        }
        ways.sort_unstable();
        ways.dedup();
        ways
    }

    /// Frees capacity for waiting `tasks`, which are all of one kind. Returns how many more of them
    /// are placed. `rules` keeps count of the instances of their application.
    fn seat_all(
        &mut self,
        tasks: &[usize],
        rules: &mut Rules,
        demand: &Demand,
        depth: usize,
        alone: bool,
    ) -> usize {
        let mut tasks = tasks.to_vec();
        tasks.retain(|task| self.crowd.machine_of(*task).is_none());
        let all = tasks.len();
        let tenant = rules.tenant(demand);
        let mut before = usize::MAX;
        while let Some(first) = tasks.last()
            && tasks.len() < before
        {
            before = tasks.len();
            let ways = self.ways(*first, |machine| !rules.waits(machine, &tenant));
            let hosts: BTreeSet<usize> = ways.iter().map(|[_, machine]| *machine).collect();
            // If every one of these hosts must get an instance, do not move other tasks onto them:
            // that would cost more moves later.
            if alone && depth == 0 && hosts.len() <= tasks.len() {
                hosts.iter().for_each(|one| self.crowd.open[*one] = false);
            }
            for way @ [_, machine] in ways {
                while let Some(task) = tasks.last()
                    && !rules.waits(machine, &tenant)
                    && self.seat(*task, way, depth)
                {
                    rules.add(machine, &tenant);
                    tasks.pop();
                }
            }
        }
        all - tasks.len()
    }

    /// Starts or moves a task using one option from [`Mover::ways`]: up to `count` other tasks are
    /// moved off `machine` for it. Returns whether that succeeded; on failure, nothing changes.
    pub fn seat(&mut self, task: usize, [count, machine]: [usize; 2], depth: usize) -> bool {
        let before = self.crowd.steps().len();
        let was_open = self.crowd.open[machine];
        let tasks = loose_on(&self.crowd, machine);
        let count = count.min(self.most - self.made);
        let is_found = self.clear(task, machine, &tasks, count, depth, &mut { TRIES });
        let steps = self.crowd.steps()[before..].to_vec();
        let made = self.made + steps.iter().filter(|step| step.from.is_some()).count();
        self.crowd.open[machine] = was_open;
        if !is_found || made > self.most {
            self.crowd.undo(before);
            return false;
        }
        (steps.iter()).for_each(|step| self.crowd.loose[step.task] = false);
        (self.made, self.crowd.open[machine]) = (made, true);
        true
    }

    /// Tries to place `task` on `machine` by moving at most `count` of `tasks` off that machine.
    /// Returns whether it succeeded.
    fn clear(
        &mut self,
        task: usize,
        machine: usize,
        tasks: &[usize],
        count: usize,
        depth: usize,
        tries: &mut usize,
    ) -> bool {
        self.crowd.open[machine] = true;
        if self.crowd.try_go(task, machine) {
            return true;
        }
        for (index, other) in tasks.iter().enumerate().take_while(|_| count > 0) {
            let mut short = missing(&self.crowd, task, machine);
            let rest = &tasks[index + 1..];
            short -= Amounts::of_shape(self.crowd.shape(*other));
            if *tries == 0 || !self.budget.spend(10 + tasks.len() as u64) {
                break;
            }
            if fewest(&self.crowd, short, rest).is_none_or(|least| least >= count) {
                continue;
            }
            *tries -= 1;
            let before = self.crowd.steps().len();
            (self.crowd.open[machine], self.crowd.effort) = (false, EFFORT);
            if self.crowd.settle(*other, depth, self.budget)
                && self.clear(task, machine, rest, count - 1, depth, tries)
            {
                return true;
            }
            self.crowd.undo(before);
        }
        false
    }
}
