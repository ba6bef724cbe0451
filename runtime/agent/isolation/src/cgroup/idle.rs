//! The parent cgroup of the containers that have revocable CPUs.
//!
//! The kernel compares CPU priorities only among sibling cgroups. Below the usual parent, such a
//! container would yield to the other containers there. But it would compete as an equal with the
//! host's daemons and with Docker Engine's containers, and use up its parent's share in doing so.

use super::directory::{Directory, make};
use super::files::{number, write};
use super::hierarchy::{Controller, Version};
use super::root::enable_children;

/// What follows the name of the usual parent.
const SUFFIX: &str = "-idle";

/// The idle sibling of the usual parent, whether it exists or not. Only the hierarchy that controls
/// CPUs has one.
pub(super) fn beside(parent: &Directory) -> Option<Directory> {
    if !parent.has(Controller::Cpu) {
        return None;
    }
    let mut path = parent.path.clone().into_os_string();
    path.push(SUFFIX);
    Some(Directory {
        path: path.into(),
        ..parent.clone()
    })
}

/// Creates the idle parent if it is missing, and gives it the lowest priority.
///
/// # Errors
/// If a system call fails.
pub(super) fn prepare(idle: &Directory) -> Result<(), String> {
    let path = &idle.path;
    make(path).map_err(|error| format!("cannot create {}: {error}", path.display()))?;
    let (weight, default, lowest) = match idle.version {
        Version::One => (path.join("cpu.shares"), 1_024, "2"),
        Version::Two => {
            enable_children(path, &idle.controllers)?;
            (path.join("cpu.weight"), 100, "1")
        }
    };
    if number(&weight) != Some(default) {
        // The priority is already low, or the operator has chosen another one.
        return Ok(());
    }
    let flag = path.join("cpu.idle");
    if flag.exists() {
        write(&flag, "1")
    } else {
        write(&weight, lowest)
    }
}
