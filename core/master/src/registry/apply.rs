//! Applies batches of operations to the registry.

use super::batch::{Batch, Outcome, Void};
use super::operation::{Operation, Reject};
use super::registry::{Admission, Leader, REMOVED_AGENTS_MAX, Registry, Unreachable};
use super::{allowed, schedulers};
use crate::log::Ballot;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, MasterInfo};
use tepui_core::time::Wall;

impl Registry {
    /// Applies one record of the log. The outcome depends only on the registry and the batch, so
    /// all replicas reach the same one without communication.
    pub fn apply(&mut self, batch: &Batch) -> Outcome {
        if let Some(void) = self.void(batch) {
            return Outcome::Void(void);
        }
        let results = batch
            .operations
            .iter()
            .map(|operation| operation.apply(self))
            .collect();
        self.version += 1;
        assert!(
            self.leader
                .as_ref()
                .is_some_and(|l| l.ballot == batch.ballot),
            "only the recorded leader changes the registry"
        );
        Outcome::Effective(results)
    }

    /// Why `batch` must not change the registry; `None` if it may.
    fn void(&self, batch: &Batch) -> Option<Void> {
        if batch.expected_version != self.version {
            return Some(Void::Version {
                expected: batch.expected_version,
                found: self.version,
            });
        }
        let current = self.leader.as_ref().map(|leader| leader.ballot);
        let mut records = batch
            .operations
            .iter()
            .filter_map(Operation::recorded_leader);
        let first = batch.operations.first();
        let opens = first.and_then(Operation::recorded_leader) == Some(batch.ballot)
            && batch.ballot > current.unwrap_or(Ballot::NONE);
        // A master may record only itself as the leader.
        if (current == Some(batch.ballot) || opens) && records.all(|b| b == batch.ballot) {
            return None;
        }
        Some(Void::NotLeader {
            ballot: batch.ballot,
        })
    }
}

impl Operation {
    /// Applies the operation to the registry. The result depends only on the operation and the
    /// registry, so it is the same on every replica.
    ///
    /// # Errors
    /// When the operation is not allowed in the registry's current state. Nothing was changed then.
    pub fn apply(&self, registry: &mut Registry) -> Result<(), Reject> {
        self.apply_to_parts(registry)?;
        super::note_for_operators(&mut registry.operator, self);
        Ok(())
    }

    fn apply_to_parts(&self, registry: &mut Registry) -> Result<(), Reject> {
        match self {
            Operation::SetLeader { master, ballot } => set_leader(registry, master, *ballot),
            Operation::AdmitAgent { info, nonce } => admit(registry, info, *nonce),
            Operation::MarkUnreachable { agent_id, at } => {
                mark_unreachable(registry, agent_id, *at)
            }
            Operation::MarkReachable { info } => mark_reachable(registry, info),
            Operation::MarkGone { agent_id, at } => mark_gone(registry, agent_id, *at),
            Operation::RemoveAgent { agent_id } => {
                registry.take_member(agent_id)?;
                registry
                    .removed
                    .insert(agent_id.clone(), REMOVED_AGENTS_MAX);
                Ok(())
            }
            Operation::UpdateAgent { info } => update(registry, info),
            Operation::Prune { unreachable, gone } => {
                prune(registry, unreachable, gone);
                Ok(())
            }
            Operation::UpdateQuota { .. }
            | Operation::UpdateWeights { .. }
            | Operation::SetPreemptible { .. }
            | Operation::UpdateSchedule { .. }
            | Operation::StartMaintenance { .. }
            | Operation::StopMaintenance { .. }
            | Operation::DrainAgent { .. }
            | Operation::MarkDrained { .. }
            | Operation::DeactivateAgent { .. }
            | Operation::ReactivateAgent { .. } => allowed::check(registry, self),
            Operation::MarkFrameworkAbsent { .. }
            | Operation::MarkFrameworkPresent { .. }
            | Operation::SetFrameworkOwner { .. }
            | Operation::RemoveFramework { .. }
            | Operation::RecordLedTime { .. } => registry.frameworks.apply(self),
            Operation::ChangeAccess(changes) => Ok(registry.access.apply(changes)?),
            Operation::ChangeScheduler { name, change } => {
                let records = &mut registry.schedulers;
                let frameworks = &registry.frameworks;
                let reader = registry.reader;
                Ok(schedulers::apply(
                    records, frameworks, name, change, reader,
                )?)
            }
        }
    }
}

fn id_of(info: &AgentInfo) -> Result<AgentId, Reject> {
    info.id.clone().ok_or(Reject::NoId)
}

fn set_leader(registry: &mut Registry, master: &MasterInfo, ballot: Ballot) -> Result<(), Reject> {
    if ballot.proposer != master.id {
        let master = master.id;
        return Err(Reject::ForeignBallot { ballot, master });
    }
    if let Some(current) = registry.leader.as_ref().map(|leader| leader.ballot)
        && ballot <= current
    {
        return Err(Reject::StaleLeader { ballot, current });
    }
    registry.leader = Some(Leader {
        master: master.clone(),
        ballot,
    });
    Ok(())
}

fn admit(registry: &mut Registry, info: &Arc<AgentInfo>, nonce: u64) -> Result<(), Reject> {
    let id = id_of(info)?;
    registry.refuse_known(&id)?;
    if let Some(before) = registry.registered_as(nonce) {
        return Err(Reject::AlreadyAdmitted(before.clone()));
    }
    registry.registrations.insert(nonce, id.clone());
    let admission = Admission {
        info: info.clone(),
        nonce: Some(nonce),
    };
    registry.admitted.insert(id, Arc::new(admission));
    Ok(())
}

fn mark_unreachable(registry: &mut Registry, id: &AgentId, at: Wall) -> Result<(), Reject> {
    let admission = registry.take_admitted(id)?;
    let before = registry.unreachable.insert(
        id.clone(),
        Unreachable {
            since: at,
            admission,
        },
    );
    assert!(before.is_none(), "an admitted agent was unreachable");
    Ok(())
}

/// Admits an unreachable agent again. As in Mesos, this works even if the agent's entry was pruned:
/// it then keeps the id that it reports. Only gone and removed agents can never return.
fn mark_reachable(registry: &mut Registry, info: &Arc<AgentInfo>) -> Result<(), Reject> {
    let id = id_of(info)?;
    let nonce = match registry.unreachable.get(&id) {
        Some(unreachable) => unreachable.admission.nonce,
        None => {
            registry.refuse_known(&id)?;
            None
        }
    };
    registry.unreachable.remove(&id);
    let admission = Admission {
        info: info.clone(),
        nonce,
    };
    registry.admitted.insert(id, Arc::new(admission));
    Ok(())
}

fn mark_gone(registry: &mut Registry, id: &AgentId, at: Wall) -> Result<(), Reject> {
    registry.take_member(id)?;
    let before = registry.gone.insert(id.clone(), at);
    assert!(before.is_none(), "an agent of the cluster was gone");
    Ok(())
}

fn update(registry: &mut Registry, info: &Arc<AgentInfo>) -> Result<(), Reject> {
    let id = id_of(info)?;
    let before = registry.take_admitted(&id)?;
    let admission = Admission {
        info: info.clone(),
        nonce: before.nonce,
    };
    registry.admitted.insert(id, Arc::new(admission));
    Ok(())
}

fn prune(registry: &mut Registry, unreachable: &[AgentId], gone: &[AgentId]) {
    for id in unreachable {
        if let Some(forgotten) = registry.unreachable.remove(id) {
            registry.forget_registration(&forgotten.admission);
            registry.operator.forget(id);
        }
    }
    // An agent in both lists is forgotten entirely, without a tombstone. Leaders never list an
    // agent twice; only records converted from wire version 1 do. That version kept no trace of a
    // pruned gone agent, and neither do its snapshots, which other masters start from.
    let forgotten: BTreeSet<&AgentId> = unreachable.iter().collect();
    for id in gone {
        if registry.gone.remove(id).is_some() && !forgotten.contains(id) {
            registry.removed.insert(id.clone(), REMOVED_AGENTS_MAX);
        }
    }
}
