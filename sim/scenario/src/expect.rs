//! What must be true for a run to pass.

use crate::units::Span;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The names of the counts for which a scenario can set bounds.
pub const COUNTS: &[&str] = &[
    "elections",
    "leader_changes",
    "appends",
    "halts",
    "agents_admitted",
    "agents_unreachable",
    "agents_removed",
    "frameworks_removed",
    "offers",
    "task_starts",
    "task_restarts",
    "tasks_lost",
    "tasks_unreachable",
    "tasks_failed",
    "tasks_killed",
    "tasks_finished",
    "jobs_over",
    "failovers",
    "failover_ms",
    "faults",
];

/// The names of all goals, in the order in which they are checked.
pub const GOALS: &[&str] = &[
    "leader",
    "log.replicas-agree",
    "agents.registered",
    "frameworks.subscribed",
    "tasks.all-running",
    "views.agree",
    "connections.no-leak",
    "operators.done",
    "masters.changed",
    "log.stands-still",
];

/// Which nodes must run after everything was healed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Core {
    /// All nodes.
    #[default]
    All,
    /// A majority of the masters, and all other nodes. Dead masters that are not needed for a
    /// majority stay dead.
    Majority,
}

/// The last phase of a run: everything is healed, and the cluster must reach its goals.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Liveness {
    /// The time at which everything is healed. If absent, this is some time after the last fault.
    pub after: Option<Span>,
    /// How long the cluster may take to reach its goals after that.
    pub within: Span,
    /// How long the cluster must then stay unchanged. Not checked if absent.
    pub steady: Option<Span>,
    /// Which nodes must run after everything was healed.
    pub core: Core,
}

impl Default for Liveness {
    fn default() -> Self {
        Liveness {
            after: None,
            within: Span(Duration::from_secs(60)),
            steady: None,
            core: Core::All,
        }
    }
}

/// What must be true for a run to pass.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Expect {
    /// The invariants that the scenario is about. All invariants are checked in every run, whether
    /// they are listed here or not. The only exception is `masters.one-acting-leader`, which is
    /// checked only if it is listed.
    pub always: Option<Always>,
    /// The goals that the cluster must reach after everything was healed. If absent, these are all
    /// goals that apply to the cluster.
    pub eventually: Option<Vec<Eventually>>,
    /// The largest allowed values of counts.
    pub at_most: AtMost,
    /// The smallest allowed values of counts. They ensure that a run in which nothing happened does
    /// not pass.
    pub at_least: AtMost,
    /// Rare code paths that must have been taken, by the names of their probes.
    pub probes: Vec<String>,
}

impl Expect {
    /// Whether the scenario names this invariant.
    #[must_use]
    pub fn names(&self, invariant: &str) -> bool {
        match &self.always {
            Some(Always::List(list)) => list.iter().any(|name| name == invariant),
            _ => false,
        }
    }
}

/// `always: all`, or a list of invariants.
#[derive(Clone, Debug, Deserialize)]
#[serde(untagged)]
pub enum Always {
    /// The word `all`.
    Word(String),
    /// Names of invariants that this scenario is about.
    List(Vec<String>),
}

/// The highest allowed value of each counter, by the counter's name, such as `elections`.
pub type AtMost = BTreeMap<String, u64>;

/// A goal that must be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Eventually {
    /// One of [`GOALS`].
    pub goal: String,
    /// The time limit for the goal, counted from the healing. If absent, this is the end of the
    /// last phase.
    pub within: Option<Duration>,
}

/// The options of a goal.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Within {
    /// The time limit for the goal, counted from the healing.
    pub within: Option<Span>,
}

struct EventuallyVisitor;

impl<'de> Visitor<'de> for EventuallyVisitor {
    type Value = Eventually;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a goal such as tasks.all-running or { tasks.all-running: { within: 30s } }")
    }
    fn visit_str<E: de::Error>(self, text: &str) -> Result<Eventually, E> {
        Ok(Eventually {
            goal: text.to_owned(),
            within: None,
        })
    }
    fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<Eventually, A::Error> {
        let Some((goal, within)) = map.next_entry::<String, Within>()? else {
            return Err(de::Error::custom("a goal has a name"));
        };
        if map.next_key::<String>()?.is_some() {
            return Err(de::Error::custom("one goal in an entry"));
        }
        Ok(Eventually {
            goal,
            within: within.within.map(|span| span.0),
        })
    }
}

impl<'de> Deserialize<'de> for Eventually {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Eventually, D::Error> {
        deserializer.deserialize_any(EventuallyVisitor)
    }
}
