//! How operations begin and end: the leader applies them to its own records and sends them to their
//! agents, and informs frameworks of the outcome.

use super::super::Leading;
use super::super::notice::{Notice, Probe};
use super::super::out::Out;
use super::records::Record;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{OperationId, OperationUuid};
use tepui_core::message::agent::{OperationReport, ToAgent};
use tepui_core::message::scheduler::Event;
use tepui_core::model::{OperationState, OperationStatus, ResourceOperation};
use tepui_core::resources::{Conversion, Resources, Role};

/// Who requested an operation, and the id that a framework gave it.
#[derive(Clone, Debug)]
pub struct Author {
    pub framework: Option<FrameworkIndex>,
    pub id: Option<OperationId>,
}

impl Leading {
    /// Applies an operation to the leader's own records, and sends it to the agent. `role` is the
    /// role that the resources were offered to; with `None`, the resources must be free. If some
    /// resources are not available, nothing is changed.
    pub(in super::super) fn start_operation(
        &mut self,
        agent: AgentIndex,
        author: Author,
        role: Option<&Role>,
        operation: ResourceOperation,
        steps: &[Conversion],
        out: &mut Out<'_>,
    ) -> Result<OperationUuid, String> {
        let host = &self.agents[agent];
        let total = host.total.apply(steps).map_err(|error| error.to_string())?;
        let Some(peer) = host.peer else {
            return Err(alloc::format!("agent {} is not connected", host.id));
        };
        let holder = author.framework.zip(role);
        if !self.allocation.convert(agent, holder, steps) {
            return Err(String::from("the resources of the operation are in use"));
        }
        let agent_id = host.id.clone();
        self.agents.set_total(agent, total);
        let uuid = self.operations.draw();
        let framework_id = author
            .framework
            .map(|index| self.frameworks[index].id.clone());
        let operation = Arc::new(operation);
        out.notice(Notice::Operation {
            uuid,
            name: String::from(operation.name()),
            agent_id: agent_id.clone(),
            state: OperationState::Pending,
        });
        let status = OperationStatus {
            operation_id: author.id.clone(),
            state: OperationState::Pending,
            message: String::new(),
            converted: Resources::EMPTY,
            update_id: None,
            agent_id: Some(agent_id),
        };
        let record = Record {
            agent,
            framework_id: framework_id.clone(),
            operation: operation.clone(),
            status,
            reported_by_agent: false,
        };
        self.operations.insert(uuid, record);
        let message = ToAgent::Operate {
            uuid,
            operation_id: author.id,
            framework_id,
            operation,
        };
        out.send_to_agent(peer, message);
        Ok(uuid)
    }

    /// Rejects an operation. Its framework is sent the error if it gave the operation an id.
    pub(in super::super) fn refuse_operation(
        &self,
        framework: FrameworkIndex,
        id: Option<&OperationId>,
        why: &str,
        out: &mut Out<'_>,
    ) {
        out.probe(Probe::OperationRefused);
        let owner = &self.frameworks[framework];
        let what = alloc::format!("an operation of framework {}: {why}", owner.id);
        out.ignored(what);
        let Some(id) = id else { return };
        let status = OperationStatus {
            operation_id: Some(id.clone()),
            state: OperationState::Error,
            message: String::from(why),
            converted: Resources::EMPTY,
            update_id: None,
            agent_id: None,
        };
        self.send_operation_status(framework, status, out);
    }

    pub(super) fn send_operation_status(
        &self,
        framework: FrameworkIndex,
        status: OperationStatus,
        out: &mut Out<'_>,
    ) {
        let Some(peer) = self.frameworks[framework].peer else {
            let what = String::from("an operation status for a disconnected scheduler");
            return out.ignored(what);
        };
        let status = Arc::new(status);
        out.event(peer, Event::UpdateOperationStatus { status });
    }

    /// Forgets an operation that needs no more updates or acknowledgements.
    pub(super) fn forget_operation(&mut self, uuid: OperationUuid) {
        if let Some(record) = self.operations.remove(uuid) {
            let id = &self.agents[record.agent].id;
            let is_last = self.operations.on_agent(record.agent).is_empty();
            if is_last && self.operator.is_deactivated(id) {
                self.operator.check_later(id);
            }
        }
    }

    /// Compares the leader's records of operations with the report of a returning agent. If an
    /// operation is missing from the report, it never reached the agent and is reported as dropped.
    /// The exception is an operation that the agent has reported before: its outcome was
    /// acknowledged since.
    pub(in super::super) fn merge_operations(
        &mut self,
        agent: AgentIndex,
        reports: &[Arc<OperationReport>],
        out: &mut Out<'_>,
    ) {
        let reported: BTreeSet<OperationUuid> = reports.iter().map(|report| report.uuid).collect();
        let known = self.operations.on_agent(agent).iter().copied();
        let missing: Vec<_> = known.filter(|uuid| !reported.contains(uuid)).collect();
        for uuid in missing {
            if !self.operations[uuid].reported_by_agent {
                out.probe(Probe::OperationLost);
                let why = "the operation did not reach the agent";
                self.send_generated_status(uuid, OperationState::Dropped, why, out);
            }
            self.answer_dropped(uuid, out);
            self.forget_operation(uuid);
        }
        for report in reports {
            self.operations.take_report(agent, report);
        }
    }

    /// Sends the framework of an operation a status that the master generated. The framework need
    /// not acknowledge it.
    fn send_generated_status(
        &self,
        uuid: OperationUuid,
        state: OperationState,
        why: &str,
        out: &mut Out<'_>,
    ) {
        let record = &self.operations[uuid];
        out.notice(Notice::Operation {
            uuid,
            name: String::from(record.operation.name()),
            agent_id: self.agents[record.agent].id.clone(),
            state,
        });
        let owner = record
            .framework_id
            .as_ref()
            .and_then(|id| self.frameworks.find(id));
        let Some(framework) = owner else {
            return;
        };
        if record.status.operation_id.is_none() {
            // A framework gets updates only for operations to which it gave an ID.
            return;
        }
        let mut status = record.status.clone();
        status.state = state;
        status.message = String::from(why);
        status.update_id = None;
        self.send_operation_status(framework, status, out);
    }

    /// Removes the operations of an agent that is being removed. `rejection` is the status to send
    /// to their frameworks, if any.
    pub(in super::super) fn lose_operations(
        &mut self,
        agent: AgentIndex,
        rejection: Option<(OperationState, &str)>,
        out: &mut Out<'_>,
    ) {
        for uuid in self.operations.on_agent(agent).clone() {
            let known = self.operations[uuid].status.state;
            match rejection {
                // The operation already has a terminal state, so keep that state. Send it again,
                // because the framework may have missed it.
                Some((state, _)) if state.is_terminal() && known.is_terminal() => {
                    let why = "its agent is gone, and will not report it again";
                    self.send_generated_status(uuid, known, why, out);
                }
                Some((state, why)) => self.send_generated_status(uuid, state, why, out),
                None => {}
            }
            self.answer_unknown(uuid, out);
            self.forget_operation(uuid);
        }
    }

    /// All operations that are pending or not acknowledged, each with the last status that the
    /// leader has.
    #[must_use]
    pub fn operations(&self) -> Vec<OperationReport> {
        let all = self.operations.iter();
        let reports = all.map(|(uuid, record)| {
            let mut status = record.status.clone();
            status.agent_id = Some(self.agents[record.agent].id.clone());
            OperationReport {
                uuid,
                framework_id: record.framework_id.clone(),
                operation: record.operation.clone(),
                status,
            }
        });
        reports.collect()
    }
}
