//! Hides directories of the host from a container that has no root file system of its own.

use super::super::Explain;
use super::filesystem;
use crate::launch::Error;
use crate::spec::Process;
use nix::sched::{CloneFlags, setns, unshare};
use rustix::fs::{CWD, Mode, OFlags, Stat, fchmod, fstat, mkdirat, open, openat, stat};
use rustix::io::Errno;
use rustix::mount::{
    MountAttrFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags, move_mount, open_tree, unmount,
};
use rustix::process::fchdir;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::thread;

const DIRECTORY: OFlags = OFlags::DIRECTORY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// Creates an in-memory file system that contains only these empty directories.
pub(super) fn make(directories: &[PathBuf]) -> Result<OwnedFd, String> {
    let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    let cover = filesystem("tmpfs", &[("mode", "755"), ("size", "4k")], attributes)?;
    for directory in directories {
        make_directory(&cover, directory).cannot(format_args!("create {}", directory.display()))?;
    }
    Ok(cover)
}

/// Opens the directory `path` below `start`, creating any missing components. Does not follow
/// symlinks.
fn make_directory(start: &OwnedFd, path: &Path) -> Result<OwnedFd, Errno> {
    let mode = Mode::from_raw_mode(0o755);
    let mut directory = openat(start, ".", DIRECTORY, Mode::empty())?;
    for name in path.trim_prefix("/") {
        let is_new = mkdirat(&directory, name, mode).is_ok();
        directory = openat(&directory, name, DIRECTORY, Mode::empty())?;
        if is_new {
            // Set the mode explicitly, because the agent's umask may have made the directory
            // inaccessible to other users.
            fchmod(&directory, mode)?;
        }
    }
    Ok(directory)
}

/// Makes a hidden directory of the host visible at `target` in the running container of `process`.
/// Does nothing if it is visible there already.
///
/// # Errors
/// When the container has exited, or a system call fails.
pub fn uncover(process: Process, source: &Path, target: &Path) -> Result<(), Error> {
    let what = format!("mount {}", target.display());
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let copy = open_tree(CWD, source, flags).map_err(Error::host(&what))?;
    let namespace =
        File::open(format!("/proc/{}/ns/mnt", process.pid)).map_err(Error::host(&what))?;
    // Verify the process after opening its files, because its pid may have been reused.
    if !process.exists() {
        return Err(Error::Exited);
    }
    let within = || {
        // A thread can switch mount namespaces only after it has unshared its working directory.
        unshare(CloneFlags::CLONE_FS).cannot(&what)?;
        setns(&namespace, CloneFlags::CLONE_NEWNS).cannot(&what)?;
        attach(&copy, target).cannot(&what)
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, within);
        let joined = thread.cannot(&what)?.join();
        joined.unwrap_or_else(|_| Err(format!("cannot {what}")))
    })
    .map_err(Error::Mount)
}

fn attach(copy: &OwnedFd, target: &Path) -> Result<(), Errno> {
    let identity = |found: Stat| (found.st_dev, found.st_ino);
    if stat(target).map(identity) == Ok(identity(fstat(copy)?)) {
        return Ok(());
    }
    let (above, name) = target
        .parent()
        .zip(target.file_name())
        .ok_or(Errno::INVAL)?;
    let above = make_directory(&open("/", DIRECTORY, Mode::empty())?, above)?;
    fchdir(&above)?;
    // Remove a stale mount of a deleted directory with the same name. Usually there is none, so
    // ignore errors.
    let _ = unmount(name, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
    let point = make_directory(&above, Path::new(name))?;
    let both = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(copy, "", &point, "", both)
}
