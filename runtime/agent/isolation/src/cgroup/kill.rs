//! Kills all processes in a cgroup.

use super::directory::Directory;
use super::files::{try_write, write};
use super::hierarchy::{Controller, Version};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

/// How long to wait for all processes to freeze. A process that hangs in the kernel may never
/// freeze.
const FREEZE_MAX: Duration = Duration::from_millis(200);

/// The bounds of the polling interval while waiting for a cgroup to empty.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Sends SIGKILL to all processes in the directory and below it.
///
/// # Errors
/// If a system call fails.
pub(crate) fn kill(directory: &Directory) -> Result<(), String> {
    if directory.version == Version::Two {
        let path = directory.path.join("cgroup.kill");
        match try_write(&path, "1") {
            // Kernels before 5.14 lack `cgroup.kill`, so fall back to killing each process.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot write to {}: {error}", path.display())),
            Ok(()) => return Ok(()),
        }
    }
    if !directory.path.exists() {
        return Ok(());
    }
    // A frozen process can neither fork nor exit, so the pids that are listed next stay valid.
    freeze(directory, true)?;
    for pid in directory.processes() {
        if let Some(pid) = Pid::from_raw(pid) {
            // Ignore errors: a process that could not be frozen in time may have exited already.
            let _ = kill_process(pid, Signal::KILL);
        }
    }
    freeze(directory, false)
}

/// Kills all processes and waits until they have ended.
///
/// # Errors
/// When some are left after `timeout`, for example because they hang in the kernel.
pub(crate) fn end(directory: &Directory, timeout: Duration) -> Result<(), String> {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    while directory.is_populated() {
        if began.elapsed() > timeout {
            let left = directory.processes();
            let path = directory.path.display();
            return Err(format!("the processes {left:?} in {path} do not exit"));
        }
        kill(directory)?;
        thread::sleep(pause);
        pause = (pause * 2).min(PAUSE_MAX);
    }
    Ok(())
}

/// Freezes or thaws all processes in the directory and below it.
fn freeze(directory: &Directory, stop: bool) -> Result<(), String> {
    let (file, value) = match (directory.version, stop) {
        (Version::One, true) => ("freezer.state", "FROZEN"),
        (Version::One, false) => ("freezer.state", "THAWED"),
        (Version::Two, true) => ("cgroup.freeze", "1"),
        (Version::Two, false) => ("cgroup.freeze", "0"),
    };
    if directory.version == Version::One && !directory.has(Controller::Freezer) {
        return Ok(());
    }
    write(&directory.path.join(file), value)?;
    let began = Instant::now();
    while stop && !is_frozen(directory) && began.elapsed() < FREEZE_MAX {
        thread::sleep(PAUSE_MIN);
    }
    Ok(())
}

fn is_frozen(directory: &Directory) -> bool {
    let (file, line) = match directory.version {
        Version::One => ("freezer.state", "FROZEN"),
        Version::Two => ("cgroup.events", "frozen 1"),
    };
    let state = fs::read_to_string(directory.path.join(file));
    state.is_ok_and(|state| state.lines().any(|found| found == line))
}
