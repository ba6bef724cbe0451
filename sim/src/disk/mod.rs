//! Simulated disks: durable records, writes that are not durable yet, and disk faults.

mod bytes;
mod lane;
mod loss;
mod storage;

pub use lane::Lane;
pub use storage::{Record, Storage};

use crate::net::Latency;
use crate::units::{Chance, Span};
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::{agent, scheduler};
use tepui_core_master::log;

/// The normal behaviour of disks, without injected faults.
#[derive(Clone, Copy, Debug)]
pub struct DiskConfig {
    /// How long it takes to write and sync data.
    pub latency: Latency,
    /// The probability that a sync takes much longer than usual.
    pub stall: Chance,
    /// The maximum extra time that a stalled sync takes.
    pub stall_for: Duration,
}

impl Default for DiskConfig {
    fn default() -> Self {
        DiskConfig {
            latency: Latency::Lognormal {
                median: Span(Duration::from_micros(150)),
                spread_percent: 60,
            },
            stall: Chance::NEVER,
            stall_for: Duration::from_millis(500),
        }
    }
}

/// The faults that were injected into one node's disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFaults {
    /// Whether the disk is full. If so, the next write halts the process.
    pub full: bool,
    /// The next sync fails. The kernel then treats the pages as clean, so a second sync would
    /// succeed without writing them.
    pub fail_sync: bool,
    /// How much longer every sync takes.
    pub slow: Duration,
}

/// The disk of a node. Its records depend on the role of the node.
#[derive(Debug)]
pub enum Disk {
    /// A master's journal and snapshot.
    Master(Box<Storage<log::Write>>),
    /// An agent's journal.
    Agent(Box<Storage<agent::Write>>),
    /// A framework's journal.
    Framework(Box<Storage<scheduler::Write>>),
    /// Executors have no disk.
    None,
}

impl Disk {
    /// The number of the lane (a separately synced sequence of writes) that holds a master's
    /// snapshot. All journals are in lane 0.
    pub const SNAPSHOT_LANE: u8 = 1;

    /// The disk's injected faults; `None` if there is no disk.
    pub fn faults_mut(&mut self) -> Option<&mut DiskFaults> {
        match self {
            Disk::Master(storage) => Some(&mut storage.faults),
            Disk::Agent(storage) => Some(&mut storage.faults),
            Disk::Framework(storage) => Some(&mut storage.faults),
            Disk::None => None,
        }
    }

    /// Starts a sync of the writes in one lane of the disk.
    pub fn start_sync(&mut self, lane: u8) {
        match self {
            Disk::Master(storage) => storage.start_sync(lane),
            Disk::Agent(storage) => storage.start_sync(lane),
            Disk::Framework(storage) => storage.start_sync(lane),
            Disk::None => 0,
        };
    }

    /// Called when the process has died. Writes that were not durable yet may be lost. For a
    /// master, `see` is called with each of the pending writes that survive.
    pub fn crash(&mut self, rng: &mut Rng, see: impl FnMut(&log::Write)) {
        match self {
            Disk::Master(storage) => storage.crash(rng, see),
            Disk::Agent(storage) => storage.crash(rng, |_| {}),
            Disk::Framework(storage) => storage.crash(rng, |_| {}),
            Disk::None => {}
        }
    }

    /// Checks that the journal can be encoded and read back. To save time, this is done only in
    /// some restarts.
    pub fn check_bytes(&self, rng: &mut Rng) {
        match self {
            Disk::Master(storage) => storage.check_bytes(rng),
            Disk::Agent(storage) => storage.check_bytes(rng),
            Disk::Framework(storage) => storage.check_bytes(rng),
            Disk::None => {}
        }
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&mut self) {
        match self {
            Disk::Master(storage) => storage.wipe(),
            Disk::Agent(storage) => storage.wipe(),
            Disk::Framework(storage) => storage.wipe(),
            Disk::None => {}
        }
    }

    /// Loses or damages a master's durable data. Returns `false` if there was nothing to lose.
    pub fn lose(&mut self, loss: Loss, rng: &mut Rng) -> bool {
        let Disk::Master(storage) = self else {
            return false;
        };
        match loss {
            Loss::Rot => storage.rot(rng),
            Loss::Cut { marked } => return storage.cut(marked, rng),
            Loss::OldCopy { marked } => return storage.restore(marked),
        }
        true
    }

    /// Saves a copy of the disk, for a later [`Loss::OldCopy`].
    pub fn save(&mut self) {
        if let Disk::Master(storage) = self {
            storage.save();
        }
    }
}

/// How a master loses durable data while its process is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// One byte of the master's durable data is corrupted.
    Rot,
    /// The end of the journal is cut off.
    Cut {
        /// Whether the journal's mark survives the loss. The mark is stored separately from the
        /// disk, and records how many of the journal's records were durable.
        marked: bool,
    },
    /// An older copy replaces the whole disk.
    OldCopy {
        /// Whether the mark of the journal survives. It is stored outside of the disk, and shows
        /// how many records were durable.
        marked: bool,
    },
}
