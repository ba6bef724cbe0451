//! Files and directories that a container shares with the host, and files in memory.

use super::super::Explain;
use super::tree::Tree;
use super::{cover, filesystem, named, read_only, root};
use crate::spec::{Bind, Directory, Entry, Mount, Persistent, Secret, Tmpfs};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, chmodat, fstat, open, openat};
use rustix::fs::{Gid, Uid, chownat, mkdirat, symlinkat};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, OpenTreeFlags, open_tree};
use std::fs::File;
use std::io::Write;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

/// The `open_tree` flags that create a detached copy of a mount.
const COPY: OpenTreeFlags = OpenTreeFlags::OPEN_TREE_CLONE.union(OpenTreeFlags::OPEN_TREE_CLOEXEC);

/// A detached mount that is ready to be attached in the container.
pub(super) struct Volume<'a> {
    mount: OwnedFd,
    target: &'a Path,
    access: Access,
    /// The file or directory that the program's user will become the owner of, if any.
    owned: Option<Owned>,
    /// Whether the volume belongs to the container, so that mount points may be created in it.
    is_own: bool,
    /// Whether the files of an image's root appear as those of the host's root.
    is_unshifted: bool,
}

/// A file or directory that gets its owner once the container's accounts can be looked up.
pub(in super::super) struct Owned {
    pub(in super::super) file: OwnedFd,
    /// An account of the container's image. `None` for the program's user.
    pub(in super::super) owner: Option<String>,
    pub(super) persistent: Option<Persistent>,
}

/// Whether the container can write to a volume.
enum Access {
    Write,
    /// Writable, but symlinks in the volume are not followed.
    WriteWithoutLinks,
    /// Writable, with the permissions of the directory that the mount hides.
    WriteAsHidden,
    Read,
    /// Read-only, once the mount points of other volumes have been created in it.
    ReadLater,
    /// Read-only, including all submounts.
    ReadAll,
}

/// Opens the sources of all mounts before attaching any. Otherwise a container without its own root
/// file system could use one mount to redirect the source of another.
pub(super) fn prepare(mounts: &[Mount]) -> Result<Vec<Volume<'_>>, String> {
    let mounts = mounts.iter();
    let opened = mounts.map(|mount| match mount {
        Mount::Bind(bind) => self::bind(bind),
        Mount::Tmpfs(directory) => tmpfs_at(&directory.target, directory),
        Mount::Directory(directory) => self::directory(directory),
        Mount::Secret(secret) => in_memory(&secret.target, &secret.contents, Some(secret)),
        Mount::Text { target, text } => in_memory(target, text.as_bytes(), None),
        Mount::Cover {
            target,
            directories,
        } => Ok(Volume {
            mount: cover::make(directories)?,
            target,
            access: Access::Write,
            owned: None,
            is_own: false,
            is_unshifted: false,
        }),
    });
    opened.collect()
}

/// Attaches the volumes in order. Returns the files that the program's user will become the owner
/// of.
pub(super) fn attach(volumes: Vec<Volume<'_>>, tree: &mut Tree) -> Result<Vec<Owned>, String> {
    let mut owned = Vec::new();
    let mut unprotected = Vec::new();
    for volume in volumes {
        if matches!(volume.access, Access::WriteAsHidden) {
            inherit_mode(&volume, tree)?;
        }
        tree.attach(&volume.mount, volume.target)?;
        if volume.is_unshifted {
            read_only::disable_privileges(&volume.mount)?;
        }
        match volume.access {
            Access::Write | Access::WriteAsHidden | Access::ReadLater => {}
            Access::WriteWithoutLinks => read_only::disable_links(&volume.mount)?,
            Access::Read => read_only::protect(&volume.mount)?,
            Access::ReadAll => read_only::protect_all(&volume.mount)?,
        }
        if volume.is_own {
            tree.extend_to(&volume.mount)?;
        }
        owned.extend(volume.owned);
        if matches!(volume.access, Access::ReadLater) {
            unprotected.push(volume.mount);
        }
    }
    unprotected.iter().try_for_each(read_only::protect)?;
    Ok(owned)
}

/// Gives a volume the permissions of the directory at its mount point, if that exists.
fn inherit_mode(volume: &Volume<'_>, tree: &Tree) -> Result<(), String> {
    let Ok(hidden) = tree.open(volume.target, OFlags::PATH | OFlags::DIRECTORY) else {
        return Ok(());
    };
    let what = format!("set the permissions of {}", volume.target.display());
    let mode = Mode::from_raw_mode(fstat(&hidden).cannot(&what)?.st_mode & 0o7777);
    chmodat(&volume.mount, ".", mode, AtFlags::empty()).cannot(&what)
}

fn bind(bind: &Bind) -> Result<Volume<'_>, String> {
    let around = match &bind.within {
        Some(directory) if bind.refuses_links => Some(format!(" in {}", directory.display())),
        _ => None,
    };
    let what = format!(
        "open {}{}",
        bind.source.display(),
        around.unwrap_or_default()
    );
    let source = match &bind.within {
        None => open(&bind.source, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()),
        Some(directory) => {
            let mut resolve = ResolveFlags::empty();
            resolve.set(ResolveFlags::NO_SYMLINKS, bind.refuses_links);
            Tree::at(directory)?.open_with(&bind.source, OFlags::PATH, resolve)
        }
    };
    if bind.refuses_links && matches!(source, Err(Errno::LOOP)) {
        return Err(format!("cannot {what}: links are not allowed in its path"));
    }
    let source = source.cannot(&what)?;
    let mut flags = COPY | OpenTreeFlags::AT_EMPTY_PATH;
    flags.set(OpenTreeFlags::AT_RECURSIVE, bind.recursive);
    let mount = open_tree(&source, "", flags).cannot(&what)?;
    if let Some(namespace) = &bind.unshifted_by {
        named::unshift(&mount, namespace).map_err(|error| error.to_string())?;
    }
    let owned = match bind.owned {
        // Reopen the source for changing its owner later. That must go through the host's mount,
        // which is not read-only, and needs a descriptor without `O_PATH`.
        true => Some(File::open(format!("/proc/self/fd/{}", source.as_raw_fd())).cannot(&what)?),
        false => None,
    };
    Ok(Volume {
        mount,
        target: &bind.target,
        access: match (bind.read_only, bind.recursive) {
            (true, true) => Access::ReadAll,
            (true, false) => Access::Read,
            (false, _) if bind.disables_links => Access::WriteWithoutLinks,
            (false, _) => Access::Write,
        },
        owned: owned.map(|file| Owned {
            file: file.into(),
            owner: None,
            persistent: bind.persistent.clone(),
        }),
        is_own: bind.owned,
        is_unshifted: bind.unshifted_by.is_some(),
    })
}

fn tmpfs_at<'a>(target: &'a Path, directory: &Tmpfs) -> Result<Volume<'a>, String> {
    let mode = format!("{:o}", directory.mode);
    let size = directory.bytes.to_string();
    let owner = directory.owner.to_string();
    let options = [
        ("mode", &*mode),
        ("size", &size),
        ("uid", &owner),
        ("gid", &owner),
    ];
    let mut attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, directory.refuses_exec);
    Ok(Volume {
        mount: filesystem("tmpfs", &options, attributes)?,
        target,
        access: match directory.inherits_mode {
            true => Access::WriteAsHidden,
            false => Access::Write,
        },
        owned: None,
        is_own: true,
        is_unshifted: false,
    })
}

fn directory(directory: &Directory) -> Result<Volume<'_>, String> {
    let written = if directory.is_writable { 0o222 } else { 0o200 };
    let mut volume = tmpfs_at(
        &directory.target,
        &Tmpfs {
            mode: 0o555 | written,
            owner: directory.owner,
            ..Tmpfs::default()
        },
    )?;
    let memory = &volume.mount;
    let (user, group) = (
        Uid::from_raw(directory.owner),
        Gid::from_raw(directory.owner),
    );
    for (path, entry) in &directory.entries {
        let what = format!("create {}", directory.target.join(path).display());
        let mode = match entry {
            Entry::Link(target) => symlinkat(target, memory, path)
                .map(|()| None)
                .cannot(&what)?,
            Entry::Directory => {
                mkdirat(memory, path, Mode::empty()).cannot(&what)?;
                Some(0o555)
            }
            Entry::File(bytes) | Entry::Program(bytes) => {
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
                let file = openat(memory, path, flags, Mode::empty()).cannot(&what)?;
                File::from(file).write_all(bytes).cannot(&what)?;
                Some(if matches!(entry, Entry::Program(_)) {
                    0o555
                } else {
                    0o444
                })
            }
        };
        if let Some(mode) = mode {
            let mode = Mode::from_raw_mode(mode | written);
            chmodat(memory, path, mode, AtFlags::empty()).cannot(&what)?;
        }
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        chownat(memory, path, Some(user), Some(group), flags).cannot(&what)?;
    }
    if !directory.is_writable {
        volume.access = Access::ReadLater;
    }
    Ok(volume)
}

/// Creates a file that exists only in memory. Everyone can read it, unless it is a `secret`.
fn in_memory<'a>(
    target: &'a Path,
    contents: &[u8],
    secret: Option<&Secret>,
) -> Result<Volume<'a>, String> {
    let (name, mode) = match secret {
        Some(secret) => ("secret", secret.mode.unwrap_or(0o400) & 0o777),
        None => ("file", 0o444),
    };
    let what = format!("create the {name} {}", target.display());
    let mut attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    attributes.set(MountAttrFlags::MOUNT_ATTR_NOEXEC, mode & 0o111 == 0);
    let memory = filesystem("tmpfs", &[("mode", "700")], attributes)?;
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    let file = openat(&memory, name, flags, Mode::from_raw_mode(mode)).cannot(&what)?;
    let mut file = File::from(file);
    file.write_all(contents).cannot(&what)?;
    let copy = match open_tree(&memory, name, COPY) {
        // Kernels before 6.15 can copy only attached mounts.
        Err(Errno::INVAL) => {
            root::hide(&memory).cannot(&what)?;
            let copy = open_tree(&memory, name, COPY);
            root::remove(&memory).cannot(&what)?;
            copy
        }
        copy => copy,
    };
    Ok(Volume {
        mount: copy.cannot(&what)?,
        target,
        access: Access::Read,
        owned: secret.map(|secret| Owned {
            file: file.into(),
            owner: secret.owner.clone(),
            persistent: None,
        }),
        is_own: false,
        is_unshifted: false,
    })
}
