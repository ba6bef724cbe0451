//! Kills processes of a container, and the watchdog of an agent.

use super::plan::Victim;
use crate::left::processes_with;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::Path;
use std::{fs, io};

/// Sends SIGKILL to a process of a container. Returns false if it has already exited.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn kill_part(container: &str, victim: Victim) -> io::Result<bool> {
    // Find the container's processes by its id, which all of them have in their environment.
    let processes = processes_with(container)?;
    let found = processes.iter().find(|(pid, _)| part(*pid) == Some(victim));
    Ok(found.is_some_and(|(pid, _)| end(*pid)))
}

/// The role of a process in its container, or `None` if the process has exited.
fn part(pid: u32) -> Option<Victim> {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(match name.trim_end() {
        "tepui-container" => Victim::Supervisor,
        "tepui-init" | "docker-init" => Victim::Init,
        // This process is about to execute the task's program, so it has no role yet.
        "tepui-starter" | "tepui" => return None,
        _ => Victim::Program,
    })
}

/// Kills the watchdog, which stops an agent's containers once the agent is gone. `directory` is the
/// agent's `--runtime_dir`. Returns false if no watchdog is running.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn kill_watchdog(directory: &Path) -> io::Result<bool> {
    let watchdogs = processes_with("keeper")?.into_iter();
    let mut own = watchdogs.filter(|(pid, line)| {
        let within = fs::read_link(format!("/proc/{pid}/cwd"));
        line.starts_with("tepui keeper") && within.is_ok_and(|path| path.starts_with(directory))
    });
    Ok(own.next().is_some_and(|(pid, _)| end(pid)))
}

fn end(pid: u32) -> bool {
    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).is_ok()
}
