//! Checks whether the registry's current state allows an operator's change to the settings.

use super::OperatorState;
use super::operation::{Operation, Reject};
use super::registry::{AgentStanding, Registry};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use tepui_core::ids::AgentId;
use tepui_core::model::{DrainState, MachineId, MachineMode, Quota, Window};
use tepui_core::resources::Role;

impl Registry {
    /// Checks that the state set by operators, such as marks on agents and quotas, is consistent.
    /// Returns a description of the first problem, or `None` if there is none.
    pub(super) fn operator_flaw(&self) -> Option<String> {
        let state = &self.operator;
        let stranger = state
            .marks
            .keys()
            .find(|id| refuse_unknown(self, id).is_err());
        if let Some(id) = stranger {
            return Some(format!("a mark on agent {id}, which is not of the cluster"));
        }
        let mut quotas = state.quotas.iter();
        if let Some((role, quota)) = quotas.find(|(role, quota)| !may_have(role, quota)) {
            return Some(format!("role {role} has {quota:?}"));
        }
        if let Some((role, _)) = state.weights.iter().find(|(_, weight)| weight.is_zero()) {
            return Some(format!("role {role} has no weight"));
        }
        let scheduled = state.schedule.iter().flat_map(|window| &window.machines);
        let set: BTreeSet<&MachineId> = scheduled.clone().collect();
        let is_same = set.iter().copied().eq(state.machines.keys());
        if !is_same || set.len() != scheduled.count() {
            return Some(String::from("the machines are not those of the schedule"));
        }
        None
    }
}

/// Whether `role` may have this quota.
fn may_have(role: &Role, quota: &Quota) -> bool {
    role.parent().is_none() && !quota.is_default() && quota.limits.contains(&quota.guarantees)
}

/// Checks that the registry's current state allows `operation`, which changes an operator's setting
/// such as a quota or a weight. Returns the reason for rejecting it otherwise.
pub(super) fn check(registry: &Registry, operation: &Operation) -> Result<(), Reject> {
    let state = &registry.operator;
    match operation {
        Operation::UpdateQuota { quotas } => {
            let mut quotas = quotas.iter();
            let wrong = quotas.find(|(role, quota)| !quota.is_default() && !may_have(role, quota));
            wrong.map_or(Ok(()), |(role, _)| Err(Reject::RoleSetting(role.clone())))
        }
        Operation::UpdateWeights { weights } => {
            let wrong = weights.iter().find(|(_, weight)| weight.is_zero());
            wrong.map_or(Ok(()), |(role, _)| Err(Reject::RoleSetting(role.clone())))
        }
        Operation::UpdateSchedule { windows } => check_schedule(state, windows),
        Operation::StartMaintenance { machines } => {
            require_mode(state, machines, MachineMode::Draining)
        }
        Operation::StopMaintenance { machines } => require_mode(state, machines, MachineMode::Down),
        Operation::DrainAgent { agent_id, .. } | Operation::DeactivateAgent { agent_id } => {
            refuse_unknown(registry, agent_id)
        }
        Operation::MarkDrained { agent_id } => {
            refuse_unknown(registry, agent_id)?;
            let drain = state.marks.get(agent_id).and_then(|mark| mark.drain);
            match drain.map(|drain| drain.state) {
                Some(DrainState::Draining) => Ok(()),
                _ => Err(Reject::NotDraining(agent_id.clone())),
            }
        }
        Operation::ReactivateAgent { agent_id } => {
            refuse_unknown(registry, agent_id)?;
            let marked = state.marks.contains_key(agent_id);
            let unmarked = || Reject::NotDeactivated(agent_id.clone());
            marked.then_some(()).ok_or_else(unmarked)
        }
        // The following operations do not change operators' settings, so they are validated by the
        // code that applies them, not here.
        Operation::SetLeader { .. }
        | Operation::AdmitAgent { .. }
        | Operation::MarkUnreachable { .. }
        | Operation::MarkReachable { .. }
        | Operation::MarkGone { .. }
        | Operation::RemoveAgent { .. }
        | Operation::UpdateAgent { .. }
        | Operation::Prune { .. }
        | Operation::MarkFrameworkAbsent { .. }
        | Operation::MarkFrameworkPresent { .. }
        | Operation::SetFrameworkOwner { .. }
        | Operation::SetPreemptible { .. }
        | Operation::RemoveFramework { .. }
        | Operation::RecordLedTime { .. }
        | Operation::ChangeAccess(_)
        | Operation::ChangeScheduler { .. } => Ok(()),
    }
}

/// Checks a new maintenance schedule. It must still contain all machines that are down now: these
/// must be brought up before they leave the schedule.
fn check_schedule(state: &OperatorState, windows: &[Window]) -> Result<(), Reject> {
    let mut seen: BTreeSet<&MachineId> = BTreeSet::new();
    for id in windows.iter().flat_map(|window| &window.machines) {
        let nameless = id.hostname.is_empty() && id.ip.is_empty();
        if nameless || !seen.insert(id) {
            return Err(Reject::MachineTwice(id.clone()));
        }
    }
    let mut machines = state.machines.iter();
    let lost = machines.find(|(id, m)| m.mode == MachineMode::Down && !seen.contains(id));
    lost.map_or(Ok(()), |(id, _)| Err(Reject::MachineMode(id.clone())))
}

/// Whether all of `machines` are in `mode`.
fn require_mode(
    state: &OperatorState,
    machines: &[MachineId],
    mode: MachineMode,
) -> Result<(), Reject> {
    let found = |id: &MachineId| state.machines.get(id).map(|machine| machine.mode);
    match machines.iter().find(|id| found(id) != Some(mode)) {
        Some(id) => Err(Reject::MachineMode(id.clone())),
        None => Ok(()),
    }
}

fn refuse_unknown(registry: &Registry, id: &AgentId) -> Result<(), Reject> {
    match registry.standing(id) {
        AgentStanding::Admitted | AgentStanding::Unreachable(_) => Ok(()),
        AgentStanding::Gone(_) => Err(Reject::Gone(id.clone())),
        AgentStanding::Removed => Err(Reject::Removed(id.clone())),
        AgentStanding::Unknown => Err(Reject::NotAdmitted(id.clone())),
    }
}
