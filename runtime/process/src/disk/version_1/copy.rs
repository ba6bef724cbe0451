//! A backup of the files in version 1 of the wire format, so that an operator can downgrade.

use super::wrote;
use crate::disk::files::{file_path, generations};
use crate::disk::{DiskError, WalContents, sync_directory, tried};
use std::fs::{self, File};
use std::path::Path;

/// Copies the journal and the snapshot in `directory` to a sibling directory, if all records in
/// `found` are of version 1. Call this before the first write. The copy gets its final name only
/// when it is completely on disk, and is never replaced.
///
/// # Errors
/// On an I/O error. The old files are then unchanged.
pub fn keep_copy(directory: &Path, found: &WalContents) -> Result<(), DiskError> {
    let records = || found.payloads.iter().chain(found.behind.iter().flatten());
    let is_old = records().next().is_some() && records().all(|record| wrote(record));
    let copy = directory.with_extension("1cf39c78");
    if !is_old || copy.exists() {
        return Ok(());
    }
    let partial = directory.with_extension("partial");
    if let Err(error) = fill(directory, &partial) {
        // Free the disk space. If this fails too, the next start overwrites the files.
        let _ = fs::remove_dir_all(&partial);
        return Err(error);
    }
    fs::rename(&partial, &copy).map_err(tried("cannot rename", &partial))?;
    sync_directory(directory.parent().unwrap_or(directory))?;
    tracing::info!(
        "{} is from a release before 0.2.0, and is converted; {} is a copy of the old files",
        directory.display(),
        copy.display()
    );
    Ok(())
}

fn fill(directory: &Path, partial: &Path) -> Result<(), DiskError> {
    fs::create_dir_all(partial).map_err(tried("cannot create", partial))?;
    // Do not copy the journal's `identity` file. If an operator downgraded to the copy and upgraded
    // again, that file would match the mark left by the first upgrade, and the journal would seem
    // to have lost its end.
    let journals = generations(directory)?
        .into_iter()
        .map(|generation| file_path(directory, generation));
    let snapshot = Some(directory.join("snapshot")).filter(|path| path.exists());
    for from in journals.chain(snapshot) {
        let to = partial.join(from.file_name().expect("a file has a name"));
        fs::copy(&from, &to)
            .and_then(|_| File::open(&to)?.sync_all())
            .map_err(tried("cannot keep a copy of the old files in", &to))?;
    }
    sync_directory(partial)
}
