//! The allocator's methods for managing frameworks and the roles that they subscribe to.

use super::accepts::Accepts;
use super::bits::Bits;
use super::client::{Client, Conditions, Framework};
use super::quotas::UNBOUND;
use super::{Allocator, AllocatorError, CLIENTS_MAX, FrameworkIndex};
use crate::ids::FrameworkId;
use crate::resources::{Role, Scalar};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

impl Allocator {
    /// Adds a framework that is subscribed to `roles`, of which those in `suppressed` receive no
    /// offers. It is inactive until [`Allocator::activate_framework`] is called.
    ///
    /// # Errors
    /// When a framework with this id exists already, or there are too many clients.
    pub fn add_framework(
        &mut self,
        framework: FrameworkIndex,
        id: FrameworkId,
        roles: &[Role],
        suppressed: &[Role],
    ) -> Result<(), AllocatorError> {
        if self.framework_ids.contains(&id) {
            return Err(AllocatorError::FrameworkTwice(id));
        }
        if self.clients.len() + roles.len() > CLIENTS_MAX {
            return Err(AllocatorError::Many(CLIENTS_MAX));
        }
        self.framework_ids.insert(id.clone());
        let entry = Framework {
            id,
            active: false,
            accepts: Accepts::EVERYTHING,
            clients: BTreeMap::new(),
        };
        self.frameworks.insert(framework, entry);
        self.update_framework(framework, roles, suppressed)
    }

    /// Replaces a framework's roles. In a role that it leaves, the framework keeps what it holds
    /// and is charged for it, but receives no more offers.
    ///
    /// # Errors
    /// When the framework is unknown, or there are too many clients.
    pub fn update_framework(
        &mut self,
        framework: FrameworkIndex,
        roles: &[Role],
        suppressed: &[Role],
    ) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        if self.clients.len() + roles.len() > CLIENTS_MAX {
            return Err(AllocatorError::Many(CLIENTS_MAX));
        }
        for role in roles {
            let client = self.client_for(framework, role);
            self.clients.at_mut(client).subscribed = true;
        }
        let roles = BTreeSet::from_iter(roles);
        let suppressed = BTreeSet::from_iter(suppressed);
        let all = self.frameworks.at(slot).clients.clone();
        for (role, client) in &all {
            let entry = self.clients.at_mut(*client);
            entry.subscribed = roles.contains(role);
            entry.suppressed = suppressed.contains(role);
            if !entry.subscribed {
                self.forget_filters(*client);
                self.clear_conditions(*client);
            }
            self.update_client(*client);
            self.drop_if_idle(*client);
        }
        Ok(())
    }

    /// Starts offers to a framework.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn activate_framework(&mut self, framework: FrameworkIndex) -> Result<(), AllocatorError> {
        self.set_framework_active(framework, true)
    }

    /// Stops offers to a framework, for instance while its scheduler is disconnected, and removes
    /// its filters. What it holds stays charged to it.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn deactivate_framework(
        &mut self,
        framework: FrameworkIndex,
    ) -> Result<(), AllocatorError> {
        self.set_framework_active(framework, false)
    }

    fn set_framework_active(
        &mut self,
        framework: FrameworkIndex,
        active: bool,
    ) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        self.frameworks.at_mut(slot).active = active;
        for client in self.clients_of(slot, &[]) {
            if !active {
                self.forget_filters(client);
            }
            self.update_client(client);
        }
        Ok(())
    }

    /// Removes a framework. Resources that are still allocated to it no longer count towards any
    /// share. The caller may still return them to the allocator later, using the framework's index.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn remove_framework(&mut self, framework: FrameworkIndex) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        for client in self.clients_of(slot, &[]) {
            self.clients.at_mut(client).subscribed = false;
            self.update_client(client);
            self.clear_conditions(client);
            self.drop_client(client);
        }
        let removed = self.frameworks.remove(slot);
        assert!(
            removed.clients.is_empty(),
            "clients go with their framework"
        );
        self.framework_ids.remove(&removed.id);
        Ok(())
    }

    /// Stops offers to a framework in `roles` until it revives them. An empty list stands for all
    /// its roles.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn suppress(
        &mut self,
        framework: FrameworkIndex,
        roles: &[Role],
    ) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        for client in self.clients_of(slot, roles) {
            self.clients.at_mut(client).suppressed = true;
            self.update_client(client);
        }
        Ok(())
    }

    /// Removes a framework's filters in `roles` and resumes offers. An empty list stands for all
    /// its roles.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn revive(
        &mut self,
        framework: FrameworkIndex,
        roles: &[Role],
    ) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        for client in self.clients_of(slot, roles) {
            self.clients.at_mut(client).suppressed = false;
            self.update_client(client);
        }
        self.remove_filters(framework, roles)
    }

    /// Removes a framework's filters in `roles`. Suppressed roles stay suppressed. An empty list
    /// stands for all its roles.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn remove_filters(
        &mut self,
        framework: FrameworkIndex,
        roles: &[Role],
    ) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        for client in self.clients_of(slot, roles) {
            let had_filters = self.forget_filters(client);
            if had_filters && self.active.has(client) {
                self.wake(client);
            }
        }
        Ok(())
    }

    /// Restricts offers to what a framework accepts. A new framework accepts everything.
    ///
    /// # Errors
    /// When the framework is unknown.
    pub fn set_accepts(
        &mut self,
        framework: FrameworkIndex,
        accepts: Accepts,
    ) -> Result<(), AllocatorError> {
        let slot = self.framework_slot(framework)?;
        let entry = self.frameworks.at_mut(slot);
        if entry.accepts == accepts {
            return Ok(());
        }
        entry.accepts = accepts;
        for client in self.clients_of(slot, &[]) {
            self.accepting.note(client, Some(accepts));
            if self.active.has(client) {
                self.wake(client);
            }
        }
        Ok(())
    }

    /// Sets the weight of `role`. A role of weight 2 receives twice the share of a role of weight
    /// 1.
    ///
    /// # Errors
    /// When the weight is zero.
    pub fn set_weight(&mut self, role: &Role, weight: Scalar) -> Result<(), AllocatorError> {
        if weight.is_zero() {
            return Err(AllocatorError::Weight(weight));
        }
        self.tree.set_weight(role, weight);
        self.urgent |= self.has_role(role);
        Ok(())
    }

    /// Whether a framework is subscribed to `role` or a role below it, or still holds resources
    /// there.
    #[must_use]
    pub fn has_role(&self, role: &Role) -> bool {
        self.tree.roles.contains_key(role)
    }

    fn clients_of(&self, slot: u32, roles: &[Role]) -> Vec<u32> {
        let framework = self.frameworks.at(slot);
        if roles.is_empty() {
            return framework.clients.values().copied().collect();
        }
        let named = roles.iter().filter_map(|role| framework.client(role));
        named.collect()
    }

    /// The client that represents an existing framework in `role`. If the client does not exist, it
    /// is created as not subscribed to the role.
    pub(super) fn client_for(&mut self, framework: FrameworkIndex, role: &Role) -> u32 {
        let entry = self.frameworks.at(framework.slot());
        if let Some(client) = entry.client(role) {
            return client;
        }
        let id = entry.id.clone();
        let (client, _) = self.clients.insert(Client {
            framework,
            role: role.clone(),
            node: 0,
            subscribed: false,
            suppressed: false,
            bound: UNBOUND,
            filtered: Bits::new(),
            conditions: Conditions::default(),
        });
        let node = self.tree.add_client(client, role, id.as_str());
        let bound = self.quota.note_client(client, role);
        let entry = self.clients.at_mut(client);
        (entry.node, entry.bound) = (node, bound);
        let entry = self.frameworks.at_mut(framework.slot());
        entry.clients.insert(role.clone(), client);
        self.accepting.note(client, Some(entry.accepts));
        self.reservations.note_client(client, role, true);
        client
    }

    /// Must be called after a client or its framework has changed. Updates whether the client can
    /// receive offers.
    fn update_client(&mut self, client: u32) {
        let entry = self.clients.at(client);
        let framework = self.frameworks.at(entry.framework.slot());
        let active = framework.active && entry.subscribed && !entry.suppressed;
        if self.active.has(client) == active {
            return;
        }
        self.active.put(client, active);
        self.tree.set_active(entry.node, active);
        if active {
            self.wake(client);
        } else {
            self.woken.unset(client);
        }
    }

    /// Schedules the next cycle at once. For this client, that cycle also considers agents that
    /// have not changed.
    pub(super) fn wake(&mut self, client: u32) {
        assert!(self.active.has(client), "only active clients can be woken");
        self.woken.set(client);
        self.urgent = true;
    }

    /// Removes a client's filters. Returns whether it had any.
    fn forget_filters(&mut self, client: u32) -> bool {
        let filtered = &mut self.clients.at_mut(client).filtered;
        let had_filters = !filtered.is_empty();
        for slot in filtered.iter() {
            self.agents.at_mut(slot).filters.remove_client(client);
        }
        filtered.clear();
        had_filters
    }

    /// Removes a client that is not subscribed and holds nothing.
    pub(super) fn drop_if_idle(&mut self, client: u32) {
        let entry = self.clients.at(client);
        if !entry.subscribed && self.tree.nodes.at(entry.node).allocated.is_zero() {
            self.drop_client(client);
        }
    }

    /// Removes an allocator client (one framework in one role), with its offer filters and all that
    /// it still holds.
    fn drop_client(&mut self, client: u32) {
        assert!(
            !self.active.has(client),
            "the client is deactivated before it is removed"
        );
        assert!(
            !self.conditional.clients.has(client),
            "the client's conditions are removed first"
        );
        self.forget_filters(client);
        let removed = self.clients.remove(client);
        self.tree.remove_client(removed.node, &removed.role);
        self.reservations.note_client(client, &removed.role, false);
        self.quota.forget_client(client, removed.bound);
        self.borrowed.forget_client(client, &removed.role);
        self.quota.moved = true;
        self.accepting.note(client, None);
        let framework = self.frameworks.at_mut(removed.framework.slot());
        framework.clients.remove(&removed.role);
    }
}
