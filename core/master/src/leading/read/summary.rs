//! Summary counts of the leader's state, such as the number of registered agents, and which agents
//! and frameworks are connected. They are cheap to read in a cluster of any size.

use super::super::Leading;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, OfferId, TaskId};
use tepui_core::model::{Offer, TaskState};
use tepui_core::time::Wall;

/// Counts that are kept up to date all the time: reading them is cheap in a cluster of any size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// When this master was elected.
    pub elected_at: Wall,
    /// Agents that are registered.
    pub agents: usize,
    /// The number of agents in the registry that have not yet registered again with this leader.
    pub agents_missing: usize,
    /// Agents marked unreachable.
    pub agents_unreachable: usize,
    /// Agents marked gone.
    pub agents_gone: usize,
    /// Frameworks that have not ended.
    pub frameworks: usize,
    /// The number of offers that are still valid.
    pub offers: usize,
    /// Tasks in each state, in the order of [`TaskState::ALL`].
    pub tasks: [usize; TaskState::COUNT],
}

impl Leading {
    /// Counts of agents, frameworks, offers and tasks. Cheap, because they are always up to date.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary {
            elected_at: self.elected_at(),
            agents: self.agents.len(),
            agents_missing: self.agents.recovered().len(),
            agents_unreachable: self.agents.unreachable().len(),
            agents_gone: self.agents.gone().len(),
            frameworks: self.frameworks.len(),
            offers: self.offers.len(),
            tasks: self.tasks.tally(),
        }
    }

    /// Whether a framework is subscribed; `None` if it has ended or is unknown.
    #[must_use]
    pub fn is_subscribed(&self, id: &FrameworkId) -> Option<bool> {
        let index = self.frameworks.find(id)?;
        Some(self.frameworks[index].peer.is_some())
    }

    /// All valid offers.
    pub fn standing_offers(&self) -> impl Iterator<Item = (&OfferId, &Arc<Offer>)> {
        let offers = self.offers.iter();
        offers.map(|(_, offered)| (&offered.offer.id, &offered.offer))
    }

    /// The ids of registered agents, and whether each is connected.
    pub fn known_agents(&self) -> impl Iterator<Item = (&AgentId, bool)> {
        let known = self.agents.by_id();
        known.map(|(id, index)| (id, self.agents[index].peer.is_some()))
    }

    /// The tasks that schedulers have asked about, on agents that have not returned since the
    /// election. The leader has no other record of these tasks.
    pub fn tasks_on_missing_agents(
        &self,
    ) -> impl Iterator<Item = (&AgentId, &FrameworkId, &TaskId)> {
        let asked = self.tasks.pending_queries().iter();
        let missing = asked.filter(|(id, _)| self.agents.recovered().contains_key(*id));
        missing.flat_map(|(id, tasks)| {
            let tasks = tasks.iter();
            tasks.map(move |(framework, task)| (id, framework, task))
        })
    }

    /// Frameworks that have not ended, and whether their schedulers are subscribed.
    pub fn known_frameworks(&self) -> impl Iterator<Item = (&FrameworkId, bool)> {
        let known = self.frameworks.by_id();
        known.map(|(_, framework)| (&framework.id, framework.peer.is_some()))
    }

    /// The ids of the frameworks that were removed, but are still listed as completed.
    pub fn ended_frameworks(&self) -> impl Iterator<Item = &FrameworkId> {
        let ended = self.frameworks.ended().iter();
        ended.filter_map(|ended| ended.info.id.as_ref())
    }
}
