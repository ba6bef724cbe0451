//! The contents of one node's disk.

use super::{DiskFaults, Lane, bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tepui_core::durable::WriteSequence;
use tepui_core::rng::Rng;
use tepui_core::{agent, scheduler};
use tepui_core_master::log;

/// A record in the journal of a master, an agent or a framework.
pub trait Record: Clone + Debug + PartialEq + Serialize + DeserializeOwned {
    /// Whether this record supersedes all earlier records in its lane, so that they may be deleted.
    fn replaces_all_before(&self) -> bool;
}

impl Record for log::Write {
    fn replaces_all_before(&self) -> bool {
        matches!(self, log::Write::Checkpoint(_) | log::Write::Snapshot(_))
    }
}

impl Record for agent::Write {
    fn replaces_all_before(&self) -> bool {
        matches!(self, agent::Write::Snapshot(_))
    }
}

impl Record for scheduler::Write {
    fn replaces_all_before(&self) -> bool {
        self.supersedes_all_before()
    }
}

/// The number of files on each disk to which a node can write independently.
const LANES: usize = 2;

/// One in `BYTES_ONE_IN` restarts checks that the node's journal can be encoded and read back.
/// `BYTES_RECORDS_MAX` limits the number of records for this check.
const BYTES_ONE_IN: u64 = 16;
const BYTES_RECORDS_MAX: usize = 4_096;

/// If a crash loses a write, then with a probability of one in this number, the simulator also
/// checks that a restart would ignore a partly written (torn) copy of that write.
const TORN_ONE_IN: u64 = 4;

/// One disk: the durable records, and the writes that are not durable yet.
#[derive(Debug)]
pub struct Storage<W> {
    lanes: [Lane<W>; LANES],
    durable: [Vec<W>; LANES],
    /// The places where unreadable records are missing from the journal. Each entry is the index of
    /// the first record after a gap.
    gaps: Vec<usize>,
    damage: Option<log::Damage>,
    /// How many journal records have become durable, not counting records that were lost later.
    reached: u64,
    /// The value of `reached` when the mark of the journal was last updated. The mark is stored
    /// outside of the disk. A restart compares it with the journal, to detect lost records.
    marked: u64,
    /// A saved copy of the disk's durable data, which `restore` puts back on the disk.
    copy: Option<Copy<W>>,
    /// The faults that were injected into this disk.
    pub faults: DiskFaults,
}

/// A copy of the durable data of a disk.
#[derive(Debug)]
struct Copy<W> {
    durable: [Vec<W>; LANES],
    gaps: Vec<usize>,
    damage: Option<log::Damage>,
    reached: u64,
}

impl<W> Default for Storage<W> {
    fn default() -> Self {
        Storage {
            lanes: [Lane::default(), Lane::default()],
            durable: [Vec::new(), Vec::new()],
            gaps: Vec::new(),
            damage: None,
            reached: 0,
            marked: 0,
            copy: None,
            faults: DiskFaults::default(),
        }
    }
}

impl<W: Record> Storage<W> {
    /// Queues a write. Returns `true` if the caller must start a sync.
    pub fn push(&mut self, lane: u8, sequence: WriteSequence, write: W) -> bool {
        self.lanes[lane as usize].push(sequence, write)
    }

    /// Adds a record that was durable before the run began.
    pub(crate) fn load(&mut self, lane: u8, write: W) {
        self.keep(lane as usize, write);
        self.marked = self.reached;
    }

    /// Starts a sync of a lane. Returns how many writes it makes durable.
    pub fn start_sync(&mut self, lane: u8) -> usize {
        self.lanes[lane as usize].start()
    }

    /// Completes a sync. Calls `see` with each write that is now durable. Returns the number of the
    /// last one, and whether more writes are queued.
    pub fn finish_sync(&mut self, lane: u8, mut see: impl FnMut(&W)) -> (WriteSequence, bool) {
        let mut pending = std::mem::take(&mut self.lanes[lane as usize]);
        let up_to = pending.finish(|write| {
            see(&write);
            self.keep(lane as usize, write);
        });
        self.lanes[lane as usize] = pending;
        if lane == 0 {
            // Only the journal has a mark. A durable snapshot does not show which records of the
            // journal are durable.
            self.marked = self.reached;
        }
        (up_to, self.lanes[lane as usize].waits())
    }

    /// The writes of a lane that are not durable yet.
    pub fn under_way(&self, lane: u8) -> impl Iterator<Item = &W> {
        self.lanes[lane as usize].under_way()
    }

    /// Simulates a crash. A random number of the pending writes survive, always the oldest ones.
    /// The distribution makes all three cases common: none, some or all of the writes survive.
    pub fn crash(&mut self, rng: &mut Rng, mut see: impl FnMut(&W)) {
        for lane in 0..LANES {
            let unsynced = self.lanes[lane].unsynced();
            let survivors = match rng.below(4) {
                0 => 0,
                1 => unsynced,
                _ => rng.below(unsynced as u64 + 1) as usize,
            };
            let mut writes = Vec::new();
            let lost = self.lanes[lane].crash(survivors, |write| writes.push(write));
            for write in writes {
                see(&write);
                self.keep(lane, write);
            }
            let gaps: &[usize] = if lane == 0 { &self.gaps } else { &[] };
            if let Some(lost) = lost
                && self.durable[lane].len() < BYTES_RECORDS_MAX
                && rng.chance(1, TORN_ONE_IN)
            {
                bytes::check_torn(&self.durable[lane], gaps, &lost, rng);
            }
        }
    }

    fn keep(&mut self, lane: usize, write: W) {
        if write.replaces_all_before() {
            self.durable[lane].clear();
            if lane == 0 {
                self.gaps.clear();
                self.damage = None;
            }
        }
        if lane == 0 {
            self.reached += 1;
        }
        self.durable[lane].push(write);
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&mut self) {
        *self = Storage::default();
    }

    /// A new disk with the durable records of this one.
    #[must_use]
    pub fn cloned(&self) -> Self {
        Storage {
            durable: self.durable.clone(),
            reached: self.reached,
            marked: self.reached,
            ..Storage::default()
        }
    }

    /// Changes a random byte of the journal, which makes a record unreadable.
    pub fn rot(&mut self, rng: &mut Rng) {
        if let Some(read) = bytes::rot(&self.durable[0], &self.gaps, rng) {
            self.durable[0] = read.writes;
            self.gaps = read.gaps;
            self.damage = self.damage.take().or(read.damage);
        }
    }

    /// Makes the record at `index` unreadable. It must not be the last one.
    pub(super) fn lose(&mut self, index: usize) {
        self.durable[0].remove(index);
        self.gaps = vec![index];
    }

    /// Truncates the journal at a random record, as a simulated disk fault. The journal's mark
    /// stores how far the journal was durable. If `marked` is set, the mark survives, so that a
    /// restart can detect the loss. Returns `false` and changes nothing if the mark covers no
    /// record.
    pub fn cut(&mut self, marked: bool, rng: &mut Rng) -> bool {
        let all = self.durable[0].len();
        // The journal's mark records how far writes were reported as durable. Losing only the
        // records after the mark is not a fault, so the cut must remove an earlier record too.
        let unmarked = self.reached.saturating_sub(self.marked) as usize;
        let relied_on = all.saturating_sub(unmarked);
        if relied_on == 0 {
            return false;
        }
        let kept = rng.below(relied_on as u64) as usize;
        self.durable[0].truncate(kept);
        self.gaps.retain(|gap| *gap < kept);
        self.reached -= (all - kept) as u64;
        self.marked *= u64::from(marked);
        true
    }

    /// Saves a copy of the durable data.
    pub fn save(&mut self) {
        self.copy = Some(Copy {
            durable: self.durable.clone(),
            gaps: self.gaps.clone(),
            damage: self.damage.clone(),
            reached: self.reached,
        });
    }

    /// Replaces the durable data with the saved copy. Returns `false` if that would lose no record
    /// that the journal's mark covers. If `marked` is set, the mark survives, so that a restart can
    /// detect the loss.
    pub fn restore(&mut self, marked: bool) -> bool {
        // Records that the mark does not cover were never reported as durable, so losing only them
        // is not a fault.
        let Some(copy) = self.copy.take_if(|copy| copy.reached < self.marked) else {
            return false;
        };
        self.durable = copy.durable;
        self.gaps = copy.gaps;
        self.damage = copy.damage;
        self.reached = copy.reached;
        self.marked *= u64::from(marked);
        true
    }

    /// Checks that the journal can be encoded and read back. To save time, this is done only in
    /// some restarts.
    pub fn check_bytes(&self, rng: &mut Rng) {
        let writes = &self.durable[0];
        if self.damage.is_none() && writes.len() < BYTES_RECORDS_MAX && rng.chance(1, BYTES_ONE_IN)
        {
            bytes::check_round_trip(writes, &self.gaps);
        }
    }

    /// Called at a restart. A restarted process treats all records on the disk as durable, so the
    /// mark is updated to cover them, unless the end of the journal is damaged or lost.
    pub fn open(&mut self) {
        if self.damage().is_none() {
            self.marked = self.reached;
        }
    }

    /// The damage that a restarted process detects at the end of the journal.
    #[must_use]
    pub fn damage(&self) -> Option<log::Damage> {
        let short = self.marked > self.reached;
        let older = short.then(|| log::Damage {
            at_bytes: 0,
            why: format!("{} records, {} were durable", self.reached, self.marked),
        });
        self.damage.clone().or(older)
    }

    /// The places where unreadable records are missing from the journal. Each entry is the index of
    /// the first record after a gap.
    #[must_use]
    pub fn gaps(&self) -> &[usize] {
        &self.gaps
    }

    /// The durable records of a lane.
    #[must_use]
    pub fn durable(&self, lane: u8) -> &[W] {
        &self.durable[lane as usize]
    }
}
