//! Reads what the agents could give to one claim.

use super::super::Leading;
use super::standing::{Held, Key, Standing};
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::AgentId;
use tepui_core::model::Limits;
use tepui_core::placement::{
    Site, amounts_of, capped, may_preempt, parts_in, reduced, set_limit, shortfall, slack,
};
use tepui_core::resources::{Quantities, Resources, Role, Value};
use tepui_core::time::Time;

/// The agents on which a claim can hold resources now.
pub(super) struct Survey {
    key: Key,
    pub agents: Vec<AgentIndex>,
    /// What each of `agents` can give.
    pub sites: Vec<Site>,
    /// How much the claim may take without using what other roles are guaranteed.
    pub free_max: Limits,
    /// Indices of the sites that must not gather.
    excluded: BTreeSet<usize>,
}

/// The conditions of a claim and its framework that an agent meets or fails for good.
struct Conditions<'a> {
    leading: &'a Leading,
    standing: &'a Standing,
    only: BTreeSet<&'a AgentId>,
}

impl<'a> Conditions<'a> {
    fn new(leading: &'a Leading, key: Key) -> Conditions<'a> {
        let standing = &leading.claims[key];
        Conditions {
            leading,
            standing,
            only: standing.claim.only.iter().collect(),
        }
    }

    fn admit(&self, index: AgentIndex) -> bool {
        let agent = &self.leading.agents[index];
        let claim = &self.standing.claim;
        let allocator = self.leading.allocation.allocator();
        (self.only.is_empty() || self.only.contains(&agent.id))
            && allocator.suits(index, self.standing.framework, &claim.role)
            && claim.accepts(&agent.info)
    }
}

/// At most how much all victims of a claim in `claimant` can free, because their roles keep their
/// guarantees. `usage` is what the roles with a guarantee use.
fn all_slack(leading: &Leading, claimant: &Role, usage: &BTreeMap<Role, Quantities>) -> Limits {
    let state = leading.operator.state();
    let marked = state.preemptible.iter();
    let marked = marked.filter(|role| may_preempt(&state.preemptible, claimant, role));
    let mut slacks = Vec::new();
    for top in BTreeSet::from_iter(marked.map(Role::top)) {
        let Some(used) = usage.get(&top) else {
            return Limits::NONE;
        };
        slacks.push(slack(&state.quotas[&top].guarantees, used));
    }
    let mut all = Limits::NONE;
    for (name, _) in slacks.first().into_iter().flat_map(Limits::iter) {
        let mut limits = slacks.iter().map(|one| one.milli(name));
        if let Some(sum) = limits.try_fold(0_i64, |sum, milli| Some(sum.saturating_add(milli?))) {
            set_limit(&mut all, name, sum);
        }
    }
    all
}

impl Survey {
    /// `usage` is what the roles with a guarantee use.
    pub fn new(
        leading: &Leading,
        key: Key,
        usage: &BTreeMap<Role, Quantities>,
        now: Time,
    ) -> Survey {
        let standing = &leading.claims[key];
        let claim = &standing.claim;
        let state = leading.operator.state();
        let allocator = leading.allocation.allocator();
        let conditions = Conditions::new(leading, key);
        let avoided: BTreeSet<&AgentId> = claim.avoid.iter().collect();
        let stopping = leading.stopping_by_agent(now);
        let wall = standing.since.wall_at(now);
        let fruitless = &standing.fruitless;
        let takeable = all_slack(leading, &claim.role, usage);
        let mut survey = Survey {
            key,
            agents: Vec::with_capacity(leading.agents.len()),
            sites: Vec::with_capacity(leading.agents.len()),
            free_max: Limits::NONE,
            excluded: BTreeSet::new(),
        };
        let mut all_available = Quantities::ZERO;
        for (index, agent) in leading.agents.iter() {
            if !allocator.is_agent_active(index) {
                continue;
            }
            let available = leading.available_to(key, standing, index, stopping.get(&index));
            all_available.add(&available);
            let window = leading.inverse.unavailability(index);
            if !conditions.admit(index)
                || avoided.contains(&agent.id)
                || window.is_some_and(|window| window.excludes_claims(wall))
                || !leading.has_ports(standing, index)
            {
                continue;
            }
            let mut site = Site {
                available,
                ..Site::default()
            };
            if let Some(held) = leading.claims.hold(key, index)
                && held.is_firm
            {
                site.kept = held.parts;
            }
            // A kill that does not arrive frees nothing.
            if !state.preemptible.is_empty() && agent.is_answering() && !fruitless.contains(&index)
            {
                let counts = |_, role: &Role| may_preempt(&state.preemptible, &claim.role, role);
                site.preemptible = capped(&allocator.allocated_on(index, counts), &takeable);
            }
            survey.agents.push(index);
            survey.sites.push(site);
        }
        let mut unmet = Quantities::ZERO;
        for (role, used) in usage {
            if !role.covers(&claim.role) {
                unmet.add(&state.quotas[role].guarantees.saturating_sub(used));
            }
        }
        if !unmet.is_zero() {
            survey.leave_to_guarantees(leading, &all_available, &unmet);
        }
        survey
    }

    /// Limits the claim to what the `unmet` guarantees leave, or to what its firm holds have.
    fn leave_to_guarantees(&mut self, leading: &Leading, all: &Quantities, unmet: &Quantities) {
        let mut own = Quantities::ZERO;
        for (_, held) in leading.claims.holds_of(self.key) {
            if held.is_firm {
                own.add(&held.amounts());
            }
        }
        for (name, milli) in unmet.iter() {
            let most = (all.milli(name) - milli).max(own.milli(name));
            set_limit(&mut self.free_max, name, most);
        }
        // Holds without victims cannot grow beyond this limit together, so their parts must not
        // count on more. A hold that began as a vacancy has not been checked yet.
        let mut left = reduced(&self.free_max, &own);
        for (agent, site) in self.agents.iter().zip(&mut self.sites) {
            let held = leading.claims.hold(self.key, *agent);
            let Some(held) = held.filter(|held| held.is_firm && !held.has_victims) else {
                continue;
            };
            let more = site.available.saturating_sub(&held.amounts());
            let beyond = more.saturating_sub(&capped(&more, &left));
            site.available.sub(&beyond);
            left = reduced(&left, &held.missing());
        }
        self.confine_reservations(leading);
    }

    /// `free_max` includes the free reserved resources of the claim's role, which no guarantee can
    /// use. Each site may count only on its own part of them.
    fn confine_reservations(&mut self, leading: &Leading) {
        let standing = &leading.claims[self.key];
        let allocator = leading.allocation.allocator();
        let mut reserved = BTreeMap::new();
        let mut all = Quantities::ZERO;
        for (agent, _) in leading.agents.iter() {
            let mut amounts = Quantities::ZERO;
            for resources in leading.unused_on(agent) {
                let items = resources.filter(|item| !item.kind.reservations.is_empty());
                standing.add_usable(&mut amounts, &items);
            }
            if !amounts.is_zero() && allocator.is_agent_active(agent) {
                all.add(&amounts);
                reserved.insert(agent, amounts);
            }
        }
        if reserved.is_empty() {
            return;
        }
        for (agent, site) in self.agents.iter().zip(&mut self.sites) {
            let held = leading.claims.hold(self.key, *agent);
            if held.is_some_and(|held| held.is_firm && (held.has_victims || held.is_complete())) {
                continue;
            }
            let elsewhere = all.saturating_sub(reserved.get(agent).unwrap_or(&Quantities::ZERO));
            site.available = capped(&site.available, &reduced(&self.free_max, &elsewhere));
        }
    }

    /// The sites without the capacity that other claims need in order to ever complete their holds.
    /// `None` if that makes no difference.
    pub fn harmless_sites(&self, leading: &Leading, visits: &mut usize) -> Option<Vec<Site>> {
        let standing = &leading.claims[self.key];
        if !standing.is_of_app {
            return None;
        }
        let mut harmless = None;
        for (index, (agent, site)) in self.agents.iter().zip(&self.sites).enumerate() {
            let amounts = &standing.claim.amounts;
            if !site.available.contains(amounts) || !leading.has_idle_hold(*agent, self.key) {
                continue;
            }
            *visits += leading.tasks.on_agent(*agent).len();
            let parts = leading.parts_in_the_end(self.key, *agent, |_, _| true);
            let parts = parts.max(site.kept);
            if parts < parts_in(&site.available, amounts) {
                let sites: &mut Vec<Site> = harmless.get_or_insert_with(|| self.sites.clone());
                sites[index].available = amounts_of(parts, amounts);
            }
        }
        harmless
    }

    /// Leaves capacity only on the agents on which it is being gathered for another claim.
    pub fn keep_idle_holds(&mut self, leading: &Leading) {
        for (agent, site) in self.agents.iter().zip(&mut self.sites) {
            if !leading.has_idle_hold(*agent, self.key) {
                site.available = Quantities::ZERO;
            }
        }
    }

    pub fn exclude(&mut self, site: usize) {
        self.excluded.insert(site);
    }

    /// Chooses the agents on which `count` parts gather: those that lack least. Returns nothing if
    /// the parts must start together, and cannot all complete.
    pub fn gather(
        &self,
        leading: &Leading,
        count: u32,
        visits: &mut usize,
    ) -> BTreeMap<AgentIndex, u32> {
        let claim = &leading.claims[self.key].claim;
        // The rank of the next part on a site. Among equals, a part stays where it is.
        let rank = |site: usize, parts: u32| {
            let used = amounts_of(parts, &claim.amounts);
            let room = self.sites[site].available.saturating_sub(&used);
            let held = leading.claims.hold(self.key, self.agents[site]);
            let is_new = held.is_none_or(|held| held.parts <= parts);
            Reverse((shortfall(&room, &claim.amounts), is_new, site))
        };
        let mut nearest = Vec::new();
        for (site, agent) in self.agents.iter().enumerate() {
            let ends = |framework, _: &Role| !leading.is_long_running(framework);
            let mut most = leading.allocation.allocator().allocated_on(*agent, ends);
            most.add(&self.sites[site].available);
            if most.contains(&claim.amounts) && !self.excluded.contains(&site) {
                nearest.push(rank(site, 0));
            }
        }
        let mut nearest = BinaryHeap::from(nearest);
        let mut capacities = BTreeMap::new();
        let mut chosen = BTreeMap::new();
        let mut placed = 0;
        while placed < count
            && let Some(Reverse((.., site))) = nearest.pop()
        {
            let agent = self.agents[site];
            let capacity = *capacities.entry(site).or_insert_with(|| {
                *visits += leading.tasks.on_agent(agent).len();
                let goes_first =
                    |other, held: &Held| !leading.claims.yields_to(other, held, self.key);
                leading.parts_in_the_end(self.key, agent, goes_first)
            });
            let parts = chosen.get(&agent).copied().unwrap_or(0);
            if parts < capacity {
                chosen.insert(agent, parts + 1);
                placed += 1;
                nearest.push(rank(site, parts + 1));
            }
        }
        if claim.together && placed < count {
            chosen.clear();
        }
        chosen
    }
}

impl Leading {
    fn has_idle_hold(&self, agent: AgentIndex, except: Key) -> bool {
        let mut holds = self.claims.holds_on(agent);
        holds.any(|(other, held)| other != except && !held.is_firm)
    }

    pub(super) fn is_long_running(&self, framework: FrameworkIndex) -> bool {
        let framework = self.frameworks.get(framework);
        framework.is_some_and(|framework| framework.info.capabilities.long_running)
    }

    /// Whether the claim, or one of its independent parts, would fit on the empty agents.
    pub(super) fn can_ever_fit(&self, key: Key, visits: &mut usize) -> bool {
        let standing = &self.claims[key];
        let claim = &standing.claim;
        let conditions = Conditions::new(self, key);
        let most = claim.parts_per_agent().unwrap_or(u32::MAX);
        let mut missing = if claim.together { claim.count } else { 1 };
        for (index, agent) in self.agents.iter() {
            *visits += 1;
            // Count dynamic reservations and volumes too, because they can be released.
            let mut total = Quantities::ZERO;
            standing.add_usable(&mut total, &agent.info.resources);
            let parts = parts_in(&total, &claim.amounts).min(most);
            if parts > 0 && conditions.admit(index) {
                missing = missing.saturating_sub(parts);
                if missing == 0 {
                    return true;
                }
            }
        }
        false
    }

    /// What a claim can have on an agent without further victims. `stopping` is about to be free.
    fn available_to(
        &self,
        key: Key,
        standing: &Standing,
        agent: AgentIndex,
        stopping: Option<&Quantities>,
    ) -> Quantities {
        let mut sum = stopping.cloned().unwrap_or_default();
        for resources in self.unused_on(agent) {
            standing.add_usable(&mut sum, resources);
        }
        let mut taken = Quantities::ZERO;
        for (other, held) in self.claims.holds_on(agent) {
            standing.add_usable(&mut sum, &held.resources);
            let is_idle = standing.is_of_app && !held.is_firm;
            if other == key || is_idle || self.claims.yields_to(other, held, key) {
                continue;
            }
            if held.is_firm {
                taken.add(&held.needed);
            } else {
                // An open offer may still contain parts that the claim has given up since.
                taken.add(&held.needed.saturating_sub(&held.missing()));
            }
        }
        let mut available = sum.saturating_sub(&taken);
        // A firm hold keeps what it has, even if the others need more than is left.
        if let Some(own) = self.claims.hold(key, agent).filter(|own| own.is_firm) {
            let disputed = own.amounts().saturating_sub(&available);
            available.add(&disputed);
        }
        available
    }

    /// An agent's free resources, and those in each of its offers.
    pub(super) fn unused_on(&self, agent: AgentIndex) -> impl Iterator<Item = &Resources> {
        let offers = self.offers.of_agent(agent).iter();
        let offered = offers.map(|number| &self.offers[*number].offer.resources);
        self.allocation.free(agent).into_iter().chain(offered)
    }

    /// Whether no task on the agent uses one of the claim's host ports.
    fn has_ports(&self, standing: &Standing, agent: AgentIndex) -> bool {
        standing.claim.ports.iter().all(|port| {
            let port = u64::from(*port);
            let mut items = self.unused_on(agent).flatten();
            items.any(|item| match &item.value {
                Value::Ranges(ranges) if item.name() == "ports" && standing.can_use(item) => {
                    let mut ranges = ranges.as_slice().iter();
                    ranges.any(|range| (range.begin..=range.end).contains(&port))
                }
                _ => false,
            })
        })
    }

    /// How many parts fit on an agent once all tasks have ended that ever do, beside the holds
    /// that go first.
    fn parts_in_the_end(
        &self,
        key: Key,
        index: AgentIndex,
        goes_first: impl Fn(Key, &Held) -> bool,
    ) -> u32 {
        let standing = &self.claims[key];
        let agent = &self.agents[index];
        let mut taken = Quantities::ZERO;
        for task in self.tasks.on_agent(index) {
            let is_victim = self.claims.victims.contains_key(task);
            let task = &self.tasks[*task];
            let is_leaving = is_victim || task.is_stopping();
            if task.charged && !is_leaving && self.is_long_running(task.framework) {
                standing.add_usable(&mut taken, &task.info.resources);
            }
        }
        for ((framework, _), executor) in &agent.executors {
            if executor.charged && self.is_long_running(*framework) {
                standing.add_usable(&mut taken, &executor.info.resources);
            }
        }
        for (other, held) in self.claims.holds_on(index) {
            if other != key && goes_first(other, held) {
                taken.add(&held.needed);
            }
        }
        let mut total = Quantities::ZERO;
        standing.add_usable(&mut total, &agent.total);
        let parts = parts_in(&total.saturating_sub(&taken), &standing.claim.amounts);
        parts.min(standing.claim.parts_per_agent().unwrap_or(u32::MAX))
    }
}
