//! What the leader reads from the allocator to plan claims.

use super::bits::Bits;
use super::{AgentIndex, Allocator, FrameworkIndex};
use crate::resources::{Quantities, Role};

impl Allocator {
    /// Whether the agent's resources are offered at all.
    pub fn is_agent_active(&self, agent: AgentIndex) -> bool {
        let slot = self.agents.slot(agent);
        slot.is_some_and(|slot| self.agents.at(slot).active)
    }

    /// Whether the framework's capabilities and offer constraints admit the agent in this role.
    pub fn suits(&self, agent: AgentIndex, framework: FrameworkIndex, role: &Role) -> bool {
        let (Some(slot), Some(owner)) = (self.agents.slot(agent), self.frameworks.slot(framework))
        else {
            return false;
        };
        let owner = self.frameworks.at(owner);
        let traits = self.agents.at(slot).traits;
        if (traits.gpus && !owner.accepts.gpus) || (traits.remote && !owner.accepts.remote) {
            return false;
        }
        let client = owner.client(role);
        client.is_some_and(|client| !self.clients.at(client).wants_nothing_of(slot))
    }

    /// The sum of what is allocated on an agent to the frameworks and roles that `counts` accepts.
    pub fn allocated_on(
        &self,
        agent: AgentIndex,
        counts: impl Fn(FrameworkIndex, &Role) -> bool,
    ) -> Quantities {
        let mut sum = Quantities::ZERO;
        let Some(slot) = self.agents.slot(agent) else {
            return sum;
        };
        for holder in &self.agents.at(slot).holders {
            if self.clients.is_live(holder.client, holder.generation) {
                let client = self.clients.at(holder.client);
                if counts(client.framework, &client.role) {
                    sum.add(&holder.held);
                }
            }
        }
        sum
    }

    /// The free unreserved resources of active agents. Zero while no role has a quota.
    pub const fn free_unreserved(&self) -> &Quantities {
        &self.quota.free
    }

    /// Whether a framework that `is_rival` accepts wants offers, and comes before this framework in
    /// the order of fair shares.
    pub fn is_behind(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        is_rival: impl Fn(FrameworkIndex) -> bool,
    ) -> bool {
        let slot = self.frameworks.slot(framework);
        let own = slot.and_then(|slot| self.frameworks.at(slot).client(role));
        let mut eligible = Bits::new();
        for client in self.active.iter() {
            let counts = Some(client) == own || is_rival(self.clients.at(client).framework);
            eligible.put(client, counts);
        }
        self.tree.refresh();
        let first = self.tree.first_of(&eligible);
        first.is_some() && first != own
    }
}
