//! How holds take and release resources.

use super::super::Leading;
use super::super::out::Out;
use super::standing::{Answer, Held, Key};
use alloc::vec::Vec;
use core::mem;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::model::Limits;
use tepui_core::placement::{capped, reduced, set_limit};
use tepui_core::resources::{Quantities, Resource, Resources, Scalar, Value};

/// How long a hold waits for its own framework to answer an ordinary offer, in milliseconds. The
/// scheduler may be launching the claimed work on that offer.
const OWN_OFFER_WAIT_MILLIS: i64 = 5000;

impl Leading {
    /// Lets each incomplete hold take what it lacks: the firm ones first, then by rank.
    pub(super) fn top_up_holds(&mut self, out: &mut Out<'_>) {
        let mut agents = self.allocation.watch();
        agents.extend(mem::take(&mut self.claims.growing));
        let mut order = Vec::new();
        for agent in agents {
            for (key, held) in self.claims.holds_on(agent) {
                if self.may_grow(agent, key, held) {
                    order.push((!held.is_firm, self.claims[key].rank, key, agent));
                }
            }
        }
        order.sort_unstable();
        for (.., key, agent) in order {
            // A quota, an open offer or another claim may keep the hold from growing now.
            self.claims.growing.insert(agent);
            self.top_up(key, agent, out);
        }
        let gathering = self.claims.iter();
        let gathering = gathering.filter(|(_, standing)| standing.gather_until.is_some());
        for key in Vec::from_iter(gathering.map(|(key, _)| key)) {
            self.confirm_gathered(key, out);
        }
    }

    /// Whether something that a hold lacks is free on its agent, offered, or in another hold.
    pub(super) fn may_grow(&self, agent: AgentIndex, key: Key, held: &Held) -> bool {
        let missing = held.missing();
        let helps = |resources: &Resources| missing.overlaps(&resources.quantities());
        let mut others = self.claims.holds_on(agent).filter(|(it, _)| *it != key);
        !missing.is_zero()
            && (self.unused_on(agent).any(helps) || others.any(|(_, it)| helps(&it.resources)))
    }

    /// Makes the complete holds of a ready claim firm, so that no other claim takes from them.
    fn confirm_gathered(&mut self, key: Key, out: &Out<'_>) {
        if !self.claims.is_ready(key) {
            return;
        }
        for agent in self.claims[key].agents.clone() {
            let held = self.claims.hold_mut(key, agent);
            if held.is_complete() && !held.is_firm {
                held.is_firm = true;
                self.claims.replan_all();
            }
        }
        self.time_holds(key, out.now.mono);
    }

    fn top_up(&mut self, key: Key, agent: AgentIndex, out: &mut Out<'_>) {
        self.take_free(key, agent);
        let others = self.claims.holds_on(agent);
        let others: Vec<Key> = others.map(|(other, _)| other).collect();
        for other in others {
            let held = self.claims.hold(other, agent).expect("listed above");
            if self.claims.yields_to_hold(other, held, key, agent)
                && self.helps(key, agent, &held.resources)
            {
                self.release_held(other, agent);
                self.take_free(key, agent);
            }
        }
        for number in self.offers.of_agent(agent).to_vec() {
            let resources = &self.offers[number].offer.resources;
            if self.helps(key, agent, resources) && self.may_rescind(key, number, out) {
                self.rescind(&[number], out);
                self.take_free(key, agent);
            }
        }
    }

    /// Whether `resources` contain something that the hold lacks and may take.
    fn helps(&self, key: Key, agent: AgentIndex, resources: &Resources) -> bool {
        let mut usable = Quantities::ZERO;
        self.claims[key].add_usable(&mut usable, resources);
        self.wanted(key, agent, &usable).overlaps(&usable)
    }

    /// Whether a claim may take the resources of an open offer.
    pub(super) fn may_rescind(&self, key: Key, number: u64, out: &Out<'_>) -> bool {
        let offered = &self.offers[number];
        let mut holds = self.claims.holds_on(offered.agent);
        if holds.any(|(other, held)| {
            held.offer == Some(number)
                && !self.claims.yields_to_hold(other, held, key, offered.agent)
        }) {
            return false;
        }
        let age = out.now.wall.0.saturating_sub(offered.made_at.0);
        offered.framework != self.claims[key].framework || age >= OWN_OFFER_WAIT_MILLIS
    }

    /// What a hold lacks, as far as the quotas allow it to take that once `freed` is free too.
    fn wanted(&self, key: Key, agent: AgentIndex, freed: &Quantities) -> Quantities {
        let held = self.claims.hold(key, agent).expect("the hold exists");
        let mut wanted = held.missing();
        let allocator = self.allocation.allocator();
        let own = self.claims[key].claim.role.top();
        let quotas = &self.operator.state().quotas;
        if let Some(quota) = quotas.get(&own) {
            wanted = capped(&wanted, &reduced(&quota.limits, &allocator.consumed(&own)));
        }
        if held.is_firm && held.has_victims {
            // Without the preemption, no guarantee would have had these resources either.
            return wanted;
        }
        // This applies to other firm holds too. Their plan counts open offers as free, but they may
        // be accepted.
        let mut surplus = Limits::NONE;
        for (name, milli) in self.unmet_guarantees(key).iter() {
            let free = allocator.free_unreserved().milli(name) + freed.milli(name);
            set_limit(&mut surplus, name, free - milli);
        }
        capped(&wanted, &surplus)
    }

    /// What the roles other than the claim's lack of their guarantees.
    fn unmet_guarantees(&self, key: Key) -> Quantities {
        let own = self.claims[key].claim.role.top();
        let mut unmet = Quantities::ZERO;
        for (role, quota) in &self.operator.state().quotas {
            if !quota.guarantees.is_zero() && *role != own {
                let consumed = self.allocation.allocator().consumed(role);
                unmet.add(&quota.guarantees.saturating_sub(&consumed));
            }
        }
        unmet
    }

    /// See [`tepui_core::model::ClaimStatus::waits_for_guarantees`].
    pub(super) fn waits_for_guarantees(&self, key: Key) -> bool {
        let free = self.allocation.allocator().free_unreserved();
        let needed = &self.claims[key].claim.amounts;
        self.unmet_guarantees(key).iter().any(|(name, unmet)| {
            let (free, needed) = (free.milli(name), needed.milli(name));
            needed > 0 && free >= needed && free - unmet < needed
        })
    }

    pub(super) fn take_free(&mut self, key: Key, agent: AgentIndex) {
        let mut wanted = self.wanted(key, agent, &Quantities::ZERO);
        let standing = &self.claims[key];
        let Some(free) = self.allocation.free(agent) else {
            return;
        };
        let mut usable = Vec::from_iter(free.iter().filter(|item| standing.can_use(item)));
        // Reserved resources go first, because other roles cannot use them.
        usable.sort_by_key(|item| item.kind.reservations.is_empty());
        let mut taken = Resources::EMPTY;
        for item in usable {
            let Value::Scalar(scalar) = item.value else {
                continue;
            };
            let milli = scalar.milli().min(wanted.milli(item.name()));
            if milli == 0 {
                continue;
            }
            let mut amounts = Quantities::ZERO;
            amounts.add_milli(&item.kind.name, milli);
            wanted.sub(&amounts);
            let amount = Scalar::from_milli(milli).expect("at most a valid amount");
            let part = Resource::new(item.kind.clone(), Value::Scalar(amount));
            taken.include(&part).expect("a part of what is free");
        }
        let role = &standing.claim.role;
        if taken.is_empty() || !(self.allocation).charge(standing.framework, agent, role, &taken) {
            return;
        }
        self.claims.fill(key, agent, &taken);
    }

    /// Frees what a hold has outside offers. The hold itself remains.
    pub(super) fn release_held(&mut self, key: Key, agent: AgentIndex) {
        let resources = self.claims.drain(key, agent);
        if !resources.is_empty() {
            let standing = &self.claims[key];
            let role = &standing.claim.role;
            (self.allocation).recover(standing.framework, agent, role, resources, None);
        }
    }

    pub(super) fn end_hold(&mut self, key: Key, agent: AgentIndex) {
        self.release_held(key, agent);
        self.claims.remove_hold(key, agent);
    }

    /// Ends those holds of a claim that `ends` accepts.
    pub(super) fn end_holds(&mut self, key: Key, ends: impl Fn(&Held) -> bool) {
        let ending = self.claims.holds_of(key).filter(|(_, held)| ends(held));
        for agent in Vec::from_iter(ending.map(|(agent, _)| agent)) {
            self.end_hold(key, agent);
        }
        self.time_holds(key, self.allocation.now());
    }

    /// Ends all holds and vacancies on an agent. Their claims are planned again.
    pub(in super::super) fn end_holds_on(&mut self, agent: AgentIndex) {
        self.end_vacancies_on(agent, &|_| true);
        for key in Vec::from_iter(self.claims.holds_on(agent).map(|(key, _)| key)) {
            self.end_hold(key, agent);
            self.claims.standing_mut(key).answer = Answer::NotAsked;
        }
    }

    /// Releases what is held of a resource whose limit the claim's role exceeds.
    pub(in super::super) fn release_beyond_limits(&mut self) {
        let beyond = self.allocation.allocator().beyond_limits();
        for role in Vec::from_iter(beyond.map(|(role, _)| role.clone())) {
            self.end_vacancies(|vacancy| role.covers(&vacancy.role));
        }
        let allocator = self.allocation.allocator();
        let mut releasing = Vec::new();
        for (role, limits) in allocator.beyond_limits() {
            let consumed = allocator.consumed(role);
            for (agent, key, held) in self.claims.holds() {
                let amounts = held.resources.quantities();
                let mut limits = limits.iter();
                let adds_to_it = limits.any(|(name, limit)| {
                    consumed.milli(name) > limit.milli() && amounts.milli(name) > 0
                });
                if adds_to_it && role.covers(&self.claims[key].claim.role) {
                    releasing.push((key, agent));
                }
            }
        }
        for (key, agent) in releasing {
            self.release_held(key, agent);
        }
    }
}
