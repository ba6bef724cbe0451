//! Finds running applications that violate `GROUP_BY`, `UNIQUE` or `MAX_PER`, and moves that repair
//! them. Schedulers check constraints only when a task starts, so an application stays uneven after
//! a lost zone has returned.

use super::moves::{Move, Terms};
use super::room::{DEPTHS, Mover};
use crate::budget::Budget;
use crate::cluster::{Condition, Constraint, Demand, Machine, Snapshot};
use crate::lists::tally;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A constraint that running instances violate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The application whose instances violate the constraint.
    pub application: Arc<str>,
    /// The violated constraint. Its operator is `GROUP_BY`, `UNIQUE` or `MAX_PER`.
    pub constraint: Constraint,
    /// For each value of the constraint's attribute, the number of instances on machines with that
    /// value, in descending order. A value without instances is listed as 0 only if `GROUP_BY`
    /// expects more values than are in use, and a machine that accepts tasks has that value.
    pub counts: Vec<usize>,
    /// The minimum number of instances that must move to repair the violation.
    pub misplaced: usize,
}

/// The running instances of each application with constraints.
fn instances(snapshot: &Snapshot) -> BTreeMap<&Arc<str>, Vec<usize>> {
    let mut all: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    let mut first = 0;
    for alike in snapshot.alike() {
        let application = &alike[0].task.application;
        if snapshot.constraints.contains_key(application) {
            let tasks = all.entry(application).or_default();
            tasks.extend(first..first + alike.len());
        }
        first += alike.len();
    }
    all
}

/// Finds all constraint violations of the running tasks in `snapshot`, sorted by application.
#[must_use]
pub fn violations(snapshot: &Snapshot) -> Vec<Violation> {
    let each = instances(snapshot).into_iter().map(|(application, tasks)| {
        let machines = tasks.iter().map(|task| snapshot.running[*task].machine);
        violations_on(snapshot, application, &machines.collect::<Vec<usize>>())
    });
    each.flatten().collect()
}

/// A lower bound for the moves that repair these violations. One move may repair several violations
/// of the same application.
#[must_use]
pub fn least_moves(violations: &[Violation]) -> usize {
    let each = violations
        .chunk_by(|left, right| left.application == right.application)
        .filter_map(|own| own.iter().map(|one| one.misplaced).max());
    each.sum()
}

/// The violations of an application whose instances run on these machines.
fn violations_on(snapshot: &Snapshot, application: &Arc<str>, on: &[usize]) -> Vec<Violation> {
    let all = &snapshot.constraints[application];
    let found = all.iter().filter(|one| !one.is_fixed()).filter_map(|one| {
        let value = |machine: &usize| snapshot.machines[*machine].value(&one.field);
        let by_value = tally(on.iter().map(value));
        let mut counts: Vec<usize> = by_value.values().copied().collect();
        counts.sort_unstable_by(|left, right| right.cmp(left));
        let misplaced = match one.condition {
            Condition::AtMost(most) => counts.iter().map(|n| n.saturating_sub(most as usize)).sum(),
            Condition::Spread(values) => {
                // Unused values count only up to the number that `GROUP_BY` expects. Any further
                // values may stay empty, as in Marathon.
                let lacking = (values as usize).saturating_sub(counts.len());
                let is_open = |m: &&Machine| !m.closed && all.iter().all(|one| one.admits(m));
                let machines = snapshot.machines.iter().take_while(|_| lacking > 0);
                let values = machines.filter(is_open).map(|m| m.value(&one.field));
                let empty: BTreeSet<_> = values.filter(|v| !by_value.contains_key(v)).collect();
                counts.extend(vec![0; lacking.min(empty.len())]);
                uneven(&counts, one.skew as usize)
            }
            _ => 0,
        };
        (misplaced > 0).then(|| Violation {
            application: Arc::clone(application),
            constraint: one.clone(),
            counts,
            misplaced,
        })
    });
    found.collect()
}

/// The fewest moves after which no two of these counts differ by more than `skew`.
fn uneven(counts: &[usize], skew: usize) -> usize {
    let mean = counts.iter().sum::<usize>() / counts.len();
    let moves = (mean.saturating_sub(skew)..=mean).map(|low| {
        let above = counts.iter().map(|count| count.saturating_sub(low + skew));
        let below = counts.iter().map(|count| low.saturating_sub(*count));
        above.sum::<usize>().max(below.sum())
    });
    moves.min().unwrap_or(0)
}

/// Returns an ordered list of at most `most` moves that reduce the number of instances violating
/// their constraints. The list also moves other tasks where that is necessary.
#[must_use]
pub fn spread(snapshot: &Snapshot, terms: &Terms, most: usize, budget: &Budget) -> Vec<Move> {
    let mut mover = Mover::new(snapshot, terms, &[], most, budget);
    let mut all = instances(snapshot);
    let violated = violations(snapshot);
    let rules = snapshot.rules();
    let violated: BTreeSet<&Arc<str>> = violated.iter().map(|one| &one.application).collect();
    all.retain(|application, _| violated.contains(application));
    // Instances of these applications move only to repair their own constraints, not to free
    // capacity.
    (all.values().flatten()).for_each(|task| mover.crowd.loose[*task] = false);
    for (number, (application, mut tasks)) in all.into_iter().enumerate() {
        budget.tell(format!("{number} of {} applications", violated.len()));
        tasks.sort_by_key(|task| terms.cost[*task]);
        let tenant = rules.tenant(&Demand::of(&snapshot.running[tasks[0]].task));
        let mut counted = rules.spread(&tenant).expect("it has constraints").clone();
        let mut on: Vec<usize> = (tasks.iter().map(|one| snapshot.running[*one].machine)).collect();
        let misplaced = |on: &[usize]| {
            let all = violations_on(snapshot, application, on).into_iter();
            all.map(|one| one.misplaced).sum::<usize>()
        };
        'next: while let now @ 1.. = misplaced(&on) {
            let ways = mover.ways(tasks[0], |machine| counted.forbids(machine).is_none());
            let tries = DEPTHS
                .iter()
                .flat_map(|depth| ways.iter().map(move |way| (*way, *depth)));
            for (way @ [_, to], depth) in tries {
                for (index, task) in tasks.iter().enumerate() {
                    if !budget.spend(10 * on.len() as u64) {
                        break 'next;
                    }
                    let from = std::mem::replace(&mut on[index], to);
                    if terms.movable[*task] && misplaced(&on) < now && mover.seat(*task, way, depth)
                    {
                        counted.add(to);
                        counted.remove(from);
                        continue 'next;
                    }
                    on[index] = from;
                }
            }
            break;
        }
    }
    mover.moves()
}
