//! Frameworks, and the roles to which they subscribe.

use super::FrameworkIndex;
use super::accepts::Accepts;
use super::bits::Bits;
use super::slots::Slots;
use super::tree::Tree;
use crate::ids::FrameworkId;
use crate::resources::{Quantities, Role};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The allocator's record of a framework.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Framework {
    pub(super) id: FrameworkId,
    pub(super) active: bool,
    pub(super) accepts: Accepts,
    /// The framework's clients, by role.
    pub(super) clients: BTreeMap<Role, u32>,
}

impl Framework {
    pub(super) fn client(&self, role: &Role) -> Option<u32> {
        self.clients.get(role).copied()
    }
}

/// One framework in one role. Resources are allocated to clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Client {
    pub(super) framework: FrameworkIndex,
    pub(super) role: Role,
    /// The client's leaf in the role tree.
    pub(super) node: u32,
    /// Whether the framework is subscribed to this role. If not, the client exists only because it
    /// still holds resources.
    pub(super) subscribed: bool,
    pub(super) suppressed: bool,
    /// Index of the quota that applies to the client in `Quotas::bounds`, or `UNBOUND`.
    pub(super) bound: u32,
    /// The slots of all agents on which the client has offer filters. May also contain agents on
    /// which the filters have already expired.
    pub(super) filtered: Bits,
    pub(super) conditions: Conditions,
}

/// The conditions that one client sets for its offers: minimum amounts, and agents to exclude.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Conditions {
    /// An offer must contain at least one of these; if the list is empty, any offer that is not
    /// empty will do. `None` applies [`Options::min_allocatable`](super::Options::min_allocatable).
    pub(super) least: Option<Box<[Quantities]>>,
    /// Slots of agents that are not offered to the client.
    pub(super) excluded: Bits,
}

/// The clients that have set conditions for their offers, such as minimum amounts or excluded
/// agents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Conditional {
    pub(super) clients: Bits,
    /// The smallest of the minimum offer sizes that these clients have set. An agent with fewer
    /// free resources than the cluster-wide minimum may still be offered to such a client.
    pub(super) minimums: Vec<Quantities>,
}

impl Client {
    /// Whether the client has excluded the agent in this slot, so that the agent's resources are
    /// not offered to it.
    pub(super) fn wants_nothing_of(&self, slot: u32) -> bool {
        self.conditions.excluded.has(slot)
    }
}

/// For each role with reservations on some agent: the clients that may use them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Reservations {
    entries: Slots<Reserved>,
    by_role: BTreeMap<Role, u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Reserved {
    role: Role,
    agents: u32,
    clients: Bits,
}

impl Reservations {
    pub(super) const fn new() -> Reservations {
        Reservations {
            entries: Slots::new(),
            by_role: BTreeMap::new(),
        }
    }

    /// Increments the number of agents with reservations for `role`. Returns the role's slot.
    pub(super) fn add(&mut self, role: &Role, tree: &Tree) -> u32 {
        if let Some(slot) = self.by_role.get(role) {
            self.entries.at_mut(*slot).agents += 1;
            return *slot;
        }
        let mut covered = Bits::new();
        for client in tree.clients_under(role) {
            covered.set(client);
        }
        let (slot, _) = self.entries.insert(Reserved {
            role: role.clone(),
            agents: 1,
            clients: covered,
        });
        self.by_role.insert(role.clone(), slot);
        slot
    }

    /// Decrements the number of agents with reservations for the role in `slot`.
    pub(super) fn remove(&mut self, slot: u32) {
        let entry = self.entries.at_mut(slot);
        assert!(entry.agents > 0, "added once for each removal");
        entry.agents -= 1;
        if entry.agents == 0 {
            let removed = self.entries.remove(slot);
            self.by_role.remove(&removed.role);
        }
    }

    pub(super) fn clients(&self, slot: u32) -> &Bits {
        &self.entries.at(slot).clients
    }

    /// Records that `client` was added in `role`, or removed from it.
    pub(super) fn note_client(&mut self, client: u32, role: &Role, exists: bool) {
        for owner in core::iter::successors(Some(role.clone()), Role::parent) {
            if let Some(slot) = self.by_role.get(&owner) {
                self.entries.at_mut(*slot).clients.put(client, exists);
            }
        }
    }
}
