//! Moves the start of a long file to old files.
//!
//! The process may be killed after any step. The index is always stored before the step that it
//! describes, readers are correct in each state, and the next rotation completes what is left.

use super::index::{Index, OldFile, Stream, old_name, starts_with_data};
use super::limits::Limit;
use rustix::fs::{AtFlags, FallocateFlags, OFlags, fallocate, renameat, statat};
use std::fs::{File, Permissions};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::RangeInclusive;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

/// Whether output in this directory can be rotated without loss, which requires hole punching.
#[must_use]
pub fn is_supported(directory: &Path) -> bool {
    let punched = tempfile::tempfile_in(directory).and_then(|file| punch(&file, 1));
    // A full disk does not mean that the feature is missing: space may be freed later.
    !punched.is_err_and(|error| error.kind() == io::ErrorKind::Unsupported)
}

fn punch(file: &File, bytes: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(fallocate(file, flags, 0, bytes)?)
}

impl Stream<'_> {
    /// Rotates the stream if it exceeds `limit`. Returns the range of file lengths that require no
    /// further work. `seen` is a length that the file has had since the last rotation.
    /// `may_shorten` is called with the file's inode.
    pub(super) fn rotate(
        self,
        limit: Limit,
        seen: u64,
        may_shorten: impl FnOnce(u64) -> bool,
    ) -> io::Result<RangeInclusive<u64>> {
        assert!(limit.file_bytes > 0, "the caller skips a disabled limit");
        let current = self.open(self.name, OFlags::RDWR)?;
        let found = current.metadata()?;
        if found.nlink() != 1 {
            // The other hard link could be a file of the host.
            return Err(io::Error::other("the file has another hard link"));
        }
        let (mut index, length) = self.index(&current)?;
        if length < seen {
            // The task has truncated the file, as `> stdout` does.
            index = self.start_over(&current, seen, limit)?;
        } else if index != self.stored_index() {
            self.store(&index)?;
        }
        self.rename_old(&index);
        // The kernel does not cut out the last byte of a file.
        let due = (length - index.stale).saturating_sub(1) / limit.file_bytes;
        let end = index.stale + due * limit.file_bytes;
        // A fast writer may be ahead by more than the limit keeps. Skip copying the excess.
        let excess = due.saturating_sub(limit.old_files as u64) * limit.file_bytes;
        if excess > 0 {
            self.discard(&current, &mut index, excess, limit)?;
        }
        while index.stale < end {
            match self.move_one(&current, &mut index, limit) {
                Ok(()) => {}
                // The task has truncated the file in the meantime.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(error),
                // On a full disk, deleting output is the only way to free space.
                Err(_) => {
                    let rest = end - index.stale;
                    self.discard(&current, &mut index, rest, limit)?;
                }
            }
        }
        let rest = length - index.stale;
        if index.stale > 0 {
            punch(&current, index.stale)?;
            // Readers detect the collapse by the end of the hole, so the hole must be visible.
            if !starts_with_data(&current) && may_shorten(found.ino()) {
                self.collapse(&current, &mut index)?;
            }
        }
        Ok(index.stale + rest..=index.stale.saturating_add(limit.file_bytes))
    }

    /// Records that all of `current` is new output, following a file of length `seen`. The offsets
    /// of output that the task deleted must not be reused.
    pub(super) fn start_over(self, current: &File, seen: u64, limit: Limit) -> io::Result<Index> {
        let stored = self.stored_index();
        let mut index = Index {
            moved: stored.moved + seen.saturating_sub(stored.stale),
            ..Index::default()
        };
        self.discard(current, &mut index, 0, limit)?;
        Ok(index)
    }

    /// Copies the next bytes of the current file to a new old file. `index` changes only with
    /// success.
    fn move_one(self, mut current: &File, index: &mut Index, limit: Limit) -> io::Result<()> {
        let mut copy = self.create(&old_name(self.name, 0))?;
        let found = current.metadata()?;
        // The same users must be able to read it. This fails only if the agent is not root.
        let _ = fchown(&copy, Some(found.uid()), Some(found.gid()));
        copy.set_permissions(Permissions::from_mode(found.mode() & 0o666))?;
        current.seek(SeekFrom::Start(index.stale))?;
        let bytes = io::copy(&mut current.take(limit.file_bytes), &mut copy)?;
        if bytes < limit.file_bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let inode = copy.metadata()?.ino();
        let mut next = index.clone();
        next.moved += bytes;
        next.stale += bytes;
        next.old.insert(0, OldFile { inode, bytes });
        next.old.truncate(limit.old_files);
        self.store(&next)?;
        self.rename_old(&next);
        *index = next;
        Ok(())
    }

    /// Discards the next `bytes` of the current file, and all output before them.
    fn discard(
        self,
        current: &File,
        index: &mut Index,
        bytes: u64,
        limit: Limit,
    ) -> io::Result<()> {
        index.moved += bytes;
        index.stale += bytes;
        index.old.clear();
        let stored = self.store(index);
        (0..=limit.old_files).for_each(|number| self.remove(&old_name(self.name, number)));
        if index.stale > 0 {
            punch(current, index.stale)?;
        }
        // If the first write failed on a full disk, space has been freed now.
        stored.or_else(|_| self.store(index))
    }

    /// Renames the old files that still have the number from before the last change of the index.
    fn rename_old(self, index: &Index) {
        for (place, old) in index.old.iter().enumerate().rev() {
            let [from, to] = [place, place + 1].map(|number| old_name(self.name, number));
            let found = statat(self.directory, &from, AtFlags::SYMLINK_NOFOLLOW);
            if found.is_ok_and(|found| found.st_ino == old.inode) {
                // If the task has a directory of that name, the next rotation replaces this file.
                let _ = renameat(self.directory, &from, self.directory, &to);
            }
        }
    }

    /// Cuts the hole out of the current file.
    fn collapse(self, current: &File, index: &mut Index) -> io::Result<()> {
        index.is_collapsing = true;
        self.store(index)?;
        // Only some file systems support this. In others, the hole stays.
        if fallocate(current, FallocateFlags::COLLAPSE_RANGE, 0, index.stale).is_ok() {
            index.stale = 0;
        }
        index.is_collapsing = false;
        self.store(index)
    }
}
