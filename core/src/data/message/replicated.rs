//! The messages between the leading master and the instances of a
//! [replicated scheduler](crate::scheduler::replicated). They use the instance's scheduler
//! connection, and need tepui's own protocol.

use super::directives::{Directives, SchedulerReport};
use crate::ballot::Ballot;
use crate::ids::FrameworkId;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The maximum length of a replicated scheduler's name, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// The maximum length of the address that an instance of a replicated scheduler may advertise.
pub const ADDRESS_BYTES_MAX: usize = 1 << 10;

/// The maximum length of an entry's key. All masters must use the same limit.
pub const KEY_BYTES_MAX: usize = 4 << 10;

/// The maximum size of an entry's value. All masters must use the same limit.
pub const VALUE_BYTES_MAX: usize = 32 << 20;

/// The overhead that is counted for each entry, roughly its memory use in a master.
pub const ENTRY_BYTES: u64 = 128;

/// The maximum total [cost] of one scheduler's entries. All masters must use the same limit.
pub const STATE_BYTES_MAX: u64 = 512 << 20;

/// The maximum total [cost] of the entries and incomplete transactions of all schedulers. A
/// snapshot contains them all, and is limited to 4 GiB. All masters must use the same limit.
pub const TOTAL_BYTES_MAX: u64 = 768 << 20;

/// The largest encoded [`Transaction`]. All masters must use the same number.
pub const TRANSACTION_BYTES_MAX: u64 = 128 << 20;

/// The maximum number of writes in one [`Transaction`]. All masters must use the same limit.
pub const WRITES_MAX: u64 = 1 << 20;

/// The maximum size of a [`Part`], in bytes. A part of this size still fits into the smallest batch
/// that the registry allows.
pub const PART_BYTES_MAX: usize = 256 << 10;

/// The maximum number of parts that the leading instance may have sent and that the masters have
/// not stored yet.
pub const PARTS_IN_FLIGHT_MAX: usize = 8;

/// How often an instance sends a [`ToMaster::Ping`]. Both sides count missed intervals instead of
/// reading the clock, so that a stalled process does not consider its peer unresponsive.
pub const PING_INTERVAL: Duration = Duration::from_millis(500);

/// [`PING_INTERVAL`], as the default of a setting. Masters and instances must use the same value,
/// so only simulations change it: a year of pings would take most of their time.
pub const fn default_ping_interval() -> Duration {
    PING_INTERVAL
}

/// After this many intervals without a message, the peer counts as unresponsive.
pub const SILENT_INTERVALS: u32 = 6;

/// How many bytes an entry counts against the limits.
#[must_use]
pub const fn cost(key: &str, value: &[u8]) -> u64 {
    ENTRY_BYTES + (key.len() + value.len()) as u64
}

/// The value of an entry. Only the scheduler's logic reads it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value(#[serde(with = "crate::wire::bytes")] pub Arc<[u8]>);

/// Writes that are stored together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// New values, in ascending order of their keys. `None` deletes the entry.
    pub writes: Vec<(String, Option<Value>)>,
}

/// A piece of an encoded [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The term of the leader that writes.
    pub term: u64,
    /// The part's sequence number within the term, starting at 1. A repeated part has no effect.
    pub number: u64,
    /// This part's piece of the encoded transaction, at most [`PART_BYTES_MAX`] bytes.
    #[serde(with = "crate::wire::bytes")]
    pub bytes: Arc<[u8]>,
    /// Whether this part completes the transaction, which then takes effect.
    pub is_last: bool,
}

/// A message from an instance of a replicated scheduler to the leading master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToMaster {
    /// The first message of a connection. The instance is a candidate as long as it is connected.
    Join {
        /// The scheduler's name.
        name: String,
        /// A random number that identifies the process.
        instance: u64,
        /// The address at which clients and the scheduler's other replicas reach this replica.
        address: String,
        /// If the instance was the scheduler's leader on its previous connection: its term, which
        /// it asks to continue.
        term: Option<u64>,
        /// The instance's [`wire::VERSION`](crate::wire::VERSION).
        #[serde(default)]
        version: u16,
        /// The directives that the instance follows in `term`.
        #[serde(default)]
        directives: Option<Directives>,
    },
    /// Tells the master that this scheduler instance is alive, and asks it to answer with a
    /// [`ToInstance::Pong`].
    Ping {
        /// The ping's number, which the answer echoes.
        number: u64,
    },
    /// The leader requests the next [`ToInstance::Entries`].
    Fetch {
        /// The last key that the leader has received.
        after: Option<String>,
    },
    /// The leading scheduler instance asks the master to store one part of a write.
    Write(Part),
    /// The leading instance's new report. It is sent only to a master that reads reports.
    Report(SchedulerReport),
}

/// From the leading master to an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToInstance {
    /// The instance does not lead. Sent again whenever the leader changes.
    Standby {
        /// The master's ballot.
        ballot: Ballot,
        /// The address of the instance that leads, if one is ready for requests.
        leader: Option<String>,
    },
    /// The instance leads, either in a new term or in the term that it asked to continue. The
    /// masters have stored the term and the framework's id durably.
    Lead {
        /// The ballot with which the sending master was elected.
        ballot: Ballot,
        /// The term in which this scheduler instance leads.
        term: u64,
        /// The id under which the instance must subscribe.
        framework_id: FrameworkId,
        /// The sequence number of the last part of the scheduler's writes that the masters have
        /// stored in this term.
        stored: u64,
        /// Always true. An instance of release 0.4.0 sends claims only if this is set.
        #[serde(default)]
        reads_claims: bool,
        /// The masters' region, if they have one.
        #[serde(default)]
        region: Option<String>,
        /// Always true. An instance of release 0.4.0 sends reports only if this is set.
        #[serde(default)]
        reads_reports: bool,
    },
    /// The answer to a ping. For the leading instance, it also confirms that the instance was still
    /// the leader when the ping arrived.
    Pong {
        /// The ping's number.
        number: u64,
        /// The [cost] of the entries of all other schedulers.
        #[serde(default)]
        other_bytes: u64,
        /// The lowest wire version among this scheduler's connected instances and the registered
        /// agents.
        #[serde(default)]
        oldest_version: u16,
    },
    /// Stored entries, in ascending order of their keys.
    Entries {
        /// The key and the value of each entry.
        entries: Vec<(String, Value)>,
        /// Whether no entries follow.
        is_last: bool,
    },
    /// The master has durably stored the parts of transactions that the scheduler sent, up to the
    /// number `through`.
    Stored {
        /// The number of the last part of the scheduler's writes that the masters have stored
        /// durably.
        through: u64,
        /// The [cost] of all entries of this scheduler.
        bytes: u64,
    },
    /// The instance's term or candidacy has ended, and the master closes the connection.
    Dismissed {
        /// The reason, for operators.
        why: String,
    },
    /// The new directives for the leading instance.
    Directives(Directives),
}
