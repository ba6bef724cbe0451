//! The entries of the log that are in memory: a ring of consecutive positions. The cost of an entry
//! depends neither on how long the log is nor on where it starts (MESOS-993, MESOS-1014).

use super::action::Action;
use super::{Ballot, Position};
use alloc::collections::VecDeque;
use serde::{Deserialize, Serialize};

/// What a replica stores for one position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The highest ballot at which this replica accepted a value here. [`Ballot::NONE`] if it
    /// received the value as a learned one, or accepted it as an earlier incarnation.
    pub ballot: Ballot,
    /// The value that is stored at this position of the log.
    pub action: Action,
}

/// The entries of the log, by position, starting at `begin`. In `ring`, `None` stands for a
/// position without an entry. The last element is never `None`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entries {
    begin: Position,
    ring: VecDeque<Option<Entry>>,
}

impl Entries {
    /// An empty log that starts at `begin`.
    #[must_use]
    pub fn new(begin: Position) -> Entries {
        assert!(begin > Position::ZERO, "positions start at 1");
        Entries {
            begin,
            ring: VecDeque::new(),
        }
    }

    /// The first position that is not truncated.
    #[must_use]
    pub fn begin(&self) -> Position {
        self.begin
    }

    /// The last position with an entry, or the one before `begin` if there are no entries.
    #[must_use]
    pub fn end(&self) -> Position {
        Position(self.begin.0 - 1 + self.ring.len() as u64)
    }

    /// The number of log positions that this list spans, including those without an entry.
    #[must_use]
    #[allow(clippy::len_without_is_empty)]
    pub fn len(&self) -> usize {
        self.ring.len()
    }

    /// The entry at `position`.
    #[must_use]
    pub fn at(&self, position: Position) -> Option<&Entry> {
        let offset = position.0.checked_sub(self.begin.0)?;
        self.ring.get(usize::try_from(offset).ok()?)?.as_ref()
    }

    /// Stores an entry at `position`, which must not be truncated. The caller limits how far beyond
    /// the end that may be.
    pub fn put(&mut self, position: Position, entry: Entry) {
        assert!(position >= self.begin, "a truncated position is final");
        let offset = position.beyond(self.begin) as usize;
        if offset == self.ring.len() {
            self.ring.push_back(Some(entry));
            return;
        }
        if offset > self.ring.len() {
            self.ring.resize(offset + 1, None);
        }
        self.ring[offset] = Some(entry);
    }

    /// Moves the start of the log back to `begin`, so that truncated entries that are needed again
    /// can be stored. The caller limits how far back that may be.
    pub fn reopen(&mut self, begin: Position) {
        assert!(begin > Position::ZERO, "positions start at 1");
        while self.begin > begin {
            // Add no `None` to an empty ring, because the ring's last element must never be `None`.
            if !self.ring.is_empty() {
                self.ring.push_front(None);
            }
            self.begin = self.begin.previous();
        }
    }

    /// The last position up to `through` that has no entry. Truncated positions are not considered.
    pub fn last_hole(&self, through: Position) -> Option<Position> {
        let count = through
            .next()
            .beyond(self.begin)
            .min(self.ring.len() as u64);
        let mut held = self.ring.range(..count as usize);
        let offset = held.rposition(Option::is_none)?;
        Some(self.begin.after(offset as u64))
    }

    /// Removes everything before `begin`.
    pub fn truncate_before(&mut self, begin: Position) {
        assert!(begin >= self.begin, "truncation never goes back");
        let count = begin.beyond(self.begin);
        if count >= self.ring.len() as u64 {
            self.ring.clear();
        } else {
            self.ring.drain(..count as usize);
        }
        self.begin = begin;
        self.trim();
    }

    /// Removes everything after `end`.
    pub fn truncate_after(&mut self, end: Position) {
        let keep = end.next().beyond(self.begin) as usize;
        self.ring.truncate(keep);
        self.trim();
    }

    /// Removes the ballots of all entries, because they are votes of an earlier incarnation.
    pub fn forget_ballots(&mut self) {
        for entry in self.ring.iter_mut().flatten() {
            entry.ballot = Ballot::NONE;
        }
    }

    /// All positions from `first` on that have an entry, in order.
    pub fn from(&self, first: Position) -> impl Iterator<Item = (Position, &Entry)> + '_ {
        let skip = first.beyond(self.begin).min(self.ring.len() as u64) as usize;
        self.ring
            .range(skip..)
            .enumerate()
            .filter_map(move |(i, slot)| {
                let position = self.begin.after((skip + i) as u64);
                slot.as_ref().map(|entry| (position, entry))
            })
    }

    /// All positions in order, including those without an entry.
    pub fn slots(&self) -> impl Iterator<Item = Option<&Entry>> + '_ {
        self.ring.iter().map(Option::as_ref)
    }

    fn trim(&mut self) {
        while matches!(self.ring.back(), Some(None)) {
            self.ring.pop_back();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;

    fn entry(round: u64) -> Entry {
        Entry {
            ballot: Ballot {
                round,
                ..Ballot::NONE
            },
            action: Action::Nop,
        }
    }

    #[test]
    fn a_log_that_starts_at_a_billion_costs_what_it_holds() {
        let mut entries = Entries::new(Position(1_000_000_000));
        entries.put(Position(1_000_000_002), entry(1));
        assert_eq!(entries.len(), 3);
        assert_eq!(entries.end(), Position(1_000_000_002));
        assert_eq!(entries.at(Position(1_000_000_001)), None);
        assert_eq!(entries.at(Position(1)), None);
        let all: Vec<_> = entries.from(Position(5)).map(|(p, _)| p.0).collect();
        assert_eq!(all, vec![1_000_000_002]);
    }

    #[test]
    fn both_ends_can_be_cut_and_the_last_is_never_a_hole() {
        let mut entries = Entries::new(Position(1));
        for position in [1, 2, 5, 9] {
            entries.put(Position(position), entry(position));
        }
        entries.truncate_after(Position(8));
        assert_eq!(entries.end(), Position(5));
        entries.truncate_before(Position(3));
        assert_eq!((entries.begin(), entries.len()), (Position(3), 3));
        entries.truncate_before(Position(40));
        assert_eq!((entries.end(), entries.len()), (Position(39), 0));
        entries.truncate_after(Position(7));
        assert_eq!(entries.end(), Position(39));
    }
}
