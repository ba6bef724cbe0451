//! Steps in which operators send requests to the leader.

use super::Target;
use super::entry::only;
use crate::units::Span;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::model::DrainConfig;

/// The default of `--timeout` for `tepui drain --start-first`.
const MOVES_TIMEOUT: Duration = Duration::from_secs(600);

/// One operator request. It is retried against the current leader until there is a final response.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "OperatorEntry")]
pub enum OperatorStep {
    /// Sets the quota of a role.
    Quota(QuotaStep),
    /// Sets the weights of roles.
    Weights(BTreeMap<String, f64>),
    /// Marks roles as preemptible, or with `false` removes their marks.
    Preemptible(BTreeMap<String, bool>),
    /// Drains agents.
    Drain(Target, DrainConfig),
    /// Deactivates agents, moves the tasks of apps, and then drains the agents.
    DrainStartFirst(Target, StartFirst),
    /// Deactivates agents, so that their resources are not offered.
    Deactivate(Target),
    /// Reactivates agents that were drained or deactivated.
    Reactivate(Target),
    /// Marks agents as permanently gone.
    MarkGone(Target),
    /// Schedules maintenance for the machines of these agents, replacing all earlier schedules.
    Maintenance(Target, MaintenanceWindow),
    /// Takes the machines of these agents down.
    MachinesDown(Target),
    /// Brings the machines of these agents back up.
    MachinesUp(Target),
    /// Adds the host with this number to the registry. Simulated nodes have no certificates, so
    /// this only creates a record and affects no node.
    JoinHost(u64),
    /// Revokes the host with this number.
    RevokeHost(u64),
    /// Creates the token with this number.
    CreateToken(u64),
    /// Deletes the token with this number.
    DeleteToken(u64),
}

/// The options of `tepui drain --start-first`.
#[derive(Clone, Copy, Debug)]
pub struct StartFirst {
    /// The drain that follows the moves.
    pub drain: DrainConfig,
    /// How long the moves may take.
    pub timeout: Duration,
}

/// When a maintenance takes place.
#[derive(Clone, Copy, Debug)]
pub struct MaintenanceWindow {
    /// The time from the step until the window begins.
    pub starts_in: Duration,
    /// The announced length. Machines go down and come back only when an operator requests it.
    pub lasts: Duration,
}

impl Default for StartFirst {
    fn default() -> StartFirst {
        StartFirst {
            drain: DrainConfig::default(),
            timeout: MOVES_TIMEOUT,
        }
    }
}

impl Default for MaintenanceWindow {
    fn default() -> MaintenanceWindow {
        MaintenanceWindow {
            starts_in: Duration::ZERO,
            lasts: Duration::from_secs(60),
        }
    }
}

/// The new quota of a role. Without any amounts, the role's quota is removed.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct QuotaStep {
    /// The role.
    pub role: String,
    /// The guaranteed amounts, by resource.
    pub guarantee: BTreeMap<String, f64>,
    /// The largest amounts that the role may have, by resource.
    pub limit: BTreeMap<String, f64>,
}

/// An operator request as written in the scenario file. Exactly one kind of request must be set.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct OperatorEntry {
    quota: Option<QuotaStep>,
    weights: Option<BTreeMap<String, f64>>,
    preemptible: Option<BTreeMap<String, bool>>,
    drain: Option<Target>,
    /// With `drain`: the longest grace period that a task gets before it is killed.
    max_grace: Option<Span>,
    /// With `drain`: marks the agents as gone once they are drained.
    then_gone: bool,
    /// With `drain`: first replaces the tasks of apps on other agents, as `--start-first` does.
    start_first: bool,
    /// With `start_first`: the run fails if the moves take longer. The default is 10min.
    timeout: Option<Span>,
    deactivate: Option<Target>,
    reactivate: Option<Target>,
    mark_gone: Option<Target>,
    maintenance: Option<Target>,
    /// With `maintenance`: the time until the maintenance starts. The default is immediately. Tasks
    /// of apps are moved 5 minutes before the start.
    starts_in: Option<Span>,
    /// With `maintenance`: its announced length. The default is 1min.
    lasts: Option<Span>,
    machines_down: Option<Target>,
    machines_up: Option<Target>,
    join_host: Option<u64>,
    revoke_host: Option<u64>,
    create_token: Option<u64>,
    delete_token: Option<u64>,
}

impl OperatorEntry {
    fn check_options(&self) -> Result<(), &'static str> {
        if self.start_first && self.drain.is_none() {
            return Err("`start_first` is an option of `drain`");
        }
        if self.timeout.is_some() && !self.start_first {
            return Err("`timeout` needs `drain` with `start_first: true`");
        }
        if (self.starts_in.is_some() || self.lasts.is_some()) && self.maintenance.is_none() {
            return Err("`starts_in` and `lasts` are options of `maintenance`");
        }
        Ok(())
    }

    fn window(&self) -> MaintenanceWindow {
        let default = MaintenanceWindow::default();
        MaintenanceWindow {
            starts_in: self.starts_in.map_or(default.starts_in, |span| span.0),
            lasts: self.lasts.map_or(default.lasts, |span| span.0),
        }
    }
}

impl TryFrom<OperatorEntry> for OperatorStep {
    type Error = &'static str;

    fn try_from(entry: OperatorEntry) -> Result<OperatorStep, &'static str> {
        entry.check_options()?;
        let config = DrainConfig {
            max_grace_period: entry.max_grace.map(|span| span.0),
            mark_gone: entry.then_gone,
        };
        let window = entry.window();
        let start_first = StartFirst {
            drain: config,
            timeout: entry.timeout.map_or(MOVES_TIMEOUT, |span| span.0),
        };
        let drain = |target| match entry.start_first {
            true => OperatorStep::DrainStartFirst(target, start_first),
            false => OperatorStep::Drain(target, config),
        };
        let maintenance = |target| OperatorStep::Maintenance(target, window);
        let step = only([
            entry.quota.map(OperatorStep::Quota),
            entry.weights.map(OperatorStep::Weights),
            entry.preemptible.map(OperatorStep::Preemptible),
            entry.drain.map(drain),
            entry.deactivate.map(OperatorStep::Deactivate),
            entry.reactivate.map(OperatorStep::Reactivate),
            entry.mark_gone.map(OperatorStep::MarkGone),
            entry.maintenance.map(maintenance),
            entry.machines_down.map(OperatorStep::MachinesDown),
            entry.machines_up.map(OperatorStep::MachinesUp),
            entry.join_host.map(OperatorStep::JoinHost),
            entry.revoke_host.map(OperatorStep::RevokeHost),
            entry.create_token.map(OperatorStep::CreateToken),
            entry.delete_token.map(OperatorStep::DeleteToken),
        ]);
        step.map_err(|_| {
            "an operator asks for one thing: quota, weights, preemptible, drain, deactivate, \
             reactivate, mark_gone, maintenance, machines_down, machines_up, join_host, \
             revoke_host, create_token or delete_token"
        })
    }
}

impl OperatorStep {
    /// The agents that the request is about. `None` for requests about anything else.
    #[must_use]
    pub fn target(&self) -> Option<&Target> {
        match self {
            OperatorStep::Quota(_)
            | OperatorStep::Weights(_)
            | OperatorStep::Preemptible(_)
            | OperatorStep::JoinHost(_)
            | OperatorStep::RevokeHost(_)
            | OperatorStep::CreateToken(_)
            | OperatorStep::DeleteToken(_) => None,
            OperatorStep::Drain(target, _)
            | OperatorStep::DrainStartFirst(target, _)
            | OperatorStep::Deactivate(target)
            | OperatorStep::Reactivate(target)
            | OperatorStep::MarkGone(target)
            | OperatorStep::Maintenance(target, _)
            | OperatorStep::MachinesDown(target)
            | OperatorStep::MachinesUp(target) => Some(target),
        }
    }
}
