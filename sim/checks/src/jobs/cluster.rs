//! Tracks which agents a scheduler could really use, and when.

use super::Context;
use std::collections::BTreeMap;
use tepui_core::ids::AgentId;

/// A run must start if its start window has a fault-free period of this many milliseconds.
const CALM: i64 = 10_000;
/// If an agent is usable for less than this many milliseconds, it may not have answered any ping,
/// so it still counts as away.
const RETURN_MIN: i64 = 5_000;

/// The periods in which a condition has held in all samples, oldest first.
#[derive(Debug, Default)]
pub(super) struct Periods {
    all: Vec<(i64, i64)>,
    is_open: bool,
}

impl Periods {
    pub(super) fn sample(&mut self, now: i64, holds: bool) {
        match self.all.last_mut() {
            Some((_, end)) if holds && self.is_open => *end = now,
            _ if holds => self.all.push((now, now)),
            _ => {}
        }
        self.is_open = holds;
    }

    /// Closes the current period, because the tracked condition was false at some time since the
    /// last sample.
    pub(super) fn interrupt(&mut self) {
        self.is_open = false;
    }

    /// Finds a recorded period that overlaps the interval between `from` and `to` by at least 10 s.
    pub(super) fn calm_in(&self, from: i64, to: i64) -> Option<(i64, i64)> {
        let mut all = self.all.iter().copied();
        all.find(|(start, end)| to.min(*end) - from.max(*start) >= CALM)
    }
}

#[derive(Debug)]
struct Agent {
    hostname: String,
    /// Since when the agent has been usable, if it is.
    usable_since: Option<i64>,
    /// The time since which the agent has been unavailable. This time is not reset if the agent
    /// comes back too briefly to answer a ping.
    away_since: Option<i64>,
    /// The latest time at which a master may have marked the agent as unreachable.
    maybe_unreachable: i64,
}

/// The state of the cluster at the latest sample.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub(super) now: i64,
    agents: BTreeMap<AgentId, Agent>,
    /// Whether at least one agent can reach both a majority of the masters and a scheduler
    /// instance. The agent need not have found the leader yet.
    pub(super) has_agent: bool,
    /// The periods in which `has_agent` was true.
    pub(super) had_agent: Periods,
}

impl Cluster {
    /// Samples the cluster. Assumes that no master marks an agent as unreachable before it was away
    /// for `agent_timeout`.
    pub(super) fn sample(&mut self, cx: &Context<'_>, agent_timeout: i64) {
        let now = cx.wall().0;
        let mut usable = cx.usable_agents();
        if let Some(leading) = cx.leading() {
            // An agent gets no offers from its drain until it is reactivated.
            usable.retain(|agent_id, _| !leading.operator_state().marks.contains_key(*agent_id));
        }
        self.now = now;
        for (agent_id, hostname) in &usable {
            let entry = self.agents.entry(AgentId::clone(agent_id));
            entry.or_insert_with(|| Agent {
                hostname: String::from(*hostname),
                usable_since: None,
                away_since: None,
                maybe_unreachable: 0,
            });
        }
        for (agent_id, agent) in &mut self.agents {
            if !usable.contains_key(agent_id) {
                agent.usable_since = None;
                if now - *agent.away_since.get_or_insert(now) >= agent_timeout {
                    agent.maybe_unreachable = now;
                }
            } else if now - *agent.usable_since.get_or_insert(now) >= RETURN_MIN {
                agent.away_since = None;
            }
        }
        self.has_agent = !cx.connected_agents().is_empty();
        self.had_agent.sample(now, self.has_agent);
    }

    /// Whether a fault separates the agent from the majority of the masters at this moment.
    pub(super) fn is_cut_off(&self, cx: &Context<'_>, agent_id: &AgentId) -> bool {
        let agent = self.agents.get(agent_id);
        agent.is_some_and(|agent| !cx.connected_agents().contains(&agent.hostname.as_str()))
    }

    /// For how long the agent has been registered with the leader; `None` if it is not.
    pub(super) fn usable_for(&self, agent_id: &AgentId) -> Option<i64> {
        Some(self.now - self.agents.get(agent_id)?.usable_since?)
    }

    /// The hosts whose agents have been usable for at least this long.
    pub(super) fn usable_hosts(&self, least: i64) -> impl Iterator<Item = &str> {
        let is_usable = move |at: i64| self.now - at >= least;
        let agents = self.agents.values();
        let usable = agents.filter(move |agent| agent.usable_since.is_some_and(is_usable));
        usable.map(|agent| agent.hostname.as_str())
    }

    /// Whether a master may have reported the agent as unreachable at `since` or later.
    pub(super) fn was_maybe_unreachable(&self, agent_id: &AgentId, since: i64) -> bool {
        let agent = self.agents.get(agent_id);
        agent.is_none_or(|agent| agent.maybe_unreachable >= since)
    }
}
