use super::Whitelist;
use crate::Subscriber;
use crate::registry::{Operation, Refused, Reject};
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::Peer;
use tepui_core::message::{agent, operator, scheduler};

/// The inputs of a leading master.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Input {
    /// The time that the leader's state machine set as its next deadline has been reached.
    Tick,
    /// A message from an agent.
    FromAgent {
        /// The connection.
        peer: Peer,
        /// The message.
        message: agent::ToMaster,
    },
    /// A message from a scheduler.
    FromScheduler {
        /// The connection.
        peer: Peer,
        /// The message.
        message: scheduler::ToMaster,
    },
    /// A connection broke, be it an agent's, a scheduler's or an unregistered peer's.
    Disconnected {
        /// The connection that was closed.
        peer: Peer,
    },
    /// A request of an operator. It is answered exactly once: immediately, or when its outcome is
    /// stored.
    Operator {
        /// Identifies the request in the answer.
        id: operator::RequestId,
        /// The action that the operator requests.
        request: operator::Request,
    },
    /// An operation is durable and applied, or the registry rejected it. This includes operations
    /// that the master's node stored by itself, such as [`Operation::Prune`].
    Stored {
        /// The registry operation that was stored or rejected.
        operation: Operation,
        /// Why the registry rejected the operation, if it did.
        result: Result<(), Reject>,
    },
    /// The registrar did not accept an operation, for example because its queue is full.
    StoreRefused {
        /// The registry operation that the registrar refused.
        operation: Operation,
        /// Why the registrar did not accept the operation.
        why: Refused,
    },
    /// A message from an authenticated scheduler. In contrast, [`Input::FromScheduler`] has all
    /// permissions.
    FromPrincipal {
        /// The connection on which the message arrived.
        peer: Peer,
        /// The principal and its permissions.
        subscriber: Arc<Subscriber>,
        /// The message that the scheduler sent.
        message: scheduler::ToMaster,
    },
    /// The permissions of a scheduler's principal have changed.
    RightsChanged {
        /// The connection of the scheduler whose permissions changed.
        peer: Peer,
        /// The principal and its new permissions.
        subscriber: Arc<Subscriber>,
    },
    /// Replaces the whitelist: from now on, the leader offers only the resources of agents on the
    /// listed hosts.
    Whitelist(Whitelist),
}

impl Input {
    /// A scheduler's message, with or without a principal.
    pub(crate) fn call(
        peer: Peer,
        subscriber: Option<Arc<Subscriber>>,
        message: scheduler::ToMaster,
    ) -> Input {
        match subscriber {
            None => Input::FromScheduler { peer, message },
            Some(subscriber) => Input::FromPrincipal {
                peer,
                subscriber,
                message,
            },
        }
    }
}
