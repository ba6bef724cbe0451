//! A lower bound for the price of the cheapest mix.
//!
//! Each [`Scale`] gives weights to tasks and machines, and so a condition for a mix: its machines
//! must weigh at least as much as the tasks that do not fit on the existing machines. The cheapest
//! mix of fractions of machines that meets all conditions is the solution of a linear program. Any
//! values of the variables of the dual program prove a bound. The bound is computed from them in
//! integers, so that rounding errors cannot make it wrong.
//!
//! Only whole machines can be bought. If the solution has a fraction of a type, the programs with
//! fewer and with more machines of this type are solved separately (branch and bound), up to a
//! maximum number of programs.

use super::linear::maximise;
use crate::budget::Budget;
use crate::lists::common_divisor;
use crate::place::bounds::Scale;
use std::collections::BTreeMap;
use std::fmt;
use tepui_core::placement::{Dimension, Free, Shape};

/// The maximum number of linear programs that are solved to compute the lower bound.
const PROGRAMS_MAX: usize = 120;

/// The number 1 in the fixed-point format that is used to prove lower bounds.
const ONE: i128 = 1 << 24;

/// A linear condition that the mix of machines to buy must meet. `each` has one weight for each
/// machine type. The sum of weight times machine count, over all types, must be at least `least`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Condition {
    pub(super) each: Vec<i64>,
    pub(super) least: i64,
    pub(super) because: Because,
}

impl Condition {
    /// The condition that a scale gives: on that scale, the existing machines (`there`) plus the
    /// bought machines of `types` must weigh at least as much as all tasks.
    pub(super) fn of_scale(
        scale: Scale,
        tasks: &BTreeMap<Shape, usize>,
        types: &[Free],
        there: &[Free],
    ) -> Condition {
        let weight = |(shape, count): (&Shape, &usize)| scale.of_task(shape) * *count as i64;
        let room = |free: &Free| scale.of_room(free);
        Condition {
            each: types.iter().map(room).collect(),
            least: tasks.iter().map(weight).sum::<i64>() - there.iter().map(room).sum::<i64>(),
            because: Because::Tasks(scale),
        }
    }

    /// The largest contribution of a single machine to this condition, but at least 1.
    fn largest(&self) -> i128 {
        i128::from(self.each.iter().copied().fold(1, i64::max))
    }

    /// How much this condition still requires after the branch's minimum number of machines of each
    /// type (`branch.from`) is bought.
    fn rest(&self, branch: &Branch) -> i128 {
        let bought = self
            .each
            .iter()
            .zip(&branch.from)
            .map(|(each, from)| i128::from(*each) * i128::from(*from));
        i128::from(self.least) - bought.sum::<i128>()
    }
}

/// The requirement from which a condition on the mix of purchased machines is derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Because {
    /// The condition follows from the requirement that all tasks fit on the machines.
    Tasks(Scale),
    /// The requested headroom of this resource must remain free after all tasks are placed.
    Headroom(Dimension),
    /// A constraint allows only a few instances of an application on each host.
    Apart,
    /// Only certain combinations of tasks fit on one machine.
    Together,
}

impl fmt::Display for Because {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Because::Tasks(scale) => scale.fmt(f),
            Because::Headroom(resource) => write!(f, "{resource} that must be left"),
            Because::Apart => f.write_str("instances that may not share a host"),
            Because::Together => f.write_str("which tasks fit on a machine together"),
        }
    }
}

/// A type of machines that can be bought: the price of one machine, and how many can be bought.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Offer {
    pub(super) price_milli: i64,
    pub(super) most: Option<usize>,
}

/// A lower bound for the price of a mix.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct LowerBound {
    pub(super) price_milli: i64,
    /// The condition that proves the highest bound by itself. It is shown to the user as the reason
    /// for the bound.
    pub(super) because: Option<Because>,
    /// The cheapest mix that was found to meet the conditions: the number of machines of each type.
    /// These can be fractions, if no better whole numbers were found.
    pub(super) mix: Vec<f64>,
}

/// A part of the search for the bound: only mixes with `from` to `to` machines of each type.
#[derive(Clone, Debug)]
struct Branch {
    from: Vec<i64>,
    to: Vec<Option<i64>>,
}

/// A leaf of the branch-and-bound search, that is, a branch that was not divided further. `least`
/// is the lower bound for the price of its mixes of machines. `fractions` is its cheapest mix,
/// which may contain fractions of machines.
struct Leaf {
    branch: Branch,
    least: i64,
    fractions: Vec<f64>,
}

/// Computes a lower bound for the price of a mix of machines that meets `conditions`. Returns
/// `None` if even buying all available machines would not be enough.
pub(super) fn lower_bound(
    conditions: &[Condition],
    offers: &[Offer],
    budget: &Budget,
) -> Option<LowerBound> {
    // Types that are alike, such as those that differ only in their rack, are merged. Otherwise the
    // search would try all ways to divide the same machines among them.
    let alike = alike(conditions, offers);
    let each = |one: &Condition| alike.iter().map(|kinds| one.each[kinds[0]]).collect();
    let merged = conditions.iter().map(|one| Condition {
        each: each(one),
        ..*one
    });
    let together = alike.iter().map(|kinds| Offer {
        price_milli: offers[kinds[0]].price_milli,
        most: kinds.iter().map(|kind| offers[*kind].most).sum(),
    });
    let merged: Vec<Condition> = merged.collect();
    let least = least_price(&merged, &together.collect::<Vec<Offer>>(), budget)?;
    let mut mix = vec![0.0; offers.len()];
    for (kinds, count) in alike.iter().zip(&least.mix) {
        let mut left = *count;
        for kind in kinds {
            let most = offers[*kind].most.map_or(f64::MAX, |most| most as f64);
            mix[*kind] = left.min(most);
            left -= mix[*kind];
        }
    }
    Some(LowerBound { mix, ..least })
}

/// Groups the types that have the same price and contribute the same amount to every condition.
fn alike(conditions: &[Condition], offers: &[Offer]) -> Vec<Vec<usize>> {
    let mut alike: BTreeMap<(i64, Vec<i64>), Vec<usize>> = BTreeMap::new();
    for (kind, offer) in offers.iter().enumerate() {
        let each = conditions.iter().map(|one| one.each[kind]).collect();
        let kinds = alike.entry((offer.price_milli, each));
        kinds.or_default().push(kind);
    }
    let mut alike: Vec<Vec<usize>> = alike.into_values().collect();
    alike.sort();
    alike
}

/// Computes a lower bound on the price of any mix of machines that meets `conditions`. `offers`
/// must not contain two machine types that [`alike`] groups together.
fn least_price(conditions: &[Condition], offers: &[Offer], budget: &Budget) -> Option<LowerBound> {
    let conditions = strongest(conditions);
    let root = Branch {
        from: vec![0; offers.len()],
        to: offers
            .iter()
            .map(|offer| offer.most.map(|most| most as i64))
            .collect(),
    };
    let step = offers
        .iter()
        .fold(0, |step, offer| common_divisor(step, offer.price_milli))
        .max(1);
    let solve = |branch: Branch| {
        let (least, fractions) = solve(&conditions, offers, &branch)?;
        // Round the bound up to a multiple of `step`. All prices are multiples of `step`, so the
        // price of any mix is one too.
        let least = (least + step - 1).div_euclid(step) * step;
        Some(Leaf {
            branch,
            least,
            fractions,
        })
    };
    let mut leaves = vec![solve(root)?];
    for _ in 0..PROGRAMS_MAX / 2 {
        let (index, _) = leaves
            .iter()
            .enumerate()
            .min_by_key(|(_, leaf)| leaf.least)?;
        // Each split of a branch costs this many steps of the budget. The loop may stop whenever
        // the budget runs out, because the lower bound is valid after every split.
        let steps = (6 * offers.len() * (conditions.len() + 8)) as u64;
        let Some(split) = fraction_of(&leaves[index]) else {
            break;
        };
        if !budget.spend(steps) {
            break;
        }
        let leaf = leaves.swap_remove(index);
        let floor = leaf.fractions[split].floor() as i64;
        let mut fewer = leaf.branch.clone();
        let mut more = leaf.branch;
        fewer.to[split] = Some(floor);
        more.from[split] = floor + 1;
        // The lower bound of a branch also holds for both of its halves, so raise the bound of each
        // half to at least that value.
        for branch in [fewer, more] {
            leaves.extend(solve(branch).map(|part| Leaf {
                least: part.least.max(leaf.least),
                ..part
            }));
        }
    }
    let least = leaves.into_iter().min_by_key(|leaf| leaf.least)?;
    let proves = |condition: &Condition| {
        let from = vec![0; offers.len()];
        let to = vec![None; offers.len()];
        let alone = std::slice::from_ref(condition);
        proven(alone, offers, &[1.0], &Branch { from, to }).unwrap_or(0)
    };
    let best = conditions
        .iter()
        .rev()
        .max_by_key(|condition| proves(condition));
    Some(LowerBound {
        price_milli: least.least.max(0),
        because: best.map(|condition| condition.because),
        mix: least.fractions,
    })
}

/// The type whose number of machines is farthest from a whole number. `None` if all numbers are
/// whole.
fn fraction_of(leaf: &Leaf) -> Option<usize> {
    let parts = leaf.fractions.iter().enumerate();
    let off = |part: f64| (part - part.round()).abs();
    let parts = parts.filter(|(_, part)| off(**part) > 1e-6);
    parts
        .max_by(|(_, left), (_, right)| off(**left).total_cmp(&off(**right)))
        .map(|(index, _)| index)
}

/// Returns `conditions` without the redundant ones: those that any mix of machines meets, and those
/// that an earlier condition implies.
pub(super) fn strongest(conditions: &[Condition]) -> Vec<Condition> {
    let mut kept: Vec<Condition> = Vec::new();
    for condition in conditions.iter().filter(|condition| condition.least > 0) {
        let times = |each: &i64, other: &Condition| i128::from(*each) * i128::from(other.least);
        let implies = |other: &Condition| {
            let mut both = other.each.iter().zip(&condition.each);
            both.all(|(its, own)| times(its, condition) <= times(own, other))
        };
        if !kept.iter().any(implies) {
            kept.push(condition.clone());
        }
    }
    kept
}

/// A lower bound for the price of the mixes in a branch, and the cheapest mix, which may have
/// fractions of machines. `None` if no mix in the branch meets the conditions.
fn solve(conditions: &[Condition], offers: &[Offer], branch: &Branch) -> Option<(i64, Vec<f64>)> {
    let types = offers.len();
    let mut ranges = branch.from.iter().zip(&branch.to);
    if ranges.any(|(from, to)| to.is_some_and(|to| to < *from)) {
        return None;
    }
    let scales: Vec<f64> = conditions.iter().map(|one| one.largest() as f64).collect();
    let limited: Vec<usize> = (0..types)
        .filter(|kind| branch.to[*kind].is_some())
        .collect();
    let scaled = || conditions.iter().zip(&scales);
    let mut gain: Vec<f64> = scaled()
        .map(|(one, scale)| one.rest(branch) as f64 / scale)
        .collect();
    for kind in &limited {
        gain.push(-((branch.to[*kind].unwrap_or(0) - branch.from[*kind]) as f64));
    }
    let constraints: Vec<(Vec<f64>, f64)> = (0..types)
        .map(|kind| {
            let factors = scaled().map(|(one, scale)| one.each[kind] as f64 / scale);
            let limits = limited
                .iter()
                .map(|other| if *other == kind { -1.0 } else { 0.0 });
            (
                factors.chain(limits).collect(),
                offers[kind].price_milli as f64,
            )
        })
        .collect();
    let Some(solved) = maximise(&gain, &constraints) else {
        return unsolved(conditions, offers, branch);
    };
    let weights = &solved.variables[..conditions.len()];
    let least = proven(conditions, offers, weights, branch)?;
    let more = solved.prices.iter().zip(&branch.from);
    Some((
        least,
        more.map(|(more, from)| more + *from as f64).collect(),
    ))
}

/// Returns the result for a branch whose linear program is unbounded. An unbounded program normally
/// means that no mix of machines meets the conditions, but it can also result from rounding errors.
/// So this returns `None` (no solution) only if exact integer arithmetic confirms it.
fn unsolved(
    conditions: &[Condition],
    offers: &[Offer],
    branch: &Branch,
) -> Option<(i64, Vec<f64>)> {
    let too_few = |one: &Condition| {
        let each = one.each.iter().zip(&branch.to);
        let most: Option<i128> = each
            .map(|(each, to)| match (each, to) {
                (0, _) => Some(0),
                (each, to) => to.map(|to| i128::from(*each) * i128::from(to)),
            })
            .sum();
        most.is_some_and(|most| most < i128::from(one.least))
    };
    if conditions.iter().any(too_few) {
        return None;
    }
    let bought = offers
        .iter()
        .zip(&branch.from)
        .map(|(offer, from)| offer.price_milli * from)
        .sum();
    let whole = branch.from.iter().map(|from| *from as f64).collect();
    Some((bought, whole))
}

/// Proves a lower bound for the price of the mixes in a branch: the sum of all conditions, each
/// multiplied by its weight. The bound is computed in integers, and rounding never makes it too
/// high.
fn proven(
    conditions: &[Condition],
    offers: &[Offer],
    weights: &[f64],
    branch: &Branch,
) -> Option<i64> {
    let largest: Vec<i128> = conditions.iter().map(Condition::largest).collect();
    let price_max = offers
        .iter()
        .map(|offer| offer.price_milli)
        .max()
        .unwrap_or(0) as f64;
    let whole = |weight: &f64| (weight.clamp(0.0, 4.0 * price_max + 1.0) * ONE as f64) as i128;
    let mut weights: Vec<i128> = weights.iter().map(whole).collect();
    // What one machine of a type adds to the weighted sum of all conditions, rounded up.
    let counts = |weights: &[i128], kind: usize| {
        let parts = conditions
            .iter()
            .zip(weights)
            .zip(&largest)
            .filter(|((_, weight), _)| **weight > 0)
            .map(|((one, weight), largest)| {
                (weight * i128::from(one.each[kind]) + largest - 1) / largest
            });
        parts.sum::<i128>()
    };
    // For each machine type that can be bought in any number, the weighted sum from `counts` must
    // not exceed the type's price. Otherwise the weights prove no lower bound, so scale them down.
    for (kind, offer) in offers.iter().enumerate() {
        let price = i128::from(offer.price_milli) * ONE;
        if branch.to[kind].is_some() {
            continue;
        }
        for _ in 0..3 {
            let counted = counts(&weights, kind);
            if counted > price {
                // Scale the weights down so that their sum does not exceed the price. This may have
                // to be repeated, because rounding up can still make the sum too large.
                let factor = price.max(0) as f64 / counted as f64 * (1.0 - 1e-9);
                let shrink = |weight: &i128| (*weight as f64 * factor).max(0.0) as i128;
                weights = weights.iter().map(shrink).collect();
            }
        }
        if counts(&weights, kind) > price {
            weights.fill(0);
        }
    }
    let mut total = 0;
    for (kind, offer) in offers.iter().enumerate() {
        let price = i128::from(offer.price_milli) * ONE;
        let from = i128::from(branch.from[kind]);
        total += price * from;
        if let Some(to) = branch.to[kind] {
            let too_much = (counts(&weights, kind) - price).max(0);
            total -= too_much * (i128::from(to) - from);
        }
    }
    for (one, weight) in conditions.iter().zip(&weights) {
        total += (weight * one.rest(branch)).div_euclid(one.largest());
    }
    i64::try_from(total.div_euclid(ONE) + i128::from(total.rem_euclid(ONE) > 0)).ok()
}
