//! Revocable resources: what an agent's tasks have requested but do not use, by the agent's own
//! estimate. They are offered to frameworks with the capability `REVOCABLE_RESOURCES`.

use super::super::Leading;
use super::super::out::Out;
use alloc::vec::Vec;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::message::agent::Reregistration;
use tepui_core::resources::{Resource, Resources};

fn is_revocable(item: &Resource) -> bool {
    item.kind.revocable
}

/// The revocable resources that the tasks and executors in an agent's report use.
pub(super) fn lent(report: &Reregistration) -> Resources {
    let tasks = report.tasks.iter().map(|task| &task.info.resources);
    let executors = report.executors.iter().map(|executor| &executor.resources);
    let mut sum = Resources::EMPTY;
    for resources in tasks.chain(executors) {
        if resources.iter().any(is_revocable)
            && let Ok(more) = sum.checked_add(&resources.filter(is_revocable).unallocated())
        {
            sum = more;
        }
    }
    sum
}

impl Leading {
    /// Replaces an agent's revocable resources with its new estimate. Tasks that use more keep
    /// running: the agent kills them if necessary.
    pub(super) fn on_revocable(
        &mut self,
        index: AgentIndex,
        estimate: &Resources,
        out: &mut Out<'_>,
    ) {
        let total = &self.agents[index].total;
        let before = total.filter(is_revocable);
        let estimate = estimate.filter(is_revocable);
        if before == estimate {
            return;
        }
        let own = total.filter(|item| !is_revocable(item));
        let Ok(total) = own.checked_add(&estimate) else {
            let agent_id = &self.agents[index].id;
            out.ignored(alloc::format!(
                "{agent_id} estimates {estimate}, which is too much"
            ));
            return;
        };
        let shrank = !estimate.contains(&before);
        if shrank {
            // Rescind the offers with revocable resources, because they may contain more than the
            // new, smaller estimate.
            let offers = self.offers.of_agent(index).iter().copied();
            let stale = |number: &u64| {
                let offered = &self.offers[*number].offer.resources;
                offered.iter().any(is_revocable)
            };
            let stale: Vec<u64> = offers.filter(stale).collect();
            self.rescind(&stale, out);
        }
        if self.allocation.change_agent_total(index, &total) {
            self.agents.set_total(index, total);
            if shrank {
                self.agents.on_shrunk(index);
            }
        }
    }
}
