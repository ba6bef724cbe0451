//! Placement constraints between the instances of an application, written as `field:OPERATOR` or
//! `field:OPERATOR:value`.
//!
//! The schedulers' [`Condition`] decides which values an operator accepts, and how many instances a
//! value may have. This module only counts the instances, by the index of their machine. Unlike in
//! a scheduler, they may already violate their constraints, and they are placed one at a time. That
//! takes two more rules, which are Marathon's:
//!
//! - `CLUSTER` allows no value while an instance has another one.
//! - `GROUP_BY` allows a value that no instance has yet. It allows another one if no value in use
//!   has fewer instances, and at least as many values are in use as the constraint requires.
//!   Instances on machines without the attribute form a group of their own.
//!
//! `GROUP_BY:3:2` is the planner's own: a value may have up to 2 instances more than the one with
//! the fewest. This is Kubernetes' `maxSkew`, and plain `GROUP_BY:3` has a skew of 1.

mod text;

pub use text::BadConstraint;

use super::machine::{Machine, is_host};
use crate::lists::numbered;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::placement::Shape;
use tepui_core::resources::Scalar;
use tepui_workload::{Condition, Operator};

/// One constraint, compiled.
#[derive(Clone, Debug)]
pub struct Constraint {
    /// `hostname`, or the name of an attribute.
    pub field: Arc<str>,
    /// The operator as it was written.
    pub operator: Operator,
    /// The placement condition that the constraint's operator and value express together.
    pub condition: Condition,
    /// For `GROUP_BY`: how many more instances one value may have than another. At least 1.
    pub skew: u32,
    value: Option<Arc<str>>,
    /// Whether the application is a per-host daemon, if the input states that.
    pub is_daemon: Option<bool>,
}

impl PartialEq for Constraint {
    fn eq(&self, other: &Constraint) -> bool {
        (&self.field, self.operator, &self.value, self.skew)
            == (&other.field, other.operator, &other.value, other.skew)
    }
}

impl Eq for Constraint {}

impl Constraint {
    /// A `hostname:UNIQUE` constraint that also marks its application as a per-host daemon, even if
    /// it runs on few hosts.
    #[must_use]
    pub fn daemon() -> Constraint {
        Constraint {
            is_daemon: Some(true),
            .."hostname:UNIQUE".parse().expect("it is valid")
        }
    }

    /// A `hostname:UNIQUE` constraint that also marks its application as not being a per-host
    /// daemon, even if it runs on every host.
    #[must_use]
    pub fn replicas() -> Constraint {
        Constraint {
            is_daemon: Some(false),
            ..Constraint::daemon()
        }
    }

    /// Whether the constraint depends only on the machine itself, and not on where the
    /// application's other instances run.
    #[must_use]
    pub fn is_fixed(&self) -> bool {
        !self.condition.counts_instances() && self.operator != Operator::Cluster
    }

    /// Whether the constraint would allow the application's first instance on this machine.
    #[must_use]
    pub fn admits(&self, machine: &Machine) -> bool {
        self.condition.room(0, true) != Some(0) && self.accepts(machine.value(&self.field))
    }

    /// Whether the constraint allows a machine with this attribute value, regardless of where other
    /// instances run.
    fn accepts(&self, value: Option<&str>) -> bool {
        // Compare numbers numerically: an agent's offers have the attribute value `2.0` as `2`, but
        // files and a master's JSON have `2.0`.
        if let Condition::Equals(_, Some(wanted)) = &self.condition
            && let Some(Ok(number)) = value.map(Scalar::parse)
        {
            return number.to_string() == **wanted;
        }
        self.condition.accepts(value)
    }
}

/// The constraints of one application, and how many of its instances run on each attribute value,
/// such as each rack.
#[derive(Clone, Debug)]
pub struct Spread {
    constraints: Vec<Counted>,
}

/// A constraint, with the instance counts that are needed to evaluate it.
#[derive(Clone, Debug)]
struct Counted {
    column: Arc<Column>,
    /// The number of instances on each attribute value that has any. A list of all values would
    /// take memory for each pair of an application and a host.
    instances: BTreeMap<u32, u32>,
    /// A histogram of `instances`: maps an instance count to the number of attribute values with
    /// that count. Values without instances are left out. Only `GROUP_BY` and `CLUSTER` need this.
    sizes: BTreeMap<u32, u32>,
}

/// A constraint, with each machine's value of the attribute that it refers to.
#[derive(Debug)]
struct Column {
    constraint: Constraint,
    /// By machine: the index of its value in `allowed` and `instances`; 0 for machines without the
    /// attribute.
    group_of: Vec<u32>,
    /// For each attribute value, whether the constraint allows it, regardless of where other
    /// instances run.
    allowed: Vec<bool>,
}

/// A constraint that counts the instances of several machines together, such as those of a rack.
pub(crate) struct Grouped<'a> {
    pub(crate) constraint: &'a Constraint,
    /// By machine: the index of its attribute value in `instances`.
    pub(crate) group_of: &'a [u32],
    /// The number of instances on each attribute value.
    pub(crate) instances: Vec<u32>,
}

/// An application's constraints, each with the number of instances on each attribute value. The
/// default stands for no constraints.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SpreadKey(Vec<(String, BTreeMap<u32, u32>)>);

/// A cache of the per-machine data of each constraint, which applications with equal constraints
/// share. It is valid for only one list of machines.
#[derive(Debug, Default)]
pub struct Columns(BTreeMap<String, Counted>);

impl Spread {
    /// The constraints of an application that has no instances yet.
    #[must_use]
    pub fn new(constraints: &[Constraint], machines: &[&Machine]) -> Spread {
        Spread::sharing(constraints, machines, &mut Columns::default())
    }

    /// Like [`Spread::new`], but looks at the machines only for constraints that are not in
    /// `columns` yet.
    #[must_use]
    pub fn sharing(all: &[Constraint], machines: &[&Machine], columns: &mut Columns) -> Spread {
        let counted = |constraint: &Constraint| {
            let known = columns.0.entry(constraint.to_string());
            let known = known.or_insert_with(|| Counted::new(constraint, machines));
            known.clone()
        };
        Spread {
            constraints: all.iter().map(counted).collect(),
        }
    }

    /// Counts an instance that was added to a machine.
    pub fn add(&mut self, machine: usize) {
        self.constraints
            .iter_mut()
            .for_each(|one| one.count(machine, 1));
    }

    /// Counts an instance that was removed from a machine.
    pub fn remove(&mut self, machine: usize) {
        let all = self.constraints.iter_mut();
        all.for_each(|one| one.count(machine, -1));
    }

    /// Returns the index of the machine's attribute value for each constraint. If two machines have
    /// equal results, no constraint can tell them apart.
    #[must_use]
    pub fn values(&self, machine: usize) -> Vec<u32> {
        let all = self.constraints.iter();
        all.map(|one| one.column.group_of[machine]).collect()
    }

    /// The constraints that count the instances of several machines together.
    pub(crate) fn across_machines(&self) -> impl Iterator<Item = Grouped<'_>> {
        let all = self.constraints.iter();
        all.filter(|one| !one.column.is_local()).map(|one| {
            let mut instances = vec![0; one.column.allowed.len()];
            for (group, count) in &one.instances {
                instances[*group as usize] = *count;
            }
            Grouped {
                constraint: &one.column.constraint,
                group_of: &one.column.group_of,
                instances,
            }
        })
    }

    /// Returns a value that is equal for applications with the same constraints and counts.
    #[must_use]
    pub fn key(&self) -> SpreadKey {
        let all = self.constraints.iter();
        let parts = all.map(|one| (one.column.constraint.to_string(), one.instances.clone()));
        SpreadKey(parts.collect())
    }

    /// The same constraints, for an application that has no instances.
    #[must_use]
    pub fn without_instances(&self) -> Spread {
        let all = self.constraints.iter();
        let constraints = all.map(|one| Counted::empty(Arc::clone(&one.column)));
        Spread {
            constraints: constraints.collect(),
        }
    }

    /// Whether instances on one machine never affect what the constraints allow on another.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.constraints.iter().all(|one| one.column.is_local())
    }

    /// How many more instances the constraints allow on a machine, without regard to the counts in
    /// [`Spread::across_machines`].
    #[must_use]
    pub fn room_on(&self, machine: usize) -> i64 {
        let room = |one: &Counted| {
            let group = one.column.group_of[machine] as usize;
            if !one.column.allowed[group] {
                0
            } else if one.column.limits_each_machine() {
                one.room(group).map_or(i64::MAX, i64::from)
            } else {
                i64::MAX
            }
        };
        self.constraints.iter().map(room).min().unwrap_or(i64::MAX)
    }

    /// The machines on which the constraints count instances. They must be local.
    #[must_use]
    pub fn machines_in_use(&self) -> BTreeSet<usize> {
        let groups = self.constraints.iter().flat_map(|one| one.instances.keys());
        // Values are numbered in the order of the machines, after the missing value.
        groups.map(|group| *group as usize - 1).collect()
    }

    /// Whether the application has a `GROUP_BY` constraint. If so, starting an instance can make
    /// other machines allowed again: once each value has one instance, each may get a second one.
    #[must_use]
    pub fn evens(&self) -> bool {
        let is_group = |one: &Counted| one.column.constraint.operator == Operator::GroupBy;
        self.constraints.iter().any(is_group)
    }

    /// Whether a `CLUSTER` constraint requires all instances to share one attribute value, and no
    /// instance has fixed that value yet.
    #[must_use]
    pub fn clusters(&self) -> bool {
        let undecided = |one: &Counted| {
            matches!(one.column.constraint.condition, Condition::Together) && one.sizes.is_empty()
        };
        self.constraints.iter().any(undecided)
    }

    /// The first constraint that forbids one more instance on a machine.
    #[must_use]
    pub fn forbids(&self, machine: usize) -> Option<&Constraint> {
        self.forbids_move(machine, None)
    }

    /// Like [`Spread::forbids`], but for a move: the old instance on `from` stops once the new one
    /// runs on `machine`. `GROUP_BY` then requires that the groups are even both before and after
    /// the old instance stops. Otherwise each move could make the groups less even.
    pub(super) fn forbids_move(&self, machine: usize, from: Option<usize>) -> Option<&Constraint> {
        let mut all = self.constraints.iter();
        let found = all.find(|one| !one.allows(machine, from));
        found.map(|one| &one.column.constraint)
    }
}

impl Column {
    fn is_local(&self) -> bool {
        self.constraint.is_fixed() || self.limits_each_machine()
    }

    /// Whether the constraint limits the instances per value, and each machine has a value of its
    /// own.
    fn limits_each_machine(&self) -> bool {
        // `allowed` has one more entry, for machines without the attribute.
        let are_distinct = self.allowed.len() > self.group_of.len();
        are_distinct && matches!(self.constraint.condition, Condition::AtMost(_))
    }
}

impl Counted {
    fn new(constraint: &Constraint, machines: &[&Machine]) -> Counted {
        let values = machines.iter().map(|one| one.value(&constraint.field));
        let (values, numbers) = numbered([None].into_iter().chain(values));
        let allowed = values.into_iter().map(|value| constraint.accepts(value));
        let column = Column {
            constraint: constraint.clone(),
            group_of: numbers[1..].iter().map(|one| *one as u32).collect(),
            allowed: allowed.collect(),
        };
        Counted::empty(Arc::new(column))
    }

    fn empty(column: Arc<Column>) -> Counted {
        Counted {
            column,
            instances: BTreeMap::new(),
            sizes: BTreeMap::new(),
        }
    }

    /// The number of instances on the attribute value `group`.
    fn on(&self, group: usize) -> u32 {
        self.instances.get(&(group as u32)).copied().unwrap_or(0)
    }

    /// See [`Condition::room`].
    fn room(&self, group: usize) -> Option<u32> {
        let condition = &self.column.constraint.condition;
        condition.room(self.on(group), self.instances.is_empty())
    }

    fn count(&mut self, machine: usize, change: i32) {
        let constraint = &self.column.constraint;
        if constraint.is_fixed() {
            return;
        }
        let group = self.column.group_of[machine];
        let before = self.on(group as usize);
        let after = before.checked_add_signed(change).expect("it was there");
        match after {
            0 => self.instances.remove(&group),
            _ => self.instances.insert(group, after),
        };
        if matches!(constraint.condition, Condition::AtMost(_)) {
            return;
        }
        if after > 0 {
            *self.sizes.entry(after).or_insert(0) += 1;
        }
        self.one_less(before);
    }

    /// Decrements the histogram entry `sizes[size]`, when an attribute value no longer has `size`
    /// instances.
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
        let column = &*self.column;
        let constraint = &self.column.constraint;
        let group = column.group_of[machine] as usize;
        if !column.allowed[group] {
            return false;
        }
        if let Condition::Spread(least) = constraint.condition {
            let here = self.on(group);
            let values = || self.sizes.values().sum::<u32>();
            let smallest = self.sizes.keys().next().copied().unwrap_or(0);
            let skew = constraint.skew;
            let is_even = here < skew || here - smallest < skew && values() >= least;
            return is_even && replaced.is_none_or(|from| self.stays_even(group, from, least));
        }
        if constraint.is_fixed() {
            return true;
        }
        let is_elsewhere = |other: &u32| *other as usize != group;
        if constraint.operator == Operator::Cluster && self.instances.keys().any(is_elsewhere) {
            return false;
        }
        self.room(group) != Some(0)
    }

    /// Whether `GROUP_BY` allows one more instance on the machines with the attribute value
    /// `group`, assuming that one instance has first left the machine `from`.
    fn stays_even(&self, group: usize, from: usize, least: u32) -> bool {
        let left = self.column.group_of[from] as usize;
        let here = self.on(group);
        let skew = self.column.constraint.skew;
        let here = here - u32::from(group == left);
        let mut values = self.sizes.values().sum::<u32>();
        let mut smallest = u32::MAX;
        match self.on(left) {
            0 => {}
            1 => values -= 1,
            there => smallest = there - 1,
        }
        // Leave out an attribute value whose only instance is moving away, because that value will
        // no longer be in use.
        let is_emptied = |size: u32, count: u32| (size, count, self.on(left)) == (1, 1, 1);
        let mut sizes = self.sizes.iter();
        let first = sizes.find(|(size, count)| !is_emptied(**size, **count));
        let smallest = first.map_or(smallest, |(size, _)| smallest.min(*size));
        here < skew || here - smallest < skew && values >= least
    }
}

/// How many instances a constraint allows on each host; `None` if it does not limit the instances
/// per host.
#[must_use]
pub fn per_host(constraint: &Constraint, machines: &[Machine]) -> Option<i64> {
    let Condition::AtMost(most) = constraint.condition else {
        return None;
    };
    let field = &constraint.field;
    // Other spellings, such as `host`, can also be the name of an attribute.
    let names_its_host = |one: &Machine| one.value(field) == Some(one.host());
    let is_about_hosts =
        &**field == "hostname" || is_host(field) && machines.iter().all(names_its_host);
    is_about_hosts.then_some(i64::from(most))
}

/// Whether a machine could run one instance if it were empty.
#[must_use]
pub fn can_run(machine: &Machine, shape: &Shape, constraints: &[Constraint]) -> bool {
    machine.free().fits(shape) && constraints.iter().all(|one| one.admits(machine))
}

#[cfg(test)]
mod tests;
