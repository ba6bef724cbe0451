//! Items that wait until a write is durable. The core itself holds back each reply that confirms a
//! write until that write is on disk, so drivers do not have to order replies after writes.

use alloc::collections::VecDeque;
use serde::{Deserialize, Serialize};

/// The sequence number of a write. It starts at 1 when the process starts, and has no gaps. Each
/// file to which a state machine writes (a lane) is numbered separately.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct WriteSequence(pub u64);

impl WriteSequence {
    /// The number after this one.
    #[must_use]
    pub const fn next(self) -> WriteSequence {
        WriteSequence(self.0 + 1)
    }
}

/// Items, such as effects, that must not be used before a certain write is durable. They are in the
/// order of these writes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Parked<T> {
    issued: WriteSequence,
    durable: WriteSequence,
    waiting: VecDeque<(WriteSequence, T)>,
}

impl<T> Default for Parked<T> {
    fn default() -> Self {
        Parked {
            issued: WriteSequence::default(),
            durable: WriteSequence::default(),
            waiting: VecDeque::new(),
        }
    }
}

impl<T> Parked<T> {
    /// Returns the sequence number for a new write.
    pub fn issue(&mut self) -> WriteSequence {
        self.issued = self.issued.next();
        self.issued
    }

    /// The newest write's number.
    #[must_use]
    pub fn issued(&self) -> WriteSequence {
        self.issued
    }

    /// The sequence number of the last durable write. All earlier writes are on disk too.
    #[must_use]
    pub fn durable(&self) -> WriteSequence {
        self.durable
    }

    /// Keeps `item` until every write issued so far is durable. Returns it at once if no write is
    /// in progress.
    pub fn park(&mut self, item: T) -> Option<T> {
        if self.durable == self.issued && self.waiting.is_empty() {
            return Some(item);
        }
        self.waiting.push_back((self.issued, item));
        None
    }

    /// Records the driver's report that all writes up to `up_to` are durable. An old or repeated
    /// report has no effect. Panics if the write was never issued, which is a bug in the driver.
    pub fn persisted(&mut self, up_to: WriteSequence) {
        assert!(
            up_to <= self.issued,
            "a write was acknowledged that was never issued"
        );
        self.durable = self.durable.max(up_to);
    }

    /// Removes and returns the next item whose write is durable.
    pub fn pop(&mut self) -> Option<T> {
        let (sequence, _) = self.waiting.front()?;
        if *sequence > self.durable {
            return None;
        }
        self.waiting.pop_front().map(|(_, item)| item)
    }

    /// Drops all waiting items.
    pub fn clear(&mut self) {
        self.waiting.clear();
    }

    /// Whether the write of the next waiting item is durable.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        let front = self.waiting.front();
        front.is_some_and(|(sequence, _)| *sequence <= self.durable)
    }

    /// How many items wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether no items are parked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_leaves_before_its_write_is_durable() {
        let mut parked = Parked::default();
        assert_eq!(parked.park("free"), Some("free"));
        let first = parked.issue();
        assert_eq!(parked.park("a"), None);
        let second = parked.issue();
        assert_eq!(parked.park("b"), None);
        assert_eq!(parked.pop(), None);
        parked.persisted(first);
        assert_eq!((parked.pop(), parked.pop()), (Some("a"), None));
        parked.persisted(second);
        parked.persisted(first);
        assert_eq!((parked.pop(), parked.pop()), (Some("b"), None));
    }
}
