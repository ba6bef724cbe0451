//! Builds a new cluster from the disk of one replica, when a majority is lost permanently.
//!
//! Paxos cannot help then, because chosen values may exist only on the lost disks. The new cluster
//! keeps what the replica learned, and also what it accepted after that, because those values may
//! have been chosen and acknowledged. It has a new cluster id, so that no master of the old cluster
//! ever votes in it.

use super::action::Action;
use super::life::{Incarnation, Lives};
use super::membership::{MasterInfo, Membership, MembershipError};
use super::replay::Replay;
use super::replica::Replica;
use super::status::Status;
use super::write::{Checkpoint, Recovered, Seen, Snapshot, Write};
use super::{Ballot, Position};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::time::Wall;

/// The data that could be read from a replica's disk for a rescue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remains {
    /// The latest snapshot of the state machine.
    pub snapshot: Option<Snapshot>,
    /// The entries after the snapshot, in order. Positions without an entry are left out.
    pub entries: Vec<(Position, Action)>,
    /// The last learned position. Entries after it were accepted, and may have been chosen.
    pub learned_through: Position,
    /// The highest ballot that this replica promised.
    pub promised: Ballot,
    /// Why some records could not be read; `None` if all were readable. If it is set, log entries
    /// may be missing.
    pub damage: Option<String>,
}

/// Replays the writes that were recovered from a replica's disk, up to the first invalid one, and
/// returns the state that could be restored.
#[must_use]
pub fn remains(recovered: Recovered) -> Remains {
    let nobody = Membership::nobody();
    let mut damage = recovered.damage.map(|damage| damage.why);
    let covered = recovered
        .snapshot
        .as_ref()
        .map_or(Position::ZERO, |s| s.through);
    let replica = Replica::new(Incarnation::default(), nobody);
    let mut replay = Replay::new(replica, covered);
    if !recovered.gaps.is_empty() {
        replay.tolerate_gaps();
    }
    for write in recovered.writes {
        if let Err(why) = replay.take(write) {
            damage = damage.or(Some(why));
            break;
        }
    }
    let replica = replay.replica;
    let entries = replica.entries.from(covered.next());
    Remains {
        entries: entries
            .map(|(at, entry)| (at, entry.action.clone()))
            .collect(),
        learned_through: replica.learned_through.max(covered),
        promised: replica.promised,
        snapshot: recovered.snapshot,
        damage,
    }
}

/// The first ballot of the new cluster is this many rounds above the last one on the rescued disk,
/// because the old cluster may have elected more leaders after that. No ballot may be used twice:
/// ids contain ballots, and agents and schedulers reject leaders whose ballot is lower than that of
/// an earlier leader.
const ROUNDS_BEYOND: u64 = 1_000_000;

/// After a rescue, the round of the new cluster's first ballot is also at least this number times
/// the seconds since 1970. So if the same disk is rescued a second time, the second cluster starts
/// above every ballot of the first.
const ROUNDS_PER_SECOND: u64 = 1_000;

/// The first writes of a new cluster's only master: its snapshot and its journal. The master has
/// learned everything up to `through`. Its ballots are above all of the old cluster's.
///
/// # Errors
/// Never: a single master is always a valid membership.
pub fn found(
    master: MasterInfo,
    history: u64,
    incarnation: Incarnation,
    through: Position,
    promised: Ballot,
    now: Wall,
    state: Arc<[u8]>,
) -> Result<(Write, Write), MembershipError> {
    let seconds = u64::try_from(now.0 / 1000).unwrap_or(0);
    let round = promised.round.saturating_add(ROUNDS_BEYOND);
    let membership = Membership::new(0, vec![master])?.founded(history);
    let snapshot = Snapshot {
        through,
        membership,
        digest: history,
        state,
    };
    let checkpoint = Checkpoint {
        incarnation,
        status: Status::Voting,
        promised: Ballot {
            round: round.max(seconds.saturating_mul(ROUNDS_PER_SECOND)),
            ..promised
        },
        lives: Lives::default(),
        count: 0,
        seen: Seen::default(),
        learned_before_restart: Position::ZERO,
        begin: through.next(),
        learned_through: through,
        entries: Vec::new(),
    };
    Ok((
        Write::Snapshot(Box::new(snapshot)),
        Write::Checkpoint(Box::new(checkpoint)),
    ))
}
