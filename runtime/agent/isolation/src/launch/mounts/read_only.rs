//! Restricts mounts: makes them read-only, or stops symlinks in them from being followed.

use super::super::Explain;
use crate::mountinfo::unescape;
use rustix::fs::{
    AtFlags, Mode, OFlags, ResolveFlags, StatVfsMountFlags, StatxFlags, fstatvfs, openat2, statx,
};
use rustix::io::Errno;
use rustix::mount::{MountFlags, mount_remount};
use std::collections::BTreeSet;
use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;

/// Makes one attached mount read-only. `mount` is its root.
pub(super) fn protect(mount: &OwnedFd) -> Result<(), String> {
    remount(mount, MountFlags::RDONLY).cannot("make a mount read-only")
}

/// Keeps programs from following the links in one attached mount. `mount` is its root.
pub(super) fn disable_links(mount: &OwnedFd) -> Result<(), String> {
    remount(mount, MountFlags::NOSYMFOLLOW).cannot("disable the links in a mount")
}

/// Disables the set-user-id programs and the devices in one attached mount. `mount` is its root.
pub(super) fn disable_privileges(mount: &OwnedFd) -> Result<(), String> {
    remount(mount, MountFlags::NOSUID | MountFlags::NODEV).cannot("restrict a mount")
}

fn remount(mount: &OwnedFd, added: MountFlags) -> Result<(), Errno> {
    // A remount must repeat the mount's existing flags, or the kernel clears them.
    let settings = fstatvfs(mount)?.f_flag;
    let kept = [
        (StatVfsMountFlags::NOSUID, MountFlags::NOSUID),
        (StatVfsMountFlags::NODEV, MountFlags::NODEV),
        (StatVfsMountFlags::NOEXEC, MountFlags::NOEXEC),
    ];
    let kept = kept
        .iter()
        .filter(|(setting, _)| settings.contains(*setting));
    let flags = kept.fold(MountFlags::BIND | added, |flags, (_, flag)| flags | *flag);
    // This `/proc` path always refers to the open mount, even if something else is now at its
    // original path.
    mount_remount(format!("/proc/self/fd/{}", mount.as_raw_fd()), flags, "")
}

/// Makes an attached mount read-only, with all mounts below it.
pub(super) fn protect_all(mount: &OwnedFd) -> Result<(), String> {
    protect(mount)?;
    let what = "make all mounts of a volume read-only";
    let id = |file: &OwnedFd| {
        let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID);
        found.map(|found| found.stx_mnt_id)
    };
    let top = id(mount).cannot(what)?;
    let table = fs::read_to_string("/proc/self/mountinfo").cannot(what)?;
    let entries: Vec<Entry> = table.lines().filter_map(Entry::parse).collect();
    let top_path = entries
        .iter()
        .find(|entry| entry.id == top)
        .map(|entry| &entry.path)
        .ok_or("cannot find the mounts of a volume")?;
    // `mountinfo` lists each mount after its parent, so one pass finds all submounts.
    let mut inside = BTreeSet::from([top]);
    for entry in &entries {
        if !inside.contains(&entry.parent) || !inside.insert(entry.id) {
            continue;
        }
        let path = entry.path.strip_prefix(top_path).cannot(what)?;
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        let found = openat2(mount, path, flags, Mode::empty(), resolve).cannot(what)?;
        // Skip a mount that is hidden by another one. The container cannot reach it either.
        if id(&found).cannot(what)? == entry.id {
            remount(&found, MountFlags::RDONLY).cannot(what)?;
        }
    }
    Ok(())
}

/// A line of `/proc/self/mountinfo`.
struct Entry {
    id: u64,
    parent: u64,
    path: PathBuf,
}

impl Entry {
    fn parse(line: &str) -> Option<Entry> {
        let mut fields = line.split(' ');
        Some(Entry {
            id: fields.next()?.parse().ok()?,
            parent: fields.next()?.parse().ok()?,
            path: unescape(fields.nth(2)?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaped_paths_are_decoded() {
        let line = r"36 35 98:0 /m /a\040b\134c rw,noatime master:1 - ext3 /dev/root rw";
        let entry = Entry::parse(line).unwrap();
        assert_eq!((entry.id, entry.parent), (36, 35));
        assert_eq!(entry.path, PathBuf::from(r"/a b\c"));
        assert_eq!(unescape(r"\04"), PathBuf::from(r"\04"));
    }
}
