//! Entering a container that runs already.

use super::Explain;
use super::mounts::Tree;
use crate::spec::Process;
use nix::sched::{CloneFlags, setns};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::fs;
use std::os::fd::OwnedFd;

/// The first process inside of a container, to be named in the spec of a program that joins it.
/// `supervisor` is the pid of the agent's child. `None` if the container has no process yet, or has
/// ended.
#[must_use]
pub fn first_process(supervisor: u32) -> Option<Process> {
    Process::read(first_pid(supervisor)?)
}

/// The PID of the [`first_process`].
#[must_use]
pub fn first_pid(supervisor: u32) -> Option<u32> {
    let path = format!("/proc/{supervisor}/task/{supervisor}/children");
    let children = fs::read_to_string(path).ok()?;
    children.split_ascii_whitespace().next()?.parse().ok()
}

/// Opens the process whose container is joined, and the container's files. The processes that this
/// one starts from now on are members of the container.
pub(super) fn open(process: Process) -> Result<(OwnedFd, Tree), String> {
    let gone = || format!("the container of process {} has ended", process.pid);
    let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw);
    let opened = pidfd_open(pid.ok_or_else(gone)?, PidfdFlags::empty()).map_err(|_| gone())?;
    let tree = Tree::of_process(process.pid).map_err(|_| gone())?;
    // A program that is process 1 has another namespace than the init.
    let pids =
        fs::File::open(format!("/proc/{}/ns/pid_for_children", process.pid)).map_err(|_| gone())?;
    // All three descriptors are bound to one process, so verify its start time after opening them.
    if !process.exists() {
        return Err(gone());
    }
    setns(pids, CloneFlags::CLONE_NEWPID).cannot("enter the container's pid namespace")?;
    Ok((opened, tree))
}

/// Moves this process into the container's other namespaces in a single step, because after
/// entering some it would lack permission to enter the rest. `maps_ids` is whether the container
/// has a user namespace.
pub(super) fn enter(target: &OwnedFd, maps_ids: bool) -> Result<(), String> {
    let mut kinds = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWCGROUP;
    // A process cannot enter the user namespace that it is in.
    kinds.set(CloneFlags::CLONE_NEWUSER, maps_ids);
    setns(target, kinds).cannot("enter the container")
}
