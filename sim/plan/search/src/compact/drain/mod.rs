//! Finds the machines that could be switched off now, because all tasks fit on the others.
//!
//! First, [`kept`] proves a lower bound for the number of machines that must stay on, and suggests
//! their types. Then a policy empties one machine after another, as long as its tasks fit
//! elsewhere. That leaves many small gaps in which no task fits. So `pack` also rearranges the
//! tasks on the machines that stay on, and `sequence` finds the moves that lead to the resulting
//! placement.

mod pack;
mod sequence;
mod spare;

use super::board::Board;
use super::moves::{Move, Terms, carry_out};
use crate::budget::Budget;
use crate::cluster::{Snapshot, Sums, per_host};
use crate::grow::{Kept, kept};
use crate::lists::total;
use crate::place::bounds::by_shape;
use pack::Packing;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use tepui_core::placement::{Amounts, Capacity, Free, Measure, Policy};
use tepui_core::rng::mix;

/// Limits the turns without progress that are spent on emptying one machine. The first number is
/// the limit in the first round, and each further round multiplies it by four. The rounds stop when
/// it exceeds the second number times the number of tasks.
const STALL_LIMIT: (usize, usize) = (100, 30);

/// A round stops once this many machines could not be emptied.
const FAILURES_MAX: usize = 8;

/// Whether one machine could be drained.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Drainable {
    /// How many tasks must be moved to drain the machine. Tasks of per-host daemons are not
    /// counted, because they simply stop with the machine.
    pub tasks: usize,
    /// The cost of moving this machine's tasks to other machines.
    pub cost: i64,
    /// Whether the machine could be drained if it were the only machine to be drained.
    pub alone: bool,
    /// Whether it is one of the machines that could all be drained together.
    pub together: bool,
    /// Whether the machine cannot be drained, because it is exempt or one of its tasks cannot be
    /// moved.
    pub held: bool,
    /// If the machine cannot be drained because one of its tasks fits nowhere else: that task, as
    /// an index into [`Snapshot::running`].
    pub blocked_by: Option<usize>,
}

/// Which machines could be drained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drained {
    /// One entry for each of [`Snapshot::machines`].
    pub machines: Vec<Drainable>,
    /// No plan could drain more machines than this.
    pub most: usize,
    /// The moves that drain all machines with `together` set. A task may be moved twice.
    pub moves: Vec<Move>,
    /// The total cost of all `moves`.
    pub cost: i64,
    /// Lower and upper bounds for the number of remaining machines that are spare after these
    /// moves. A machine is spare if, were it lost, its tasks would fit on the other machines
    /// without moving any other task.
    pub spare: RangeInclusive<usize>,
    /// The total resources of the machines that can all be drained together, which are those with
    /// `together` set.
    pub freed: Sums,
}

impl Drained {
    /// Returns this result with another plan, in which `moves` drain the machines in `off`. The
    /// number of spare machines is not computed for the new plan.
    #[must_use]
    pub fn with_plan(
        &self,
        snapshot: &Snapshot,
        terms: &Terms,
        off: &BTreeSet<usize>,
        moves: Vec<Move>,
    ) -> Drained {
        let mut machines = self.machines.clone();
        let mut freed = Sums::default();
        for (machine, one) in machines.iter_mut().enumerate() {
            one.together = off.contains(&machine);
            one.alone |= one.together;
            // Clear the task that kept this machine on, because that finding was valid only for the
            // previous plan.
            one.blocked_by = None;
            if one.together {
                freed.add(Amounts::of_capacity(&snapshot.machines[machine].capacity));
            }
        }
        Drained {
            spare: 0..=machines.len() - off.len(),
            machines,
            most: self.most,
            cost: terms.cost_of(&moves),
            moves,
            freed,
        }
    }
}

/// Finds the machines that could be drained, using the default budget of search steps.
#[must_use]
pub fn drain(
    snapshot: &Snapshot,
    terms: &Terms,
    measure: &Measure,
    policy: Policy,
    seed: u64,
) -> Drained {
    let budget = Budget::of(super::usual_steps(snapshot));
    drain_within(snapshot, terms, (measure, policy, seed), &budget)
}

/// Finds the machines that could be drained, within a budget. The moved tasks are placed by a
/// policy; other tasks are rearranged only if that drains more machines.
///
/// # Panics
/// If a move that was found cannot be carried out. This would be a bug.
#[must_use]
pub fn drain_within(
    snapshot: &Snapshot,
    terms: &Terms,
    by: (&Measure, Policy, u64),
    budget: &Budget,
) -> Drained {
    budget.tell("proving how many machines must stay on");
    let mut machines = candidates(snapshot, terms);
    let capacities = capacities(snapshot, terms);
    let kept = must_stay(snapshot, terms, &machines, &capacities);
    let most = machines.len().saturating_sub(kept.machines);
    let search = Search {
        start: Board::new(snapshot, terms),
        machines: machines.clone(),
        by,
        most,
        budget,
    };
    let mut board = search.best(&kept, &capacities);
    budget.tell(format!("checking {} machines", search.count(&board)));
    let after = carry_out(snapshot, &board.moves).expect("the moves were tried in this order");
    let mut start = search.start(&search.cheapest_first());
    let mut freed = Sums::default();
    let mut sure = 0;
    let mut doubtful = Vec::new();
    board.prefer((0..machines.len()).collect());
    for (machine, one) in machines.iter_mut().enumerate() {
        one.together = search.is_off(&board, machine);
        // A machine that can be drained with others can also be drained alone.
        one.alone = one.together || !one.held && search.empty(&mut start, machine, false).is_ok();
        if one.together {
            freed.add(Amounts::of_capacity(&snapshot.machines[machine].capacity));
        } else if let Err(task) = search.empty(&mut board, machine, false) {
            one.blocked_by = (!one.held).then_some(task);
            doubtful.push(machine);
        } else {
            sure += 1;
        }
    }
    let mut left = after.running.iter().zip(&terms.ends);
    let is_empty = left.all(|(running, ends)| *ends || !machines[running.machine].together);
    assert!(is_empty, "only daemons run on a drained machine");
    let more = spare::spare(&after, &board, &doubtful);
    Drained {
        cost: terms.cost_of(&board.moves),
        spare: sure + more.start()..=sure + more.end(),
        machines,
        most,
        moves: board.moves,
        freed,
    }
}

fn candidates(snapshot: &Snapshot, terms: &Terms) -> Vec<Drainable> {
    let mut all: Vec<Drainable> = terms
        .exempt
        .iter()
        .map(|exempt| Drainable {
            held: *exempt,
            ..Drainable::default()
        })
        .collect();
    for (task, running) in snapshot.running.iter().enumerate() {
        let machine = &mut all[running.machine];
        machine.held |= !terms.movable[task];
        if !terms.ends[task] {
            machine.tasks += 1;
            machine.cost += terms.cost[task];
        }
    }
    all
}

/// The capacity of each machine, minus the resources of its per-host daemons.
fn capacities(snapshot: &Snapshot, terms: &Terms) -> Vec<Capacity> {
    let machines = snapshot.machines.iter();
    let mut all: Vec<Capacity> = machines.map(|machine| machine.capacity).collect();
    let running = snapshot.running.iter().zip(&terms.ends);
    for (running, _) in running.filter(|(_, ends)| **ends) {
        let there = &mut all[running.machine];
        let shape = &running.task.shape;
        there.cpu_milli -= shape.cpu_milli;
        there.memory_mib -= shape.memory_mib;
        there.disk_mib -= shape.disk_mib;
        there.ports -= shape.ports;
    }
    all
}

/// A lower bound for the number of machines that must stay on, whichever tasks are moved.
fn must_stay(snapshot: &Snapshot, terms: &Terms, all: &[Drainable], has: &[Capacity]) -> Kept {
    let tasks = snapshot
        .running
        .iter()
        .zip(&terms.ends)
        .filter_map(|(running, ends)| (!ends).then_some(running));
    let mut instances: BTreeMap<&str, BTreeMap<usize, usize>> = BTreeMap::new();
    for running in tasks.clone() {
        let own = instances.entry(&running.task.application).or_default();
        *own.entry(running.machine).or_default() += 1;
    }
    let hosts = instances.into_iter().filter_map(|(application, counts)| {
        let each = snapshot
            .constraints
            .get(application)?
            .iter()
            .filter_map(|one| per_host(one, &snapshot.machines));
        let each = each.min()?.max(1) as usize;
        // A host may have more instances than the limit `each`, if they started before the
        // constraint was set. They may stay there, so count at most `each` instances per host when
        // computing how many hosts the application needs.
        let apart: usize = counts.values().map(|count| each.min(*count)).sum();
        Some(apart.div_ceil(each))
    });
    let held: Vec<bool> = all.iter().map(|machine| machine.held).collect();
    let shapes = by_shape(tasks.map(|running| &running.task.shape));
    kept(&shapes, has, &held, hosts.max().unwrap_or(0))
}

/// The state of the search for machines to drain. Each candidate plan is a `Board`, which records
/// where the tasks are, together with the moves that lead to it.
struct Search<'a> {
    start: Board<'a>,
    machines: Vec<Drainable>,
    by: (&'a Measure, Policy, u64),
    /// An upper bound for the number of machines that any plan can drain.
    most: usize,
    budget: &'a Budget,
}

impl<'a> Search<'a> {
    /// The machines that may be drained, sorted by the cost of emptying them, the cheapest first.
    fn cheapest_first(&self) -> Vec<usize> {
        let free = |machine: &usize| !self.machines[*machine].held;
        let mut order: Vec<usize> = (0..self.machines.len()).filter(free).collect();
        order.sort_by_key(|one| (self.machines[*one].cost, self.machines[*one].tasks));
        order
    }

    /// For each machine, whether it is expected to stay on. `kept` says how many machines of each
    /// type must stay; the ones that cost the most to empty are chosen.
    fn expected(&self, kept: &Kept) -> Vec<bool> {
        let mut stays: Vec<bool> = self.machines.iter().map(|one| one.held).collect();
        for (mut machines, count) in kept.of_type.iter().cloned() {
            machines.sort_by_key(|one| (self.machines[*one].cost, self.machines[*one].tasks));
            (machines.iter().rev().take(count)).for_each(|one| stays[*one] = true);
        }
        stays
    }

    /// A board with the current cluster, before any move. Among targets with equal scores, it
    /// prefers machines that must stay on or that come late in `order`, because these will probably
    /// not be emptied.
    fn start(&self, order: &[usize]) -> Board<'a> {
        let held = (0..self.machines.len()).filter(|machine| self.machines[*machine].held);
        let mut board = self.start.clone();
        board.prefer(held.chain(order.iter().rev().copied()).collect());
        board
    }

    fn is_off(&self, board: &Board<'a>, machine: usize) -> bool {
        board.on[machine].is_empty() && !self.machines[machine].held
    }

    fn count(&self, board: &Board<'a>) -> usize {
        let all = 0..self.machines.len();
        all.filter(|machine| self.is_off(board, *machine)).count()
    }

    fn tell(&self, count: usize) {
        let text = "machines can be switched off, of at most";
        let most = self.most;
        self.budget.tell(format!("{count} {text} {most}"));
    }

    /// Checks whether the policy can place all tasks of `machine` elsewhere. If so and `keeps` is
    /// set, the moves stay on the board and the machine is closed. On failure, returns a task that
    /// could not be placed.
    fn empty(&self, board: &mut Board<'a>, machine: usize, keeps: bool) -> Result<(), usize> {
        let ((measure, policy, seed), before) = (self.by, board.moves.len());
        let blocked = board.largest_first(machine).into_iter().find(|task| {
            let score = |board: &mut Board<'a>, one: usize| {
                let free = &board.free[one];
                let shape = board.shape(*task);
                let (score, devices) = policy.score(free, shape, measure, measure.of(free));
                let drawn = (mix(seed ^ mix(one as u64 ^ free.cpu_milli as u64)) >> 1) as i64;
                board.steps += 2 + 3 * free.devices().len() as u64;
                (
                    if policy == Policy::Random {
                        drawn
                    } else {
                        score
                    },
                    devices,
                )
            };
            let found = match policy {
                Policy::FirstFit => board.first(*task),
                _ => board.best(*task, score).map(|(at, _)| at),
            };
            found.inspect(|at| board.go(*task, *at)).is_none()
        });
        match blocked.is_none() && keeps {
            true => board.set_open(machine, false),
            false => drop(board.undo(before)),
        }
        blocked.map_or(Ok(()), Err)
    }

    /// Closes the machines that are empty. Then empties one machine after another, as long as its
    /// tasks fit on the others and `should_continue` agrees.
    fn greedy(
        &self,
        board: &mut Board<'a>,
        order: &[usize],
        should_continue: impl Fn(u64) -> bool,
    ) {
        for machine in order {
            board.set_open(*machine, !self.is_off(board, *machine));
        }
        for machine in order {
            if should_continue(std::mem::take(&mut board.steps)) {
                // A machine that cannot be emptied stays on.
                let _ = self.empty(board, *machine, true);
            }
        }
    }

    /// The plan that drains the most machines, and of these the cheapest.
    fn best(&self, kept: &Kept, capacities: &[Capacity]) -> Board<'a> {
        let cheapest = self.cheapest_first();
        let stays = self.expected(kept);
        let mut by_type = cheapest.clone();
        by_type.sort_by_key(|machine| stays[*machine]);
        let rating = |plan: &Board<'a>| {
            let cost = plan.terms.cost_of(&plan.moves);
            (self.machines.len() - self.count(plan), cost)
        };
        let mut plans = Vec::new();
        for order in [&cheapest, &by_type] {
            let mut plan = self.start(order);
            self.greedy(&mut plan, order, |steps| self.budget.spend(steps));
            plans.extend([self.reach(&plan, order), plan]);
        }
        let count = plans.iter().map(|plan| self.count(plan)).max().unwrap_or(0);
        self.tell(count);
        if count < self.most && !self.budget.has_ended() {
            let rooms: Vec<Free> = capacities.iter().map(Free::all_of).collect();
            let packed = self.pack(&rooms, (&by_type, &stays), count);
            plans.push(self.reach(&packed, &by_type));
        }
        plans
            .into_iter()
            .min_by_key(rating)
            .expect("there are some")
    }

    /// Returns a plan whose moves lead to the placement in `goal`, or as close to it as possible.
    fn reach(&self, goal: &Board<'a>, order: &[usize]) -> Board<'a> {
        let mut plan = self.start(order);
        sequence::reach(&mut plan, goal);
        // If the moves drain fewer machines than `goal`, try to drain more greedily. This ignores
        // the budget, because the search's progress would otherwise be lost.
        let is_short = self.count(&plan) < self.count(goal);
        self.greedy(&mut plan, order, |_| is_short);
        plan
    }

    /// Searches, within the budget, for a placement of all tasks on as few machines as possible.
    /// `by.0` lists the machines that are candidates for draining, and `by.1` says for each machine
    /// whether it is expected to stay on. `known` is the number of machines that the placement
    /// policy has emptied without this search.
    fn pack(&self, rooms: &[Free], by: (&[usize], &[bool]), known: usize) -> Board<'a> {
        let mut order = by.0.to_vec();
        let stays = by.1;
        let staying = rooms.iter().zip(stays).filter(|(_, stays)| **stays);
        let there = total(staying.map(|(room, _)| Amounts::of_free(room)));
        let mut packing = Packing::new(self.start.clone(), rooms, &there, self.by.2);
        // Try small machines first: if not all candidates can be drained, that order drains the
        // largest number.
        let size = |one: usize| packing.size(&Amounts::of_free(&rooms[one])).to_bits();

        order.sort_by_key(|machine| (stays[*machine], size(*machine)));
        let mut count = 0;
        let mut stall_limit = STALL_LIMIT.0;
        while stall_limit <= STALL_LIMIT.0.max(STALL_LIMIT.1 * self.start.at.len()) {
            let mut failures = 0;
            order.retain(|machine| {
                let is_over =
                    failures == FAILURES_MAX || count == self.most || self.budget.has_ended();
                if is_over || !packing.may_empty(*machine) {
                    return true;
                }
                let is_off = packing.empty(*machine, stall_limit, self.budget);
                count += usize::from(is_off);
                failures = if is_off { 0 } else { failures + 1 };
                self.tell(count.max(known));
                !is_off
            });
            stall_limit *= 4;
        }
        packing.board
    }
}
