//! Agents whose recorded tasks do not fit into their resources.
//!
//! The leader applies an operation before the agent does, and tasks may be launched on the result.
//! If the operation is lost, the agent returns with its previous reservations and volumes. Those
//! tasks remain until the agent answers that it does not have them, because its report may be
//! outdated. Offers in the meantime would contain their resources a second time.

use super::super::Leading;
use tepui_core::allocator::arena::AgentIndex;

impl Leading {
    /// Whether an agent has returned without resources that its tasks or executors use.
    pub(in super::super) fn is_overbooked(&self, index: AgentIndex) -> bool {
        let agent = &self.agents[index];
        if !agent.shrank {
            return false;
        }
        let tasks = self.tasks.on_agent(index).iter().map(|at| &self.tasks[*at]);
        let tasks = tasks.filter(|task| task.occupies());
        let of_tasks = tasks.map(|task| &task.info.resources);
        let of_executors = agent.executors.values().map(|it| &it.info.resources);
        let mut left = agent.total.clone();
        for used in of_tasks.chain(of_executors) {
            // Tasks may use more revocable resources than the agent's latest estimate.
            let used = used.filter(|item| !item.kind.revocable && !item.kind.shared);
            let Ok(rest) = left.checked_sub(&used.unallocated()) else {
                return true;
            };
            left = rest;
        }
        false
    }

    /// Whether the agent's free resources may be offered, or held for claims.
    pub(in super::super) fn may_offer(&self, index: AgentIndex) -> bool {
        self.agents[index].peer.is_some() && !self.is_set_aside(index) && !self.is_overbooked(index)
    }

    /// Offers an agent again if it is no longer overbooked. Call this when one of its tasks or
    /// executors has ended.
    pub(in super::super) fn resume_offers(&mut self, index: AgentIndex) {
        if self.agents[index].shrank
            && !self.allocation.allocator().is_agent_active(index)
            && self.may_offer(index)
        {
            self.allocation.set_agent_active(index, true);
        }
    }
}
