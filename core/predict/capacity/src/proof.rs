//! Proves that an app fits wherever the other apps are placed, without trying their orders.
//!
//! Suppose that the other apps need a total of `t` of some resource. Then fewer than `k` agents can
//! each lose more than `t / k` of that resource to them. So the app is certain to fit if enough
//! agents have capacity for its tasks plus `t / k`. It is also certain to fit if it has one spare
//! agent for each task of the other apps.

use crate::Uncertainty;
use crate::available::{Arrival, Available};
use crate::progress::Progress;
use crate::work::Work;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::placement::Capacity;
use tepui_core::resources::{Quantities, Resources, Scalar};
use tepui_workload::{Demand, Needs};

/// The values that are tried for `k` in the proof that the module documentation describes.
const DIVISORS: [usize; 6] = [1, 2, 4, 8, 16, 64];
/// How many unsuitable agents one attempt at the proof may skip. After that, the proof continues
/// with the next value of `k` from `DIVISORS`.
const MISSES_MAX: usize = 200;
/// A collision between a random port and a fixed port is ignored if its probability is below `1 /
/// NEGLIGIBLE_ONE_IN`.
const NEGLIGIBLE_ONE_IN: usize = 1_000;

/// The combined resource demand of all other work that competes with one app for capacity.
#[derive(Default)]
struct Rivals {
    amounts: Quantities,
    /// The part of `amounts` that also reduces what quotas allow the app: it uses either the app's
    /// own quota, or the resources that remain after all guarantees.
    within_quota: Quantities,
    ports: usize,
    /// The number of competing tasks; `usize::MAX` if some of the demand comes from tasks of
    /// unknown number and size.
    tasks: usize,
    /// The number of competing tasks that need one of the app's fixed ports.
    on_same_port: usize,
}

/// One attempt to prove that an app fits, wherever the competing tasks are placed.
struct Attempt {
    needs: Needs,
    /// The maximum number of agents that the competing tasks can make unusable for the app.
    spoiled: usize,
    misses_max: usize,
}

/// Whether every app that has a goal reaches it, in whatever order the apps are placed. `hidden` is
/// additional demand from tasks of unknown sizes.
pub fn holds(available: &Available<'_>, all: &[&Progress], hidden: &Resources) -> bool {
    // The proof does not cover the space that new named volumes take.
    if available.placing.has_pending() {
        return false;
    }
    let mut with_goal = all
        .iter()
        .enumerate()
        .filter(|(_, progress)| progress.goal.is_some());
    with_goal.all(|(index, progress)| {
        available.agents.spend(all.len() as u64);
        let others = all[..index].iter().chain(&all[index + 1..]);
        let rivals = Rivals::of(available, &progress.work, others.copied(), hidden);
        let trial = progress.begin();
        let is_safe = is_safe(available, &trial, &rivals);
        trial.end();
        is_safe
    })
}

/// Returns an uncertainty if the random ports of other new tasks could take an app's fixed port on
/// all of its spare agents.
pub fn endangered_port(available: &Available<'_>, all: &[&Progress]) -> Option<Uncertainty> {
    for (index, progress) in all.iter().enumerate() {
        let work = &*progress.work;
        let count = progress.missing();
        let Some(port) = work.needs.ports.iter().find(|port| **port != 0) else {
            continue;
        };
        // Skip apps with volumes too: their ports are reserved, so no other task can take them.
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
        let has_spare_agents = attempt.succeeds(available, work, count, 0);
        trial.end();
        if !has_spare_agents && attempt.spoiled * NEGLIGIBLE_ONE_IN >= fewest_ports(available) {
            return Some(Uncertainty::RandomPort(work.name.clone(), *port));
        }
    }
    None
}

/// The size of the smallest port range among the agents that have one.
fn fewest_ports(available: &Available<'_>) -> usize {
    available.agents.spend(available.agents.all.len() as u64);
    let hosts = available.agents.all.iter();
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
    // On an overflow, leave `sum` unchanged. The total would be far beyond the capacity of any
    // cluster anyway.
    if let Some(both) = sum.checked_add(more) {
        *sum = both;
    }
}

impl Rivals {
    fn of<'p>(
        available: &Available<'_>,
        own: &Work,
        others: impl Iterator<Item = &'p Progress>,
        hidden: &Resources,
    ) -> Rivals {
        let mut quotas = available.agents.export.operator.quotas.values();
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

fn is_safe(available: &Available<'_>, progress: &Progress, rivals: &Rivals) -> bool {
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
    if available
        .allowance(&work.role)
        .is_some_and(|left| !left.contains(&total))
    {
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
    attempts
        .chain([spare_agents])
        .filter(|attempt| attempt.spoiled < available.agents.by_free_cpus.len())
        .any(|attempt| attempt.succeeds(available, work, count, rivals.ports))
}

impl Attempt {
    /// Whether `count` tasks still fit if `self.spoiled` agents become unavailable, no matter which
    /// agents those are.
    fn succeeds(
        &self,
        available: &Available<'_>,
        work: &Work,
        count: usize,
        rival_ports: usize,
    ) -> bool {
        let wanted = count + self.spoiled;
        let mut found = 0;
        let mut misses = 0;
        let mut counted = Vec::new();
        for agent in available.candidates(&self.needs, Arrival::EmptiestFirst) {
            if found >= wanted || misses >= self.misses_max || available.agents.is_spent() {
                break;
            }
            let here = if self.spoiled == 0 { wanted - found } else { 1 };
            let mut placed = Vec::new();
            if available.may_suit(agent, work, &self.needs)
                && has_ports(
                    available.free(agent),
                    work.needs.ports.len() * here,
                    rival_ports,
                )
                && let Some(offer) = available.offer(agent, work, None)
            {
                placed =
                    available.choose(Vec::from([offer]), work, &Demand::new(&self.needs, here));
            }
            if placed.is_empty() {
                misses += 1;
            }
            found += placed.len();
            // If only one task is needed, the agents found are alternatives for it. They must then
            // not be counted in the constraints, where they would exclude each other.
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
