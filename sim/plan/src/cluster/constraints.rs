//! Placement constraints between the instances of an application, written as `field:OPERATOR` or
//! `field:OPERATOR:value`.
//!
//! The operators, and the values that each accepts, are those of the schedulers ([`Condition`]).
//! Instances are counted here, by the index of their machine. Unlike in a scheduler, they may
//! already violate their constraints, and they are placed one at a time. So, as in Marathon:
//!
//! - `CLUSTER` allows a value only if no instance has another one.
//! - `GROUP_BY` allows a value that no instance has yet. It allows another one if no value in use
//!   has fewer instances, and at least as many values are in use as the constraint requires.
//!   Instances on machines without the attribute form a group of their own.

use super::machine::{Machine, is_host};
use regex::bytes::Regex;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use tepui_core::resources::Scalar;
use tepui_workload::{Condition, ConstraintError, Operator};
use thiserror::Error;

/// One constraint, compiled.
#[derive(Clone, Debug)]
pub struct Constraint {
    /// `hostname`, or the name of an attribute.
    pub field: Arc<str>,
    /// The operator as it was written.
    pub operator: Operator,
    /// What the operator and its value require.
    pub condition: Condition,
    value: Option<Arc<str>>,
}

impl PartialEq for Constraint {
    fn eq(&self, other: &Constraint) -> bool {
        (&self.field, self.operator, &self.value) == (&other.field, other.operator, &other.value)
    }
}

impl Eq for Constraint {}

/// Why the text of a constraint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{given}' is no constraint: {}", advice(.problem))]
pub struct BadConstraint {
    given: String,
    problem: ConstraintError,
}

/// The schedulers' texts are about lists in JSON, so some do not suit `field:OPERATOR:value`.
fn advice(problem: &ConstraintError) -> String {
    use ConstraintError::{Field, Missing, Parts, Unused};
    match problem {
        Parts => "write rack:GROUP_BY:3, hostname:UNIQUE or zone:LIKE:z[12]".to_owned(),
        Field => "it begins with no hostname or attribute".to_owned(),
        ConstraintError::Operator(name) => format!(
            "there is no operator '{name}': use UNIQUE, CLUSTER, GROUP_BY, LIKE, UNLIKE, MAX_PER, \
             IS or EQUALS"
        ),
        Unused(name) => format!("{name} takes no value"),
        Missing(Operator::MaxPer) => "MAX_PER needs a number".to_owned(),
        Missing(name @ (Operator::Like | Operator::Unlike)) => {
            format!("{name} needs a regular expression")
        }
        other => other.to_string(),
    }
}

impl FromStr for Constraint {
    type Err = BadConstraint;

    fn from_str(text: &str) -> Result<Constraint, BadConstraint> {
        let bad = |problem| BadConstraint {
            given: text.to_owned(),
            problem,
        };
        let parts: Vec<&str> = text.trim().splitn(3, ':').map(str::trim).collect();
        let written = tepui_workload::Constraint::read(&parts).map_err(bad)?;
        let condition = planner_only(&written).map_or_else(|| Condition::of(&written), Ok);
        let condition = condition.map_err(bad)?;
        // Constraints that differ only in the spelling of a count are equal.
        let value = match (written.operator, &condition) {
            (Operator::Unique, _) | (_, Condition::Together | Condition::Spread(0)) => None,
            (_, Condition::AtMost(count) | Condition::Spread(count)) => Some(count.to_string()),
            _ => written.value,
        };
        Ok(Constraint {
            field: Arc::from(written.field),
            operator: written.operator,
            condition,
            value: value.map(Arc::from),
        })
    }
}

/// The cases that existing plans rely on, and that a scheduler rejects or reads differently: a
/// count of 0, patterns over Unicode without a scheduler's size limit, and `CLUSTER` with an exact
/// text.
fn planner_only(written: &tepui_workload::Constraint) -> Option<Condition> {
    let value = written.value.as_deref();
    let value = value.filter(|value| !value.is_empty() && !written.field.is_empty())?;
    let pattern = || Regex::new(&format!("^(?:{value})$")).ok();
    let is_zero = value.parse() == Ok(0_u32);
    match written.operator {
        Operator::GroupBy if is_zero => Some(Condition::Spread(0)),
        Operator::MaxPer if is_zero => Some(Condition::AtMost(0)),
        Operator::Like => pattern().map(Condition::Like),
        Operator::Unlike => pattern().map(Condition::Unlike),
        Operator::Cluster => Some(Condition::Equals(Arc::from(value), None)),
        _ => None,
    }
}

impl Constraint {
    /// Whether a machine's value is allowed, without regard to instances.
    fn accepts(&self, value: &str) -> bool {
        // An agent offers the attribute `2.0` as `2`, but files and a master's JSON have `2.0`.
        if let Condition::Equals(_, Some(wanted)) = &self.condition
            && let Ok(number) = Scalar::parse(value)
        {
            return number.to_string() == **wanted;
        }
        self.condition.accepts(Some(value))
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.field, self.operator)?;
        self.value
            .iter()
            .try_for_each(|value| write!(f, ":{value}"))
    }
}

/// The constraints of one application, and the number of its instances by value.
#[derive(Clone, Debug)]
pub struct Spread {
    constraints: Vec<Counted>,
    /// The machine that an instance leaves once the next one runs, as in a move.
    replaced: Option<usize>,
}

/// A constraint, with the data of machines and instances that it needs.
#[derive(Clone, Debug)]
struct Counted {
    constraint: Constraint,
    /// By machine: the index of its value in `allowed` and `instances`; 0 for machines without the
    /// attribute.
    group_of: Vec<u32>,
    /// By value: whether the constraint allows it, without regard to instances.
    allowed: Vec<bool>,
    /// By value: how many instances have it.
    instances: Vec<u32>,
    /// For each number of instances: how many values have it. Values without instances are not
    /// counted.
    sizes: BTreeMap<u32, u32>,
}

impl Spread {
    /// The constraints of an application without instances.
    #[must_use]
    pub fn new(constraints: &[Constraint], machines: &[&Machine]) -> Spread {
        let counted = |constraint| Counted::new(constraint, machines);
        Spread {
            constraints: constraints.iter().map(counted).collect(),
            replaced: None,
        }
    }

    /// Counts an instance that was added to a machine.
    pub fn add(&mut self, machine: usize) {
        self.constraints.iter_mut().for_each(|one| one.add(machine));
    }

    /// Counts an instance that was removed from a machine.
    pub fn remove(&mut self, machine: usize) {
        let all = self.constraints.iter_mut();
        all.for_each(|one| one.remove(machine));
    }

    /// Sets the machine that an instance leaves once the next one runs, as in a move. `GROUP_BY`
    /// then requires that the groups are even both before and after the old instance has left.
    /// Otherwise each move could make them less even.
    pub fn replace(&mut self, machine: Option<usize>) {
        self.replaced = machine;
    }

    /// Identifies a machine's value for each constraint. Machines with equal results are the same
    /// to all constraints.
    #[must_use]
    pub fn values(&self, machine: usize) -> Vec<u32> {
        let all = self.constraints.iter();
        all.map(|one| one.group_of[machine]).collect()
    }

    /// Whether an instance on one machine may allow another machine, because `GROUP_BY` spreads
    /// instances evenly: once each value has one instance, each may get a second one.
    #[must_use]
    pub fn evens(&self) -> bool {
        let is_group = |one: &Counted| one.constraint.operator == Operator::GroupBy;
        self.constraints.iter().any(is_group)
    }

    /// Whether all instances must have the same value, and there is no instance yet.
    #[must_use]
    pub fn clusters(&self) -> bool {
        let undecided = |one: &Counted| {
            matches!(one.constraint.condition, Condition::Together) && one.sizes.is_empty()
        };
        self.constraints.iter().any(undecided)
    }

    /// The first constraint that forbids one more instance on a machine.
    #[must_use]
    pub fn forbids(&self, machine: usize) -> Option<&Constraint> {
        let mut all = self.constraints.iter();
        let found = all.find(|one| !one.allows(machine, self.replaced));
        found.map(|one| &one.constraint)
    }
}

impl Counted {
    fn new(constraint: &Constraint, machines: &[&Machine]) -> Counted {
        let mut numbers: BTreeMap<&str, u32> = BTreeMap::new();
        let mut allowed = vec![constraint.condition.accepts(None)];
        let group_of = machines.iter().map(|machine| {
            let Some(value) = machine.value(&constraint.field) else {
                return 0;
            };
            *numbers.entry(value).or_insert_with(|| {
                allowed.push(constraint.accepts(value));
                allowed.len() as u32 - 1
            })
        });
        Counted {
            constraint: constraint.clone(),
            group_of: group_of.collect(),
            instances: vec![0; allowed.len()],
            allowed,
            sizes: BTreeMap::new(),
        }
    }

    fn add(&mut self, machine: usize) {
        let count = &mut self.instances[self.group_of[machine] as usize];
        *count += 1;
        *self.sizes.entry(*count).or_insert(0) += 1;
        let before = *count - 1;
        self.one_less(before);
    }

    fn remove(&mut self, machine: usize) {
        let count = &mut self.instances[self.group_of[machine] as usize];
        assert!(*count > 0, "it was there");
        *count -= 1;
        let (after, before) = (*count, *count + 1);
        if after > 0 {
            *self.sizes.entry(after).or_insert(0) += 1;
        }
        self.one_less(before);
    }

    /// Counts one value less among those with `size` instances.
    fn one_less(&mut self, size: u32) {
        if size == 0 {
            return;
        }
        let values = self.sizes.get_mut(&size).expect("it was counted");
        *values -= 1;
        if *values == 0 {
            self.sizes.remove(&size);
        }
    }

    fn allows(&self, machine: usize, replaced: Option<usize>) -> bool {
        let group = self.group_of[machine] as usize;
        if !self.allowed[group] {
            return false;
        }
        let here = self.instances[group];
        let values = || self.sizes.values().sum::<u32>();
        match self.constraint.condition {
            Condition::AtMost(most) => here < most,
            Condition::Spread(least) => {
                let smallest = self.sizes.keys().next().copied().unwrap_or(0);
                let is_even = here == 0 || here == smallest && values() >= least;
                is_even && replaced.is_none_or(|from| self.stays_even(group, from, least))
            }
            _ => self.constraint.operator != Operator::Cluster || values() == u32::from(here > 0),
        }
    }
}

impl Counted {
    /// Whether `GROUP_BY` allows one more instance with this value after another one has left its
    /// machine.
    fn stays_even(&self, group: usize, from: usize, least: u32) -> bool {
        let left = self.group_of[from] as usize;
        let after = |value: usize| self.instances[value] - u32::from(value == left);
        let in_use = (0..self.instances.len())
            .map(after)
            .filter(|count| *count > 0);
        let (values, smallest) = (in_use.clone().count(), in_use.min());
        after(group) == 0 || Some(after(group)) == smallest && values >= least as usize
    }
}

/// How many instances a constraint allows on each host; `None` if it is about something else.
#[must_use]
pub fn per_host(constraint: &Constraint, machines: &[Machine]) -> Option<i64> {
    let Condition::AtMost(most) = constraint.condition else {
        return None;
    };
    let field = &constraint.field;
    let mut all = machines.iter();
    let is_about_hosts = is_host(field) && all.all(|one| one.value(field) == Some(one.host()));
    is_about_hosts.then_some(i64::from(most))
}

#[cfg(test)]
mod tests;
