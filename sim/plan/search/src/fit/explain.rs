//! Explains in sentences why tasks of one shape do not fit.

use super::release::FitResult;
use crate::cluster::shape_in_words;
use tepui_core::words::{self, by_number};
use tepui_packing::fit::explain::reason;

/// One sentence on whether all requested tasks fit. For a shape without a count, it says how many
/// such tasks fit, assuming that none of the other shapes without a count are placed.
#[must_use]
pub fn verdict(found: &[FitResult]) -> String {
    if let [one] = found
        && one.wanted.count.is_none()
    {
        return match one.fit {
            0 => "Not one more task of this shape fits.".to_owned(),
            1 => "One more task of this shape fits.".to_owned(),
            fit => format!("{fit} more tasks of this shape fit."),
        };
    }
    let (counted, open): (Vec<&FitResult>, Vec<&FitResult>) =
        found.iter().partition(|one| one.wanted.count.is_some());
    let missing = |found: &&FitResult| found.wanted.count.map_or(0, |count| count - found.fit);
    let wanted: i64 = counted.iter().filter_map(|found| found.wanted.count).sum();
    let missing: i64 = counted.iter().map(missing).sum();
    let tasks = words::counted(&wanted, "task");
    let have = by_number(&missing, "has", "have");
    let counted = match (counted.is_empty(), missing, wanted) {
        (true, ..) => None,
        (_, 0, 1) => Some("It fits.".to_owned()),
        (_, 0, _) => Some("All of it fits.".to_owned()),
        _ => Some(match counted.iter().find_map(|found| found.orders) {
            None => format!("It does not fit: {missing} of {tasks} {have} no place."),
            Some(orders) => format!(
                "No place was found for {missing} of {tasks}, in {orders} orders that were tried."
            ),
        }),
    };
    let each: Vec<String> = open
        .iter()
        .map(|found| match found.fit {
            0 => format!("for none of {}", name(found)),
            fit => format!("for {fit} of {}", name(found)),
        })
        .collect();
    let room = match counted.is_some() {
        true => "Beside that, there is capacity",
        false => "There is capacity",
    };
    let open = (!each.is_empty()).then(|| format!("{room} {}.", each.join(", or ")));
    let both: Vec<String> = counted.into_iter().chain(open).collect();
    both.join(" ")
}

fn name(found: &FitResult) -> String {
    match &*found.wanted.application {
        "" => shape_in_words(&found.wanted.shape),
        application => format!("{application} ({})", shape_in_words(&found.wanted.shape)),
    }
}

/// Formats a one-line summary: how many of the wanted tasks fit, and how many would fit if all free
/// resources were on one machine.
#[must_use]
pub fn headline(found: &FitResult) -> String {
    let wanted = &found.wanted;
    let of = wanted
        .count
        .map_or(String::new(), |count| format!(" of {count}"));
    format!(
        "{}: {}{of} fit; the totals promise {}",
        name(found),
        found.fit,
        found.by_totals
    )
}

/// On how many machines one more task of this shape fits, and what prevents it on the other
/// machines.
#[must_use]
pub fn obstacles(found: &FitResult) -> Vec<String> {
    let why = &found.why;
    let all = words::counted(&why.machines, "machine");
    let mut lines = vec![match why.would_take {
        0 => format!("one more fits on none of {all}:"),
        take => format!("one more fits on {take} of {all}; on the others:"),
    }];
    let reasons = why.obstacles.iter();
    lines.extend(reasons.map(|(obstacle, machines)| {
        let reason = reason(obstacle, *machines, why);
        format!("  {reason}")
    }));
    lines
}
