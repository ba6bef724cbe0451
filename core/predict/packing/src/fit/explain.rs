//! Counts how many tasks of one shape fit on a running cluster, and explains why no more do.

use super::demands;
use super::occupied::{Occupied, WhyNot};
use crate::ReadError;
use crate::cluster::{ModelNames, Obstacle, amount_alone};
use crate::input::{Ask, Wanted, read_master};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::words::by_number;

/// How many of the wanted tasks fit on a running cluster.
#[derive(Debug)]
pub struct FitNow {
    /// How many fit on the machines as they are, up to the wanted number.
    pub fit: i64,
    /// How many would fit if all free resources were on one machine.
    pub by_totals: i64,
    /// Why one more task does not fit, once all those that fit have been placed.
    pub why: WhyNot,
}

/// Explains why requested tasks do not run yet, from the state that a master returns.
pub fn why_waiting(
    masters: &str,
    wanted: &Wanted,
    role: &str,
    ask: Ask<'_>,
) -> Result<Vec<String>, ReadError> {
    let found = fit_now(masters, wanted, role, ask)?;
    Ok(found.map_or_else(
        || vec!["no agent is registered yet".to_owned()],
        |found| explained(wanted, &found),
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
) -> Result<Option<FitNow>, ReadError> {
    let mut snapshot = read_master(masters, ask)?.snapshot;
    if snapshot.machines.is_empty() {
        return Ok(None);
    }
    let mut models = ModelNames(core::mem::take(&mut snapshot.models));
    let demands = demands(
        &mut snapshot,
        core::slice::from_ref(wanted),
        role,
        &mut models,
    )?;
    let mut occupied = Occupied::of(&snapshot);
    let tenant = occupied.tenant(&demands[0]);
    let by_totals = occupied.by_totals(&tenant);
    let fit = occupied.place(&tenant, wanted.count.unwrap_or(i64::MAX));
    Ok(Some(FitNow {
        fit,
        by_totals,
        why: occupied.why_not(&tenant),
    }))
}

/// What prevents one more task, and on how many machines.
#[must_use]
pub fn in_the_way(found: &FitNow) -> Vec<(String, usize)> {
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

fn explained(wanted: &Wanted, found: &FitNow) -> Vec<String> {
    if found.fit >= wanted.count.unwrap_or(1) {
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
                let wanted = Amounts::of_shape(&wanted.shape)[*resource];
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
#[must_use]
pub fn reason(obstacle: &Obstacle, machines: usize, why: &WhyNot) -> String {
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
