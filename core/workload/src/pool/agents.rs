//! The agents that have sent offers, each with the unused part of its last offer.

use super::supply::Supply;
use crate::Agent;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::Offer;
use tepui_core::time::{Now, Time};

/// The maximum number of tracked agents. When it is reached, the half of the agents with the oldest
/// offers is dropped. The limit is needed because the master never reports agents that are removed
/// while the scheduler is disconnected.
const AGENTS_MAX: usize = 200_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Seen {
    pub(super) agent: Arc<Agent>,
    /// The unused resources of the agent's last offer, and the time at which the scheduler returned
    /// them to the master.
    pub(super) last: Option<(Supply, Now)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Agents {
    seen: BTreeMap<AgentId, Seen>,
    /// The agents that the last event has added or changed.
    new: Vec<Arc<Agent>>,
    /// The latest agent with each host name and port.
    #[serde(default)]
    by_address: BTreeMap<(String, u16), AgentId>,
    /// The agents that were dropped because a newer agent has the same address. If a dropped agent
    /// still sends offers, both agents may be alive at that address, and both are kept.
    #[serde(default)]
    succeeded: BTreeSet<AgentId>,
    /// The masters' region, if they have named one.
    #[serde(default)]
    region: Option<String>,
}

impl Agents {
    pub(super) fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    pub(super) fn set_region(&mut self, region: Option<&str>) {
        self.region = region.map(String::from);
    }

    /// If `agent` is a host that has registered again under a new id, drops the host's previous id.
    /// This is needed because the master reports an agent's removal only to the frameworks that
    /// have tasks on it.
    fn forget_previous_id(&mut self, agent: &Agent) {
        if self.by_address.len().max(self.succeeded.len()) >= AGENTS_MAX {
            self.by_address.clear();
            self.succeeded.clear();
        }
        let address = (agent.hostname.clone(), agent.port);
        if self.succeeded.contains(&agent.id) {
            // This agent's id was assumed to be stale, because another agent appeared at its
            // address, but now it is in an offer again. The master keeps offering a dead agent
            // until that agent times out, so either of the two ids may be the stale one. Keep both,
            // and mark both as possibly stale.
            self.succeeded
                .extend(self.by_address.get(&address).cloned());
            return;
        }
        if let Some(former) = self.by_address.insert(address, agent.id.clone())
            && former != agent.id
        {
            self.seen.remove(&former);
            self.succeeded.insert(former);
        }
    }

    pub(super) fn may_be_previous_id(&self, agent_id: &AgentId) -> bool {
        self.succeeded.contains(agent_id)
    }

    pub(super) fn begin_event(&mut self) {
        self.new.clear();
    }

    /// Records the agent of an offer, and returns its shared description.
    pub(super) fn see(&mut self, offer: &Offer) -> Arc<Agent> {
        if let Some(seen) = self.seen.get(&offer.agent_id)
            && seen.agent.is_of(offer, self.region())
        {
            let known = Arc::clone(&seen.agent);
            let is_first_offer = seen.last.is_none();
            if is_first_offer {
                // The agent was only known from a stored instance, so its address is not recorded
                // yet.
                self.forget_previous_id(&known);
            }
            return known;
        }
        let agent = Arc::new(Agent::of(offer).seen_from(self.region()));
        self.seen.remove(&agent.id);
        self.forget_previous_id(&agent);
        self.remember(&agent);
        self.new.push(Arc::clone(&agent));
        agent
    }

    pub(super) fn remember(&mut self, agent: &Arc<Agent>) {
        if self.seen.len() >= AGENTS_MAX {
            let time = |seen: &Seen| seen.last.as_ref().map_or(Time::ZERO, |(_, at)| at.mono);
            let mut times: Vec<Time> = self.seen.values().map(time).collect();
            let (_, median, _) = times.select_nth_unstable(AGENTS_MAX / 2);
            self.seen.retain(|_, seen| time(seen) > *median);
        }
        self.seen.entry(agent.id.clone()).or_insert_with(|| Seen {
            agent: Arc::clone(agent),
            last: None,
        });
    }

    pub(super) fn forget(&mut self, agent_id: &AgentId) {
        self.seen.remove(agent_id);
    }

    pub(super) fn forget_unless_offered(&mut self, agent_id: &AgentId) {
        if self
            .seen
            .get(agent_id)
            .is_some_and(|seen| seen.last.is_none())
        {
            self.forget(agent_id);
        }
    }

    pub(super) fn set_last(&mut self, supply: Supply, now: Now) {
        if let Some(seen) = self.seen.get_mut(&supply.agent.id) {
            seen.last = Some((supply, now));
        }
    }

    pub(super) fn get(&self, agent_id: &AgentId) -> Option<&Arc<Agent>> {
        self.seen.get(agent_id).map(|seen| &seen.agent)
    }

    /// The unused part of the agent's last offer.
    pub(super) fn last(&self, agent_id: &AgentId) -> Option<&Supply> {
        let (supply, _) = self.seen.get(agent_id)?.last.as_ref()?;
        Some(supply)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Seen> {
        self.seen.values()
    }

    pub(super) fn newly_seen(&self) -> &[Arc<Agent>] {
        &self.new
    }
}
