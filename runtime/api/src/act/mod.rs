//! The changes that operators can make to the cluster. For each change, this module builds the
//! request to the leading master, and a preview of its effects.

mod data;
mod fit;
mod form;
pub mod operations;
mod preemptible;
mod preview;
pub(crate) mod reactivate;
mod room;

pub(crate) use data::add_effects;
pub use fit::{AppQuestion, RoomAnswer, RoomQuestion};
pub(crate) use form::read;
pub use preview::Preview;
pub(crate) use preview::preview;

use crate::model::{Amounts, Limit};
use crate::rights::{Object, Verb};
use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// A change that an operator requests. In JSON, `{"do":"drain","agents":["d3f1-S7"]}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Act {
    /// Kill tasks. Their schedulers are notified, and may start replacements.
    Kill { tasks: Vec<TaskName> },
    /// Stop all tasks on agents and disable scheduling there.
    Drain {
        agents: Vec<String>,
        /// How long tasks may take to stop, in seconds. If absent, each task's own grace period
        /// applies.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        grace: Option<u64>,
        /// Whether the agents are marked gone once they are drained.
        #[serde(default)]
        mark_gone: bool,
    },
    /// Start an operation that drains agents. It first takes the instances of apps that receive
    /// requests off the agents.
    StartDrain {
        agents: Vec<String>,
        /// How long the remaining tasks may take to stop, in seconds. If absent, each task's own
        /// grace period applies.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        grace: Option<u64>,
        /// Whether the agents are marked gone once they are drained.
        #[serde(default)]
        mark_gone: bool,
        /// Whether the instances of all apps are replaced before they stop.
        #[serde(default)]
        start_first: bool,
        /// The time until the deadline, in seconds. With `start_first`, the time for the moves
        /// instead, by default 600.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<u64>,
        /// The operation's id, so that a repeated request starts nothing new.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
    },
    /// Start an operation that moves instances of apps, to balance the load of the agents.
    Rebalance {
        /// Only free capacity for the waiting instances of this app.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        app: Option<String>,
        /// How many tasks move at a time, from 1 to 100. The default is 3.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at_once: Option<u16>,
        /// How long a replacement may take to become ready, in seconds. The default is 600.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<u64>,
        /// The operation's id, so that a repeated request starts nothing new.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
    },
    /// Start an operation that drains a host of a secure cluster, removes its master, revokes it,
    /// and marks its agent gone.
    RemoveHost {
        /// The host's id.
        host: String,
        /// Whether another host will replace it.
        #[serde(default)]
        replace: bool,
        /// Whether to continue if a running host has volumes, or its tasks cannot move.
        #[serde(default)]
        force: bool,
        /// The time until the deadline, in seconds. The default is 600.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<u64>,
        /// The operation's id, so that a repeated request starts nothing new.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
    },
    /// Disable scheduling on agents.
    Deactivate { agents: Vec<String> },
    /// Enable scheduling on drained or deactivated agents.
    Reactivate { agents: Vec<String> },
    /// Declare that agents will never return.
    MarkGone { agents: Vec<String> },
    /// Remove a framework and kill all its tasks.
    Teardown { framework: String },
    /// Rescind outstanding offers.
    Rescind { offers: Vec<String> },
    /// Clear the filters that a framework set when it declined offers.
    ForgetFilters { framework: String },
    /// Delete the stored state of a scheduler that is stopped, and free its name.
    ForgetScheduler { name: String },
    /// Replace a role's quota. If neither a guarantee nor a limit is given, the quota is removed.
    Quota {
        role: String,
        #[serde(default)]
        guarantee: Amounts,
        #[serde(default)]
        limit: Limit,
    },
    /// Set a role's weight.
    Weight { role: String, weight: f64 },
    /// Allow or forbid stopping a role's tasks for the work of other roles.
    Preemptible { role: String, preemptible: bool },
    /// Replace the whole maintenance schedule.
    Schedule { windows: Vec<Planned> },
    /// Take scheduled machines down now.
    Down { machines: Vec<MachineName> },
    /// Bring machines back up after maintenance.
    Up { machines: Vec<MachineName> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TaskName {
    pub framework: String,
    pub task: String,
}

/// A machine as Mesos names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MachineName {
    pub hostname: String,
    #[serde(default)]
    pub ip: String,
}

/// A maintenance window: a period in which machines will be down.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "PlannedWindow"))]
pub struct Planned {
    pub from: Moment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Moment>,
    pub machines: Vec<MachineName>,
}

impl Act {
    /// The permission that the change requires.
    #[must_use]
    pub const fn verb(&self) -> Verb {
        match self {
            Act::Kill { .. } => Verb::KillTasks,
            Act::Drain { .. } | Act::StartDrain { .. } => Verb::DrainAgents,
            // Only the plan says which apps move. The start checks the permission on those.
            Act::Rebalance { .. } => Verb::ViewApps,
            Act::RemoveHost { .. } => Verb::Administer,
            Act::Deactivate { .. } => Verb::DeactivateAgents,
            Act::Reactivate { .. } => Verb::ReactivateAgents,
            Act::MarkGone { .. } => Verb::MarkAgentsGone,
            Act::Teardown { .. } | Act::ForgetFilters { .. } | Act::ForgetScheduler { .. } => {
                Verb::TeardownFrameworks
            }
            Act::Rescind { .. } => Verb::RescindOffers,
            Act::Quota { .. } | Act::Preemptible { .. } => Verb::UpdateQuotas,
            Act::Weight { .. } => Verb::UpdateWeights,
            Act::Schedule { .. } => Verb::UpdateMaintenanceSchedules,
            Act::Down { .. } => Verb::StartMaintenances,
            Act::Up { .. } => Verb::StopMaintenances,
        }
    }

    /// The agents that the change marks gone, at once or after their drain.
    pub(crate) fn gone_agents(&self) -> Option<&[String]> {
        match self {
            Act::MarkGone { agents }
            | Act::Drain {
                agents,
                mark_gone: true,
                ..
            }
            | Act::StartDrain {
                agents,
                mark_gone: true,
                ..
            } => Some(agents),
            _ => None,
        }
    }

    /// The objects that the change affects. The caller needs the change's permission on each of
    /// them.
    #[must_use]
    pub fn objects(&self) -> Vec<Object> {
        let named = self.named();
        // An empty schedule still needs the permission, since it cancels all maintenance.
        if named.is_empty() {
            vec![Object::All]
        } else {
            named
        }
    }

    fn named(&self) -> Vec<Object> {
        let agents = |ids: &[String]| ids.iter().cloned().map(Object::Agent).collect();
        let machines = |all: &[MachineName]| {
            all.iter()
                .map(|machine| Object::Machine(machine.hostname.clone()))
                .collect()
        };
        match self {
            Act::Kill { tasks } => {
                let tasks = tasks.iter().cloned();
                tasks
                    .map(
                        |TaskName {
                             framework: framework_id,
                             task: task_id,
                         }| {
                            Object::Task {
                                framework_id,
                                task_id,
                            }
                        },
                    )
                    .collect()
            }
            Act::Drain { agents: ids, .. }
            | Act::StartDrain { agents: ids, .. }
            | Act::Deactivate { agents: ids }
            | Act::Reactivate { agents: ids }
            | Act::MarkGone { agents: ids } => agents(ids),
            Act::Teardown { framework } | Act::ForgetFilters { framework } => {
                vec![Object::Framework(framework.clone())]
            }
            Act::ForgetScheduler { .. } | Act::Rebalance { .. } | Act::RemoveHost { .. } => {
                vec![Object::All]
            }
            Act::Rescind { offers } => offers.iter().cloned().map(Object::Offer).collect(),
            Act::Quota { role, .. } | Act::Weight { role, .. } | Act::Preemptible { role, .. } => {
                vec![Object::Role(role.clone())]
            }
            Act::Schedule { windows } => {
                let all = windows.iter().flat_map(|window| &window.machines);
                all.map(|machine| Object::Machine(machine.hostname.clone()))
                    .collect()
            }
            Act::Down { machines: all } | Act::Up { machines: all } => machines(all),
        }
    }
}
