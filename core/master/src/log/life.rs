//! Incarnations, which determine which votes of a replica still count.
//!
//! A replica that lost its disk has forgotten what it promised and accepted. It comes back as a new
//! *incarnation*; the votes of the old one are void. See [`crate::log`] for why this is safe.

use super::Ballot;
use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::rng::mix;

/// Identifies one incarnation of a replica by a random number. The replica generates a new number
/// when it first uses its disk, and again whenever it loses its votes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u64);

/// Orders the incarnations of a replica: first by the ballot of the leader that asked the masters
/// to record the incarnation, then by that leader's counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// The ballot of the leader that asks the other masters to record the incarnation.
    pub ballot: Ballot,
    /// A counter that the leader increases for each incarnation that it asks the masters to record.
    pub count: u64,
}

/// A new incarnation of a replica, which a leader asks the other masters to record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Life {
    /// The stamp that orders this incarnation among those of its replica. An incarnation with a
    /// later stamp supersedes one with an earlier stamp.
    pub fenced: Stamp,
    /// The incarnation whose votes count from now on.
    pub incarnation: Incarnation,
}

/// The latest recorded incarnation of each replica. A replica that never joined as a new
/// incarnation is not listed, and the votes of its first incarnation count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lives(BTreeMap<MasterId, Life>);

impl Lives {
    /// Whether votes by this `incarnation` of `master` no longer count, because a different
    /// incarnation of that master is recorded.
    #[must_use]
    pub fn supersede(&self, master: MasterId, incarnation: Incarnation) -> bool {
        self.0
            .get(&master)
            .is_some_and(|life| life.incarnation != incarnation)
    }

    /// Records `life` as the current incarnation of `master`, if it is later than the recorded one.
    /// Returns whether anything changed.
    pub fn record(&mut self, master: MasterId, life: Life) -> bool {
        let known = self.0.entry(master).or_default();
        if life.fenced <= known.fenced {
            return false;
        }
        *known = life;
        true
    }

    /// Records all the masters' incarnations from `other` in this set too.
    pub fn merge(&mut self, other: &Lives) {
        for (master, life) in &other.0 {
            self.record(*master, *life);
        }
    }

    /// The latest recorded incarnation of `master`, if there is one.
    #[must_use]
    pub fn life(&self, master: MasterId) -> Option<Life> {
        self.0.get(&master).copied()
    }

    /// A 64-bit hash of all recorded incarnations. After damage to a journal, a different hash
    /// shows that the record of a new incarnation was lost.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let mut state = 0;
        for (master, life) in &self.0 {
            let stamp = life.fenced;
            let proposer = u64::from(stamp.ballot.proposer.0);
            let of = u64::from(master.0);
            for word in [
                of,
                stamp.ballot.round,
                proposer,
                stamp.count,
                life.incarnation.0,
            ] {
                state = mix(state ^ word);
            }
        }
        state
    }

    /// All replicas with a recorded incarnation, and the latest one of each.
    pub fn all(&self) -> impl Iterator<Item = (MasterId, &Life)> {
        self.0.iter().map(|(master, life)| (*master, life))
    }

    /// Whether no incarnation is recorded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(round: u64, count: u64, incarnation: u64) -> Life {
        Life {
            fenced: Stamp {
                ballot: Ballot {
                    round,
                    proposer: MasterId(1),
                },
                count,
            },
            incarnation: Incarnation(incarnation),
        }
    }

    #[test]
    fn the_later_fence_wins_in_any_order_of_arrival() {
        let mut a = Lives::default();
        let mut b = Lives::default();
        a.record(MasterId(4), life(3, 1, 30));
        a.record(MasterId(4), life(3, 2, 31));
        b.record(MasterId(4), life(3, 2, 31));
        assert!(!b.record(MasterId(4), life(3, 1, 30)));
        assert_eq!(a, b);
        assert!(a.supersede(MasterId(4), Incarnation(30)));
        assert!(!a.supersede(MasterId(4), Incarnation(31)));
        assert!(!a.supersede(MasterId(5), Incarnation(30)));
    }
}
