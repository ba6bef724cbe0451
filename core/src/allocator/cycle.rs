//! Runs one allocation cycle, which decides which frameworks are offered the agents' free
//! resources.

use super::bits::Bits;
use super::hierarchical::{Candidate, Choice};
use super::terms::sum;
use super::{Allocation, Allocator};
use crate::resources::Quantities;
use crate::rng::mix;
use crate::time::Time;
use alloc::vec::Vec;

/// The number of low bits in a sort key that hold an agent's slot or index. The remaining high bits
/// are random.
const SLOT_BITS: u32 = 24;

/// The number of combinations of properties that a framework may reject in a resource: revocable or
/// not, shared or not, with a refined reservation or not.
pub(super) const KINDS: usize = 8;

const _: () = assert!(super::AGENTS_MAX <= 1 << SLOT_BITS);

impl Allocator {
    /// When the next cycle is due, or `None` while there is nothing to do. Normally cycles are at
    /// least one allocation interval apart. After a change such as a new agent or framework, the
    /// returned time has already passed, so that the next cycle runs at once.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let Some(last) = self.last_cycle else {
            return (self.urgent || !self.dirty.is_empty()).then_some(Time::ZERO);
        };
        if self.urgent {
            return Some(last);
        }
        let next = last + self.options.allocation_interval;
        let held_back = self.quota.moved && !self.quota.held_back.is_empty();
        let idle = self.dirty.is_empty() && self.late.is_empty() && self.woken.is_empty();
        if held_back || !idle {
            return Some(next);
        }
        self.expiries.first().map(|(expires, _)| next.max(*expires))
    }

    /// Runs one cycle. Appends to `out` an allocation for all free resources that some client may
    /// have and accepts, at most one per agent, framework and role. With a placement policy, `out`
    /// follows the order of agents; with a random order, the order of `out` has no meaning.
    pub fn allocate(&mut self, now: Time, out: &mut Vec<Allocation>) {
        self.expire(now);
        self.tree.refresh();
        // Generate exactly one random number per cycle, so that later random numbers do not depend
        // on how much there was to allocate.
        let seed = self.rng.next_u64();
        if self.quota.is_on() {
            self.allocate_within_quota(seed, out);
        } else {
            self.allocate_freely(seed, out);
        }
        self.dirty.clear();
        self.woken.clear();
        self.cycle += 1;
        self.last_cycle = Some(now);
        self.urgent = false;
        assert!(self.tree.is_sorted(), "a cycle leaves no work");
    }

    /// Runs an allocation cycle for the case that no role has a quota.
    fn allocate_freely(&mut self, seed: u64, out: &mut Vec<Allocation>) {
        let mut candidates = core::mem::take(&mut self.candidates);
        self.gather(&mut candidates);
        if self.options.agent_order.is_random() {
            self.decide(seed, &mut candidates, out);
            for candidate in &candidates {
                self.deliver(candidate, out);
            }
        } else {
            self.serve_in_order(&candidates, out);
        }
        candidates.clear();
        self.candidates = candidates;
    }

    /// Removes expired filters.
    fn expire(&mut self, now: Time) {
        let mut slots = core::mem::take(&mut self.late);
        while let Some((expires, slot)) = self.expiries.first().copied() {
            if expires > now {
                break;
            }
            self.expiries.pop_first();
            slots.push(slot);
        }
        slots.sort_unstable();
        slots.dedup();
        for slot in slots {
            if self.agents.find(slot).is_none() {
                continue;
            }
            let mut ended = Bits::new();
            let filters = &mut self.agents.at_mut(slot).filters;
            if filters.expire(now, self.cycle, &mut ended) {
                self.late.push(slot);
            }
            for client in ended.iter().filter(|client| !filters.has(*client)) {
                self.clients.at_mut(client).filtered.unset(slot);
            }
            if !ended.is_empty() && self.available.has(slot) {
                self.dirty.set(slot);
            }
        }
    }

    /// Collects the agents whose resources this cycle may allocate. This pass visits them in memory
    /// order, which is fast, and copies the data that is needed. The allocation decisions then
    /// visit them in random order, and read only the copies.
    fn gather(&mut self, candidates: &mut Vec<Candidate>) {
        let everyone = !self.woken.is_empty();
        let slots = if everyone {
            &self.available
        } else {
            &self.dirty
        };
        for slot in slots.iter() {
            let agent = self.agents.at(slot);
            let columns = agent.free_quantities.columns();
            let plain = agent.reserved.is_empty() && agent.traits.is_none();
            let conditional = !self.conditional.clients.is_empty();
            let simple = plain && agent.filters.groups.is_empty() && !conditional;
            candidates.push(Candidate {
                slot,
                choice: match columns {
                    Some(columns) if simple => Choice::Simple {
                        columns,
                        client: None,
                    },
                    _ => Choice::Complex,
                },
            });
        }
    }

    /// Allocates agents in random order. An agent's random number depends only on the cycle's seed
    /// and its slot, so skipping other agents does not change the order.
    fn decide(&mut self, seed: u64, candidates: &mut [Candidate], out: &mut Vec<Allocation>) {
        let mut order = core::mem::take(&mut self.order);
        order.extend(candidates.iter().enumerate().map(|(at, candidate)| {
            (mix(seed ^ u64::from(candidate.slot)) << SLOT_BITS) | at as u64
        }));
        order.sort_unstable();
        for key in order.drain(..) {
            let at = (key & ((1 << SLOT_BITS) - 1)) as usize;
            let slot = candidates[at].slot;
            match &mut candidates[at].choice {
                Choice::Simple { columns, client } => {
                    *client = self.tree.first();
                    if let Some(client) = *client {
                        let leaf = self.clients.at(client).node;
                        self.tree
                            .hand_over(leaf, &Quantities::from_columns(*columns));
                    }
                }
                Choice::Complex => self.serve(slot, out),
            }
        }
        self.order = order;
    }

    /// Allocates agents in the order of a placement policy. Unlike in [`Allocator::decide`], each
    /// allocation is carried out before the next one is decided.
    fn serve_in_order(&mut self, candidates: &[Candidate], out: &mut Vec<Allocation>) {
        let mut ranked = core::mem::take(&mut self.ranked);
        for (at, candidate) in candidates.iter().enumerate() {
            ranked.push((self.place(candidate.slot), candidate.slot, at as u32));
        }
        ranked.sort_unstable();
        for (_, slot, at) in ranked.drain(..) {
            match &candidates[at as usize].choice {
                Choice::Simple { columns, .. } => {
                    let Some(client) = self.tree.first() else {
                        continue;
                    };
                    let quantities = self.give(slot, client, out);
                    assert_eq!(
                        quantities.dense(),
                        columns,
                        "nothing else allocates from this agent during the cycle"
                    );
                    let leaf = self.clients.at(client).node;
                    self.tree.hand_over(leaf, &quantities);
                }
                Choice::Complex => self.serve(slot, out),
            }
        }
        self.ranked = ranked;
    }

    /// Allocates the free resources of one agent with reservations or filters. Several clients may
    /// each receive a part of them.
    fn serve(&mut self, slot: u32, out: &mut Vec<Allocation>) {
        // Limit the iterations to the number of parts that the agent's resources can have. Each
        // allocation takes a whole part: either everything that is reserved for one role, or
        // everything of one kind that only certain frameworks accept (revocable, shared or
        // refined).
        let agent = self.agents.at(slot);
        let kinds = if agent.traits.items { KINDS } else { 1 };
        let parts = (agent.reserved.len() + 1) * kinds;
        for _ in 0..parts {
            let Some(client) = self.choose(slot) else {
                return;
            };
            let quantities = self.give(slot, client, out);
            self.tree
                .hand_over(self.clients.at(client).node, &quantities);
        }
    }

    /// Carries out the decision for a [`Choice::Simple`] candidate.
    fn deliver(&mut self, candidate: &Candidate, out: &mut Vec<Allocation>) {
        let Choice::Simple { columns, client } = &candidate.choice else {
            return;
        };
        if let Some(client) = client {
            let quantities = self.give(candidate.slot, *client, out);
            assert_eq!(
                quantities.dense(),
                columns,
                "nothing changed since it was decided"
            );
        }
    }

    /// Allocates to a client those free resources of an agent that the client may use and is
    /// willing to accept. Returns the allocated amounts.
    fn give(&mut self, slot: u32, client: u32, out: &mut Vec<Allocation>) -> Quantities {
        assert!(
            self.active.has(client),
            "only active clients receive offers"
        );
        let entry = self.clients.at(client);
        let accepts = self.frameworks.at(entry.framework.slot()).accepts;
        let agent = self.agents.at_mut(slot);
        let may_borrow = agent.traits.items;
        let (resources, quantities) = agent.take_for(&entry.role, accepts);
        assert!(!resources.is_empty(), "checked when the client was chosen");
        agent.hold(client, self.clients.generation(client), &quantities);
        if agent.free.is_empty() || !self.is_of_use(&self.agents.at(slot).free_quantities) {
            self.available.unset(slot);
        }
        // Reading the list of resources usually misses the CPU cache, and few agents need it.
        if may_borrow {
            self.borrowed.add(client, &entry.role, slot, &resources);
        }
        out.push(Allocation {
            framework: entry.framework,
            role: entry.role.clone(),
            agent: self.agents.index(slot),
            resources,
        });
        quantities
    }

    /// The client that is offered an agent's free resources next, if any is eligible.
    fn choose(&mut self, slot: u32) -> Option<u32> {
        if !self.available.has(slot) {
            return None;
        }
        let mut eligible = core::mem::take(&mut self.eligible);
        self.collect_eligible(slot, &mut eligible);
        // If the agent has not changed since the last cycle (it is not `dirty`), no client accepted
        // its remaining resources then. So skip it, unless a client that has changed since (one in
        // `woken`) is eligible now.
        let skip = !self.dirty.has(slot) && !self.woken.is_empty() && !eligible.meets(&self.woken);
        let chosen = if skip {
            None
        } else {
            self.tree.first_of(&eligible)
        };
        self.eligible = eligible;
        chosen
    }

    /// Fills `eligible` with the clients that may be offered some of the free resources of the
    /// agent in `slot`, and that accept such an offer.
    pub(super) fn collect_eligible(&mut self, slot: u32, eligible: &mut Bits) {
        eligible.clear();
        if self.agents.at(slot).traits.items {
            // The content of the offer depends on the client, so check each client individually.
            for client in self.active.iter() {
                eligible.put(client, self.is_eligible(slot, client));
            }
            return;
        }
        let unreserved = self.unreserved(slot);
        let is_enough = self.is_allocatable(&unreserved);
        let agent = self.agents.at_mut(slot);
        if is_enough {
            eligible.copy_from(&self.active);
            agent
                .filters
                .remove_blocked(eligible, &agent.free, agent.version);
        }
        // Check two kinds of clients individually: those that may use the agent's reserved
        // resources, because they are offered more than others, and those with their own conditions
        // for offers.
        let mut special = Bits::new();
        for reserved in &self.agents.at(slot).reserved {
            special.add_all(self.reservations.clients(*reserved));
        }
        special.add_all(&self.conditional.clients);
        special.retain_all(&self.active);
        for client in special.iter() {
            eligible.put(client, self.is_eligible(slot, client));
        }
        self.retain_takers(slot, eligible);
    }

    /// Removes from `clients` those that accept no resources of this agent.
    fn retain_takers(&self, slot: u32, clients: &mut Bits) {
        let traits = self.agents.at(slot).traits;
        if traits.gpus {
            clients.retain_all(&self.accepting.gpus);
        }
        if traits.remote {
            clients.retain_all(&self.accepting.remote);
        }
    }

    fn unreserved(&self, slot: u32) -> Quantities {
        let agent = self.agents.at(slot);
        if agent.reserved.is_empty() {
            return agent.free_quantities.clone();
        }
        sum(agent
            .free
            .iter()
            .filter(|item| item.kind.reservations.is_empty()))
    }
}

/// The sort key of an agent in the random order of a cycle.
pub(super) fn key(seed: u64, slot: u32) -> u64 {
    (mix(seed ^ u64::from(slot)) << SLOT_BITS) | u64::from(slot)
}
