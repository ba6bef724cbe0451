use super::notice::Notice;
use crate::registry::Operation;
use alloc::string::String;
use tepui_core::ids::Peer;
use tepui_core::message::{agent, operator, scheduler};

/// What [`Leading`](super::Leading) requests from the master's node.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a message to an agent.
    ToAgent {
        /// The connection on which to send the message.
        peer: Peer,
        /// The message.
        message: agent::ToAgent,
    },
    /// Send a message to a scheduler.
    ToScheduler {
        /// The connection to send it on.
        peer: Peer,
        /// The message.
        message: scheduler::ToScheduler,
    },
    /// Close a connection that is no longer needed.
    Close {
        /// The connection to close.
        peer: Peer,
    },
    /// Store an operation in the registry; answered by [`Input::Stored`](super::Input::Stored) or
    /// [`Input::StoreRefused`](super::Input::StoreRefused). At most one operation is pending for
    /// each agent and for each framework, and at most one operator request that concerns neither.
    Store {
        /// The operation to store.
        operation: Operation,
    },
    /// Answer an operator.
    ToOperator {
        /// The request that this answers.
        id: operator::RequestId,
        /// The answer, or why the request was refused.
        answer: Result<operator::Answer, operator::Refusal>,
    },
    /// Tells the master's node to give up its leadership.
    StepDown {
        /// The reason, for the log.
        why: String,
    },
    /// What happened, for logs, timelines and metrics.
    Notice(Notice),
}
