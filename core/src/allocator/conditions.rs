//! A framework's conditions for offers in one of its roles, besides its capabilities: agents to
//! exclude, and minimum amounts (Mesos' offer constraints and offer filters).
//!
//! Few frameworks set such conditions. While one does, allocation takes the slower path for every
//! agent.

use super::bits::Bits;
use super::client::Conditions;
use super::{AgentIndex, Allocator, AllocatorError, FrameworkIndex};
use crate::resources::{Quantities, Role};
use alloc::vec::Vec;

impl Allocator {
    /// Sets the minimum content of offers to a framework in `role`: an offer must contain at least
    /// one of `least`. `None` restores the general minimum.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn set_least(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        least: Option<Vec<Quantities>>,
    ) -> Result<(), AllocatorError> {
        let least = least.map(Vec::into_boxed_slice);
        self.set_condition(framework, role, |conditions| conditions.least = least)
    }

    /// Stops offers of `agents` to a framework in `role`, and resumes those of all other agents.
    /// Unknown agents are ignored.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn set_excluded(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        agents: &[AgentIndex],
    ) -> Result<(), AllocatorError> {
        let mut excluded = Bits::new();
        for slot in agents.iter().filter_map(|agent| self.agents.slot(*agent)) {
            excluded.set(slot);
        }
        self.set_condition(framework, role, |conditions| conditions.excluded = excluded)
    }

    /// Stops or resumes offers of one agent to a framework in `role`.
    ///
    /// # Errors
    /// When the framework or the agent is unknown.
    pub fn exclude(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        agent: AgentIndex,
        excluded: bool,
    ) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        let Some(client) = self.subscribed_client(framework, role)? else {
            return Ok(());
        };
        let agents = &mut self.clients.at_mut(client).conditions.excluded;
        if agents.has(slot) == excluded {
            return Ok(());
        }
        agents.put(slot, excluded);
        self.on_conditions_changed(client);
        if self.active.has(client) {
            // Waking the client would make each agent's registration visit all other agents.
            self.touch(slot);
            self.urgent = true;
        }
        Ok(())
    }

    fn subscribed_client(
        &self,
        framework: FrameworkIndex,
        role: &Role,
    ) -> Result<Option<u32>, AllocatorError> {
        let slot = self.framework_slot(framework)?;
        let client = self.frameworks.at(slot).client(role);
        Ok(client.filter(|client| self.clients.at(*client).subscribed))
    }

    /// Changes a framework's conditions in `role`. Does nothing if the framework is not subscribed
    /// to the role.
    fn set_condition(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        change: impl FnOnce(&mut Conditions),
    ) -> Result<(), AllocatorError> {
        let Some(client) = self.subscribed_client(framework, role)? else {
            return Ok(());
        };
        let before = self.clients.at(client).conditions.clone();
        change(&mut self.clients.at_mut(client).conditions);
        if self.clients.at(client).conditions != before {
            self.on_conditions_changed(client);
            if self.active.has(client) {
                self.wake(client);
            }
        }
        Ok(())
    }

    /// Removes all conditions of a client.
    pub(super) fn clear_conditions(&mut self, client: u32) {
        if self.conditional.clients.has(client) {
            self.clients.at_mut(client).conditions = Conditions::default();
            self.on_conditions_changed(client);
        }
    }

    /// Updates the set of clients that have conditions for offers. If the smallest minimum offer
    /// sizes have changed, checks again which agents have enough free resources for an offer.
    fn on_conditions_changed(&mut self, client: u32) {
        let conditions = &self.clients.at(client).conditions;
        let some = conditions.least.is_some() || !conditions.excluded.is_empty();
        self.conditional.clients.put(client, some);
        let mut minimums: Vec<Quantities> = Vec::new();
        for client in self.conditional.clients.iter() {
            let least = self.clients.at(client).conditions.least.as_deref();
            let any = least.is_some_and(<[_]>::is_empty);
            let any = any.then_some(Quantities::ZERO);
            for least in least.unwrap_or_default().iter().cloned().chain(any) {
                if !minimums.iter().any(|other| least.contains(other)) {
                    minimums.push(least);
                }
            }
        }
        if self.conditional.minimums != minimums {
            self.conditional.minimums = minimums;
            let slots: Vec<u32> = self.agents.iter().map(|(slot, _)| slot).collect();
            for slot in slots {
                self.touch(slot);
            }
        }
    }

    /// Deletes the agent in `slot` from every client's set of excluded agents. Call this when the
    /// agent is removed, because another agent will reuse its slot.
    pub(super) fn forget_excluded(&mut self, slot: u32) {
        let excluding = self
            .conditional
            .clients
            .iter()
            .filter(|client| self.clients.at(*client).wants_nothing_of(slot));
        for client in excluding.collect::<Vec<_>>() {
            self.clients.at_mut(client).conditions.excluded.unset(slot);
            self.on_conditions_changed(client);
        }
    }

    /// Whether an offer of this size is large enough for at least one framework.
    pub(super) fn is_of_use(&self, quantities: &Quantities) -> bool {
        let mut minimums = self.conditional.minimums.iter();
        self.is_allocatable(quantities)
            || !quantities.is_zero() && minimums.any(|least| quantities.contains(least))
    }
}
