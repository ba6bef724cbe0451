//! Quotas: the resource guarantees and limits of roles.
//!
//! A quota is set on a top-level role and also applies to all roles below it. A role's consumption
//! is what it and its descendants hold, offered or in use, plus what is reserved for them,
//! allocated or not. Resources that are missing from guarantees are kept free; they are the
//! *headroom*. Only free, unreserved and non-revocable scalars of active agents count towards it.
//! (Mesos also counts those of deactivated agents, and applies quotas only to the frameworks of the
//! top-level role itself.)
//!
//! While no role has a quota, none of these sums are maintained, so they cost nothing.

use super::agent::Agent;
use super::bits::Bits;
use super::counted::{Counted, add_item};
use super::quotas::{Quotas, UNBOUND};
use super::records::Records;
use super::{Allocator, AllocatorError};
use crate::ids::AgentId;
use crate::model::{Limits, Quota};
use crate::resources::{Quantities, Resource, Role};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

impl Allocator {
    /// Sets the quotas of roles. A default [`Quota`] removes a role's quota. What is held already
    /// stays allocated, even beyond the limits.
    ///
    /// # Errors
    /// When a role is not a top-level role, or its guarantees exceed its limits. Nothing is changed
    /// then.
    pub fn set_quotas(&mut self, changes: &[(Role, Quota)]) -> Result<(), AllocatorError> {
        let wrong = |(role, quota): &&(Role, Quota)| {
            role.parent().is_some() || !quota.limits.contains(&quota.guarantees)
        };
        if let Some((role, _)) = changes.iter().find(wrong) {
            return Err(AllocatorError::Quota(role.clone()));
        }
        let was_on = self.quota.is_on();
        let minimums = self.options.min_allocatable.len();
        self.quota.exhausted.resize(minimums, Bits::new());
        for (role, quota) in changes {
            if quota.is_default() {
                self.remove_bound(role);
            } else if self.quota.put(role, quota) {
                for client in self.tree.clients_under(role) {
                    self.clients.at_mut(client).bound = self.quota.note_client(client, role);
                }
            }
        }
        if self.quota.is_on() != was_on {
            self.recount_all();
        }
        self.refresh_quota();
        // Consider all agents again under the new quotas.
        self.quota.held_back.clear();
        self.dirty.copy_from(&self.available);
        self.urgent = true;
        Ok(())
    }

    fn remove_bound(&mut self, role: &Role) {
        let Some(at) = self.quota.by_role.get(role).copied() else {
            return;
        };
        for client in self.quota.remove(at).clients.iter() {
            self.clients.at_mut(client).bound = UNBOUND;
        }
        if let Some(moved) = self.quota.bounds.get(at as usize) {
            for client in moved.clients.iter() {
                self.clients.at_mut(client).bound = at;
            }
        }
    }

    /// Computes the sums of free resources for the first quota, or clears them after the last one.
    fn recount_all(&mut self) {
        self.quota.free = Quantities::ZERO;
        self.quota.reserved.clear();
        let slots: Vec<u32> = self.agents.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.agents.at_mut(slot).ledger.counted = None;
            self.recount(slot);
        }
    }

    /// Recounts the free resources of the agent in `slot`, and updates the cluster-wide sums that
    /// quota checks use. Call this after the agent's free resources have changed.
    pub(super) fn recount(&mut self, slot: u32) {
        if !self.quota.is_on() {
            return;
        }
        let agent = self.agents.at_mut(slot);
        let new = Counted::of(&agent.free, agent.active);
        self.quota.swap(agent.ledger.counted.as_deref(), Some(&new));
        **agent.ledger.counted.get_or_insert_default() = new;
        self.quota.moved = true;
    }

    /// Subtracts the resources of a removed agent from the cluster-wide sums that are used to
    /// enforce quotas.
    pub(super) fn uncount(&mut self, slot: u32, counted: Option<&Counted>) {
        self.quota.swap(counted, None);
        self.quota.held_back.unset(slot);
        self.quota.moved = true;
    }

    /// Updates consumption and unmet guarantees of every role with a quota.
    pub(super) fn refresh_quota(&mut self) {
        for bound in self.outdated_bounds().iter() {
            self.refresh_bound(bound);
        }
        self.quota.stale.clear();
        self.tree.recharged.clear();
    }

    /// The indices of the quotas whose roles' consumption may have changed since it was computed.
    pub(super) fn outdated_bounds(&self) -> Bits {
        let mut outdated = self.quota.stale.clone();
        for client in self.tree.recharged.iter() {
            if let Some(client) = self.clients.find(client)
                && client.bound != UNBOUND
            {
                outdated.set(client.bound);
            }
        }
        outdated
    }

    /// Recomputes the consumption and the unmet guarantees of the role whose quota entry has the
    /// index `bound`. Does nothing for `UNBOUND`.
    pub(super) fn refresh_bound(&mut self, bound: u32) {
        if bound == UNBOUND {
            return;
        }
        let entry = &self.quota.bounds[bound as usize];
        let consumed = self.consumed_by(&entry.role);
        let exhausted = self.minimums_beyond(&entry.quota.limits, &consumed);
        self.quota.set_exhausted(bound as usize, exhausted);
        self.quota.update_bound(bound as usize, consumed);
    }

    /// The indices of the cluster-wide minimums for offers that would exceed `limits`.
    fn minimums_beyond(&self, limits: &Limits, consumed: &Quantities) -> Bits {
        let exceeds = |(name, milli): (&str, i64)| {
            let limit = limits.milli(name);
            limit.is_some_and(|limit| limit - consumed.milli(name) < milli)
        };
        let mut beyond = Bits::new();
        for (least, minimum) in self.options.min_allocatable.iter().zip(0..) {
            beyond.put(minimum, least.iter().any(exceeds));
        }
        beyond
    }

    /// The consumption of a top-level role. Valid only while a role has a quota, since the sums are
    /// not maintained otherwise.
    pub(super) fn consumed_by(&self, role: &Role) -> Quantities {
        let mut consumed = self.held_without_revocable(role);
        if let Some(reserved) = self.quota.reserved.get(role) {
            consumed.add(reserved);
        }
        consumed
    }

    /// A role's consumption: what it and its descendants hold, offered or in use, plus what is free
    /// and reserved for them.
    #[must_use]
    pub fn consumed(&self, role: &Role) -> Quantities {
        if self.quota.is_on() && role.parent().is_none() {
            return self.consumed_by(role);
        }
        let mut consumed = self.held_without_revocable(role);
        for (_, agent) in self
            .agents
            .iter()
            .filter(|(_, agent)| !agent.reserved.is_empty())
        {
            let reserved = |item: &&Resource| {
                let owner = item.kind.reserved_role();
                owner.is_some_and(|owner| role.covers(owner))
            };
            for item in agent.free.iter().filter(reserved) {
                add_item(&mut consumed, item);
            }
        }
        consumed
    }

    pub(super) fn held_without_revocable(&self, role: &Role) -> Quantities {
        let held = self.tree.held_by(role).cloned().unwrap_or_default();
        held.saturating_sub(&self.borrowed.of(role))
    }

    /// The total resources of all agents.
    #[must_use]
    pub fn totals(&self) -> &Quantities {
        self.tree.totals.quantities()
    }

    /// The part of the unmet guarantees that the cluster's free resources cannot cover.
    #[must_use]
    pub fn headroom_lacking(&mut self) -> Quantities {
        self.refresh_quota();
        self.quota.required.saturating_sub(&self.quota.free)
    }

    /// Roles whose consumption exceeds their limits, with these limits, sorted by name.
    pub fn beyond_limits(&self) -> impl Iterator<Item = (&Role, &Limits)> {
        let mut beyond = BTreeMap::new();
        if !self.quota.is_on() {
            return beyond.into_iter();
        }
        let mut candidates = self.outdated_bounds();
        candidates.add_all(&self.quota.beyond);
        for at in candidates.iter() {
            let bound = &self.quota.bounds[at as usize];
            let limits = &bound.quota.limits;
            if !limits.is_empty() && !limits.contains(&self.consumed_by(&bound.role)) {
                beyond.insert(&bound.role, limits);
            }
        }
        beyond.into_iter()
    }

    /// Checks that what is stored for each quota equals a recount, unless it is marked as outdated.
    pub(super) fn bounds_are_current(&self) -> Result<(), String> {
        let quota = &self.quota;
        let outdated = self.outdated_bounds();
        let mut exhausted = alloc::vec![Bits::new(); quota.exhausted.len()];
        let mut lacking = Bits::new();
        for (bound, at) in quota.bounds.iter().zip(0..) {
            let limits = &bound.quota.limits;
            let is_current = outdated.has(at)
                || (bound.consumed == self.consumed_by(&bound.role)
                    && quota.beyond.has(at) != limits.contains(&bound.consumed)
                    && bound.exhausted == self.minimums_beyond(limits, &bound.consumed));
            if !is_current || quota.bound_of(&bound.role) != at {
                return Err(format!("the quota of {} has outdated sums", bound.role));
            }
            for minimum in bound.exhausted.iter() {
                exhausted[minimum as usize].add_all(&bound.clients);
            }
            if !bound.unmet.is_zero() {
                lacking.add_all(&bound.clients);
            }
        }
        if exhausted != quota.exhausted || lacking != quota.lacking {
            return Err(String::from("the sets of clients differ from their quotas"));
        }
        Ok(())
    }

    /// Whether any role has a quota.
    #[must_use]
    pub fn has_quota(&self) -> bool {
        self.quota.is_on()
    }
}

/// Recomputes the sums in [`Quotas`] from scratch. Returns the free unreserved resources, and the
/// free reserved resources by role.
pub(super) fn recounted(
    agents: &Records<AgentId, Agent>,
) -> (Quantities, BTreeMap<Role, Quantities>) {
    let mut sums = Quotas::default();
    for (_, agent) in agents.iter() {
        sums.swap(None, Some(&Counted::of(&agent.free, agent.active)));
    }
    (sums.free, sums.reserved)
}
