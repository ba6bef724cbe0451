//! Explains in sentences why tasks of one shape do not fit.

use super::occupied::WhyNot;
use super::release::{FitResult, place_all};
use crate::PlanError;
use crate::budget::Budget;
use crate::cluster::{ModelNames, Obstacle, amount_alone, shape_in_words};
use crate::input::{Ask, Wanted, read_master};
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::words::{self, by_number};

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

/// Explains why requested tasks do not run yet, from the state that a master returns.
pub fn why_waiting(
    masters: &str,
    wanted: &Wanted,
    role: &str,
    ask: Ask<'_>,
) -> Result<Vec<String>, PlanError> {
    let found = fit_now(masters, wanted, role, ask)?;
    Ok(found.map_or_else(
        || vec!["no agent is registered yet".to_owned()],
        |found| explained(&found),
    ))
}

/// How many tasks of this shape fit on a running cluster; `None` if it has no agents. `ask` reads
/// pages of a master.
///
/// # Errors
/// If a page cannot be read, or if the shape contradicts the cluster.
pub fn fit_now(
    masters: &str,
    wanted: &Wanted,
    role: &str,
    ask: Ask<'_>,
) -> Result<Option<FitResult>, PlanError> {
    let given = read_master(masters, ask)?;
    let mut snapshot = given.snapshot;
    if snapshot.machines.is_empty() {
        return Ok(None);
    }
    let mut models = ModelNames(std::mem::take(&mut snapshot.models));
    let wanted = std::slice::from_ref(wanted);
    let found = place_all(&mut snapshot, wanted, role, &mut models, &Budget::default())?;
    Ok(found.into_iter().next())
}

/// What prevents one more task, and on how many machines.
#[must_use]
pub fn in_the_way(found: &FitResult) -> Vec<(String, usize)> {
    let obstacles = found.why.obstacles.iter();
    let named = obstacles.map(|(obstacle, machines)| (obstacle_in_words(obstacle), *machines));
    named.collect()
}

/// Describes an obstacle in a few words.
#[must_use]
pub fn obstacle_in_words(obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::Closed => "away, drained or without disk space".to_owned(),
        Obstacle::Short(resource) => format!("{resource}: too little is free"),
        Obstacle::Model => "no GPU of an accepted model".to_owned(),
        Obstacle::Reserved(resource) => format!("{resource}: reserved for other roles"),
        Obstacle::Constraint(constraint) => format!("not allowed by {constraint}"),
        Obstacle::Limit(role, resource) => {
            format!("the limit of role {role} on {resource} is reached")
        }
    }
}

fn explained(found: &FitResult) -> Vec<String> {
    if found.fits() {
        return vec!["there is capacity: waiting for the next offer".to_owned()];
    }
    let why = &found.why;
    let reasons = why.obstacles.iter();
    let lines = reasons.map(|(obstacle, machines)| match obstacle {
        Obstacle::Closed => {
            format!("agents that are away, drained or without disk space: {machines}")
        }
        Obstacle::Short(resource) => match why.shortfalls.get(resource) {
            None => obstacle_in_words(obstacle),
            Some(short) => {
                let wanted = Amounts::of_shape(&found.wanted.shape)[*resource];
                let [wanted, most] =
                    [wanted, wanted - short.least].map(|amount| amount_alone(*resource, amount));
                let are = by_number(&wanted, "is", "are");
                format!("{resource}: {wanted} {are} needed, and no agent has more than {most} free")
            }
        },
        other => reason(other, *machines, why),
    });
    lines.collect()
}

/// A line that describes one obstacle.
fn reason(obstacle: &Obstacle, machines: usize, why: &WhyNot) -> String {
    let missing = |resource: &Dimension| match why.shortfalls.get(resource) {
        None => String::new(),
        Some(short) => {
            let [least, median] =
                [short.least, short.median].map(|amount| amount_alone(*resource, amount));
            format!(
                "; {least} more is needed at least, {median} at the median; on {} nothing else \
                 is blocking",
                short.alone
            )
        }
    };
    let form = |one, many| format!("{machines} {}", by_number(&machines, one, many));
    match obstacle {
        Obstacle::Closed => format!("{} no more tasks", form("takes", "take")),
        Obstacle::Short(resource) => {
            format!("{resource}: too little on {machines}{}", missing(resource))
        }
        Obstacle::Model => format!("{} no GPU of an accepted model", form("has", "have")),
        Obstacle::Reserved(resource) => format!(
            "{resource}: on {machines} enough is free, but reserved for other roles{}",
            missing(resource)
        ),
        Obstacle::Constraint(constraint) => {
            format!(
                "{} not allowed by the constraint {constraint}",
                form("is", "are")
            )
        }
        Obstacle::Limit(..) => format!("{}, for {machines}", obstacle_in_words(obstacle)),
    }
}
