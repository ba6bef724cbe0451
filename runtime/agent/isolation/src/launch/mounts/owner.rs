//! Changes the owner of files to the user that the container's program runs as.

use super::super::Explain;
use super::tree::is_directory;
use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Stat, Uid, chownat, fstat, openat};
use rustix::io::Errno;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// The maximum depth for changing owners. Each level holds file descriptors open.
pub(super) const DEPTH_MAX: usize = 256;

/// Changes the owner of an open file, and its group unless that is `None`.
pub(in super::super) fn set_owner(
    file: impl AsFd,
    user: u32,
    group: Option<u32>,
) -> Result<(), Errno> {
    let user = Uid::from_raw_unchecked(user);
    let group = group.map(Gid::from_raw_unchecked);
    // Unlike `fchown`, this also accepts files that are open only as a path.
    chownat(file, "", Some(user), group, AtFlags::EMPTY_PATH)
}

/// Makes `owner` (user and group) the owner of a file, or of a directory and all its contents. Does
/// nothing if the user already owns the file or directory itself, because a volume can have
/// millions of files, and other running containers may be using them.
pub(in super::super) fn give(file: &OwnedFd, owner: (u32, u32)) -> Result<(), String> {
    let what = "give a file to the program's user";
    if fstat(file).cannot(what)?.st_uid == owner.0 {
        return Ok(());
    }
    let new_owner = |found: &Stat| (!has_other_names(found)).then_some(owner);
    change_owners(file, &new_owner).cannot(what)
}

/// Whether a file has several hard links. One of its names may then be outside the directory whose
/// owners are being changed.
pub(super) fn has_other_names(found: &Stat) -> bool {
    FileType::from_raw_mode(found.st_mode) != FileType::Directory && found.st_nlink > 1
}

/// Returns a file's new user and group, or `None` to leave the file as it is.
type NewOwner<'a> = &'a dyn Fn(&Stat) -> Option<(u32, u32)>;

/// Changes the owner of a file, or of a directory and all its contents.
pub(super) fn change_owners(file: &OwnedFd, new_owner: NewOwner<'_>) -> Result<(), Errno> {
    if is_directory(file)? {
        change_contents(file.as_fd(), new_owner, 0)?;
    }
    // Change the directory's own owner last. If this process dies before that, the next start sees
    // the old owner and repeats the work.
    match new_owner(&fstat(file)?) {
        Some((user, group)) => set_owner(file, user, Some(group)),
        None => Ok(()),
    }
}

fn change_contents(
    directory: BorrowedFd<'_>,
    new_owner: NewOwner<'_>,
    depth: usize,
) -> Result<(), Errno> {
    if depth > DEPTH_MAX {
        return Ok(());
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let mut directory = Dir::new(openat(directory, ".", flags, Mode::empty())?)?;
    while let Some(entry) = directory.read() {
        let entry = entry?;
        let name = entry.file_name();
        if [c".", c".."].contains(&name) {
            continue;
        }
        // Open the entry and work with the descriptor, because another container may replace the
        // entry at any time.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = match openat(directory.fd()?, name, flags, Mode::empty()) {
            Err(Errno::NOENT) => continue,
            file => file?,
        };
        let found = fstat(&file)?;
        if FileType::from_raw_mode(found.st_mode) == FileType::Directory {
            change_contents(file.as_fd(), new_owner, depth + 1)?;
        }
        // As for the top directory, the old owner shows that the contents are not finished.
        if let Some((user, group)) = new_owner(&found) {
            set_owner(&file, user, Some(group))?;
        }
    }
    Ok(())
}

/// Makes `owner` the owner of a file or pipe that the program writes to. Devices such as
/// `/dev/null` keep their owner.
pub(in super::super) fn give_output(file: BorrowedFd<'_>, owner: (u32, u32)) {
    let found = fstat(file).ok();
    // Skip a file that already has the right owner. Even a change to the same owner is written to
    // disk, and wakes processes that watch the file.
    let found = found.filter(|found| (found.st_uid, found.st_gid) != owner);
    let kind = found.map(|found| FileType::from_raw_mode(found.st_mode));
    if matches!(kind, Some(FileType::RegularFile | FileType::Fifo)) {
        // Ignore errors: the program can write to the open descriptor regardless of the file's
        // owner.
        let _ = set_owner(file, owner.0, Some(owner.1));
    }
}
