//! Observes what agents write to their disks and report to masters.

use super::Observer;
use crate::node::NodeIndex;
use crate::time::SimTime;
use tepui_core::agent;
use tepui_core::message::agent::OperationReport;
use tepui_core::model::{OperationState, TaskStatus};
use tepui_core::resources::Resources;

impl Observer {
    /// Called when an agent sends a write to its disk.
    pub fn on_agent_write(&mut self, at: SimTime, node: NodeIndex, write: &agent::Write) {
        if let agent::Write::UpdateAcknowledged { update_id, .. } = write {
            let result = self.tasks.on_acknowledged(*update_id);
            self.record_check(at, node, result);
        }
    }

    /// Called when an agent sends an update to a master. `unsynced` has the agent's writes that are
    /// not durable yet. The update must not be among them.
    pub fn on_agent_update<'a>(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        status: &TaskStatus,
        mut unsynced: impl Iterator<Item = &'a agent::Write>,
    ) {
        let is_early = unsynced.any(|write| {
            matches!(write, agent::Write::UpdateReceived { status: written, .. }
                if written.update_id == status.update_id)
        });
        if is_early {
            let found = format!(
                "{} of {} is sent before it is durable",
                status.state, status.task_id
            );
            self.violate(at, node, "agents.vouched-is-durable", found);
        }
    }

    /// Called when an agent reports the outcome of an operation to a master. `unsynced` has the
    /// agent's writes that are not durable yet. The outcome must not be among them.
    pub fn on_agent_operation<'a>(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        report: &OperationReport,
        mut unsynced: impl Iterator<Item = &'a agent::Write>,
    ) {
        let is_early = unsynced.any(|write| {
            matches!(write, agent::Write::OperationSettled { report: written, .. }
                if written.uuid == report.uuid)
        });
        if is_early {
            let found = format!(
                "the outcome of operation {} is sent before it is durable",
                report.uuid
            );
            self.violate(at, node, "agents.vouched-is-durable", found);
        }
        self.outcomes.on_report(report);
        if report.status.state == OperationState::Finished {
            self.volumes.on_done(node.slot(), &report.operation);
            self.operators.on_made(&report.operation);
        }
    }

    /// Called when an agent registers with a master, and reports all its resources.
    pub fn on_agent_report(&mut self, at: SimTime, node: NodeIndex, total: &Resources) {
        let result = self.volumes.on_report(node.slot(), total);
        self.record_check(at, node, result);
    }

    /// Called when a leader has accepted an agent whose disk is a copy of another agent's.
    pub fn on_clone_accepted(&mut self, at: SimTime, node: NodeIndex) {
        self.tallies.clones_accepted += 1;
        self.witness("clones_accepted", at, node, || {
            String::from("is accepted with a copy of another agent's disk")
        });
    }

    /// Called when an agent deletes the data in volumes.
    pub fn on_volumes_wiped(&mut self, at: SimTime, node: NodeIndex, volumes: &Resources) {
        let result = self.volumes.on_wiped(node.slot(), volumes);
        self.record_check(at, node, result);
    }
}
