//! The stored list of a container's networks, used to detach them after a crash.

use super::chain::Joined;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The networks of a container, in the order in which it joined them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub joined: Vec<Joined>,
}

impl Record {
    /// Reads the file. A missing file is an empty record: the agent died before it joined any
    /// network.
    ///
    /// # Errors
    /// When the file is invalid.
    pub(crate) fn read(path: &Path) -> Result<Record, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        match fs::read(path) {
            Ok(text) => serde_json::from_slice(&text).map_err(|error| failed(&error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Record::default()),
            Err(error) => Err(failed(&error)),
        }
    }

    /// Replaces the file atomically and durably. Plugins reserve addresses on disk, which must be
    /// released even after a power failure.
    ///
    /// # Errors
    /// If the write fails.
    pub(crate) fn write(&self, path: &Path) -> Result<(), String> {
        let fresh = path.with_extension("new");
        let written = serde_json::to_vec(self)
            .map_err(io::Error::from)
            .and_then(|text| {
                let mut file = File::create(&fresh)?;
                file.write_all(&text)?;
                file.sync_data()?;
                fs::rename(&fresh, path)
            });
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that the stored format of the network record stays compatible. The types in `spec`
    /// need no such check, because they are never stored: they pass only between processes of the
    /// same binary.
    #[test]
    fn the_schema_only_grows() {
        let mut tracer = tepui_schema::Tracer::json("a");
        tracer.trace::<Record>("networks");
        tracer.schema(None).pin(env!("CARGO_MANIFEST_DIR"));
    }
}
