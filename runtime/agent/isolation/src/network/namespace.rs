//! Persistent network namespaces, which a bind mount keeps alive without any process.

use super::loopback;
use nix::sched::{CloneFlags, setns, unshare};
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use rustix::process::geteuid;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::thread;

/// The magic number of nsfs, the file system of namespace files.
const NAMESPACE_FS: u64 = 0x6e73_6673;

/// The maximum number of mounts to remove from a namespace file. Several can be stacked on it if an
/// agent died at the wrong moment.
const LAYERS_MAX: usize = 8;

/// Creates a namespace with only a loopback interface, and bind-mounts it at `path`.
///
/// # Errors
/// If the file exists, or a system call fails.
pub(crate) fn create(path: &Path) -> Result<(), String> {
    let created = File::create_new(path).and_then(|_| {
        let made = in_thread(|| {
            unshare(CloneFlags::CLONE_NEWNET)?;
            loopback::up()?;
            Ok(mount_bind("/proc/thread-self/ns/net", path)?)
        });
        if made.is_err() {
            // Remove the file again. Ignore errors from that, so that the original error is
            // reported.
            let _ = fs::remove_file(path);
        }
        made
    });
    created.map_err(|error| match geteuid().is_root() {
        true => format!(
            "cannot create a network namespace at {}: {error}",
            path.display()
        ),
        false => String::from("containers have networks only if the agent runs as root"),
    })
}

/// Whether a namespace is mounted at `path`. The mount does not survive a reboot.
pub fn exists(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|found| u64::try_from(found.f_type) == Ok(NAMESPACE_FS))
}

/// Removes the namespace file, if it exists. The namespace disappears when its last process exits.
///
/// # Errors
/// If a system call fails.
pub fn remove(path: &Path) -> io::Result<()> {
    for _ in 0..LAYERS_MAX {
        if !exists(path) {
            break;
        }
        unmount(path, UnmountFlags::DETACH)?;
    }
    // Deleting the file also detaches the copies of this mount in other mount namespaces.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Runs `work` in the network namespace at `path`, for example to open a connection to a container.
/// Sockets remain in the namespace in which they were opened.
///
/// # Errors
/// When this process may not enter the namespace.
pub fn within<T: Send>(path: &Path, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    in_thread(|| {
        setns(File::open(path)?, CloneFlags::CLONE_NEWNET)?;
        Ok(work())
    })
}

/// Runs `work` on a new thread, so that the caller's network namespace does not change.
fn in_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, work)?;
        let failed = || io::Error::other("the thread in the network namespace panicked");
        thread.join().unwrap_or_else(|_| Err(failed()))
    })
}
