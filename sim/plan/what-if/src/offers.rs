//! The allocation cycles of a simulated cluster, and how its frameworks use the offers.
//!
//! A framework places each waiting task on the best of its offers by the policy. It declines the
//! rest with a long filter, so that only machines with changed resources are offered again.

use super::cluster::{Cluster, amount, broken};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::allocator::{AgentIndex, FrameworkIndex};
use tepui_core::frameworks::Room;
use tepui_core::placement::{Devices, Dimension, Free, Policy, Shape};
use tepui_core::resources::Resources;
use tepui_plan::PlanError;
use tepui_plan::cluster::{Machine, Spread, offered};
use tepui_plan::place::NOWHERE;

/// The refusal period for declined resources. It is longer than any simulation.
const REFUSE: Duration = Duration::from_secs(30 * 24 * 3600);

/// The maximum number of allocation cycles. The simulation fails if offers are still being made
/// after that.
const CYCLES_MAX: u32 = 24 * 3600;

/// For this many cycles only frameworks with waiting GPU tasks get offers. These tasks can run on
/// fewer machines, so they must start before the others use up the cpus there.
const GPU_CYCLES: u32 = 2;

/// How many steps are deducted from the budget when an offer is sent and declined (`OFFER_STEPS`),
/// and when a task is launched (`LAUNCH_STEPS`).
const OFFER_STEPS: u64 = 150;
const LAUNCH_STEPS: u64 = 500;

/// The resources of one machine that a role may use.
pub(super) struct Offer {
    pub(super) machine: usize,
    pub(super) free: Free,
    /// The GPUs that the role may use, in thousandths. This is less than in `free` if GPUs are
    /// reserved for other roles, or withheld because of a quota.
    gpu_milli: i64,
    room: Room,
}

impl Offer {
    pub(super) fn new(machine: usize, resources: &Resources, all: &[Machine]) -> Offer {
        Offer {
            machine,
            free: offered::free(resources, &all[machine]),
            gpu_milli: amount(&resources.quantities(), Dimension::Gpu),
            room: Room::new(resources),
        }
    }

    pub(super) fn fits(&self, shape: &Shape) -> bool {
        self.free.fits(shape) && shape.gpu_milli_total() <= self.gpu_milli
    }
}

impl Cluster {
    /// Offers resources to all frameworks with waiting tasks, until there are no more offers.
    pub(super) fn rest(&mut self) -> Result<(), PlanError> {
        let plan = self.plan.clone();
        let all = 0..self.waiting.len();
        let gpus = |unit: &usize| plan.demand(&plan.units[*unit]).shape.gpu_milli_total();
        for waiting in &mut self.waiting {
            waiting.sort_unstable_by_key(|unit| (Reverse(gpus(unit)), *unit));
        }
        let needs_gpus = |one: &usize| self.waiting[*one].iter().any(|unit| gpus(unit) > 0);
        let (first, later): (Vec<usize>, Vec<usize>) = all.partition(needs_gpus);
        first.into_iter().for_each(|one| self.revive(one));
        for cycle in 0..CYCLES_MAX {
            if cycle == GPU_CYCLES {
                later.iter().for_each(|one| self.revive(*one));
            }
            if !self.cycle() && cycle >= GPU_CYCLES {
                return Ok(());
            }
        }
        Err(broken("it does not come to rest"))
    }

    /// Revives a framework's offers by removing its filters, but only if it could use an offer.
    pub(super) fn revive(&mut self, framework: usize) {
        if self.can_launch(framework) {
            let revived = self.allocator.revive(FrameworkIndex::nth(framework), &[]);
            revived.expect("it is never removed");
        }
    }

    /// Whether a waiting task of the framework fits anywhere. If not, it would decline each machine
    /// in turn, which changes nothing but takes most of the time in a full cluster.
    fn can_launch(&mut self, framework: usize) -> bool {
        let mut seen = BTreeSet::new();
        let waiting = self.waiting[framework].iter();
        let requests = waiting.map(|unit| self.plan.units[*unit].request);
        let found = requests.filter(|one| seen.insert(*one)).any(|request| {
            let tenant = &self.tenants[request];
            self.free.iter().enumerate().any(|(machine, free)| {
                free.as_ref().is_some_and(|free| free.fits(tenant.shape()))
                    && !self.rules.is_closed(machine)
                    && !self.rules.waits(machine, tenant)
            })
        });
        self.steps += (seen.len() * self.free.len() / 3) as u64;
        found
    }

    /// Runs one allocation cycle, and returns whether there were offers.
    pub(super) fn cycle(&mut self) -> bool {
        let plan = self.plan.clone();
        let mut made = Vec::new();
        self.now = self.now + Duration::from_secs(1);
        self.allocator.update_typical(&self.mix);
        self.allocator.allocate(self.now, &mut made);
        self.steps += OFFER_STEPS * made.len() as u64;
        made.sort_unstable_by_key(|one| one.agent.slot());
        let mut received: BTreeMap<u32, Vec<Offer>> = BTreeMap::new();
        for one in &made {
            let machine = one.agent.slot() as usize;
            let all = &plan.empty.machines;
            let offers = received.entry(one.framework.slot()).or_default();
            offers.push(Offer::new(machine, &one.resources, all));
        }
        let mut evened = BTreeSet::new();
        for (framework, mut offers) in received {
            self.launch_all(framework as usize, &mut offers, &mut evened);
            self.decline(framework as usize, &offers);
        }
        // A new instance may even out the groups of a `GROUP_BY` constraint, so that machines which
        // were declined before are allowed now.
        let is_evened =
            |unit: &usize| evened.contains(&plan.demand(&plan.units[*unit]).application);
        for framework in 0..self.waiting.len() {
            if !evened.is_empty() && self.waiting[framework].iter().any(is_evened) {
                self.revive(framework);
            }
        }
        !made.is_empty()
    }

    /// Launches the framework's waiting tasks that fit on `offers`. Adds a launched task's
    /// application to `evened` if that application has a `GROUP_BY` constraint.
    fn launch_all(
        &mut self,
        framework: usize,
        offers: &mut [Offer],
        evened: &mut BTreeSet<Arc<str>>,
    ) {
        let plan = self.plan.clone();
        let mut waiting = self.waiting[framework].clone();
        let mut scored = None;
        let mut scores = Vec::new();
        let mut failed = BTreeSet::new();
        waiting.retain(|unit| {
            let number = plan.units[*unit].request;
            let request = &plan.requests[number];
            let shape = &plan.demand(&plan.units[*unit]).shape;
            if failed.contains(&number) {
                return true;
            }
            // Reuse the scores if this task has the same shape as the previous one, which is
            // common. Only the offer used by that task needed a new score.
            if scored.replace(shape) != Some(shape) || self.policy == Policy::Random {
                scores = offers.iter().map(|one| self.score(one, shape).0).collect();
            }
            let spread = self.rules.spread(&self.tenants[number]);
            let mut best = NOWHERE;
            let mut found = None;
            for (index, score) in scores.iter().enumerate() {
                let allows = |spread: &Spread| spread.forbids(offers[index].machine).is_none();
                if *score > best && spread.is_none_or(allows) {
                    (best, found) = (*score, Some(index));
                }
            }
            self.steps += offers.len() as u64 / 10;
            let Some(index) = found else {
                failed.insert(number);
                return true;
            };
            if spread.is_some_and(Spread::evens) {
                evened.insert(request.demand.application.clone());
            }
            let offer = &mut offers[index];
            let (_, devices) = self.score(offer, shape);
            offered::cut(&mut offer.room, &request.amounts, shape, devices).expect("it fits");
            offer.free.take(shape, devices);
            offer.gpu_milli -= shape.gpu_milli_total();
            self.run(*unit, (offer.machine, devices));
            scores[index] = self.score(offer, shape).0;
            self.steps += LAUNCH_STEPS;
            false
        });
        self.waiting[framework] = waiting;
    }

    /// The policy's score for a task on an offer, and the GPUs to use.
    fn score(&mut self, offer: &Offer, shape: &Shape) -> (i64, Devices) {
        self.steps += 1;
        let free = &offer.free;
        let measure = &self.plan.measure;
        match self.policy {
            _ if !offer.fits(shape) => (NOWHERE, Devices::default()),
            Policy::Random => ((self.random.draw() >> 1) as i64, free.usual_devices(shape)),
            policy => policy.score(free, shape, measure, measure.of(free)),
        }
    }

    fn decline(&mut self, framework: usize, offers: &[Offer]) {
        let should_continue = self.can_launch(framework);
        let index = FrameworkIndex::nth(framework);
        let role = &self.plan.frameworks[framework];
        let refuse = should_continue.then_some(REFUSE);
        for offer in offers.iter().filter(|one| !one.room.left().is_empty()) {
            let agent = AgentIndex::nth(offer.machine);
            let left = offer.room.left().clone();
            let back =
                (self.allocator).recover_resources(self.now, index, role, agent, left, refuse);
            back.expect("it holds what it was offered");
        }
        if !should_continue {
            let suppressed = self.allocator.suppress(index, &[]);
            suppressed.expect("it is never removed");
        }
    }
}
