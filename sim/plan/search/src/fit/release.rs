//! Checks whether the tasks of several applications fit at the same time.

use super::{Cause, Occupied, WhyNot, demands};
use crate::InvalidValue;
use crate::budget::Budget;
use crate::cluster::{ModelNames, Snapshot, Tenant};
use crate::input::Wanted;
use crate::lists::total;
use crate::place::failed_first;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Amounts, Dimension};

/// The maximum number of orders in which the tasks are placed on trial.
const ORDERS_MAX: usize = 24;

/// How many tasks of one entry of the user's list fit, and why no more fit.
#[derive(Clone, Debug)]
pub struct FitResult {
    /// The entry of the user's list that this result is for: the tasks that the user asked to fit.
    pub wanted: Wanted,
    /// The role of the tasks.
    pub role: Arc<str>,
    /// Whether reservations, limits or constraints restrict on which machines these tasks fit.
    pub has_rules: bool,
    /// How many of this entry's tasks fit. All entries of the release that specify a count are
    /// placed together first. Each entry without a count is then tried separately, on the capacity
    /// that remains.
    pub fit: i64,
    /// How many of the wanted tasks would fit if all free resources were on one machine.
    pub by_totals: i64,
    /// Counts the machines by the reason why no further wanted task fits on them. The reason is
    /// either that a resource is exhausted, or that constraints or limits forbid the task.
    pub causes: BTreeMap<Cause, usize>,
    /// Why one more task of the requested shape does not fit, once all those that fit have been
    /// placed.
    pub why: WhyNot,
    /// How many orders of the entries were tried without success. Only set if another order
    /// might still fit all tasks; `None` if all tasks fit, or if no order can work.
    pub orders: Option<usize>,
}

impl FitResult {
    /// Whether the requested number of tasks fits. If the user gave no number, one task is enough.
    #[must_use]
    pub fn fits(&self) -> bool {
        self.fit >= self.wanted.count.unwrap_or(1)
    }
}

/// Places all requested tasks with a count on a cluster, in the given order. If not all of them
/// fit, other orders are tried while the budget lasts, and the result with the fewest unplaced
/// tasks is used. After that, each entry without a count is tried alone, because it takes all
/// remaining capacity. Tasks without a role get `role`.
///
/// # Errors
/// The same errors as [`demands`].
pub fn place_all(
    snapshot: &mut Snapshot,
    wanted: &[Wanted],
    role: &str,
    models: &mut ModelNames,
    budget: &Budget,
) -> Result<Vec<FitResult>, InvalidValue> {
    let demands = demands(snapshot, wanted, role, models)?;
    let empty = Occupied::of(snapshot);
    let tenants: Vec<Tenant> = demands.iter().map(|demand| empty.tenant(demand)).collect();
    let open = (0..empty.free.len()).filter(|machine| !empty.rules.is_closed(*machine));
    let free = total(open.map(|machine| Amounts::of_free(&empty.free[machine])));
    let (best, tried) = place_counted(&empty, &free, &tenants, wanted, budget);
    let counts = best.counts;
    let full = best.full;
    let missing = best.missing;
    let orders = (missing > 0 && !is_too_much(&empty, free, &tenants, wanted)).then_some(tried);
    let found = wanted.iter().zip(&demands).zip(tenants).zip(counts).map(
        |(((wanted, demand), tenant), placed)| {
            let (start, fit, why) = match placed {
                Some(placed) => (&empty, placed, full.why_not(&tenant)),
                None => {
                    let mut more = full.clone();
                    let fit = more.place(&tenant, i64::MAX);
                    (&full, fit, more.why_not(&tenant))
                }
            };
            FitResult {
                wanted: wanted.clone(),
                role: Arc::clone(&demand.role),
                has_rules: !tenant.is_plain(),
                fit,
                by_totals: start.by_totals(&tenant),
                causes: start.causes(&tenant),
                why,
                orders,
            }
        },
    );
    Ok(found.collect())
}

/// The result of placing the entries in one order.
struct Placed {
    /// For each entry, how many of its tasks were placed; `None` if the entry has no count.
    counts: Vec<Option<i64>>,
    /// The state of the cluster after the tasks counted in `counts` were placed.
    full: Occupied,
    /// How many requested tasks could not be placed.
    missing: i64,
}

/// Places the tasks of all entries in `wanted` that specify a count. Tries different orders of the
/// entries until all tasks fit: entries that did not fit are moved to the front for the next try.
/// Returns the placement, and the number of orders that were tried.
fn place_counted(
    empty: &Occupied,
    free: &Amounts,
    tenants: &[Tenant],
    wanted: &[Wanted],
    budget: &Budget,
) -> (Placed, usize) {
    let counted = (0..wanted.len()).filter(|place| wanted[*place].count.is_some());
    let as_written: Vec<usize> = counted.collect();
    let size = |place: &usize| Reverse(size(free, &tenants[*place]));
    let mut large_first = as_written.clone();
    large_first.sort_by_key(size);
    let mut constrained_first = large_first.clone();
    constrained_first.sort_by_key(|place| !tenants[*place].is_constrained());
    let mut tried: BTreeSet<Vec<usize>> = BTreeSet::new();
    let mut best: Option<Placed> = None;
    let steps = 15 * (as_written.len() * empty.free.len()) as u64;
    for start in [as_written, large_first, constrained_first] {
        failed_first(&start, ORDERS_MAX, std::convert::identity, |order| {
            let fewest = best.as_ref().map(|best| best.missing);
            let is_new = fewest != Some(0) && tried.len() < ORDERS_MAX && !tried.contains(order);
            // Stop if this order was already tried, or if the budget is exhausted. The first order
            // is always tried, regardless of the budget.
            if !is_new || fewest.is_some() && !budget.spend(steps) {
                return None;
            }
            tried.insert(order.to_vec());
            let (placed, short) = place_in(empty, tenants, wanted, order);
            if fewest.is_none_or(|fewest| placed.missing < fewest) {
                budget.tell(format!("tasks without a place: {}", placed.missing));
                best = Some(placed);
            }
            Some(short)
        });
    }
    (best.expect("the first order is tried"), tried.len())
}

/// Places the tasks of the `wanted` entries, taking the entries in the given `order`. Returns the
/// placement, and the indices of the entries whose tasks did not all fit.
fn place_in(
    empty: &Occupied,
    tenants: &[Tenant],
    wanted: &[Wanted],
    order: &[usize],
) -> (Placed, BTreeSet<usize>) {
    let mut placed = Placed {
        counts: vec![None; wanted.len()],
        full: empty.clone(),
        missing: 0,
    };
    let mut short = BTreeSet::new();
    for place in order {
        let most = wanted[*place].count.unwrap_or(0);
        let fit = placed.full.place(&tenants[*place], most);
        placed.counts[*place] = Some(fit);
        placed.missing += most - fit;
        if fit < most {
            short.insert(*place);
        }
    }
    (placed, short)
}

/// Whether it is certain that not all tasks fit, in any order: one entry does not fit even by
/// itself, or all entries together request more of a resource than is free.
fn is_too_much(empty: &Occupied, mut left: Amounts, tenants: &[Tenant], wanted: &[Wanted]) -> bool {
    for (tenant, wanted) in tenants.iter().zip(wanted) {
        let Some(count) = wanted.count else { continue };
        if empty.fit_more(tenant) < count {
            return true;
        }
        let asked = Amounts::of_shape(tenant.shape());
        for resource in Dimension::ALL {
            left[resource] = left[resource].saturating_sub(asked[resource].saturating_mul(count));
        }
    }
    !left.contains(&Amounts::default())
}

/// The size of a task, to place large tasks first: the largest share that it requests of any free
/// resource of the cluster, in millionths.
fn size(free: &Amounts, tenant: &Tenant) -> i64 {
    let asked = Amounts::of_shape(tenant.shape());
    let part = |resource: Dimension| {
        let part = i128::from(asked[resource]) * 1_000_000 / i128::from(free[resource].max(1));
        i64::try_from(part).unwrap_or(i64::MAX)
    };
    Dimension::ALL.into_iter().map(part).max().unwrap_or(0)
}
