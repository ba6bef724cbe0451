use super::operation::{Operation, Reject};
use crate::log::Ballot;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::wire::{DecodeError, Format};
use thiserror::Error;

/// One record of the log: operations that are applied together, or not at all.
///
/// The version makes this a compare-and-swap. A batch made from an older version of the registry is
/// void on every replica, so if two leaders make batches from the same version, only one takes
/// effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    /// The version of the leader's registry when the leader made the batch. The batch takes effect
    /// only if the registry still has this version.
    pub expected_version: u64,
    /// The ballot of the leader that made the batch.
    pub ballot: Ballot,
    /// The changes, in order. Each may be rejected on its own.
    pub operations: Vec<Operation>,
}

impl Batch {
    /// Encodes the batch as a record of the log.
    #[must_use]
    pub fn encode(&self, format: &Format) -> Arc<[u8]> {
        Arc::from(format.encode(self))
    }

    /// Decodes a record of the log.
    ///
    /// # Errors
    /// When the bytes are not exactly one batch, or contain what this build cannot represent.
    pub fn decode(bytes: &[u8], format: &Format) -> Result<Batch, DecodeError> {
        format.decode_exact(bytes)
    }
}

/// The result of applying a batch of operations to the registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The batch took effect. Contains the result of each operation.
    Effective(Vec<Result<(), Reject>>),
    /// The batch changed nothing, on any replica.
    Void(Void),
}

/// Why a batch of registry operations was discarded without changing the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Void {
    /// The registry's version is not the one that the batch expects, because the registry changed
    /// after the batch was created.
    #[error("made from version {expected} of the registry, which is at {found}")]
    Version {
        /// The registry version on which the batch was based.
        expected: u64,
        /// The version that the registry actually has, which differs from `expected`.
        found: u64,
    },
    /// The batch was not made by the leader that the registry records.
    #[error("made under ballot {ballot}, which is not the leader's")]
    NotLeader {
        /// The batch's ballot.
        ballot: Ballot,
    },
}
