//! Operators' requests: they are validated, stored in the registry, and then carried out.
//!
//! Requests that concern no single agent are handled one at a time, so that each is validated
//! against the result of the previous ones. Requests about one agent wait until any pending
//! operation for that agent is stored.

use super::super::Leading;
use super::super::frameworks::Asker;
use super::super::operations::OperateError;
use super::super::out::Out;
use super::weights;
use crate::registry::{self, Operation, Refused, SchedulerChange};
use alloc::format;
use alloc::string::ToString;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::operator::{Answer, Refusal, Request, RequestId};

/// The immediate result of handling an operator's request: it is complete, has begun, or must wait.
pub(super) enum Course {
    /// The request is complete.
    Done,
    /// The request's operation is being stored, or was sent to an agent. The request is answered
    /// when that is complete.
    Begun,
    /// The request must wait until the registry has stored another operation on the same agent.
    Wait,
}

impl Leading {
    pub(in super::super) fn on_request(
        &mut self,
        id: RequestId,
        request: Request,
        out: &mut Out<'_>,
    ) {
        let is_queued = agent_of(&request).is_none() && is_stored(&request);
        if is_queued && self.operator.is_busy() {
            return self.operator.enqueue(id, request);
        }
        match self.start(id, &request, out) {
            Ok(Course::Begun) => {}
            Ok(Course::Done) => out.answer(id, Ok(Answer::Done)),
            Ok(Course::Wait) => {
                let agent_id = agent_of(&request)
                    .cloned()
                    .expect("only a request about an agent can wait for an agent");
                self.operator.wait_for(&agent_id, id, request);
            }
            Err(refusal) => out.answer(id, Err(refusal)),
        }
    }

    fn start(
        &mut self,
        id: RequestId,
        request: &Request,
        out: &mut Out<'_>,
    ) -> Result<Course, Refusal> {
        let operation = match request {
            Request::UpdateQuota { configs, force } => self.check_update_quota(configs, *force)?,
            Request::SetQuota {
                role,
                guarantee,
                force,
            } => self.check_set_quota(role, guarantee, *force)?,
            Request::RemoveQuota { role, path } => {
                self.check_remove_quota(role, path.as_deref())?
            }
            Request::UpdateWeights { weights } => weights::check(weights)?,
            Request::SetPreemptible { role, preemptible } => {
                self.check_preemptible(role, *preemptible)?
            }
            Request::UpdateMaintenanceSchedule { windows } => self.check_schedule(windows)?,
            Request::StartMaintenance { machines } => self.check_start(machines)?,
            Request::StopMaintenance { machines } => self.check_stop(machines)?,
            Request::RemoveScheduler { name, term } => Operation::ChangeScheduler {
                name: name.clone(),
                change: SchedulerChange::Remove(*term),
            },
            Request::ChangeAccess(changes) => Operation::ChangeAccess(changes.clone()),
            Request::Teardown { framework_id } => {
                let is_owned = self.frameworks.owner(framework_id).is_some();
                if self.frameworks.find(framework_id).is_none() && !is_owned {
                    let why = "No framework found with specified ID";
                    return Err(Refusal::Invalid(why.into()));
                }
                self.remove_framework(framework_id, Asker::Operator(id), out);
                return Ok(Course::Begun);
            }
            Request::Operate {
                agent_id,
                operation,
            } => {
                return match self.operate(agent_id, operation, None, out) {
                    Ok(uuid) => {
                        self.operator.await_outcome(uuid, id);
                        Ok(Course::Begun)
                    }
                    Err(OperateError::Conflict(why)) => Err(Refusal::Conflict(why)),
                    Err(error) => Err(Refusal::Invalid(error.to_string())),
                };
            }
            Request::MarkAgentGone { .. }
            | Request::DrainAgent { .. }
            | Request::DeactivateAgent { .. }
            | Request::ReactivateAgent { .. } => return self.start_mark(id, request, out),
            Request::KillTask { .. }
            | Request::RescindOffers { .. }
            | Request::ForgetFilters { .. } => {
                return self.steer(request, out).map(|()| Course::Done);
            }
            Request::StartProcedure { .. } | Request::CancelProcedure { .. } => {
                unreachable!("the master's node handles {}", request.name())
            }
        };
        self.operator.begin(id);
        out.store(operation);
        Ok(Course::Begun)
    }

    /// Checks that a framework is no longer in use. Fails if it has not been removed, or if the
    /// leader still waits for agents that may report tasks of it.
    pub(crate) fn refuse_in_use(&self, id: &FrameworkId) -> Result<(), Refusal> {
        if self.frameworks.find(id).is_some() {
            let why = format!("its framework has not ended: run `tepui teardown {id}` first");
            return Err(Refusal::Conflict(why));
        }
        if self.agents.any_in_transition() {
            let why = "the master waits for agents that may have tasks of it: try again later";
            return Err(Refusal::Busy(why.into()));
        }
        Ok(())
    }

    /// Handles an operation that concerns no agent and is durable now.
    pub(in super::super) fn on_operator_stored(
        &mut self,
        operation: &Operation,
        out: &mut Out<'_>,
    ) {
        self.operator.on_stored(operation);
        match operation {
            Operation::UpdateQuota { quotas } => self.on_quota_updated(quotas, out),
            Operation::UpdateWeights { weights } => self.on_weights_updated(weights, out),
            Operation::SetPreemptible { .. } => self.claims.replan_all(),
            Operation::UpdateSchedule { .. } => self.on_schedule_updated(out),
            Operation::StartMaintenance { .. } => self.on_machines_down(out),
            Operation::StopMaintenance { .. } => self.on_schedule_updated(out),
            Operation::ChangeScheduler { .. } | Operation::ChangeAccess(_) => {}
            other => unreachable!("{} is about an agent", other.name()),
        }
        self.finish(Ok(Answer::Done), out);
    }

    /// Handles an operation that concerns no agent and was rejected by the registry.
    pub(in super::super) fn on_operator_failed(
        &mut self,
        why: Option<&registry::Reject>,
        out: &mut Out<'_>,
    ) {
        self.finish(Err(failure(why)), out);
    }

    /// Handles an operation that concerns no agent and that never reached the registry, because it
    /// is too large or too many operations wait.
    pub(in super::super) fn on_operator_refused(&mut self, why: Refused, out: &mut Out<'_>) {
        let refusal = match why {
            Refused::Large { .. } => Refusal::Invalid(why.to_string()),
            Refused::Busy(_) | Refused::Ended => failure(None),
        };
        self.finish(Err(refusal), out);
    }

    fn finish(&mut self, result: Result<Answer, Refusal>, out: &mut Out<'_>) {
        let id = self.operator.finish();
        out.answer(id, result);
    }

    /// Called at the end of each input. Continues the agent removals, drains and operator requests
    /// that were waiting for a change that this input caused.
    pub(in super::super) fn settle(&mut self, out: &mut Out<'_>) {
        for id in self.operator.take_due() {
            self.take_down(&id, out);
            self.remove_leaving(&id, out);
            self.check_drained(&id, out);
            self.resume_waiting(&id, out);
        }
        self.enforce_limits_if_exceeded(out);
        for _ in 0..self.operator.queued() {
            if self.operator.is_busy() {
                break;
            }
            let Some((id, request)) = self.operator.next_queued() else {
                break;
            };
            self.on_request(id, request, out);
        }
    }

    /// Continues with the requests of an agent that waited for another operation to be stored.
    fn resume_waiting(&mut self, agent_id: &AgentId, out: &mut Out<'_>) {
        for _ in 0..self.operator.waiting_for(agent_id) {
            if self.agents.pending.contains(agent_id) {
                return;
            }
            let Some((id, request)) = self.operator.next_waiting_for(agent_id) else {
                break;
            };
            self.on_request(id, request, out);
        }
    }

    /// Handles an operation about an agent that was not stored. Steps that the master takes by
    /// itself are retried at the agent's next ping, because an immediate retry would only be
    /// rejected again.
    pub(in super::super) fn defer_retry(&mut self, agent_id: &AgentId, out: &mut Out<'_>) {
        self.operator.skip_check(agent_id);
        self.resume_waiting(agent_id, out);
    }

    /// The number of operator requests that are queued or being stored.
    #[must_use]
    pub fn requests(&self) -> usize {
        let stored = self
            .agents
            .pending
            .values()
            .filter(|pending| pending.asked().is_some())
            .count();
        let changes = self.frameworks.changes.values();
        let askers = changes.flat_map(|change| &change.askers);
        let ends = askers.filter(|asker| matches!(asker, Asker::Operator(_)));
        self.operator.open() + stored + ends.count()
    }
}

/// The error for a request that was not stored: the registry rejected it, or its queue is full.
pub(in super::super) fn failure(why: Option<&registry::Reject>) -> Refusal {
    match why {
        Some(why) => Refusal::Conflict(why.to_string()),
        None => Refusal::Busy("the registry is busy: try again later".into()),
    }
}

fn agent_of(request: &Request) -> Option<&AgentId> {
    match request {
        Request::MarkAgentGone { agent_id }
        | Request::DrainAgent { agent_id, .. }
        | Request::DeactivateAgent { agent_id }
        | Request::ReactivateAgent { agent_id }
        | Request::Operate { agent_id, .. } => Some(agent_id),
        _ => None,
    }
}

/// Whether the request must queue behind other requests that are being stored in the registry. A
/// teardown need not, because it waits only for operations about its own framework. The other
/// exceptions store nothing in the registry.
const fn is_stored(request: &Request) -> bool {
    !matches!(
        request,
        Request::Teardown { .. }
            | Request::Operate { .. }
            | Request::KillTask { .. }
            | Request::RescindOffers { .. }
            | Request::ForgetFilters { .. }
    )
}
