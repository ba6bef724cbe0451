//! Reads the files that users write, and lists the keys that definitions may have.
//!
//! This part of `tepui-formats` does not depend on the schedulers, so the web UI and the daemons
//! can use it alone.

mod error;
pub mod json;
mod keys;
mod lines;
pub mod located;
mod quoted;
#[cfg(test)]
mod reference;
mod text;
mod unknown_keys;
mod yaml;

pub use error::SyntaxError;
pub use keys::{
    DEFINITION_KINDS, JOB_STATUS_KEYS, Kind, REDUNDANT_APP_KEYS, definition_schema,
    has_only_volumes, is_for_others,
};
pub use lines::Lines;
pub use text::{into_text, text};
pub use unknown_keys::{UnknownKey, find_unknown_keys, unknown_keys};
pub use yaml::read_yaml;

use serde_json::Value;

/// Reads one JSON value, or the documents of a YAML file.
///
/// # Errors
/// The line and the column of the first mistake.
pub fn read(bytes: &[u8]) -> Result<Vec<Value>, SyntaxError> {
    json::parse_or(bytes, read_yaml)
}

/// The start of `text`, at most `bytes` long.
fn start(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}
