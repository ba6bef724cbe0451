//! The allocator's state.

use super::accepts::Accepting;
use super::agent::Agent;
use super::bits::Bits;
use super::borrowed::Borrowed;
use super::client::{Client, Conditional, Framework, Reservations};
use super::order::{Place, PlaceCache};
use super::quotas::Quotas;
use super::records::Records;
use super::slots::Slots;
use super::tree::Tree;
use super::{AgentIndex, AllocatorError, FrameworkIndex, Options};
use crate::ids::{AgentId, FrameworkId};
use crate::resources::{DENSE, Quantities, Resources, Role};
use crate::rng::Rng;
use crate::time::Time;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Allocates agents' resources to frameworks. See the [module documentation](super).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Allocator {
    pub(super) options: Options,
    pub(super) rng: Rng,
    pub(super) agents: Records<AgentId, Agent>,
    pub(super) frameworks: Records<FrameworkId, Framework>,
    pub(super) framework_ids: BTreeSet<FrameworkId>,
    pub(super) clients: Slots<Client>,
    pub(super) tree: Tree,
    pub(super) reservations: Reservations,
    pub(super) quota: Quotas,
    pub(super) accepting: Accepting,
    pub(super) conditional: Conditional,
    /// Clients that can receive offers: subscribed, not suppressed, and of an active framework.
    pub(super) active: Bits,
    /// Clients for which unchanged agents must be considered too, since the client is new, was
    /// revived or changed its conditions for offers.
    pub(super) woken: Bits,
    /// Active agents that have enough free resources for an offer.
    pub(super) available: Bits,
    /// Available agents that must be considered in the next cycle, because the agent or one of its
    /// filters changed since it was last considered.
    pub(super) dirty: Bits,
    /// The times at which filters expire, each with the slot of the filter's agent. Entries of
    /// filters and agents that were removed may remain.
    pub(super) expiries: BTreeSet<(Time, u32)>,
    /// Agents with filters that have expired, but stay until one cycle has taken them into account.
    pub(super) late: Vec<u32>,
    /// The number of completed cycles.
    pub(super) cycle: u64,
    pub(super) last_cycle: Option<Time>,
    /// Whether the next cycle should run at once instead of after the allocation interval.
    pub(super) urgent: bool,
    pub(super) candidates: Vec<Candidate>,
    pub(super) order: Vec<u64>,
    /// Cached positions of agents in the order of a placement policy.
    pub(super) places: PlaceCache,
    /// Agents to sort by a placement policy: position, slot, and index in `candidates`.
    pub(super) ranked: Vec<(Place, u32, u32)>,
    pub(super) eligible: Bits,
    #[serde(default)]
    pub(super) borrowed: Borrowed,
}

/// An agent whose free resources are to be allocated in this cycle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Candidate {
    pub(super) slot: u32,
    pub(super) choice: Choice,
}

/// How the resources of a candidate agent are allocated in a cycle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Choice {
    /// The agent has no reservations, filters or special resources, and no client has conditions
    /// for offers. All its free resources, whose amounts are in `columns`, go to the client that is
    /// first in the tree.
    Simple {
        columns: [i64; DENSE],
        client: Option<u32>,
    },
    /// The allocator must work out which clients are eligible for this agent. It allocates the
    /// agent's resources before it continues with the next agent.
    Complex,
}

impl Allocator {
    /// Creates an allocator without agents and frameworks. `rng` determines the order of agents if
    /// [`Options::agent_order`] is random.
    #[must_use]
    pub fn new(options: Options, rng: Rng) -> Allocator {
        Allocator {
            options,
            rng,
            agents: Records::new(),
            frameworks: Records::new(),
            framework_ids: BTreeSet::new(),
            clients: Slots::new(),
            tree: Tree::new(),
            reservations: Reservations::new(),
            quota: Quotas::default(),
            accepting: Accepting::new(),
            conditional: Conditional::default(),
            active: Bits::new(),
            woken: Bits::new(),
            available: Bits::new(),
            dirty: Bits::new(),
            expiries: BTreeSet::new(),
            late: Vec::new(),
            cycle: 0,
            last_cycle: None,
            urgent: false,
            candidates: Vec::new(),
            order: Vec::new(),
            places: PlaceCache::new(),
            ranked: Vec::new(),
            eligible: Bits::new(),
            borrowed: Borrowed::default(),
        }
    }

    /// The id of a framework, or `None` if it was removed.
    #[must_use]
    pub fn framework_id(&self, framework: FrameworkIndex) -> Option<&FrameworkId> {
        let slot = self.framework_slot(framework).ok()?;
        Some(&self.frameworks.at(slot).id)
    }

    /// The id of an agent, or `None` if it was removed.
    #[must_use]
    pub fn agent_id(&self, agent: AgentIndex) -> Option<&AgentId> {
        Some(&self.agents.at(self.agent_slot(agent).ok()?).ledger.id)
    }

    /// The free resources of an agent, or `None` if it was removed.
    #[must_use]
    pub fn free(&self, agent: AgentIndex) -> Option<&Resources> {
        Some(&self.agents.at(self.agent_slot(agent).ok()?).free)
    }

    /// What a framework holds in a role, offered or in use. `None` if the framework was removed or
    /// is not in this role.
    #[must_use]
    pub fn held(&self, framework: FrameworkIndex, role: &Role) -> Option<&Quantities> {
        let slot = self.framework_slot(framework).ok()?;
        let client = self.frameworks.at(slot).client(role)?;
        Some(&self.tree.nodes.at(self.clients.at(client).node).allocated)
    }

    /// A role's weighted dominant share as an approximate number, for display.
    #[must_use]
    pub fn role_share(&self, role: &Role) -> Option<f64> {
        self.tree.role_share(role)
    }

    pub(super) fn framework_slot(&self, framework: FrameworkIndex) -> Result<u32, AllocatorError> {
        let slot = self.frameworks.slot(framework);
        slot.ok_or(AllocatorError::UnknownFramework)
    }

    pub(super) fn agent_slot(&self, agent: AgentIndex) -> Result<u32, AllocatorError> {
        let slot = self.agents.slot(agent);
        slot.ok_or(AllocatorError::UnknownAgent)
    }
}
