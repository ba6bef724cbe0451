//! The replicated log: Multi-Paxos over positions (Lamport, "Paxos Made Simple", 2001, section 3),
//! on which the registry stands.
//!
//! # Overview
//!
//! A master that suspects its leader asks for pre-votes (module `election`) and campaigns: one
//! implicit prepare at a new [`Ballot`] covers every position from its first unlearned one. From
//! the promises of a quorum it selects a value for each position: the learned one, else the one
//! accepted at the highest ballot, else a NOP. It proposes all of them again, and is elected only
//! when they are chosen and applied. From then on appends are batched into accepts, several of them
//! in flight. A value is chosen when a quorum has it on disk. Every master learns the chosen values
//! in order and applies them; the leader announces them in its next message. A replica fetches what
//! it lacks from any peer, and a snapshot if the peers have truncated it.
//!
//! The learned positions have no gaps: everything up to [`Node::learned_through`] is learned, and
//! nothing beyond.
//!
//! # What keeps it safe
//!
//! - *A ballot is used once.* It contains its proposer, so no other master uses it. The proposer
//!   waits for its own durable promise, so after a restart it chooses a higher ballot.
//! - *An acceptor that accepts a value at a ballot also promises this ballot* ([`replica`]).
//! - *No message that confirms a write is sent before the write is durable.* This includes the
//!   leader's own vote.
//! - *Safety never depends on time.* Leases, suspicion and pre-votes only decide when a master
//!   campaigns or stops leading.
//!
//! # A replica that lost its disk
//!
//! Such a replica has lost what it promised and accepted. If it voted again as if nothing had
//! happened, two quorums that share only this replica could choose different values. So it comes
//! back as a new *incarnation* (or *life*): a random number that it writes before anything else. It
//! asks the leader, whose ballot is `f`, to let it join. The leader asks the other masters to
//! record the new incarnation, and waits until a majority, without the joiner, has durably done so.
//! Each of them records it only if its promise is at most `f`, and raises the promise to `f`. Now
//! the new incarnation is *fenced in*, and votes of the old one no longer count. The leader then
//! grants the vote, with `end`, the highest position it has proposed. The joiner promises at least
//! `f`, learns everything up to `end`, and only then votes.
//!
//! Why this loses no chosen value: let D be the old incarnation, D' the new one, and F the majority
//! that recorded D'.
//!
//! - *What D accepted at a ballot up to `f`.* If it was chosen, the leader of `f` found it in its
//!   phase one, or proposed it itself. So it is at a position up to `end`, and D' has learned it
//!   before it votes.
//! - *What D accepted at a ballot `b` above `f`.* The proposer of `b` first had promises from a
//!   majority, while D lived, and so before F recorded D'. One of them is in F and had promised
//!   `b > f`; but then it would not have recorded D' for `f`. There is no such `b`.
//! - *What D promised at a ballot `b` above `f`, to a candidate X that has no majority yet.*
//!   Fencing alone does not cover this case: X has D's promise at `b`; D loses its disk; D' is
//!   fenced in at `f < b`; then B, of F, promises `b` as well. X would count D and B. Meanwhile a
//!   candidate at `y`, with `f < y < b`, counts D', which has no record of `b`, and C; both
//!   proceed, and two values are chosen. So promises carry the incarnations that the acceptor has
//!   recorded. Any majority for `b` shares a master with F. This master promised `b` after it
//!   recorded D', or it was itself fenced in later and received the record with its grant. So X
//!   finds out that the promise by D is void, and does not count it. Leaders discard acceptances
//!   and answers to heartbeats in the same way.
//! - *A master that recorded D' and then loses its own disk.* To be fenced in, it needs a majority
//!   without itself. That majority shares another master with F, and the grant carries what all of
//!   its masters recorded.
//!
//! If there is no majority without the joiner, the joiner waits. All of this holds as long as a
//! majority keeps its disks.
//!
//! # A disk that lost some records
//!
//! - *Records in the middle of the journal cannot be read.* The next readable records contain a
//!   summary of all records before them. If it proves that no vote was lost, only values of learned
//!   positions are missing. Then the replica keeps its incarnation, but does not vote before it has
//!   fetched them (module `replay`). So masters that are damaged at the same time, each in another
//!   place, repair each other. A lost snapshot is fetched in the same way.
//! - *The end of the journal is lost*, because it is damaged, was cut off or zeroed, or because an
//!   older copy took its place. Votes may be lost with it, so the replica joins as a new
//!   incarnation. It keeps what it learned, because chosen values never change.
//!
//! A lost end is hard to see, because the rest looks intact. Three things show it:
//!
//! - *The driver's mark.* After each write the driver notes, outside of the journal's directory,
//!   how far the journal was durable. A journal that ends before its mark lost its end
//!   ([`Recovered::damage`]).
//! - *What peers have seen.* Every message that confirms a write carries the number of records that
//!   the sender's incarnation has made durable, and the receiver stores it. After a restart, a
//!   voter asks a majority, itself included, before it votes again. If a peer has seen more records
//!   than the disk contains, records are lost.
//! - *The history itself.* If the mark is lost too, and the peers with the newer writes are off, no
//!   master can notice. A majority that has lost what it acknowledged may then choose other values.
//!   So every replica keeps a running digest over what it learned, and messages carry it. No
//!   replica learns from a leader whose digest differs at the same position, and such a leader
//!   stops (module `node::compare`). An operator then chooses which of the two histories to keep.
//!
//! The simulator breaks disks at random within these bounds: at most a minority of the masters has
//! lost votes at any time, and every value is intact on some master that still votes.
//!
//! # Changing the masters
//!
//! An entry of the log, a [`Membership`], lists the masters that vote. It applies to the positions
//! after it. Five rules keep this safe while masters are added and removed; Lamport, Malkhi and
//! Zhou describe the scheme ("Reconfiguring a State Machine", 2010), and the third rule is the one
//! that is easily missed.
//!
//! 1. *Each change adds or removes one master.* Majorities of neighbouring memberships then share a
//!    master. One master cannot be exchanged for another in one step: two of three masters may have
//!    chosen a value that the third and the new one do not have.
//! 2. *Nothing is proposed after a membership until it is learned.* Otherwise the leader would
//!    count votes under a membership that may never be chosen.
//! 3. *A coordinator that learns a membership that it did not propose itself starts again, at a
//!    higher ballot, before it proposes anything after it.* Let M1, M2 and M3 follow each other. A
//!    candidate that has learned only M1 has promises from a majority of M1, and finds M2 and M3
//!    among the values that these accepted. After M3, a value may be chosen by a majority of M3,
//!    which need not share a master with any majority of M1. So the candidate proposes everything
//!    up to M2 again, learns it, and asks a majority of M2. This shares a master with the majority
//!    that chose M3.
//!
//!    A leader that proposed M2 and M3 itself, at its ballot `b`, continues. At lower ballots,
//!    nothing was chosen after M2: to propose there, a coordinator must have learned M2, which was
//!    first chosen at `b`, and only then asked a majority of M2. That majority shares a master with
//!    the one that chose M2 at `b`, and this master rejects all ballots below `b`.
//! 4. *A new master is fenced in and catches up before it is added.* Its number may have had an
//!    earlier incarnation, whose votes are void from then on. And a new master that never answers
//!    cannot block the cluster, because it is not counted yet.
//! 5. *A membership lists all incarnations that were fenced in before it, and a snapshot contains
//!    the membership of its own position.* An incarnation is recorded by a majority of the masters
//!    of that time. After two removals, another majority may contain none of these. But a master
//!    that counts votes under a membership has learned it, and the incarnations with it. While a
//!    change is in flight, no incarnation is fenced in, because the membership could not list it.
//!
//! A leader does not remove itself: it steps down, and the next leader removes it. A removed master
//! continues to answer until a majority of the others has learned the removal. Its vote may be one
//! of those that chose the removal. If there were four masters, the remaining three may need this
//! vote to find out that the removal was chosen. Numbers of removed masters are never used again.
//! So a master that returns after years, with its old disk, learns that it was removed, and does
//! not disturb the cluster.
//!
//! Addresses have no part in this: they may change at every start.
//!
//! # Forged ballots
//!
//! A ballot far above all that a master has seen is ignored (module `credible`). If it were
//! promised, no master could choose a higher one any more.

pub mod action;
mod campaign;
pub mod change;
pub mod config;
mod coordinator;
mod credible;
pub mod effect;
mod election;
mod entries;
mod fences;
mod fetch;
mod history;
pub mod invariants;
pub mod life;
pub mod membership;
pub mod message;
pub mod node;
mod out;
mod pipeline;
pub mod position;
mod recover;
mod replay;
pub mod replica;
pub mod rescue;
mod show;
pub mod status;
pub mod write;

pub use action::Action;
pub use change::{Change, ChangeState, Waiting};
pub use config::{Config, ConfigError};
pub use effect::{Demotion, Effect, Fatal, Input, Notice, Reject};
pub use entries::Entry;
pub use history::DIGEST_OF_VERSION_1;
pub(super) use history::extend as extend_digest;
pub use life::{Incarnation, Life, Lives, Stamp};
pub use membership::{MasterInfo, Membership, MembershipError, Votes, quorum};
pub use message::Message;
pub use node::Node;
pub use position::Position;
pub use status::Status;
pub use tepui_core::ballot::Ballot;
pub use write::{Before, Checkpoint, Damage, Lane, Recovered, Snapshot, Write};

#[cfg(test)]
mod tests;
