//! Reads files, within limits.

use crate::PlanError;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The largest list or YAML file.
const TEXT_BYTES_MAX: u64 = 512 << 20;

/// The largest saved page of a master. Most of it is skipped, not stored.
pub const PAGE_BYTES_MAX: u64 = 4 << 30;

/// The most lines of a list, and the most machines or tasks of an input.
pub const ITEMS_MAX: usize = 10_000_000;

/// About how much memory one line, machine or task takes until the answer is there.
const ITEM_BYTES: usize = 700;

/// Reads a file of at most `most` bytes.
///
/// # Errors
/// If the file cannot be read, or is larger.
pub fn read_bytes(path: &Path, most: u64) -> Result<Vec<u8>, PlanError> {
    let failed = |source| PlanError::file(path, source);
    let file = File::open(path).map_err(failed)?;
    let length = file.metadata().map_err(failed)?.len();
    let mut bytes = Vec::new();
    if length <= most {
        let reserved = bytes.try_reserve_exact(length as usize);
        reserved.map_err(|error| failed(error.into()))?;
        // A pipe has no length, so the limit is checked again.
        file.take(most + 1)
            .read_to_end(&mut bytes)
            .map_err(failed)?;
    }
    if length.max(bytes.len() as u64) > most {
        let (path, most) = (path.display(), most >> 20);
        let text = format!("{path}: it is over the limit of {most} MiB: plan with a part of it");
        return Err(PlanError::Mismatch(text));
    }
    Ok(bytes)
}

/// Reads a file of text.
///
/// # Errors
/// If the file cannot be read, or is too large.
pub fn read_text(path: &Path) -> Result<String, PlanError> {
    String::from_utf8(read_bytes(path, TEXT_BYTES_MAX)?).map_err(|_| {
        let path = path.display();
        PlanError::Mismatch(format!(
            "{path}: this is no UTF-8: save it as 'CSV UTF-8', or convert it with iconv"
        ))
    })
}

/// Checks that `count` lines, machines or tasks can be planned with. `what` names them.
///
/// # Errors
/// If they are over the limit, or this process may not have the memory for them.
pub fn check_count(count: usize, what: &str) -> Result<(), String> {
    if count > ITEMS_MAX {
        return Err(format!("{count} {what} are over the limit of {ITEMS_MAX}"));
    }
    // An allocation that fails later would abort the process. This memory is never touched.
    let mut probe: Vec<u8> = Vec::new();
    let reserved = probe.try_reserve_exact(count * ITEM_BYTES);
    std::hint::black_box(&probe);
    reserved.map_err(|_| {
        let needed = (count * ITEM_BYTES) >> 20;
        format!("{count} {what} need about {needed} MiB, which is over this process' memory limit")
    })
}
