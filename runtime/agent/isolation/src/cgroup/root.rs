//! The parent cgroup of all containers: its location and its controllers.

use super::directory::{Directory, make, names};
use super::files::try_write;
use super::hierarchy::{Controller, Hierarchy, Version};
use super::memory::protect_leaf;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

/// The controllers that are enabled under cgroup v2. The other features need no controller in
/// cgroup v2.
pub const CONTROLLERS_2: [Controller; 4] = [
    Controller::Cpu,
    Controller::Memory,
    Controller::Pids,
    Controller::Io,
];

/// The longest name of a file or directory in Linux.
const NAME_BYTES_MAX: usize = 255;

/// The name of the child cgroup into which [`vacate`] moves a cgroup's processes.
const MOVED: &str = "tepui-moved";

/// The maximum number of rounds of moving a cgroup's processes. Several may be needed, because the
/// processes can fork in the meantime.
const MOVES_MAX: usize = 100;

/// Whether the setup of the parent cgroup may change the host, or must only find out what the
/// changes would achieve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Set up the cgroup hierarchy: create its directories and enable its controllers.
    Prepare,
    /// Only find out what [`Intent::Prepare`] would achieve.
    Survey,
}

/// Finds or creates the parent cgroup for containers: at the hierarchy's root or, for an
/// unprivileged user, in the outermost cgroup that belongs to that user.
///
/// # Errors
/// If this process has no permission to create cgroups anywhere in the hierarchy.
pub(crate) fn root(hierarchy: &Hierarchy, name: &str, intent: Intent) -> Result<PathBuf, String> {
    let own = hierarchy.own.as_deref().unwrap_or(&hierarchy.mount_point);
    let visible = own
        .ancestors()
        .filter(|directory| directory.starts_with(&hierarchy.mount_point));
    let parents: Vec<&Path> = visible.collect();
    let mut refused = None;
    for parent in parents.into_iter().rev() {
        let path = parent.join(name);
        let writable =
            |directory: &Path| Ok(access(directory, Access::WRITE_OK | Access::EXEC_OK)?);
        let usable = match intent {
            Intent::Prepare => make(&path).and_then(|()| writable(&path)),
            Intent::Survey if path.exists() => writable(&path),
            Intent::Survey => writable(parent),
        };
        match usable {
            Ok(()) => return Ok(path),
            Err(error) => {
                refused.get_or_insert_with(|| format!("cannot use {}: {error}", path.display()));
            }
        }
    }
    Err(refused.unwrap_or_default())
}

/// Enables the cgroup v2 controllers for the containers in `root`. Returns the controllers that
/// work. For each one that does not, adds the reason to `missing`.
pub fn enable(
    root: &Path,
    intent: Intent,
    missing: &mut BTreeMap<Controller, String>,
) -> Vec<Controller> {
    let around = root.parent().unwrap_or(root);
    let enable = |controller| {
        check_available(around, controller)?;
        if intent == Intent::Survey {
            return may_enable(around, controller);
        }
        vacate(around)?;
        enable_in(around, controller)?;
        enable_in(root, controller)
    };
    let mut enabled = Vec::new();
    for controller in CONTROLLERS_2 {
        match enable(controller) {
            Ok(()) => enabled.push(controller),
            Err(error) => {
                missing.insert(controller, error);
            }
        }
    }
    enabled
}

/// Moves all processes of a cgroup into a child cgroup. In a container, or in a service with
/// `Delegate=yes`, the agent starts in the containers' parent cgroup. The kernel refuses to enable
/// `memory` in a cgroup with processes. It accepts `cpu`, but then no process can enter the
/// children.
fn vacate(directory: &Path) -> Result<(), String> {
    // Only the host's root cgroup lacks `cgroup.type`. That cgroup may have both processes and
    // controllers, so nothing needs to move.
    let Ok(kind) = fs::read_to_string(directory.join("cgroup.type")) else {
        return Ok(());
    };
    if kind.trim() == "domain threaded" {
        // An older agent has enabled controllers while this cgroup had processes. Disable them
        // first. Errors are ignored, because the move below then fails too.
        let inner = names(directory)
            .into_iter()
            .map(|name| directory.join(name));
        for group in inner.chain([directory.to_owned()]) {
            let _ = try_write(&group.join("cgroup.subtree_control"), "-cpu -pids");
        }
    }
    let path = directory.display();
    let leaf = directory.join(MOVED);
    let failed = |error| format!("cannot move the processes in {path} to {MOVED}: {error}");
    for _ in 0..MOVES_MAX {
        let pids = fs::read_to_string(directory.join("cgroup.procs")).map_err(failed)?;
        if pids.is_empty() {
            return Ok(());
        }
        make(&leaf).map_err(failed)?;
        for pid in pids.lines() {
            match try_write(&leaf.join("cgroup.procs"), pid) {
                // The process has exited in the meantime.
                Err(error) if Errno::from_io_error(&error) == Some(Errno::SRCH) => {}
                moved => moved.map_err(failed)?,
            }
        }
    }
    Err(format!(
        "{path} has processes that cannot be moved: start the agent in its own cgroup"
    ))
}

/// Lets the containers nested in this one have their own limits.
///
/// # Errors
/// If a system call fails.
pub(crate) fn enable_nested(outer: &Directory) -> Result<(), String> {
    if outer.version == Version::One {
        return Ok(());
    }
    let between = outer.between();
    make(&between).map_err(|error| format!("cannot create {}: {error}", between.display()))?;
    enable_children(&outer.path, &outer.controllers)?;
    protect_leaf(&outer.path)?;
    enable_children(&between, &outer.controllers)
}

/// Enables controllers for the cgroups in a v2 directory.
///
/// # Errors
/// If a system call fails.
pub(crate) fn enable_children(directory: &Path, controllers: &[Controller]) -> Result<(), String> {
    for controller in controllers {
        // Enable only the controllers that exist in cgroup v2. There, devices are restricted by BPF
        // programs, which need no controller.
        if CONTROLLERS_2.contains(controller) {
            enable_in(directory, *controller)?;
        }
    }
    Ok(())
}

/// Whether a control file that lists controllers, such as `cgroup.controllers`, includes
/// `controller`.
fn lists(file: &Path, controller: Controller) -> bool {
    let names = fs::read_to_string(file).unwrap_or_default();
    let wanted = controller.to_string();
    names.split_whitespace().any(|name| name == wanted)
}

fn check_available(directory: &Path, controller: Controller) -> Result<(), String> {
    if lists(&directory.join("cgroup.controllers"), controller) {
        return Ok(());
    }
    let path = directory.display();
    Err(format!(
        "the controller '{controller}' is not available in {path}"
    ))
}

/// Checks that this process has the permissions that [`enable_in`] requires.
fn may_enable(directory: &Path, controller: Controller) -> Result<(), String> {
    let control = directory.join("cgroup.subtree_control");
    if lists(&control, controller) {
        return Ok(());
    }
    access(&control, Access::WRITE_OK).map_err(|error| not_enabled(directory, controller, &error))
}

/// Enables a controller for the cgroups in a v2 directory.
fn enable_in(directory: &Path, controller: Controller) -> Result<(), String> {
    check_available(directory, controller)?;
    let control = directory.join("cgroup.subtree_control");
    if lists(&control, controller) {
        return Ok(());
    }
    let written = try_write(&control, &format!("+{controller}"));
    written.map_err(|error| not_enabled(directory, controller, &error))
}

fn not_enabled(directory: &Path, controller: Controller, error: &dyn Display) -> String {
    let path = directory.display();
    format!("cannot enable the controller '{controller}' in {path}: {error}")
}

/// Checks that `name` is a single path component that the kernel accepts.
///
/// # Errors
/// If the name is invalid.
pub fn check_name(name: &str) -> Result<(), super::Error> {
    let is_path = matches!(name, "" | "." | "..") || name.contains(['/', '\0', '\n']);
    if is_path || name.len() > NAME_BYTES_MAX {
        return Err(super::Error::InvalidName(name.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_lead_out_of_the_directory() {
        for name in ["", ".", "..", "a/b", "a\nb", &"x".repeat(256)] {
            assert!(check_name(name).is_err(), "{name}");
        }
        assert_eq!(check_name("a..b-7"), Ok(()));
    }
}
