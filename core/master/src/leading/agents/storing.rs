//! What happens after an operation about an agent was stored or rejected.

use super::super::notice::Notice;
use super::super::operator::failure;
use super::super::out::Out;
use super::super::{Leading, Timer};
use super::pending::{Pending, Returning};
use crate::registry::{self, Operation, Refused};
use alloc::string::ToString;
use alloc::sync::Arc;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::{AgentId, Peer};
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::Answer;
use tepui_core::model::AgentInfo;

impl Leading {
    pub(in super::super) fn on_operation_stored(
        &mut self,
        operation: &Operation,
        out: &mut Out<'_>,
    ) {
        if let Operation::Prune { unreachable, gone } = operation {
            for id in unreachable {
                // Forget only agents that are still unreachable. The registry likewise skips agents
                // that returned before this `Prune` was applied.
                if self.agents.unreachable().contains_key(id) {
                    self.forget_unreachable(id, out);
                }
            }
            for id in gone {
                self.agents.forget_gone(id);
            }
            return;
        }
        if is_about_frameworks(operation) {
            return self.on_framework_stored(operation, out);
        }
        let Some(id) = operation.agent_id() else {
            return self.on_operator_stored(operation, out);
        };
        let Some(pending) = self.take_pending(id) else {
            panic!("{} of {id} was stored without a request", operation.name());
        };
        match (operation, pending) {
            (Operation::AdmitAgent { info, .. }, Pending::Admit { run, kept, peer }) => {
                let index = self.insert_agent(info, &kept, run, out);
                self.on_admitted(index, peer, out);
            }
            (Operation::MarkUnreachable { agent_id, at }, Pending::MarkUnreachable { held }) => {
                self.on_marked_unreachable(agent_id, *at, out);
                if let Some(returning) = held {
                    self.on_return(agent_id, returning, out);
                }
            }
            (Operation::MarkReachable { .. }, Pending::MarkReachable { returning }) => {
                self.on_marked_reachable(id, &returning, out);
            }
            (Operation::UpdateAgent { info }, Pending::Update { returning }) => {
                self.on_updated(info, &returning, out);
            }
            (Operation::MarkGone { agent_id, at }, Pending::MarkGone { asked }) => {
                self.on_marked_gone(agent_id, *at, out);
                if let Some(request) = asked {
                    out.answer(request, Ok(Answer::Done));
                }
            }
            (operation, Pending::Mark { asked }) => {
                self.on_marked(operation, asked, out);
                // If the agent has been missing since the election, its deadline to re-register may
                // have passed while this mark was being stored.
                self.keep_waiting(id, out);
            }
            (Operation::RemoveAgent { agent_id }, Pending::Remove) => {
                self.on_removed(agent_id, out);
            }
            (operation, pending) => {
                panic!("{} was stored, {pending:?} was asked for", operation.name())
            }
        }
    }

    fn on_admitted(&mut self, index: AgentIndex, peer: Option<Peer>, out: &mut Out<'_>) {
        let agent = &self.agents[index];
        let agent_id = agent.id.clone();
        let info = agent.info.clone();
        out.notice(Notice::AgentAdmitted {
            agent_id: agent_id.clone(),
            hostname: info.hostname.clone(),
        });
        let Some(peer) = peer else {
            return;
        };
        self.bind_agent(index, peer, out);
        let message = self.registered(agent_id);
        self.greet_agent(index, message, out);
    }

    pub(super) fn registered(&self, agent_id: AgentId) -> ToAgent {
        ToAgent::Registered {
            agent_id,
            ballot: self.ballot,
            ping_timeout: self.config.agent_timeout(),
            cluster: self.cluster,
        }
    }

    fn on_marked_reachable(&mut self, id: &AgentId, returning: &Returning, out: &mut Out<'_>) {
        self.agents.on_marked_reachable(id);
        let report = &returning.report;
        let index = self.insert_agent(&report.info, &report.kept, report.run, out);
        self.accept_returning(index, returning, true, out);
    }

    fn on_updated(&mut self, info: &Arc<AgentInfo>, returning: &Returning, out: &mut Out<'_>) {
        let id = info.id.as_ref().expect("only known agents are updated");
        let index = match self.agents.find(id) {
            Some(index) => {
                self.agents.describe(index, info);
                index
            }
            None => self.first_return(id, returning, out),
        };
        self.accept_returning(index, returning, false, out);
    }

    /// Handles an operation that the registry rejected as illegal: answers the agent or operator
    /// that waits for it.
    pub(in super::super) fn on_operation_rejected(
        &mut self,
        operation: &Operation,
        why: &registry::Reject,
        out: &mut Out<'_>,
    ) {
        if is_about_frameworks(operation) {
            return self.on_framework_refused(operation, Some(why), out);
        }
        let Some(id) = operation.agent_id() else {
            if !matches!(operation, Operation::Prune { .. }) {
                self.on_operator_failed(Some(why), out);
            }
            return;
        };
        match self.take_pending(id) {
            Some(Pending::Admit { peer, .. }) => {
                self.agents.forget_nonce(id);
                self.duplicates.forget(id);
                if let Some(peer) = peer {
                    self.refuse_agent(peer, Some(id.clone()), &why.to_string(), out);
                }
            }
            Some(Pending::MarkReachable { returning } | Pending::Update { returning }) => {
                let peer = returning.peer;
                if matches!(
                    why,
                    registry::Reject::Gone(_) | registry::Reject::Removed(_)
                ) {
                    self.shut_down_agent(id, peer, &why.to_string(), out);
                } else if let Some(peer) = peer {
                    self.refuse_agent(peer, Some(id.clone()), &why.to_string(), out);
                }
            }
            Some(Pending::MarkUnreachable { held: Some(held) }) => {
                self.on_return(id, held, out);
            }
            pending => {
                if let Some(request) = pending.and_then(|pending| pending.asked()) {
                    out.answer(request, Err(failure(Some(why))));
                }
                let what = why.to_string();
                out.ignored(what);
            }
        }
        self.keep_waiting(id, out);
        self.defer_retry(id, out);
    }

    /// Handles an operation that the registrar did not accept. Either its queue is full, and the
    /// requester will retry, or the operation is too large.
    pub(in super::super) fn on_operation_refused(
        &mut self,
        operation: &Operation,
        why: Refused,
        out: &mut Out<'_>,
    ) {
        if is_about_frameworks(operation) {
            return self.on_framework_refused(operation, None, out);
        }
        let Some(id) = operation.agent_id() else {
            return self.on_operator_refused(why, out);
        };
        match self.take_pending(id) {
            Some(Pending::Admit { peer, .. }) => {
                self.agents.forget_nonce(id);
                self.duplicates.forget(id);
                if let (Some(peer), Refused::Large { .. }) = (peer, why) {
                    self.refuse_agent(peer, None, &why.to_string(), out);
                }
            }
            Some(Pending::MarkUnreachable { held: Some(held) }) => {
                self.on_return(id, held, out);
            }
            pending => {
                if let Some(request) = pending.and_then(|pending| pending.asked()) {
                    out.answer(request, Err(failure(None)));
                }
            }
        }
        self.keep_waiting(id, out);
        self.defer_retry(id, out);
    }

    /// Ensures that an agent that is missing since the election is eventually marked unreachable.
    /// Call this after an operation that did not decide whether the agent belongs to the cluster.
    fn keep_waiting(&mut self, id: &AgentId, out: &Out<'_>) {
        let missing = self.agents.recovered().contains_key(id);
        if missing && self.timers.at(&Timer::Reregister).is_none() {
            let at = out.now.mono + self.config.agent_ping_timeout;
            self.timers.set(Timer::Reregister, at);
        }
    }

    fn take_pending(&mut self, id: &AgentId) -> Option<Pending> {
        let pending = self.agents.pending.finish(id)?;
        self.operator.check_later(id);
        Some(pending)
    }
}

/// Whether the operation concerns frameworks: it names a framework, or records how long masters
/// have led. The module `absence` handles its result.
const fn is_about_frameworks(operation: &Operation) -> bool {
    operation.framework_id().is_some() || matches!(operation, Operation::RecordLedTime { .. })
}
