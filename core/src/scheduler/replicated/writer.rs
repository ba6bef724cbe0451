//! Groups the writes of steps into transactions, and tracks their parts until they are stored.

use crate::durable::WriteSequence;
use crate::message::replicated::{
    PART_BYTES_MAX, PARTS_IN_FLIGHT_MAX, Part, TRANSACTION_BYTES_MAX, Transaction, Value, cost,
};
use crate::wire;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The open transaction is closed and sent only while fewer parts than this are unconfirmed. The
/// masters store one batch at a time, so a second transaction keeps them busy. Allowing more would
/// only split the same writes into smaller transactions.
const SEAL_BELOW_PARTS: usize = 2;

/// Once a transaction's writes count as this many bytes, no writes of further steps are added to
/// it. So a transaction can exceed the masters' limits only if a single step writes very much.
const SEAL_FROM_BYTES: usize = (TRANSACTION_BYTES_MAX / 8) as usize;

/// The summary of a transaction, which is attached to its last part.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Sealed {
    /// The sequence number of the last step in the transaction.
    through: WriteSequence,
    /// The size of the transaction's writes in bytes, as counted against the limits.
    bytes: usize,
}

/// The writes of one term that are not stored yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Writer {
    term: u64,
    /// The writes of the transaction that is still open, by key. Later steps of the scheduler may
    /// add their writes to this transaction.
    open: BTreeMap<String, Option<Arc<[u8]>>>,
    /// The sequence number of the last step whose writes were added to the open transaction,
    /// `open`.
    open_through: WriteSequence,
    open_bytes: usize,
    /// The transaction parts that the master has not yet confirmed as stored.
    parts: VecDeque<(Part, Option<Sealed>)>,
    parts_bytes: usize,
    /// The sequence number of the last transaction part that the masters have confirmed as stored.
    stored: u64,
    /// How many entries of `parts` have been sent on the current connection to the master.
    sent: usize,
}

impl Writer {
    pub(super) fn new(term: u64) -> Writer {
        Writer {
            term,
            open: BTreeMap::new(),
            open_through: WriteSequence::default(),
            open_bytes: 0,
            parts: VecDeque::new(),
            parts_bytes: 0,
            stored: 0,
            sent: 0,
        }
    }

    pub(super) const fn term(&self) -> u64 {
        self.term
    }

    /// The total size in bytes of all writes that the masters have not stored yet, including the
    /// fixed overhead per entry.
    pub(super) const fn bytes(&self) -> usize {
        self.open_bytes + self.parts_bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.parts.is_empty()
    }

    pub(super) const fn in_flight(&self) -> usize {
        self.sent
    }

    /// The number of the last stored part, and the numbers of the unconfirmed ones.
    pub(super) fn numbers(&self) -> (u64, impl Iterator<Item = u64>) {
        (self.stored, self.parts.iter().map(|(part, _)| part.number))
    }

    /// Adds the writes of the step with the number `sequence`.
    pub(super) fn add(
        &mut self,
        sequence: WriteSequence,
        writes: BTreeMap<String, Option<Arc<[u8]>>>,
    ) {
        if self.open_bytes >= SEAL_FROM_BYTES {
            self.seal();
        }
        for (key, value) in writes {
            let size = |value: Option<&Arc<[u8]>>| value.map_or(0, |value| value.len());
            let fixed = cost(&key, &[]) as usize;
            self.open_bytes += fixed + size(value.as_ref());
            if let Some(replaced) = self.open.insert(key, value) {
                self.open_bytes -= fixed + size(replaced.as_ref());
            }
        }
        self.open_through = sequence;
    }

    /// Returns the next part to send, unless the limit on parts in flight is reached.
    pub(super) fn next_part(&mut self) -> Option<Part> {
        if self.parts.len() < SEAL_BELOW_PARTS && !self.open.is_empty() {
            self.seal();
        }
        let (part, _) = self.parts.get(self.sent)?;
        if self.sent >= PARTS_IN_FLIGHT_MAX {
            return None;
        }
        self.sent += 1;
        Some(part.clone())
    }

    fn seal(&mut self) {
        let writes = core::mem::take(&mut self.open)
            .into_iter()
            .map(|(key, value)| (key, value.map(Value)))
            .collect();
        let encoded = wire::encode(&Transaction { writes });
        let through = self.open_through;
        let bytes = core::mem::take(&mut self.open_bytes);
        self.parts_bytes += bytes;
        let mut pieces = encoded.chunks(PART_BYTES_MAX).peekable();
        while let Some(piece) = pieces.next() {
            let is_last = pieces.peek().is_none();
            let part = Part {
                term: self.term,
                number: self.stored + self.parts.len() as u64 + 1,
                bytes: Arc::from(piece),
                is_last,
            };
            let completes = is_last.then_some(Sealed { through, bytes });
            self.parts.push_back((part, completes));
        }
    }

    /// Call this when the masters have stored all parts up to `through`. Returns the sequence
    /// number of the last step whose writes are now all stored.
    pub(super) fn on_stored(&mut self, through: u64) -> Option<WriteSequence> {
        let mut completed = None;
        while self.stored < through
            && let Some((part, completes)) = self.parts.pop_front()
        {
            self.stored = part.number;
            self.sent = self.sent.saturating_sub(1);
            if let Some(sealed) = completes {
                self.parts_bytes -= sealed.bytes;
                completed = Some(sealed.through);
            }
        }
        completed
    }

    /// Prepares to send the unconfirmed parts again, to a master that has stored the parts up to
    /// number `stored`. Returns false if that number is inconsistent with this writer's parts, as
    /// can happen after `masters rescue`.
    pub(super) fn resume(&mut self, stored: u64) -> bool {
        self.sent = 0;
        (self.stored..=self.stored + self.parts.len() as u64).contains(&stored)
    }
}
