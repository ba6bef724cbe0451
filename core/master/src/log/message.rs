//! Messages about the log between masters. [`Message`] is small, because masters handle millions of
//! them: large parts are boxed or shared.

use super::action::Action;
use super::life::{Incarnation, Life, Lives};
use super::status::Status;
use super::{Ballot, Position};
use crate::log::membership::Membership;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// One message between two masters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Sent by the leader at a fixed interval. It shows that the leader is alive, and how far it
    /// has learned the log.
    Heartbeat {
        /// The leader's ballot.
        ballot: Ballot,
        /// The leader's own clock when it sent this. The answer echoes it, and the lease starts
        /// from it.
        sent: Time,
        /// The last log position that the leader has learned. The values at all positions up to it
        /// are chosen.
        learned_through: Position,
        /// The digest of the leader's history up to `learned_through`.
        digest: u64,
        /// The leader's incarnation.
        incarnation: Incarnation,
        /// How many journal records this incarnation has made durable.
        written: u64,
    },
    /// The answer to a [`Message::Heartbeat`]. Only replicas that vote send it.
    HeartbeatAck {
        /// Copied from the field of the same name in the request that this message answers.
        ballot: Ballot,
        /// Copied from the field of the same name in the request that this message answers.
        sent: Time,
        /// The last position that the follower has learned.
        learned_through: Position,
        /// The digest of the follower's history up to `learned_through`.
        digest: u64,
        /// The follower's incarnation.
        incarnation: Incarnation,
    },
    /// Asks whether the receiver would vote for the sender. By its answer, the receiver promises
    /// nothing.
    PreVote {
        /// Identifies this round of pre-voting, and is copied into the reply. The highest bit is
        /// set if the message is part of a handover of the leadership.
        attempt: u64,
        /// The last position that the sender has learned.
        learned_through: Position,
    },
    /// The answer to a [`Message::PreVote`].
    PreVoteReply {
        /// Copied from the field of the same name in the request that this message answers.
        attempt: u64,
        /// Whether the sender would vote for the candidate. For example, it would not while it
        /// receives heartbeats from a leader, leads or campaigns itself, or has no vote.
        granted: bool,
        /// The current leader, if the sender has one.
        leader: Option<MasterId>,
        /// The highest ballot that the sender has seen.
        highest: Ballot,
        /// The sender's first position that is not truncated.
        begin: Position,
        /// The last position that the sender has learned.
        learned_through: Position,
    },
    /// Phase one, for all positions from `first` on. The answer comes in chunks: the candidate
    /// sends this again with a later `first` to get the next one.
    Prepare {
        /// The candidate's ballot.
        ballot: Ballot,
        /// The first position that the candidate has not learned.
        first: Position,
    },
    /// The answer to a [`Message::Prepare`].
    Promise(Box<Promise>),
    /// Phase two of Paxos: the leader asks the receiver to accept actions for consecutive log
    /// positions.
    Accept {
        /// The leader's ballot.
        ballot: Ballot,
        /// The position of the first action.
        first: Position,
        /// The last position that the leader has learned. Everything up to here is chosen.
        learned_through: Position,
        /// The digest of the leader's history up to `learned_through`.
        digest: u64,
        /// The actions to accept, one for each log position.
        actions: Arc<[Action]>,
    },
    /// All actions of an [`Message::Accept`] are on the sender's disk.
    Accepted {
        /// Copied from the field of the same name in the request that this message answers.
        ballot: Ballot,
        /// Copied from the field of the same name in the request that this message answers.
        first: Position,
        /// How many positions were accepted.
        count: u32,
        /// The sender's incarnation.
        incarnation: Incarnation,
        /// How many journal records this incarnation has made durable.
        written: u64,
    },
    /// The sender has promised a higher ballot.
    Nack {
        /// The rejected ballot.
        ballot: Ballot,
        /// The higher ballot that the sender has promised.
        promised: Ballot,
    },
    /// Everything up to `through` is chosen. A leader sends this when it has no more values to
    /// send. Otherwise its next [`Message::Accept`] contains this position.
    Learned {
        /// The leader's ballot.
        ballot: Ballot,
        /// The last position that the leader has learned.
        through: Position,
        /// The digest of the leader's history up to `through`.
        digest: u64,
    },
    /// Requests the values that the receiver has learned, starting at the position `first`.
    Fetch {
        /// The first requested position.
        first: Position,
    },
    /// The answer to a [`Message::Fetch`].
    Fetched {
        /// The position of the first action.
        first: Position,
        /// The digest of the history before `first`; zero if the sender no longer stores it.
        digest: u64,
        /// The last position that the sender has learned.
        learned_through: Position,
        /// The learned actions, one for each position.
        actions: Arc<[Action]>,
    },
    /// The other answer to a [`Message::Fetch`]: the sender has truncated `first`, so the receiver
    /// needs a snapshot.
    Truncated {
        /// Copied from the field of the same name in the request that this message answers.
        first: Position,
        /// The last position in the sender's latest snapshot.
        through: Position,
        /// The last position that the sender has learned.
        learned_through: Position,
    },
    /// Requests the bytes of a snapshot from `offset` on.
    FetchSnapshot {
        /// The last position in the requested snapshot. A peer that no longer has this snapshot
        /// sends its latest one instead, from the beginning.
        through: Position,
        /// The offset in the snapshot, in bytes.
        offset: u64,
    },
    /// The answer to a [`Message::FetchSnapshot`]: a piece of a snapshot.
    SnapshotChunk(Box<SnapshotChunk>),
    /// Requests a peer's status. Sent by a replica that does not vote yet, and by a master that was
    /// removed or is not in the known membership.
    StatusRequest {
        /// The sender's incarnation. The answer echoes it, so that answers to an earlier
        /// incarnation can be recognised.
        incarnation: Incarnation,
    },
    /// The answer to a [`Message::StatusRequest`].
    StatusReply {
        /// Copied from the field of the same name in the request that this message answers.
        incarnation: Incarnation,
        /// The sender's durable status.
        status: Status,
        /// The current leader, if the sender has one.
        leader: Option<MasterId>,
        /// The last position that the sender has learned.
        learned_through: Position,
        /// How many durable journal records the receiver's incarnation has reported to the sender.
        /// If this is more than the receiver finds on its disk after a restart, the disk has lost
        /// records.
        seen: u64,
    },
    /// Requests the digests of the receiver's history, because it seems to differ from the
    /// sender's.
    Compare {
        /// The number of the request; the answer echoes it.
        number: u64,
        /// Whether the receiver must start a comparison too, by sending its own
        /// [`Message::Compare`] to the sender.
        mutual: bool,
    },
    /// The answer to a [`Message::Compare`].
    Compared {
        /// Copied from the field of the same name in the request that this message answers.
        number: u64,
        /// The last position that the sender has learned.
        through: Position,
        /// The digests at the latest positions; the last one is that at `through`.
        digests: Arc<[u64]>,
    },
    /// A replica that lost its votes asks the leader to let it vote again, as a new incarnation:
    /// see [`crate::log`].
    Join {
        /// The incarnation under which the replica wants to vote from now on.
        incarnation: Incarnation,
    },
    /// The leader asks a voter to record a joiner's new incarnation.
    Fence {
        /// The leader's ballot.
        ballot: Ballot,
        /// The master that joins.
        joiner: MasterId,
        /// The joiner's new incarnation.
        life: Life,
    },
    /// Confirms that the sender has durably recorded the joining master's new incarnation, and has
    /// promised the leader's ballot.
    Fenced(Box<Fenced>),
    /// A majority has recorded the joiner's new incarnation. The joiner may vote once it has
    /// learned everything up to [`Grant::end`].
    Grant(Box<Grant>),
    /// A leader or candidate received a vote that does not count. If the receiver still uses this
    /// incarnation, it must join again as a new one.
    Superseded {
        /// The incarnation of the receiving replica whose votes no longer count, because a newer
        /// incarnation has replaced it.
        incarnation: Incarnation,
    },
}

/// The answer to a [`Message::Prepare`]: one chunk of what the acceptor has accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// The ballot of the `Prepare` request that this promise answers.
    pub ballot: Ballot,
    /// Copied from the field of the same name in the request that this message answers.
    pub first: Position,
    /// Where the next chunk starts; `None` in the last chunk.
    pub next: Option<Position>,
    /// The acceptor's first position that is not truncated.
    pub begin: Position,
    /// The last position that the acceptor has learned. All its values up to here are chosen.
    pub learned_through: Position,
    /// The digest of the acceptor's history up to `learned_through`.
    pub digest: u64,
    /// The acceptor's highest accepted or learned position.
    pub end: Position,
    /// The acceptor's incarnation.
    pub incarnation: Incarnation,
    /// How many journal records this incarnation has made durable.
    pub written: u64,
    /// The incarnations that the acceptor has recorded. Promises by older incarnations of the same
    /// masters are void.
    pub lives: Lives,
    /// The accepted entries of this chunk.
    pub entries: Vec<PromisedEntry>,
}

/// A position with the value that the acceptor has accepted there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromisedEntry {
    /// The position in the log.
    pub position: Position,
    /// The ballot at which the value was accepted.
    pub ballot: Ballot,
    /// The accepted value.
    pub action: Action,
}

/// The answer to a [`Message::Fence`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fenced {
    /// Copied from the field of the same name in the request that this message answers.
    pub ballot: Ballot,
    /// Copied from the field of the same name in the request that this message answers.
    pub joiner: MasterId,
    /// The joiner's new incarnation, copied from the `life` field of the `Fence` request that this
    /// message answers.
    pub life: Life,
    /// The sender's own incarnation.
    pub incarnation: Incarnation,
    /// How many journal records this incarnation has made durable.
    pub written: u64,
    /// All incarnations that the sender has recorded. The joiner needs them, because it has lost
    /// its own records.
    pub lives: Lives,
}

/// The leader's permission for a joiner to vote. The leader sends it once a majority has recorded
/// the joiner's new incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The leader's ballot. The joining replica must promise this ballot or a higher one.
    pub ballot: Ballot,
    /// The new incarnation under which the joining master may vote.
    pub incarnation: Incarnation,
    /// The log position up to which the joining master must learn all values before it may vote.
    pub end: Position,
    /// All incarnations that were recorded by the majority of masters that approved this grant. The
    /// joining replica needs them because it has lost its own records.
    pub lives: Lives,
}

/// A piece of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotChunk {
    /// The last position in the snapshot.
    pub through: Position,
    /// The log's membership at the position `through`.
    pub membership: Membership,
    /// The digest of the log's history up to the position `through`.
    pub digest: u64,
    /// Where this piece starts, in bytes.
    pub offset: u64,
    /// The size of the whole snapshot, in bytes.
    pub total_bytes: u64,
    /// The bytes of this piece.
    #[serde(with = "tepui_core::wire::bytes")]
    pub bytes: Vec<u8>,
}

const _: () = assert!(size_of::<Message>() <= 64);
