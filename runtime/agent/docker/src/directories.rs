//! Opens the host directories that a container mounts, without following symlinks. Docker itself
//! would follow symlinks in these paths, including those that a task has planted.

use crate::container::Directory;
use crate::error::Error;
use rustix::fs::{
    CWD, Gid, Mode, OFlags, ResolveFlags, Stat, Uid, fchmod, fchown, fstat, mkdirat, openat,
    openat2,
};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::path::Component;

/// Opens a file or directory with `O_PATH`. Creates missing directories if `directory.is_created`
/// is set. Blocks.
///
/// # Errors
/// If the path contains a symlink, or does not exist and may not be created.
pub(crate) fn open(directory: &Directory) -> Result<OwnedFd, Error> {
    let path = directory.root.join(&directory.below);
    walk(directory).map_err(|error| Error::Host {
        action: "mount a volume",
        reason: match error {
            Errno::LOOP => format!("{}: links are not allowed in its path", path.display()),
            error => format!("{}: {error}", path.display()),
        },
    })
}

fn walk(directory: &Directory) -> Result<OwnedFd, Errno> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let root = openat(CWD, &directory.root, flags, Mode::empty())?;
    // New directories get the owner and mode of `directory.root`, so that a task can write to the
    // directories that are created in its sandbox.
    let like = fstat(&root)?;
    let mut current: OwnedFd = root;
    for part in directory.below.components() {
        let Component::Normal(name) = part else {
            continue;
        };
        let enter = || {
            let within = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
            openat2(&current, name, flags, Mode::empty(), within)
        };
        let entered = match enter() {
            Err(Errno::NOENT) if directory.is_created => create(&current, name, &like)?,
            entered => entered?,
        };
        current = entered;
    }
    Ok(current)
}

fn create(around: &OwnedFd, name: &OsStr, like: &Stat) -> Result<OwnedFd, Errno> {
    mkdirat(around, name, Mode::RWXU)?;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let made = openat(around, name, flags, Mode::empty())?;
    require_new(&made)?;
    let user = Uid::from_raw(like.st_uid);
    let group = Gid::from_raw(like.st_gid);
    fchown(&made, Some(user), Some(group))?;
    fchmod(&made, Mode::from_raw_mode((like.st_mode & 0o1777) | 0o755))?;
    Ok(made)
}

/// Checks that the open directory is the one that the agent has just created. In between, a task
/// could have renamed another directory to that name, and the agent must not change that
/// directory's owner and mode.
fn require_new(directory: &OwnedFd) -> Result<(), Errno> {
    let is_own = fstat(directory)?.st_uid == rustix::process::geteuid().as_raw();
    // Every directory has `.` and `..`.
    let is_empty = rustix::fs::Dir::read_from(directory)?.nth(2).is_none();
    if is_own && is_empty {
        Ok(())
    } else {
        Err(Errno::EXIST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_directory_with_contents_is_not_taken_for_a_new_one() {
        let directory = tempfile::tempdir().unwrap();
        let check = || require_new(&fs::File::open(directory.path()).unwrap().into());
        assert_eq!(check(), Ok(()));
        fs::write(directory.path().join("file"), "").unwrap();
        assert_eq!(check(), Err(Errno::EXIST));
    }

    #[test]
    fn directories_are_created_and_links_refused() {
        let around = tempfile::tempdir().unwrap();
        let root = around.path().join("sandbox");
        fs::create_dir(&root).unwrap();
        fs::write(root.join("file"), "").unwrap();
        symlink(around.path(), root.join("out")).unwrap();
        let try_create = |below: &str| {
            let directory = Directory {
                root: root.clone(),
                below: below.into(),
                is_created: below != "only/read",
            };
            open(&directory).map(drop)
        };
        for fine in ["", ".", "file", "a/b/c", "a"] {
            assert_eq!(try_create(fine), Ok(()), "{fine}");
        }
        assert!(root.join("a/b/c").is_dir());
        for below in ["out", "out/x", "file/x", "only/read"] {
            assert!(try_create(below).is_err(), "{below}");
        }
        assert!(!around.path().join("x").exists() && !root.join("only").exists());
    }
}
