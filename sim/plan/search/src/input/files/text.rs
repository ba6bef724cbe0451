//! Reads the planner's input files, and limits their size and their number of items.

use crate::InvalidValue;
use crate::PlanError;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// The maximum size of a list file or YAML file, in bytes.
pub const TEXT_BYTES_MAX: u64 = 512 << 20;

/// The maximum size of a file with a saved response from a master's HTTP endpoint. The limit can be
/// high because most of such a file is skipped instead of being loaded into memory.
pub const PAGE_BYTES_MAX: u64 = 4 << 30;

/// The maximum size of the input from a terminal, or from a device such as `/dev/zero`.
const DEVICE_BYTES_MAX: u64 = 16 << 20;

/// The maximum number of lines in a list file, and of machines or tasks in any input.
pub const ITEMS_MAX: usize = 10_000_000;

/// The approximate memory that the planner needs for each line, machine or task while it computes
/// an answer.
const ITEM_BYTES: usize = 700;

/// The contents of an input file that lists machines or tasks.
#[derive(Clone, Copy, Debug)]
pub struct ListText<'a> {
    /// The name of its file, for messages.
    pub name: &'a str,
    /// The decoded text, as returned by [`decode`].
    pub text: &'a str,
}

impl ListText<'_> {
    pub(super) fn wrong(self, line: usize, problem: impl Into<String>) -> PlanError {
        PlanError::Line {
            path: self.name.to_owned(),
            line,
            problem: problem.into(),
        }
    }
}

pub(super) fn too_large(name: &str, most: u64) -> PlanError {
    let limit = format!("it is over the limit of {} MiB", most >> 20);
    PlanError::Mismatch(format!("{name}: {limit}: plan with a part of it"))
}

/// Lowers the size limit `most` if `path` is a device, which may have no end.
#[must_use]
pub fn limit_for(path: &Path, most: u64) -> u64 {
    let kind = path.metadata().map(|found| found.file_type());
    if kind.is_ok_and(|kind| kind.is_char_device() || kind.is_block_device()) {
        return most.min(DEVICE_BYTES_MAX);
    }
    most
}

/// Reads a file of at most `most` bytes.
///
/// # Errors
/// If the file cannot be read, or is larger.
pub fn read_bytes(path: &Path, most: u64) -> Result<Vec<u8>, PlanError> {
    let most = limit_for(path, most);
    let failed = |source| PlanError::file(path, source);
    let file = File::open(path).map_err(failed)?;
    let length = file.metadata().map_err(failed)?.len();
    let mut bytes = Vec::new();
    if length <= most {
        let reserved = bytes.try_reserve_exact(length as usize);
        reserved.map_err(|error| failed(error.into()))?;
        // The size of a pipe is not known in advance, so enforce the limit while reading too.
        file.take(most + 1)
            .read_to_end(&mut bytes)
            .map_err(failed)?;
    }
    if length.max(bytes.len() as u64) > most {
        return Err(too_large(&path.display().to_string(), most));
    }
    Ok(bytes)
}

/// Reads a file of text.
///
/// # Errors
/// If the file cannot be read, or is too large.
pub fn read_text(path: &Path) -> Result<String, PlanError> {
    let bytes = read_bytes(path, TEXT_BYTES_MAX)?;
    decode(&path.display().to_string(), bytes)
}

/// Decodes the contents of the file `name`.
///
/// # Errors
/// If the bytes are not text.
pub fn decode(name: &str, bytes: Vec<u8>) -> Result<String, PlanError> {
    let text = tepui_documents::into_text(bytes)
        .map_err(|why| PlanError::Mismatch(format!("{name}: {why}")))?;
    // Excel's "CSV (Macintosh)" ends lines with a carriage return alone.
    Ok(if text.contains('\n') || !text.contains('\r') {
        text
    } else {
        text.replace('\r', "\n")
    })
}

/// Checks that the planner can handle `count` items. `what` names them for the error: lines,
/// machines or tasks.
///
/// # Errors
/// If `count` is over the limit, or this process cannot allocate the memory for so many items.
pub fn check_count(count: usize, what: &str) -> Result<(), InvalidValue> {
    if count > ITEMS_MAX {
        return Err(InvalidValue::TooManyItems {
            count,
            what: what.to_owned(),
            max: ITEMS_MAX,
        });
    }
    // Probe with a fallible allocation now, because a later allocation failure would abort the
    // process. The probed memory is never written, so this is cheap.
    let mut probe: Vec<u8> = Vec::new();
    let reserved = probe.try_reserve_exact(count * ITEM_BYTES);
    std::hint::black_box(&probe);
    reserved.map_err(|_| InvalidValue::OutOfMemory {
        count,
        what: what.to_owned(),
        mib: (count * ITEM_BYTES) >> 20,
    })
}
