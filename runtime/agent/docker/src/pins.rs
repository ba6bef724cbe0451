//! Gives the engine volume paths that no task can tamper with.
//!
//! The engine mounts a volume by path, as root, and follows symlinks. A task that can write to a
//! directory on that path could swap in a symlink at the right moment. So the agent opens the
//! volume without following symlinks, and bind-mounts the open directory in a private place: it
//! *pins* the volume. The engine gets the pinned path.
//!
//! The pins are in a tmpfs, which also holds secret files. If the engine cannot see it, the paths
//! do not exist and the start fails. A running container has its own mounts, so the pins are
//! removed once it has started.

use crate::container::{SecretFile, Source};
use crate::directories;
use crate::error::Error;
use rustix::fs::{CWD, FileType, fstat};
use rustix::io::Errno;
use rustix::mount::{
    MountFlags, MountPropagationFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags, mount,
    mount_change, move_mount, open_tree, unmount,
};
use rustix::process::geteuid;
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::thread;
use tepui_isolation::launch::unshift;

/// The file name extension of a container's pin directory, which is next to the container's record
/// file.
const ENDING: &str = "pins";

/// The directory with the pins of a container that is being started. A pin is a private bind mount
/// of a volume, whose path no task can tamper with.
#[derive(Clone, Debug)]
pub(crate) struct Pins {
    directory: PathBuf,
}

/// The content that appears at a pinned path.
enum Pin<'a> {
    /// An open file or directory, as a detached mount.
    Mount(OwnedFd),
    Secret(&'a SecretFile),
}

impl Pins {
    /// The pins of the container whose record file is `record`. Creates nothing on disk yet.
    pub(crate) fn beside(record: &Path) -> Pins {
        Pins {
            directory: record.with_added_extension(ENDING),
        }
    }

    /// Pins each source, and returns the paths to pass to the engine, in the same order. `engine`
    /// is the engine's pid, if it is known. Blocks. Call [`Pins::remove`] afterwards, even after an
    /// error.
    ///
    /// # Errors
    /// If a path contains a symlink, or this process lacks permission to mount.
    pub(crate) fn make<'a>(
        &self,
        sources: impl Iterator<Item = &'a Source>,
        engine: Option<i32>,
    ) -> Result<Vec<PathBuf>, Error> {
        let mut paths = Vec::new();
        let mut pins = Vec::new();
        for source in sources {
            let pin = match source {
                Source::Secret(file) => Pin::Secret(file),
                Source::Unshifted(directory, namespace) => {
                    let opened = directories::open(directory)?;
                    let tree = detached(&opened).map_err(|error| self.failed(&error.into()))?;
                    unshift(&tree, namespace).map_err(|error| Error::Host {
                        action: "mount a volume",
                        reason: error.to_string(),
                    })?;
                    Pin::Mount(tree)
                }
                Source::Directory(directory) => {
                    let opened = directories::open(directory)?;
                    // No pin is needed for the operator's own directory, whose path no task can
                    // change. An agent that is not root cannot mount, but needs no pins either: its
                    // tasks run as its user, and can use the engine directly.
                    if directory.is_root() || !geteuid().is_root() {
                        // Avoid a trailing slash, because the path may be a file.
                        paths.push(directory.root.join(&directory.below).components().collect());
                        continue;
                    }
                    Pin::Mount(detached(&opened).map_err(|error| self.failed(&error.into()))?)
                }
            };
            let path = self.directory.join(pins.len().to_string());
            paths.push(path.clone());
            pins.push((path, pin));
        }
        if !pins.is_empty() {
            // Use a dedicated thread, because it cannot be reused after entering the engine's mount
            // namespace.
            let attached = thread::scope(|scope| {
                let attach = || self.attach(&pins, engine);
                let ended = thread::Builder::new().spawn_scoped(scope, attach)?.join();
                ended.unwrap_or_else(|_| Err(io::Error::other("a thread has failed")))
            });
            attached.map_err(|error| self.failed(&error))?;
        }
        Ok(paths)
    }

    fn attach(&self, pins: &[(PathBuf, Pin<'_>)], engine: Option<i32>) -> io::Result<()> {
        fs::create_dir(&self.directory)?;
        engine.map_or(Ok(()), use_mounts_of)?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        mount("tmpfs", &self.directory, "tmpfs", flags, c"mode=700")?;
        for (path, pin) in pins {
            match pin {
                Pin::Secret(file) => {
                    // Whatever the file's mode is, host users cannot enter the directory.
                    fs::write(path, &file.value)?;
                    fs::set_permissions(path, Permissions::from_mode(file.mode))?;
                    if let Some((user, group)) = file.owner {
                        chown(path, Some(user), group)?;
                    }
                }
                Pin::Mount(tree) => {
                    match FileType::from_raw_mode(fstat(tree)?.st_mode) {
                        FileType::Directory => fs::create_dir(path)?,
                        _ => fs::write(path, "")?,
                    }
                    move_mount(tree, "", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
                }
            }
        }
        Ok(())
    }

    /// Unmounts and removes the pins, if there are any. Never deletes the contents of a pinned
    /// volume. Blocks.
    pub(crate) fn remove(&self) {
        match self.try_remove() {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!("cannot remove {}: {error}", self.directory.display());
            }
            _ => {}
        }
    }

    fn try_remove(&self) -> io::Result<()> {
        let unless_no_mount = |result: Result<(), Errno>| match result {
            Err(Errno::INVAL | Errno::PERM) => Ok(()),
            result => result,
        };
        for pin in fs::read_dir(&self.directory)? {
            // Without private propagation, a volume's submounts would also be unmounted on the
            // host.
            let private = MountPropagationFlags::PRIVATE | MountPropagationFlags::REC;
            unless_no_mount(mount_change(pin?.path(), private))?;
        }
        unless_no_mount(unmount(&self.directory, UnmountFlags::DETACH))?;
        // Removing the directory also detaches whatever other mount namespaces have mounted on it.
        fs::remove_dir(&self.directory)
    }

    fn failed(&self, error: &io::Error) -> Error {
        Error::Host {
            action: "mount a volume",
            reason: match error.kind() {
                io::ErrorKind::PermissionDenied => String::from(
                    "this volume needs an agent that is root and may mount file systems",
                ),
                _ => format!("{}: {error}", self.directory.display()),
            },
        }
    }
}

/// Removes the pins in the `records` directory. An agent leaves them behind if it dies while
/// starting a container. Call this before any container is started. Blocks.
pub fn remove_pins(records: &Path) {
    let entries = fs::read_dir(records).into_iter().flatten().flatten();
    for directory in entries.map(|entry| entry.path()) {
        if directory.extension().is_some_and(|ending| ending == ENDING) && directory.is_dir() {
            Pins { directory }.remove();
        }
    }
}

/// Creates a detached bind mount of an open file or directory, including its submounts.
fn detached(opened: &OwnedFd) -> Result<OwnedFd, Errno> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH
        | OpenTreeFlags::AT_RECURSIVE;
    open_tree(opened, "", flags)
}

/// Moves this thread into a process's mount namespace. The engine and the agent may be in different
/// namespaces that do not share mounts.
fn use_mounts_of(pid: i32) -> io::Result<()> {
    let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
    if namespace.metadata()?.ino() == fs::metadata("/proc/thread-self/ns/mnt")?.ino() {
        return Ok(());
    }
    #[expect(
        deprecated,
        reason = "sound unless open files are unshared; the new one is unsafe"
    )]
    rustix::thread::unshare(UnshareFlags::FS)?;
    let mounts = Some(LinkNameSpaceType::Mount);
    Ok(move_into_link_name_space(namespace.as_fd(), mounts)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::Directory;
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_secret_file_has_its_owner_and_mode() {
        if !geteuid().is_root() {
            return tepui_needs::skip("only root can mount");
        }
        let around = tempfile::tempdir().unwrap();
        let source = Source::Secret(SecretFile {
            value: b"key".to_vec(),
            owner: Some((33, Some(7))),
            mode: 0o640,
        });
        let pins = Pins::beside(&around.path().join("c.1"));
        let paths = match pins.make([&source].into_iter(), None) {
            Err(error) if error.to_string().contains("may mount") => {
                return tepui_needs::skip("this process may not mount");
            }
            paths => paths.unwrap(),
        };
        let found = fs::metadata(&paths[0]);
        pins.remove();
        let found = found.unwrap();
        assert_eq!(
            (found.uid(), found.gid(), found.mode() & 0o777),
            (33, 7, 0o640)
        );
    }

    #[test]
    fn a_pin_can_undo_an_id_map() {
        if !geteuid().is_root() {
            return tepui_needs::skip("only root can mount");
        }
        let around = tempfile::tempdir().unwrap();
        let root = around.path().join("volume");
        fs::create_dir(&root).unwrap();
        chown(&root, Some(100_033), Some(100_007)).unwrap();
        let ids = tepui_isolation::spec::IdMap {
            first: 100_000,
            count: 100,
        };
        let namespace = tepui_isolation::launch::unshifting_namespace(ids).unwrap();
        let path = format!("/proc/self/fd/{}", namespace.as_raw_fd());
        let directory = Directory {
            root,
            below: PathBuf::new(),
            is_created: false,
        };
        let source = Source::Unshifted(directory, path.into());
        let pins = Pins::beside(&around.path().join("c.1"));
        let paths = pins.make([&source].into_iter(), None);
        let found = paths.map(|paths| fs::metadata(&paths[0]));
        pins.remove();
        let found = found.unwrap().unwrap();
        assert_eq!((found.uid(), found.gid()), (33, 7));
    }

    #[test]
    fn a_pin_keeps_its_directory_until_the_next_agent_removes_it() {
        if !geteuid().is_root() {
            return tepui_needs::skip("only root can mount");
        }
        let around = tempfile::tempdir().unwrap();
        let at = |name: &str| around.path().join(name);
        fs::create_dir_all(at("shared/x")).unwrap();
        fs::write(at("shared/x/file"), "own").unwrap();
        let source = Source::Directory(Directory {
            root: at("shared"),
            below: "x".into(),
            is_created: false,
        });
        let paths = match Pins::beside(&at("c.1")).make([&source].into_iter(), None) {
            Err(error) if error.to_string().contains("may mount") => {
                return tepui_needs::skip("this process may not mount");
            }
            paths => paths.unwrap(),
        };
        fs::rename(at("shared/x"), at("shared/y")).unwrap();
        symlink("/etc", at("shared/x")).unwrap();
        let read = fs::read_to_string(paths[0].join("file"));
        remove_pins(around.path());
        assert_eq!(read.unwrap(), "own");
        assert!(!at("c.1.pins").exists() && at("shared/y/file").exists());
    }
}
