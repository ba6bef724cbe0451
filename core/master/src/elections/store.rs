//! Handles the requests with which the leading instance of a replicated scheduler reads and writes
//! the entries that the masters store for it.

use crate::registry::SchedulerRecord;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;
use serde::{Deserialize, Serialize};
use tepui_core::message::replicated::{
    PART_BYTES_MAX, PARTS_IN_FLIGHT_MAX, Part, ToInstance, cost,
};

/// The size of one response when a scheduler fetches its stored entries. Entries are added until
/// the response reaches this size, so the last entry may exceed it.
const CHUNK_BYTES: u64 = 1 << 20;

/// A scheduler's leading replica sends nothing while it restores its state. So its timeout is
/// extended in proportion to the size of the state: by one interval per this many bytes.
const RESTORED_BYTES_PER_INTERVAL: u64 = 2 << 20;

/// The state that the master tracks for the connection of a replicated scheduler's leading
/// instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Access {
    term: u64,
    /// The number of the last part that is stored or was received on this connection.
    received: u64,
    intervals_to_restore: u32,
}

impl Access {
    pub(super) const fn new(record: &SchedulerRecord) -> Access {
        Access {
            term: record.term().number,
            received: record.stored(),
            intervals_to_restore: 0,
        }
    }

    pub(super) const fn term(&self) -> u64 {
        self.term
    }

    /// For how many additional intervals the elected scheduler instance may be unresponsive without
    /// being dismissed, so that it has time to restore its state. Zero once the state is restored.
    pub(super) const fn intervals_to_restore(&self) -> u32 {
        self.intervals_to_restore
    }

    pub(super) const fn on_restored(&mut self) {
        self.intervals_to_restore = 0;
    }

    /// The entries that follow the key `after`. They cannot change between two fetches, because the
    /// only instance that may write is the one that fetches.
    pub(super) fn fetch(&mut self, record: &SchedulerRecord, after: Option<&str>) -> ToInstance {
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut rest = record.entries().range::<str, _>((after, Bound::Unbounded));
        let mut entries = Vec::new();
        let mut bytes = 0;
        while bytes < CHUNK_BYTES
            && let Some((key, value)) = rest.next()
        {
            bytes += cost(key, &value.0);
            entries.push((key.clone(), value.clone()));
        }
        let is_last = rest.next().is_none();
        if is_last {
            self.intervals_to_restore = (record.bytes() / RESTORED_BYTES_PER_INTERVAL) as u32;
        }
        ToInstance::Entries { entries, is_last }
    }

    /// Checks a part before it is passed to the registrar, so that one connection cannot fill the
    /// registrar's queue.
    pub(super) fn admit(&mut self, record: &SchedulerRecord, part: &Part) -> Result<(), String> {
        let Part { term, number, .. } = *part;
        if (term, number) != (self.term, self.received + 1) {
            let expected = format!("part {} of term {}", self.received + 1, self.term);
            return Err(format!(
                "it sent part {number} of term {term}, not {expected}"
            ));
        }
        if part.bytes.len() > PART_BYTES_MAX {
            return Err(format!("it sent a part of {} bytes", part.bytes.len()));
        }
        if part.bytes.len() < PART_BYTES_MAX && !part.is_last {
            return Err(String::from("it sent a short part within a transaction"));
        }
        if number > record.stored() + PARTS_IN_FLIGHT_MAX as u64 {
            return Err(format!("it has over {PARTS_IN_FLIGHT_MAX} parts in flight"));
        }
        self.received = number;
        Ok(())
    }
}
