//! The tasks that the master's drains and rebalances are waiting for.
//!
//! Nothing here is stored: the master sends its directives to each new leader.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::directives::{Evacuation, EvacuationProgress, NAMED_MAX};
use tepui_core::procedure::ProcedureId;

/// One directive of the master that is being followed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OpenEvacuation {
    pub directive: Evacuation,
    /// The tasks that the directive applies to, and that have not ended.
    pub left: BTreeSet<TaskId>,
    /// The parts of the report that are not computed when it is sent.
    pub progress: EvacuationProgress,
}

/// All directives of the master.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Evacuations {
    open: Vec<OpenEvacuation>,
    by_agent: BTreeMap<AgentId, ProcedureId>,
}

impl Evacuations {
    pub fn open(&self) -> &[OpenEvacuation] {
        &self.open
    }

    pub fn of_agent(&self, agent_id: &AgentId) -> Option<&ProcedureId> {
        self.by_agent.get(agent_id)
    }

    pub fn take(&mut self) -> Vec<OpenEvacuation> {
        self.by_agent.clear();
        core::mem::take(&mut self.open)
    }

    pub fn add(&mut self, open: OpenEvacuation) {
        for agent_id in &open.directive.agents {
            let id = open.directive.id.clone();
            self.by_agent.insert(agent_id.clone(), id);
        }
        self.open.push(open);
    }

    pub(super) fn on_task_ended(&mut self, task_id: &TaskId) {
        for open in &mut self.open {
            if open.left.remove(task_id) && open.progress.ended.len() < NAMED_MAX {
                open.progress.ended.push(task_id.clone());
            }
        }
    }
}
