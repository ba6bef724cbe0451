//! Keeps the log short: takes snapshots, and exchanges them with peers.

use super::Node;
use crate::log::Position;
use crate::log::effect::{Effect, Notice};
use crate::log::history::DIGEST_OF_VERSION_1;
use crate::log::membership::Membership;
use crate::log::message::{Message, SnapshotChunk};
use crate::log::out::Out;
use crate::log::write::{Lane, Snapshot, Write};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::durable::WriteSequence;
use tepui_core::ids::MasterId;

/// How many durable snapshots are kept for peers: the latest one, and the one before it, which a
/// peer may still be fetching.
const SERVED_MAX: usize = 2;

/// A snapshot is also due after this many bytes of applied entries, because these stay in memory
/// until then.
const SNAPSHOT_AFTER_BYTES: u64 = 64 << 20;

/// The maximum total size of entries that are kept although a snapshot contains them. Replicated
/// schedulers fill whole batches, and each checkpoint of the journal repeats the entries that are
/// kept.
const RETAINED_BYTES_MAX: usize = 8 << 20;

/// The state of log compaction on one master: its durable snapshots, and any snapshot that is being
/// taken or written.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::log) struct Compaction {
    /// The snapshots that have been durably written to disk, oldest first.
    served: VecDeque<Snapshot>,
    /// The snapshot that this node has requested from its owner and not received yet: its log
    /// position, and the membership and the digest at that position.
    taking: Option<(Position, Membership, u64)>,
    /// The snapshot that is being written to disk.
    writing: Option<(WriteSequence, Snapshot)>,
    issued: WriteSequence,
}

impl Compaction {
    pub fn new(snapshot: Option<Snapshot>) -> Compaction {
        Compaction {
            served: snapshot.into_iter().collect(),
            ..Compaction::default()
        }
    }

    /// The last position in the latest durable snapshot.
    pub fn through(&self) -> Position {
        self.served.back().map_or(Position::ZERO, |s| s.through)
    }

    /// Whether a snapshot of a peer is being written to disk that is ahead of what this replica has
    /// learned.
    pub fn is_installing(&self, learned_through: Position) -> bool {
        let writing = self.writing.as_ref();
        writing.is_some_and(|(_, snapshot)| snapshot.through > learned_through)
    }
}

impl Node {
    /// Requests a snapshot from the owner of this log node once enough entries were applied since
    /// the last snapshot.
    pub(super) fn consider_snapshot(&mut self, out: &mut Out<'_>) {
        if core::mem::take(&mut self.replica.history.has_left_version_1) {
            // Force a snapshot now, so that the files of wire version 1 are replaced: the previous
            // release cannot read them.
            self.replica.applied_bytes = SNAPSHOT_AFTER_BYTES;
        }
        let compaction = &mut self.compaction;
        let through = self.replica.learned_through;
        let many = through.beyond(compaction.through()) >= self.config.snapshot_every;
        let due = many || self.replica.applied_bytes >= SNAPSHOT_AFTER_BYTES;
        if due && compaction.taking.is_none() && compaction.writing.is_none() {
            let membership = &self.replica.membership;
            let digest = self.replica.history.last();
            compaction.taking = Some((through, membership.clone(), digest));
            self.replica.applied_bytes = 0;
            out.fx.push(Effect::TakeSnapshot { through });
        }
    }

    pub(super) fn on_snapshot_taken(
        &mut self,
        through: Position,
        state: Arc<[u8]>,
        out: &mut Out<'_>,
    ) {
        let asked = self
            .compaction
            .taking
            .take_if(|(asked, ..)| *asked == through);
        let Some((_, membership, digest)) = asked else {
            return;
        };
        if self.compaction.writing.is_some() || through <= self.compaction.through() {
            return;
        }
        let snapshot = Snapshot {
            through,
            membership,
            digest,
            state,
        };
        self.write_snapshot(snapshot, out);
    }

    fn write_snapshot(&mut self, snapshot: Snapshot, out: &mut Out<'_>) {
        assert!(self.compaction.writing.is_none(), "one snapshot at a time");
        self.compaction.issued = self.compaction.issued.next();
        let sequence = self.compaction.issued;
        self.compaction.writing = Some((sequence, snapshot.clone()));
        out.fx.push(Effect::Persist {
            lane: Lane::Snapshot,
            sequence,
            write: Write::Snapshot(Box::new(snapshot)),
        });
    }

    /// Called when a snapshot has become durable. Only from then on may the snapshot replace the
    /// log entries that it covers or, if it came from a peer, this replica's state.
    pub(super) fn on_snapshot_persisted(&mut self, up_to: WriteSequence, out: &mut Out<'_>) {
        assert!(
            up_to <= self.compaction.issued,
            "a snapshot was acknowledged that was never issued"
        );
        // A repeated report about an earlier snapshot must not complete the write in progress.
        let writing = &mut self.compaction.writing;
        let Some((_, snapshot)) = writing.take_if(|(sequence, _)| *sequence <= up_to) else {
            return;
        };
        let through = snapshot.through;
        if through > self.replica.learned_through {
            let state = Arc::clone(&snapshot.state);
            out.fx.push(Effect::InstallSnapshot { through, state });
            self.replica.install(&snapshot, out);
            out.notice(Notice::SnapshotInstalled { through });
        } else {
            self.replica.truncate(self.first_retained(through), out);
        }
        let begin = self.replica.entries.begin();
        out.notice(Notice::Truncated { begin });
        self.compaction.served.push_back(snapshot);
        if self.compaction.served.len() > SERVED_MAX {
            self.compaction.served.pop_front();
        }
        self.drive_fetch(out);
        self.after_apply(out);
        self.consider_voting(out);
        self.consider_return(out);
    }

    /// The first position whose entry is retained although the snapshot up to `through` already
    /// contains it.
    fn first_retained(&self, through: Position) -> Position {
        let entries = &self.replica.entries;
        let lowest = Position(through.next().0.saturating_sub(self.config.retain).max(1));
        let lowest = lowest.max(entries.begin());
        let mut bytes = 0;
        let mut newest_first = (lowest.0..=through.0).rev().map(Position);
        let too_many = newest_first.find(|position| {
            let entry = entries.at(*position);
            bytes += entry.map_or(0, |entry| entry.action.weight_bytes());
            // Do not retain entries that were converted from wire version 1. A master of the
            // previous release would compute different digests for them, and appear to have
            // diverged. If the entries are gone, that master receives the snapshot instead, which
            // contains the digest.
            let is_converted = self.replica.history.at(*position) == Some(DIGEST_OF_VERSION_1);
            is_converted || bytes > RETAINED_BYTES_MAX
        });
        too_many.map_or(lowest, Position::next)
    }

    pub(super) fn on_fetch_snapshot(
        &mut self,
        from: MasterId,
        through: Position,
        offset: u64,
        out: &mut Out<'_>,
    ) {
        let served = &self.compaction.served;
        let asked = served.iter().find(|snapshot| snapshot.through == through);
        let (snapshot, offset) = match (asked, served.back()) {
            (Some(snapshot), _) => (snapshot, offset),
            (None, Some(latest)) => (latest, 0),
            (None, None) => return,
        };
        let state = &snapshot.state;
        let start = usize::try_from(offset)
            .unwrap_or(usize::MAX)
            .min(state.len());
        let end = (start + self.config.snapshot_chunk_bytes).min(state.len());
        let chunk = SnapshotChunk {
            through: snapshot.through,
            membership: snapshot.membership.clone(),
            digest: snapshot.digest,
            offset: start as u64,
            total_bytes: state.len() as u64,
            bytes: state[start..end].to_vec(),
        };
        out.send(from, Message::SnapshotChunk(Box::new(chunk)));
    }

    pub(super) fn on_snapshot_chunk(
        &mut self,
        from: MasterId,
        chunk: &SnapshotChunk,
        out: &mut Out<'_>,
    ) {
        let whole = self.fetch.on_chunk(from, chunk, &self.config, out);
        let Some(snapshot) = whole else {
            return;
        };
        let news = snapshot.through > self.replica.learned_through && !self.replica.diverged;
        if news && self.compaction.writing.is_none() {
            self.write_snapshot(snapshot, out);
        } else {
            self.drive_fetch(out);
        }
    }
}
