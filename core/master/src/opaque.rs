//! The few places where a master computes a result from opaque bytes.
//!
//! A flight recording contains placeholders instead of these bytes, so a replay cannot repeat the
//! computation. The recorder therefore stores each result, and a replay returns the stored result.
//! Outside this module, only the launch reader computes results from such bytes.

use super::ProcedureEntry;
use crate::log::{self, Action};
use crate::registry::{self, Batch, Registry, snapshot};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::fmt;
use core::ops::Deref;
use serde::{Deserialize, Serialize};
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::message::replicated::Transaction;
use tepui_core::model::VolumeDirectory;
use tepui_core::wire::{self, Format};
use thiserror::Error;

/// Opaque bytes could not be decoded. Flight recordings store this error as its message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
#[serde(transparent)]
#[error("{message}")]
pub struct OpaqueError {
    message: String,
}

impl OpaqueError {
    fn new(cause: &impl fmt::Display) -> OpaqueError {
        OpaqueError {
            message: cause.to_string(),
        }
    }
}

/// Encodes and decodes the bytes that the master otherwise treats as opaque: log records, snapshots
/// and schedulers' transactions. Errors contain the decoder's message.
pub trait Opaque: Sync {
    /// Returns the bytes to store in the log for `encoded`, a batch of registry operations that
    /// this master has encoded.
    fn record(&self, encoded: Arc<[u8]>) -> Arc<[u8]>;

    /// Decodes a record of the log.
    fn batch(&self, record: &[u8], format: &Format) -> Result<Batch, OpaqueError>;

    /// Decodes a snapshot of the registry.
    fn registry(&self, snapshot: &[u8], format: &Format) -> Result<Registry, OpaqueError>;

    /// Decodes the joined parts of a scheduler's transaction.
    fn transaction(&self, parts: &[u8]) -> Result<Transaction, OpaqueError>;

    /// Returns the bytes to store for `encoded`, a transaction about procedures that this master
    /// has encoded.
    fn own_transaction(&self, encoded: Arc<[u8]>) -> Arc<[u8]>;

    /// Decodes an entry of such a transaction.
    fn procedure_entry(&self, value: &[u8]) -> Result<ProcedureEntry, OpaqueError>;

    /// Decodes the app scheduler's entry with the named volumes.
    fn volume_directory(&self, value: &[u8]) -> Result<VolumeDirectory, OpaqueError>;

    /// Decodes an entry of the app scheduler with the jobs of a release.
    fn job_handover(&self, value: &[u8]) -> Result<JobHandover, OpaqueError>;

    /// Decodes a job scheduler's entry with the result for such jobs.
    fn adoption(&self, value: &[u8]) -> Result<Adoption, OpaqueError>;

    /// The digest of the log after `action`, given the digest before it.
    fn digest(&self, before: u64, action: &Action) -> u64;
}

/// The plain implementation of `Opaque`: it computes each result directly from the given bytes,
/// without side effects.
#[derive(Clone, Copy, Debug)]
pub struct Direct;

impl Opaque for Direct {
    fn record(&self, encoded: Arc<[u8]>) -> Arc<[u8]> {
        encoded
    }

    fn batch(&self, record: &[u8], format: &Format) -> Result<Batch, OpaqueError> {
        Batch::decode(record, format).map_err(|error| OpaqueError::new(&error))
    }

    fn registry(&self, snapshot: &[u8], format: &Format) -> Result<Registry, OpaqueError> {
        snapshot::decode(snapshot, format).map_err(|error| OpaqueError::new(&error))
    }

    fn transaction(&self, parts: &[u8]) -> Result<Transaction, OpaqueError> {
        registry::decode_transaction(parts).map_err(|message| OpaqueError { message })
    }

    fn own_transaction(&self, encoded: Arc<[u8]>) -> Arc<[u8]> {
        encoded
    }

    fn procedure_entry(&self, value: &[u8]) -> Result<ProcedureEntry, OpaqueError> {
        wire::decode(value).map_err(|error| OpaqueError::new(&error))
    }

    fn volume_directory(&self, value: &[u8]) -> Result<VolumeDirectory, OpaqueError> {
        wire::decode(value).map_err(|error| OpaqueError::new(&error))
    }

    fn job_handover(&self, value: &[u8]) -> Result<JobHandover, OpaqueError> {
        wire::decode(value).map_err(|error| OpaqueError::new(&error))
    }

    fn adoption(&self, value: &[u8]) -> Result<Adoption, OpaqueError> {
        wire::decode(value).map_err(|error| OpaqueError::new(&error))
    }

    fn digest(&self, before: u64, action: &Action) -> u64 {
        log::extend_digest(before, action)
    }
}

/// Wraps an [`Opaque`] for use as a field. It is not part of the state, so all values compare
/// equal.
#[derive(Clone, Copy)]
pub(crate) struct Reader(pub &'static dyn Opaque);

impl Default for Reader {
    fn default() -> Reader {
        Reader(&Direct)
    }
}

impl Deref for Reader {
    type Target = dyn Opaque;

    fn deref(&self) -> &Self::Target {
        self.0
    }
}

impl PartialEq for Reader {
    fn eq(&self, _: &Reader) -> bool {
        true
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reader")
    }
}
