//! The user's own apps and jobs: their definitions, how their programs behave, and the steps that
//! change them.

use crate::units::{Chance, Span, SpanRange};
use crate::{Action, Scale, Settings, Target};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// Apps in Marathon's JSON format, run by the same scheduler as in `tepui service`.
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
    /// Inline definitions of apps and groups, in the same format as in `files`.
    pub definitions: Vec<Value>,
    /// How the simulated programs behave. Each key is an app id, a group id, or `*` for all apps.
    pub behave: BTreeMap<String, Behaviour>,
    /// For each app, the agents on which its instances are already running at the start, one name
    /// per instance. Constraints and `healthy_after` do not apply to these instances.
    pub placed: BTreeMap<String, Vec<String>>,
    /// The node from which clients connect. An instance that is cut off from this node does not
    /// count as ready. By default, instances count as ready even behind a partition.
    pub clients_at: Option<String>,
    /// The agents that run a load balancer. Without one, no domain is simulated.
    pub balancers: Vec<String>,
    /// For each domain, the time at which its first certificate expires. The scheduler renews an
    /// automatic certificate, unless the CA or all load balancers are down.
    pub certificates_expire: BTreeMap<String, Span>,
    /// A switch of release 0.4.0. With either value, the scenario runs as an upgraded cluster does.
    pub defaults: Option<String>,
    /// Overrides for the scheduler's `min_uptime`, `drain` and `launch_timeout`.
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
            balancers: Vec::new(),
            certificates_expire: BTreeMap::new(),
            defaults: None,
            settings: Settings::default(),
        }
    }
}

/// Jobs in Chronos' JSON format, run by the same scheduler as in `tepui cron`. Simulated time
/// starts at 2026-01-01T00:00:00Z.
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
    /// Inline job definitions, in the same format as in `files`.
    pub definitions: Vec<Value>,
    /// How the simulated programs behave. Each key is a job name, or `*` for all jobs.
    pub behave: BTreeMap<String, Behaviour>,
    /// Overrides for the scheduler's `retry_delay`.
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

/// How the program of an app or a job behaves. Times are drawn at random for each process.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Behaviour {
    /// Apps only: the time from process start until the program is ready and passes its checks. The
    /// default is 1s.
    pub healthy_after: Option<SpanRange>,
    /// Apps only: the program runs, but never becomes ready and fails every check.
    pub never_healthy: bool,
    /// Apps only: the time from process start until the program stops responding. It does not exit.
    pub hangs_after: Option<SpanRange>,
    /// The time from process start until the program exits. Without this key, a command that
    /// contains only `sleep` and `exit` behaves as written. An app with any other command runs
    /// forever, and a job with any other command requires this key.
    pub runs_for: Option<SpanRange>,
    /// With `runs_for`: the fraction of processes that exit with status 1 instead of 0.
    pub fails: Chance,
    /// The time from SIGTERM until the program exits. It is killed with SIGKILL after the grace
    /// period.
    pub stops_after: SpanRange,
    /// Apps only: the program is not ready, and fails its checks, while it reaches no ready
    /// instance of one of these apps.
    pub needs: Option<AppIds>,
}

impl Behaviour {
    /// The ids in `needs`.
    #[must_use]
    pub fn needed_apps(&self) -> &[String] {
        match &self.needs {
            None => &[],
            Some(AppIds::One(id)) => std::slice::from_ref(id),
            Some(AppIds::List(ids)) => ids,
        }
    }

    /// Whether a key is set that only apps can have.
    #[must_use]
    pub fn has_keys_of_apps(&self) -> bool {
        self.healthy_after.is_some()
            || self.hangs_after.is_some()
            || self.never_healthy
            || self.needs.is_some()
    }
}

/// The id of an app, or a list of ids.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected an app such as /db, or a list of apps")]
pub enum AppIds {
    /// One app.
    One(String),
    /// Several apps.
    List(Vec<String>),
}

/// Creates or replaces apps, groups and jobs. Running deployments that lock these apps are
/// cancelled.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Deploy {
    /// Files with complete definitions. Paths are relative to the scenario.
    pub files: Vec<String>,
    /// Inline definitions, in the same format as in `files`.
    pub definitions: Vec<Value>,
    /// How the programs of the new version behave. The default is the workload's `behave`.
    pub behave: BTreeMap<String, Behaviour>,
    /// Whether to wait for the deployments of earlier steps before deploying these apps.
    pub waits: bool,
    /// Whether the apps and groups form one deployment in their order, as with `tepui run`.
    pub in_order: bool,
}

/// A step for the schedulers of apps and jobs.
#[derive(Clone, Debug)]
pub enum AppStep {
    /// Creates or replaces apps, groups and jobs.
    Deploy(Deploy),
    /// Sets the number of instances of the app with this id.
    Scale(String, u32),
    /// Rolls back the running deployment of the app with this id, or else the app's last change.
    RollBack(String),
    /// Replaces all instances of the app with this id.
    Restart(String),
    /// Starts the operation of `tepui volumes move`.
    MoveVolume(VolumeStep),
    /// Starts the operation of `tepui volumes restore` from a file.
    RestoreVolume(VolumeStep),
}

/// The volume that an operation moves or restores. Set either `volume` or `app`.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct VolumeStep {
    /// The full name of a named volume, such as `/shop/data`. A move takes its whole set along.
    pub volume: Option<String>,
    /// The id of an app that has volumes of its own.
    pub app: Option<String>,
    /// With `app`: the agent of the instance, if the app has several.
    pub from: Option<String>,
    /// The agent of the new volume. A move requires it. Otherwise the scheduler chooses.
    pub to: Option<String>,
    /// How long the copy or the upload of one volume takes. The default is 5s.
    pub copy_takes: Option<Span>,
    /// The command's `--timeout`, which limits each wait, but not the copy. The default is 10min.
    pub timeout: Option<Span>,
    /// Lets the run pass even if the operation is refused, fails or times out.
    pub may_fail: bool,
}

/// Changes the number of instances of a `service` or of an app.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ScaleEntry {
    /// The name of a `service` workload.
    service: Option<Target>,
    /// The id of an app in the `apps` workload.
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

/// Makes frameworks break the rules of the scheduler API. When the step ends, they subscribe again
/// and follow the rules.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Misbehave {
    /// The frameworks. Replicated schedulers, `apps` and `jobs` cannot misbehave.
    pub of: Target,
    /// Which rule the frameworks break.
    pub how: Misbehaviour,
}

/// How a framework breaks the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Misbehaviour {
    /// The framework requests offers and never declines the unused ones.
    Hoard,
    /// The framework requests all offers and the states of all its tasks, 100 times per second.
    Flood,
    /// The framework never acknowledges status updates.
    NeverAcknowledge,
}
