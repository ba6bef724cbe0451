use super::AgentRow;
use crate::model::{Agent, AgentState, Cluster};
use crate::query::natural;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};

/// Up to this many agents, the map is rendered in the page. Larger maps are drawn by a script.
pub const CELLS_IN_PAGE: usize = 500;

/// All agents that are not gone, in groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "AgentMap"))]
pub struct Map {
    pub groups: Vec<Group>,
    /// What the agents are grouped by: `zone`, `region`, or an attribute's name.
    pub by: String,
    /// The values that the user can choose for `by`.
    pub choices: Vec<String>,
}

/// Agents with the same zone, region or attribute.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "AgentGroup"))]
pub struct Group {
    pub name: String,
    /// One character per agent, sorted by host. For an active agent, a digit from `0` to `9` shows
    /// how full it is, in tenths. Otherwise a letter shows its state: `u` unreachable, `m` missing,
    /// `d` disconnected, `r` draining, `a` otherwise out of service.
    pub cells: String,
    /// The group's agents. Only filled in if the cluster is small.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agents: Vec<AgentRow>,
}

fn cell(agent: &Agent, cluster: &Cluster) -> char {
    match agent.state {
        AgentState::Unreachable => 'u',
        AgentState::Missing => 'm',
        AgentState::Disconnected => 'd',
        AgentState::Draining => 'r',
        AgentState::InUse => {
            let share = cluster.used_on(agent).share(&agent.total);
            char::from(b'0' + (share * 10.0).clamp(0.0, 9.0) as u8)
        }
        _ => 'a',
    }
}

/// The name of the agent's group when the map is grouped by `by`.
fn group_of<'a>(agent: &'a Agent, by: &str) -> &'a str {
    match by {
        "zone" => &agent.zone,
        "region" => &agent.region,
        _ => {
            let found = agent.attributes.iter().find(|(key, _)| **key == *by);
            found.map_or("", |(_, value)| value)
        }
    }
}

/// Groups the agents as `by` specifies, leaving out gone agents. Groups are sorted by name and
/// their agents by host name, which is the order in which the map shows them.
fn groups<'a>(cluster: &'a Cluster, by: &str) -> Vec<(&'a str, Vec<&'a Agent>)> {
    let mut groups: HashMap<&str, Vec<&Agent>> = HashMap::new();
    for agent in cluster
        .agents()
        .values()
        .filter(|agent| agent.state != AgentState::Gone)
    {
        groups.entry(group_of(agent, by)).or_default().push(agent);
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_unstable_by(|a, b| natural(a.0, b.0).then_with(|| a.0.cmp(b.0)));
    for (_, agents) in &mut groups {
        agents.sort_unstable_by(|a, b| {
            natural(&a.hostname, &b.hostname).then_with(|| a.id.cmp(&b.id))
        });
    }
    groups
}

/// The maximum number of groups in the default grouping. More are hard to read.
const GROUPS: usize = 64;

/// The available groupings. The agents of a cluster have the same attribute names, so sampling a
/// few is enough.
fn choices(cluster: &Cluster) -> Vec<String> {
    let mut choices = vec!["zone".to_string(), "region".to_string()];
    for agent in cluster.agents().values().take(100) {
        for (key, _) in agent.attributes.iter() {
            let is_new = key.len() < 40 && !choices.iter().any(|known| **known == **key);
            if is_new && choices.len() < 12 {
                choices.push(key.to_string());
            }
        }
    }
    choices
}

/// Chooses the grouping: the requested one if it is available, or else the attribute `rack`, or the
/// zone if there are many racks.
fn chosen<'a>(cluster: &Cluster, choices: &[String], asked: &'a str) -> &'a str {
    let is_known = |by: &str| choices.iter().any(|choice| choice == by);
    if is_known(asked) {
        return asked;
    }
    let agents = cluster.agents().values();
    let racks: HashSet<&str> = agents.map(|agent| group_of(agent, "rack")).collect();
    if is_known("rack") && racks.len() <= GROUPS {
        "rack"
    } else {
        "zone"
    }
}

/// Builds the complete map, with a cell for every agent.
#[must_use]
pub fn map(cluster: &Cluster, asked: &str) -> Map {
    let choices = choices(cluster);
    let by = chosen(cluster, &choices, asked).to_string();
    let is_small = cluster.agents().len() <= CELLS_IN_PAGE;
    let rows = |agents: &[&Agent]| {
        if !is_small {
            return Vec::new();
        }
        agents
            .iter()
            .map(|agent| AgentRow::new(agent, cluster))
            .collect()
    };
    let groups = groups(cluster, &by)
        .into_iter()
        .map(|(name, agents)| Group {
            name: name.to_string(),
            cells: agents.iter().map(|agent| cell(agent, cluster)).collect(),
            agents: rows(&agents),
        });
    Map {
        groups: groups.collect(),
        by,
        choices,
    }
}

/// The map for embedding in a page. In a large cluster it has one empty group, and a script fetches
/// and draws the cells.
#[must_use]
pub fn map_in_page(cluster: &Cluster, asked: &str) -> Map {
    if cluster.agents().len() <= CELLS_IN_PAGE {
        return map(cluster, asked);
    }
    let choices = choices(cluster);
    let by = chosen(cluster, &choices, asked).to_string();
    Map {
        groups: vec![Group::default()],
        by,
        choices,
    }
}

/// Returns the agent shown by the cell at `index` in one group of the map.
#[must_use]
pub fn agent_at(cluster: &Cluster, by: &str, group: &str, index: usize) -> Option<AgentRow> {
    let groups = groups(cluster, by);
    let (_, agents) = groups.iter().find(|(name, _)| *name == group)?;
    Some(AgentRow::new(agents.get(index)?, cluster))
}
