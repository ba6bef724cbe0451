//! Safe access to directories in which a task can replace any entry with a symlink at any time. The
//! agent may be root, so it uses directory descriptors and never follows symlinks.

use super::user::User;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, chmodat, mkdirat, openat};
use rustix::io::Errno;
use rustix::path::Arg;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Component, Path, PathBuf};

/// Opens a directory to list it.
///
/// # Errors
/// When it is missing, or a link, or its permissions do not allow it.
pub fn open_directory(around: impl AsFd, name: impl Arg) -> Result<OwnedFd, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(around, name, flags, Mode::empty())
}

/// Opens a directory only to access its entries by name, which requires no read permission.
///
/// # Errors
/// If it is missing, or is a symlink.
pub fn enter_directory(around: impl AsFd, name: impl Arg) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(around, name, flags, Mode::empty())
}

/// Like [`enter_directory`], but refuses a directory on which something is mounted: a task that is
/// root can mount any directory of the host in its sandbox.
///
/// # Errors
/// When it is missing, or a link, or a mount point.
pub fn enter_same_mount(around: &OwnedFd, name: impl Arg) -> io::Result<OwnedFd> {
    let entered = enter_directory(around, name)?;
    if mount_id(&entered)? != mount_id(around)? {
        return Err(Errno::XDEV.into());
    }
    Ok(entered)
}

/// The number of the mount to which an open directory belongs.
fn mount_id(directory: &OwnedFd) -> io::Result<String> {
    let path = format!("/proc/self/fdinfo/{}", directory.as_raw_fd());
    let info = fs::read_to_string(path)?;
    let id = info.lines().find(|line| line.starts_with("mnt_id:"));
    id.map(str::to_owned)
        .ok_or_else(|| io::Error::other("the kernel does not report mount IDs"))
}

/// A `/proc` path to an open directory or file, valid while it stays open, even if it is moved.
/// Only this process, or a child before `exec`, can use the path.
#[must_use]
pub fn path_of(directory: &impl AsRawFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()))
}

/// Gives the owner of an open directory all permissions.
///
/// # Errors
/// If a system call fails.
pub fn unlock(directory: &OwnedFd) -> Result<(), Errno> {
    chmodat(CWD, path_of(directory), Mode::RWXU, AtFlags::empty())
}

/// Opens the parent directory of `path`, which is relative to a sandbox, creating missing
/// directories. Also returns the last component of `path`.
///
/// # Errors
/// If `path` escapes the sandbox, or an I/O operation fails.
pub(crate) fn open_around<'a>(
    sandbox: &Path,
    path: &'a str,
    user: &User,
) -> Result<(File, &'a OsStr), String> {
    let mut parts = Vec::new();
    for part in Path::new(path).components() {
        match part {
            Component::CurDir => {}
            Component::Normal(part) => parts.push(part),
            _ => return Err(format!("'{path}' leads out of the sandbox")),
        }
    }
    let name = parts.pop().ok_or("it has no path in the sandbox")?;
    let failed = |error: Errno| format!("cannot open the parent directory of '{path}': {error}");
    let mut directory = File::open(sandbox).map_err(|error| error.to_string())?;
    for part in parts {
        // Create the directory with mode 0o777, as `fs::create_dir` does.
        let created = mkdirat(&directory, part, Mode::from_raw_mode(0o777));
        directory = open_directory(&directory, part)
            .map(File::from)
            .map_err(failed)?;
        match created {
            Err(Errno::EXIST) => {}
            result => result
                .map_err(failed)
                .and_then(|()| user.give_file(&directory))?,
        }
    }
    Ok((directory, name))
}
