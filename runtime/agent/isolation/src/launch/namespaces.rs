//! The namespaces of a container, except for mounts and users.

use super::Explain;
use crate::network::loopback;
use crate::spec::{ContainerSpec, Namespace};
use nix::sched::{CloneFlags, setns, unshare};
use rustix::system::sethostname;
use std::fs::{self, File};
use std::path::Path;

/// Chooses the pid namespace of the processes that this one starts from now on.
pub(super) fn choose_pids(namespace: &Namespace) -> Result<(), String> {
    match namespace {
        Namespace::Shared => Ok(()),
        Namespace::New => unshare(CloneFlags::CLONE_NEWPID).cannot("create a pid namespace"),
        Namespace::At(path) => enter_at(path, CloneFlags::CLONE_NEWPID),
    }
}

/// Moves this process into the container's namespaces.
pub(super) fn enter(spec: &ContainerSpec) -> Result<(), String> {
    let kinds = [
        (&spec.namespaces.ipc, CloneFlags::CLONE_NEWIPC),
        (&spec.namespaces.uts, CloneFlags::CLONE_NEWUTS),
        (&spec.namespaces.network, CloneFlags::CLONE_NEWNET),
    ];
    let mut new = CloneFlags::empty();
    for (namespace, kind) in kinds {
        match namespace {
            Namespace::Shared => {}
            Namespace::New => new |= kind,
            Namespace::At(path) => enter_at(path, kind)?,
        }
    }
    new.set(CloneFlags::CLONE_NEWNS, spec.has_own_mounts());
    // In a new cgroup namespace, the container's own cgroups appear as the root cgroups. A
    // container with an image has no use for any others.
    new.set(CloneFlags::CLONE_NEWCGROUP, spec.root.is_some());
    unshare(new).cannot("create namespaces")?;
    if let Some(name) = &spec.hostname {
        sethostname(name.as_bytes()).cannot(format_args!("set the host name '{name}'"))?;
    }
    if spec.namespaces.network == Namespace::New {
        loopback::up().cannot("switch on the loopback interface")?;
    }
    if spec.namespaces.network != Namespace::Shared && spec.root.is_some() {
        open_ports();
    }
    Ok(())
}

fn enter_at(path: &Path, kind: CloneFlags) -> Result<(), String> {
    let what = format_args!("enter the namespace {}", path.display()).to_string();
    let namespace = File::open(path).cannot(&what)?;
    setns(namespace, kind).cannot(what)
}

/// Lets all users in this network namespace listen on ports below 1024 and open ICMP sockets,
/// as the `ping` of iputils does. Root in an ID-mapped container has no privileges over the
/// network, so raw sockets stay closed.
fn open_ports() {
    let settings = [
        ("ip_unprivileged_port_start", "0"),
        ("ping_group_range", "0 2147483647"),
    ];
    for (name, value) in settings {
        // Ignore errors. If a setting is missing, only the programs that need it fail, and they
        // report why.
        let _ = fs::write(format!("/proc/sys/net/ipv4/{name}"), value);
    }
}
