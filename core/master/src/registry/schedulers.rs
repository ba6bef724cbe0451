//! The registry's records of [replicated schedulers](tepui_core::scheduler::replicated): which
//! instance leads, and the entries that it has stored.
//!
//! A transaction may be larger than a batch, so it arrives in parts. These are staged until the
//! last one has arrived. An election discards the staged parts of the previous term.
//!
//! # Limits
//! One budget, [`TOTAL_BYTES_MAX`], covers the entries and the staged parts of all records, except
//! for the first 16 MiB that each has staged. A transaction of that size that does
//! not add to the entries is therefore always accepted, so a full store can be emptied.

use super::frameworks::FrameworkRecords;
use crate::opaque::Reader;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::FrameworkId;
use tepui_core::message::replicated::{
    ENTRY_BYTES, KEY_BYTES_MAX, Part, STATE_BYTES_MAX, TOTAL_BYTES_MAX, TRANSACTION_BYTES_MAX,
    Transaction, VALUE_BYTES_MAX, Value, WRITES_MAX, cost,
};
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::time::Wall;
use tepui_core::wire;
use thiserror::Error;

pub use tepui_core::settings::SCHEDULERS_MAX;

/// How many staged bytes of each scheduler do not count against [`TOTAL_BYTES_MAX`].
const STAGED_FREE_BYTES: u64 = 16 << 20;

// All schedulers together may use at most 1 GiB. The rest of a snapshot's 4 GiB is left for agents
// and frameworks.
const _: () = assert!(TOTAL_BYTES_MAX + SCHEDULERS_MAX as u64 * STAGED_FREE_BYTES <= 1 << 30);

/// A period during which one instance of a replicated scheduler is that scheduler's leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    /// The term's sequence number, starting at 1.
    pub number: u64,
    /// The random number that identifies the leader's process.
    pub instance: u64,
    /// The address that the leader advertises.
    pub address: String,
    /// The id of the framework that the leading instance subscribes as. It changes only after that
    /// framework was removed.
    pub framework_id: FrameworkId,
}

/// A change of one scheduler's record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchedulerChange {
    /// Records the election of a leading instance, which begins the scheduler's next term.
    Elect(Term),
    /// Stores a part of a transaction.
    Write(Part),
    /// Deletes the scheduler's record with all its entries, but only if the given number is that of
    /// the scheduler's latest term.
    Remove(u64),
}

/// Why a [`SchedulerChange`] was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum SchedulerReject {
    /// The change was sent in a leadership term other than the scheduler's stored term.
    #[error("term {term} does not fit the current term {current}")]
    Term {
        /// The leadership term in which the rejected change was sent.
        term: u64,
        /// The scheduler's current term, as stored in the registry.
        current: u64,
    },
    /// An earlier part is missing.
    #[error("part {number} does not follow part {stored}")]
    Gap {
        /// The number of the transaction part that was rejected.
        number: u64,
        /// The number of the last stored part.
        stored: u64,
    },
    /// The scheduler's stored state would exceed [`STATE_BYTES_MAX`], or the state of all
    /// schedulers together would exceed [`TOTAL_BYTES_MAX`].
    #[error("the scheduler needs {bytes} bytes, but only {room} are available: delete something")]
    Full {
        /// The size in bytes that the scheduler's record would have after the change.
        bytes: u64,
        /// The maximum size in bytes that the record may currently have.
        room: u64,
    },
    /// The transaction is invalid.
    #[error("the transaction is invalid: {0}")]
    Invalid(String),
    /// There are [`SCHEDULERS_MAX`] other schedulers.
    #[error(
        "the cluster has {SCHEDULERS_MAX} replicated schedulers: use one of their names, or remove \
         one with `tepui forget-scheduler`"
    )]
    TooMany,
    /// The election would replace a framework that has not ended, and orphan its tasks.
    #[error("the scheduler still has framework {0}")]
    HasFramework(FrameworkId),
}

/// The registry's record of one replicated scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchedulerRecord {
    term: Term,
    /// The number of the last transaction part that the scheduler's leader has stored in the
    /// current term.
    stored: u64,
    /// The parts of the transaction that is not complete yet.
    staged: Vec<Value>,
    entries: BTreeMap<String, Value>,
    /// The size of `entries` in bytes, including a fixed overhead for each entry.
    bytes: u64,
    /// The size of `staged`, in bytes.
    #[serde(default)]
    staged_bytes: u64,
}

/// The beginning of an encoded [`Transaction`]: the number of its writes, because a list is encoded
/// with its length first.
#[derive(Deserialize)]
struct TransactionHead {
    writes: u64,
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Transaction, String> {
    let head: TransactionHead = wire::decode(bytes).map_err(|why| why.to_string())?;
    if head.writes > WRITES_MAX {
        let writes = head.writes;
        return Err(format!(
            "it has {writes} writes, and the limit is {WRITES_MAX}"
        ));
    }
    wire::decode_exact(bytes).map_err(|why| why.to_string())
}

fn size(key: &str, value: Option<&Value>) -> u64 {
    value.map_or(0, |value| cost(key, &value.0))
}

impl SchedulerRecord {
    /// The latest term of this scheduler. A term is the period during which one of its instances is
    /// the leader.
    #[must_use]
    pub const fn term(&self) -> &Term {
        &self.term
    }

    /// The sequence number of the last transaction part that was stored in the scheduler's latest
    /// term.
    #[must_use]
    pub const fn stored(&self) -> u64 {
        self.stored
    }

    /// The entries of all complete transactions.
    #[must_use]
    pub const fn entries(&self) -> &BTreeMap<String, Value> {
        &self.entries
    }

    /// The [cost] of all entries.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many bytes of this record count against [`TOTAL_BYTES_MAX`].
    const fn charged(&self) -> u64 {
        self.bytes + self.staged_bytes.saturating_sub(STAGED_FREE_BYTES)
    }

    fn clear_staged(&mut self) {
        self.staged.clear();
        self.staged_bytes = 0;
    }

    /// Handles one part of a scheduler's transaction: stages it, or commits the transaction if it
    /// is complete. `room` is what remains of [`TOTAL_BYTES_MAX`] after the records of the other
    /// schedulers.
    fn write(&mut self, part: &Part, room: u64, reader: Reader) -> Result<(), SchedulerReject> {
        let number = part.number;
        let stored = self.stored;
        if number <= stored {
            // This part is already stored. A leading instance repeats its unconfirmed parts on each
            // new connection.
            return Ok(());
        }
        if number != stored + 1 {
            return Err(SchedulerReject::Gap { number, stored });
        }
        let staged_bytes = self.staged_bytes + part.bytes.len() as u64;
        if staged_bytes > TRANSACTION_BYTES_MAX {
            let why = format!("it has more than {TRANSACTION_BYTES_MAX} bytes");
            return Err(SchedulerReject::Invalid(why));
        }
        if part.is_last {
            let pieces: Vec<&[u8]> = self
                .staged
                .iter()
                .map(|staged| &*staged.0)
                .chain([&*part.bytes])
                .collect();
            let transaction = reader
                .transaction(&pieces.concat())
                .map_err(|error| SchedulerReject::Invalid(error.to_string()))?;
            self.commit(transaction, room.min(STATE_BYTES_MAX))?;
            self.clear_staged();
        } else {
            let bytes = self.bytes + staged_bytes.saturating_sub(STAGED_FREE_BYTES);
            if bytes > room {
                return Err(SchedulerReject::Full { bytes, room });
            }
            self.staged.push(Value(part.bytes.clone()));
            self.staged_bytes = staged_bytes;
        }
        self.stored = number;
        Ok(())
    }

    fn commit(&mut self, transaction: Transaction, room: u64) -> Result<(), SchedulerReject> {
        let writes = transaction.writes;
        if !writes.is_sorted_by(|a, b| a.0 < b.0) {
            let why = String::from("its keys are not in ascending order");
            return Err(SchedulerReject::Invalid(why));
        }
        let mut bytes = self.bytes;
        for (key, value) in &writes {
            let lengths = (key.len(), value.as_ref().map_or(0, |value| value.0.len()));
            if lengths.0 > KEY_BYTES_MAX || lengths.1 > VALUE_BYTES_MAX {
                return Err(SchedulerReject::Invalid(format!(
                    "a key and its value have {lengths:?} bytes, and the limits are \
                     ({KEY_BYTES_MAX}, {VALUE_BYTES_MAX})"
                )));
            }
            bytes = bytes.saturating_sub(size(key, self.entries.get(key)));
            bytes += size(key, value.as_ref());
        }
        if bytes > room {
            return Err(SchedulerReject::Full { bytes, room });
        }
        self.bytes = bytes;
        for (key, value) in writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        Ok(())
    }
}

/// The records of all replicated schedulers, by their names.
pub type SchedulerRecords = BTreeMap<String, SchedulerRecord>;

/// Applies a change to the record of the scheduler `name`.
pub(super) fn apply(
    records: &mut SchedulerRecords,
    frameworks: &FrameworkRecords,
    name: &str,
    change: &SchedulerChange,
    reader: Reader,
) -> Result<(), SchedulerReject> {
    let current = records.get(name).map_or(0, |record| record.term.number);
    let is_full = records.len() >= SCHEDULERS_MAX;
    let others = records.iter().filter(|(other, _)| *other != name);
    let room = TOTAL_BYTES_MAX.saturating_sub(others.map(|(_, other)| other.charged()).sum());
    let stale = |term| Err(SchedulerReject::Term { term, current });
    match (change, records.get_mut(name)) {
        (SchedulerChange::Write(part), Some(record)) if part.term == current => {
            record.write(part, room, reader)
        }
        (SchedulerChange::Write(part), _) => stale(part.term),
        (SchedulerChange::Remove(term), Some(_)) if *term == current => {
            records.remove(name);
            Ok(())
        }
        (SchedulerChange::Remove(term), _) => stale(*term),
        (SchedulerChange::Elect(term), _) if term.number != current + 1 => stale(term.number),
        (SchedulerChange::Elect(term), Some(record)) => {
            let before = &record.term.framework_id;
            if *before != term.framework_id && !frameworks.removed().contains(before) {
                return Err(SchedulerReject::HasFramework(before.clone()));
            }
            record.term = term.clone();
            record.stored = 0;
            record.clear_staged();
            Ok(())
        }
        (SchedulerChange::Elect(_), None) if is_full => Err(SchedulerReject::TooMany),
        (SchedulerChange::Elect(term), None) => {
            let record = SchedulerRecord {
                term: term.clone(),
                stored: 0,
                staged: Vec::new(),
                entries: BTreeMap::new(),
                bytes: 0,
                staged_bytes: 0,
            };
            records.insert(String::from(name), record);
            Ok(())
        }
    }
}

/// Adds the entry [`RESCUED`] to each record. A record that is too full for the entry is not
/// changed.
pub(super) fn mark_rescued(records: &mut SchedulerRecords, now: Wall) {
    let mut total: u64 = records.values().map(SchedulerRecord::charged).sum();
    for record in records.values_mut() {
        total -= record.charged();
        let value = Value(wire::encode(&now).into());
        let writes = alloc::vec![(String::from(RESCUED), Some(value))];
        let room = TOTAL_BYTES_MAX.saturating_sub(total).min(STATE_BYTES_MAX);
        // Discard the staged parts. They come from an instance that was connected to the lost
        // cluster, so their transaction will never be completed.
        record.clear_staged();
        let _ = record.commit(Transaction { writes }, room);
        total += record.charged();
    }
}

/// Corrects the sizes of records that the first builds of wire version 5 stored. Those builds
/// counted only the bytes of keys and values, without the overhead per entry or the staged parts.
/// Sizes that are wrong in any other way are left for [`are_bounded`] to report.
pub(super) fn recount_early(records: &mut SchedulerRecords) {
    for record in records.values_mut() {
        let entries = record.entries.iter();
        let bytes: u64 = entries.map(|(key, value)| size(key, Some(value))).sum();
        let overhead = ENTRY_BYTES * record.entries.len() as u64;
        if (record.bytes, record.staged_bytes) == (bytes - overhead, 0) {
            record.bytes = bytes;
            record.staged_bytes = record.staged.iter().map(|part| part.0.len() as u64).sum();
        }
    }
}

/// Checks that the records are within their limits, and that their sizes equal a recount.
pub(super) fn are_bounded(records: &SchedulerRecords) -> Result<(), String> {
    if records.len() > SCHEDULERS_MAX {
        return Err(format!("{} replicated schedulers", records.len()));
    }
    for (name, record) in records {
        let entries = record.entries.iter();
        let bytes: u64 = entries.map(|(key, value)| size(key, Some(value))).sum();
        if bytes != record.bytes || bytes > STATE_BYTES_MAX {
            let counted = record.bytes;
            return Err(format!("{name} has {bytes} bytes, and counts {counted}"));
        }
        let staged: u64 = record.staged.iter().map(|part| part.0.len() as u64).sum();
        if staged != record.staged_bytes || staged > TRANSACTION_BYTES_MAX {
            let counted = record.staged_bytes;
            return Err(format!(
                "{name} has staged {staged} bytes, and counts {counted}"
            ));
        }
    }
    let total: u64 = records.values().map(SchedulerRecord::charged).sum();
    if total > TOTAL_BYTES_MAX {
        return Err(format!("all replicated schedulers have {total} bytes"));
    }
    Ok(())
}
