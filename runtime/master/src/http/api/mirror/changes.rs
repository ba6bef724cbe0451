//! Tracks what has changed since the mirror last read the leader's state.
//!
//! The node's thread stores only IDs, and nothing at all while the mirror has no readers.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core_master::Notice;
use tepui_core_master::leading::Notice as Of;

/// The maximum number of changed objects whose IDs are collected. If more objects change, the
/// mirror reads the leader's whole state again.
const NAMED_MAX: usize = 200_000;

/// Collects the IDs of changed objects.
#[derive(Debug, Default)]
pub struct Changes {
    is_wanted: AtomicBool,
    changed: Mutex<Changed>,
}

/// The changes in the cluster that the web UI's copy of the state has to pick up.
#[derive(Debug, Default)]
pub struct Changed {
    /// Agents that are new, or that changed.
    pub agents: BTreeSet<AgentId>,
    /// Frameworks that are new, or that changed.
    pub frameworks: BTreeSet<FrameworkId>,
    /// Tasks that are new, or that changed.
    pub tasks: BTreeSet<(FrameworkId, TaskId)>,
    /// Whether offers were made or rescinded.
    pub offers: bool,
    /// Whether a claim changed its state.
    pub claims: bool,
    /// Whether an operation may have changed.
    pub operations: bool,
    /// Whether the whole state must be read again, because the leader changed or there were too
    /// many changes to track.
    pub everything: bool,
}

impl Changes {
    /// Starts or stops collecting changes. Earlier changes are discarded.
    pub fn collect(&self, is_wanted: bool) {
        *self.changed.lock() = Changed::default();
        self.is_wanted.store(is_wanted, Ordering::Release);
    }

    /// Takes the collected changes.
    pub fn take(&self) -> Changed {
        std::mem::take(&mut *self.changed.lock())
    }

    /// Whether any changes were recorded since the last call of `take`.
    pub fn are_pending(&self) -> bool {
        !self.changed.lock().is_empty()
    }

    /// Has the operations read again.
    pub fn add_operations(&self) {
        self.changed.lock().operations = true;
    }

    /// Records the objects that a notice affects.
    pub fn noticed(&self, notice: &Notice) {
        if !self.is_wanted.load(Ordering::Acquire) {
            return;
        }
        let mut changed = self.changed.lock();
        match notice {
            Notice::Cluster(notice) => changed.add(notice),
            Notice::Leading { .. } | Notice::Demoted { .. } => changed.everything = true,
            _ => {}
        }
    }
}

impl Changed {
    fn add(&mut self, notice: &Of) {
        match notice {
            Of::AgentAdmitted { agent_id, .. }
            | Of::AgentReregistered { agent_id, .. }
            | Of::AgentDisconnected { agent_id }
            | Of::AgentUnreachable { agent_id, .. }
            | Of::AgentGone { agent_id }
            | Of::AgentRemoved { agent_id }
            | Of::AgentMarked { agent_id, .. }
            | Of::AgentSilent { agent_id, .. }
            | Of::AgentListed { agent_id, .. }
            | Of::AgentRoom { agent_id, .. }
            | Of::Operation { agent_id, .. } => drop(self.agents.insert(agent_id.clone())),
            Of::FrameworkSubscribed { framework_id, .. }
            | Of::FrameworkFailedOver { framework_id }
            | Of::FrameworkChanged { framework_id }
            | Of::FrameworkDisconnected { framework_id }
            | Of::FrameworkRecovered { framework_id }
            | Of::FrameworkRemoved { framework_id, .. } => {
                self.frameworks.insert(framework_id.clone());
            }
            Of::TaskState {
                framework_id,
                task_id,
                agent_id,
                ..
            } => {
                self.tasks.insert((framework_id.clone(), task_id.clone()));
                // The agent's free resources have changed too.
                self.agents.insert(agent_id.clone());
            }
            Of::TaskSaid {
                framework_id,
                status,
                ..
            } => {
                let task = (framework_id.clone(), status.task_id.clone());
                self.tasks.insert(task);
            }
            Of::Offered { framework_id, .. } | Of::Rescinded { framework_id, .. } => {
                self.frameworks.insert(framework_id.clone());
                self.offers = true;
            }
            Of::Claim { .. } | Of::Preempted { .. } => self.claims = true,
            Of::Procedure { .. } => self.operations = true,
            _ => {}
        }
        if self.tasks.len() + self.agents.len() > NAMED_MAX {
            *self = Changed {
                everything: true,
                ..Changed::default()
            };
        }
    }

    /// Whether nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let named = self.agents.len() + self.frameworks.len() + self.tasks.len();
        named == 0 && !self.offers && !self.claims && !self.operations && !self.everything
    }
}
