//! The file `.stdout.index` in a sandbox, which maps output offsets to files. The task can replace
//! any of these files at any time, so symlinks are never followed, and an invalid index is treated
//! as missing.

use super::limits::OLD_FILES_MAX;
use rustix::fs::{
    AtFlags, Mode, OFlags, ResolveFlags, SeekFrom, openat2, renameat, seek, unlinkat,
};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;

/// The size limit of an index file, twice what the maximum number of old files requires.
const INDEX_BYTES_MAX: u64 = 16 << 10;

/// The largest valid offset. With a larger one, adding a file's length could overflow.
const OFFSET_MAX: u64 = 1 << 62;

/// Records which file holds which part of one stream's output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Index {
    /// How much output was moved to old files or deleted. The rest is in the current file.
    pub(super) moved: u64,
    /// How many bytes at the start of the current file are already counted in `moved`, and so must
    /// be skipped.
    pub(super) stale: u64,
    /// Whether the stale bytes are a hole that is about to be cut out. Cutting the hole and
    /// updating the index cannot be done atomically, so readers inspect the file to see whether it
    /// has happened.
    pub(super) is_collapsing: bool,
    /// The rotated files, newest first. Together they contain the output just before `moved`.
    pub(super) old: Vec<OldFile>,
}

/// A rotated file. Its name changes with each rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OldFile {
    pub(super) inode: u64,
    pub(super) bytes: u64,
}

/// `stdout` or `stderr` of a sandbox, with its index and its old files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stream<'a> {
    pub(super) directory: &'a OwnedFd,
    pub(super) name: &'a str,
}

/// The name of the rotated file with this number. A new copy has the number 0 until it has been
/// added to the index.
pub(super) fn old_name(stream: &str, number: usize) -> String {
    match number {
        0 => format!(".{stream}.0"),
        _ => format!("{stream}.{number}"),
    }
}

/// Whether the file starts with data instead of a hole. Always true if its file system does not
/// report holes.
pub(super) fn starts_with_data(file: &File) -> bool {
    seek(file, SeekFrom::Data(0)) == Ok(0)
}

impl Stream<'_> {
    /// Opens a regular file of the sandbox.
    pub(super) fn open(self, name: &str, flags: OFlags) -> io::Result<File> {
        let mode = match flags.contains(OFlags::CREATE) {
            true => Mode::from_raw_mode(0o644),
            false => Mode::empty(),
        };
        // Without NONBLOCK, opening a named pipe would block.
        let flags = flags | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOCTTY;
        let resolve = ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
        let file = File::from(openat2(self.directory, name, flags, mode, resolve)?);
        match file.metadata()?.is_file() {
            true => Ok(file),
            false => Err(io::Error::other(format!("{name} is not a regular file"))),
        }
    }

    /// Creates an empty file called `name`, after removing any existing entry with that name.
    pub(super) fn create(self, name: &str) -> io::Result<File> {
        self.remove(name);
        self.open(name, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)
    }

    pub(super) fn remove(self, name: &str) {
        // The file usually does not exist, so ignore errors.
        let _ = unlinkat(self.directory, name, AtFlags::empty());
    }

    fn index_name(self) -> String {
        format!(".{}.index", self.name)
    }

    /// The index as it is stored.
    pub(super) fn stored_index(self) -> Index {
        let read = || {
            let file = self.open(&self.index_name(), OFlags::RDONLY).ok()?;
            let mut bytes = Vec::new();
            file.take(INDEX_BYTES_MAX).read_to_end(&mut bytes).ok()?;
            serde_json::from_slice::<Index>(&bytes).ok()
        };
        let is_valid = |index: &Index| {
            index.stale <= index.moved
                && index.moved <= OFFSET_MAX
                && index.old.len() <= OLD_FILES_MAX
        };
        read().filter(is_valid).unwrap_or_default()
    }

    /// Returns the index, corrected to match the actual state of the `current` file, and that
    /// file's length.
    pub(super) fn index(self, current: &File) -> io::Result<(Index, u64)> {
        let mut index = self.stored_index();
        let is_collapsed = index.is_collapsing && starts_with_data(current);
        let length = current.metadata()?.len();
        // If the file is shorter than its stale part, the task has truncated it.
        if is_collapsed || length < index.stale {
            index.stale = 0;
        }
        index.is_collapsing = false;
        Ok((index, length))
    }

    /// Atomically replaces the index file of this output stream with `index`, by writing a new file
    /// and renaming it.
    pub(super) fn store(self, index: &Index) -> io::Result<()> {
        let name = self.index_name();
        let new = format!("{name}.new");
        self.create(&new)?.write_all(&serde_json::to_vec(index)?)?;
        Ok(renameat(self.directory, &new, self.directory, &name)?)
    }
}
