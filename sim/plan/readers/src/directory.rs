//! Finds the files in a directory such as that of `kubectl cluster-info dump`.

use std::fs;
use std::path::{Path, PathBuf};
use tepui_plan::PlanError;
use tepui_plan::input::files::PAGE_BYTES_MAX;

/// The maximum number of files and subdirectories that an input directory may contain, at any
/// depth.
const ENTRIES_MAX: usize = 1_000_000;

/// The files `*.json` in a directory and below it, sorted. Links to directories are not followed.
pub(crate) fn json_files(directory: &Path) -> Result<Vec<PathBuf>, PlanError> {
    let too_large = || {
        PlanError::Mismatch(format!(
            "{}: it is over the limit of {ENTRIES_MAX} files, or of {} MiB of JSON: name the \
             files with nodes and tasks",
            directory.display(),
            PAGE_BYTES_MAX >> 20
        ))
    };
    let mut files = Vec::new();
    let mut unread = vec![directory.to_owned()];
    let mut entries = 0;
    let mut bytes = 0;
    while let Some(next) = unread.pop() {
        let failed = |source| PlanError::file(&next, source);
        for entry in fs::read_dir(&next).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let path = entry.path();
            if entry.file_type().map_err(failed)?.is_dir() {
                unread.push(path);
            } else if path.extension().is_some_and(|end| end == "json") && path.is_file() {
                bytes += path.metadata().map_err(failed)?.len();
                files.push(path);
            }
            entries += 1;
            if entries > ENTRIES_MAX || bytes > PAGE_BYTES_MAX {
                return Err(too_large());
            }
        }
    }
    files.sort();
    Ok(files)
}
