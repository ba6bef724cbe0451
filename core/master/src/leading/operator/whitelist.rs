//! The whitelist: the hosts whose agents' resources the leader may offer to frameworks.

use super::super::out::Out;
use super::super::{Leading, Notice};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::AgentIndex;

/// The hosts whose agents may be offered. Each name must equal the host name that the agent
/// registers with. As in Mesos, each master has its own list, which is not stored in the registry.
pub type Whitelist = Arc<BTreeSet<String>>;

impl Leading {
    /// Whether there is a whitelist that lacks the agent's host.
    pub(in super::super) fn is_unlisted(&self, index: AgentIndex) -> bool {
        let hostname = &self.agents[index].info.hostname;
        let whitelist = self.whitelist.as_ref();
        whitelist.is_some_and(|hosts| !hosts.contains(hostname))
    }

    /// Replaces the whitelist. Visits every agent once.
    pub(in super::super) fn on_whitelist(&mut self, hosts: Whitelist, out: &mut Out<'_>) {
        let changed: Vec<_> = self
            .agents
            .iter()
            .filter_map(|(index, agent)| {
                let listed = hosts.contains(&agent.info.hostname);
                (listed == self.is_unlisted(index)).then_some((index, listed))
            })
            .collect();
        self.whitelist = Some(hosts);
        for (index, listed) in changed {
            let active = self.may_offer(index);
            self.allocation.set_agent_active(index, active);
            if !listed {
                // Inverse offers are kept, because maintenance still affects the tasks on this
                // agent.
                self.rescind_agent(index, out);
            }
            let agent_id = self.agents[index].id.clone();
            out.notice(Notice::AgentListed { agent_id, listed });
        }
    }
}
