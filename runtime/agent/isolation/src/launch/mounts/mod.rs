//! The file systems of a container.
//!
//! Every mount is first created detached, and then attached to an open mount point, so other
//! processes cannot interfere by changing paths.

mod cover;
mod named;
mod owner;
mod persistent;
mod read_only;
mod root;
mod seed;
mod system;
mod tree;
mod volumes;

pub use cover::uncover;
pub use named::{Numbering, unshift};
pub(super) use owner::{give, give_output, set_owner};
pub(super) use root::try_layer;
pub use seed::Seed;
pub(super) use system::proc;
pub(super) use tree::Tree;
pub(super) use volumes::Owned;

use super::Explain;
use super::program::Program;
use crate::spec::{ContainerSpec, Namespace};
use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountPropagationFlags, OpenTreeFlags,
    fsconfig_create, fsconfig_set_string, fsmount, fsopen, mount_change, open_tree,
};
use rustix::process::umask;
use std::os::fd::OwnedFd;
use std::path::Path;
use system::System;

/// The result of setting up a container's file systems.
pub(super) struct Made {
    pub(super) tree: Tree,
    /// Files and directories that will belong to a user of the container.
    pub(super) owned: Vec<Owned>,
    /// The container's user namespace, if it has an id map.
    pub(super) user_namespace: Option<OwnedFd>,
}

/// Sets up a container's mounts in this process's mount namespace. If the container has its own
/// root file system, that becomes the root of this process and of the starter. `program` is
/// required only in that case, and its starter must already be running.
pub(super) fn make(spec: &ContainerSpec, program: Option<&mut Program>) -> Result<Made, String> {
    if !spec.has_own_mounts() {
        return Ok(Made {
            tree: Tree::of_host()?,
            owned: Vec::new(),
            user_namespace: None,
        });
    }
    // Propagate mounts only from the host to the container. The container's mounts must not appear
    // on the host, and a file system that the host unmounts must also disappear here, or it could
    // never be removed.
    let flags = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    mount_change("/", flags).cannot("separate the mounts from the host's")?;
    // Clear the umask, so that files are created with exactly the given permissions.
    let host_umask = umask(Mode::empty());
    let owner = spec.id_map.map_or(0, |map| map.first);
    // Do as much as possible before waiting for the starter, which creates its user namespace
    // concurrently.
    let mut system = System::make(spec, owner)?;
    let volumes = volumes::prepare(&spec.mounts)?;
    let mut user_namespace = None;
    if let Some(program) = program {
        program.wait_until_ready()?;
        if let Some(proc) = program.proc.take() {
            system.replace_proc(proc);
        }
        user_namespace = program.map_ids(spec, system.proc())?;
    }
    let mut tree = match &spec.root {
        Some(root) => Tree::own(root::open(root, user_namespace.as_ref(), owner)?, owner)?,
        None => Tree::of_host()?,
    };
    // Copy the image's files before any mount covers them.
    let locks = seed::new_volumes(spec, &tree)?;
    if spec.has_files_of_docker && spec.root.is_some() {
        tree.make_file(Path::new("/.dockerenv"))?;
        tree.make_link(Path::new("/etc"), "mtab", "/proc/mounts")?;
    }
    system.attach(&mut tree)?;
    let owned = volumes::attach(volumes, &mut tree)?;
    let owned = persistent::hand_over(owned, spec, &tree)?;
    drop(locks);
    if let Some(own) = &spec.root {
        if let Some(directory) = &spec.program.working_dir {
            tree.make_directory(directory)?;
        }
        if own.is_read_only() {
            read_only::protect(tree.root())?;
        }
        root::enter(&tree)?;
    }
    umask(host_umask);
    Ok(Made {
        tree,
        owned,
        user_namespace,
    })
}

/// Makes the program's terminal the console of its container.
pub(super) fn make_console(tree: &Tree, terminal: &OwnedFd) -> Result<(), String> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH;
    let copy = open_tree(terminal, "", flags).cannot("create the console")?;
    tree.attach(&copy, Path::new("/dev/console"))
}

/// The device name that mount tables show for a container's file systems.
const SOURCE: &str = "tepui";

/// Creates a detached file system.
fn filesystem(
    kind: &str,
    options: &[(&str, &str)],
    attributes: MountAttrFlags,
) -> Result<OwnedFd, String> {
    let make = || -> Result<OwnedFd, Errno> {
        let fs = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
        fsconfig_set_string(&fs, "source", SOURCE)?;
        for (name, value) in options {
            fsconfig_set_string(&fs, *name, *value)?;
        }
        fsconfig_create(&fs)?;
        fsmount(&fs, FsMountFlags::FSMOUNT_CLOEXEC, attributes)
    };
    make().cannot(format_args!("create a file system of type {kind}"))
}

/// Whether the container needs its own `/proc`.
fn has_own_pids(spec: &ContainerSpec) -> bool {
    spec.namespaces.pid != Namespace::Shared
}
