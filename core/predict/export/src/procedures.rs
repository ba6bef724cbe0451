//! What the running procedures work on. Their records stay out of an export, because they have
//! authors and notes, and because a simulation must not continue them.

use crate::waiting::{add_up_to_max, amounts_of};
use crate::{Export, Viewer};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_apps::{PathId, Services, VolumeProcedure};
use tepui_core::access::{Action, Object};
use tepui_core::ids::AgentId;
use tepui_core::procedure::Phase;
use tepui_core::resources::Quantities;
use tepui_core::time::{Now, Time};

/// The parts of a cluster whose future depends on the result of a procedure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "RunningProcedures")]
pub struct Procedures {
    /// The agents of drains, rebalances and removals. No other such procedure can start on them.
    pub host_agents: BTreeSet<AgentId>,
    /// The agents from or to which data is being copied.
    pub data_agents: BTreeSet<AgentId>,
    /// The visible apps and named volumes that a procedure has stopped or closed, or is going to.
    pub held: BTreeSet<PathId>,
    /// For each agent that receives volumes, what their apps are going to need there.
    pub arriving: BTreeMap<AgentId, Quantities>,
}

impl Export {
    /// Adds the procedures of an app scheduler, whose entries are still complete.
    pub fn add_volume_procedures(&mut self, services: &Services, viewer: &dyn Viewer) {
        let now = Now {
            mono: Time::ZERO,
            wall: self.taken_at,
        };
        let all = &mut self.procedures;
        all.data_agents
            .extend(services.agents_of_procedures().into_keys());
        for one in services.procedures(now) {
            let record = &one.view.procedure;
            // After the swap, the entries already show the result.
            let is_undecided = record.is_running() && record.phase != Phase::Starting;
            if !is_undecided && !one.is_unsettled {
                continue;
            }
            for id in one.apps.iter().chain(&one.mounting) {
                if viewer.may(Action::ViewApps, &Object::app(id.as_str())) {
                    all.held.insert(id.clone());
                }
            }
            if is_undecided && changes_agent(services, &one) {
                let sum = all.arriving.entry(one.target.clone()).or_default();
                add_instances(sum, services, &one);
            }
        }
    }
}

fn changes_agent(services: &Services, procedure: &VolumeProcedure) -> bool {
    let replaces = |key: &Arc<str>| {
        let mut pairs = procedure.volumes.iter();
        pairs.any(|(_, replaced)| replaced.as_ref() == Some(key))
    };
    let mut volumes = services.volumes().into_iter();
    !volumes.any(|volume| volume.agent_id == procedure.target && replaces(&volume.key))
}

/// Adds the instances that start on the procedure's new volumes.
fn add_instances(sum: &mut Quantities, services: &Services, procedure: &VolumeProcedure) {
    for id in &procedure.mounting {
        if let Some(app) = services.placement(id) {
            add_up_to_max(sum, &amounts_of(&app.needs), app.wanted);
        }
    }
    for id in procedure.apps.iter().filter(|id| !id.is_named_volume()) {
        if let Some(app) = services.placement(id) {
            add_up_to_max(sum, &amounts_of(&app.needs), app.wanted.min(1));
        }
    }
}
