//! Steps in which operators send requests to the leader.

use super::Target;
use super::entry::only;
use crate::units::Span;
use serde::Deserialize;
use std::collections::BTreeMap;
use tepui_core::model::DrainConfig;

/// One request of an operator. It is sent again, to the current leader, until there is a final
/// answer.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "OperatorEntry")]
pub enum OperatorStep {
    /// Sets the quota of a role.
    Quota(QuotaStep),
    /// Sets the weights of roles.
    Weights(BTreeMap<String, f64>),
    /// Drains agents.
    Drain(Target, DrainConfig),
    /// Deactivates agents, so that their resources are not offered.
    Deactivate(Target),
    /// Reactivates agents that were drained or deactivated.
    Reactivate(Target),
    /// Marks agents as gone for ever.
    MarkGone(Target),
    /// Schedules a maintenance for the machines of these agents. All earlier schedules are removed.
    Maintenance(Target),
    /// Takes the machines of these agents down.
    MachinesDown(Target),
    /// Takes the machines of these agents up again.
    MachinesUp(Target),
    /// Adds the host with this number to the registry. Simulated nodes have no certificates, so the
    /// host is only a record.
    JoinHost(u64),
    /// Revokes the host with this number.
    RevokeHost(u64),
    /// Creates the token with this number.
    CreateToken(u64),
    /// Deletes the token with this number.
    DeleteToken(u64),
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

/// A request as it is in the file: there is a key for each kind, and exactly one of them is given.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct OperatorEntry {
    quota: Option<QuotaStep>,
    weights: Option<BTreeMap<String, f64>>,
    drain: Option<Target>,
    /// With `drain`: the longest grace period that a task gets before it is killed.
    max_grace: Option<Span>,
    /// With `drain`: marks the agents as gone once they are drained.
    then_gone: bool,
    deactivate: Option<Target>,
    reactivate: Option<Target>,
    mark_gone: Option<Target>,
    maintenance: Option<Target>,
    machines_down: Option<Target>,
    machines_up: Option<Target>,
    join_host: Option<u64>,
    revoke_host: Option<u64>,
    create_token: Option<u64>,
    delete_token: Option<u64>,
}

impl TryFrom<OperatorEntry> for OperatorStep {
    type Error = &'static str;

    fn try_from(entry: OperatorEntry) -> Result<OperatorStep, &'static str> {
        let config = DrainConfig {
            max_grace_period: entry.max_grace.map(|span| span.0),
            mark_gone: entry.then_gone,
        };
        let drain = |target| OperatorStep::Drain(target, config);
        let step = only([
            entry.quota.map(OperatorStep::Quota),
            entry.weights.map(OperatorStep::Weights),
            entry.drain.map(drain),
            entry.deactivate.map(OperatorStep::Deactivate),
            entry.reactivate.map(OperatorStep::Reactivate),
            entry.mark_gone.map(OperatorStep::MarkGone),
            entry.maintenance.map(OperatorStep::Maintenance),
            entry.machines_down.map(OperatorStep::MachinesDown),
            entry.machines_up.map(OperatorStep::MachinesUp),
            entry.join_host.map(OperatorStep::JoinHost),
            entry.revoke_host.map(OperatorStep::RevokeHost),
            entry.create_token.map(OperatorStep::CreateToken),
            entry.delete_token.map(OperatorStep::DeleteToken),
        ]);
        step.map_err(|_| {
            "an operator asks for one thing: quota, weights, drain, deactivate, reactivate, \
             mark_gone, maintenance, machines_down, machines_up, join_host, revoke_host, \
             create_token or delete_token"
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
            | OperatorStep::JoinHost(_)
            | OperatorStep::RevokeHost(_)
            | OperatorStep::CreateToken(_)
            | OperatorStep::DeleteToken(_) => None,
            OperatorStep::Drain(target, _)
            | OperatorStep::Deactivate(target)
            | OperatorStep::Reactivate(target)
            | OperatorStep::MarkGone(target)
            | OperatorStep::Maintenance(target)
            | OperatorStep::MachinesDown(target)
            | OperatorStep::MachinesUp(target) => Some(target),
        }
    }
}
