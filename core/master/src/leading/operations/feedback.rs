//! Passes operation updates from agents to schedulers and acknowledgements back, and answers
//! schedulers that reconcile their operations.

use super::super::Leading;
use super::super::notice::Notice;
use super::super::out::Out;
use alloc::string::String;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{AgentId, OperationId, OperationUuid, UpdateId};
use tepui_core::message::agent::{OperationReport, ToAgent};
use tepui_core::model::{OperationState, OperationStatus, ResourceOperation};
use tepui_core::resources::Resources;

fn notice_deletions(agent_id: &AgentId, report: &OperationReport, out: &mut Out<'_>) {
    let ResourceOperation::Destroy { volumes } = &*report.operation else {
        return;
    };
    if report.status.state != OperationState::Finished {
        return;
    }
    for volume in volumes.iter().filter_map(|item| item.kind.volume()) {
        out.notice(Notice::VolumeDeleted {
            agent_id: agent_id.clone(),
            framework_id: report.framework_id.clone(),
            volume: String::from(&*volume.id),
            operation_id: report.status.operation_id.clone(),
        });
    }
}

impl Leading {
    /// Handles an agent's report on an operation. The agent repeats the report until it is
    /// acknowledged: by the scheduler if the operation has an id, otherwise by the master.
    pub(in super::super) fn on_operation_report(
        &mut self,
        agent: AgentIndex,
        report: &OperationReport,
        out: &mut Out<'_>,
    ) {
        let uuid = report.uuid;
        let Some(record) = self.operations.get(uuid) else {
            // The leader keeps an operation until it is acknowledged. It no longer has this one, so
            // the agent missed the acknowledgement: send it again.
            return self.acknowledge_for(agent, report, out);
        };
        if record.agent != agent {
            return out.ignored(alloc::format!(
                "a report of operation {uuid}, which is another agent's"
            ));
        }
        let is_same = record.framework_id == report.framework_id
            && record.status.operation_id == report.status.operation_id;
        if self.is_guarded() && !is_same {
            let what = alloc::format!("operation {uuid} has another framework or id");
            return self.deny_report(agent, &what, out);
        }
        let news = !record.reported_by_agent;
        self.operations.take_report(agent, report);
        self.answer_outcome(uuid, &report.status, out);
        if news {
            out.notice(Notice::Operation {
                uuid,
                name: String::from(report.operation.name()),
                agent_id: self.agents[agent].id.clone(),
                state: report.status.state,
            });
            notice_deletions(&self.agents[agent].id, report, out);
        }
        if report.status.operation_id.is_none() {
            // A framework gets updates only for operations to which it gave an ID.
            return self.acknowledge_for(agent, report, out);
        }
        let Some(owner) = report.framework_id.as_ref() else {
            return self.acknowledge_for(agent, report, out);
        };
        if self.frameworks.is_removed(owner) {
            return self.acknowledge_for(agent, report, out);
        }
        match self.frameworks.find(owner) {
            Some(framework) => {
                let mut status = report.status.clone();
                status.agent_id = Some(self.agents[agent].id.clone());
                self.send_operation_status(framework, status, out);
            }
            // The framework is not known yet, but may still subscribe to this leader. So leave the
            // report unacknowledged, which makes the agent repeat it, until
            // `agent_reregister_timeout` has passed since the election.
            None => {
                let waited = out.now.mono.since(self.elected_at.mono);
                if waited >= self.config.agent_reregister_timeout {
                    self.acknowledge_for(agent, report, out);
                }
            }
        }
    }

    /// Acknowledges a report that no scheduler will acknowledge, and forgets the operation.
    fn acknowledge_for(&mut self, agent: AgentIndex, report: &OperationReport, out: &mut Out<'_>) {
        if let Some(update_id) = report.status.update_id {
            let uuid = report.uuid;
            let message = ToAgent::AcknowledgeOperation { uuid, update_id };
            self.send_to_agent(agent, message, out);
        }
        self.forget_operation(report.uuid);
    }

    /// Passes a scheduler's acknowledgement of an operation's status to the agent.
    pub(in super::super) fn acknowledge_operation(
        &mut self,
        framework: FrameworkIndex,
        agent_id: &AgentId,
        operation_id: &OperationId,
        update_id: UpdateId,
        out: &mut Out<'_>,
    ) -> Result<(), String> {
        let owner = self.frameworks[framework].id.clone();
        let agent = self.agents.find(agent_id);
        let agent = agent.ok_or_else(|| alloc::format!("agent {agent_id} is not known"))?;
        let said = |uuid: &OperationUuid| {
            let record = &self.operations[*uuid];
            record.agent == agent && record.status.update_id == Some(update_id)
        };
        let uuid = self
            .operations
            .named(&owner, operation_id)
            .find(said)
            .ok_or_else(|| {
                alloc::format!(
                    "{update_id} is not an update of operation {operation_id} on agent {agent_id}"
                )
            })?;
        if self.agents[agent].peer.is_none() {
            // The acknowledgement cannot be passed on. The agent sends the status again when it
            // reconnects, and the scheduler can acknowledge it then.
            return Err(alloc::format!("agent {agent_id} is not connected"));
        }
        let message = ToAgent::AcknowledgeOperation { uuid, update_id };
        self.send_to_agent(agent, message, out);
        self.forget_operation(uuid);
        Ok(())
    }

    /// Sends a scheduler the status of the listed operations, or of all its operations if none is
    /// listed.
    pub(in super::super) fn reconcile_operations(
        &self,
        framework: FrameworkIndex,
        operations: &[(OperationId, Option<AgentId>)],
        out: &mut Out<'_>,
    ) {
        let owner = &self.frameworks[framework].id;
        if operations.is_empty() {
            for uuid in self.operations.of_framework(owner) {
                let status = self.operation_status(uuid);
                self.send_operation_status(framework, status, out);
            }
            return;
        }
        for (id, agent_id) in operations {
            let status = match self.operations.named(owner, id).next_back() {
                Some(uuid) => self.operation_status(uuid),
                None => self.unknown_operation(id, agent_id.as_ref()),
            };
            self.send_operation_status(framework, status, out);
        }
    }

    /// The last known status of an operation, without an update id: it needs no acknowledgement.
    fn operation_status(&self, uuid: OperationUuid) -> OperationStatus {
        let record = &self.operations[uuid];
        let mut status = record.status.clone();
        status.agent_id = Some(self.agents[record.agent].id.clone());
        status.update_id = None;
        status
    }

    fn unknown_operation(&self, id: &OperationId, agent_id: Option<&AgentId>) -> OperationStatus {
        use OperationState as S;
        let (state, message) = match agent_id {
            None => (
                S::Unknown,
                "Operation is unknown and no 'agent_id' was provided",
            ),
            Some(agent) if self.agents.is_in_transition(agent) => (
                S::Recovering,
                "Agent is recovered but has not re-registered",
            ),
            Some(agent) if self.agents.find(agent).is_some() => {
                (S::Unknown, "Operation is unknown")
            }
            Some(agent) if self.agents.unreachable().contains_key(agent) => {
                (S::Unreachable, "Agent is unreachable")
            }
            Some(agent) if self.agents.gone().contains_key(agent) => {
                (S::GoneByOperator, "Agent marked gone by operator")
            }
            Some(_) => (S::Unknown, "Both operation and agent are unknown"),
        };
        OperationStatus {
            operation_id: Some(id.clone()),
            state,
            message: alloc::format!("Reconciliation: {message}"),
            converted: Resources::EMPTY,
            update_id: None,
            agent_id: agent_id.cloned(),
        }
    }
}
