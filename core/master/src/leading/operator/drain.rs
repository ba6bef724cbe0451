//! Operators' requests to mark agents gone, and to drain, deactivate and reactivate them.

use super::super::Leading;
use super::super::agents::Pending;
use super::super::notice::Notice;
use super::super::out::Out;
use super::requests::Course;
use crate::registry::Operation;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::{Answer, Refusal, Request, RequestId};
use tepui_core::model::{DrainInfo, DrainState};

impl Leading {
    /// Starts a request that changes the registry's record of one agent.
    pub(super) fn start_mark(
        &mut self,
        id: RequestId,
        request: &Request,
        out: &mut Out<'_>,
    ) -> Result<Course, Refusal> {
        let asked = Some(id);
        let operation = match request {
            Request::MarkAgentGone { agent_id } => {
                if self.agents.gone().contains_key(agent_id) {
                    return Ok(Course::Done);
                }
                self.refuse_leaving(agent_id)?;
                if !self.agents.is_of_the_cluster(agent_id) {
                    let why = alloc::format!("Agent '{agent_id}' not found");
                    return Err(Refusal::NotFound(why));
                }
                let agent_id = agent_id.clone();
                let at = out.now.wall;
                Operation::MarkGone { agent_id, at }
            }
            Request::DrainAgent { agent_id, config } => {
                self.check_drain(agent_id)?;
                let agent_id = agent_id.clone();
                let config = *config;
                Operation::DrainAgent { agent_id, config }
            }
            Request::DeactivateAgent { agent_id } => {
                self.refuse_unknown(agent_id)?;
                let agent_id = agent_id.clone();
                Operation::DeactivateAgent { agent_id }
            }
            Request::ReactivateAgent { agent_id } => {
                self.check_reactivate(agent_id)?;
                let agent_id = agent_id.clone();
                Operation::ReactivateAgent { agent_id }
            }
            other => unreachable!("{} marks no agent", other.name()),
        };
        let agent_id = operation.agent_id();
        if agent_id.is_some_and(|id| self.agents.pending.contains(id)) {
            return Ok(Course::Wait);
        }
        let pending = match &operation {
            Operation::MarkGone { .. } => Pending::MarkGone { asked },
            _ => Pending::Mark { asked },
        };
        self.store(pending, operation, out);
        Ok(Course::Begun)
    }

    fn refuse_unknown(&self, id: &AgentId) -> Result<(), Refusal> {
        if self.agents.is_of_the_cluster(id) {
            return Ok(());
        }
        Err(Refusal::Invalid("Unknown agent".into()))
    }

    /// Rejects a request for an agent that is already being removed or marked unreachable.
    fn refuse_leaving(&self, id: &AgentId) -> Result<(), Refusal> {
        let course = match self.agents.pending.get(id) {
            Some(Pending::MarkGone { .. }) => "already being transitioned to gone",
            Some(Pending::Remove) => "being transitioned to removed",
            Some(Pending::MarkUnreachable { .. }) => "being transitioned to unreachable",
            _ => return Ok(()),
        };
        Err(Refusal::Busy(alloc::format!("Agent '{id}' is {course}")))
    }

    fn check_drain(&self, id: &AgentId) -> Result<(), Refusal> {
        if let Some(index) = self.agents.find(id) {
            let info = &self.agents[index].info;
            let machine = self.operator.state().machine_of(&info.hostname, &info.ip);
            if let Some((machine, _)) = machine {
                return Err(Refusal::Invalid(alloc::format!(
                    "Agent {id} is part of a maintenance schedule under Machine {machine}"
                )));
            }
        }
        self.refuse_unknown(id)?;
        if matches!(self.agents.pending.get(id), Some(Pending::MarkGone { .. })) {
            let why = "Agent is currently being marked gone";
            return Err(Refusal::Conflict(why.into()));
        }
        Ok(())
    }

    fn check_reactivate(&self, id: &AgentId) -> Result<(), Refusal> {
        let Some(mark) = self.operator.state().marks.get(id) else {
            return Err(Refusal::Invalid("Agent is not deactivated".into()));
        };
        match mark.drain {
            Some(drain) if drain.state == DrainState::Draining => Err(Refusal::Invalid(
                "Agent is still in the DRAINING state".into(),
            )),
            _ => Ok(()),
        }
    }

    /// Called when the registry has stored an `operation` that changes an operator's mark on an
    /// agent, such as a drain or a deactivation. If the agent is registered, the change takes
    /// effect now.
    pub(in super::super) fn on_marked(
        &mut self,
        operation: &Operation,
        asked: Option<RequestId>,
        out: &mut Out<'_>,
    ) {
        self.operator.on_stored(operation);
        let agent_id = operation.agent_id().expect("a mark is on an agent");
        if let Some(index) = self.agents.find(agent_id) {
            match operation {
                Operation::DrainAgent { .. } => {
                    self.set_aside(index, out);
                    let at = Some(out.now.wall);
                    self.agents.set_drain_start(index, at);
                    self.send_drain(index, out);
                }
                Operation::DeactivateAgent { .. } => self.set_aside(index, out),
                Operation::ReactivateAgent { .. } => {
                    self.agents.set_drain_start(index, None);
                    let active = self.may_offer(index);
                    self.allocation.set_agent_active(index, active);
                }
                Operation::MarkDrained { .. } => {}
                other => unreachable!("{} marks no agent", other.name()),
            }
        }
        let (agent_id, mark) = (agent_id.clone(), self.operator.state().marks.get(agent_id));
        let mark = mark.copied();
        out.notice(Notice::AgentMarked { agent_id, mark });
        if let Some(id) = asked {
            out.answer(id, Ok(Answer::Done));
        }
    }

    /// Handles an agent's report that its disk is too full for new tasks, or has enough space
    /// again.
    pub(in super::super) fn on_room(&mut self, index: AgentIndex, left: bool, out: &mut Out<'_>) {
        if self.agents[index].full != left {
            return;
        }
        self.agents.set_full(index, !left);
        let agent_id = self.agents[index].id.clone();
        out.notice(Notice::AgentRoom { agent_id, left });
        if left {
            let active = self.may_offer(index);
            self.allocation.set_agent_active(index, active);
        } else {
            self.set_aside(index, out);
        }
    }

    /// Whether the agent is excluded from offers: because it is full or not on the whitelist, or
    /// because an operator deactivated it or took its machine down.
    pub(in super::super) fn is_set_aside(&self, index: AgentIndex) -> bool {
        let agent = &self.agents[index];
        agent.full
            || self.operator.is_deactivated(&agent.id)
            || self.is_down(&agent.info)
            || self.is_unlisted(index)
    }

    /// Excludes the agent from offers and rescinds those that exist.
    pub(in super::super) fn set_aside(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        self.allocation.set_agent_active(index, false);
        self.rescind_agent(index, out);
        self.withdraw_inverse(index, true, out);
    }

    /// Sends `Drain` to the agent if an operator has requested that it be drained. The message is
    /// sent again each time the agent re-registers.
    pub(in super::super) fn send_drain(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        let agent = &self.agents[index];
        let mark = self.operator.state().marks.get(&agent.id);
        let Some(DrainInfo { config, .. }) = mark.and_then(|mark| mark.drain) else {
            return;
        };
        self.agents.set_empty(index, false);
        self.send_to_agent(index, ToAgent::Drain { config }, out);
    }

    /// Handles the report of a draining agent that nothing runs on it any more.
    pub(in super::super) fn on_empty(&mut self, index: AgentIndex) {
        self.agents.set_empty(index, true);
        self.operator.check_later(&self.agents[index].id);
    }

    /// Completes the drain of an agent once nothing is left on it: it is marked as drained, or as
    /// gone if the operator requested that.
    pub(super) fn check_drained(&mut self, id: &AgentId, out: &mut Out<'_>) {
        let mark = self.operator.state().marks.get(id);
        let Some(drain) = mark.and_then(|mark| mark.drain) else {
            return;
        };
        let Some(index) = self.agents.find(id) else {
            return;
        };
        let agent = &self.agents[index];
        let over = drain.state == DrainState::Drained
            || !agent.empty
            || !self.tasks.on_agent(index).is_empty()
            || !self.operations.on_agent(index).is_empty()
            || self.agents.is_unconfirmed(id)
            || self.agents.pending.contains(id);
        if over {
            return;
        }
        let agent_id = id.clone();
        if drain.config.mark_gone {
            let at = out.now.wall;
            let operation = Operation::MarkGone { agent_id, at };
            self.store(Pending::MarkGone { asked: None }, operation, out);
        } else {
            let operation = Operation::MarkDrained { agent_id };
            self.store(Pending::Mark { asked: None }, operation, out);
        }
    }
}
