//! Finds machines to add so that the tasks which wait after a change can run.
//!
//! The added machines are copies of existing ones, because constraints and GPU models may require
//! that. If a constraint or a loss depends on an attribute, such as the rack, the copies get a new
//! value of it, if that is possible. Then they are not lost together with the others, and
//! `GROUP_BY` may need one more value.

use super::Simulator;
use super::change::{Addition, Changes};
use super::plan::Plan;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::{Capacity, Policy};
use tepui_plan::PlanError;
use tepui_plan::cluster::{Demand, Machine, Snapshot, Task, attribute_names, is_host, same_name};
use tepui_plan::fit::Occupied;
use tepui_plan::grow::{Arrange, Headroom, LeftOut, MachineType, Moment, Question, best};

/// The maximum number of machine kinds of which a remedy may add copies. The most frequent kinds
/// are chosen.
const KINDS_MAX: usize = 8;

/// The most combinations of attribute values to try for each kind of machine.
const VALUES_MAX: usize = 12;

/// A placeholder for an attribute value that no existing machine has.
const NEW: &str = "new";

/// Machines to add, and the tasks that still wait after that.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Remedy {
    /// The machines to add to the cluster.
    pub add: Vec<Addition>,
    /// Tasks that wait, whatever machines are added.
    pub left_out: Vec<LeftOut>,
}

impl Simulator<'_> {
    /// Finds machines to add so that, as far as possible, all tasks run after these changes. This
    /// places the tasks with a policy instead of simulating offers, so the simulated cluster may
    /// need a few more machines.
    ///
    /// # Errors
    /// The same errors as [`Simulator::what_if`].
    pub fn remedy(
        &self,
        changes: &Changes,
        policy: Policy,
        seed: u64,
    ) -> Result<Remedy, PlanError> {
        let plan = self.plan(changes)?;
        let (after, waiting) = plan.after(changes)?;
        let candidates = candidates(&plan, changes, &after, &waiting);
        let types = helpful(&after, &waiting, candidates);
        let question = Question {
            snapshot: &after,
            pending: &waiting,
            types: &types,
            headroom: &Headroom::default(),
            policy,
            seed,
            measure: &plan.measure,
            budget: self.budget,
        };
        let moment = Moment {
            when: "now".to_owned(),
            factor_milli: 1000,
        };
        let found = best(&question, &[policy], &Arrange::ALL, &[moment])
            .map_err(|why| PlanError::Mismatch(why.to_string()))?
            .plan;
        let bought = found.points.iter().flat_map(|point| &point.mix);
        let bought = types.iter().zip(bought).filter(|(_, count)| **count > 0);
        let mut add: Vec<Addition> = bought.map(|(kind, count)| addition(kind, *count)).collect();
        if add.is_empty() && found.left_out.is_empty() {
            // The tasks would fit, but the master withholds the capacity for guarantees, or offers
            // it in another order. One more machine probably helps.
            add.extend(types.first().map(|kind| addition(kind, 1)));
        }
        Ok(Remedy {
            add,
            left_out: found.left_out,
        })
    }
}

fn addition(kind: &MachineType, count: usize) -> Addition {
    Addition {
        what: kind.name.clone(),
        count,
    }
}

/// The attribute names that `fields` refer to, in the spelling that the machines use.
fn attributes<'a>(plan: &Plan, fields: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    let fields: BTreeSet<&str> = fields.filter(|field| !is_host(field)).collect();
    let names = attribute_names(&plan.empty.machines)
        .into_iter()
        .filter(|name| fields.iter().any(|field| same_name(name, field)));
    names.map(str::to_owned).collect()
}

/// The candidate machines to add, starting with copies of the most frequent kind. For each kind,
/// the order is: copies with new values for all attributes that a constraint or a loss depends on;
/// copies with new values only for the attributes that a loss depends on; and exact copies.
fn candidates(
    plan: &Plan,
    changes: &Changes,
    after: &Snapshot,
    waiting: &[Task],
) -> Vec<MachineType> {
    let applications: BTreeSet<&str> = waiting.iter().map(|task| &*task.application).collect();
    let constraints = applications
        .into_iter()
        .flat_map(|one| plan.empty.constraints_of(one));
    let constrained = constraints.map(|constraint| &*constraint.field);
    let lost = attributes(plan, changes.lose.iter().map(|loss| loss.field.as_str()));
    let mut all_that_matter = attributes(plan, constrained);
    all_that_matter.extend(lost.iter().cloned());
    let priced = plan.empty.machines[..plan.present]
        .iter()
        .map(|one| one.price_milli)
        .all(|price| price.is_some());
    let mut all = Vec::new();
    for like in usual_kinds(&plan.empty.machines[..plan.present]) {
        all.push(offer(like, &all_that_matter, priced));
        let mut seen: BTreeMap<Vec<Option<&str>>, &Machine> = BTreeMap::new();
        let left = after.machines.iter();
        for machine in left.filter(|one| one.capacity == like.capacity) {
            let values = all_that_matter.iter().map(|name| machine.value(name));
            seen.entry(values.collect()).or_insert(machine);
        }
        let left: Vec<&Machine> = seen.into_values().take(VALUES_MAX).collect();
        all.extend(left.iter().map(|machine| offer(machine, &lost, priced)));
        all.extend(
            left.iter()
                .map(|machine| offer(machine, &BTreeSet::new(), priced)),
        );
    }
    all
}

/// Returns one example machine for each of the most common machine sizes, the most common size
/// first.
fn usual_kinds(machines: &[Machine]) -> impl Iterator<Item = &Machine> {
    let mut kinds: Vec<(&Machine, usize)> = Vec::new();
    for machine in machines {
        let mut known = kinds.iter_mut();
        match known.find(|(like, _)| like.capacity == machine.capacity) {
            Some((_, count)) => *count += 1,
            None => kinds.push((machine, 1)),
        }
    }
    kinds.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    kinds.into_iter().take(KINDS_MAX).map(|(like, _)| like)
}

/// A stand-in for the price of a machine if the input has no prices: larger machines cost more. A
/// cpu counts as much as 4 GiB, and a GPU as much as 16 cpus, as in the policy `BestFit`.
fn size(machine: &Machine) -> i64 {
    let Capacity {
        cpu_milli,
        memory_mib,
        ..
    } = machine.capacity;
    (cpu_milli + 1000 * memory_mib / 4096 + 16 * machine.capacity.gpu_milli()).max(1)
}

/// Builds a machine type that can be bought: a copy of `machine` with new values for the attributes
/// in `new`. The type's name can be used as the value of `--add`. If `priced` is set, the type has
/// the same price as `machine`.
fn offer(machine: &Machine, new: &BTreeSet<String>, priced: bool) -> MachineType {
    let price = if priced { machine.price_milli } else { None };
    let mut offer = MachineType {
        name: machine.name.clone(),
        capacity: machine.capacity,
        attributes: machine.attributes.clone(),
        price_milli: price.unwrap_or_else(|| size(machine)),
        most: None,
    };
    for attribute in new {
        offer.name += &format!(",{attribute}={NEW}");
        offer.attributes.insert(attribute.clone(), NEW.to_owned());
    }
    offer
}

/// For each kind of waiting task, finds the first candidate on which one of these tasks may run.
fn helpful(after: &Snapshot, waiting: &[Task], candidates: Vec<MachineType>) -> Vec<MachineType> {
    let mut with_all = after.clone();
    let machines = candidates.iter().map(MachineType::machine);
    with_all.machines.extend(machines);
    let occupied = Occupied::of(&with_all);
    let first = after.machines.len();
    let kinds: BTreeSet<Demand> = waiting.iter().map(Demand::of).collect();
    let chosen: BTreeSet<usize> = kinds
        .iter()
        .filter_map(|demand| {
            let tenant = occupied.tenant(demand);
            let mut all = 0..candidates.len();
            all.find(|number| occupied.allows(first + number, &tenant))
        })
        .collect();
    let all = candidates.into_iter().enumerate();
    let chosen = all.filter(|(number, _)| chosen.contains(number));
    chosen.map(|(_, kind)| kind).collect()
}
