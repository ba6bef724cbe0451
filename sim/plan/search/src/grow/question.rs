//! The input for the search for the cheapest mix of machines.

use super::site::open;
use crate::budget::Budget;
use crate::cluster::{Demand, Machine, Snapshot, Task};
use std::collections::BTreeMap;
use tepui_core::placement::{Capacity, Free, Measure, Policy};

/// A type of machine that can be bought.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineType {
    /// The name of the type. A bought machine has this name and a number.
    pub name: String,
    /// The resources of one machine.
    pub capacity: Capacity,
    /// The attributes of each machine, by name.
    pub attributes: BTreeMap<String, String>,
    /// The price of one machine, in thousandths of the unit in which the user gives prices.
    pub price_milli: i64,
    /// How many machines of this type can be bought; `None` for any number.
    pub most: Option<usize>,
}

impl MachineType {
    /// A machine of this type, without a name.
    #[must_use]
    pub fn machine(&self) -> Machine {
        Machine {
            capacity: self.capacity,
            attributes: self.attributes.clone(),
            ..Machine::default()
        }
    }

    /// Whether two types are the same except for the location of their machines, such as the rack.
    pub(super) fn is_like(&self, other: &MachineType) -> bool {
        self.price_milli == other.price_milli && self.capacity == other.capacity
    }
}

/// The resources that must remain free after all tasks were placed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headroom {
    /// How much of each resource must remain free, in percent of the sum of all machines.
    pub percent: i64,
    /// Additional tasks that must all fit at the same time, as pairs of one task's demand and the
    /// number of such tasks. The constraints of their applications are in the snapshot.
    pub shapes: Vec<(Demand, usize)>,
}

/// A moment in the future, and the size of the workload then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The name of the moment, for the user.
    pub when: String,
    /// The size of the workload as a multiple of its current size, in thousandths.
    pub factor_milli: i64,
}

/// The input of the search for the cheapest mix of machines.
#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// The existing cluster.
    pub snapshot: &'a Snapshot,
    /// Tasks that wait, in the order in which they arrive.
    pub pending: &'a [Task],
    /// The types of machines that can be bought.
    pub types: &'a [MachineType],
    /// The spare capacity that must remain free after the tasks are placed.
    pub headroom: &'a Headroom,
    /// The policy that places tasks.
    pub policy: Policy,
    /// The seed for the policy `Random`.
    pub seed: u64,
    /// Measures how fragmented the free resources are for the workload's mix of tasks.
    pub measure: &'a Measure,
    /// The steps that the search may take. A first plan is computed even if they are used up.
    pub budget: &'a Budget,
}

impl Question<'_> {
    /// The total price of `mix`, which holds the number of machines of each type.
    pub(super) fn price(&self, mix: &[usize]) -> i64 {
        let all = mix.iter().zip(self.types);
        let prices = all.map(|(count, kind)| *count as i64 * kind.price_milli);
        prices.sum()
    }

    /// Returns the free resources of every machine that could receive a task: one empty machine of
    /// each type that can be bought, followed by the open machines of `cluster`.
    pub(super) fn rooms(&self, cluster: &Snapshot) -> Vec<Free> {
        let offered = self.types.iter().filter(|kind| kind.most != Some(0));
        let empty = offered.map(|kind| Free::all_of(&kind.capacity));
        empty.chain(open(cluster)).collect()
    }
}
