//! In-memory history that a master has collected since its process started. The registry does not
//! store it.

use super::node::MasterNode;
use crate::registry::{Batch, Operation, Registry};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::AgentInfo;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct History {
    /// Whether this master has followed a leader, or has led with no agent missing. Until then its
    /// election counts as a cold start: the agents' hosts may still be booting.
    pub(super) has_seen_cluster_run: bool,
    /// The descriptions of gone agents, of which the registry keeps only the ids.
    gone: BTreeMap<AgentId, Arc<AgentInfo>>,
}

impl History {
    /// Call this before `batch` is applied, to save the descriptions of agents that it marks as
    /// gone. Returns the agents that the batch marks or prunes, to pass to [`Self::after_batch`].
    pub(super) fn before_batch(&mut self, batch: &Batch, registry: &Registry) -> Vec<AgentId> {
        let mut named = Vec::new();
        for operation in &batch.operations {
            match operation {
                Operation::MarkGone { agent_id, .. } => {
                    let unreachable = registry
                        .unreachable()
                        .get(agent_id)
                        .map(|marked| &marked.admission);
                    if let Some(admission) = registry.admitted().get(agent_id).or(unreachable) {
                        self.gone.insert(agent_id.clone(), admission.info.clone());
                        named.push(agent_id.clone());
                    }
                }
                Operation::Prune { gone, .. } => named.extend_from_slice(gone),
                _ => {}
            }
        }
        named
    }

    /// Call this after the batch was applied. Drops the saved description of each agent in `named`
    /// that the registry does not list as gone.
    pub(super) fn after_batch(&mut self, named: &[AgentId], registry: &Registry) {
        for id in named {
            if !registry.gone().contains_key(id) {
                self.gone.remove(id);
            }
        }
    }

    /// Drops the descriptions of agents that the registry no longer lists as gone. Call this after
    /// a snapshot has replaced the registry.
    pub(super) fn after_snapshot(&mut self, registry: &Registry) {
        self.gone.retain(|id, _| registry.gone().contains_key(id));
    }
}

impl MasterNode {
    /// The last known description of an agent that was marked gone. `None` if this master started
    /// from a snapshot that was taken after the agent was marked gone.
    #[must_use]
    pub fn gone_agent(&self, id: &AgentId) -> Option<&Arc<AgentInfo>> {
        self.history.gone.get(id)
    }
}
