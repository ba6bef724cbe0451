//! The protections of a container, their names, and which of them a host lacks.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use tepui_isolation::cgroup::{Controller, Groups};
use tepui_isolation::launch::{Part, Support};

/// One protection of a container. All are on by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolator {
    /// The kernel kills a container that uses more memory than it requested.
    Memory,
    /// Under load, containers get CPU time in proportion to their requests.
    Cpu,
    /// A container has a limited number of processes and threads.
    Processes,
    /// A container can only use harmless devices, and those that the operator allows.
    Devices,
    /// A container sees only its own processes.
    PidNamespace,
    /// A container has its own shared memory and semaphores.
    IpcNamespace,
    /// Setuid programs such as `sudo` grant no additional privileges.
    NoNewPrivileges,
    /// System calls that only administrators need are refused.
    Seccomp,
    /// A container that uses more disk space than it requested is killed.
    Disk,
    /// Root in an image is an ordinary user of the host.
    UserNamespace,
    /// In a secure cluster, a container sees no keys, work directories or other sandboxes.
    PrivateFiles,
    /// A container cannot connect to a cloud's metadata service.
    Metadata,
}

/// All isolators, with their names in `--no_isolation`, and Mesos' names for them in `--isolation`.
pub(super) const ISOLATORS: [(Isolator, &str, &str); 12] = [
    (Isolator::Memory, "memory", "cgroups/mem"),
    (Isolator::Cpu, "cpu", "cgroups/cpu"),
    (Isolator::Processes, "processes", "cgroups/pids"),
    (Isolator::Devices, "devices", "cgroups/devices"),
    (Isolator::PidNamespace, "pid_namespace", "namespaces/pid"),
    (Isolator::IpcNamespace, "ipc_namespace", "namespaces/ipc"),
    (Isolator::NoNewPrivileges, "no_new_privileges", "linux/nnp"),
    (Isolator::Seccomp, "seccomp", "linux/seccomp"),
    (Isolator::Disk, "disk", "disk/du"),
    (Isolator::UserNamespace, "user_namespace", ""),
    (Isolator::PrivateFiles, "private_files", ""),
    (Isolator::Metadata, "metadata", ""),
];

impl Isolator {
    pub(super) fn names(self) -> (&'static str, &'static str) {
        let found = ISOLATORS.iter().find(|(isolator, _, _)| *isolator == self);
        found.map_or(("", ""), |(_, name, of_mesos)| (name, of_mesos))
    }
}

impl fmt::Display for Isolator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.names().0)
    }
}

/// The error for a value of `--no_isolation` that is not the name of an isolator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{}' is not one of {}", .0, isolator_names())]
pub struct UnknownIsolator(String);

fn isolator_names() -> String {
    ISOLATORS.map(|(_, name, _)| name).join(", ")
}

impl FromStr for Isolator {
    type Err = UnknownIsolator;

    fn from_str(text: &str) -> Result<Isolator, UnknownIsolator> {
        let found = ISOLATORS.iter().find(|(_, name, _)| *name == text);
        found
            .map(|(isolator, _, _)| *isolator)
            .ok_or_else(|| UnknownIsolator(text.to_owned()))
    }
}

/// The isolators that the host does not support, each with the reason.
pub(super) fn why_missing(groups: &Groups, support: &Support) -> BTreeMap<Isolator, String> {
    let controllers = [
        (Isolator::Memory, Controller::Memory),
        (Isolator::Cpu, Controller::Cpu),
        (Isolator::Processes, Controller::Pids),
        (Isolator::Devices, Controller::Devices),
    ];
    let parts = [
        (Isolator::PidNamespace, Part::Pids),
        (Isolator::PidNamespace, Part::Mounts),
        (Isolator::IpcNamespace, Part::Ipc),
        (Isolator::Seccomp, Part::Seccomp),
    ];
    let controllers = controllers
        .into_iter()
        .filter_map(|(isolator, controller)| {
            let reason = groups.missing(controller)?;
            Some((isolator, reason.to_owned()))
        });
    let parts = parts
        .into_iter()
        .filter_map(|(isolator, part)| Some((isolator, support.of(part).err()?.to_string())));
    // Report missing user namespaces only if the host can mount images. This isolator applies only
    // to images.
    let id_maps = support
        .of(Part::Overlay)
        .ok()
        .and_then(|()| support.of(Part::IdMaps).err())
        .map(|reason| (Isolator::UserNamespace, reason.to_string()));
    let mut missing: BTreeMap<_, _> = controllers.chain(parts).chain(id_maps).collect();
    if groups.parent_in_2().is_none() {
        let reason = String::from("the agent cannot create cgroups in cgroup v2");
        missing.insert(Isolator::Metadata, reason);
    }
    missing
}

#[test]
fn isolators_have_names() {
    for (isolator, name, _) in ISOLATORS {
        assert_eq!(
            (isolator.to_string().as_str(), name.parse()),
            (name, Ok(isolator))
        );
    }
    let error = "all".parse::<Isolator>().unwrap_err().to_string();
    assert!(error.contains("memory, cpu"), "{error}");
}
