//! Answers an operator's request for a reservation or volume once the agent has reported the
//! outcome.
//!
//! Mesos instead returns 202 as soon as it has sent the request to the agent, so a reservation that
//! Mesos has accepted may turn out not to exist.

use super::super::Leading;
use super::super::out::Out;
use alloc::string::String;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::OperationUuid;
use tepui_core::message::operator::{Answer, Refusal};
use tepui_core::model::{OperationState, OperationStatus};

impl Leading {
    /// Answers the operator who requested the operation `uuid`, if the agent has reported a
    /// terminal status for that operation.
    pub(in super::super) fn answer_outcome(
        &mut self,
        uuid: OperationUuid,
        status: &OperationStatus,
        out: &mut Out<'_>,
    ) {
        let result = match status.state {
            OperationState::Finished => Ok(Answer::Accepted),
            state if state.is_terminal() => Err(Refusal::Conflict(status.message.clone())),
            _ => return,
        };
        self.answer_awaited(uuid, result, out);
    }

    /// Tells the operator who requested the operation `uuid` that it did not reach its agent.
    pub(in super::super) fn answer_dropped(&mut self, uuid: OperationUuid, out: &mut Out<'_>) {
        let why = "the agent did not receive the operation: try again";
        self.answer_awaited(uuid, Err(Refusal::Busy(why.into())), out);
    }

    /// Answers the operator that the outcome of an operation is unknown, because the agent has not
    /// reported it in time.
    pub(in super::super) fn answer_unknown(&mut self, uuid: OperationUuid, out: &mut Out<'_>) {
        let why = "the agent did not answer in time: check its resources to see whether the \
                   operation was applied";
        self.answer_awaited(uuid, Err(Refusal::Unanswered(String::from(why))), out);
    }

    fn answer_awaited(
        &mut self,
        uuid: OperationUuid,
        result: Result<Answer, Refusal>,
        out: &mut Out<'_>,
    ) {
        if let Some(request) = self.operator.take_awaiting(uuid) {
            out.answer(request, result);
        }
    }

    /// Called for each ping of an agent. If an operator's operation has had no outcome since the
    /// previous ping, answers the operator that the outcome is unknown.
    pub(in super::super) fn limit_waiting(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        for uuid in self.operations.on_agent(index).clone() {
            if self.operator.is_overdue(uuid) {
                self.answer_unknown(uuid, out);
            }
        }
    }
}
