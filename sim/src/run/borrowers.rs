//! Takes revocable resources back from the tasks that borrow them.

use super::Run;
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::replicated::Process;
use crate::world::Delivery;

impl Run<'_> {
    /// Makes an agent kill a random container with revocable resources, as it does when the owners
    /// of these resources need them.
    pub(super) fn reclaim(&mut self) {
        let borrows = |process: &&Process| {
            let mut items = process.task.resources.iter();
            items.any(|item| item.kind.revocable)
        };
        let groups = self.world.groups.iter();
        let processes = groups.flat_map(|group| group.processes().values());
        let mut executors: Vec<NodeIndex> = processes
            .filter(borrows)
            .map(|process| process.executor)
            .collect();
        self.world.streams.faults.shuffle(&mut executors);
        let Some(node) = executors.first().copied() else {
            return;
        };
        let Some(SimNode::Executor(executor)) = &self.world.node(node).machine else {
            return;
        };
        let agent = executor.agent;
        let container_id = executor.node.identity().container_id.clone();
        let names = self.names(&[node]);
        self.announce(&format!("loses its revocable resources: {names}"));
        self.world.observer.probe("agent.borrower-killed");
        let delivery = Delivery::Reclaim { container_id };
        self.world.plan_local(self.world.now, agent, delivery);
    }
}
