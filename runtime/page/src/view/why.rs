//! Answers of the leader's allocator and of the planner.

use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// The subject of a `why` query. Empty strings count as absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WhyQuestion {
    /// An id or a name.
    pub framework: String,
    pub role: String,
    /// An application, or a task's id.
    pub app: String,
    /// As in `cpus=1,mem=2g,ports=80`.
    pub shape: String,
}

/// Why something waits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Why {
    /// The subject of the query, as a display name.
    pub asked: String,
    /// Since when it waits, if that is known.
    pub waits_since: Option<Moment>,
    /// The causes, most important first.
    pub causes: Vec<Cause>,
    /// Checks that found nothing, in a few words each.
    pub ruled_out: Vec<String>,
    /// Whether the scheduler reports what it is waiting for. Otherwise only its offers are known.
    pub is_asking: bool,
}

/// One cause that blocks scheduling.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cause {
    /// As in `C1`.
    pub id: String,
    pub stops: Stops,
    /// One sentence.
    pub text: String,
    /// How many agents this cause excludes.
    #[serde(default)]
    pub agents: usize,
    #[serde(default)]
    pub remedies: Vec<Remedy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stops {
    All,
    Some,
}

/// What would help.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Remedy {
    pub text: String,
    /// Arguments for `tepui`; empty if no command helps.
    #[serde(default)]
    pub command: Vec<String>,
}

/// The arguments of `tepui VERB NAME FLAGS`. Frameworks choose the names, so a name that looks like
/// a flag goes after `--`.
#[must_use]
pub fn arguments<'a>(verb: &'a str, name: &'a str, flags: &[&'a str]) -> Vec<&'a str> {
    match name.starts_with('-') {
        true => [&[verb], flags, &["--", name]].concat(),
        false => [&[verb, name], flags].concat(),
    }
}

/// How many tasks of one shape to place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// As in `cpus=1,mem=2048`.
    pub shape: String,
    pub count: u64,
}

/// How many tasks of one shape fit now.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Fit {
    pub shape: String,
    pub wanted: u64,
    pub fits: u64,
    /// How many would fit going by the total free resources alone.
    pub by_totals: u64,
    /// Why agents cannot take one more.
    pub in_the_way: Vec<WrongAgents>,
}

/// Agents that cannot take one more task, for the same reason.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WrongAgents {
    pub reason: String,
    pub agents: u64,
}
