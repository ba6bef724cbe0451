use super::Subscriber;
use super::leading::Whitelist;
use crate::log;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::durable::WriteSequence;
use tepui_core::ids::{MasterId, Peer};
use tepui_core::message::{agent, operator, scheduler};
use tepui_core::model::MasterInfo;

/// The inputs of a master.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// The time for which the master requested its next tick has been reached.
    Tick,
    /// A message from another master. It may arrive late, twice or never.
    FromMaster {
        /// The sender.
        from: MasterId,
        /// The log message that the other master sent.
        message: log::Message,
    },
    /// The connection to another master broke. If that master is the leader, this master suspects
    /// it sooner.
    LinkBroken {
        /// The other master.
        with: MasterId,
    },
    /// Another master connected and sent its address.
    MasterAt(MasterInfo),
    /// A request to add or remove a master. It is answered immediately with
    /// [`Effect::MastersChange`](super::Effect::MastersChange), and the caller must repeat it until
    /// the answer is final.
    ChangeMasters {
        /// Identifies the request in the answer.
        token: u64,
        /// The requested change.
        change: log::Change,
    },
    /// A message from an agent.
    FromAgent {
        /// The connection on which the agent's message arrived.
        peer: Peer,
        /// The message.
        message: agent::ToMaster,
    },
    /// A message from a scheduler.
    FromScheduler {
        /// The connection.
        peer: Peer,
        /// The message that the scheduler sent.
        message: scheduler::ToMaster,
    },
    /// The connection to an agent or a scheduler broke.
    Disconnected {
        /// The connection that was lost.
        peer: Peer,
    },
    /// Reports that the disk writes of one lane, up to and including `up_to`, are now durable.
    Persisted {
        /// The lane of the writes.
        lane: log::Lane,
        /// The last write that is durable.
        up_to: WriteSequence,
    },
    /// A request of an operator. It is answered exactly once, by
    /// [`Effect::ToOperator`](super::Effect::ToOperator).
    Operator {
        /// Identifies the request in the answer.
        id: operator::RequestId,
        /// The request.
        request: operator::Request,
    },
    /// The result of an [`Effect::EncodeSnapshot`](super::Effect::EncodeSnapshot).
    SnapshotEncoded {
        /// The last log position that the snapshot covers, copied from the `EncodeSnapshot` effect.
        through: log::Position,
        /// The encoded registry.
        #[serde(with = "tepui_core::wire::bytes")]
        state: Arc<[u8]>,
    },
    /// An [`Effect::CheckListening`](super::Effect::CheckListening) has failed.
    NotListening {
        /// The address that could not be reached, copied from the effect.
        address: String,
    },
    /// A message from an authenticated scheduler. In contrast, [`Input::FromScheduler`] has all
    /// permissions.
    FromPrincipal {
        /// The connection.
        peer: Peer,
        /// The principal and its permissions.
        subscriber: Arc<Subscriber>,
        /// The message.
        message: scheduler::ToMaster,
    },
    /// The permissions of a scheduler's principal have changed.
    RightsChanged {
        /// The connection of the scheduler whose permissions have changed.
        peer: Peer,
        /// The principal and its new permissions.
        subscriber: Arc<Subscriber>,
    },
    /// From now on, this master offers only agents on these hosts whenever it leads.
    Whitelist(Whitelist),
}
