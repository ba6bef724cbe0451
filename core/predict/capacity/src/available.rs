//! The free resources while one order of placements is simulated, and the offers generated from
//! them. Only the differences from the export are stored, so cloning is cheap.

use crate::agents::{Agents, Host, add, subtract};
use crate::named::Placing;
use crate::quota::{Usage, bounded, cut};
use crate::work::Work;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::placement::Reservation;
use tepui_core::allocator::Options;
use tepui_core::ids::MasterId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{MasterInfo, Offer, OfferOperation};
use tepui_core::resources::{Conversion, Quantities, Resources, Role};
use tepui_core::rng::SplitMix64;
use tepui_core::scheduler::Event;
use tepui_core::time::Now;
use tepui_export::plain;
use tepui_workload::{
    Agent, Demand, Fit, GROUP_BY_TIMEOUT, Needs, Placement, Pool, VolumeCounts, Waiting,
};

/// How many steps of the computation budget it costs to build one offer.
const OFFER_STEPS: u64 = 50;
/// The maximum number of agents that are examined to explain why a task does not fit.
const EXPLAINED_MAX: usize = 100;

/// How the offers reach a scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// In growing batches, emptiest agents first. This is cheap, and sufficient if only the number
    /// of tasks matters.
    EmptiestFirst,
    /// The offers of all agents arrive at once, as they do when no other framework or role wants
    /// offers.
    Together,
    /// Like `Together`, but ties between agents are broken the other way.
    Reversed,
    /// Offers arrive one at a time, in a random order that is generated from this seed.
    Singly(u64),
}

#[derive(Clone, Debug)]
pub struct Available<'a> {
    pub agents: &'a Agents<'a>,
    changed: BTreeMap<usize, Resources>,
    closed: BTreeSet<usize>,
    /// See [`Self::vacate`].
    pub vacated: BTreeSet<usize>,
    pub usage: Usage,
    /// The preempted tasks: the index of an agent, and an index into its stoppable tasks.
    pub preempted: BTreeSet<(usize, usize)>,
    /// If set, claims fill one agent after the other, in a random order with this seed. The
    /// master's own choice of victims depends on when each claim arrives.
    pub victim_order: Option<u64>,
    /// Whether `GROUP_BY` still waits for even groups.
    pub keeps_groups_even: bool,
    /// See [`Self::without_yielding`].
    is_without_yielding: bool,
    /// The minimum sizes of an offer. An offer is sent only if it reaches at least one of these
    /// sizes.
    least: Vec<Quantities>,
    /// The instances with new volumes that this order has placed on each agent.
    new_volumes: VolumeCounts,
    pub placing: Placing,
}

impl<'a> Available<'a> {
    pub fn new(agents: &'a Agents<'a>) -> Available<'a> {
        Available {
            agents,
            changed: BTreeMap::new(),
            closed: BTreeSet::new(),
            vacated: BTreeSet::new(),
            usage: agents.usage.clone(),
            preempted: BTreeSet::new(),
            victim_order: None,
            keeps_groups_even: false,
            is_without_yielding: false,
            least: Options::default().min_allocatable,
            new_volumes: VolumeCounts::new(),
            placing: Placing::default(),
        }
    }

    /// The same cluster without the tasks that can be preempted whatever else happens. Only valid
    /// if [`Agents::has_stoppable`] is set.
    pub fn without_yielding(&self) -> Available<'a> {
        let mut other = self.clone();
        other.is_without_yielding = true;
        for (agent, free) in &mut other.changed {
            add(free, &plain(&self.agents.all[*agent].yielding));
        }
        if other.usage.is_on() {
            let mut closed = Quantities::ZERO;
            for agent in &self.closed {
                closed.add(&self.agents.all[*agent].yielding);
            }
            other.usage.change_free(&closed, &self.agents.yielding);
        }
        other
    }

    pub fn free(&self, agent: usize) -> &Resources {
        let host = &self.agents.all[agent];
        match self.changed.get(&agent) {
            Some(free) => free,
            None if self.is_without_yielding => &host.free_without_yielding,
            None => &host.free,
        }
    }

    pub fn is_open(&self, agent: usize) -> bool {
        self.agents.all[agent].is_open && !self.closed.contains(&agent)
    }

    /// Marks an agent as closed, so that its free resources no longer count as available for
    /// offers.
    pub fn close(&mut self, agent: usize) {
        if self.is_open(agent) && self.usage.is_on() {
            let free = bounded(self.free(agent));
            self.usage.change_free(&free, &Quantities::ZERO);
        }
        self.closed.insert(agent);
    }

    /// Subtracts the resources of all tasks on `agent`, which no longer accepts tasks, from their
    /// roles' quota usage. If `is_lost` is set, also subtracts the agent's reservations.
    pub fn vacate(&mut self, agent: usize, is_lost: bool) {
        self.usage.vacate(&self.agents.all[agent], is_lost);
        self.vacated.insert(agent);
    }

    pub fn allowance(&self, role: &Role) -> Option<Quantities> {
        self.usage.allowance(self.agents, role)
    }

    /// Sets an agent's free resources, and charges or credits the difference to `role`.
    fn set_free(&mut self, agent: usize, free: Resources, role: &Role) {
        if self.usage.is_on() {
            let before = bounded(self.free(agent));
            let after = bounded(&free);
            self.usage.consume(role, &before.saturating_sub(&after));
            self.usage.give_back(role, &after.saturating_sub(&before));
            if self.is_open(agent) {
                self.usage.change_free(&before, &after);
            }
        }
        self.changed.insert(agent, free);
    }

    /// Frees the resources of a task.
    pub fn release(&mut self, agent: usize, used: &Resources) {
        let Some(role) = used.iter().find_map(|item| item.kind.allocation.clone()) else {
            return;
        };
        let mut free = self.free(agent).clone();
        add(&mut free, &used.unallocated());
        self.placing.is_stuck = false;
        self.set_free(agent, free, &role);
    }

    fn take(&mut self, placement: &Placement) {
        if let Some(agent) = self.agents.index(&placement.agent.id) {
            self.occupy(agent, &placement.resources, &placement.role);
        }
    }

    /// Takes resources from what is free on an agent, and charges them to `role`.
    pub fn occupy(&mut self, agent: usize, used: &Resources, role: &Role) {
        let mut free = self.free(agent).clone();
        subtract(&mut free, used);
        self.set_free(agent, free, role);
    }

    /// Returns the offer that the master would send for `agent` to the framework and role of
    /// `work`.
    pub fn offer(
        &self,
        agent: usize,
        work: &Work,
        allowance: Option<&Quantities>,
    ) -> Option<Arc<Offer>> {
        let host = &self.agents.all[agent];
        if !self.is_open(agent) || !host.suits(work.accepts) || work.excluded.contains(host.id) {
            return None;
        }
        self.agents.spend(OFFER_STEPS);
        let mut resources = self.free(agent).filter(|item| {
            item.kind.is_allocatable_to(&work.role) && work.accepts.includes(&item.kind)
        });
        if let Some(allowance) = allowance {
            resources = cut(&resources, allowance);
        }
        let amounts = resources.quantities();
        let is_enough = self.least.iter().any(|least| amounts.contains(least));
        is_enough.then(|| host.offer(&work.framework_id, &work.role, &resources))
    }

    /// Quickly checks whether `agent` might satisfy `needs`. In a full cluster, this avoids
    /// building most offers.
    pub fn may_suit(&self, agent: usize, work: &Work, needs: &Needs) -> bool {
        self.agents.spend(1);
        let free = self.free(agent);
        free.scalar("cpus") >= needs.cpus
            && free.scalar("mem") >= needs.mem
            && work.census.borrow().admits(&self.agents.all[agent].agent)
    }

    /// Returns the agents that may have enough free CPUs for `needs`, in the order in which their
    /// offers arrive.
    pub fn candidates(
        &self,
        needs: &Needs,
        order: Arrival,
    ) -> Box<dyn Iterator<Item = usize> + 'a> {
        let agents = self.agents;
        let count = agents.all.len();
        match order {
            Arrival::Together => Box::new(0..count),
            Arrival::Reversed => Box::new((0..count).rev()),
            Arrival::Singly(seed) => {
                agents.spend(count as u64);
                Box::new(SplitMix64::new(seed).shuffled(count).into_iter())
            }
            Arrival::EmptiestFirst => {
                let changed: Vec<usize> = self.changed.keys().copied().collect();
                let skipped = changed.clone();
                let cpus = needs.cpus;
                let (sorted, free): (_, for<'h> fn(&'h Host<'a>) -> &'h Resources) =
                    if self.is_without_yielding {
                        (&agents.by_cpus_without_yielding, |host| {
                            &host.free_without_yielding
                        })
                    } else {
                        (&agents.by_free_cpus, |host| &host.free)
                    };
                let roomy = sorted
                    .iter()
                    .copied()
                    .take_while(move |agent| free(&agents.all[*agent]).scalar("cpus") >= cpus)
                    .filter(move |agent| skipped.binary_search(agent).is_err());
                Box::new(changed.into_iter().chain(roomy))
            }
        }
    }

    /// Places up to `count` new tasks, and adds them to the census (the task counts that
    /// constraints use). Returns the agent of each placed task.
    pub fn place(&mut self, work: &Work, count: usize, arrival: Arrival) -> Vec<Arc<Agent>> {
        let mut placed = Vec::new();
        let mut allowance = self.allowance(&work.role);
        let mut candidates = self.candidates(&work.needs, arrival);
        let mut size = match arrival {
            Arrival::EmptiestFirst | Arrival::Singly(_) => 1,
            Arrival::Together | Arrival::Reversed => usize::MAX,
        };
        while placed.len() < count && !self.agents.is_spent() {
            let suiting = (&mut candidates).filter(|one| self.may_suit(*one, work, &work.needs));
            let batch: Vec<usize> = suiting.take(size).collect();
            if batch.is_empty() {
                break;
            }
            placed.extend(self.place_on(&batch, work, count - placed.len(), &mut allowance));
            if arrival == Arrival::EmptiestFirst {
                size *= 2;
            }
        }
        placed
    }

    pub fn place_on(
        &mut self,
        batch: &[usize],
        work: &Work,
        count: usize,
        allowance: &mut Option<Quantities>,
    ) -> Vec<Arc<Agent>> {
        let mut placed = Vec::new();
        // Each offer fits into the quota allowance, but several offers together may exceed it. In
        // that case, stop at the first placement that exceeds the allowance and build the offers
        // again. Every round therefore places at least one task.
        let mut is_cut = true;
        while is_cut && !self.agents.is_spent() {
            is_cut = false;
            let offers = batch
                .iter()
                .filter_map(|agent| self.offer(*agent, work, allowance.as_ref()));
            let demand = Demand::new(&work.needs, count - placed.len());
            for placement in self.choose(offers.collect(), work, &demand) {
                if let Some(left) = allowance {
                    let taken = bounded(&placement.resources);
                    is_cut = !left.contains(&taken);
                    if is_cut {
                        break;
                    }
                    left.sub(&taken);
                }
                self.take(&placement);
                if !work.needs.volumes.is_empty() {
                    *self
                        .new_volumes
                        .entry(placement.agent.id.clone())
                        .or_default() += 1;
                }
                work.census.borrow_mut().add(&placement.agent);
                placed.push(placement.agent);
            }
        }
        placed
    }

    pub fn pool(&self, offers: Vec<Arc<Offer>>) -> Pool {
        let mut pool = Pool::new(self.agents.rng.clone());
        pool.set_region(self.agents.export.settings.region.as_deref());
        pool.on_event(self.agents.now(), &Event::Offers(offers));
        pool
    }

    /// Returns the placements that the scheduler would choose on `offers`, without changing
    /// anything.
    pub fn choose(
        &self,
        offers: Vec<Arc<Offer>>,
        work: &Work,
        demand: &Demand<'_>,
    ) -> Vec<Placement> {
        let now = self.agents.now();
        let counts = self.volume_counts(&offers, work);
        let mut pool = self.pool(offers);
        if let Some(counts) = counts {
            pool.spread_volumes(counts);
        }
        let mut waiting = Waiting::new(now);
        let census = &mut *work.census.borrow_mut();
        let mut placed = pool.place(now, demand, census, &mut waiting);
        if placed.len() < demand.count && work.has_groups && !self.keeps_groups_even {
            let later = Now {
                mono: now.mono + GROUP_BY_TIMEOUT,
                ..now
            };
            placed.iter().for_each(|one| census.add(&one.agent));
            let rest = Demand::new(demand.needs, demand.count - placed.len());
            let more = pool.place(later, &rest, census, &mut waiting);
            placed.iter().for_each(|one| census.remove(&one.agent));
            placed.extend(more);
        }
        self.agents.spend(OFFER_STEPS * placed.len() as u64);
        placed
    }

    /// The volumes on the agents of `offers`, if the scheduler spreads the volumes of `work`.
    fn volume_counts(&self, offers: &[Arc<Offer>], work: &Work) -> Option<VolumeCounts> {
        if work.needs.volumes.is_empty() {
            return None;
        }
        let existing = self.agents.volume_counts.get(&work.framework_id)?;
        let mut counts = VolumeCounts::new();
        for offer in offers {
            let both = [existing, &self.new_volumes].into_iter();
            let count = both.filter_map(|one| one.get(&offer.agent_id)).sum();
            counts.insert(offer.agent_id.clone(), count);
        }
        Some(counts)
    }

    /// Resizes the free part of a reservation to `needs`. Returns whether the agent has the
    /// capacity for that.
    pub fn resize(&mut self, work: &Work, reservation: &Reservation, needs: &Needs) -> bool {
        let Some((agent, mut pool)) = self.pool_with(work, reservation) else {
            return false;
        };
        let now = self.agents.now();
        let fit = pool.fit(
            now,
            &reservation.key,
            &reservation.agent.id,
            needs,
            work.principal.as_deref(),
        );
        let mut calls = Vec::new();
        pool.settle(now, false, &mut calls);
        match self.free(agent).apply(&conversions(&calls)) {
            Ok(free) if matches!(fit, Fit::Exact | Fit::Changed | Fit::Growing) => {
                self.set_free(agent, free, &work.role);
                true
            }
            _ => false,
        }
    }

    /// Tries to launch a task of `work` on an existing reservation that no task is using. Returns
    /// whether the task could be launched there.
    pub fn relaunch(&mut self, work: &Work, reservation: &Reservation) -> bool {
        let key = &*reservation.key;
        let agent = &reservation.agent;
        // The launch creates the volumes that the app has gained.
        let has_volumes = self
            .pool_with(work, reservation)
            .is_some_and(|(_, pool)| pool.offers_volume(key, &agent.id) == Some(true));
        if !has_volumes
            || self.agents.missing_volumes.contains(key)
            || !work.census.borrow().matches(agent)
            || !self.resize(work, reservation, &work.needs)
        {
            return false;
        }
        let pool = self.pool_with(work, reservation);
        let placement = pool.and_then(|(_, mut pool)| pool.reuse(key, &agent.id, &work.needs));
        placement.inspect(|one| self.take(one)).is_some()
    }

    /// Returns a pool that contains the offer of the agent that holds `reservation`.
    fn pool_with(&self, work: &Work, reservation: &Reservation) -> Option<(usize, Pool)> {
        let agent = self.agents.index(&reservation.agent.id)?;
        let offer = self.offer(agent, work, self.allowance(&work.role).as_ref())?;
        Some((agent, self.pool(Vec::from([offer]))))
    }

    pub fn is_offered(&self, agent: &Agent) -> bool {
        self.agents
            .index(&agent.id)
            .is_some_and(|index| self.is_open(index))
    }

    /// Explains why one more task does not fit, using the scheduler's own message.
    pub fn explain(&self, work: &Work) -> String {
        let allowance = self.allowance(&work.role);
        let open = self.agents.by_free_cpus.iter().take(EXPLAINED_MAX);
        let offers = open.filter_map(|agent| self.offer(*agent, work, allowance.as_ref()));
        let mut pool = self.pool(offers.collect());
        let now = self.agents.now();
        let subscribed = Event::Subscribed {
            framework_id: work.framework_id.clone(),
            master: MasterInfo {
                id: MasterId(0),
                address: "".into(),
            },
        };
        pool.on_event(now, &subscribed);
        pool.settle(now, false, &mut Vec::new());
        let demand = Demand::new(&work.needs, 1);
        let census = work.census.borrow();
        let explanation = pool.explain(now, &demand, &census, &Waiting::new(now), EXPLAINED_MAX);
        let mut why = explanation.sentence;
        if self.agents.by_free_cpus.len() > EXPLAINED_MAX {
            why += &format!(" These are the {EXPLAINED_MAX} agents with the most free cpus.");
        }
        let mut excluded = work.excluded.iter();
        if let Some(agent) = excluded.find_map(|id| self.agents.index(id)) {
            let host = &self.agents.all[agent].agent.hostname;
            why += &format!(" {host} cannot use the cluster network: see `tepui network`.");
        }
        if self.usage.holds_back(allowance.as_ref(), &work.amounts()) {
            let role = &work.role;
            // Name the quota as the cause. The scheduler's own message would only say that the
            // offers are too small.
            why = format!(
                "The quota of role {role}, or the guarantees of other roles, leave too little: see \
                 `tepui quota`."
            );
        }
        why
    }
}

/// Returns how a scheduler's operations change the free resources of an agent.
fn conversions(calls: &[Call]) -> Vec<Conversion> {
    let mut all = Vec::new();
    for call in calls {
        let Call::Accept { operations, .. } = call else {
            continue;
        };
        for operation in operations {
            if let OfferOperation::Resources { operation, .. } = operation {
                all.extend(operation.conversions().into_iter().flatten());
            }
        }
    }
    let unallocated =
        |one: &Conversion| Conversion::new(one.consumed.unallocated(), one.converted.unallocated());
    all.iter().map(unallocated).collect()
}
