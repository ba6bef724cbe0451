//! Proves how many machines of a cluster must stay on, however its tasks are moved. This uses the
//! lower bound for purchases, as if each existing machine could be bought for the same price.

use super::bound::{Because, Condition, Offer, lower_bound};
use crate::budget::Budget;
use crate::place::bounds::{least_machines, scales};
use std::collections::BTreeMap;
use tepui_core::placement::{Amounts, Capacity, Free, Shape};

/// The maximum number of machine types. If there are more, capacities are rounded up to merge
/// similar types. That can make the bound weaker, but never wrong.
const TYPES_MAX: usize = 32;

/// The precisions to try, in order, as the number of significant bits to which capacities are
/// rounded up. The next precision is used if there are still too many types.
const DIGITS: [u32; 6] = [63, 8, 6, 4, 3, 2];

/// The maximum number of conditions in the linear program. If there are more, the program uses
/// those that require the largest share of the cluster's machines.
const CONDITIONS_MAX: usize = 80;

/// How many machines must stay on.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Kept {
    /// At least this many machines stay on, however the tasks are placed.
    pub(crate) machines: usize,
    /// Each group of identical machines, with the number of its machines that stay on in the
    /// cheapest mix. Machines that must stay on in any case (the `held` argument of `kept`) are in
    /// no group.
    pub(crate) of_type: Vec<(Vec<usize>, usize)>,
}

/// Computes a lower bound for the number of machines that must stay on to run these tasks. The
/// tasks must fit when all machines are on. Machines marked in `held` stay on in any case. `hosts`
/// is the number of machines that some application needs because its instances may not share a
/// host.
pub(crate) fn kept(
    tasks: &BTreeMap<Shape, usize>,
    machines: &[Capacity],
    held: &[bool],
    hosts: usize,
) -> Kept {
    let rooms: Vec<Free> = machines.iter().map(Free::all_of).collect();
    let alike = groups(machines, held);
    let types: Vec<Free> = alike.iter().map(|(one, _)| Free::all_of(one)).collect();
    let all_held: Vec<Free> = rooms
        .iter()
        .zip(held)
        .filter(|(_, held)| **held)
        .map(|(free, _)| *free)
        .collect();
    let weighed: Vec<Free> = rooms.iter().chain(&types).copied().collect();
    let condition = |scale| Condition::of_scale(scale, tasks, &types, &all_held);
    let mut conditions = Vec::from_iter(scales(tasks, &weighed).into_iter().map(condition));
    let part = |one: &Condition| {
        let each = one.each.iter().zip(&alike);
        let all = each.map(|(each, (_, machines))| *each as f64 * machines.len() as f64);
        one.least as f64 / all.sum::<f64>().max(1.0)
    };
    conditions.sort_by(|left, right| part(right).total_cmp(&part(left)));
    conditions.truncate(CONDITIONS_MAX);
    conditions.push(Condition {
        each: vec![1; types.len()],
        least: hosts as i64 - all_held.len() as i64,
        because: Because::Apart,
    });
    let offers: Vec<Offer> = alike
        .iter()
        .map(|(_, machines)| Offer {
            price_milli: 1000,
            most: Some(machines.len()),
        })
        .collect();
    let least = lower_bound(&conditions, &offers, &Budget::default());
    let by_sizes = least_machines(tasks, &rooms, 0).map_or(0, |bound| bound.machines);
    // All machines together are enough, so there is always a lower bound.
    let (others, mix) = least.map_or((0, Vec::new()), |least| {
        ((least.price_milli + 999) / 1000, least.mix)
    });
    let count = |kind: usize| mix.get(kind).map_or(0, |all| (all - 1e-6).ceil() as usize);
    let groups = alike.into_iter().enumerate();
    Kept {
        machines: by_sizes.max(all_held.len() + others as usize),
        of_type: groups.map(|(kind, (_, all))| (all, count(kind))).collect(),
    }
}

/// Groups machines of similar capacity, and skips those whose flag in `held` is set. Returns, for
/// each group, a capacity that none of its machines exceeds, and the indices of its machines.
pub(super) fn groups(machines: &[Capacity], held: &[bool]) -> Vec<(Capacity, Vec<usize>)> {
    let mut all = DIGITS.iter().map(|digits| types(machines, held, *digits));
    let few = all.find(|alike| alike.len() <= TYPES_MAX);
    few.unwrap_or_else(|| types(machines, held, 1))
}

/// Groups the machines into types of similar size, leaving out those that are marked in `held`. Two
/// machines are in the same group if their amounts are equal after each is rounded up to a number
/// with only `digits` significant bits.
fn types(machines: &[Capacity], held: &[bool], digits: u32) -> Vec<(Capacity, Vec<usize>)> {
    let up = |amount: i64| {
        let dropped = (i64::BITS - amount.leading_zeros()).saturating_sub(digits);
        (amount + (1 << dropped) - 1) >> dropped << dropped
    };
    let mut alike: BTreeMap<_, (Capacity, Vec<usize>)> = BTreeMap::new();
    for (number, machine) in machines
        .iter()
        .enumerate()
        .filter(|(number, _)| !held[*number])
    {
        let rounded = Capacity {
            cpu_milli: up(machine.cpu_milli),
            memory_mib: up(machine.memory_mib),
            disk_mib: up(machine.disk_mib),
            ports: up(machine.ports),
            ..*machine
        };
        let key = (Amounts::of_capacity(&rounded).to_array(), rounded.model);
        let own = alike.entry(key).or_insert_with(|| (rounded, Vec::new()));
        own.1.push(number);
    }
    alike.into_values().collect()
}
