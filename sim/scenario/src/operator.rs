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
    /// Starts the operation of `tepui drain --start-first`.
    DrainStartFirst(Target, StartFirst),
    /// Starts the operation of `tepui drain`, which moves only the tasks of routed apps first.
    DrainRoutedFirst(Target, DrainConfig, OperationOptions),
    /// Starts the operation of `tepui rebalance`, with this plan.
    Rebalance(Vec<RebalanceMove>, OperationOptions),
    /// Starts the operation of `tepui hosts remove`, for a host with these agents and this master.
    RemoveHost(Target, OperationOptions),
    /// Cancels all running operations about hosts.
    CancelOperations {
        /// Whether the agents of the cancelled operations are reactivated.
        reactivate: bool,
    },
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
    /// Adds the host with this number to the cluster. Simulated nodes have no certificates, so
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
    /// See [`OperationOptions::may_fail`].
    pub may_fail: bool,
}

/// The options of the other steps that start an operation.
#[derive(Clone, Copy, Debug, Default)]
pub struct OperationOptions {
    /// The command's `--timeout`.
    pub timeout: Option<Duration>,
    /// Whether the run passes even if the operation is refused, fails or times out.
    pub may_fail: bool,
}

/// The move of one instance.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RebalanceMove {
    /// The id of its app.
    pub app: String,
    /// The agent that it leaves.
    pub from: Target,
    /// The agent of its replacement.
    pub to: Target,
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
            may_fail: false,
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
    /// With `drain`: first moves or stops the tasks of routed apps, as plain `tepui drain` does.
    routed_first: bool,
    /// Moves instances, as `tepui rebalance` does with its plan. An empty list lets it plan.
    rebalance: Option<Vec<RebalanceMove>>,
    /// Removes a host with these agents and at most one master, as `tepui hosts remove` does.
    remove_host: Option<Target>,
    /// The operation's `--timeout`. The default is 10min, or none with `routed_first`.
    timeout: Option<Span>,
    /// Lets the run pass even if the operation is refused, fails or times out.
    may_fail: bool,
    /// Cancels all running drains, rebalances and removals.
    cancel_operations: bool,
    /// With `cancel_operations`: reactivates the agents that they have deactivated.
    then_reactivate: bool,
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
        if self.routed_first && (self.drain.is_none() || self.start_first) {
            return Err("`routed_first` is an option of `drain` without `start_first`");
        }
        let is_operation = self.start_first
            || self.routed_first
            || self.rebalance.is_some()
            || self.remove_host.is_some();
        if self.timeout.is_some() && !is_operation {
            return Err(
                "`timeout` needs `start_first`, `routed_first`, `rebalance` or `remove_host`",
            );
        }
        if self.may_fail && !is_operation {
            return Err(
                "`may_fail` needs `start_first`, `routed_first`, `rebalance` or `remove_host`",
            );
        }
        if self.then_reactivate && !self.cancel_operations {
            return Err("`then_reactivate` is an option of `cancel_operations`");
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
            may_fail: entry.may_fail,
        };
        let options = OperationOptions {
            timeout: entry.timeout.map(|span| span.0),
            may_fail: entry.may_fail,
        };
        let drain = |target| {
            if entry.start_first {
                OperatorStep::DrainStartFirst(target, start_first)
            } else if entry.routed_first {
                OperatorStep::DrainRoutedFirst(target, config, options)
            } else {
                OperatorStep::Drain(target, config)
            }
        };
        let rebalance = |moves| OperatorStep::Rebalance(moves, options);
        let remove_host = |target| OperatorStep::RemoveHost(target, options);
        let cancel = OperatorStep::CancelOperations {
            reactivate: entry.then_reactivate,
        };
        let maintenance = |target| OperatorStep::Maintenance(target, window);
        let step = only([
            entry.quota.map(OperatorStep::Quota),
            entry.weights.map(OperatorStep::Weights),
            entry.preemptible.map(OperatorStep::Preemptible),
            entry.drain.map(drain),
            entry.rebalance.map(rebalance),
            entry.remove_host.map(remove_host),
            entry.cancel_operations.then_some(cancel),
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
            "an operator asks for one thing: quota, weights, preemptible, drain, rebalance, \
             remove_host, cancel_operations, deactivate, reactivate, mark_gone, maintenance, \
             machines_down, machines_up, join_host, revoke_host, create_token or delete_token"
        })
    }
}

impl OperatorStep {
    /// The nodes that the request is about.
    #[must_use]
    pub fn targets(&self) -> Vec<&Target> {
        match self {
            OperatorStep::Rebalance(moves, _) => {
                moves.iter().flat_map(|one| [&one.from, &one.to]).collect()
            }
            OperatorStep::Quota(_)
            | OperatorStep::CancelOperations { .. }
            | OperatorStep::Weights(_)
            | OperatorStep::Preemptible(_)
            | OperatorStep::JoinHost(_)
            | OperatorStep::RevokeHost(_)
            | OperatorStep::CreateToken(_)
            | OperatorStep::DeleteToken(_) => Vec::new(),
            OperatorStep::Drain(target, _)
            | OperatorStep::DrainStartFirst(target, _)
            | OperatorStep::DrainRoutedFirst(target, ..)
            | OperatorStep::RemoveHost(target, _)
            | OperatorStep::Deactivate(target)
            | OperatorStep::Reactivate(target)
            | OperatorStep::MarkGone(target)
            | OperatorStep::Maintenance(target, _)
            | OperatorStep::MachinesDown(target)
            | OperatorStep::MachinesUp(target) => vec![target],
        }
    }
}
