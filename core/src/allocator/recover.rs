//! Returns offered or used resources to the allocator, and sets a filter when a framework declines
//! an offer.

use super::agent::NOBODY;
use super::{AgentIndex, Allocator, AllocatorError, FrameworkIndex, filter};
use crate::resources::{Resources, Role};
use crate::time::Time;
use core::time::Duration;

impl Allocator {
    /// Frees resources that `framework` received in `role`: an offer that was declined or
    /// rescinded, the unused part of an accepted offer, or the resources of a terminal task. The
    /// framework may have been removed in the meantime.
    ///
    /// For a decline, `refuse` is how long these resources are not offered to the framework again.
    /// It is extended to at least one allocation interval; zero sets no filter. The caller provides
    /// Mesos' default of 5 s. The filter blocks offers of this agent as long as its free resources
    /// are no more than `resources`.
    ///
    /// # Errors
    /// If the agent was removed (so there is nothing to free), or the framework does not hold that
    /// much.
    pub fn recover_resources(
        &mut self,
        now: Time,
        framework: FrameworkIndex,
        role: &Role,
        agent: AgentIndex,
        resources: Resources,
        refuse: Option<Duration>,
    ) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        let resources = unmarked(resources);
        let client = match self.framework_slot(framework) {
            Ok(slot) => self.frameworks.at(slot).client(role),
            Err(_) => None,
        };
        let refused = refuse.filter(|refuse| !refuse.is_zero() && !resources.is_empty());
        self.release(slot, client, &resources)?;
        if let Some(client) = client {
            self.borrowed.sub(client, role, slot, &resources);
        }
        if let (Some(client), Some(refuse)) = (client, refused) {
            self.refuse(now, client, slot, &resources, refuse);
        }
        if let Some(client) = client {
            self.drop_if_idle(client);
        }
        self.touch(slot);
        Ok(())
    }

    /// Releases resources that `client` holds on the agent in `slot`. If `client` is `None`, the
    /// resources belong to clients that were already removed.
    fn release(
        &mut self,
        slot: u32,
        client: Option<u32>,
        resources: &Resources,
    ) -> Result<(), AllocatorError> {
        let quantities = resources.exclusive().quantities();
        let entry = self.agents.at_mut(slot);
        let (holder, generation) = match client {
            Some(client) => (client, self.clients.generation(client)),
            None => {
                entry.orphan(|client, generation| self.clients.is_live(client, generation));
                (NOBODY, 0)
            }
        };
        if !entry.holds(holder, generation, &quantities) {
            return Err(AllocatorError::NotHeld(entry.ledger.id.clone()));
        }
        entry.put_back(resources, &quantities)?;
        entry.release(holder, generation, &quantities);
        if let Some(client) = client {
            self.tree
                .discharge(self.clients.at(client).node, &quantities);
        }
        Ok(())
    }

    /// Adds an offer filter after a framework has declined `resources`, so that they are not
    /// offered to `client` again for the duration `refuse`.
    fn refuse(
        &mut self,
        now: Time,
        client: u32,
        slot: u32,
        resources: &Resources,
        refuse: Duration,
    ) {
        let entry = self.clients.at_mut(client);
        if !self.frameworks.at(entry.framework.slot()).active || !entry.subscribed {
            return;
        }
        let refuse = refuse.max(self.options.allocation_interval);
        let expires = filter::expiry(now, refuse);
        let filters = &mut self.agents.at_mut(slot).filters;
        if filters.insert(client, resources, expires, self.cycle) {
            self.expiries.insert((expires, slot));
        }
        entry.filtered.set(slot);
    }
}

/// Removes `allocation_info` from the resources.
pub(super) fn unmarked(resources: Resources) -> Resources {
    if resources.is_plain() {
        return resources;
    }
    resources.unallocated()
}
