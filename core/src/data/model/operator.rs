//! The cluster settings that operators control, such as quotas and maintenance.

use super::{AgentMark, Machine, MachineId, MachineMode, Quota, Window};
use crate::ids::AgentId;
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

    /// Removes the record that the agent is draining, drained or deactivated.
    pub fn forget(&mut self, agent_id: &AgentId) {
        self.marks.remove(agent_id);
    }
}
