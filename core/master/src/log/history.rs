//! A running digest over everything learned. If two masters have different digests at the same
//! position, their histories differ.

use super::Position;
use super::action::Action;
use crate::opaque::Reader;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::rng::mix;

/// How many digests the history stores. It stores those of the most recently learned log positions,
/// and drops older ones.
const KEPT_MAX: usize = 1 << 13;

/// The maximum number of log digests that are sent to another master, which compares them with its
/// own.
const SHOWN_MAX: usize = 1 << 12;

/// The fixed digest of all positions that were migrated from wire version 1, which had no digests.
/// Masters of that version took their snapshots at different positions, so they cannot compute
/// equal digests for these positions. The migrated positions start with a membership of epoch zero,
/// and last until a leader writes the first real membership.
pub const DIGEST_OF_VERSION_1: u64 = 1;

/// The digests of the replicated log at its most recently learned positions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct History {
    /// The digests of the log at consecutive positions. The last one is for the position `through`.
    digests: VecDeque<u64>,
    through: Position,
    /// Set when the history has passed the last position that was migrated from wire version 1. It
    /// triggers a snapshot.
    pub has_left_version_1: bool,
    #[serde(skip)]
    pub reader: Reader,
}

impl History {
    /// A history up to `through`, where its digest is `digest`. Before the first position the
    /// digest is zero.
    pub fn begin(through: Position, digest: u64) -> History {
        History {
            digests: VecDeque::from([digest]),
            through,
            has_left_version_1: false,
            reader: Reader::default(),
        }
    }

    /// The digest of all log entries that this replica has learned so far.
    pub fn last(&self) -> u64 {
        self.digests.back().copied().unwrap_or_default()
    }

    /// Appends the digest for the next learned log position, whose value is `action`. Drops the
    /// oldest digest if the history is full.
    pub fn push(&mut self, action: &Action) {
        let digest = self.reader.digest(self.last(), action);
        self.has_left_version_1 |= self.last() == DIGEST_OF_VERSION_1 && digest != self.last();
        if self.digests.len() == KEPT_MAX {
            self.digests.pop_front();
        }
        self.digests.push_back(digest);
        self.through = self.through.next();
    }

    /// The digest at `position`; `None` if that is not learned, or too old to be stored.
    pub fn at(&self, position: Position) -> Option<u64> {
        let back = self.through.0.checked_sub(position.0)?;
        let index = (self.digests.len() as u64 - 1).checked_sub(back)?;
        self.digests.get(index as usize).copied()
    }

    /// The last learned position, and the digests of the latest positions, for a peer to compare.
    pub fn shown(&self) -> (Position, Arc<[u64]>) {
        let skip = self.digests.len().saturating_sub(SHOWN_MAX);
        (self.through, self.digests.range(skip..).copied().collect())
    }

    /// Compares the digests of a peer, of which the last is at `through`. Returns the first
    /// position where both histories are known and differ.
    pub fn first_difference(&self, through: Position, digests: &[u64]) -> Option<Position> {
        let first = (through.0 + 1).checked_sub(digests.len() as u64)?;
        let mut positions = (first..).map(Position).zip(digests);
        let differs = |(position, digest): &(Position, &u64)| {
            self.at(*position).is_some_and(|own| own != **digest)
        };
        positions.find(differs).map(|(position, _)| position)
    }
}

/// The digest of a history after `action`, given the `digest` before it.
pub(crate) fn extend(digest: u64, action: &Action) -> u64 {
    let (kind, sum) = match action {
        Action::Membership(membership) if membership.epoch() == 0 => return DIGEST_OF_VERSION_1,
        Action::Nop | Action::Append(_) if digest == DIGEST_OF_VERSION_1 => return digest,
        Action::Nop => (1, 0),
        Action::Append(value) => {
            let length = value.len() as u64;
            (2, (length << 32) ^ u64::from(crc32fast::hash(value)))
        }
        Action::Membership(membership) => (3, membership.fingerprint()),
    };
    let state = digest ^ (kind << 62) ^ sum;
    // Zero is reserved for a history without entries.
    mix(state).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Ballot;
    use crate::log::life::{Incarnation, Life, Lives, Stamp};
    use crate::log::membership::Membership;
    use tepui_core::ids::MasterId;
    use tepui_core::model::MasterInfo;

    fn value(text: &str) -> Action {
        Action::Append(Arc::from(text.as_bytes()))
    }

    #[test]
    fn the_first_difference_is_found_where_both_remember() {
        let mut a = History::begin(Position::ZERO, 0);
        ["x", "y", "z"].iter().for_each(|text| a.push(&value(text)));
        let mut b = History::begin(Position::ZERO, 0);
        ["x", "q", "z", "w"]
            .iter()
            .for_each(|text| b.push(&value(text)));
        assert_eq!(
            (a.at(Position(1)), a.at(Position(4))),
            (b.at(Position(1)), None)
        );
        assert_ne!(
            a.at(Position(3)),
            b.at(Position(3)),
            "what came before counts"
        );
        let (through, digests) = b.shown();
        assert_eq!(a.first_difference(through, &digests), Some(Position(2)));
        let (through, digests) = a.shown();
        assert_eq!(a.first_difference(through, &digests), None);
        let late = History::begin(Position(3), a.last());
        assert_eq!(late.first_difference(through, &digests), None);
    }

    #[test]
    fn only_the_last_positions_are_kept() {
        let mut history = History::begin(Position::ZERO, 0);
        (0..KEPT_MAX).for_each(|_| history.push(&Action::Nop));
        assert_eq!(history.at(Position::ZERO), None);
        assert_eq!(history.at(Position(KEPT_MAX as u64)), Some(history.last()));
        assert!(history.at(Position(1)).is_some());
    }

    #[test]
    fn masters_of_all_releases_compute_the_same_digest() {
        let info = |id: u32| MasterInfo {
            id: MasterId(id),
            address: alloc::format!("10.0.0.{id}:5050"),
        };
        let life = Life {
            fenced: Stamp {
                ballot: Ballot {
                    round: 4,
                    proposer: MasterId(2),
                },
                count: 1,
            },
            incarnation: Incarnation(99),
        };
        let mut lives = Lives::default();
        lives.record(MasterId(3), life);
        let first = Membership::new(0, [info(1), info(2)].into()).unwrap();
        let grown = first.founded(77).with(info(3), lives.clone()).unwrap();
        let last = grown.without(MasterId(1), lives).unwrap();
        let mut history = History::begin(Position::ZERO, 0);
        history.push(&Action::Nop);
        history.push(&value("x"));
        history.push(&Action::Membership(Arc::new(last)));
        // If this number changes, masters of the previous release stop, because their digests
        // differ from those of the new release. Leave new fields out of the digest while they have
        // their defaults.
        assert_eq!(history.last(), 205_706_352_835_236_222);
    }

    #[test]
    fn histories_from_version_1_agree_wherever_their_snapshots_are() {
        let master = MasterInfo {
            id: MasterId(1),
            address: "a:1".into(),
        };
        let old = Membership::new(0, alloc::vec![master]).unwrap();
        let log = [
            Action::Nop,
            Action::Membership(Arc::new(old.clone())),
            value("a"),
            Action::Nop,
            value("b"),
            Action::Membership(Arc::new(old.founded(7))),
            value("c"),
        ];
        let mut whole = History::begin(Position::ZERO, 0);
        log.iter().for_each(|action| whole.push(action));
        assert!(whole.has_left_version_1);
        for through in 2..=5 {
            let mut rest = History::begin(Position(through as u64), DIGEST_OF_VERSION_1);
            log[through..].iter().for_each(|action| rest.push(action));
            assert_eq!(rest.last(), whole.last(), "snapshot at {through}");
        }
        let founded = whole.at(Position(6)).unwrap();
        assert_ne!(extend(founded, &value("d")), whole.last());
    }
}
