//! Passes the messages of agents to the code that handles them.

use super::super::Leading;
use super::super::out::Out;
use super::registration::RegisterAttempt;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::Peer;
use tepui_core::message::agent;

impl Leading {
    pub(in super::super) fn on_agent(
        &mut self,
        peer: Peer,
        message: agent::ToMaster,
        out: &mut Out<'_>,
    ) {
        use agent::ToMaster as M;
        match message {
            M::Register {
                info,
                run,
                nonce,
                kept,
                work_dir,
                version,
            } => {
                let attempt = RegisterAttempt {
                    run,
                    nonce,
                    version,
                };
                self.on_register(peer, &info, attempt, &kept, work_dir, out);
            }
            M::Reregister(report) => self.on_reregister(peer, report, out),
            message => match self.agent_of(peer) {
                Some(index) => self.on_registered_agent(index, message, out),
                None => self.on_unregistered_agent(peer, &message, out),
            },
        }
    }

    /// Handles the messages that are valid only from an agent registered through this connection.
    fn on_registered_agent(
        &mut self,
        index: AgentIndex,
        message: agent::ToMaster,
        out: &mut Out<'_>,
    ) {
        use agent::ToMaster as M;
        match message {
            M::Pong => self.on_pong(index, out),
            M::Update(update) => self.on_update(index, update, out),
            M::ExecutorMessage {
                framework_id,
                executor_id,
                data,
            } => self.on_executor_message(index, &framework_id, executor_id, data, out),
            M::ExecutorExited {
                framework_id,
                executor_id,
                status,
            } => self.on_executor_exited(index, &framework_id, &executor_id, status, out),
            M::Unregister => {
                let agent_id = self.agents[index].id.clone();
                self.on_unregister(&agent_id, out);
            }
            M::Operation(report) => self.on_operation_report(index, &report, out),
            M::Room {
                left,
                revocable,
                used_at,
            } => {
                self.duplicates.on_used(&self.agents[index].id, used_at);
                self.on_revocable(index, &revocable, out);
                self.on_room(index, left, out);
            }
            M::Empty => self.on_empty(index),
            M::Register { .. } | M::Reregister(_) => {
                unreachable!("agents may send these before they are registered")
            }
        }
    }
}
