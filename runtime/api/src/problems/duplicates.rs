//! Detects two hosts with the same identity.

use super::conditions::LISTED;
use super::notes::UNVERIFIED_VOLUMES;
use super::{Fault, Finder};
use crate::link;
use crate::model::{Agent, AgentState, Cluster};
use crate::time::Moment;
use std::collections::HashMap;

/// Reports cloned agents that the leader refuses, and host keys that two hosts share.
pub(super) fn find(cluster: &Cluster, _: Moment, found: &mut Finder) {
    let all = cluster.duplicates.iter();
    let refused = all.filter(|copy| copy.accepted_with_data_of.is_none());
    for copy in refused.take(LISTED) {
        let command = ["agents", &*copy.agent_id];
        let page = link::agent(&copy.agent_id);
        found.add(1, Some(copy.since), &copy.text, (page, &command));
    }
    for [one, other] in shared_keys(cluster).into_iter().take(LISTED) {
        let text = format!(
            "The agents at {} and {} use the same host key. Stop the one that is a copy, move its \
             security directory away, and join it again",
            one.address, other.address
        );
        found.add(1, None, text, (link::agent(&other.id), &["hosts"]));
    }
}

/// Returns pairs of connected agents that have the same host key but different IP addresses. Agents
/// with the same IP address may share a key, because one host can run several agents.
fn shared_keys(cluster: &Cluster) -> Vec<[&Agent; 2]> {
    fn ip(agent: &Agent) -> Option<&str> {
        Some(agent.address.rsplit_once(':')?.0)
    }
    let mut first_by_key: HashMap<u64, &Agent> = HashMap::new();
    let mut pairs = Vec::new();
    for agent in cluster.agents().values() {
        let is_connected = !agent.state.is_away() && agent.state != AgentState::Gone;
        if let Some(key) = agent.host_id
            && is_connected
        {
            let first = *first_by_key.entry(key).or_insert(agent);
            if ip(first) != ip(agent) {
                pairs.push([first, agent]);
            }
        }
    }
    pairs
}

/// Returns a note for each agent that the leader accepted although its volumes may be an outdated
/// copy.
pub(super) fn unverified(cluster: &Cluster) -> impl Iterator<Item = Fault> {
    let notes = cluster.duplicates.iter().filter_map(|copy| {
        let used_at = copy.accepted_with_data_of?.near(copy.since);
        let text = format!(
            "{}. The volumes were last in use at {used_at} UTC",
            copy.text
        );
        Some(Fault {
            since: Some(copy.since),
            page: link::agent(&copy.agent_id),
            ..Fault::warning(UNVERIFIED_VOLUMES, &text, &["agents", &copy.agent_id])
        })
    });
    notes.take(LISTED)
}
