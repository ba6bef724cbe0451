//! Targets select the nodes that a step or a random fault affects. Scenarios write them like
//! `leader`, `agent-3` or `40% of agents`.

use super::Cluster;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;

/// The kind of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A master, or a bare replica of the log.
    Master,
    /// An agent.
    Agent,
    /// An executor in a container of an agent.
    Executor,
    /// A framework's scheduler.
    Framework,
}

/// Selects nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The master that leads.
    Leader,
    /// The masters that do not lead.
    Followers,
    /// The instance that leads the replicated scheduler with this name.
    LeaderOf(String),
    /// One node, by name.
    Named(String),
    /// This many nodes of a role, drawn at random.
    Random(u32, Role),
    /// One follower, drawn at random.
    RandomFollower,
    /// A share of the nodes of a role, in per cent, drawn at random.
    Share(u32, Role),
    /// All nodes of a role.
    All(Role),
    /// All agents with this attribute, such as `rack=r1`.
    Attribute(String, String),
    /// All nodes except executors.
    Everyone,
    /// The nodes of several targets.
    List(Vec<Target>),
}

/// The valid forms, for error messages.
pub(crate) const FORMS: &str = "leader, follower, followers, everyone, all agents, random agent, \
    3 agents, 40% of agents, an attribute of agents such as rack=r1, or a node's name such as \
    master-1, agent-3 or a framework's, or leader of NAME for a replicated scheduler";

fn role(text: &str) -> Option<Role> {
    match text {
        "master" | "masters" => Some(Role::Master),
        "agent" | "agents" => Some(Role::Agent),
        "framework" | "frameworks" => Some(Role::Framework),
        "executor" | "executors" => Some(Role::Executor),
        _ => None,
    }
}

impl Target {
    /// Parses a target.
    ///
    /// # Errors
    /// When the text is not a target. The message lists the valid forms.
    pub(crate) fn parse(text: &str) -> Result<Target, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let wrong = || format!("'{text}' is not a valid target: write {FORMS}");
        match words.as_slice() {
            ["leader"] => Ok(Target::Leader),
            ["leader", "of", name] => Ok(Target::LeaderOf((*name).to_owned())),
            ["followers"] => Ok(Target::Followers),
            ["follower"] => Ok(Target::RandomFollower),
            ["everyone"] => Ok(Target::Everyone),
            ["all", kind] => role(kind).map(Target::All).ok_or_else(wrong),
            ["random", kind] => role(kind).map(|r| Target::Random(1, r)).ok_or_else(wrong),
            [share, "of", kind] => {
                let share = share.strip_suffix('%').and_then(|n| n.parse().ok());
                let share: u32 = share.filter(|share| *share <= 100).ok_or_else(wrong)?;
                role(kind)
                    .map(|r| Target::Share(share, r))
                    .ok_or_else(wrong)
            }
            [count, kind] if role(kind).is_some() => {
                let count = count.parse().map_err(|_| wrong())?;
                role(kind)
                    .map(|r| Target::Random(count, r))
                    .ok_or_else(wrong)
            }
            [plural @ ("masters" | "agents" | "frameworks" | "executors")] => {
                role(plural).map(Target::All).ok_or_else(wrong)
            }
            [word] => match word.split_once('=') {
                Some((name, value)) if !name.is_empty() && !value.is_empty() => {
                    Ok(Target::Attribute(name.to_owned(), value.to_owned()))
                }
                Some(_) => Err(wrong()),
                None => Ok(Target::Named((*word).to_owned())),
            },
            _ => Err(wrong()),
        }
    }

    /// The names of nodes that the target contains. The caller checks that the cluster has these
    /// nodes.
    pub fn names(&self) -> Vec<&str> {
        match self {
            Target::Named(name) => vec![name],
            Target::List(list) => list.iter().flat_map(Target::names).collect(),
            _ => Vec::new(),
        }
    }
}

impl Target {
    /// The largest number of nodes that the target can select. Executors are not counted, since
    /// their number has no limit.
    #[must_use]
    pub fn count_max(&self, cluster: &Cluster) -> u32 {
        let masters = cluster.masters + cluster.spare_masters;
        let agents = cluster.agents.count();
        match self {
            Target::Leader | Target::LeaderOf(_) | Target::RandomFollower | Target::Named(_) => 1,
            Target::Followers | Target::All(Role::Master) => masters,
            Target::Random(count, _) => *count,
            Target::Attribute(..) | Target::All(_) | Target::Share(..) => agents,
            Target::Everyone => masters + agents,
            Target::List(list) => list.iter().map(|one| one.count_max(cluster)).sum(),
        }
    }

    /// The names of replicated schedulers that the target contains. The caller checks that the
    /// scenario has them.
    pub fn schedulers(&self) -> Vec<&str> {
        match self {
            Target::LeaderOf(name) => vec![name],
            Target::List(list) => list.iter().flat_map(Target::schedulers).collect(),
            _ => Vec::new(),
        }
    }

    /// The attributes that the target contains. The caller checks that some agent has each of them.
    pub fn attributes(&self) -> Vec<(&str, &str)> {
        match self {
            Target::Attribute(name, value) => vec![(name, value)],
            Target::List(list) => list.iter().flat_map(Target::attributes).collect(),
            _ => Vec::new(),
        }
    }
}

struct TargetVisitor;

impl<'de> Visitor<'de> for TargetVisitor {
    type Value = Target;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FORMS}; or a list of those")
    }
    fn visit_str<E: de::Error>(self, text: &str) -> Result<Target, E> {
        Target::parse(text).map_err(E::custom)
    }
    fn visit_seq<A: de::SeqAccess<'de>>(self, mut seq: A) -> Result<Target, A::Error> {
        let mut list = Vec::new();
        while let Some(target) = seq.next_element()? {
            list.push(target);
        }
        Ok(Target::List(list))
    }
}

impl<'de> Deserialize<'de> for Target {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Target, D::Error> {
        deserializer.deserialize_any(TargetVisitor)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = |role: &Role| match role {
            Role::Master => "masters",
            Role::Agent => "agents",
            Role::Executor => "executors",
            Role::Framework => "frameworks",
        };
        match self {
            Target::Leader => f.write_str("leader"),
            Target::LeaderOf(name) => write!(f, "leader of {name}"),
            Target::Followers => f.write_str("followers"),
            Target::RandomFollower => f.write_str("follower"),
            Target::Named(name) => f.write_str(name),
            Target::Random(count, role) => write!(f, "{count} {}", kind(role)),
            Target::Share(share, role) => write!(f, "{share}% of {}", kind(role)),
            Target::All(role) => write!(f, "all {}", kind(role)),
            Target::Attribute(name, value) => write!(f, "{name}={value}"),
            Target::Everyone => f.write_str("everyone"),
            Target::List(list) => {
                let names: Vec<String> = list.iter().map(ToString::to_string).collect();
                f.write_str(&names.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_read_as_people_write_them() {
        for (text, target) in [
            ("leader", Target::Leader),
            ("40% of agents", Target::Share(40, Role::Agent)),
            ("random master", Target::Random(1, Role::Master)),
            ("3 agents", Target::Random(3, Role::Agent)),
            ("agents", Target::All(Role::Agent)),
            ("agent-3", Target::Named("agent-3".into())),
            ("rack=r1", Target::Attribute("rack".into(), "r1".into())),
        ] {
            assert_eq!(Target::parse(text), Ok(target), "{text}");
        }
        for bad in [
            "",
            "140% of agents",
            "some of agents",
            "random thing",
            "a b c d",
            "rack=",
        ] {
            assert!(Target::parse(bad).is_err(), "{bad}");
        }
    }
}
