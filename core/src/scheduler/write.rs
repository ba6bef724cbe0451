//! The records that a scheduler keeps on disk.

use crate::ballot::Ballot;
use crate::ids::FrameworkId;
use crate::wire::DecodeError;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// One durable record. A restarted scheduler is rebuilt from all of them in order, or from the
/// newest [`Write::Snapshot`] and the records after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// The id that the master assigned. It must be durable before any call is made under it.
    /// Otherwise a scheduler that lost its id would subscribe as a new framework, and the original
    /// framework would keep its offers and tasks without a scheduler (Chronos issue 520).
    Framework(FrameworkId),
    /// A record of the framework's logic, which has its own encoding.
    Logic(#[serde(with = "crate::wire::bytes")] Arc<[u8]>),
    /// A leader with this ballot has accepted the framework. From now on, even after a restart, the
    /// driver rejects leaders with a lower ballot, because they would report outdated task states.
    Leader(Ballot),
    /// A snapshot of the state after all earlier records. Those records may be deleted once the
    /// snapshot is durable.
    Snapshot {
        /// The framework's id, if one was assigned.
        framework_id: Option<FrameworkId>,
        /// The highest ballot of a leader that accepted the framework.
        ballot: Ballot,
        /// The whole state of the framework's logic, which has its own encoding.
        #[serde(with = "crate::wire::bytes")]
        logic: Arc<[u8]>,
    },
}

impl Write {
    /// Whether all earlier records may be deleted once this one is durable.
    #[must_use]
    pub const fn supersedes_all_before(&self) -> bool {
        matches!(self, Write::Snapshot { .. })
    }
}

/// Why a scheduler could not be rebuilt from its records.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("record {index} of the scheduler's log cannot be read: {why}")]
pub struct RecoverError {
    /// The record's index in the list of writes, from 0.
    pub index: usize,
    /// Why the record cannot be decoded.
    pub why: DecodeError,
}
