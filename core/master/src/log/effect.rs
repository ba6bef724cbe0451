//! The inputs and effects of a [`super::Node`]. Its *owner* is the state machine that contains the
//! node and applies the learned entries: the master.

use super::action::Action;
use super::change::{Change, ChangeState};
use super::life::Incarnation;
use super::message::Message;
use super::status::Status;
use super::write::{Lane, Write};
use super::{Ballot, Position};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::durable::WriteSequence;
use tepui_core::ids::MasterId;

/// An input of a log node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// A timer tick, which lets the node act on timeouts that have expired.
    Tick,
    /// A peer sent a message.
    Received {
        /// The sender.
        from: MasterId,
        /// The message that the peer sent.
        message: Message,
    },
    /// A connection broke. This is only a hint: if the leader was at the other end, it is suspected
    /// earlier.
    LinkBroken {
        /// The master at the other end of the broken connection.
        with: MasterId,
    },
    /// All writes of this lane, up to number `up_to`, are durable.
    Persisted {
        /// The lane of the writes.
        lane: Lane,
        /// The sequence number of the last write in `lane` that is durable.
        up_to: WriteSequence,
    },
    /// The owner requests to append a value. Unless the node restarts first, it answers exactly
    /// once, with [`Effect::Appended`] or [`Effect::Rejected`].
    Append {
        /// Identifies this append, so that the answer can be matched to it.
        token: u64,
        /// The value.
        #[serde(with = "tepui_core::wire::bytes")]
        value: Arc<[u8]>,
    },
    /// The owner of this log replica is unable to act as the leader. If the replica is a leader or
    /// a candidate, it gives up as if another master were elected, and does not campaign again
    /// before an election timeout has passed. A follower ignores this input.
    StepDown,
    /// The owner requests to take over from a leader that is still alive. Ignored unless this
    /// replica votes, receives the leader's heartbeats, and has caught up with it.
    TakeOver,
    /// The owner requests a change of the masters. Answered at once by [`Effect::Changed`]. The
    /// owner repeats the request until the answer is final.
    Change {
        /// Identifies the request in the answer.
        token: u64,
        /// The requested change.
        change: Change,
    },
    /// The answer to [`Effect::TakeSnapshot`].
    SnapshotTaken {
        /// The position from the [`Effect::TakeSnapshot`].
        through: Position,
        /// The serialized state of the state machine at the position `through`.
        #[serde(with = "tepui_core::wire::bytes")]
        state: Arc<[u8]>,
    },
}

/// An effect that a log node requests from its driver or owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Send a message. It may be lost, duplicated or delayed.
    Send {
        /// The receiver, which is never this node itself.
        to: MasterId,
        /// The message to send to the other master.
        message: Message,
    },
    /// Write to disk, and report [`Input::Persisted`] when the write is durable.
    Persist {
        /// Whether the write goes to the journal or to the snapshot.
        lane: Lane,
        /// The number of the write in its lane, counted from 1 after each start.
        sequence: WriteSequence,
        /// What to write.
        write: Write,
    },
    /// Apply a learned entry to the state machine, on the leader and on followers alike. Entries
    /// come in order and without gaps, each once after a start. Only [`Effect::InstallSnapshot`]
    /// skips positions.
    Apply {
        /// The entry's position in the log.
        position: Position,
        /// The entry's content.
        action: Action,
    },
    /// Replace the state machine's state by a snapshot.
    InstallSnapshot {
        /// The last position in the snapshot.
        through: Position,
        /// The state machine's bytes, as a master once returned them in [`Input::SnapshotTaken`].
        #[serde(with = "tepui_core::wire::bytes")]
        state: Arc<[u8]>,
    },
    /// Take a snapshot of the state machine as of `through`, the position applied last. The owner
    /// may answer later, with [`Input::SnapshotTaken`].
    TakeSnapshot {
        /// The last log position that the snapshot must include.
        through: Position,
    },
    /// This master leads. Everything up to `through` is chosen and applied.
    Elected {
        /// The new leader's ballot. The code that drives this log can use it as an epoch for
        /// everything that it does as leader.
        ballot: Ballot,
        /// The last position applied.
        through: Position,
    },
    /// This master no longer leads, and must stop acting as leader at once.
    Demoted {
        /// The ballot it led with.
        ballot: Ballot,
        /// Why the master was demoted.
        why: Demotion,
    },
    /// The known leader changed. Use it only to redirect clients: it may be out of date.
    LeaderChanged {
        /// The new leader; `None` while no leader is known.
        leader: Option<MasterId>,
    },
    /// An append is chosen. Its value was applied just before this effect.
    Appended {
        /// The token of the [`Input::Append`].
        token: u64,
        /// The position of the value.
        position: Position,
    },
    /// An append failed, or its outcome is unknown.
    Rejected {
        /// The token of the [`Input::Append`].
        token: u64,
        /// Why the append failed.
        why: Reject,
    },
    /// Reports the progress or the result of a request to change the set of masters.
    Changed {
        /// The token of the [`Input::Change`].
        token: u64,
        /// The current state of the requested membership change.
        state: ChangeState,
    },
    /// An event for the timeline and the log file. The driver may drop it.
    Notice(Notice),
    /// This node must stop permanently.
    Halt(Fatal),
}

const _: () = assert!(size_of::<Effect>() <= 80);

/// Why an append failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reject {
    /// This master does not lead; nothing was proposed.
    NotLeading {
        /// The current leader, if known.
        leader: Option<MasterId>,
    },
    /// Too many appends wait; nothing was proposed.
    Overloaded,
    /// The value is larger than the configuration allows; nothing was proposed.
    TooLarge {
        /// The largest allowed value, in bytes.
        bytes_max: u64,
    },
    /// The value was proposed, but the leader was demoted before it learned the outcome. The value
    /// may be chosen already, or later, or never.
    Unknown,
}

/// Why a leader or candidate gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demotion {
    /// A replica has promised a higher ballot.
    Superseded {
        /// The higher ballot that the replica has promised, which supersedes this master's own.
        by: Ballot,
    },
    /// No quorum answered for the length of a lease.
    LeaseExpired,
    /// A write was not chosen in time, so its outcome is unknown (MESOS-1038).
    StoreTimeout,
    /// No quorum promised in time.
    CampaignTimeout,
    /// A peer has truncated positions that this candidate has not learned, or has learned far more.
    /// The candidate must catch up first.
    Behind,
    /// This replica's votes no longer count, so it must join again as a new incarnation.
    LostVotes,
    /// The owner of the log requested it, with [`Input::StepDown`].
    SteppedDown,
    /// Either this master was removed, or the set of voting masters was changed by another master's
    /// proposal.
    MastersChanged,
}

/// Why a node must stop permanently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fatal {
    /// The journal is damaged and there is no peer to repair it from.
    Unrepairable {
        /// The position in the journal file, in bytes.
        at_bytes: u64,
        /// What is wrong.
        why: String,
    },
    /// This build cannot read a learned record or a snapshot. Reported by the owner of the state
    /// machine.
    Unreadable {
        /// The position of the record in the log.
        position: Position,
        /// Why the record or the snapshot cannot be read.
        why: String,
    },
    /// This master was removed from the cluster, and a majority of the others has learned it.
    Removed,
    /// A peer has learned another value at the same position. More disks have lost acknowledged
    /// records than the log can survive, and two histories exist.
    Diverged {
        /// The first position at which the digests differ. If older digests are no longer stored,
        /// the histories may differ before it.
        position: Position,
        /// The peer with the other history.
        from: MasterId,
    },
}

/// An event for timelines and log files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// The replica's status changed, durably.
    StatusChanged {
        /// The new status.
        status: Status,
    },
    /// The leader is suspected to be dead. This master asks its peers for their pre-votes.
    Suspecting {
        /// The suspected leader, if one was known.
        leader: Option<MasterId>,
    },
    /// This master begins a campaign to become the leader.
    Campaigning {
        /// The campaign's ballot.
        ballot: Ballot,
    },
    /// A campaign failed.
    CampaignFailed {
        /// The campaign's ballot.
        ballot: Ballot,
        /// Why the campaign failed.
        why: Demotion,
    },
    /// A quorum of masters has promised the new leader's ballot. The leader now proposes again the
    /// values that those masters had already accepted.
    Filling {
        /// The first position that is proposed again.
        first: Position,
        /// The last position that is proposed again.
        last: Position,
    },
    /// No acceptor in the quorum has a value at this position, so the leader proposes a NOP.
    HoleFilled {
        /// The entry's position in the log.
        position: Position,
    },
    /// This master follows a leader.
    FollowingLeader {
        /// The leader's ballot.
        ballot: Ballot,
    },
    /// The leader sent a value for a position that is learned already. It was ignored (MESOS-1271).
    LateWriteIgnored {
        /// The entry's position in the log.
        position: Position,
    },
    /// This replica has fetched everything that it lacked.
    CaughtUp {
        /// The last learned position.
        through: Position,
    },
    /// A peer's snapshot replaced the state machine's state.
    SnapshotInstalled {
        /// The last position in the snapshot.
        through: Position,
    },
    /// A snapshot is durable and the entries that it covers are gone.
    Truncated {
        /// The first position that is still in the log.
        begin: Position,
    },
    /// Too few masters have a vote, so no leader can be elected.
    TooFewVotes {
        /// How many masters still vote.
        votes: u32,
        /// How many votes a leader needs.
        needed: u32,
    },
    /// This replica joins as a new incarnation.
    Joining {
        /// The new incarnation.
        incarnation: Incarnation,
        /// Why this replica has no valid vote: its disk is new, damaged or incomplete, or a leader
        /// no longer counts votes of its incarnation.
        why: String,
    },
    /// A quorum has recorded a joiner's new incarnation.
    Fenced {
        /// The master that joins.
        joiner: MasterId,
        /// The new incarnation of the master that joins.
        incarnation: Incarnation,
    },
    /// A vote of a superseded incarnation was not counted.
    VoidVoteIgnored {
        /// The master that sent the vote.
        from: MasterId,
    },
    /// The masters changed.
    MastersChanged {
        /// The number of membership changes so far.
        epoch: u64,
        /// The current number of masters.
        count: u32,
    },
    /// This master was removed. It answers the others until a majority of them has learned the
    /// removal.
    Removed,
    /// A peer has learned other values at the same positions. This replica stops voting and
    /// learning.
    Diverged {
        /// The first position at which the digests differ. If older digests are no longer stored,
        /// the histories may differ before it.
        position: Position,
        /// The peer with the other history.
        from: MasterId,
    },
    /// A message was ignored because its ballot is so far above all others that no campaign can
    /// have led to it.
    BallotRefused {
        /// The master that sent the refused ballot.
        from: MasterId,
        /// The highest ballot that this replica had seen before the message.
        met: Ballot,
    },
    /// The values that a damaged journal had lost were fetched from peers.
    CorruptRecordRepaired {
        /// The last log position that this master has learned after the repair.
        through: Position,
    },
}
