//! Reads files in version 1 of the wire format, which the first release wrote.
//!
//! No file is converted in place. Records are converted while they are read, and the node appends
//! records in the current format. Soon the node writes a snapshot, which replaces the old files as
//! every snapshot does. So each intermediate state is readable after a crash. Before the first
//! write, [`keep_copy`] copies the old files.

mod copy;
mod transcode;

pub use copy::keep_copy;

use crate::format;
use tepui_core::agent;
use tepui_core::wire::{self, DecodeError};

/// The first two bytes of an encoded record (an envelope) in version 1 of the format: the version
/// number.
pub const VERSION: [u8; 2] = 1_u16.to_le_bytes();

/// Whether this envelope is of version 1.
#[must_use]
pub fn wrote(envelope: &[u8]) -> bool {
    envelope.starts_with(&VERSION)
}

/// Decodes a record of an agent's journal, of any version.
///
/// # Errors
/// When it is invalid, or from a later build.
pub fn agent_write(envelope: &[u8]) -> Result<agent::Write, DecodeError> {
    match wrote(envelope) {
        true => wire::decode(&convert("agent::write::Write", envelope)?),
        false => format::get().decode(envelope),
    }
}

/// Rewrites an envelope of version 1, whose type had the name `root`, in the current encoding.
///
/// # Errors
/// When it is invalid.
pub fn convert(root: &'static str, envelope: &[u8]) -> Result<Vec<u8>, DecodeError> {
    let body = envelope
        .strip_prefix(&VERSION)
        .ok_or_else(|| String::from("it is not of version 1"));
    let converted = body.and_then(|body| transcode::envelope(root, body));
    converted.map_err(|why| DecodeError::Malformed {
        expected: root,
        why,
    })
}
