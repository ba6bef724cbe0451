//! Shows that an app finds room wherever the others go, without trying their orders.
//!
//! If the others need a total of `t` of a resource, fewer than `k` agents can lose more than
//! `t / k` of it. So an app is safe if enough agents have room for it and for `t / k` more. It is
//! also safe if it has a spare agent for each task of the others.

use crate::Doubt;
use crate::progress::Progress;
use crate::room::{Arrival, Room};
use crate::work::Work;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::placement::Capacity;
use tepui_core::resources::{Quantities, Resources, Scalar};
use tepui_workload::{Demand, Needs};

/// The values of `k` that are tried.
const DIVISORS: [usize; 6] = [1, 2, 4, 8, 16, 64];
/// How many unsuitable agents an attempt passes before the next `k` is tried.
const MISSES_MAX: usize = 200;
/// A smaller chance that a random port takes a fixed one is ignored.
const NEGLIGIBLE_ONE_IN: usize = 1_000;

/// What competes with one app.
#[derive(Default)]
struct Rivals {
    amounts: Quantities,
    /// The part of `amounts` that uses up the app's quota, or what guarantees leave.
    within_quota: Quantities,
    ports: usize,
    /// `usize::MAX` if hidden load is among them.
    tasks: usize,
    /// Their tasks that need one of the app's fixed ports.
    on_same_port: usize,
}

/// One way to show that an app is safe.
struct Attempt {
    needs: Needs,
    /// How many agents the rivals can make unusable.
    spoiled: usize,
    misses_max: usize,
}

/// Whether all with a goal reach it in any order. `hidden` also needs room, in tasks of any size.
pub fn holds(room: &Room<'_>, all: &[&Progress], hidden: &Resources) -> bool {
    let mut judged = all.iter().enumerate().filter(|(_, one)| one.goal.is_some());
    judged.all(|(index, progress)| {
        room.agents.spend(all.len() as u64);
        let others = all[..index].iter().chain(&all[index + 1..]);
        let rivals = Rivals::of(room, &progress.work, others.copied(), hidden);
        let trial = progress.begin();
        let is_safe = is_safe(room, &trial, &rivals);
        trial.end();
        is_safe
    })
}

/// A doubt, if the random ports of other new tasks can take a fixed port on all agents that an app
/// could spare.
pub fn endangered_port(room: &Room<'_>, all: &[&Progress]) -> Option<Doubt> {
    for (index, progress) in all.iter().enumerate() {
        let work = &*progress.work;
        let count = progress.missing();
        let Some(port) = work.needs.ports.iter().find(|port| **port != 0) else {
            continue;
        };
        // The port of an app with volumes is reserved.
        if progress.goal.is_none() || count == 0 || work.has_volumes() {
            continue;
        }
        let others = all[..index].iter().chain(&all[index + 1..]);
        let random = others.filter(|other| other.work.needs.ports.contains(&0));
        let attempt = Attempt {
            needs: work.needs.clone(),
            spoiled: random.map(|other| other.missing()).sum(),
            misses_max: usize::MAX,
        };
        if attempt.spoiled == 0 {
            continue;
        }
        let trial = progress.begin();
        let has_spare_agents = attempt.succeeds(room, work, count, 0);
        trial.end();
        if !has_spare_agents && attempt.spoiled * NEGLIGIBLE_ONE_IN >= fewest_ports(room) {
            return Some(Doubt::RandomPort(work.name.clone(), *port));
        }
    }
    None
}

/// The size of the smallest port range among the agents that have one.
fn fewest_ports(room: &Room<'_>) -> usize {
    room.agents.spend(room.agents.all.len() as u64);
    let hosts = room.agents.all.iter();
    let counts = hosts.map(|host| Capacity::of(&host.total).ports as usize);
    counts.filter(|count| *count > 0).min().unwrap_or(0)
}

pub fn times(amounts: &Quantities, count: usize) -> Quantities {
    let mut product = Quantities::ZERO;
    for (name, milli) in amounts.iter() {
        let milli = milli.saturating_mul(count as i64).min(Scalar::MAX.milli());
        product.add_milli(&Arc::from(name), milli);
    }
    product
}

fn add(sum: &mut Quantities, more: &Quantities) {
    // A sum that overflows is more than any cluster has already.
    if let Some(both) = sum.checked_add(more) {
        *sum = both;
    }
}

impl Rivals {
    fn of<'p>(
        room: &Room<'_>,
        own: &Work,
        others: impl Iterator<Item = &'p Progress>,
        hidden: &Resources,
    ) -> Rivals {
        let mut quotas = room.agents.export.operator.quotas.values();
        let has_guarantees = quotas.any(|quota| !quota.guarantees.is_zero());
        let mut rivals = Rivals::default();
        if !hidden.is_empty() {
            rivals.amounts = hidden.quantities();
            rivals.within_quota = hidden.quantities();
            rivals.ports = Capacity::of(hidden).ports as usize;
            rivals.tasks = usize::MAX;
        }
        for other in others {
            let work = &other.work;
            let count = other.missing();
            let amounts = times(&work.amounts(), count);
            add(&mut rivals.amounts, &amounts);
            if has_guarantees || work.role.top() == own.role.top() {
                add(&mut rivals.within_quota, &amounts);
            }
            rivals.ports += work.needs.ports.len() * count;
            rivals.tasks = rivals.tasks.saturating_add(count);
            let mut fixed = work.needs.ports.iter().filter(|port| **port != 0);
            if fixed.any(|port| own.needs.ports.contains(port)) {
                rivals.on_same_port += count;
            }
        }
        rivals
    }

    fn attempt(&self, own: &Needs, divisor: usize) -> Attempt {
        let mut spoiled = self.on_same_port;
        let mut inflated = |name: &str, needed: Scalar| {
            let total = self.amounts.milli(name).unsigned_abs();
            if needed.is_zero() || total == 0 {
                return needed;
            }
            spoiled += divisor - 1;
            let share = Scalar::from_milli(total.div_ceil(divisor as u64) as i64);
            needed.saturating_add(share.unwrap_or(Scalar::MAX))
        };
        let gpus = inflated("gpus", Scalar::from_units(own.gpus)).milli();
        let needs = Needs {
            cpus: inflated("cpus", own.cpus),
            mem: inflated("mem", own.mem),
            disk: inflated("disk", own.disk),
            gpus: u32::try_from(gpus.unsigned_abs().div_ceil(1000)).unwrap_or(u32::MAX),
            ..own.clone()
        };
        Attempt {
            needs,
            spoiled,
            misses_max: MISSES_MAX,
        }
    }
}

fn is_safe(room: &Room<'_>, progress: &Progress, rivals: &Rivals) -> bool {
    let work = &*progress.work;
    let count = progress.missing();
    if work.why_blocked.is_some() || work.has_volumes() || work.depends_on_first_choice {
        return count == 0 && !progress.has_kills();
    }
    if count == 0 {
        return true;
    }
    let mut total = times(&work.amounts(), count);
    add(&mut total, &rivals.within_quota);
    if (room.allowance(&work.role)).is_some_and(|left| !left.contains(&total)) {
        return false;
    }
    let attempts = DIVISORS
        .iter()
        .map(|k| rivals.attempt(&work.needs, *k))
        .filter(|attempt| attempt.spoiled < rivals.tasks);
    let spare_agents = Attempt {
        needs: work.needs.clone(),
        spoiled: rivals.tasks,
        misses_max: usize::MAX,
    };
    (attempts.chain([spare_agents]))
        .filter(|attempt| attempt.spoiled < room.agents.by_room.len())
        .any(|attempt| attempt.succeeds(room, work, count, rivals.ports))
}

impl Attempt {
    /// Whether `count` tasks have places that remain after any `spoiled` agents are taken away.
    fn succeeds(&self, room: &Room<'_>, work: &Work, count: usize, rival_ports: usize) -> bool {
        let wanted = count + self.spoiled;
        let mut found = 0;
        let mut misses = 0;
        let mut counted = Vec::new();
        for agent in room.candidates(&self.needs, Arrival::EmptiestFirst) {
            if found >= wanted || misses >= self.misses_max || room.agents.is_spent() {
                break;
            }
            let here = if self.spoiled == 0 { wanted - found } else { 1 };
            let mut placed = Vec::new();
            if room.may_suit(agent, work, &self.needs)
                && has_ports(room.free(agent), work.needs.ports.len() * here, rival_ports)
                && let Some(offer) = room.offer(agent, work, None)
            {
                placed = room.choose(Vec::from([offer]), work, &Demand::new(&self.needs, here));
            }
            if placed.is_empty() {
                misses += 1;
            }
            found += placed.len();
            // The places of a single task are alternatives, which constraints need not allow
            // together.
            if count > 1 {
                for placement in placed {
                    work.census.borrow_mut().add(&placement.agent);
                    counted.push(placement.agent);
                }
            }
        }
        for agent in &counted {
            work.census.borrow_mut().remove(agent);
        }
        found >= wanted
    }
}

fn has_ports(free: &Resources, own: usize, of_rivals: usize) -> bool {
    own == 0 || Capacity::of(&free.unreserved()).ports as usize >= own + of_rivals
}
