//! The records that a replica writes, and what the driver returns to it after a restart.

use super::action::Action;
use super::life::{Incarnation, Life, Lives};
use super::membership::{MASTERS_MAX, Membership};
use super::status::Status;
use super::{Ballot, Position};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;

/// The two parts of a master's disk. Writes of one lane become durable in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// The journal. All writes except snapshots are appended to it.
    Log,
    /// The latest [`Snapshot`], replaced as a whole.
    Snapshot,
}

/// A record that a replica of the log writes durably to its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// The identity and status of this replica.
    Standing {
        /// The replica's incarnation.
        incarnation: Incarnation,
        /// The replica's status.
        status: Status,
    },
    /// The replica promises a ballot: it rejects all lower ones from now on.
    Promise {
        /// The promised ballot.
        ballot: Ballot,
    },
    /// Values accepted at consecutive positions. This record also promises the ballot.
    Accept {
        /// The ballot at which the values were accepted.
        ballot: Ballot,
        /// The position of the first action.
        first: Position,
        /// The last position that was learned before this write.
        learned_through: Position,
        /// A summary of the journal records that precede this one. Recovery uses it to find out
        /// what unreadable records had changed.
        before: Box<Before>,
        /// The actions, one for each position.
        actions: Arc<[Action]>,
    },
    /// Learned values fetched from a peer, at consecutive positions.
    Learn {
        /// The position of the first action.
        first: Position,
        /// The actions, one for each position.
        actions: Arc<[Action]>,
    },
    /// Records that all values accepted up to the position `through` are learned, that is, known to
    /// be chosen.
    Learned {
        /// The last learned position.
        through: Position,
        /// A summary of the records before this one.
        before: Box<Before>,
        /// How many durable journal records each peer has reported.
        seen: Seen,
    },
    /// A joiner's new incarnation. This record also promises the leader's ballot.
    Fence {
        /// The leader's ballot.
        ballot: Ballot,
        /// The master that joins.
        joiner: MasterId,
        /// The joiner's new incarnation.
        life: Life,
    },
    /// This replica has joined as a new incarnation and has caught up. It votes from now on.
    Joined {
        /// The ballot that this replica promises when it joins: it does not vote for lower ballots
        /// afterwards.
        ballot: Ballot,
        /// The replica's new incarnation, under which it votes from now on.
        incarnation: Incarnation,
        /// All recorded incarnations, including those in the leader's [`super::message::Grant`].
        lives: Box<Lives>,
    },
    /// Replaces all earlier records in the log lane. The driver starts a new file with it, and may
    /// delete the old file once this record is durable.
    Checkpoint(Box<Checkpoint>),
    /// Replaces the previous snapshot. This is the only kind of write that goes to the snapshot
    /// lane.
    Snapshot(Box<Snapshot>),
}

impl Write {
    /// Whether this record replaces all earlier ones of the journal.
    #[must_use]
    pub fn is_checkpoint(&self) -> bool {
        matches!(self, Write::Checkpoint(_))
    }
}

/// A summary of all records before the one that contains it. [`Write::Accept`] and
/// [`Write::Learned`] contain one. If a record cannot be read, the next summary shows what the lost
/// record can have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Before {
    /// The replica's incarnation.
    pub incarnation: Incarnation,
    /// The replica's status.
    pub status: Status,
    /// The promised ballot.
    pub promised: Ballot,
    /// The [`Lives::fingerprint`] of the recorded incarnations.
    pub lives: u64,
    /// The highest log position at which the replica has accepted a value.
    pub end: Position,
    /// How many records this incarnation has written.
    pub count: u64,
}

/// How many durable journal records each peer has reported for its latest incarnation. A peer that
/// restarts asks for this number, to find out whether its disk has lost records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen(BTreeMap<MasterId, (Incarnation, u64)>);

impl Seen {
    /// Records that `master` has reported `count` durable journal records for `incarnation`. A
    /// report for a different incarnation than the stored one is ignored unless the caller has
    /// checked that it is the latest (`is_latest`). That is because incarnations have no order, and
    /// a message from an earlier one may arrive late.
    pub fn record(
        &mut self,
        master: MasterId,
        incarnation: Incarnation,
        count: u64,
        is_latest: bool,
    ) {
        let known = self.0.get(&master);
        if !is_latest && known.is_some_and(|(known, _)| *known != incarnation) {
            return;
        }
        if self.0.len() >= MASTERS_MAX && !self.0.contains_key(&master) {
            // Evict one entry. The map is full only after many masters have been added and removed.
            // If the evicted master is still a member, this replica can no longer help it to detect
            // lost records on its disk.
            self.0.pop_first();
        }
        let known = self.0.entry(master).or_default();
        if known.0 != incarnation {
            *known = (incarnation, 0);
        }
        known.1 = known.1.max(count);
    }

    /// Adopts all counts in `other`, which comes from a later journal record than `self`.
    pub fn merge(&mut self, other: &Seen) {
        for (master, (incarnation, count)) in &other.0 {
            self.record(*master, *incarnation, *count, true);
        }
    }

    /// How many durable records `master` has reported for `incarnation`; zero if it has reported
    /// none.
    #[must_use]
    pub fn count(&self, master: MasterId, incarnation: Incarnation) -> u64 {
        match self.0.get(&master) {
            Some((known, count)) if *known == incarnation => *count,
            _ => 0,
        }
    }
}

/// The complete durable state of a replica, except for the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The replica's incarnation.
    pub incarnation: Incarnation,
    /// The replica's status.
    pub status: Status,
    /// The promised ballot.
    pub promised: Ballot,
    /// The incarnations of the masters that this replica has recorded.
    pub lives: Lives,
    /// How many records this incarnation wrote before this one.
    pub count: u64,
    /// How many durable journal records each peer has reported.
    pub seen: Seen,
    /// The last learned position that the disk recorded before the replica's last start. If values
    /// up to here were lost, the replica does not vote until it has fetched them.
    #[serde(rename = "owed")]
    pub learned_before_restart: Position,
    /// The first log position that has not been truncated. `entries` starts at this position.
    pub begin: Position,
    /// The last learned position.
    pub learned_through: Position,
    /// All positions from `begin` on; `None` for a position without an entry.
    pub entries: Vec<Option<(Ballot, Action)>>,
}

/// The serialized state of the replicated state machine after it has applied all log entries up to
/// a position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The last applied position.
    pub through: Position,
    /// The log's membership at the last position that the snapshot includes.
    pub membership: Membership,
    /// The digest of all log entries up to the position `through`.
    pub digest: u64,
    /// The state machine's bytes.
    #[serde(with = "tepui_core::wire::bytes")]
    pub state: Arc<[u8]>,
}

/// What the driver found on disk. The default is an empty disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovered {
    /// The readable records of the log lane, in order.
    pub writes: Vec<Write>,
    /// The places where records cannot be read. Each is the number of `writes` before the gap, in
    /// ascending order.
    pub gaps: Vec<usize>,
    /// The latest snapshot, if it can be read.
    pub snapshot: Option<Snapshot>,
    /// Set if acknowledged records at the end of the journal are missing or cannot be read.
    pub damage: Option<Damage>,
}

/// What was lost at the end of a journal. A torn tail is not damage: its records were never
/// acknowledged, and the journal cuts it off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// The offset of the damage in the journal file, in bytes.
    pub at_bytes: u64,
    /// A description of the damage.
    pub why: String,
}
