//! The quotas of roles, and the sums that decide what they allow.

use super::bits::Bits;
use super::counted::Counted;
use crate::model::Quota;
use crate::resources::{Quantities, Role};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The value that marks a client if no quota applies to its role.
pub(super) const UNBOUND: u32 = u32::MAX;

/// A role with a quota.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Bound {
    pub(super) role: Role,
    pub(super) quota: Quota,
    /// The allocator's clients (frameworks) in this role or in one of its sub-roles.
    pub(super) clients: Bits,
    /// The amount of resources that the role was consuming when this value was last computed.
    pub(super) consumed: Quantities,
    /// The part of the role's guarantees that was unmet when `consumed` was last computed.
    pub(super) unmet: Quantities,
    /// The indices of the cluster-wide minimums for offers that would have exceeded the limits when
    /// `consumed` was last computed.
    pub(super) exhausted: Bits,
    /// The role's consumption at the end of the last cycle.
    settled: Quantities,
}

/// The quotas of all roles, and the cluster-wide sums of resources that are needed to enforce them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Quotas {
    /// The quotas, in no particular order.
    pub(super) bounds: Vec<Bound>,
    pub(super) by_role: BTreeMap<Role, u32>,
    /// Indices in `bounds` whose `consumed` may be outdated, besides those of the clients that the
    /// tree lists as recharged.
    pub(super) stale: Bits,
    /// Indices in `bounds` whose `consumed` exceeds the limits.
    pub(super) beyond: Bits,
    /// Indices in `bounds` whose `consumed` may differ from their `settled`.
    unsettled: Bits,
    /// For each cluster-wide minimum for offers, the clients whose limits it would exceed.
    pub(super) exhausted: Vec<Bits>,
    /// All clients to which a quota applies.
    pub(super) bound_clients: Bits,
    /// The free unreserved scalars of active agents.
    pub(super) free: Quantities,
    /// The free reserved scalars of all agents, by top-level role.
    pub(super) reserved: BTreeMap<Role, Quantities>,
    /// The sum of the unmet guarantees of all roles.
    pub(super) required: Quantities,
    /// Clients of roles with unmet guarantees.
    pub(super) lacking: Bits,
    /// Agents with free resources that a client would accept, but that its quota or the guarantees
    /// of other roles did not allow.
    pub(super) held_back: Bits,
    /// The surplus (see [`Quotas::surplus`]) at the end of the last cycle.
    settled: Quantities,
    /// Whether the cluster's surplus, or any role's consumption, may have changed since the last
    /// allocation cycle.
    pub(super) moved: bool,
    /// Allocations that violated a quota. They would be a bug, which the invariants report.
    pub(super) breach: Breach,
}

/// Descriptions of the most recent allocations that violated a quota: one for limits, and one for
/// guarantees.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Breach {
    /// Describes the last allocation in which a role received more than its quota limit, if there
    /// was one.
    pub(super) limit: Option<String>,
    /// A role received resources that were needed for the unmet guarantees of other roles.
    pub(super) guarantee: Option<String>,
}

impl Quotas {
    /// Whether any role has a quota.
    pub(super) fn is_on(&self) -> bool {
        !self.bounds.is_empty()
    }

    /// The index in `bounds` of the quota that applies to a role, or [`UNBOUND`].
    pub(super) fn bound_of(&self, role: &Role) -> u32 {
        if self.by_role.is_empty() {
            return UNBOUND;
        }
        self.by_role.get(&role.top()).copied().unwrap_or(UNBOUND)
    }

    /// Sets the quota of a role. Returns whether the role had none; the caller must then pass its
    /// clients to [`Quotas::note_client`].
    pub(super) fn put(&mut self, role: &Role, quota: &Quota) -> bool {
        if let Some(at) = self.by_role.get(role) {
            self.bounds[*at as usize].quota = quota.clone();
            self.stale.set(*at);
            return false;
        }
        let at = self.bounds.len() as u32;
        self.by_role.insert(role.clone(), at);
        self.stale.set(at);
        self.bounds.push(Bound {
            role: role.clone(),
            quota: quota.clone(),
            clients: Bits::new(),
            consumed: Quantities::ZERO,
            unmet: Quantities::ZERO,
            exhausted: Bits::new(),
            settled: Quantities::ZERO,
        });
        true
    }

    /// Removes the quota with the index `at`. The last quota takes that index.
    pub(super) fn remove(&mut self, at: u32) -> Bound {
        let removed = self.bounds.swap_remove(at as usize);
        self.by_role.remove(&removed.role);
        self.required.sub(&removed.unmet);
        let sets = [&mut self.bound_clients, &mut self.lacking];
        for clients in sets.into_iter().chain(&mut self.exhausted) {
            clients.remove_all(&removed.clients);
        }
        let last = self.bounds.len() as u32;
        for indices in [&mut self.stale, &mut self.beyond, &mut self.unsettled] {
            indices.put(at, indices.has(last));
            indices.unset(last);
        }
        if let Some(moved) = self.bounds.get(at as usize) {
            self.by_role.insert(moved.role.clone(), at);
        }
        removed
    }

    /// Records a new client. Returns the index of the quota that applies to it, or [`UNBOUND`].
    pub(super) fn note_client(&mut self, client: u32, role: &Role) -> u32 {
        let bound = self.bound_of(role);
        if bound != UNBOUND {
            self.bounds[bound as usize].clients.set(client);
            self.bound_clients.set(client);
            if !self.bounds[bound as usize].unmet.is_zero() {
                self.lacking.set(client);
            }
            for minimum in self.bounds[bound as usize].exhausted.iter() {
                self.exhausted[minimum as usize].set(client);
            }
        }
        bound
    }

    /// Records that a client was removed.
    pub(super) fn forget_client(&mut self, client: u32, bound: u32) {
        if bound != UNBOUND {
            self.bounds[bound as usize].clients.unset(client);
            self.bound_clients.unset(client);
            self.lacking.unset(client);
            for clients in &mut self.exhausted {
                clients.unset(client);
            }
            self.stale.set(bound);
        }
    }

    /// Replaces [`Bound::exhausted`], and updates the sets of clients.
    pub(super) fn set_exhausted(&mut self, bound: usize, minimums: Bits) {
        let entry = &mut self.bounds[bound];
        for (clients, minimum) in self.exhausted.iter_mut().zip(0..) {
            match (entry.exhausted.has(minimum), minimums.has(minimum)) {
                (false, true) => clients.add_all(&entry.clients),
                (true, false) => clients.remove_all(&entry.clients),
                _ => {}
            }
        }
        entry.exhausted = minimums;
    }

    /// Updates the quota with the index `bound`: stores how much its role currently consumes, and
    /// recomputes how much of its guarantees is still unmet.
    pub(super) fn update_bound(&mut self, bound: usize, consumed: Quantities) {
        let entry = &mut self.bounds[bound];
        let unmet = entry.quota.guarantees.saturating_sub(&consumed);
        self.required.add(&unmet);
        self.required.sub(&entry.unmet);
        if entry.unmet.is_zero() && !unmet.is_zero() {
            self.lacking.add_all(&entry.clients);
        } else if unmet.is_zero() && !entry.unmet.is_zero() {
            self.lacking.remove_all(&entry.clients);
        }
        let is_within = entry.quota.limits.contains(&consumed);
        self.beyond.put(bound as u32, !is_within);
        self.unsettled.set(bound as u32);
        (entry.consumed, entry.unmet) = (consumed, unmet);
    }

    /// The free resources that remain after setting aside enough for all unmet guarantees.
    pub(super) fn surplus(&self) -> Quantities {
        self.free.saturating_sub(&self.required)
    }

    /// Updates the sums of free resources for one agent: subtracts its `old` contribution and adds
    /// the `new` one.
    pub(super) fn swap(&mut self, old: Option<&Counted>, new: Option<&Counted>) {
        for counted in old.into_iter().chain(new) {
            for (role, _) in &counted.reserved {
                if let Some(bound) = self.by_role.get(role) {
                    self.stale.set(*bound);
                }
            }
        }
        if let Some(new) = new {
            self.free.add(&new.unreserved);
            for (role, more) in &new.reserved {
                self.reserved.entry(role.clone()).or_default().add(more);
            }
        }
        if let Some(old) = old {
            self.free.sub(&old.unreserved);
            for (role, less) in &old.reserved {
                let sum = self
                    .reserved
                    .get_mut(role)
                    .expect("the agent's part was added earlier");
                sum.sub(less);
                if sum.is_zero() {
                    self.reserved.remove(role);
                }
            }
        }
    }

    /// Whether quotas allow more allocations than at the end of the last cycle.
    pub(super) fn has_grown(&self) -> bool {
        let mut changed = self.unsettled.iter().map(|at| &self.bounds[at as usize]);
        !self.settled.contains(&self.surplus())
            || changed.any(|bound| !bound.consumed.contains(&bound.settled))
    }

    /// Called at the end of a cycle. Stores the surplus and each role's consumption, so that
    /// [`Quotas::has_grown`] can compare them with later ones.
    pub(super) fn settle(&mut self) {
        for at in self.unsettled.iter() {
            let bound = &mut self.bounds[at as usize];
            bound.settled.clone_from(&bound.consumed);
        }
        self.unsettled.clear();
        self.settled = self.surplus();
        self.moved = false;
    }
}
