//! Plans with several policies, and returns the best plan.

use super::planner::{Planned, Planner, Prepared};
use super::question::{Moment, Question};
use super::trial::{How, QUICK, THOROUGH};
use super::{NotEnough, Plan};
use crate::cluster::{Constraint, Task};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::Policy;

/// Until this many budget steps are used, rearranging is tried with every policy. After that, it is
/// tried only with the best policy.
const EVERY_POLICY_STEPS: u64 = 50_000_000;

/// The order in which the planner places tasks that arrive at the same moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrange {
    /// The tasks are placed in the order in which they arrive.
    AsGiven,
    /// The tasks with the most GPUs come first, then those with the most cpus.
    LargestFirst,
    /// The tasks with the most memory come first.
    MemoryFirst,
    /// Tasks with constraints first, because they have fewer machines to choose from.
    ConstrainedFirst,
}

impl Arrange {
    /// All orders.
    pub const ALL: [Arrange; 4] = [
        Arrange::LargestFirst,
        Arrange::MemoryFirst,
        Arrange::AsGiven,
        Arrange::ConstrainedFirst,
    ];

    /// Returns the indices of `tasks` in this order.
    pub(super) fn order(
        self,
        tasks: &[&Task],
        constraints: &BTreeMap<Arc<str>, Vec<Constraint>>,
    ) -> Vec<usize> {
        let memory = |task: &Task| Reverse((task.shape.memory_mib, task.shape.cpu_milli));
        match self {
            Arrange::AsGiven => (0..tasks.len()).collect(),
            Arrange::LargestFirst => sorted(tasks, |task| {
                let shape = &task.shape;
                Reverse((shape.gpu_milli_total(), shape.cpu_milli, shape.memory_mib))
            }),
            Arrange::MemoryFirst => sorted(tasks, memory),
            Arrange::ConstrainedFirst => sorted(tasks, |task| {
                let is_free = !constraints.contains_key(&task.application);
                (is_free, memory(task))
            }),
        }
    }
}

/// The indices of `tasks` after a stable sort. `key` may depend only on a task's demand. Many tasks
/// have few distinct keys, so this is much faster than comparing tasks.
fn sorted<K: Ord>(tasks: &[&Task], key: impl Fn(&Task) -> K) -> Vec<usize> {
    let mut by_key: BTreeMap<K, Vec<usize>> = BTreeMap::new();
    let mut first = 0;
    for alike in tasks.chunk_by(|left, right| left.has_demand_of(right)) {
        let numbers = by_key.entry(key(alike[0])).or_default();
        numbers.extend(first..first + alike.len());
        first += alike.len();
    }
    by_key.into_values().flatten().collect()
}

/// The best plan, and the policy that places its tasks.
#[derive(Clone, Debug, PartialEq)]
pub struct Best {
    /// The placement policy that produced the plan.
    pub policy: Policy,
    /// The best plan that was found for buying machines.
    pub plan: Plan,
}

impl Best {
    /// Compares plans: the lowest rank is the best. Plans that leave out fewer tasks are better,
    /// then cheaper ones.
    #[must_use]
    pub fn rank(&self) -> (usize, i64) {
        let left_out = self.plan.left_out.iter().map(|one| one.tasks).sum();
        let last = self.plan.points.last();
        (left_out, last.map_or(0, |point| point.price_milli))
    }

    /// Whether no other plan can be better, because nothing is left out and every price is the
    /// lower bound.
    fn is_proven(&self) -> bool {
        let mut points = self.plan.points.iter();
        let (left_out, _) = self.rank();
        left_out == 0 && points.all(|point| point.price_milli == point.bound_milli)
    }
}

/// Plans which machines to buy, using the given placement policies and task orders, and returns the
/// best plan that is found within the search budget. The policy in `question` is ignored.
///
/// # Errors
/// If no policy finds a mix of machines that is enough for the tasks.
///
/// # Panics
/// If `policies` or `orders` is empty.
pub fn best(
    question: &Question<'_>,
    policies: &[Policy],
    orders: &[Arrange],
    moments: &[Moment],
) -> Result<Best, NotEnough> {
    let prepared = Prepared::new(question);
    Ok(prepared.finish(prepared.planner().best(policies, orders, moments)?))
}

/// Plans which machines to buy, using only the question's placement policy and placing tasks in the
/// order in which they arrive.
///
/// # Errors
/// If all machines that can be bought are not enough.
pub fn grow(question: &Question<'_>, moments: &[Moment]) -> Result<Plan, NotEnough> {
    best(question, &[question.policy], &[Arrange::AsGiven], moments).map(|best| best.plan)
}

/// Compares candidate plans. It stores the best plan so far or, if there is none, why the last
/// attempt failed.
struct Contest<'p, 'a> {
    planner: &'p Planner<'a>,
    moments: &'p [Moment],
    found: Option<Result<Planned<'a>, NotEnough>>,
}

impl Contest<'_, '_> {
    fn best(&self) -> Option<&Best> {
        Some(&self.found.as_ref()?.as_ref().ok()?.best)
    }

    /// Whether the search can stop: a plan has been found, and either no better plan is possible or
    /// the budget is exhausted.
    fn is_over(&self) -> bool {
        let has_ended = self.planner.question.budget.has_ended();
        self.found.is_some() && has_ended || self.best().is_some_and(Best::is_proven)
    }

    /// Computes one more plan, unless the search can stop, and keeps it if it is the best so far.
    /// Returns its rank; lower is better.
    fn enter(&mut self, how: How<'_>) -> Option<((usize, i64), i64)> {
        // Of two plans with the same price at the end, the one that buys later is better.
        let rank = |best: &Best| {
            let prices = best.plan.points.iter().map(|point| point.price_milli);
            (best.rank(), prices.sum::<i64>())
        };
        let new = (!self.is_over()).then(|| self.planner.far_sighted(how, self.moments))?;
        let own = new.as_ref().ok().map(|new| rank(&new.best));
        if (self.best()).is_none_or(|best| own.is_some_and(|own| own < rank(best))) {
            self.found = Some(new);
        }
        let last = self.best()?.plan.points.last()?;
        let [price, bound] = [last.price_milli, last.bound_milli].map(|milli| milli as f64 / 1e3);
        let progress = format!(
            "{}: a mix for {price}; none costs less than {bound}",
            last.moment.when
        );
        self.planner.question.budget.tell(progress);
        own
    }
}

impl<'a> Planner<'a> {
    /// Computes purchase plans for the given policies and task orders, and returns the best one.
    /// The most promising plans are computed first, because the search budget may run out after any
    /// of them.
    pub(super) fn best(
        &self,
        policies: &[Policy],
        orders: &[Arrange],
        moments: &[Moment],
    ) -> Result<Planned<'a>, NotEnough> {
        let mut contest = Contest {
            planner: self,
            moments,
            found: None,
        };
        let start = self.question.budget.used();
        // Do not rearrange if the user gave the order (so there is only one): every task must then
        // stay where the policy puts it.
        let may_rearrange = orders.len() > 1;
        let mut ranked = policies.to_vec();
        let first = |policy: &Policy| {
            let mut how = How::new(*policy, orders, 0);
            how.improves = !may_rearrange;
            let rank = contest.enter(how);
            (rank.is_none(), rank)
        };
        let ranks: BTreeMap<Policy, _> = policies
            .iter()
            .copied()
            .zip(policies.iter().map(first))
            .collect();
        ranked.sort_by_key(|policy| ranks[policy]);
        for policy in ranked.into_iter().filter(|_| may_rearrange) {
            contest.enter(How::new(policy, orders, 0));
            let thorough = How::new(policy, &orders[..2], THOROUGH);
            if !contest.is_over() && self.fits_now(thorough, moments) {
                contest.enter(thorough);
            }
            // Rearranging can turn a worse plan into the best one. But if it is slow, the budget is
            // saved for other results.
            let is_early = self.question.budget.used() - start < EVERY_POLICY_STEPS;
            if is_early || contest.best().is_some_and(|best| best.policy == policy) {
                contest.enter(How::new(policy, orders, QUICK));
            }
        }
        contest.found.expect("there is a policy")
    }

    /// Computes the purchase plan for all `moments`, and avoids buying machines until after the
    /// last moment at which all tasks fit on the existing ones. Up to that moment, all tasks are
    /// placed from scratch for each moment, because placing them incrementally might run out of
    /// capacity earlier.
    fn far_sighted(&self, how: How<'_>, moments: &[Moment]) -> Result<Planned<'a>, NotEnough> {
        let fits = |last: &usize| {
            let until = &moments[..=*last];
            until.is_sorted_by_key(|moment| moment.factor_milli) && self.fits_now(how, until)
        };
        let last = (1..moments.len()).rev().find(fits).unwrap_or(0);
        let mut points = Vec::new();
        for moment in moments[..last].chunks(1) {
            points.extend(self.plan(how, moment)?.best.plan.points);
        }
        // If an earlier moment needs a purchase after all, plan all moments together. Otherwise the
        // plan for the later moments would not include these machines.
        if points.iter().any(|point| point.price_milli > 0) {
            return self.plan(how, moments);
        }
        let mut planned = self.plan(how, &moments[last..])?;
        planned.best.plan.points.splice(..0, points);
        Ok(planned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use tepui_core::placement::Shape;

    #[test]
    fn sorting_is_stable_and_computes_one_key_for_equal_neighbours() {
        let tasks = [2, 2, 1, 3, 3, 3, 1, 2].map(|cpu_milli| Task {
            shape: Shape {
                cpu_milli,
                ..Shape::default()
            },
            ..Task::default()
        });
        let keys = Cell::new(0);
        let order = sorted(&tasks.each_ref(), |task| {
            keys.set(keys.get() + 1);
            task.shape.cpu_milli
        });
        assert_eq!(order, [2, 6, 0, 1, 7, 3, 4, 5]);
        assert_eq!(keys.get(), 5);
    }
}
