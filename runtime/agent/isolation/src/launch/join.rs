//! Lets a new process enter a container that is already running.

use super::Explain;
use super::mounts::Tree;
use crate::spec::Process;
use nix::sched::{CloneFlags, setns};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::fs;
use std::os::fd::OwnedFd;

/// The first process inside a container. Put it in the spec of a program that joins the container.
/// `supervisor` is the pid of the container's supervisor. `None` if the container has no process
/// yet, or has exited.
#[must_use]
pub fn first_process(supervisor: u32) -> Option<Process> {
    Process::read(first_pid(supervisor)?)
}

/// The PID of the container's [`first_process`], which is the first child of the process
/// `supervisor`.
#[must_use]
pub fn first_pid(supervisor: u32) -> Option<u32> {
    let path = format!("/proc/{supervisor}/task/{supervisor}/children");
    let children = fs::read_to_string(path).ok()?;
    children.split_ascii_whitespace().next()?.parse().ok()
}

/// Opens `process`, whose container is being joined, and that container's root directory. Also
/// switches PID namespaces, so that the children that this process starts from now on are inside
/// the container.
pub(super) fn open(process: Process) -> Result<(OwnedFd, Tree), String> {
    let gone = || format!("the container of process {} has ended", process.pid);
    let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw);
    let opened = pidfd_open(pid.ok_or_else(gone)?, PidfdFlags::empty()).map_err(|_| gone())?;
    let tree = Tree::of_process(process.pid).map_err(|_| gone())?;
    // Use the namespace of the init's children. If the container's program runs as process 1, it is
    // in a different PID namespace than the init.
    let pids =
        fs::File::open(format!("/proc/{}/ns/pid_for_children", process.pid)).map_err(|_| gone())?;
    // The pid may have been reused. Each of the three descriptors stays bound to the process that
    // it was opened for, so it is enough to verify the start time after opening them.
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
    // Enter the user namespace only if the container has its own. The kernel refuses to enter the
    // user namespace that a process is already in.
    kinds.set(CloneFlags::CLONE_NEWUSER, maps_ids);
    setns(target, kinds).cannot("enter the container")
}
