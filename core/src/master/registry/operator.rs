//! The cluster settings that operators control, such as quotas and maintenance, and how registry
//! operations change them.

use super::operation::Operation;
use crate::ids::AgentId;
use crate::model::{
    AgentMark, DrainInfo, DrainState, Machine, MachineId, MachineMode, Quota, Window,
};
use crate::resources::{Role, Scalar};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// All settings of operators that the registry stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorState {
    /// Quotas of top-level roles. A role that is not listed has neither guarantees nor limits.
    pub quotas: BTreeMap<Role, Quota>,
    /// Weights of roles. Roles without an entry have weight 1.
    pub weights: BTreeMap<Role, Scalar>,
    /// The maintenance schedule.
    pub schedule: Vec<Window>,
    /// The machines in the schedule.
    pub machines: BTreeMap<MachineId, Machine>,
    /// Admitted or unreachable agents that are draining, drained or deactivated.
    pub marks: BTreeMap<AgentId, AgentMark>,
    /// Roles whose tasks may be stopped for claims. The setting covers their sub-roles.
    #[serde(default)]
    pub preemptible: BTreeSet<Role>,
}

impl OperatorState {
    /// Whether the role, or one of its ancestors, is marked as preemptible.
    #[must_use]
    pub fn is_preemptible(&self, role: &Role) -> bool {
        crate::placement::is_marked(&self.preemptible, role)
    }

    /// The scheduled machine that an agent's host name and address belong to. Several entries may
    /// match, since an entry may contain only one of the two. Then an entry of a machine that is
    /// down is preferred.
    #[must_use]
    pub fn machine_of(&self, hostname: &str, ip: &str) -> Option<(&MachineId, &Machine)> {
        let name = |hostname: &str, ip: &str| MachineId {
            hostname: hostname.into(),
            ip: ip.into(),
        };
        let names = [name(hostname, ip), name(hostname, ""), name("", ip)];
        let found = names
            .iter()
            .filter(|name| !(name.hostname.is_empty() && name.ip.is_empty()))
            .filter_map(|name| self.machines.get_key_value(name));
        found.reduce(|best, next| match next.1.mode {
            MachineMode::Down => next,
            MachineMode::Draining => best,
        })
    }
}

impl OperatorState {
    /// Applies a valid registry operation to the operator's settings. The marks of pruned agents
    /// are not removed here, but by [`OperatorState::forget`].
    pub fn note(&mut self, operation: &Operation) {
        match operation {
            Operation::UpdateQuota { quotas } => self.note_quotas(quotas),
            Operation::UpdateWeights { weights } => self.weights.extend(weights.iter().cloned()),
            Operation::SetPreemptible { role, preemptible } => {
                if *preemptible {
                    self.preemptible.insert(role.clone());
                } else {
                    self.preemptible.remove(role);
                }
            }
            Operation::UpdateSchedule { windows } => self.note_schedule(windows),
            Operation::StartMaintenance { machines } => {
                for id in machines {
                    if let Some(machine) = self.machines.get_mut(id) {
                        machine.mode = MachineMode::Down;
                    }
                }
            }
            Operation::StopMaintenance { machines } => self.note_up(machines),
            Operation::DrainAgent { agent_id, config } => {
                let state = DrainState::Draining;
                let config = *config;
                let drain = Some(DrainInfo { state, config });
                self.marks.insert(agent_id.clone(), AgentMark { drain });
            }
            Operation::MarkDrained { agent_id } => {
                let mark = self.marks.get_mut(agent_id);
                if let Some(drain) = mark.and_then(|mark| mark.drain.as_mut()) {
                    drain.state = DrainState::Drained;
                }
            }
            Operation::DeactivateAgent { agent_id } => {
                self.marks.entry(agent_id.clone()).or_default();
            }
            Operation::ReactivateAgent { agent_id }
            | Operation::MarkGone { agent_id, .. }
            | Operation::RemoveAgent { agent_id } => self.forget(agent_id),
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

    /// Removes the record that the agent is draining, drained or deactivated.
    pub fn forget(&mut self, agent_id: &AgentId) {
        self.marks.remove(agent_id);
    }

    fn note_quotas(&mut self, quotas: &[(Role, Quota)]) {
        for (role, quota) in quotas {
            if quota.is_default() {
                self.quotas.remove(role);
            } else {
                self.quotas.insert(role.clone(), quota.clone());
            }
        }
    }

    fn note_schedule(&mut self, windows: &[Window]) {
        let before = core::mem::take(&mut self.machines);
        for window in windows {
            for id in &window.machines {
                let mode = before.get(id).map(|machine| machine.mode);
                let machine = Machine {
                    mode: mode.unwrap_or(MachineMode::Draining),
                    unavailability: window.unavailability,
                };
                self.machines.insert(id.clone(), machine);
            }
        }
        let windows = windows.iter().filter(|window| !window.machines.is_empty());
        self.schedule = windows.cloned().collect();
    }

    fn note_up(&mut self, machines: &[MachineId]) {
        for id in machines {
            self.machines.remove(id);
        }
        for window in &mut self.schedule {
            window.machines.retain(|id| !machines.contains(id));
        }
        self.schedule.retain(|window| !window.machines.is_empty());
    }
}
