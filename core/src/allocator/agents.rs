//! The allocator's methods for managing its agents.

use super::agent::Agent;
use super::recover::unmarked;
use super::{AGENTS_MAX, AgentIndex, Allocator, AllocatorError, CLIENTS_MAX, FrameworkIndex};
use crate::ids::AgentId;
use crate::resources::{Quantities, Resources, Role};
use alloc::collections::BTreeSet;

impl Allocator {
    /// The number of agents.
    #[must_use]
    pub fn agents(&self) -> usize {
        self.agents.len()
    }

    /// Adds an active agent. `used` is what frameworks use on it already, as the agent reports
    /// after a master failover. This may be more than `total`.
    ///
    /// # Errors
    /// When a framework is unknown, entries of `used` contradict each other, or the amounts or
    /// numbers are too large.
    pub fn add_agent(
        &mut self,
        agent: AgentIndex,
        id: AgentId,
        total: Resources,
        used: &[(FrameworkIndex, Role, Resources)],
    ) -> Result<(), AllocatorError> {
        let mut allocated = Resources::EMPTY;
        for (framework, _, resources) in used {
            self.framework_slot(*framework)?;
            allocated = allocated.checked_add(&unmarked(resources.clone()))?;
        }
        let total = unmarked(total);
        if self.agents.len() == AGENTS_MAX || self.clients.len() + used.len() > CLIENTS_MAX {
            return Err(AllocatorError::Many(AGENTS_MAX));
        }
        let mut both = total.quantities();
        both.add(&allocated.quantities());
        if !self.tree.can_count(&both) {
            return Err(AllocatorError::TooLarge(id));
        }
        let mut entry = Agent::new(id, Resources::EMPTY);
        entry.ledger.shared = allocated.shared();
        entry.rebook(total, &allocated.exclusive());
        self.agents.insert(agent, entry);
        let slot = agent.slot();
        self.tree.change_totals(
            &self.agents.at(slot).ledger.total_quantities,
            &Quantities::ZERO,
        );
        self.note_reservations(slot);
        for (framework, role, resources) in used {
            self.charge(slot, *framework, role, resources);
        }
        self.touch(slot);
        self.urgent = true;
        Ok(())
    }

    /// Removes an agent and everything that is allocated on it. The caller must not pass these
    /// resources to [`Allocator::recover_resources`] any more.
    ///
    /// # Errors
    /// When the agent is unknown.
    pub fn remove_agent(&mut self, agent: AgentIndex) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        let mut removed = self.agents.remove(slot);
        self.tree
            .change_totals(&Quantities::ZERO, &removed.ledger.total_quantities);
        for reserved in &removed.reserved[..] {
            self.reservations.remove(*reserved);
        }
        for group in &removed.filters.groups {
            for client in group.clients.iter() {
                self.clients.at_mut(client).filtered.unset(slot);
            }
        }
        for holder in removed.holders.drain(..) {
            if self.clients.is_live(holder.client, holder.generation) {
                let node = self.clients.at(holder.client).node;
                self.tree.discharge(node, &holder.held);
                let role = &self.clients.at(holder.client).role;
                self.borrowed.forget(holder.client, role, slot);
                self.drop_if_idle(holder.client);
            }
        }
        self.uncount(slot, removed.ledger.counted.as_deref());
        self.available.unset(slot);
        self.dirty.unset(slot);
        self.forget_excluded(slot);
        Ok(())
    }

    /// Resumes offers of an agent's resources.
    ///
    /// # Errors
    /// When the agent is unknown.
    pub fn activate_agent(&mut self, agent: AgentIndex) -> Result<(), AllocatorError> {
        self.set_agent_active(agent, true)
    }

    /// Stops offers of an agent's resources, for instance while it is disconnected.
    ///
    /// # Errors
    /// When the agent is unknown.
    pub fn deactivate_agent(&mut self, agent: AgentIndex) -> Result<(), AllocatorError> {
        self.set_agent_active(agent, false)
    }

    fn set_agent_active(&mut self, agent: AgentIndex, active: bool) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        if self.agents.at(slot).active != active {
            self.agents.at_mut(slot).active = active;
            self.touch(slot);
            self.urgent |= active;
        }
        Ok(())
    }

    /// Sets whether an agent is in another region than the masters.
    ///
    /// # Errors
    /// When the agent is unknown.
    pub fn set_agent_remote(
        &mut self,
        agent: AgentIndex,
        remote: bool,
    ) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        if self.agents.at(slot).traits.remote != remote {
            self.agents.at_mut(slot).traits.remote = remote;
            self.touch(slot);
        }
        Ok(())
    }

    /// Replaces an agent's total resources. What is allocated stays allocated, even beyond the new
    /// total.
    ///
    /// # Errors
    /// When the agent is unknown or the total is too large.
    pub fn update_agent_total(
        &mut self,
        agent: AgentIndex,
        total: Resources,
    ) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        let total = unmarked(total);
        if !self.tree.can_count(&total.quantities()) {
            return Err(AllocatorError::TooLarge(
                self.agents.at(slot).ledger.id.clone(),
            ));
        }
        let entry = self.agents.at_mut(slot);
        let before = core::mem::take(&mut entry.ledger.total_quantities);
        let allocated = entry.allocated();
        entry.rebook(total, &allocated);
        self.tree
            .change_totals(&self.agents.at(slot).ledger.total_quantities, &before);
        self.note_reservations(slot);
        self.touch(slot);
        self.urgent = true;
        Ok(())
    }

    /// Allocates `resources`, which must be free on the agent, to a framework without an offer.
    ///
    /// # Errors
    /// When the agent or the framework is unknown, or not all of `resources` is free.
    pub fn claim(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        agent: AgentIndex,
        resources: &Resources,
    ) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        self.framework_slot(framework)?;
        if self.clients.len() == CLIENTS_MAX {
            return Err(AllocatorError::Many(CLIENTS_MAX));
        }
        let resources = unmarked(resources.clone());
        self.agents.at_mut(slot).take(&resources)?;
        self.charge(slot, framework, role, &resources);
        self.touch(slot);
        Ok(())
    }

    /// Records that `framework` holds `resources` in `role` on the agent in `slot`, and adds
    /// them to the usage from which fair shares are computed.
    pub(super) fn charge(
        &mut self,
        slot: u32,
        framework: FrameworkIndex,
        role: &Role,
        resources: &Resources,
    ) {
        let held = &resources.exclusive().quantities();
        if held.is_zero() {
            return;
        }
        let client = self.client_for(framework, role);
        let generation = self.clients.generation(client);
        self.agents.at_mut(slot).hold(client, generation, held);
        self.tree.charge(self.clients.at(client).node, held);
        self.borrowed.add(client, role, slot, resources);
    }

    /// Updates the set of roles for which an agent has reservations.
    pub(super) fn note_reservations(&mut self, slot: u32) {
        let total = self.agents.at(slot).ledger.total.iter();
        let roles: BTreeSet<&Role> = total.filter_map(|item| item.kind.reserved_role()).collect();
        let roles = roles.into_iter();
        let new = roles
            .map(|role| self.reservations.add(role, &self.tree))
            .collect();
        let old = core::mem::replace(&mut self.agents.at_mut(slot).reserved, new);
        for reserved in old {
            self.reservations.remove(reserved);
        }
    }

    /// Must be called after an agent has changed. Updates whether the agent has enough free
    /// resources for an offer.
    pub(super) fn touch(&mut self, slot: u32) {
        let entry = self.agents.at(slot);
        let available = entry.active && self.is_of_use(&entry.free_quantities);
        self.available.put(slot, available);
        self.dirty.put(slot, available);
        self.recount(slot);
    }

    /// Whether an offer of this size reaches the cluster-wide minimum for offers
    /// (`min_allocatable`).
    pub(super) fn is_allocatable(&self, quantities: &Quantities) -> bool {
        let mut least = self.options.min_allocatable.iter();
        least.any(|least| quantities.contains(least))
    }
}
