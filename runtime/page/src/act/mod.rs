//! What operators can change: the request to the leader, and what it will do.

mod data;
mod fit;
mod form;
mod preview;
mod room;

pub(crate) use data::add_effects;
pub use fit::{AppQuestion, RoomAnswer, RoomQuestion};
pub use form::read;
pub use preview::{Preview, preview};

use crate::model::{Amounts, Limit};
use crate::rights::{Object, Verb};
use crate::time::Moment;
use serde::{Deserialize, Serialize};

/// A change that an operator asks for. In JSON, `{"do":"drain","agents":["d3f1-S7"]}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Act {
    /// Kill tasks. Their schedulers are told, and may start others.
    Kill {
        tasks: Vec<TaskName>,
    },
    /// End the tasks of agents and send them no new ones.
    Drain {
        agents: Vec<String>,
        /// How long tasks may take to end, in seconds; their own limit if absent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        grace: Option<u64>,
        /// Whether the agents are marked gone once they are drained.
        #[serde(default)]
        mark_gone: bool,
    },
    /// Send agents no new tasks.
    Deactivate {
        agents: Vec<String>,
    },
    /// Use drained or deactivated agents again.
    Reactivate {
        agents: Vec<String>,
    },
    /// Declare that agents will never return.
    MarkGone {
        agents: Vec<String>,
    },
    /// End a framework and all of its tasks.
    Teardown {
        framework: String,
    },
    /// Take back offers that a framework does not answer.
    Rescind {
        offers: Vec<String>,
    },
    /// Forget which offers a framework does not want.
    ForgetFilters {
        framework: String,
    },
    /// Delete the stored state of a scheduler that is stopped, and free its name.
    ForgetScheduler {
        name: String,
    },
    /// Replace a role's quota. Without guarantee and limit, the role has none.
    Quota {
        role: String,
        #[serde(default)]
        guarantee: Amounts,
        #[serde(default)]
        limit: Limit,
    },
    Weight {
        role: String,
        weight: f64,
    },
    /// Replace the whole maintenance schedule.
    Schedule {
        windows: Vec<Planned>,
    },
    /// Machines of the schedule go down now.
    Down {
        machines: Vec<MachineName>,
    },
    /// Machines are back.
    Up {
        machines: Vec<MachineName>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskName {
    pub framework: String,
    pub task: String,
}

/// A machine as Mesos names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineName {
    pub hostname: String,
    #[serde(default)]
    pub ip: String,
}

/// A span of time in which machines will be down.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Planned {
    pub from: Moment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Moment>,
    pub machines: Vec<MachineName>,
}

impl Act {
    /// The right that the change needs.
    #[must_use]
    pub const fn verb(&self) -> Verb {
        match self {
            Act::Kill { .. } => Verb::KillTasks,
            Act::Drain { .. } => Verb::DrainAgents,
            Act::Deactivate { .. } => Verb::DeactivateAgents,
            Act::Reactivate { .. } => Verb::ReactivateAgents,
            Act::MarkGone { .. } => Verb::MarkAgentsGone,
            Act::Teardown { .. } | Act::ForgetFilters { .. } | Act::ForgetScheduler { .. } => {
                Verb::TeardownFrameworks
            }
            Act::Rescind { .. } => Verb::RescindOffers,
            Act::Quota { .. } => Verb::UpdateQuotas,
            Act::Weight { .. } => Verb::UpdateWeights,
            Act::Schedule { .. } => Verb::UpdateMaintenanceSchedules,
            Act::Down { .. } => Verb::StartMaintenances,
            Act::Up { .. } => Verb::StopMaintenances,
        }
    }

    /// What the change concerns. The right is needed for each.
    #[must_use]
    pub fn objects(&self) -> Vec<Object> {
        let named = self.named();
        // A schedule without machines is a change too: it cancels all maintenance.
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
            | Act::Deactivate { agents: ids }
            | Act::Reactivate { agents: ids }
            | Act::MarkGone { agents: ids } => agents(ids),
            Act::Teardown { framework } | Act::ForgetFilters { framework } => {
                vec![Object::Framework(framework.clone())]
            }
            Act::ForgetScheduler { .. } => vec![Object::All],
            Act::Rescind { offers } => offers.iter().cloned().map(Object::Offer).collect(),
            Act::Quota { role, .. } | Act::Weight { role, .. } => vec![Object::Role(role.clone())],
            Act::Schedule { windows } => {
                let all = windows.iter().flat_map(|window| &window.machines);
                all.map(|machine| Object::Machine(machine.hostname.clone()))
                    .collect()
            }
            Act::Down { machines: all } | Act::Up { machines: all } => machines(all),
        }
    }
}
