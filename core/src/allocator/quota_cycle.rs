//! One allocation cycle while some role has a quota.
//!
//! In the first stage, agents are allocated only to roles with unmet guarantees to which the agent
//! can contribute; in the second stage to all roles. In both stages, no role receives more than its
//! limits. Resources that other roles' guarantees still need are given to a role only up to its own
//! guarantee. Offers are cut to fit. Reserved resources, ranges and sets are never cut.

use super::allowance::{Allowance, Stage};
use super::bits::Bits;
use super::counted::{add_item, is_bounded};
use super::cycle::KINDS;
use super::quotas::UNBOUND;
use super::terms::{Failed, Terms};
use super::{Allocation, Allocator};
use crate::resources::{DiskSourceKind, Quantities, Resource, Resources, Role, Scalar, Value};
use crate::rng::mix;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

/// An offer that has been cut to fit the quotas.
pub(super) struct Fitting {
    pub(super) resources: Resources,
    /// The part of `resources` that counts towards limits and the headroom.
    bounded: Quantities,
}

/// Maps each pair of agent slot and client to the index of its allocation in the current cycle's
/// result.
type AllocationIndex = BTreeMap<(u32, u32), usize>;

impl Allocator {
    /// Does the work of [`Allocator::allocate`] while some role has a quota.
    pub(super) fn allocate_within_quota(&mut self, seed: u64, out: &mut Vec<Allocation>) {
        self.refresh_quota();
        if self.quota.moved && self.quota.has_grown() {
            let mut again = core::mem::take(&mut self.quota.held_back);
            again.retain_all(&self.available);
            self.dirty.add_all(&again);
            self.quota.held_back = again;
        }
        let everyone = !self.woken.is_empty();
        let slots = if everyone {
            &self.available
        } else {
            &self.dirty
        };
        let slots: Vec<u32> = slots.iter().collect();
        let mut places = AllocationIndex::new();
        if !self.quota.lacking.is_empty() {
            for slot in self.ordered(seed, &slots) {
                self.serve_within_quota(slot, Stage::Guarantees, &mut places, out);
            }
        }
        // Use a new random order for the second stage, because the first stage has already
        // allocated from the agents at the front of its order.
        for slot in self.ordered(mix(seed), &slots) {
            self.serve_within_quota(slot, Stage::Everyone, &mut places, out);
        }
        self.quota.settle();
    }

    /// The order of agents in a stage: random, or by a placement policy and what agents have free
    /// now.
    fn ordered(&mut self, seed: u64, slots: &[u32]) -> Vec<u32> {
        if self.options.agent_order.is_random() {
            return shuffled(seed, slots);
        }
        self.in_order(slots)
    }

    /// Allocates the free resources of one agent in one stage. Several clients may each receive a
    /// part of them.
    fn serve_within_quota(
        &mut self,
        slot: u32,
        stage: Stage,
        places: &mut AllocationIndex,
        out: &mut Vec<Allocation>,
    ) {
        let mut eligible = core::mem::take(&mut self.eligible);
        let mut held_back = false;
        // Compute an upper bound for the number of allocations on this agent. For each kind of
        // resources, every allocation uses up one of the agent's resources, one amount of a quota,
        // or one reservation, so there can only be this many.
        let agent = self.agents.at(slot);
        let kinds = if agent.traits.items { KINDS } else { 1 };
        let rounds = 2 + agent.free.len() * (1 + self.quota.bounds.len()) * kinds;
        for _ in 0..rounds {
            if !self.available.has(slot) {
                break;
            }
            self.collect_eligible(slot, &mut eligible);
            let woken = self.dirty.has(slot) || eligible.meets(&self.woken);
            if !woken {
                // Neither the agent nor any client that can use it has changed. Keep the agent's
                // `held_back` mark from the last cycle.
                held_back |= self.quota.held_back.has(slot);
                break;
            }
            if stage == Stage::Guarantees {
                eligible.retain_all(&self.quota.lacking);
            }
            let fit = self.first_that_fits(slot, stage, &mut eligible, &mut held_back);
            let Some((client, fitting)) = fit else {
                break;
            };
            self.give_part(slot, client, fitting, places, out);
        }
        self.eligible = eligible;
        if stage == Stage::Everyone {
            let held_back = held_back && self.available.has(slot);
            self.quota.held_back.put(slot, held_back);
        }
    }

    /// Finds the client with the smallest share that accepts the part of the agent which the quotas
    /// allow for it.
    fn first_that_fits(
        &self,
        slot: u32,
        stage: Stage,
        eligible: &mut Bits,
        held_back: &mut bool,
    ) -> Option<(u32, Fitting)> {
        let agent = self.agents.at(slot);
        let conditional = !self.conditional.clients.is_empty();
        let plain = agent.reserved.is_empty() && !agent.traits.items && !conditional;
        let surplus = self.quota.surplus();
        if agent.reserved.is_empty() && !agent.traits.items {
            *held_back |= self.remove_exhausted(slot, stage, &surplus, eligible);
        }
        let candidates = eligible.count();
        for _ in 0..candidates {
            let client = self.tree.first_of(eligible)?;
            let bound = self.clients.at(client).bound;
            let terms = self.terms(slot, client);
            let quota = &self.quota;
            let allowance = quota.allowance(terms.free, bound, stage, &surplus, terms.waived);
            *held_back |= allowance.as_ref().is_none_or(|allowance| allowance.cut);
            let fitting = allowance.map(|allowance| self.fit(&terms, &allowance));
            let checked = fitting.as_ref().map(|fitting| {
                let offer = &fitting.resources;
                self.check_content(&terms, offer, |_| true)
            });
            match checked {
                Some(Ok(())) => return Some((client, fitting?)),
                Some(Err(Failed::Filter)) => {
                    eligible.unset(client);
                }
                // All other clients under the same quota would get the same result: skip them.
                _ if plain && bound == UNBOUND => eligible.retain_all(&self.quota.bound_clients),
                _ if plain => eligible.remove_all(&self.quota.bounds[bound as usize].clients),
                _ => {
                    eligible.unset(client);
                }
            }
        }
        None
    }

    /// Removes the clients whom the quotas allow less than the cluster-wide minimum of an agent
    /// with only ordinary resources. Returns whether there were any. Trying them one at a time
    /// would take quadratic time in the number of roles.
    fn remove_exhausted(
        &self,
        slot: u32,
        stage: Stage,
        surplus: &Quantities,
        eligible: &mut Bits,
    ) -> bool {
        let free = &self.agents.at(slot).free_quantities;
        let mut blocked = eligible.clone();
        // These may have a smaller minimum of their own.
        blocked.remove_all(&self.conditional.clients);
        let minimums = self.options.min_allocatable.iter();
        for (least, exhausted) in minimums.zip(&self.quota.exhausted) {
            if free.contains(least) && (stage == Stage::Guarantees || surplus.contains(least)) {
                blocked.retain_all(exhausted);
            }
        }
        eligible.remove_all(&blocked);
        !blocked.is_empty()
    }

    /// The part of an agent's free resources that a client may receive, reduced to what the quotas
    /// allow (`allowance`).
    pub(super) fn fit(&self, terms: &Terms<'_>, allowance: &Allowance) -> Fitting {
        let free = terms.free;
        let role = terms.role;
        let mut bounded = Quantities::ZERO;
        if self.agents.at(terms.slot).traits.items {
            let taken = free.filter(|item| terms.accepts.includes(&item.kind));
            let resources = cut(&taken, role, &allowance.amounts, &mut bounded);
            return Fitting { resources, bounded };
        }
        if !allowance.cut {
            let resources = free.allocatable_to(role);
            bounded.clone_from(&allowance.amounts);
            return Fitting { resources, bounded };
        }
        let resources = cut(free, role, &allowance.amounts, &mut bounded);
        Fitting { resources, bounded }
    }

    /// Allocates a part of an agent to a client. All parts that a client receives from one agent in
    /// a cycle form one allocation.
    fn give_part(
        &mut self,
        slot: u32,
        client: u32,
        fitting: Fitting,
        places: &mut AllocationIndex,
        out: &mut Vec<Allocation>,
    ) {
        let Fitting {
            mut resources,
            bounded,
        } = fitting;
        if places.contains_key(&(slot, client)) {
            // Leave out the shared volumes: the client already received them with its first
            // allocation on this agent in this cycle.
            resources = resources.exclusive();
        }
        let quantities = resources.exclusive().quantities();
        let generation = self.clients.generation(client);
        let entry = self.clients.at(client);
        let leaf = entry.node;
        let bound = entry.bound;
        self.borrowed.add(client, &entry.role, slot, &resources);
        let agent = self.agents.at_mut(slot);
        agent
            .take(&resources)
            .expect("the offer is a subset of the free resources");
        agent.hold(client, generation, &quantities);
        if !self.is_of_use(&self.agents.at(slot).free_quantities) {
            self.available.unset(slot);
        }
        match places.get(&(slot, client)) {
            Some(place) => {
                let before = &mut out[*place].resources;
                let both = before.checked_add(&resources);
                *before = both.expect("both are parts of one agent");
            }
            None => {
                places.insert((slot, client), out.len());
                out.push(Allocation {
                    framework: entry.framework,
                    role: entry.role.clone(),
                    agent: self.agents.index(slot),
                    resources,
                });
            }
        }
        self.tree.hand_over(leaf, &quantities);
        let unmet = self
            .quota
            .bounds
            .get(bound as usize)
            .map(|bound| bound.unmet.clone())
            .unwrap_or_default();
        self.recount(slot);
        self.refresh_bound(bound);
        self.check_grant(bound, &bounded, &unmet);
    }

    /// Checks after an allocation that it was within the quotas, by comparing the current sums.
    /// Violations are recorded for the invariants.
    fn check_grant(&mut self, bound: u32, granted: &Quantities, unmet: &Quantities) {
        for (name, granted) in granted.iter() {
            if let Some(bound) = self.quota.bounds.get(bound as usize)
                && let Some(limit) = bound.quota.limits.milli(name)
                && bound.consumed.milli(name) > limit
            {
                let consumed = bound.consumed.milli(name);
                let what = format!("{consumed} of {name} in {}, limit {limit}", bound.role);
                self.quota.breach.limit = Some(what);
            }
            let free = &self.quota.free;
            let required = &self.quota.required;
            if granted > unmet.milli(name) && free.milli(name) < required.milli(name) {
                let free = free.milli(name);
                let required = required.milli(name);
                let what = format!("{free} of {name} is left for guarantees of {required}");
                self.quota.breach.guarantee = Some(what);
            }
        }
    }
}

/// The random order of a stage. An agent's random number depends only on the seed and its slot, so
/// skipping other agents does not change the order.
fn shuffled(seed: u64, slots: &[u32]) -> Vec<u32> {
    let mut order: Vec<u32> = slots.to_vec();
    order.sort_by_key(|slot| super::cycle::key(seed, *slot));
    order
}

/// Returns the part of `free` that may be allocated to `role` without exceeding `amounts`. Also
/// adds to `bounded` those amounts of the result that count towards quotas.
pub(super) fn cut(
    free: &Resources,
    role: &Role,
    amounts: &Quantities,
    bounded: &mut Quantities,
) -> Resources {
    let parts = free.iter().filter_map(|item| {
        if !is_bounded(item) {
            return item.kind.is_allocatable_to(role).then(|| item.clone());
        }
        let left = amounts.milli(&item.kind.name) - bounded.milli(&item.kind.name);
        let part = shrunk(item, left)?;
        add_item(bounded, &part);
        Some(part)
    });
    Resources::new(parts).expect("subsets of valid resources can be added")
}

/// Reduces the scalar resource `item` to at most `left` thousandths. Returns `None` if that is not
/// possible: the resource is not a scalar, or it would have to be divided and cannot be, like mount
/// and block disks.
fn shrunk(item: &Resource, left: i64) -> Option<Resource> {
    let Value::Scalar(scalar) = item.value else {
        return None;
    };
    if scalar.milli() <= left {
        return Some(item.clone());
    }
    let source = item
        .kind
        .disk
        .as_ref()
        .and_then(|disk| disk.source.as_ref());
    let kind = source.map(|source| source.kind);
    let whole = matches!(kind, Some(DiskSourceKind::Mount | DiskSourceKind::Block));
    if left <= 0 || whole {
        return None;
    }
    let mut part = item.clone();
    part.value = Value::Scalar(Scalar::from_milli(left).ok()?);
    Some(part)
}
