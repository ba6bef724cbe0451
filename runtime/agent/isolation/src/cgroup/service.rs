//! Keeps processes that must outlive the agent out of the cgroups of the agent's systemd service.
//! systemd kills all processes in those cgroups when the service stops or restarts.

use super::Error;
use super::files::write;
use super::hierarchy::{Hierarchy, of_services};
use super::root::{Intent, root};
use std::fs;
use std::path::Path;

/// The cgroup for the watchdogs of all agents. It is outside the containers' parent cgroups,
/// because every cgroup in those is treated as a container.
const WATCHDOG_CGROUP: &str = "tepui-keepers";

/// Returns the cgroup hierarchies through which a service manager such as systemd can track this
/// process.
pub(super) fn tracking() -> Vec<Hierarchy> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let mut found = of_services(&read("/proc/self/mountinfo"), &read("/proc/self/cgroup"));
    // Skip hierarchies in which this process is in the root cgroup, which belongs to no service.
    found.retain(|hierarchy| hierarchy.own.as_ref() != Some(&hierarchy.mount_point));
    found
}

/// Moves a child of this process out of this process's systemd service.
///
/// # Errors
/// If this process lacks permission to create a cgroup, or the child has exited.
pub fn leave_service(pid: u32) -> Result<(), Error> {
    let leave = |hierarchy: &Hierarchy| {
        let group = root(hierarchy, WATCHDOG_CGROUP, Intent::Prepare)?;
        write(&group.join("cgroup.procs"), &pid.to_string())
    };
    // Try every hierarchy even if one fails, because the service manager may use only one of them.
    let left: Vec<_> = tracking().iter().map(leave).collect();
    left.into_iter()
        .collect::<Result<(), String>>()
        .map_err(Error::Move)
}

/// The name of this process's systemd service, if containers under the parent cgroup `name` would
/// be inside that service. Changes nothing.
#[must_use]
pub fn enclosing_service(name: &str) -> Option<String> {
    tracking().iter().find_map(|hierarchy| {
        let service = service_of(hierarchy.own.as_deref()?)?;
        let place = root(hierarchy, name, Intent::Survey);
        if place.is_ok_and(|place| !place.starts_with(service)) {
            return None;
        }
        Some(service.file_name()?.to_string_lossy().into_owned())
    })
}

/// The cgroup of the innermost systemd unit that contains `group`, if that unit is a service.
/// Scopes, such as a terminal session, are ignored because systemd does not restart them.
fn service_of(group: &Path) -> Option<&Path> {
    let is =
        |directory: &Path, kind: &str| directory.extension().is_some_and(|found| found == kind);
    let mut around = group.ancestors();
    let unit = around.find(|directory| is(directory, "service") || is(directory, "scope"))?;
    is(unit, "service").then_some(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_unit_counts() {
        let service = |group| service_of(Path::new(group));
        let expected = Path::new("/system.slice/a.service");
        assert_eq!(service("/system.slice/a.service/leaf"), Some(expected));
        assert_eq!(service("/user.slice/user@1.service/terminal.scope"), None);
        assert_eq!(service("/docker/7"), None);
    }
}
