//! What the procedures about hosts read from the leader, and change through it.

use super::super::agents::Pending;
use super::super::out::Out;
use super::super::{Effect, Leading};
use crate::registry::Operation;
use core::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::outbox::Outbox;
use tepui_core::time::Now;

impl Leading {
    /// Stores a mark on an agent of the cluster, or marks it gone. Does nothing while another
    /// operation about the agent is being stored, because its result may change the decision.
    pub(crate) fn change_agent(&mut self, now: Now, operation: Operation, fx: &mut Outbox<Effect>) {
        let id = operation.agent_id().expect("the change names an agent");
        if self.agents.pending.contains(id) {
            return;
        }
        let pending = match operation {
            Operation::MarkGone { .. } => Pending::MarkGone { asked: None },
            _ => Pending::Mark { asked: None },
        };
        self.store(pending, operation, &mut Out { now, fx });
    }

    /// How many tasks a registered agent has, including ended ones that are not acknowledged.
    pub(crate) fn tasks_on(&self, id: &AgentId) -> usize {
        let agent = self.agents.find(id);
        agent.map_or(0, |agent| self.tasks.on_agent(agent).len())
    }

    pub(crate) fn is_connected_to(&self, id: &AgentId) -> bool {
        let agent = self.agents.find(id);
        agent.is_some_and(|index| self.agents[index].peer.is_some())
    }

    /// Whether the framework has a task on one of the agents, or an agent has yet to report its
    /// tasks to this leader.
    pub(crate) fn may_have_tasks(&self, id: &FrameworkId, agents: &[AgentId]) -> bool {
        let framework = self.frameworks.find(id);
        agents.iter().any(|id| match self.agents.find(id) {
            Some(agent) => {
                let mut tasks = self.tasks.on_agent(agent).iter();
                tasks.any(|task| Some(self.tasks[*task].framework) == framework)
            }
            None => self.agents.recovered().contains_key(id),
        })
    }

    pub(crate) const fn has_led_for(&self, now: Now) -> Duration {
        now.mono.since(self.elected_at.mono)
    }
}
