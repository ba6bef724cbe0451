//! The results of queries to the leader's allocator and to the planner.

use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// The subject of a `why` query. Empty strings count as absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WhyQuestion {
    /// The framework's id or name.
    pub framework: String,
    pub role: String,
    /// The name of the application, or the id of the task, that the question is about.
    pub app: String,
    /// The resources of a hypothetical task, such as `cpus=1,mem=2g,ports=80`.
    pub shape: String,
}

/// An explanation of why something is not being scheduled.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Why {
    /// The subject of the query, as a display name.
    pub asked: String,
    /// When the wait began, if known.
    pub waits_since: Option<Moment>,
    /// The causes, most important first.
    pub causes: Vec<Cause>,
    /// Short descriptions of the possible causes that were checked and ruled out.
    pub ruled_out: Vec<String>,
    /// Whether the scheduler reports which resources it is waiting for. If not, the explanation is
    /// based only on the offers that it received.
    pub is_asking: bool,
}

/// One cause that blocks scheduling.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Cause {
    /// The cause's id, such as `C1`.
    pub id: String,
    pub stops: Stops,
    /// A one-sentence description of the cause.
    pub text: String,
    /// How many agents this cause excludes.
    #[serde(default)]
    pub agents: usize,
    #[serde(default)]
    pub remedies: Vec<Remedy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Stops {
    All,
    Some,
}

/// A suggested fix.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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

/// A query for how many tasks with given resources would fit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// The resources of each task, such as `cpus=1,mem=2048`.
    pub shape: String,
    pub count: u64,
}

/// How many tasks with the requested resources fit now.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Fit {
    pub shape: String,
    pub wanted: u64,
    pub fits: u64,
    /// How many tasks would fit if only the cluster's total free resources mattered.
    pub by_totals: u64,
    /// The reasons why agents cannot run another such task.
    pub in_the_way: Vec<WrongAgents>,
}

/// A group of agents that cannot run another such task, all for the same reason.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WrongAgents {
    pub reason: String,
    pub agents: u64,
}
