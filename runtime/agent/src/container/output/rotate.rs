//! Rotates an output file, by moving its start into numbered files.
//!
//! The process may be killed after any step. The index is always stored before the step that it
//! describes, so readers get correct results in every state, and the next rotation completes any
//! unfinished steps.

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
    // Only an `Unsupported` error shows that hole punching is missing. Other errors, such as a full
    // disk, may be temporary.
    !punched.is_err_and(|error| error.kind() == io::ErrorKind::Unsupported)
}

fn punch(file: &File, bytes: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(fallocate(file, flags, 0, bytes)?)
}

impl Stream<'_> {
    /// Rotates the stream if it exceeds `limit`. Returns the range of file lengths that require no
    /// further work. `seen` is a length that the file has had since the last rotation, and is used
    /// to detect truncation. `may_shorten` is called with the file's inode, and decides whether
    /// rotated bytes may be cut out of the file instead of being left as a hole.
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
            // Do not rotate a file with several hard links. The task could have linked a file of
            // the host here.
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
        // Always leave at least one byte, because the kernel refuses to cut out a range that
        // reaches the end of the file.
        let due = (length - index.stale).saturating_sub(1) / limit.file_bytes;
        let end = index.stale + due * limit.file_bytes;
        // A fast writer may have written more than all rotated files can hold. Skip copying the
        // excess, which would be deleted anyway.
        let excess = due.saturating_sub(limit.old_files as u64) * limit.file_bytes;
        if excess > 0 {
            self.discard(&current, &mut index, excess, limit)?;
        }
        while index.stale < end {
            match self.move_one(&current, &mut index, limit) {
                Ok(()) => {}
                // The task has truncated the file in the meantime.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(error),
                // The output could not be moved, so discard it: on a full disk, that is the only
                // way to free space.
                Err(_) => {
                    let rest = end - index.stale;
                    self.discard(&current, &mut index, rest, limit)?;
                }
            }
        }
        let rest = length - index.stale;
        if index.stale > 0 {
            punch(&current, index.stale)?;
            // Cut out the hole only if the file system reports it. Readers detect a finished cut by
            // the hole's disappearance.
            if !starts_with_data(&current) && may_shorten(found.ino()) {
                self.collapse(&current, &mut index)?;
            }
        }
        Ok(index.stale + rest..=index.stale.saturating_add(limit.file_bytes))
    }

    /// Updates the index after the task has truncated the file, which had the length `seen`.
    /// Everything now in `current` is new output. It gets new offsets, because the offsets of the
    /// deleted output must not be reused.
    pub(super) fn start_over(self, current: &File, seen: u64, limit: Limit) -> io::Result<Index> {
        let stored = self.stored_index();
        let mut index = Index {
            moved: stored.moved + seen.saturating_sub(stored.stale),
            ..Index::default()
        };
        self.discard(current, &mut index, 0, limit)?;
        Ok(index)
    }

    /// Copies the next bytes of the current file to a new rotated file. Updates `index` only on
    /// success.
    fn move_one(self, mut current: &File, index: &mut Index, limit: Limit) -> io::Result<()> {
        let mut copy = self.create(&old_name(self.name, 0))?;
        let found = current.metadata()?;
        // Give the copy the same owner, so that the same users can read it. This fails only if the
        // agent is not root.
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
        // Retry storing the index. If the first attempt failed on a full disk, space has been freed
        // now.
        stored.or_else(|_| self.store(index))
    }

    /// Renames the rotated files whose numbers do not match the index yet.
    fn rename_old(self, index: &Index) {
        for (place, old) in index.old.iter().enumerate().rev() {
            let [from, to] = [place, place + 1].map(|number| old_name(self.name, number));
            let found = statat(self.directory, &from, AtFlags::SYMLINK_NOFOLLOW);
            if found.is_ok_and(|found| found.st_ino == old.inode) {
                // This fails if the task has created a directory with the new name. The next
                // rotation then replaces this file.
                let _ = renameat(self.directory, &from, self.directory, &to);
            }
        }
    }

    /// Removes the first `index.stale` bytes, which are a hole, from the current output file, if
    /// the file system supports that.
    fn collapse(self, current: &File, index: &mut Index) -> io::Result<()> {
        index.is_collapsing = true;
        self.store(index)?;
        // Remove the hole at the start of the file, where the stale output was. Only some file
        // systems support this. On the others the call fails, and the hole stays in the file.
        if fallocate(current, FallocateFlags::COLLAPSE_RANGE, 0, index.stale).is_ok() {
            index.stale = 0;
        }
        index.is_collapsing = false;
        self.store(index)
    }
}
