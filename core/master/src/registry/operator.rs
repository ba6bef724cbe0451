//! How registry operations change the settings that operators control.

use super::operation::Operation;
use tepui_core::model::{
    AgentMark, DrainInfo, DrainState, Machine, MachineId, MachineMode, OperatorState, Quota, Window,
};
use tepui_core::resources::Role;

/// Applies a valid registry operation to the operator's settings. The marks of pruned agents
/// are not removed here, but by [`OperatorState::forget`].
pub(crate) fn note(settings: &mut OperatorState, operation: &Operation) {
    match operation {
        Operation::UpdateQuota { quotas } => note_quotas(settings, quotas),
        Operation::UpdateWeights { weights } => settings.weights.extend(weights.iter().cloned()),
        Operation::SetPreemptible { role, preemptible } => {
            if *preemptible {
                settings.preemptible.insert(role.clone());
            } else {
                settings.preemptible.remove(role);
            }
        }
        Operation::UpdateSchedule { windows } => note_schedule(settings, windows),
        Operation::StartMaintenance { machines } => {
            for id in machines {
                if let Some(machine) = settings.machines.get_mut(id) {
                    machine.mode = MachineMode::Down;
                }
            }
        }
        Operation::StopMaintenance { machines } => note_up(settings, machines),
        Operation::DrainAgent { agent_id, config } => {
            let state = DrainState::Draining;
            let config = *config;
            let drain = Some(DrainInfo { state, config });
            settings.marks.insert(agent_id.clone(), AgentMark { drain });
        }
        Operation::MarkDrained { agent_id } => {
            let mark = settings.marks.get_mut(agent_id);
            if let Some(drain) = mark.and_then(|mark| mark.drain.as_mut()) {
                drain.state = DrainState::Drained;
            }
        }
        Operation::DeactivateAgent { agent_id } => {
            settings.marks.entry(agent_id.clone()).or_default();
        }
        Operation::ReactivateAgent { agent_id }
        | Operation::MarkGone { agent_id, .. }
        | Operation::RemoveAgent { agent_id } => settings.forget(agent_id),
        Operation::SetLeader { .. }
        | Operation::AdmitAgent { .. }
        | Operation::MarkUnreachable { .. }
        | Operation::MarkReachable { .. }
        | Operation::UpdateAgent { .. }
        | Operation::Prune { .. }
        | Operation::MarkFrameworkAbsent { .. }
        | Operation::MarkFrameworkPresent { .. }
        | Operation::SetFrameworkOwner { .. }
        | Operation::RemoveFramework { .. }
        | Operation::RecordLedTime { .. }
        | Operation::ChangeAccess(_)
        | Operation::ChangeScheduler { .. } => {}
    }
}

fn note_quotas(settings: &mut OperatorState, quotas: &[(Role, Quota)]) {
    for (role, quota) in quotas {
        if quota.is_default() {
            settings.quotas.remove(role);
        } else {
            settings.quotas.insert(role.clone(), quota.clone());
        }
    }
}

fn note_schedule(settings: &mut OperatorState, windows: &[Window]) {
    let before = core::mem::take(&mut settings.machines);
    for window in windows {
        for id in &window.machines {
            let mode = before.get(id).map(|machine| machine.mode);
            let machine = Machine {
                mode: mode.unwrap_or(MachineMode::Draining),
                unavailability: window.unavailability,
            };
            settings.machines.insert(id.clone(), machine);
        }
    }
    let windows = windows.iter().filter(|window| !window.machines.is_empty());
    settings.schedule = windows.cloned().collect();
}

fn note_up(settings: &mut OperatorState, machines: &[MachineId]) {
    for id in machines {
        settings.machines.remove(id);
    }
    for window in &mut settings.schedule {
        window.machines.retain(|id| !machines.contains(id));
    }
    settings
        .schedule
        .retain(|window| !window.machines.is_empty());
}
