//! Conditions that every mix of machines must meet because a constraint limits the instances on
//! each host: with `hostname:UNIQUE`, for example, each instance of an application needs a machine
//! of its own.

use super::bound::{Because, Condition};
use super::question::Question;
use crate::cluster::{Constraint, Snapshot, per_host};
use std::collections::BTreeMap;
use tepui_core::placement::{Free, Shape};

/// For each application, the number of tasks of each shape that must be placed on machines.
pub(super) type Counts<'a> = BTreeMap<&'a str, BTreeMap<Shape, usize>>;

/// How many instances of an application may run on a host, and how many run on each machine.
pub(super) struct Limit {
    most: i64,
    runs: BTreeMap<usize, i64>,
}

impl Limit {
    /// How many more instances may run on the existing machine with this index, or on a new machine
    /// if `machine` is `None`.
    pub(super) fn left(&self, machine: Option<usize>) -> i64 {
        let runs = machine.and_then(|machine| self.runs.get(&machine));
        (self.most - runs.unwrap_or(&0)).max(0)
    }
}

/// Returns the maximum number of tasks per host for each application in `wanted` whose constraints
/// set such a limit.
pub(super) fn limits<'a>(snapshot: &Snapshot, wanted: &Counts<'a>) -> BTreeMap<&'a str, Limit> {
    let limit = |one: &Constraint| per_host(one, &snapshot.machines);
    let limited = wanted.keys().filter_map(|application| {
        let constraints = snapshot.constraints.get(*application)?.iter();
        let most = constraints.filter_map(limit).min()?;
        let runs = BTreeMap::new();
        Some((*application, Limit { most, runs }))
    });
    let mut limits: BTreeMap<&str, Limit> = limited.collect();
    for running in &snapshot.running {
        if let Some(limit) = limits.get_mut(&*running.task.application) {
            *limit.runs.entry(running.machine).or_insert(0) += 1;
        }
    }
    limits
}

/// One condition for each application that needs more hosts than there are.
pub(super) fn conditions(question: &Question<'_>, wanted: &Counts<'_>) -> Vec<Condition> {
    let snapshot = question.snapshot;
    let free = question.snapshot.free();
    let condition = |(application, limit): (&str, Limit)| {
        let own = &wanted[application];
        let fits = |free: &Free| own.keys().any(|shape| free.fits(shape));
        let mut there = (0..free.len())
            .filter(|one| !snapshot.machines[*one].closed && fits(&free[*one]))
            .map(|machine| limit.left(Some(machine)));
        let tasks = own.values().sum::<usize>() as i64;
        let least = there.try_fold(tasks, |left, room| (left > room).then_some(left - room))?;
        let each = question
            .types
            .iter()
            .map(|kind| limit.most * i64::from(fits(&Free::all_of(&kind.capacity))));
        Some(Condition {
            each: each.collect(),
            least,
            because: Because::Apart,
        })
    };
    let limits = limits(snapshot, wanted).into_iter();
    limits.filter_map(condition).collect()
}
