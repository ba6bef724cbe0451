use super::notice::Notice;
use crate::log;
use crate::registry::snapshot::Frozen;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::durable::WriteSequence;
use tepui_core::ids::{MasterId, Peer};
use tepui_core::message::{agent, operator, scheduler};
use tepui_core::model::MasterInfo;

/// What a master requests from its driver: the runtime or the simulator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// Send a message to another master. It may get lost.
    ToMaster {
        /// The receiver.
        to: MasterId,
        /// The message.
        message: log::Message,
    },
    /// Send a message to an agent.
    ToAgent {
        /// The connection to the agent that receives the message.
        peer: Peer,
        /// The message.
        message: agent::ToAgent,
    },
    /// Send a message to a scheduler.
    ToScheduler {
        /// The connection to the scheduler on which the message is sent.
        peer: Peer,
        /// The message to send to the scheduler.
        message: scheduler::ToScheduler,
    },
    /// Close a connection that is no longer needed. No `Disconnected` follows.
    Close {
        /// The connection to close.
        peer: Peer,
    },
    /// Write to disk. The driver must answer with the input `Persisted` once the write is durable.
    Persist {
        /// The lane to write to.
        lane: log::Lane,
        /// The number of the write in that lane.
        sequence: WriteSequence,
        /// The data to write.
        write: log::Write,
    },
    /// The masters to stay connected to, with their current addresses. Sent at the start and after
    /// every change.
    Membership(Arc<[MasterInfo]>),
    /// The progress of a change of the masters.
    MastersChange {
        /// The token of the request.
        token: u64,
        /// The current progress.
        state: log::ChangeState,
    },
    /// A line for logs and timelines. It may be dropped.
    Notice(Notice),
    /// A fatal error: this master must stop.
    Halt(log::Fatal),
    /// Answer an operator: the request was carried out and is durable, or it failed.
    ToOperator {
        /// The request that this answers.
        id: operator::RequestId,
        /// The answer, or why the request was refused.
        answer: Result<operator::Answer, operator::Refusal>,
    },
    /// Encode a snapshot without blocking the master, and then send
    /// [`Input::SnapshotEncoded`](super::Input::SnapshotEncoded). The master requests no other
    /// snapshot until it has received that input.
    EncodeSnapshot {
        /// The position of the last log entry that was applied to `registry`.
        through: log::Position,
        /// The registry.
        registry: Frozen,
    },
    /// Open a connection to the leading instance of a replicated scheduler, and close it again.
    /// Send [`Input::NotListening`](super::Input::NotListening) if it is refused, or not accepted
    /// within [`LISTENS_WITHIN`](super::LISTENS_WITHIN). This only speeds up an election, so the
    /// driver may drop it.
    CheckListening {
        /// The address that the instance advertises.
        address: String,
    },
}
