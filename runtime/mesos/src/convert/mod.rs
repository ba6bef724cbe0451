//! Converts between Mesos' messages and the core's model.
//!
//! There is one file for each kind of object, with `to_core` and `to_v1` functions for both
//! directions. Fields that the core does not use are kept in the encoded original message
//! (`verbatim`). `to_v1` decodes that message and replaces the fields that the core does use.

pub mod agent;
pub mod attributes;
pub mod checks;
pub mod executor;
pub mod framework;
pub mod ids;
pub mod offer;
pub mod operation;
pub mod resources;
pub mod scheduler;
pub mod similar_tasks;
pub mod status;
pub mod task;
pub mod time;
pub mod wants;

#[cfg(test)]
mod tests;

use super::protobuf;
use super::reflect::Message;
use std::sync::Arc;
use thiserror::Error;

/// Why a message is invalid. The text is sent to the client.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct ConvertError(pub String);

impl ConvertError {
    /// An error with this text.
    pub fn new(text: impl Into<String>) -> ConvertError {
        ConvertError(text.into())
    }

    /// The error for a missing field.
    #[must_use]
    pub fn missing(field: &str) -> ConvertError {
        ConvertError(format!("Expecting '{field}' to be present"))
    }
}

/// Encodes the original message. It is stored with the converted one, so that no field is lost.
fn verbatim<M: Message>(message: &M) -> Arc<[u8]> {
    protobuf::encode(message).into()
}

/// Decodes an original message that `verbatim` has encoded. Returns an empty message if there are
/// no bytes.
#[must_use]
pub fn restore<M: Message>(bytes: &[u8]) -> M {
    match bytes {
        [] => M::default(),
        bytes => protobuf::decode(bytes).unwrap_or_default(),
    }
}

/// The text, or `None` if it is empty.
fn filled(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
