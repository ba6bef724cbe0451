//! The revocable resources that clients hold. They count towards shares, but not towards quotas.

use crate::resources::{Quantities, Resources, Role};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Borrowed {
    /// The amounts for each pair of a client and an agent's slot.
    by_holder: BTreeMap<(u32, u32), Quantities>,
    /// Their sums for the clients' roles.
    by_role: BTreeMap<Role, Quantities>,
}

/// The amounts of the revocable ones among `resources`, if there are any.
fn revocable(resources: &Resources) -> Option<Quantities> {
    if !resources.has_revocable() {
        return None;
    }
    Some(resources.filter(|item| item.kind.revocable).quantities())
}

impl Borrowed {
    /// What a role and its descendants have borrowed.
    pub(super) fn of(&self, role: &Role) -> Quantities {
        let mut sum = Quantities::ZERO;
        let later = self.by_role.range(role..);
        let alike = later.take_while(|(it, _)| it.as_str().starts_with(role.as_str()));
        for (_, amounts) in alike.filter(|(it, _)| role.covers(it)) {
            sum.add(amounts);
        }
        sum
    }

    pub(super) fn add(&mut self, client: u32, role: &Role, slot: u32, resources: &Resources) {
        if let Some(amounts) = revocable(resources) {
            let held = self.by_holder.entry((client, slot)).or_default();
            held.add(&amounts);
            self.by_role.entry(role.clone()).or_default().add(&amounts);
        }
    }

    pub(super) fn sub(&mut self, client: u32, role: &Role, slot: u32, resources: &Resources) {
        let Some(amounts) = revocable(resources) else {
            return;
        };
        let left = self.forget(client, role, slot).saturating_sub(&amounts);
        if !left.is_zero() {
            self.by_role.entry(role.clone()).or_default().add(&left);
            self.by_holder.insert((client, slot), left);
        }
    }

    /// Removes and returns what a client has borrowed on one agent.
    pub(super) fn forget(&mut self, client: u32, role: &Role, slot: u32) -> Quantities {
        let held = self.by_holder.remove(&(client, slot)).unwrap_or_default();
        if let Some(sum) = self.by_role.get_mut(role) {
            sum.sub(&held);
            if sum.is_zero() {
                self.by_role.remove(role);
            }
        }
        held
    }

    pub(super) fn forget_client(&mut self, client: u32, role: &Role) {
        let held = self.by_holder.range((client, 0)..=(client, u32::MAX));
        let slots: Vec<u32> = held.map(|((_, slot), _)| *slot).collect();
        for slot in slots {
            self.forget(client, role, slot);
        }
    }
}
