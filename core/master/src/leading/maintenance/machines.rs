//! Machines with scheduled maintenance, and machines that are down for it.

use super::super::Leading;
use super::super::agents::Pending;
use super::super::out::Out;
use crate::registry::Operation;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::Ipv4Addr;
use tepui_core::ids::{AgentId, Peer};
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::Refusal;
use tepui_core::model::{AgentInfo, MachineId, MachineMode, Window};

/// The reason that is sent to agents on machines that are down.
const DOWN: &str = "an operator took the machine down";

fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::Invalid(why.into())
}

fn check_machine(id: &MachineId) -> Result<(), Refusal> {
    if id.hostname.is_empty() && id.ip.is_empty() {
        let why = "Both 'hostname' and 'ip' for a machine are empty";
        return Err(invalid(why));
    }
    if !id.ip.is_empty() && id.ip.parse::<Ipv4Addr>().is_err() {
        let why = alloc::format!("Failed to parse the IP: '{}' is none", id.ip);
        return Err(invalid(why));
    }
    Ok(())
}

fn check_once<'a>(id: &'a MachineId, seen: &mut BTreeSet<&'a MachineId>) -> Result<(), Refusal> {
    check_machine(id)?;
    if seen.insert(id) {
        return Ok(());
    }
    Err(invalid(alloc::format!(
        "Machine '{id}' appears more than once in the schedule"
    )))
}

impl Leading {
    pub(in super::super) fn check_schedule(
        &self,
        windows: &[Window],
    ) -> Result<Operation, Refusal> {
        let mut seen = BTreeSet::new();
        for window in windows {
            if window.machines.is_empty() {
                return Err(invalid(
                    "List of machines in the maintenance window is empty",
                ));
            }
            if window.unavailability.duration_nanos.is_some_and(|d| d < 0) {
                return Err(invalid("Unavailability 'duration' is negative"));
            }
            for id in &window.machines {
                check_once(id, &mut seen)?;
            }
        }
        let mut known = self.operator.state().machines.iter();
        let lost = known.find(|(id, m)| m.mode == MachineMode::Down && !seen.contains(id));
        if let Some((id, _)) = lost {
            return Err(invalid(alloc::format!(
                "Machine '{id}' is deactivated and cannot be removed from the schedule"
            )));
        }
        let windows = windows.to_vec();
        Ok(Operation::UpdateSchedule { windows })
    }

    pub(in super::super) fn check_start(
        &self,
        machines: &[MachineId],
    ) -> Result<Operation, Refusal> {
        self.check_modes(machines, MachineMode::Draining, |id| {
            alloc::format!("Machine '{id}' is not in DRAINING mode and cannot be brought down")
        })?;
        let machines = machines.to_vec();
        Ok(Operation::StartMaintenance { machines })
    }

    pub(in super::super) fn check_stop(
        &self,
        machines: &[MachineId],
    ) -> Result<Operation, Refusal> {
        self.check_modes(machines, MachineMode::Down, |id| {
            alloc::format!("Machine '{id}' is not in DOWN mode and cannot be brought up")
        })?;
        let machines = machines.to_vec();
        Ok(Operation::StopMaintenance { machines })
    }

    fn check_modes(
        &self,
        machines: &[MachineId],
        mode: MachineMode,
        otherwise: impl Fn(&MachineId) -> String,
    ) -> Result<(), Refusal> {
        if machines.is_empty() {
            return Err(invalid("List of machines is empty"));
        }
        let mut seen = BTreeSet::new();
        for id in machines {
            check_once(id, &mut seen)?;
        }
        for id in machines {
            match self.operator.state().machines.get(id) {
                None => {
                    return Err(invalid(alloc::format!(
                        "Machine '{id}' is not part of a maintenance schedule"
                    )));
                }
                Some(machine) if machine.mode != mode => return Err(invalid(otherwise(id))),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Applies a changed schedule to all agents.
    pub(in super::super) fn on_schedule_updated(&mut self, out: &mut Out<'_>) {
        self.claims.replan_all();
        let agents: Vec<_> = self.agents.iter().map(|(index, _)| index).collect();
        for index in agents {
            self.reschedule(index, out);
        }
    }

    /// Handles machines that went down: their agents are excluded from offers, and removed one by
    /// one.
    pub(in super::super) fn on_machines_down(&mut self, out: &mut Out<'_>) {
        let agents = self.agents.iter();
        let down: Vec<_> = agents
            .filter(|(_, agent)| self.is_down(&agent.info))
            .map(|(index, agent)| (index, agent.id.clone()))
            .collect();
        for (index, id) in down {
            // The agent is removed only once its removal is stored. Until then, its resources must
            // not be offered.
            self.set_aside(index, out);
            self.operator.check_later(&id);
        }
    }

    /// Whether an agent's machine is down.
    pub(in super::super) fn is_down(&self, info: &AgentInfo) -> bool {
        if self.operator.state().machines.is_empty() {
            return false;
        }
        let machine = self.operator.state().machine_of(&info.hostname, &info.ip);
        machine.is_some_and(|(_, machine)| machine.mode == MachineMode::Down)
    }

    /// Removes an agent whose machine is down.
    pub(in super::super) fn take_down(&mut self, id: &AgentId, out: &mut Out<'_>) {
        let Some(index) = self.agents.find(id) else {
            return;
        };
        let agent = &self.agents[index];
        if !self.is_down(&agent.info) || self.agents.pending.contains(id) {
            return;
        }
        self.shut_down_agent(id, agent.peer, DOWN, out);
        let agent_id = id.clone();
        self.store(Pending::Remove, Operation::RemoveAgent { agent_id }, out);
    }

    /// Rejects an agent that tries to register although its machine is down.
    pub(in super::super) fn refuse_down(
        &mut self,
        id: Option<&AgentId>,
        peer: Option<Peer>,
        out: &mut Out<'_>,
    ) {
        match id {
            Some(id) => self.shut_down_agent(id, peer, DOWN, out),
            None => {
                let message = DOWN.to_string();
                if let Some(peer) = peer {
                    let message = ToAgent::Shutdown { message };
                    out.send_to_agent(peer, message);
                }
            }
        }
        let Some(agent_id) = id.cloned() else { return };
        // The agent was told to shut down permanently, so remove it, even if it was unreachable.
        if self.agents.is_of_the_cluster(&agent_id) && !self.agents.pending.contains(&agent_id) {
            self.store(Pending::Remove, Operation::RemoveAgent { agent_id }, out);
        }
    }
}
