//! Searches for a cheap mix of machines on which all tasks fit.
//!
//! The search starts from several mixes: each has what the lower bound proves to be necessary, and
//! then, for each task without a place, the cheapest machine on which it may run. From the cheapest
//! mixes, machines are removed or exchanged for cheaper ones as long as all tasks still fit. A mix
//! is tested by placing all tasks on it. Mixes that miss a condition of the lower bound are not
//! tested, and neither are those with no more machines of any type than a mix that failed.

use super::trial::{Fitting, THOROUGH, Trial};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Limits the work of improving one mix by removing and exchanging machines. This is the maximum
/// for the number of tested mixes multiplied by the number of tasks to place.
const PLACED_MAX: usize = 400_000;

/// The minimum and maximum number of machine mixes that are tested while one mix is improved. These
/// bounds take precedence over [`PLACED_MAX`].
const TRIES: (usize, usize) = (40, 300);

/// Testing a mix takes longer when tasks are rearranged, so that mode has its own limits. In order:
/// how many task orders are tried at the start, how many machines are added to the mix from the
/// lower bound, and how many other mixes are tested.
const STARTS_TOGETHER: usize = 2;
const ADDED_MAX: usize = 40;
const TRIES_TOGETHER: usize = 48;

/// How many of the search's initial mixes of machines it tries to improve. It picks the cheapest
/// ones.
const IMPROVED_MAX: usize = 2;

/// The most machines of one type that are exchanged for one machine of another type, or the other
/// way round.
const EXCHANGED_MAX: i64 = 16;

/// Finds a cheap mix of machines on which all tasks fit. `fractions` is the mix from the lower
/// bound. It may have fractions of machines, and includes machines that were bought for earlier
/// moments. Once the budget has ended, the first mix that is found is returned.
pub(super) fn cheapest(trial: &Trial<'_>, fractions: &[f64]) -> Option<Fitting> {
    let how = trial.how;
    if let Some(found) = how.improves.then(|| trial.without_purchase()).flatten() {
        return Some(found);
    }
    let rank = |found: &Fitting| (trial.question.price(&found.bought), found.bought.clone());
    let mut starts = starts(trial, fractions);
    starts.sort_by_key(rank);
    starts.dedup_by(|left, right| left.bought == right.bought);
    let (improved, tries) = match (how.improves, how.stall_limit) {
        (false, _) => (1, 0),
        (true, 0) => {
            let tries = PLACED_MAX / trial.new.max(1);
            (IMPROVED_MAX, tries.clamp(TRIES.0, TRIES.1))
        }
        (true, _) => (1, TRIES_TOGETHER),
    };
    let starts = starts.into_iter().take(improved);
    let improved = starts.map(|start| improve(trial, start, tries));
    improved.min_by_key(rank)
}

/// Returns the starting points of the search: several mixes on which all tasks fit.
fn starts(trial: &Trial<'_>, fractions: &[f64]) -> Vec<Fitting> {
    let how = trial.how;
    let mut found = Vec::new();
    let whole =
        fractions
            .iter()
            .zip(&trial.site.mix)
            .zip(&trial.most)
            .map(|((all, before), most)| {
                let all = (all + 1e-6).floor().max(0.0) as usize;
                all.saturating_sub(*before).min(*most)
            });
    let mut mixes: Vec<Vec<usize>> = vec![whole.collect()];
    mixes.extend((how.improves && how.stall_limit == 0).then(|| vec![0; fractions.len()]));
    // If only a limited number of machines of a type can be bought, small tasks may fill them
    // before the larger tasks that need that type arrive. So the last resort is a mix that starts
    // with the maximum number of each such type, but with no more machines per type than there are
    // tasks.
    let limited = trial.most.iter().map(|most| match *most {
        usize::MAX => 0,
        most => most.min(trial.coming.len()),
    });
    let last = mixes.len();
    mixes.push(limited.collect());
    let orders = (how.stall_limit > 0).then_some(STARTS_TOGETHER);
    let mut seen = BTreeSet::new();
    for (number, mix) in mixes.into_iter().enumerate() {
        let Some(start) = necessary(trial, mix).filter(|start| seen.insert(start.clone())) else {
            continue;
        };
        for order in trial.orders.iter().take(orders.unwrap_or(usize::MAX)) {
            if found.is_empty() || number < last && !trial.question.budget.has_ended() {
                found.extend(completed(trial, start.clone(), order));
            }
        }
    }
    found
}

/// Adds machines to a mix until all tasks have a place.
fn completed(trial: &Trial<'_>, mut bought: Vec<usize>, order: &[usize]) -> Option<Fitting> {
    let how = trial.how;
    let question = &trial.question;
    loop {
        let is_alone = how.improves && how.stall_limit == 0;
        if let Some(found) = is_alone.then(|| trial.fit(&bought, order)).flatten() {
            return Some(found);
        }
        let filled = trial.complete(&bought, &trial.most, order).ok();
        if how.stall_limit > 0 {
            return together(trial, bought, order, filled.as_ref()).or(filled);
        }
        // If the user gave the order (so there is only one), the policy must choose among all
        // machines from the first task on. So repeat the placement with the machines just bought,
        // until no more are needed.
        let filled = filled?;
        if how.orders.len() > 1 || filled.bought == bought || question.budget.has_ended() {
            return Some(filled);
        }
        bought = filled.bought;
    }
}

/// Searches for a mix of machines on which all tasks fit after rearranging, and that costs no more
/// than `filled`. Adds one machine at a time, of a type that helps to place the first unplaced
/// task.
fn together(
    trial: &Trial<'_>,
    mut bought: Vec<usize>,
    order: &[usize],
    filled: Option<&Fitting>,
) -> Option<Fitting> {
    let question = &trial.question;
    let dearest = filled.map_or(i64::MAX, |filled| question.price(&filled.bought));
    for added in 0..ADDED_MAX {
        // Search thoroughly only for the first mix, before any machine is added. Its price is the
        // lower bound, so a success there is optimal.
        let stall_limit = [THOROUGH, trial.how.stall_limit][added.min(1)];
        (question.price(&bought) <= dearest).then_some(())?;
        let helps = match trial.fit_together(&bought, (order, stall_limit)) {
            Ok(found) => return Some(found),
            Err(too_few) => too_few.helps.into_iter(),
        };
        bought[helps.min_by_key(|kind| question.types[*kind].price_milli)?] += 1;
    }
    None
}

/// Adds machines to `bought` until it meets all of the trial's conditions. For each unmet
/// condition, it adds the machine type that contributes the most per unit of price. `None` if even
/// buying all available machines is not enough.
fn necessary(trial: &Trial<'_>, mut bought: Vec<usize>) -> Option<Vec<usize>> {
    let types = trial.question.types;
    for condition in trial.conditions {
        while let lacks @ 1.. = trial.lacks(condition, &bought) {
            let helps = (0..types.len())
                .filter(|kind| condition.each[*kind] > 0 && bought[*kind] < trial.most[*kind]);
            let best = helps.min_by(|left, right| {
                let price = |kind: usize, other: usize| {
                    i128::from(types[kind].price_milli) * i128::from(condition.each[other])
                };
                price(*left, *right).cmp(&price(*right, *left))
            })?;
            let more = (lacks as usize).div_ceil(condition.each[best] as usize);
            bought[best] += more.min(trial.most[best] - bought[best]);
        }
    }
    Some(bought)
}

/// Removes machines or exchanges them for cheaper ones, as long as all tasks still fit. Ends after
/// testing `tries` mixes.
fn improve(trial: &Trial<'_>, mut found: Fitting, mut tries: usize) -> Fitting {
    let mut failed: Vec<Vec<usize>> = Vec::new();
    let is_part = |mix: &[usize], of: &[usize]| mix.iter().zip(of).all(|(one, of)| one <= of);
    'better: while tries > 0 && !trial.question.budget.has_ended() {
        for [(kind, gone), (other, come)] in changes(trial, &found.bought) {
            let mut mix = found.bought.clone();
            mix[kind] -= gone;
            mix[other] += come;
            if tries == 0 || failed.iter().any(|failed| is_part(&mix, failed)) {
                continue;
            }
            tries -= 1;
            if let Some(better) = trial.fit(&mix, &found.order) {
                found = better;
                continue 'better;
            }
            failed.push(mix);
        }
        break;
    }
    found
}

/// Lists the changes that make the mix of machines `bought` cheaper and still satisfy all
/// conditions. Each change is two pairs of machine type and count: the machines to remove, and the
/// machines to add. The largest savings come first, or last if tasks are rearranged.
fn changes(trial: &Trial<'_>, bought: &[usize]) -> Vec<[(usize, usize); 2]> {
    let types = trial.question.types;
    let mut found = Vec::new();
    for (kind, count) in bought.iter().enumerate().filter(|(_, count)| **count > 0) {
        let halves = std::iter::successors(Some(*count), |less| (*less > 1).then_some(less / 2));
        found.extend(halves.map(|less| [(kind, less), (kind, 0)]));
        for (other, offer) in types.iter().enumerate().filter(|(other, _)| *other != kind) {
            let room = trial.most[other] - bought[other];
            let all = exchanges(types[kind].price_milli, offer.price_milli)
                .into_iter()
                .filter(|(gone, come)| gone <= count && *come <= room);
            found.extend(all.map(|(gone, come)| [(kind, gone), (other, come)]));
        }
    }
    if !trial.question.budget.spend(5 * found.len() as u64) {
        return Vec::new();
    }
    let saved = |[(kind, gone), (other, come)]: [(usize, usize); 2],
                 each: &dyn Fn(usize) -> i64| {
        gone as i64 * each(kind) - come as i64 * each(other)
    };
    let price = |kind: usize| types[kind].price_milli;
    found.retain(|change| saved(*change, &price) > 0);
    for condition in trial.conditions {
        let spare = -trial.lacks(condition, bought);
        found.retain(|change| saved(*change, &|kind| condition.each[kind]) <= spare);
    }
    found.sort_by_key(|change| Reverse(saved(*change, &price)));
    if trial.how.stall_limit > 0 {
        // Keep only one of the changes that differ only in the rack of a type. Testing a mix tries
        // other racks anyway.
        let class = |kind: usize| types.iter().position(|other| other.is_like(&types[kind]));
        let mut seen = BTreeSet::new();
        found.retain(|change| seen.insert(change.map(|(kind, count)| (class(kind), count))));
        // Try small savings first. With rearranging, a failed test takes long, and small savings
        // fail less often.
        found.reverse();
    }
    found
}

/// The exchanges to try, as pairs: the number of machines at `price` to remove, and the number at
/// `other` to add. There are three kinds: one for one, one for several that together cost less, and
/// several for one that costs less than they do.
fn exchanges(price: i64, other: i64) -> Vec<(usize, usize)> {
    let mut all = vec![(1, 1)];
    if other > 0 {
        all.extend((2..=((price - 1) / other).min(EXCHANGED_MAX)).map(|come| (1, come as usize)));
    }
    if price > 0 {
        let least = (other / price + 1).max(2);
        all.extend((least <= EXCHANGED_MAX).then_some((least as usize, 1)));
    }
    all
}
