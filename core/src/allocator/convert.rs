//! Conversions of resources by operations such as RESERVE and CREATE. The amounts stay the same.

use super::agent::Agent;
use super::{AgentIndex, Allocator, AllocatorError, FrameworkIndex};
use crate::resources::{Conversion, ConversionError, Quantities, Resources, Role};

impl Allocator {
    /// Converts resources that `holder` holds or, if `holder` is `None`, free resources. The
    /// agent's total changes accordingly.
    ///
    /// # Errors
    /// When the agent or the framework is unknown, or some of the resources to convert are missing.
    pub fn convert(
        &mut self,
        agent: AgentIndex,
        holder: Option<(FrameworkIndex, &Role)>,
        conversions: &[Conversion],
    ) -> Result<(), AllocatorError> {
        let slot = self.agent_slot(agent)?;
        match holder {
            Some((framework, role)) => {
                self.framework_slot(framework)?;
                self.convert_held(slot, framework, role, conversions)?;
            }
            None => self.agents.at_mut(slot).convert_free(conversions)?,
        }
        self.note_reservations(slot);
        self.touch(slot);
        self.urgent = true;
        Ok(())
    }

    /// Applies `conversions` to resources that are allocated to `framework` in `role`, and updates
    /// the framework's share.
    fn convert_held(
        &mut self,
        slot: u32,
        framework: FrameworkIndex,
        role: &Role,
        conversions: &[Conversion],
    ) -> Result<(), AllocatorError> {
        let mut consumed = Quantities::ZERO;
        let mut converted = Quantities::ZERO;
        for step in conversions {
            consumed.add(&step.consumed.exclusive().quantities());
            converted.add(&step.converted.exclusive().quantities());
        }
        // Shared volumes do not count towards shares. The client's charge therefore changes when a
        // volume becomes shared, or stops being shared.
        let client = self.client_for(framework, role);
        let generation = self.clients.generation(client);
        let entry = self.agents.at_mut(slot);
        let done = if entry.holds(client, generation, &consumed) {
            entry.convert_allocated(conversions)
        } else {
            Err(AllocatorError::NotHeld(entry.ledger.id.clone()))
        };
        if done.is_err() {
            self.drop_if_idle(client);
            return done;
        }
        if consumed != converted {
            let node = self.clients.at(client).node;
            let entry = self.agents.at_mut(slot);
            entry.release(client, generation, &consumed);
            entry.hold(client, generation, &converted);
            self.tree.discharge(node, &consumed);
            self.tree.charge(node, &converted);
        }
        Ok(())
    }
}

impl Agent {
    /// Applies `conversions` to resources of this agent that are currently allocated to a
    /// framework, and updates the agent's total and free resources.
    fn convert_allocated(&mut self, conversions: &[Conversion]) -> Result<(), AllocatorError> {
        let total = self.ledger.total.apply(conversions)?;
        let mut shared = self.ledger.shared.clone();
        for step in conversions {
            shared = shared.checked_sub(&step.consumed.shared())?;
            shared = shared.checked_add(&step.converted.shared())?;
        }
        let exclusive = self.free.exclusive();
        if !total.contains(&exclusive) {
            // The resources to convert were free, or allocated beyond the agent's total.
            return Err(AllocatorError::NotHeld(self.ledger.id.clone()));
        }
        let free = exclusive.checked_add(&total.shared())?;
        self.settle(total, free, shared);
        Ok(())
    }

    /// Applies `conversions` to the agent's free resources and to its total.
    fn convert_free(&mut self, conversions: &[Conversion]) -> Result<(), AllocatorError> {
        let total = self.ledger.total.apply(conversions)?;
        let free = self.free.apply(conversions)?;
        for step in conversions {
            let mut items = step.consumed.iter();
            if let Some(item) = items.find(|item| self.ledger.shared.find(&item.kind).is_some()) {
                let text = alloc::format!("{item}");
                return Err(ConversionError::Copies(text).into());
            }
        }
        // On an agent that has shrunk, running tasks may already use the converted resources.
        let owed = self.ledger.deficit.intersection(&free);
        let free = free.checked_sub(&owed)?;
        self.ledger.deficit = self.ledger.deficit.checked_sub(&owed)?;
        let shared = self.ledger.shared.clone();
        self.settle(total, free, shared);
        Ok(())
    }

    /// Stores the agent's resources as they are after a conversion, such as a reservation or the
    /// creation of a volume.
    fn settle(&mut self, total: Resources, free: Resources, shared: Resources) {
        let quantities = total.quantities();
        assert_eq!(
            quantities, self.ledger.total_quantities,
            "a conversion changes the kind of resources, never their amounts"
        );
        self.ledger.total = total;
        self.ledger.shared = shared;
        self.traits = self.traits.with_total(&self.ledger.total);
        self.free_quantities = free.exclusive().quantities();
        self.free = free;
        self.version += 1;
    }
}
