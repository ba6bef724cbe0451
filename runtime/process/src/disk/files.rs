//! The files of a journal: their names and their preallocation.

use super::{DiskError, tried};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The prefix of a journal file's name. It is followed by the file's generation.
const PREFIX: &str = "journal-";

/// The temporary name of the next journal file while it is being prepared.
pub(super) const SPARE: &str = "spare";

pub(super) fn file_path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{generation:010}"))
}

/// The generation numbers of the journal files in `directory`, in ascending order.
pub(super) fn generations(directory: &Path) -> Result<Vec<u64>, DiskError> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(tried("cannot list", directory))? {
        let name = entry.map_err(tried("cannot list", directory))?.file_name();
        let digits = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        found.extend(digits.and_then(|digits| digits.parse::<u64>().ok()));
    }
    found.sort_unstable();
    Ok(found)
}

/// Creates the spare file in `directory`, fills it with `bytes` zero bytes, and syncs it to disk.
pub(super) fn prepare(directory: &Path, bytes: u64) -> Result<File, DiskError> {
    let path = directory.join(SPARE);
    let file = File::create(&path).map_err(tried("cannot create", &path))?;
    write_zeros(&file, 0, bytes)
        .and_then(|()| file.sync_all())
        .map_err(tried("cannot prepare", &path))?;
    Ok(file)
}

/// Writes zeros, instead of only reserving the space: the first write into a reserved block changes
/// the file's metadata, which the next sync would have to write as well.
pub(super) fn write_zeros(file: &File, mut from: u64, to: u64) -> std::io::Result<()> {
    static CHUNK: [u8; 64 << 10] = [0; 64 << 10];
    while from < to {
        let count = (to - from).min(CHUNK.len() as u64) as usize;
        file.write_all_at(&CHUNK[..count], from)?;
        from += count as u64;
    }
    Ok(())
}
