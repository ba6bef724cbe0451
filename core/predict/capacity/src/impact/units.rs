//! The parts of a cluster that can fail as a whole.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use tepui_core::ids::AgentId;
use tepui_core::model::AgentInfo;
use tepui_export::{AgentState, Export};

/// The attributes that can name a rack. The first that any agent has is used.
const RACK_NAMES: [&str; 2] = ["rack", "rack_id"];

/// The same for a zone. `@zone` is the zone of an agent's `--domain`.
const ZONE_NAMES: [&str; 2] = ["@zone", "zone"];

/// What kind of part a [`Unit`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UnitKind {
    /// One machine.
    Host,
    /// The hosts whose agents have the same attribute `rack`, or else `rack_id`.
    Rack,
    /// The hosts whose agents have the same zone in their domain, or else the attribute `zone`.
    Zone,
}

impl fmt::Display for UnitKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UnitKind::Host => "host",
            UnitKind::Rack => "rack",
            UnitKind::Zone => "zone",
        })
    }
}

/// A host, a rack or a zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// Which of the three it is.
    pub kind: UnitKind,
    /// The name that users know, such as `web-7` or `r1`.
    pub name: String,
    /// The argument for `tepui rehearse --lose`, such as `web-7` or `rack=r1`.
    pub selector: String,
    /// Its reachable agents. Empty for a host that has only a master or a load balancer.
    pub agents: Vec<AgentId>,
}

fn attribute(agent: &AgentInfo, name: &str) -> Option<String> {
    if name == "@zone" {
        return Some(agent.domain.as_ref()?.zone.clone());
    }
    let found = agent.attributes.iter().find(|one| *one.name == *name)?;
    Some(found.value.to_string())
}

/// Lists the hosts, then the racks, then the zones of a cluster, each by name.
#[must_use]
pub fn units(export: &Export) -> Vec<Unit> {
    let agents = export.agents.iter();
    let agents = agents.filter(|(_, one)| !matches!(one.state, AgentState::Unreachable(_)));
    let mut hosts: BTreeMap<&str, Vec<AgentId>> = BTreeMap::new();
    for (id, _) in agents.clone() {
        let own = hosts.entry(export.host_name(id)).or_default();
        own.push(id.clone());
    }
    for topology in export.topology.iter() {
        for daemon in topology.masters.iter().chain(&topology.balancers) {
            if daemon.agents.is_empty() && daemon.answers {
                hosts.entry(&daemon.host).or_default();
            }
        }
    }
    let mut all = Vec::from_iter(hosts.into_iter().map(|(name, agents)| Unit {
        kind: UnitKind::Host,
        name: name.into(),
        selector: name.into(),
        agents,
    }));
    for (kind, keys) in [(UnitKind::Rack, RACK_NAMES), (UnitKind::Zone, ZONE_NAMES)] {
        let is_used = |key: &&str| {
            let mut agents = agents.clone();
            agents.any(|(_, agent)| attribute(&agent.info, key).is_some())
        };
        let Some(key) = keys.into_iter().find(is_used) else {
            continue;
        };
        let mut groups: BTreeMap<String, Vec<AgentId>> = BTreeMap::new();
        for (id, agent) in agents.clone() {
            if let Some(name) = attribute(&agent.info, key) {
                groups.entry(name).or_default().push(id.clone());
            }
        }
        all.extend(groups.into_iter().map(|(name, agents)| Unit {
            kind,
            selector: format!("{key}={name}"),
            name,
            agents,
        }));
    }
    all
}
