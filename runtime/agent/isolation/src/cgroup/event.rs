//! Memory events of cgroup v1, which the kernel reports through file descriptors.

use super::files;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Signals that a container has reached its memory limit.
///
/// On cgroup v1 the kernel then kills one process, and the caller must kill the rest. On cgroup v2
/// the kernel kills the whole container.
#[derive(Debug)]
pub struct OutOfMemory {
    event: OwnedFd,
    directory: PathBuf,
}

impl OutOfMemory {
    /// Watches a v1 cgroup.
    ///
    /// # Errors
    /// If a system call fails.
    pub(super) fn watch(directory: &Path) -> Result<OutOfMemory, String> {
        Ok(OutOfMemory {
            event: subscribe(directory, "memory.oom_control", "")?,
            directory: directory.to_owned(),
        })
    }

    /// Waits for the next event, at most for `timeout`. Returns false if there was none, or if the
    /// cgroup was removed.
    #[must_use]
    pub fn wait(&self, timeout: Option<Duration>) -> bool {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let mut waiting = [PollFd::new(&self.event, PollFlags::IN)];
        // An interrupted wait is like one that timed out.
        let ready = poll(&mut waiting, timeout.as_ref()).unwrap_or(0) > 0;
        ready && self.happened()
    }

    /// Whether there was an event since the last call. Does not wait.
    #[must_use]
    pub fn happened(&self) -> bool {
        // The kernel also signals the descriptor when the cgroup is removed, which must not count
        // as an event.
        count(&self.event) > 0 && self.directory.exists()
    }
}

impl AsFd for OutOfMemory {
    /// Returns a file descriptor that becomes readable when an out-of-memory event has occurred.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.event.as_fd()
    }
}

impl AsRawFd for OutOfMemory {
    fn as_raw_fd(&self) -> i32 {
        self.event.as_raw_fd()
    }
}

/// Counts how often the kernel had to reclaim a container's memory. Cgroup v1 only.
#[derive(Debug)]
pub struct MemoryPressure {
    levels: [(OwnedFd, u64); 3],
}

impl MemoryPressure {
    pub(super) fn watch(directory: &Path) -> Result<MemoryPressure, String> {
        let level =
            |name| Ok::<_, String>((subscribe(directory, "memory.pressure_level", name)?, 0));
        Ok(MemoryPressure {
            levels: [level("low")?, level("medium")?, level("critical")?],
        })
    }

    /// How many events of low, medium and critical pressure there were since the start.
    pub fn counts(&mut self) -> [u64; 3] {
        self.levels.each_mut().map(|(event, total)| {
            *total += count(event);
            *total
        })
    }
}

/// Creates an eventfd, and asks the kernel to count the events of the cgroup's control file `file`
/// in it.
fn subscribe(directory: &Path, file: &str, argument: &str) -> Result<OwnedFd, String> {
    let path = directory.join(file);
    let failed = |error: std::io::Error| format!("cannot watch {}: {error}", path.display());
    let flags = EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK;
    let event = eventfd(0, flags).map_err(|error| failed(error.into()))?;
    let control = File::open(&path).map_err(failed)?;
    let request = format!("{} {} {argument}", event.as_raw_fd(), control.as_raw_fd());
    files::write(&directory.join("cgroup.event_control"), request.trim_end())?;
    Ok(event)
}

/// Reads and resets the counter of the eventfd `event`: the number of notifications since the last
/// call. Returns 0 if the read fails.
fn count(event: &OwnedFd) -> u64 {
    let mut count = [0; 8];
    match rustix::io::read(event, &mut count) {
        Ok(8) => u64::from_ne_bytes(count),
        _ => 0,
    }
}
