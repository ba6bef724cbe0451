//! Reads the journal of a node that is not running, without changing it.

use super::files::{file_path, generations};
use super::wal::{WalContents, payloads};
use super::{DiskError, tried};
use std::fs;
use std::path::Path;
use tepui_core::journal;

/// Returns all readable records. `initial_bytes` is the size of a new file. [`WalContents::cut`]
/// describes what is missing at the end, as far as the file itself shows it.
///
/// # Errors
/// On an I/O error.
pub fn read(directory: &Path, initial_bytes: u64) -> Result<WalContents, DiskError> {
    let Some(generation) = generations(directory)?.pop() else {
        return Ok(WalContents {
            cut: Some(format!("there is no journal in {}", directory.display())),
            ..WalContents::default()
        });
    };
    let path = file_path(directory, generation);
    let bytes = fs::read(&path).map_err(tried("cannot read", &path))?;
    let scan = journal::scan(&bytes, generation);
    let mut found = WalContents::of(&scan, bytes.len() as u64, initial_bytes, &path);
    found.payloads = payloads(scan.records);
    found.behind = scan.behind.runs.into_iter().map(payloads).collect();
    // Every journal begins with a record, so a journal without records has lost data.
    let empty = found.payloads.is_empty() && found.damage.is_none();
    let empty = empty.then(|| format!("{} has no records any more", path.display()));
    found.cut = found.cut.take().or(found.short.take()).or(empty);
    Ok(found)
}
