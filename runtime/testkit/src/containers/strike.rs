//! Kills processes of a container, and the keeper of an agent.

use super::plan::Victim;
use crate::left::processes_with;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::Path;
use std::{fs, io};

/// Sends SIGKILL to a process of a container. False if it has ended already.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn kill_part(container: &str, victim: Victim) -> io::Result<bool> {
    // The id is in the environment of all processes of a container.
    let processes = processes_with(container)?;
    let found = processes.iter().find(|(pid, _)| part(*pid) == Some(victim));
    Ok(found.is_some_and(|(pid, _)| end(*pid)))
}

/// Which part of a container a process is. `None` if it has ended.
fn part(pid: u32) -> Option<Victim> {
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(match name.trim_end() {
        "tepui-container" => Victim::Supervisor,
        "tepui-init" | "docker-init" => Victim::Init,
        // It is about to become the program.
        "tepui-starter" | "tepui" => return None,
        _ => Victim::Program,
    })
}

/// Kills the process that ends the containers of an agent if the agent is gone. `directory` is its
/// `--runtime_dir`. False if there is none at the moment.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn kill_keeper(directory: &Path) -> io::Result<bool> {
    let keepers = processes_with("keeper")?.into_iter();
    let mut own = keepers.filter(|(pid, line)| {
        let within = fs::read_link(format!("/proc/{pid}/cwd"));
        line.starts_with("tepui keeper") && within.is_ok_and(|path| path.starts_with(directory))
    });
    Ok(own.next().is_some_and(|(pid, _)| end(pid)))
}

fn end(pid: u32) -> bool {
    kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).is_ok()
}
