//! Detects histories that differ, and stops the masters that have them.
//!
//! If more masters lose acknowledged records than the log can survive, another value may be chosen
//! where one was already learned. This cannot be undone, but it must not go unnoticed. So messages
//! carry the digest of everything that the sender has learned. A master that finds another digest
//! at the same position no longer votes or learns, and a leader or candidate stops, until an
//! operator has chosen one of the histories. Only an answer to the master's own request counts, so
//! a single faulty message stops no master.

use super::Node;
use crate::log::effect::{Fatal, Notice};
use crate::log::fetch::Fetch;
use crate::log::message::Message;
use crate::log::out::Out;
use crate::log::{Ballot, Position};
use crate::opaque::Reader;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// The state of this master's comparisons of its log history with the histories of other masters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::log) struct Comparison {
    /// The ballot of the last leader whose history matched that of this master.
    matched: Ballot,
    /// The peer that was asked last, and the number that its answer must contain.
    asked: Option<(MasterId, u64)>,
    /// The earliest time at which this master may send its next request to compare histories.
    next: Time,
}

impl Node {
    /// Sets the [`Reader`] that computes the digests of the log's history.
    pub(crate) fn digest_with(&mut self, reader: Reader) {
        self.replica.history.reader = reader;
    }

    /// Compares the history of the master `from` with this master's, given the `digest` of `from`
    /// at `position`. If the digests differ, requests that master's recent digests for a full
    /// comparison, and returns false. Returns true if they are equal, or if this master has no
    /// digest for `position`.
    pub(super) fn agrees(
        &mut self,
        from: MasterId,
        position: Position,
        digest: u64,
        out: &mut Out<'_>,
    ) -> bool {
        let own = self.replica.history.at(position);
        let same = own.is_none_or(|own| own == digest);
        if !same {
            self.compare(from, true, out);
        }
        same
    }

    /// Whether this master may learn what the leader of `ballot` has chosen: both must have the
    /// same history up to `through`. Entries that are missing for the comparison are fetched.
    pub(super) fn shares_history(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        through: Position,
        digest: u64,
        out: &mut Out<'_>,
    ) -> bool {
        if self.comparison.matched == ballot {
            return true;
        }
        if through <= self.replica.learned_through {
            let same = self.agrees(from, through, digest, out);
            if same && self.replica.history.at(through).is_some() {
                self.comparison.matched = ballot;
            }
            return same;
        }
        match self.replica.foresee(ballot, through) {
            Some(own) if own == digest => {
                self.comparison.matched = ballot;
                true
            }
            Some(_) => {
                self.compare(from, true, out);
                false
            }
            None => {
                self.fetch.want(from, through);
                self.drive_fetch(out);
                false
            }
        }
    }

    /// Requests the digests of `from`. If `mutual`, `from` requests those of this master in return.
    pub(super) fn compare(&mut self, from: MasterId, mutual: bool, out: &mut Out<'_>) {
        if out.now < self.comparison.next || from == out.me {
            return;
        }
        self.comparison.next = out.now + self.config.recovery_retry;
        let number = self.rng.next_u64();
        self.comparison.asked = Some((from, number));
        out.send(from, Message::Compare { number, mutual });
    }

    pub(super) fn on_compare(
        &mut self,
        from: MasterId,
        number: u64,
        mutual: bool,
        out: &mut Out<'_>,
    ) {
        let (through, digests) = self.replica.history.shown();
        let reply = Message::Compared {
            number,
            through,
            digests,
        };
        out.send(from, reply);
        if mutual {
            self.compare(from, false, out);
        }
    }

    pub(super) fn on_compared(
        &mut self,
        from: MasterId,
        number: u64,
        through: Position,
        digests: &Arc<[u64]>,
        out: &mut Out<'_>,
    ) {
        if self.comparison.asked != Some((from, number)) {
            return;
        }
        self.comparison.asked = None;
        let differs = self.replica.history.first_difference(through, digests);
        let Some(position) = differs else {
            return;
        };
        if self.coordinator.is_some() {
            self.halt(Fatal::Diverged { position, from }, out);
        } else if !core::mem::replace(&mut self.replica.diverged, true) {
            self.election.close();
            // Cancel the pending fetch, because a diverged replica must not learn any more entries.
            self.fetch = Fetch::default();
            out.notice(Notice::Diverged { position, from });
        }
    }
}
