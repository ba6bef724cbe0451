//! Roles, offers, masters, maintenance windows and events.

use super::Amounts;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A role. Amounts include those of child roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Role {
    pub name: Arc<str>,
    pub weight: f64,
    /// Ids of the frameworks that are subscribed to the role or use resources in it.
    pub frameworks: Arc<[Arc<str>]>,
    pub guarantee: Amounts,
    /// The role's quota limit. Resources that are not set are unlimited.
    pub limit: Limit,
    /// What counts towards guarantee and limit: resources in use, and reserved ones.
    pub consumed: Amounts,
    pub allocated: Amounts,
    pub offered: Amounts,
    pub reserved: Amounts,
    /// The role's position in the order in which roles receive the next offers, starting at 1.
    pub turn: Option<u32>,
    /// Whether the role, or one of its parents, is marked as preemptible.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preemptible: bool,
}

/// A role's quota limit: the maximum amount of each resource that the role may use. Memory and disk
/// are in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Limit {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpus: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mem: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<f64>,
}

/// An offer that has not been answered.
#[derive(Clone, Debug, PartialEq)]
pub struct Offer {
    pub id: Arc<str>,
    pub framework_id: Arc<str>,
    pub agent_id: Arc<str>,
    pub role: Arc<str>,
    pub resources: Amounts,
    pub since: Moment,
}

/// One of the cluster's masters.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Master {
    pub id: Arc<str>,
    pub hostname: Arc<str>,
    /// The master's network address, such as `10.0.0.1:5050`.
    pub address: Arc<str>,
    pub leads: bool,
    /// Whether this master takes part in leader elections and in writes to the replicated log.
    pub votes: bool,
    /// Whether this master responds to the leader.
    pub answers: bool,
    /// The position up to which this master has read the replicated log.
    pub position: u64,
    /// The 99th percentile of the time that a write to its disk takes, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsync_p99_ms: Option<f64>,
    /// The fraction of this master's disk that is used, from 0 to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_used: Option<f64>,
}

/// A maintenance window: a period in which machines are down.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Window {
    pub from: Moment,
    /// The end of the maintenance window. `None` if the machines stay down until an operator brings
    /// them up.
    pub until: Option<Moment>,
    pub machines: Arc<[Machine]>,
}

/// A machine in the maintenance schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Machine {
    pub hostname: Arc<str>,
    pub ip: Arc<str>,
    /// The agent on this machine, if one is known.
    pub agent_id: Option<Arc<str>>,
    pub is_down: bool,
    /// The number of frameworks that agreed to vacate the machine. `declined` counts those that
    /// refused.
    pub accepted: u32,
    pub declined: u32,
}

/// An event in the timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Event {
    /// The position in the order of all events, as in `1.2:48211`.
    pub id: Arc<str>,
    pub at: Moment,
    pub kind: EventKind,
    /// Describes the event in one sentence, which does not include its time.
    pub text: Arc<str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework_id: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task_id: Option<Arc<str>>,
    /// The operator who caused the event, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Arc<str>>,
    /// The name of the framework's claim that the event is about, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<Arc<str>>,
}

impl Event {
    /// What follows the task's id in the text of a failure. Stored events have no other record of
    /// the task's state, so this word must not change.
    pub const TASK_FAILED: &str = "failed";

    /// The message of the failed task, which may be empty. `None` for any other event.
    #[must_use]
    pub fn task_failure(&self) -> Option<&str> {
        let rest = self.text.strip_prefix(self.task_id.as_deref()?)?;
        let rest = rest.strip_prefix(' ')?.strip_prefix(Event::TASK_FAILED)?;
        Some(rest.trim_start_matches([':', ' ']))
    }

    /// Creates an event that has no id yet, and refers to no agent, framework, task or operator.
    #[must_use]
    pub fn new(at: Moment, kind: EventKind, text: impl Into<Arc<str>>) -> Event {
        Event {
            id: Arc::default(),
            at,
            kind,
            text: text.into(),
            agent_id: None,
            framework_id: None,
            task_id: None,
            by: None,
            claim: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    Master,
    Agent,
    Framework,
    Task,
    Operator,
}

impl EventKind {
    pub const ALL: [EventKind; 5] = [
        EventKind::Master,
        EventKind::Agent,
        EventKind::Framework,
        EventKind::Task,
        EventKind::Operator,
    ];

    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            EventKind::Master => "master",
            EventKind::Agent => "agent",
            EventKind::Framework => "framework",
            EventKind::Task => "task",
            EventKind::Operator => "operator",
        }
    }
}

/// The build of Tepui that a master or an agent runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Release {
    /// The version number, such as `0.2.0`.
    pub version: Arc<str>,
    /// The commit that the binary was built from. Empty if the build did not record it.
    pub commit: Arc<str>,
    /// Whether the node listens beyond loopback. `None` if it has not reported that.
    #[serde(skip)]
    pub is_exposed: Option<bool>,
}

impl std::fmt::Display for Release {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &*self.commit {
            "" => f.write_str(&self.version),
            commit => write!(f, "{} ({commit:.8})", self.version),
        }
    }
}
