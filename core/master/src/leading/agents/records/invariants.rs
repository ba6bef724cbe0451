//! The invariants that involve only the leader's records of agents.

use super::Agents;
use crate::registry::Registry;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

impl Agents {
    /// Checks that no agent is in two of the sets missing, registered, unreachable, gone and
    /// removed.
    pub(crate) fn are_in_one_set(&self) -> Result<(), String> {
        let ids = self.by_id.len();
        let count = self.arena.len();
        if ids != count {
            return Err(format!("{ids} ids of {count} agents"));
        }
        for (id, index) in &self.by_id {
            if self.arena[*index].id != *id {
                return Err(format!("{id} refers to another agent"));
            }
        }
        let lost = self.unreachable.keys().chain(self.gone.keys());
        // The registered agents are most, so look up only the others.
        let mut others = BTreeSet::new();
        for id in self.recovered.keys().chain(lost).chain(self.removed.iter()) {
            if !others.insert(id) || self.by_id.contains_key(id) {
                return Err(format!("agent {id} is in two sets"));
            }
        }
        Ok(())
    }

    /// Checks that the same agents are admitted, unreachable, gone and removed as in the registry.
    pub(crate) fn matches(&self, registry: &Registry) -> Result<(), String> {
        if self.unreachable != *registry.unreachable() {
            let ours = self.unreachable.len();
            let stored = registry.unreachable().len();
            return Err(format!(
                "{ours} agents are unreachable, {stored} in the registry"
            ));
        }
        if self.gone != *registry.gone() {
            return Err(String::from("the gone agents differ from the registry"));
        }
        if self.removed != *registry.removed() {
            return Err(String::from("the removed agents differ from the registry"));
        }
        let admitted = self.recovered.len() + self.arena.len();
        let stored = registry.admitted().len();
        if admitted != stored {
            return Err(format!(
                "{admitted} agents are admitted, {stored} in the registry"
            ));
        }
        for (id, stored) in registry.admitted() {
            let same = match self.find(id) {
                Some(index) => self.admission_of(&self.arena[index]) == **stored,
                None => self.recovered.get(id) == Some(stored),
            };
            if !same {
                return Err(format!("agent {id} differs from the registry"));
            }
        }
        Ok(())
    }

    /// Checks that operations did not change amounts: an agent still has as much as its `AgentInfo`
    /// lists.
    pub(crate) fn keep_quantities(&self) -> Result<(), String> {
        for (_, agent) in self.arena.iter() {
            let base = &agent.info.resources;
            if agent.total == *base {
                continue;
            }
            let beyond_counting = agent.total.is_empty();
            // Revocable resources change with each estimate, so they are not compared.
            let own = agent.total.filter(|item| !item.kind.revocable);
            if !beyond_counting && own.quantities() != base.quantities() {
                let id = &agent.id;
                let total = &agent.total;
                return Err(format!(
                    "{id} reports {base}, but the leader has recorded {total}"
                ));
            }
        }
        Ok(())
    }
}
