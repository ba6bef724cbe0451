//! What must be true for a run to pass.

use crate::ExpectedSubmission;
use crate::units::{Span, parse_duration};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The names of the counters for which a scenario can set bounds. The comments appear in the
/// scenario reference, and each must fit on one line.
pub const COUNTS: &[&str] = &[
    // Elections that a master won.
    "elections",
    // Elections that were won by a master other than the previous leader.
    "leader_changes",
    // Values that were acknowledged to clients of a cluster of kind `log`.
    "appends",
    // Processes that halted themselves.
    "halts",
    // Agents that were admitted.
    "agents_admitted",
    // Agents that were marked unreachable.
    "agents_unreachable",
    // Agents that were removed permanently.
    "agents_removed",
    // Registrations that a leader accepted from an agent whose disk is a `clone`.
    "clones_accepted",
    // Frameworks that were removed permanently.
    "frameworks_removed",
    // Offers that were made.
    "offers",
    // Processes of tasks that started.
    "task_starts",
    // Tasks that replaced an earlier task.
    "task_restarts",
    // LOST, GONE and DROPPED updates that schedulers received.
    "tasks_lost",
    // UNREACHABLE updates that schedulers received.
    "tasks_unreachable",
    // FAILED and ERROR updates that schedulers received.
    "tasks_failed",
    // KILLED updates that schedulers received.
    "tasks_killed",
    // Tasks that the masters preempted for other work.
    "tasks_preempted",
    // FINISHED updates that schedulers received.
    "tasks_finished",
    // Jobs of `batch` workloads that ended and are not retried.
    "jobs_over",
    // Leaders that failed or were cut off, and whose successor has made an offer.
    "failovers",
    // The longest time from a leader's failure to the first offer of its successor.
    "failover_ms",
    // Faults that happened.
    "faults",
    // Completed deployments that were started by steps.
    "deployments",
    // The longest time from a step's deployment request until it completed or was superseded.
    "deployment_ms",
    // Runs of `jobs` that ended.
    "job_runs",
    // Runs of `jobs` that failed.
    "job_runs_failed",
    // Runs of `jobs` that did not start within their window.
    "job_runs_missed",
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

/// Which nodes must be running after all faults are healed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Core {
    /// All nodes.
    #[default]
    All,
    /// A majority of the masters, and all other nodes. Dead masters that are not needed for a
    /// majority stay dead.
    Majority,
}

/// The last phase of a run: all faults are healed, and the cluster must reach its goals.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Liveness {
    /// The time at which all faults are healed. The default is some time after the last fault.
    pub after: Option<Span>,
    /// How long the cluster may take to reach its goals after the faults are healed.
    pub within: Span,
    /// How long the cluster must stay unchanged after it has reached its goals. Not checked by
    /// default. With `heal: false`, the cluster may change: the run just continues for this long,
    /// and its assertions must hold.
    pub steady: Option<Span>,
    /// Which nodes must be running after all faults are healed.
    pub core: Core,
    /// With `false`, faults are never healed, so a lost host stays lost. The time limit for the
    /// goals then starts when every step is over, or at `after` if that is earlier.
    pub heal: bool,
}

impl Default for Liveness {
    fn default() -> Self {
        Liveness {
            after: None,
            within: Span(Duration::from_secs(60)),
            steady: None,
            core: Core::All,
            heal: true,
        }
    }
}

/// What must be true for a run to pass.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Expect {
    /// The invariants that the scenario is about. All invariants are checked in every run, whether
    /// they are listed here or not. The only exception is `masters.one-acting-leader`, which is
    /// checked only if it is listed.
    pub always: Option<Always>,
    /// The goals that the cluster must reach after all faults are healed. The default is all goals
    /// that apply to the cluster.
    pub eventually: Option<Vec<Eventually>>,
    /// Upper bounds for counters. A counter whose name ends in `_ms` also accepts a duration.
    #[serde(deserialize_with = "counts")]
    #[cfg_attr(test, schemars(with = "crate::reference::forms::Counts"))]
    pub at_most: AtMost,
    /// Lower bounds for counters. Use them to fail a run in which nothing happened.
    #[serde(deserialize_with = "counts")]
    #[cfg_attr(test, schemars(with = "crate::reference::forms::Counts"))]
    pub at_least: AtMost,
    /// For each app, how many instances must be ready at all times, even during faults. The check
    /// starts when that many are ready for the first time. `must_be_ready` is an alias.
    #[serde(alias = "must_be_ready")]
    pub serving: BTreeMap<String, u32>,
    /// For each domain, the longest outage that is tolerated. The check starts when the domain
    /// answers for the first time, and it must answer at the end.
    pub answering: BTreeMap<String, Span>,
    /// What must hold for the submissions of `submit` steps, by their names.
    pub submissions: BTreeMap<String, ExpectedSubmission>,
    /// For each job, the maximum delay between a scheduled time and the start of its run.
    pub on_time: BTreeMap<String, Span>,
    /// Jobs that must never have two processes running at the same time.
    pub no_overlap: Vec<String>,
    /// Recovery deadlines, counted from the start of each fault. A key is a goal such as `leader`,
    /// or an app such as `/shop`, all of whose instances must be ready. Another fault restarts the
    /// deadline.
    pub after_each_fault: BTreeMap<String, Span>,
    /// Rare code paths that must have been taken, by the names of their probes.
    pub probes: Vec<String>,
}

fn counts<'de, D: Deserializer<'de>>(source: D) -> Result<AtMost, D::Error> {
    let count = |(name, text): (String, String)| {
        let is_time = name.ends_with("_ms");
        let duration = if is_time {
            parse_duration(&text).ok()
        } else {
            None
        };
        let millis = duration.map(|duration| duration.as_millis() as u64);
        let Some(value) = millis.or(text.replace('_', "").parse().ok()) else {
            let or = if is_time { ", or a duration" } else { "" };
            let why = format!("{name}: '{text}' is not a whole number from 0 on{or}");
            return Err(de::Error::custom(why));
        };
        Ok((name, value))
    };
    let written = BTreeMap::<String, String>::deserialize(source)?;
    written.into_iter().map(count).collect()
}

impl Expect {
    /// The keys of `after_each_fault` that are ids of apps.
    pub fn bounded_apps(&self) -> impl Iterator<Item = &String> {
        let names = self.after_each_fault.keys();
        names.filter(|name| name.starts_with('/'))
    }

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
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Always {
    /// The word `all`.
    Word(String),
    /// The names of the invariants that this scenario is about.
    List(Vec<String>),
}

/// The highest allowed value of each counter, by the counter's name, such as `elections`.
pub type AtMost = BTreeMap<String, u64>;

/// A goal that must be reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Eventually {
    /// The name of the goal, which is one of [`GOALS`].
    pub goal: String,
    /// The time limit for the goal, counted from when the faults are healed. The default is the end
    /// of the liveness phase.
    pub within: Option<Duration>,
}

/// The options of a goal.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Within {
    /// The time limit for the goal, counted from when the faults are healed.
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
