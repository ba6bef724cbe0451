//! The format version of the JSON files that an agent writes for its watchdog and for the next
//! agent process.
//!
//! Readers ignore unknown fields, and new fields have defaults, so every release can read the files
//! of every other. The version is used only in the error message for a file that cannot be read.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// The format version of the container record files that this build writes.
const VERSION: u16 = 3;

/// The format version of a record file. It defaults to the version that this build writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordVersion(u16);

impl RecordVersion {
    /// The version assumed for files without a version field.
    pub(super) const fn first() -> RecordVersion {
        RecordVersion(1)
    }
}

impl Default for RecordVersion {
    fn default() -> RecordVersion {
        RecordVersion(VERSION)
    }
}

/// Reads the whole file at `path`. Returns `None` if the file does not exist, and an error for any
/// other failure.
pub(super) fn bytes(path: &Path) -> Result<Option<Vec<u8>>, String> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Reads a file; `None` only if it is missing.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, String> {
    bytes(path)?.map(|bytes| decode(path, &bytes)).transpose()
}

/// Decodes the bytes of the file at `path`.
pub(super) fn decode<T: DeserializeOwned>(path: &Path, bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| {
        let json: Value = serde_json::from_slice(bytes).unwrap_or_default();
        let path = path.display();
        match json["version"].as_u64() {
            Some(found) if found > u64::from(VERSION) => format!(
                "{path} has version {found}, and this release has {VERSION} ({error}): start the \
                 release that wrote it"
            ),
            _ => format!("{path} is damaged ({error})"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::{gpus, pid_file};

    #[test]
    fn the_schema_only_grows() {
        // The tracer's sample string must decode as encrypted variables, so it is the Base64 of
        // `[]`, an empty list.
        let mut tracer = tepui_schema::Tracer::json("W10=");
        tracer.trace::<pid_file::Fields>("container");
        tracer.trace::<tepui_isolation::network::Settings>("keeper");
        tracer.trace::<gpus::Allocated>("gpus");
        tracer.schema(Some(VERSION)).pin(env!("CARGO_MANIFEST_DIR"));
    }
}
