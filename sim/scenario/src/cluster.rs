//! The cluster in a scenario: masters, agents, the network, disks and clocks.

use super::Settings;
use crate::Latency;
use crate::units::{Chance, Span};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use tepui_core::allocator::AgentOrder;

/// Which kinds of nodes a cluster has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Masters, agents and frameworks.
    #[default]
    Whole,
    /// Only replicas of the log, without the rest of the master.
    Log,
}

/// The release that a node runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Release {
    /// The current release. `current` is an alias.
    #[default]
    #[serde(alias = "current")]
    Present,
    /// The previous release. `previous` and `oldest` are aliases. Such a node runs the current
    /// code, but sends and stores only the fields that the previous release had.
    #[serde(alias = "previous", alias = "oldest")]
    Former,
}

/// The cluster.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Cluster {
    /// Which kinds of nodes the cluster has.
    pub kind: Kind,
    /// The release that all nodes run at the start.
    pub release: Release,
    /// The initial number of masters.
    pub masters: u32,
    /// How many more masters can be added while the cluster runs. They are started when they are
    /// added.
    pub spare_masters: u32,
    /// The number of agents, or a list of agent groups.
    pub agents: Agents,
    /// The resources of each agent, unless its group sets others.
    pub resources: String,
    /// If this list is not empty, the seed selects one entry for each agent, which replaces the
    /// agent's `resources`.
    pub random_resources: Vec<String>,
    /// The revocable resources that each agent lends in addition to its own, such as `cpus:2`.
    pub revocable: String,
    /// The attributes of each agent, unless its group sets others; `{n}` stands for the agent's
    /// number.
    pub attributes: String,
    /// The order in which masters offer agents: `random`, or a placement policy such as `bestfit`.
    #[cfg_attr(test, schemars(with = "Option<crate::reference::forms::Order>"))]
    pub agent_order: Option<AgentOrder>,
    /// Overrides for the masters' configuration.
    pub master: Settings,
    /// Overrides for the agents' configuration.
    pub agent: Settings,
    /// Overrides for the executors' configuration.
    pub executor: Settings,
    /// Overrides for the schedulers' configuration.
    pub scheduler: Settings,
    /// The normal behaviour of the network, without faults.
    pub network: Net,
    /// The normal behaviour of disks, without faults.
    pub disk: Disks,
    /// The normal behaviour of the agents' hosts, without faults.
    pub host: Hosts,
    /// The normal behaviour of clocks, without faults.
    pub clock: Clocks,
    /// A snapshot of a real cluster from which the run starts, as written by `tepui rehearse
    /// --scenario`.
    pub copy: Option<serde_json::Value>,
}

impl Default for Cluster {
    fn default() -> Self {
        Cluster {
            kind: Kind::Whole,
            release: Release::Present,
            masters: 3,
            spare_masters: 0,
            agents: Agents::Count(0),
            resources: String::from("cpus:16;mem:65536;disk:102400;ports:[31000-32000]"),
            random_resources: Vec::new(),
            revocable: String::new(),
            attributes: String::new(),
            agent_order: None,
            master: Settings::default(),
            agent: Settings::default(),
            executor: Settings::default(),
            scheduler: Settings::default(),
            network: Net::default(),
            disk: Disks::default(),
            host: Hosts::default(),
            clock: Clocks::default(),
            copy: None,
        }
    }
}

impl Cluster {
    /// The number and the host name of each agent whose group sets `hostname`.
    pub fn hostnames(&self) -> impl Iterator<Item = (u32, String)> {
        let groups = match &self.agents {
            Agents::Groups(groups) => &groups[..],
            Agents::Count(_) => &[],
        };
        let each = groups
            .iter()
            .flat_map(|group| (0..group.count).map(|_| group.hostname.as_ref()));
        let named =
            |(n, name): (u32, Option<&String>)| Some((n, name?.replace("{n}", &n.to_string())));
        (1..).zip(each).filter_map(named)
    }

    /// Maps each host name, and each name of the form `agent-N`, to the numbers of the agents that
    /// it selects.
    #[must_use]
    pub fn agent_names(&self) -> BTreeMap<String, Vec<u32>> {
        let mut names: BTreeMap<String, Vec<u32>> = BTreeMap::new();
        for (number, hostname) in self.hostnames() {
            names.entry(hostname).or_default().push(number);
        }
        names.extend((1..=self.agents.count()).map(|n| (format!("agent-{n}"), vec![n])));
        names
    }
}

/// The agents of a cluster.
#[derive(Clone, Debug)]
pub enum Agents {
    /// This many identical agents.
    Count(u32),
    /// Groups of identical agents. Agents are numbered consecutively across the groups.
    Groups(Vec<AgentGroup>),
}

impl Agents {
    /// The total number of agents.
    #[must_use]
    pub fn count(&self) -> u32 {
        match self {
            Agents::Count(count) => *count,
            Agents::Groups(groups) => groups.iter().map(|group| group.count).sum(),
        }
    }
}

/// A group of identical agents.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AgentGroup {
    /// The number of agents.
    pub count: u32,
    /// The resources of each agent.
    pub resources: Option<String>,
    /// The attributes of each agent; `{n}` stands for the agent's number.
    pub attributes: Option<String>,
    /// The host name of each agent; `{n}` stands for the agent's number. The default is
    /// `agent-{n}`. As a target, `agent-3` is always the third agent.
    pub hostname: Option<String>,
}

struct AgentsVisitor;

impl<'de> Visitor<'de> for AgentsVisitor {
    type Value = Agents;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number of agents, or a list of groups with a count each")
    }
    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Agents, E> {
        let count = u32::try_from(value).map_err(|_| E::custom("too many agents"))?;
        Ok(Agents::Count(count))
    }
    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Agents, E> {
        let count = u32::try_from(value).map_err(|_| E::custom("not a number of agents"))?;
        Ok(Agents::Count(count))
    }
    fn visit_seq<A: de::SeqAccess<'de>>(self, mut seq: A) -> Result<Agents, A::Error> {
        let mut groups = Vec::new();
        while let Some(group) = seq.next_element()? {
            groups.push(group);
        }
        Ok(Agents::Groups(groups))
    }
}

impl<'de> Deserialize<'de> for Agents {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Agents, D::Error> {
        deserializer.deserialize_any(AgentsVisitor)
    }
}

/// Network settings. All are optional.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Net {
    /// The one-way latency between hosts.
    pub latency: Option<Latency>,
    /// The probability that a datagram between masters is lost.
    pub loss: Chance,
    /// The probability that a datagram between masters arrives twice.
    pub duplication: Chance,
    /// The longest delay between a datagram and its duplicate.
    pub duplication_delay: Option<Span>,
    /// How long data may stay unacknowledged during a partition before the connection breaks.
    pub stall_timeout: Option<Span>,
    /// The timeout of a connection attempt that gets no response.
    pub connect_timeout: Option<Span>,
}

/// Disk settings. All are optional.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Disks {
    /// How long it takes to write and sync data.
    pub latency: Option<Latency>,
    /// The probability that a sync takes much longer than usual.
    pub stall: Chance,
    /// The maximum extra time that a stalled sync takes.
    pub stall_for: Option<Span>,
}

/// Host settings. All are optional.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Hosts {
    /// The probability that a container or a process starts late, as when its files must be fetched
    /// first.
    pub late: Chance,
    /// The longest delay of a container or process that starts late.
    pub late_by: Option<Span>,
}

/// Clock settings. Each node's clock error is drawn at random within these bounds.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Clocks {
    /// The largest error of wall clocks, in either direction.
    pub skew: Option<Span>,
    /// The maximum drift of monotonic clocks, in parts per million, in either direction.
    pub drift_ppm: u32,
}
