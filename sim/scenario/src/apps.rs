//! The user's own apps and jobs: their definitions, how their programs behave, and the steps that
//! change them.

use crate::units::{Chance, SpanRange};
use crate::{Action, Scale, Settings, Target};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Apps in Marathon's JSON, run by the scheduler of `tepui service`.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Apps {
    /// The scheduler's name, as in `leader of services`. The default is `services`.
    pub name: String,
    /// How many instances of the scheduler run. The default is 3.
    pub schedulers: NonZeroU32,
    /// The scheduler's role. The default is `*`.
    pub role: String,
    /// Files with an app, a group or a list of them. Paths are relative to the scenario.
    pub files: Vec<String>,
    /// Apps and groups, written as in those files.
    pub definitions: Vec<Value>,
    /// How the programs behave: by the id of an app, of a group that contains it, or `*` for all.
    pub behave: BTreeMap<String, Behaviour>,
    /// For each app, the agents on which its instances serve at the beginning, one name for each
    /// instance. Constraints and `healthy_after` do not apply to these instances.
    pub placed: BTreeMap<String, Vec<String>>,
    /// The node beside which the clients are. An instance that is cut off from it does not serve.
    /// If absent, instances also serve behind a partition.
    pub clients_at: Option<String>,
    /// Changes to the scheduler's `min_uptime`, `drain` and `launch_timeout`.
    pub settings: Settings,
}

impl Default for Apps {
    fn default() -> Apps {
        Apps {
            name: "services".into(),
            schedulers: crate::workload::three(),
            role: "*".into(),
            files: Vec::new(),
            definitions: Vec::new(),
            behave: BTreeMap::new(),
            placed: BTreeMap::new(),
            clients_at: None,
            settings: Settings::default(),
        }
    }
}

/// Jobs in Chronos' JSON, run by the scheduler of `tepui cron`. A run begins at
/// 2026-01-01T00:00:00Z.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Jobs {
    /// The scheduler's name, as in `leader of cron`. The default is `cron`.
    pub name: String,
    /// How many instances of the scheduler run. The default is 3.
    pub schedulers: NonZeroU32,
    /// The scheduler's role. The default is `*`.
    pub role: String,
    /// Files with a job or a list of jobs. Paths are relative to the scenario.
    pub files: Vec<String>,
    /// Jobs, written as in those files.
    pub definitions: Vec<Value>,
    /// How the programs behave: by the name of a job, or `*` for all.
    pub behave: BTreeMap<String, Behaviour>,
    /// Changes to the scheduler's `retry_delay`.
    pub settings: Settings,
}

impl Default for Jobs {
    fn default() -> Jobs {
        Jobs {
            name: "cron".into(),
            schedulers: crate::workload::three(),
            role: "*".into(),
            files: Vec::new(),
            definitions: Vec::new(),
            behave: BTreeMap::new(),
            settings: Settings::default(),
        }
    }
}

/// How the program of an app or a job behaves. Each process draws its own times.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Behaviour {
    /// Apps only: the time from its start until it serves and passes checks. The default is 1s.
    pub healthy_after: Option<SpanRange>,
    /// Apps only: it runs, but never serves and fails every check.
    pub never_healthy: bool,
    /// Apps only: the time from its start until it stops answering. It does not exit.
    pub hangs_after: Option<SpanRange>,
    /// The time from its start until it exits. If absent, a command of only `sleep` and `exit` does
    /// what it says, and any other app runs forever. Other jobs need this key.
    pub runs_for: Option<SpanRange>,
    /// With `runs_for`: the share of the processes that exit with status 1 instead of 0.
    pub fails: Chance,
    /// The time from SIGTERM until it exits. SIGKILL ends it after the grace period.
    pub stops_after: SpanRange,
}

/// Creates or replaces apps, groups and jobs. It cancels deployments that lock these apps.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Deploy {
    /// Files with whole definitions. Paths are relative to the scenario.
    pub files: Vec<String>,
    /// Definitions, written as in those files.
    pub definitions: Vec<Value>,
    /// How the programs of the new version behave. Without an entry, the workload's applies.
    pub behave: BTreeMap<String, Behaviour>,
    /// Whether its apps are deployed only when the deployments of earlier steps are done.
    pub waits: bool,
}

/// A step for the schedulers of apps and jobs.
#[derive(Clone, Debug)]
pub enum AppStep {
    /// Creates or replaces apps, groups and jobs.
    Deploy(Deploy),
    /// Sets the number of instances of the app with this id.
    Scale(String, u32),
    /// Undoes the open deployment of the app with this id, or else its last change.
    RollBack(String),
    /// Replaces all instances of the app with this id.
    Restart(String),
}

/// Changes the number of instances of a `service` or of an app.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ScaleEntry {
    /// A workload `service`, by its name.
    service: Option<Target>,
    /// An app of the workload `apps`, by its id.
    app: Option<String>,
    /// The new number of instances.
    instances: u32,
}

impl ScaleEntry {
    pub(crate) fn action(self) -> Result<Action, String> {
        let instances = self.instances;
        match (self.service, self.app) {
            (Some(service), None) => Ok(Action::Scale(Scale { service, instances })),
            (None, Some(app)) => Ok(Action::Apps(AppStep::Scale(app, instances))),
            _ => Err("`scale` needs either `app: /shop` or `service: web`".into()),
        }
    }
}

/// Frameworks break the rules of the scheduler API. Afterwards they subscribe again and obey them.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Misbehave {
    /// The frameworks. Replicated schedulers, `apps` and `jobs` cannot misbehave.
    pub of: Target,
    /// What they do.
    pub how: Misbehaviour,
}

/// How a framework breaks the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Misbehaviour {
    /// It requests offers, and keeps all that it does not use.
    Hoard,
    /// It requests all offers and the states of all its tasks, 100 times a second.
    Flood,
    /// It acknowledges no status update.
    NeverAcknowledge,
}
