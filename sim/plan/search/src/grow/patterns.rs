//! Conditions for a mix that follow from which tasks fit on one machine together.
//!
//! Any weights of the kinds of tasks give a condition: no machine holds more weight than the
//! heaviest tasks that fit there together, and every task needs a place. So a machine whose memory
//! is used up does not count for its free cpus, and large tasks of different kinds do not share a
//! machine.
//!
//! The best weights for a mix are the solution of the dual of the program that chooses one pattern
//! of tasks for each machine (Gilmore and Gomory, "A linear programming approach to the
//! cutting-stock problem", 1961). It has too many patterns to list, so they are added as they
//! matter (Kelley, "The cutting-plane method for solving convex programs", 1960).

use super::apart::{Counts, limits};
use super::bound::{Because, Condition, LowerBound, Offer, lower_bound};
use super::heaviest::{Load, Room, Sizes, heaviest, of_task};
use super::linear::maximise;
use super::question::{MachineType, Question};
use crate::budget::Budget;
use crate::lists::numbered;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_core::placement::{Free, Shape, on_machine};

/// The maximum number of task kinds that get a weight. The kinds that need the most resources in
/// total are chosen. All other kinds have weight zero, which keeps the conditions valid.
const KINDS_MAX: usize = 24;

/// The maximum number of searches for the heaviest set of tasks that fits on one machine, summed
/// over all new conditions.
const SEARCHES_MAX: usize = 5_000;

/// How many steps are deducted from the budget for one search for the heaviest set of tasks that
/// fits on a machine.
const SEARCH_STEPS: u64 = 2_000;

/// The maximum number of conditions (inequalities that every sufficient mix of machines must
/// satisfy) to add. `PROGRAMS_MAX` is the maximum number of linear programs to solve in the search
/// for each.
const CONDITIONS_MAX: usize = 12;
const PROGRAMS_MAX: usize = 60;

/// The existing machines are divided into this many groups. The patterns of a group are added up,
/// which keeps the linear program small.
const GROUPS: usize = 8;

/// A pattern is removed if it did not matter for the solutions of more than this many linear
/// programs in a row.
const KEPT: usize = 3;

/// The weights of the task kinds are scaled so that the heaviest kind has this weight.
const HEAVIEST: f64 = 1e6;

/// A condition is added only if the machines that it proves to be missing cost more than this
/// fraction of the price of the most expensive type.
const EPSILON: f64 = 1e-4;

/// The tasks to place, and the machines on which they may run.
pub(super) struct Patterns {
    kinds: Vec<Sizes>,
    /// How many tasks of each kind there are.
    wanted: Vec<i64>,
    /// The existing machines, in groups of equal ones: the capacity of one machine, and the number
    /// of machines in the group.
    there: Vec<(Room, i64)>,
    /// The machines that can be bought, each with its lowest price as a fraction of the price of
    /// the most expensive type.
    offered: Vec<(Room, f64)>,
    /// The index in `offered` of each type that can be bought.
    of_type: Vec<usize>,
}

/// Returns a lower bound for the price of any mix of machines that meets `conditions` and has
/// capacity for the `wanted` tasks. While the search budget lasts, this raises the bound by adding
/// conditions, which it derives from the combinations of tasks that fit on one machine.
pub(super) fn sharpened(
    question: &Question<'_>,
    wanted: &Counts<'_>,
    conditions: &mut Vec<Condition>,
) -> Option<LowerBound> {
    let offers = question.types.iter().map(|kind| Offer {
        price_milli: kind.price_milli,
        most: kind.most,
    });
    let (offers, budget): (Vec<Offer>, _) = (offers.collect(), question.budget);
    let mut least = lower_bound(conditions, &offers, budget)?;
    let patterns = Patterns::new(question, wanted);
    let mut searches = SEARCHES_MAX;
    for _ in 0..CONDITIONS_MAX {
        let Some(new) = patterns.missed_by(&least.mix, &mut searches, budget) else {
            break;
        };
        conditions.push(new);
        least = lower_bound(conditions, &offers, budget)?;
    }
    Some(least)
}

impl Patterns {
    fn new(question: &Question<'_>, wanted: &Counts<'_>) -> Patterns {
        let limits = limits(question.snapshot, wanted);
        // Group tasks into kinds by shape. The application is part of the key only if it limits its
        // instances per host.
        let mut counts: BTreeMap<(Shape, Option<&str>), i64> = BTreeMap::new();
        for (application, shapes) in wanted {
            let limited = limits.contains_key(application).then_some(*application);
            for (shape, count) in shapes {
                *counts.entry((*shape, limited)).or_insert(0) += *count as i64;
            }
        }
        let mut counts: Vec<_> = counts.into_iter().filter(|(_, count)| *count > 0).collect();
        counts.sort_by_key(|((shape, _), count)| {
            let size = shape.cpu_milli + shape.memory_mib / 4 + 16 * shape.gpu_milli_total();
            Reverse(size.saturating_mul(*count))
        });
        counts.truncate(KINDS_MAX);
        let room = |free: &Free, machine: Option<usize>| {
            let most = counts.iter().map(|((shape, application), count)| {
                let limit = application.map_or(i64::MAX, |one| limits[one].left(machine));
                on_machine(free, shape).0.min(*count).min(limit)
            });
            Room::new(free, most.collect())
        };
        let mut there: BTreeMap<Room, i64> = BTreeMap::new();
        for (machine, free) in question.snapshot.free().iter().enumerate() {
            if !question.snapshot.machines[machine].closed {
                *there.entry(room(free, Some(machine))).or_insert(0) += 1;
            }
        }
        there.retain(|room, _| !room.is_full());
        let dearest = question
            .types
            .iter()
            .map(|kind| kind.price_milli)
            .max()
            .unwrap_or(0)
            .max(1) as f64;
        let empty = |kind: &MachineType| room(&Free::all_of(&kind.capacity), None);
        let (rooms, of_type) = numbered(question.types.iter().map(empty));
        let mut offered: Vec<_> = rooms.into_iter().map(|room| (room, f64::MAX)).collect();
        for (kind, at) in question.types.iter().zip(&of_type) {
            offered[*at].1 = offered[*at].1.min(kind.price_milli as f64 / dearest);
        }
        Patterns {
            of_type,
            kinds: counts
                .iter()
                .map(|((shape, _), _)| of_task(shape))
                .collect(),
            wanted: counts.iter().map(|(_, count)| *count).collect(),
            there: there.into_iter().collect(),
            offered,
        }
    }

    /// Finds a condition that `mix` violates, preferring the condition for which the missing
    /// machines cost the most. Returns `None` if there is no such condition, or if the remaining
    /// number of `searches` is too small to find one.
    fn missed_by(&self, mix: &[f64], searches: &mut usize, budget: &Budget) -> Option<Condition> {
        let mut bought = vec![0.0; self.offered.len()];
        for (count, kind) in mix.iter().zip(&self.of_type) {
            bought[*kind] += (count + 1e-6).floor();
        }
        let each_time = self.there.len() + self.offered.len();
        let mut program = Program::new(self, &bought);
        let mut best: Option<(f64, Condition)> = None;
        for _ in 0..PROGRAMS_MAX {
            if *searches < each_time || !budget.spend(SEARCH_STEPS * each_time as u64) {
                break;
            }
            *searches -= each_time;
            let Some((most, weights)) = program.solve() else {
                break;
            };
            let loads = self.loads(&weights);
            let gain = self.gain(&weights, &loads, &bought);
            if best.as_ref().is_none_or(|(before, _)| gain > *before) {
                best = Some((gain, self.condition(&weights, &loads)));
            }
            let found = best.as_ref().map_or(0.0, |(gain, _)| *gain);
            if most - found <= EPSILON.max(most / 1000.0) {
                break;
            }
            program.add(self, &loads);
        }
        let (gain, condition) = best?;
        (gain > EPSILON).then_some(condition)
    }

    /// For each machine, finds the combination of tasks with the highest total weight that fits on
    /// it. Returns these first for the machines that can be bought, then for the existing ones.
    fn loads(&self, weights: &[i64]) -> (Vec<Load>, Vec<Load>) {
        let load = |room: &Room| heaviest(room, &self.kinds, weights);
        let offered = self.offered.iter().map(|(room, _)| load(room));
        let there = self.there.iter().map(|(room, _)| load(room));
        (offered.collect(), there.collect())
    }

    fn condition(&self, weights: &[i64], (offered, there): &(Vec<Load>, Vec<Load>)) -> Condition {
        let wanted: i64 = self
            .wanted
            .iter()
            .zip(weights)
            .map(|(count, weight)| count * weight)
            .sum();
        let there: i64 = self
            .there
            .iter()
            .zip(there)
            .map(|((_, count), load)| count * load.weight)
            .sum();
        let of_type = self.of_type.iter();
        Condition {
            each: of_type.map(|kind| offered[*kind].weight).collect(),
            least: wanted - there,
            because: Because::Together,
        }
    }

    /// A lower bound for the price of the machines that must be added to `bought`, so that the mix
    /// meets the condition derived from `weights`.
    fn gain(&self, weights: &[i64], loads: &(Vec<Load>, Vec<Load>), bought: &[f64]) -> f64 {
        let (offered, _) = loads;
        let mut missing = self.condition(weights, loads).least as f64;
        let mut dearest: f64 = 0.0;
        for ((load, count), (_, price)) in offered.iter().zip(bought).zip(&self.offered) {
            missing -= load.weight as f64 * count;
            dearest = dearest.max(load.weight as f64 / price.max(1e-9));
        }
        missing / dearest.max(1e-9)
    }
}

/// The linear program for the best weights. Its variables are the weight of each kind, the weight
/// that each group of existing machines holds, and the weight that a bought machine of each type
/// holds. Solving it maximises the weight of the tasks that do not fit on the machines.
struct Program {
    kinds: usize,
    gain: Vec<f64>,
    patterns: Vec<Pattern>,
}

/// A limit for the weights: tasks that fit on a machine together must not weigh more than the
/// machine.
struct Pattern {
    factors: Vec<f64>,
    limit: f64,
    /// For how many consecutive solutions this limit has had no effect. `None` if the limit must
    /// never be removed.
    idle: Option<usize>,
}

impl Program {
    fn new(patterns: &Patterns, bought: &[f64]) -> Program {
        let kinds = patterns.kinds.len();
        let mut gain: Vec<f64> = patterns.wanted.iter().map(|count| *count as f64).collect();
        gain.extend([-1.0; GROUPS]);
        gain.extend(bought.iter().map(|count| -count));
        let mut program = Program {
            kinds,
            gain,
            patterns: Vec::new(),
        };
        for kind in 0..kinds {
            let alone = patterns
                .offered
                .iter()
                .filter(|(room, _)| room.most_of(kind) > 0);
            let each = alone.map(|(room, price)| price / room.most_of(kind) as f64);
            // Every weight needs an upper limit. For a kind that fits on no type that can be
            // bought, use 1.0, the price of the most expensive type.
            let limit = each.min_by(f64::total_cmp).unwrap_or(1.0);
            program.limit(&[(kind, 1.0)], limit, None);
        }
        program
    }

    fn limit(&mut self, factors: &[(usize, f64)], limit: f64, idle: Option<usize>) {
        let mut all = vec![0.0; self.gain.len()];
        for (variable, factor) in factors {
            all[*variable] += factor;
        }
        self.patterns.push(Pattern {
            factors: all,
            limit,
            idle,
        });
    }

    /// Solves the linear program, whose variables are the weights of the kinds of tasks. Any
    /// weights give a condition that proves some machines to be missing. Returns an upper bound for
    /// the price of those machines, and the weights that reach this bound.
    fn solve(&mut self) -> Option<(f64, Vec<i64>)> {
        let limits = self
            .patterns
            .iter()
            .map(|one| (one.factors.clone(), one.limit));
        let solved = maximise(&self.gain, &limits.collect::<Vec<_>>())?;
        for (pattern, price) in self.patterns.iter_mut().zip(&solved.prices) {
            pattern.idle = pattern
                .idle
                .map(|idle| if *price > 0.0 { 0 } else { idle + 1 });
        }
        self.patterns
            .retain(|one| one.idle.is_none_or(|idle| idle <= KEPT));
        let gained = solved.variables.iter().zip(&self.gain);
        let most = gained.map(|(value, gain)| value * gain).sum();
        let weights = &solved.variables[..self.kinds];
        let heaviest = weights.iter().copied().fold(0.0, f64::max);
        let whole = |weight: &f64| (weight / heaviest * HEAVIEST) as i64;
        (heaviest > 0.0).then(|| (most, weights.iter().map(whole).collect()))
    }

    /// Adds constraints on the task weights to this linear program. Each constraint follows from a
    /// set of tasks that is known to fit on one machine together.
    fn add(&mut self, patterns: &Patterns, (offered, there): &(Vec<Load>, Vec<Load>)) {
        let kinds = self.kinds;
        let factors = |load: &Load, count: i64| {
            let tasks = load.tasks.iter().enumerate();
            let tasks = tasks.filter(|(_, tasks)| **tasks > 0);
            let factors = tasks.map(|(kind, tasks)| (kind, (tasks * count) as f64));
            factors.collect::<Vec<(usize, f64)>>()
        };
        for (number, (load, (_, price))) in offered.iter().zip(&patterns.offered).enumerate() {
            let mut all = factors(load, 1);
            self.limit(&all, *price, Some(0));
            if self.gain[kinds + GROUPS + number] < 0.0 {
                all.push((kinds + GROUPS + number, -1.0));
                self.limit(&all, 0.0, Some(0));
            }
        }
        for group in 0..GROUPS {
            let machines = there
                .iter()
                .zip(&patterns.there)
                .skip(group)
                .step_by(GROUPS);
            let mut all: Vec<(usize, f64)> = machines
                .flat_map(|(load, (_, count))| factors(load, *count))
                .collect();
            if !all.is_empty() {
                all.push((kinds + group, -1.0));
                self.limit(&all, 0.0, Some(0));
            }
        }
    }
}
