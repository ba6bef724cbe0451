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
use super::quotas::{Bound, Quotas, UNBOUND};
use super::records::Records;
use super::{Allocator, AllocatorError};
use crate::ids::AgentId;
use crate::model::{Limits, Quota};
use crate::resources::{Quantities, Resource, Role};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

impl Allocator {
    /// Sets the quotas of roles. A default [`Quota`] removes a role's quota. What is held already
    /// stays allocated, even beyond the limits. All sums are computed from scratch, so pass several
    /// changes in one call.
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
        let mut quotas: BTreeMap<Role, Quota> = BTreeMap::new();
        for bound in core::mem::take(&mut self.quota.bounds) {
            quotas.insert(bound.role, bound.quota);
        }
        for (role, quota) in changes {
            if quota.is_default() {
                quotas.remove(role);
            } else {
                quotas.insert(role.clone(), quota.clone());
            }
        }
        let breach = core::mem::take(&mut self.quota.breach);
        self.quota = Quotas::default();
        self.quota.breach = breach;
        for (at, (role, quota)) in quotas.into_iter().enumerate() {
            self.quota.by_role.insert(role.clone(), at as u32);
            self.quota.bounds.push(Bound {
                role,
                quota,
                clients: Bits::new(),
                consumed: Quantities::ZERO,
                unmet: Quantities::ZERO,
            });
        }
        self.rebuild_quota();
        Ok(())
    }

    /// Recomputes the sums of free and consumed resources from scratch, after the quotas have
    /// changed.
    fn rebuild_quota(&mut self) {
        let clients: Vec<(u32, Role)> = self
            .clients
            .iter()
            .map(|(client, entry)| (client, entry.role.clone()))
            .collect();
        for (client, role) in clients {
            self.clients.at_mut(client).bound = self.quota.note_client(client, &role);
        }
        let slots: Vec<u32> = self.agents.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.agents.at_mut(slot).ledger.counted = None;
            self.recount(slot);
        }
        self.refresh_quota();
        // Consider all agents again under the new quotas.
        self.dirty.copy_from(&self.available);
        self.urgent = true;
    }

    /// Recounts the free resources of the agent in `slot`, and updates the cluster-wide sums that
    /// quota checks use. Call this after the agent's free resources have changed.
    pub(super) fn recount(&mut self, slot: u32) {
        if !self.quota.is_on() {
            return;
        }
        let agent = self.agents.at_mut(slot);
        let new = Counted::of(&agent.free, agent.active);
        let old = agent.ledger.counted.replace(Box::new(new.clone()));
        self.quota.swap(old.as_deref(), Some(&new));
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
        for bound in 0..self.quota.bounds.len() {
            self.refresh_bound(bound as u32);
        }
    }

    /// Recomputes the consumption and the unmet guarantees of the role whose quota entry has the
    /// index `bound`. Does nothing for `UNBOUND`.
    pub(super) fn refresh_bound(&mut self, bound: u32) {
        if bound == UNBOUND {
            return;
        }
        let consumed = self.consumed_by(&self.quota.bounds[bound as usize].role);
        self.quota.update_bound(bound as usize, consumed);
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

    /// Roles whose consumption exceeds their limits, with these limits.
    pub fn beyond_limits(&self) -> impl Iterator<Item = (&Role, &Limits)> {
        let bounds = self.quota.bounds.iter();
        let limited = bounds.filter(|bound| !bound.quota.limits.is_empty());
        let beyond = limited.filter(|bound| {
            let consumed = self.consumed_by(&bound.role);
            !bound.quota.limits.contains(&consumed)
        });
        beyond.map(|bound| (&bound.role, &bound.quota.limits))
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
