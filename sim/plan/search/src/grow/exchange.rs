//! Finds the cheapest fleet if existing machines may be given back.
//!
//! To compute the lower bound, the existing machines are treated like types that can be bought at
//! their prices. The resulting mix determines how many of each kind to keep. The tasks of the other
//! machines are then placed like waiting tasks.

use super::kept::groups;
use super::moving::{AfterMoves, described, least_with_moves, resettled};
use super::planner::Prepared;
use super::question::{MachineType, Moment, Question};
use crate::cluster::{Machine, Snapshot};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_core::placement::{Capacity, Policy};

/// How many different choices of existing machines to give back the search tries.
const TRIES: usize = 4;

/// The maximum number of distinct prices among machines with equal resources. Above it, the lower
/// bound treats all those machines as having the lowest of their prices.
const PRICES_MAX: usize = 4;

/// A cheaper fleet, reached by giving back some existing machines and buying others. Machines
/// without a price are always kept, and count as free of charge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The machines to buy, and the tasks to move. Its `bound_milli` is a lower bound for
    /// `fleet_milli`, and not for the purchase alone.
    pub after: AfterMoves,
    /// The existing machines that are no longer needed after the moves, and can be removed from the
    /// fleet.
    pub give_back: Vec<String>,
    /// The price of the machines that stay and of those that are bought.
    pub fleet_milli: i64,
    /// The price, in thousandths, if no machines are exchanged: that of all existing machines plus
    /// those that must then be bought.
    pub before_milli: i64,
    /// How many of the existing machines have no known price.
    pub without_price: usize,
}

/// The price of an existing machine. The first of these that exists is used: the machine's own
/// price, the price of the type that an attribute such as `type` names, or the lowest price among
/// the types with the same cpus, memory and GPUs.
#[must_use]
pub fn price_of(machine: &Machine, types: &[MachineType]) -> Option<i64> {
    let mut names = machine
        .attributes
        .iter()
        .filter(|(name, _)| name.to_lowercase().ends_with("type"));
    let named = names.find_map(|(_, name)| types.iter().find(|kind| kind.name == *name));
    let size = |one: &Capacity| (one.cpu_milli, one.memory_mib, one.gpus, one.model);
    let alike = types
        .iter()
        .filter(|kind| size(&kind.capacity) == size(&machine.capacity));
    let lowest = || alike.map(|kind| kind.price_milli).min();
    let named = named.map(|kind| kind.price_milli);
    machine.price_milli.or(named).or_else(lowest)
}

/// Searches for a fleet that fits the largest of `moments`, and is cheaper than keeping all
/// existing machines and spending `price_milli`. `price_milli` must be the price of a purchase with
/// which all tasks fit. Returns `None` if no such fleet was found.
#[must_use]
pub fn exchange(
    question: &Question<'_>,
    policies: &[Policy],
    moments: &[Moment],
    price_milli: i64,
) -> Option<Exchange> {
    let machines = &question.snapshot.machines;
    let price = |machine: &usize| machines[*machine].price_milli.unwrap_or(0);
    let present: i64 = (0..machines.len()).map(|one| price(&one)).sum();
    let unpriced = machines.iter().filter(|one| one.price_milli.is_none());
    (present > 0).then_some(())?;
    question.budget.tell("looking for machines to exchange");
    let prepared = Prepared::new(question);
    let planner = prepared.planner();
    let snapshot = &*prepared.snapshot;
    let (on, mut types, classes) = classes(&prepared, snapshot);
    types.extend_from_slice(planner.question.types);
    let with_present = Question {
        types: &types,
        ..planner.question
    };
    let loose = classes.concat();
    let least = least_with_moves(&with_present, &planner.tasks_at(moments), &loose)?.bound;
    let bound_milli = present - loose.iter().map(price).sum::<i64>() + least.price_milli;
    let surplus = classes
        .iter()
        .zip(&least.mix)
        .flat_map(|(all, kept)| all.iter().skip((kept - 1e-6).ceil() as usize));
    let mut gone: Vec<usize> = surplus.copied().collect();
    gone.sort_by_key(|machine| on[*machine].len());
    let before_milli = present + price_milli;
    let mut best = None::<Exchange>;
    for _ in 0..TRIES {
        let cheapest = best.as_ref().map_or(before_milli, |best| best.fleet_milli);
        if gone.is_empty() || cheapest <= bound_milli {
            break;
        }
        let mut cluster = snapshot.clone();
        (gone.iter()).for_each(|one| cluster.machines[*one].closed = true);
        let mut leave: Vec<usize> = gone.iter().flat_map(|one| on[*one].clone()).collect();
        leave.sort_unstable();
        let site = match resettled(&planner, cluster, &leave, policies, moments) {
            Ok(site) => site,
            Err(lost) => {
                // Try again, and give back fewer of the existing machines: keep those whose tasks
                // could not be placed. If the failure names no such task, give back only half as
                // many machines.
                gone.retain(|one| !on[*one].iter().any(|task| lost.binary_search(task).is_ok()));
                gone.truncate(gone.len() >> usize::from(lost.is_empty()));
                continue;
            }
        };
        let after = described(&planner.question, site, bound_milli);
        let fleet_milli = present - gone.iter().map(price).sum::<i64>() + after.price_milli;
        // If two tries cost the same, prefer the later one, because it needs fewer moves.
        if fleet_milli < before_milli && fleet_milli <= cheapest {
            let give_back = (0..machines.len()).filter(|one| gone.contains(one));
            best = Some(Exchange {
                give_back: give_back.map(|one| machines[one].name.clone()).collect(),
                without_price: unpriced.clone().count(),
                after,
                fleet_milli,
                before_milli,
            });
        }
        // The fleet costs more than the lower bound. For the next attempt, keep some of the
        // machines that this attempt removed from the fleet. Start with those that have the most
        // tasks, and continue until their prices add up to the excess cost.
        let mut above = fleet_milli - bound_milli;
        while above > 0
            && let Some(machine) = gone.pop()
        {
            above -= price(&machine);
        }
    }
    best
}

/// Groups the machines that may be given back into classes of similar machines. Returns the tasks
/// that would have to leave each machine, a machine type for each class, and the machines of each
/// class. Within a class, the machines that should rather be kept come first.
fn classes(
    prepared: &Prepared<'_>,
    snapshot: &Snapshot,
) -> (Vec<Vec<usize>>, Vec<MachineType>, Vec<Vec<usize>>) {
    let machines = &snapshot.machines;
    // Never give back a machine that has reservations, which would be lost with it, or a closed
    // machine, which may be under repair. Machines without a price stay too.
    let stays =
        |one: &Machine| one.closed || !one.reserved.is_empty() || one.price_milli.unwrap_or(0) == 0;
    let mut held: Vec<bool> = machines.iter().map(stays).collect();
    let mut capacities: Vec<Capacity> = machines.iter().map(|one| one.capacity).collect();
    let mut on = vec![Vec::new(); machines.len()];
    for (task, running) in snapshot.running.iter().enumerate() {
        let there = &mut capacities[running.machine];
        let shape = &running.task.shape;
        held[running.machine] |= running.pinned;
        if prepared.daemons.contains(&running.task.application) {
            there.cpu_milli -= shape.cpu_milli;
            there.memory_mib -= shape.memory_mib;
        } else {
            on[running.machine].push(task);
        }
    }
    let mut types = Vec::new();
    let mut classes = Vec::new();
    for (capacity, mut group) in groups(&capacities, &held) {
        let price = |machine: &usize| machines[*machine].price_milli.unwrap_or(0);
        group.sort_by_key(|one| (price(one), Reverse(on[*one].len())));
        let prices = group.chunk_by(|left, right| price(left) == price(right));
        let is_one = prices.count() > PRICES_MAX;
        for class in group.chunk_by(|left, right| is_one || price(left) == price(right)) {
            types.push(MachineType {
                name: String::new(),
                attributes: BTreeMap::new(),
                price_milli: price(&class[0]),
                most: Some(class.len()),
                capacity,
            });
            classes.push(class.to_vec());
        }
    }
    (on, types, classes)
}
