//! One lane of a node's disk: a file to which the node writes independently of its other files.
//! Writes are ordered, and one sync runs at a time. Writes that arrive during a sync are covered by
//! the next one (group commit).

use std::collections::VecDeque;
use tepui_core::durable::WriteSequence;

/// Writes that are not durable yet.
#[derive(Debug)]
pub struct Lane<W> {
    writes: VecDeque<(WriteSequence, W)>,
    /// How many writes at the front of the queue the running sync covers; 0 if no sync is running.
    syncing: usize,
}

impl<W> Default for Lane<W> {
    fn default() -> Self {
        Lane {
            writes: VecDeque::new(),
            syncing: 0,
        }
    }
}

impl<W> Lane<W> {
    /// Queues a write. Returns `true` if the caller must start a sync, because none is running.
    pub fn push(&mut self, sequence: WriteSequence, write: W) -> bool {
        if let Some((last, _)) = self.writes.back() {
            assert_eq!(last.next(), sequence, "writes of a lane have no gaps");
        }
        self.writes.push_back((sequence, write));
        self.syncing == 0
    }

    /// Starts a sync of all queued writes. Returns how many there are.
    pub fn start(&mut self) -> usize {
        assert_eq!(self.syncing, 0, "one sync at a time");
        self.syncing = self.writes.len();
        self.syncing
    }

    /// Completes the running sync: passes its writes to `keep`, in order, and returns the number of
    /// the last durable write. The caller must then start the next sync if [`Self::waits`] returns
    /// `true`.
    pub fn finish(&mut self, mut keep: impl FnMut(W)) -> WriteSequence {
        assert!(self.syncing > 0, "a sync that ends was started");
        let mut up_to = WriteSequence::default();
        for (sequence, write) in self.writes.drain(..self.syncing) {
            up_to = sequence;
            keep(write);
        }
        self.syncing = 0;
        up_to
    }

    /// Whether writes are queued for the next sync.
    #[must_use]
    pub fn waits(&self) -> bool {
        !self.writes.is_empty()
    }

    /// How many writes a crash could lose now.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.writes.len()
    }

    /// The writes that are not durable, in order.
    pub fn under_way(&self) -> impl Iterator<Item = &W> {
        self.writes.iter().map(|(_, write)| write)
    }

    /// Called when the process or the host has died. The first `survivors` writes had reached the
    /// disk and are passed to `keep`. The others are lost, and the first lost write is returned.
    pub fn crash(&mut self, survivors: usize, mut keep: impl FnMut(W)) -> Option<W> {
        let mut writes = self.writes.drain(..).map(|(_, write)| write);
        for write in writes.by_ref().take(survivors) {
            keep(write);
        }
        let lost = writes.next();
        drop(writes);
        self.syncing = 0;
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_waits_during_a_sync_goes_into_the_next() {
        let mut lane = Lane::default();
        assert!(lane.push(WriteSequence(1), 'a'));
        assert_eq!(lane.start(), 1);
        assert!(!lane.push(WriteSequence(2), 'b'));
        assert!(!lane.push(WriteSequence(3), 'c'));
        let mut disk = String::new();
        assert_eq!(lane.finish(|w| disk.push(w)), WriteSequence(1));
        assert!(lane.waits());
        assert_eq!(lane.start(), 2);
        assert_eq!(lane.finish(|w| disk.push(w)), WriteSequence(3));
        assert_eq!(disk, "abc");
        assert!(!lane.waits());
    }

    #[test]
    fn a_crash_keeps_a_prefix() {
        let mut lane = Lane::default();
        for (i, write) in (1..).zip(['a', 'b', 'c']) {
            lane.push(WriteSequence(i), write);
        }
        lane.start();
        let mut disk = String::new();
        assert_eq!(lane.crash(2, |w| disk.push(w)), Some('c'));
        assert_eq!(disk, "ab");
        assert_eq!(lane.unsynced(), 0);
        assert!(
            lane.push(WriteSequence(1), 'd'),
            "a new run counts from one"
        );
    }
}
