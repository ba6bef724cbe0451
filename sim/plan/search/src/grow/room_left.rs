//! Finds places for tasks on the existing machines, without moves.

use super::kinds::Growth;
use super::site::open;
use super::tries::Arrange;
use crate::budget::Budget;
use crate::cluster::{Daemons, Demand, Rules, Snapshot, Task};
use crate::lists::numbered;
use crate::place::bounds::{by_shape, least_machines};
use crate::place::{Piece, Placement, Placer, failed_first, place_all};
use std::collections::BTreeSet;
use std::iter::repeat_n;
use tepui_core::placement::{Measure, Policy};

/// The largest growth of the workload that the search tries to fit on the existing machines, in
/// percent.
const PERCENT_MAX: i64 = 10_000;

/// The maximum number of placement attempts with one policy. Each further attempt first places the
/// kinds of tasks that did not fit before.
const ORDERS_MAX: usize = 5;

/// The search stops rearranging tasks after this many turns without progress; see [`place_all`].
const STALL_LIMIT: usize = 400;

/// By how much all kinds of tasks can grow together, and still fit on the existing machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MixLeft {
    /// The growth of each kind of task, in percent.
    pub percent: i64,
    /// The number of additional tasks that corresponds to the growth in `percent`.
    pub tasks: usize,
    /// An upper bound for `percent` that no placement of the tasks can exceed. `None` if even the
    /// largest growth that the search tries might fit.
    pub bound: Option<i64>,
}

/// The default number of steps that a search may spend on placing tasks in this cluster. It grows
/// with the number of machines.
#[must_use]
pub fn usual_steps(snapshot: &Snapshot) -> u64 {
    120_000 * snapshot.machines.len().clamp(800, 5000) as u64
}

/// A placement method: the policy, the order of the tasks, and whether tasks are rearranged
/// afterwards.
type Method = (Policy, Arrange, bool);

/// Lists the placement methods to try: every combination of a task order with one of `policies`.
fn methods(policies: &[Policy], together: bool) -> impl Iterator<Item = Method> {
    let all = move |order| policies.iter().map(move |one| (*one, order, together));
    Arrange::ALL.into_iter().flat_map(all)
}

/// A quick necessary check. If it returns false, no placement fits all of these tasks; true does
/// not guarantee that one exists.
fn may_fit(snapshot: &Snapshot, tasks: &[&Task]) -> bool {
    let tasks = by_shape(tasks.iter().map(|task| &task.shape));
    least_machines(&tasks, &open(snapshot), 0).is_some()
}

/// Searches for a placement of all `tasks` on the machines of `snapshot` that obeys `rules`.
/// Returns `None` if it finds none.
fn place(
    snapshot: &Snapshot,
    rules: &Rules,
    tasks: &[&Task],
    ((policy, order, together), (measure, seed)): (Method, (&Measure, u64)),
    budget: &Budget,
) -> Option<Vec<Placement>> {
    let copies = tasks.chunk_by(|left, right| std::ptr::eq(*left, *right));
    let (demands, kinds) = numbered(copies.clone().map(|all| rules.relevant(Demand::of(all[0]))));
    let kinds = copies
        .zip(kinds)
        .flat_map(|(all, kind)| repeat_n(kind, all.len()));
    let kinds = Vec::from_iter(kinds);
    let start = Placer::ruled(
        snapshot.free(),
        rules.clone(),
        &demands,
        measure,
        policy,
        seed,
    );
    let order = order.order(tasks, &snapshot.constraints);
    let mut found = None;
    let tries = if together { 1 } else { ORDERS_MAX };
    let kind = |task: usize| kinds[task];
    failed_first(&order, tries, kind, |order| {
        let mut placer = start.clone();
        let mut failed = BTreeSet::new();
        let at = None;
        let home = None;
        let piece = |shape| Piece { shape, at, home };
        let mut pieces: Vec<Piece> = kinds.iter().copied().map(piece).collect();
        for task in order.iter().copied() {
            if !failed.contains(&kind(task)) {
                pieces[task].at = placer.place(kind(task));
                failed.extend(pieces[task].at.is_none().then_some(kind(task)));
            }
        }
        let steps = placer.steps() + 40 * (tasks.len() + placer.free().len()) as u64;
        budget.spend(steps).then_some(())?;
        if together {
            place_all(&mut placer, &mut pieces, 0, STALL_LIMIT, budget);
        }
        found = pieces.iter().map(|piece| piece.at).collect();
        found.is_none().then_some(failed)
    });
    found
}

/// Places all of these tasks beside the running ones. If a policy alone fails, tasks are
/// rearranged. `None` if no placement was found within [`usual_steps`].
#[must_use]
pub fn places(
    snapshot: &Snapshot,
    pending: &[Task],
    policies: &[Policy],
    seeded: (&Measure, u64),
) -> Option<Vec<Placement>> {
    let (tasks, rules): (Vec<&Task>, _) = (pending.iter().collect(), snapshot.rules());
    may_fit(snapshot, &tasks).then_some(())?;
    [false, true].into_iter().find_map(|together| {
        // Give plain placement and rearranging half of the budget each. Otherwise plain placement
        // could use up all of it on a large cluster.
        let budget = Budget::of(usual_steps(snapshot) / 2);
        let mut all = methods(policies, together).take_while(|_| !budget.has_ended());
        all.find_map(|method| place(snapshot, &rules, &tasks, (method, seeded), &budget))
    })
}

/// Returns the largest number in `from..=to` for which `passes` returns true, assuming that it does
/// for `from`. This is a galloping search, so numbers near `from` are tried first.
fn last_passing(mut from: i64, mut to: i64, mut passes: impl FnMut(i64) -> bool) -> i64 {
    let mut stride = 1;
    while from < to {
        let next = from + stride.min((to - from + 1) / 2);
        match passes(next) {
            true => (from, stride) = (next, 2 * stride),
            false => to = next - 1,
        }
    }
    from
}

/// Searches for the highest percentage by which the number of tasks of every kind can grow at once
/// and still fit in the cluster. Returns the best result found within `budget`, or `None` if
/// nothing runs. Per-host daemons do not grow.
#[must_use]
pub fn mix_left(
    snapshot: &Snapshot,
    policies: &[Policy],
    seeded: (&Measure, u64),
    budget: &Budget,
) -> Option<MixLeft> {
    let daemons = Daemons::of(snapshot, &[]);
    let rules = snapshot.rules();
    let is_usual = |task: &&Task| !daemons.contains(&task.application);
    let usual: Vec<&Task> = snapshot.tasks().filter(is_usual).collect();
    usual.first()?;
    let growth = Growth::new(usual.iter().copied());
    let more = |percent: i64| growth.clone().up_to(1000 + 10 * percent);
    let may_fit = |percent| may_fit(snapshot, &more(percent));
    let mut percent = 0;
    let bound = last_passing(0, PERCENT_MAX, may_fit);
    for method in methods(policies, false).chain(methods(policies, true)) {
        percent = last_passing(percent, bound, |percent| {
            let place = || place(snapshot, &rules, &more(percent), (method, seeded), budget);
            let tell = |_: &_| budget.tell(format!("{percent} % more fit, at most {bound} %"));
            // Before placing the tasks, charge the budget for building the list of tasks.
            budget.spend(40 * usual.len() as u64) && place().inspect(tell).is_some()
        });
    }
    Some(MixLeft {
        percent,
        tasks: more(percent).len(),
        bound: (bound < PERCENT_MAX).then_some(bound),
    })
}
