//! Finds out what this host allows.

use super::Explain;
use crate::spec::kernel;
use nix::sched::{CloneFlags, unshare};
use rustix::mount::{FsOpenFlags, fsopen};
use rustix::process::geteuid;
use rustix::thread::{CapabilitySet, capabilities};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::Path;
use std::thread;

/// A part of the isolation of containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Switching users. Containers of an ordinary user are plain processes.
    Users,
    /// Own mounts, and with them volumes.
    Mounts,
    /// Own process ids, and a certain end for all processes of a container.
    Pids,
    /// Own shared memory.
    Ipc,
    /// Own host names.
    HostNames,
    /// Own network interfaces.
    Networks,
    /// Images.
    Overlay,
    /// Images in which root is an ordinary user of the host.
    IdMaps,
    /// Filters for system calls.
    Seccomp,
}

/// What this host allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Support {
    /// Why a part is missing.
    missing: BTreeMap<Part, String>,
}

impl Support {
    /// Whether the host has this part.
    ///
    /// # Errors
    /// Says why it is missing.
    pub fn of(&self, part: Part) -> Result<(), String> {
        self.missing.get(&part).cloned().map_or(Ok(()), Err)
    }

    /// The missing parts, with the reason for each.
    pub fn missing(&self) -> impl Iterator<Item = (Part, &str)> {
        self.missing
            .iter()
            .map(|(part, reason)| (*part, reason.as_str()))
    }
}

/// Finds out what this host allows this process. Blocks for about a millisecond.
#[must_use]
pub fn host_support() -> Support {
    // Namespaces belong to a thread. They disappear with it.
    let tried = thread::Builder::new()
        .spawn(try_all)
        .map(thread::JoinHandle::join);
    let missing = match tried {
        Ok(Ok(missing)) => missing,
        _ => BTreeMap::from([(Part::Users, String::from("cannot start a thread"))]),
    };
    Support { missing }
}

fn try_all() -> BTreeMap<Part, String> {
    // The pid namespace comes last: a thread that has left its own cannot start others.
    let namespaces = [
        (Part::Mounts, CloneFlags::CLONE_NEWNS),
        (Part::Ipc, CloneFlags::CLONE_NEWIPC),
        (Part::HostNames, CloneFlags::CLONE_NEWUTS),
        (Part::Networks, CloneFlags::CLONE_NEWNET),
        (Part::Pids, CloneFlags::CLONE_NEWPID),
    ];
    let mut parts = vec![(Part::Users, can_switch_users())];
    parts.extend(namespaces.map(|(part, kind)| (part, explain(unshare(kind)))));
    let overlay = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC).map(drop);
    parts.push((
        Part::Overlay,
        overlay.cannot("use overlayfs, the kernel module may be missing"),
    ));
    parts.push((Part::IdMaps, can_map_ids()));
    let filters = Path::new("/proc/sys/kernel/seccomp/actions_avail").exists();
    let filters = filters
        .then_some(())
        .ok_or("the kernel was built without Seccomp filters");
    parts.push((Part::Seccomp, filters.map_err(str::to_owned)));
    let missing = parts
        .into_iter()
        .filter_map(|(part, tried)| Some((part, tried.err()?)));
    missing.collect()
}

fn explain(tried: Result<(), impl Display>) -> Result<(), String> {
    let hint = match geteuid().is_root() {
        true => "root has no CAP_SYS_ADMIN here, or the kernel lacks it",
        false => "needs root",
    };
    tried.map_err(|error| format!("{hint} ({error})"))
}

fn can_switch_users() -> Result<(), String> {
    let needed = CapabilitySet::SETUID | CapabilitySet::SETGID | CapabilitySet::SETPCAP;
    let has = capabilities(None)
        .cannot("read this process' capabilities")?
        .effective;
    match has.contains(needed) {
        true => Ok(()),
        false => Err(String::from(
            "needs root, with CAP_SETUID, CAP_SETGID and CAP_SETPCAP",
        )),
    }
}

fn can_map_ids() -> Result<(), String> {
    const LIMIT: &str = "/proc/sys/user/max_user_namespaces";
    let limit = fs::read_to_string(LIMIT).cannot("use user namespaces")?;
    if limit.trim() == "0" {
        return Err(format!("user namespaces are turned off: {LIMIT} is 0"));
    }
    match kernel::version() {
        old if old < (5, 19) => Err(format!("needs Linux 5.19, this is {}.{}", old.0, old.1)),
        _ => can_switch_users(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_missing_part_has_a_reason() {
        let support = host_support();
        println!("{support:?}");
        assert!(support.missing().all(|(_, reason)| !reason.is_empty()));
        if geteuid().is_root() {
            assert_eq!(support.of(Part::Mounts), Ok(()));
        } else {
            assert!(support.of(Part::Users).unwrap_err().contains("needs root"));
        }
    }
}
