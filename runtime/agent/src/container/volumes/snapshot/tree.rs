//! Presents volumes to restic as the directories of one tree.
//!
//! restic opens files by their paths, and a task can replace a directory by a symlink meanwhile. As
//! root, restic would then read or write the host's files. So it gets mounts on which the kernel
//! follows no symlink. Without root, the tasks have the agent's user anyway.

use super::super::backups::Claim;
use super::super::transfer::VolumeLocation;
use crate::container::sandbox::create_private;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use rustix::fs::statvfs;
use rustix::process::{chdir, geteuid};
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// `MS_NOSYMFOLLOW` of Linux 5.10, and the flag by which `statvfs` reports it.
const NO_SYMLINKS: MsFlags = MsFlags::from_bits_retain(256);
const HAS_NO_SYMLINKS: u64 = 0x2000;

const NONE: Option<&str> = None;

/// The tree exists until this value is dropped.
pub(super) struct Tree {
    pub root: PathBuf,
    /// What restic must save, relative to the root.
    pub paths: Vec<PathBuf>,
    /// Set if the tree is on the disk, and not in the thread's mounts.
    claim: Option<Claim>,
}

impl Drop for Tree {
    fn drop(&mut self) {
        if self.claim.is_some() {
            // This removes only symlinks and empty directories.
            let _ = fs::remove_dir_all(&self.root);
        }
    }
}

/// Gives this thread its own mounts. Its working directory stays `keep`, which may be a path
/// through `/proc` that the new mounts could not use.
fn separate_mounts(keep: &Path) -> io::Result<()> {
    let separate = || -> io::Result<()> {
        unshare(CloneFlags::CLONE_FS)?;
        chdir(keep)?;
        unshare(CloneFlags::CLONE_NEWNS)?;
        Ok(mount(
            NONE,
            "/",
            NONE,
            MsFlags::MS_REC | MsFlags::MS_SLAVE,
            NONE,
        )?)
    };
    separate()
        .map_err(|error| io::Error::other(format!("cannot create mounts for restic: {error}")))
}

fn bind(source: &Path, target: &Path, flags: MsFlags) -> io::Result<()> {
    mount(Some(source), target, NONE, MsFlags::MS_BIND, NONE)?;
    let flags = flags | NO_SYMLINKS | MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    mount(
        NONE,
        target,
        NONE,
        MsFlags::MS_BIND | MsFlags::MS_REMOUNT | flags,
        NONE,
    )?;
    // Earlier kernels ignore the flag.
    if statvfs(target)?.f_flag.bits() & HAS_NO_SYMLINKS == 0 {
        return Err(io::Error::other(
            "backups with restic need Linux 5.10 or newer",
        ));
    }
    Ok(())
}

/// A mount that is removed when this value is dropped.
pub(super) struct Mounted<'a>(&'a Path);

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        // After a failure, the next step fails too, because it moves a directory out of the mount.
        let _ = umount2(self.0, MntFlags::MNT_DETACH);
    }
}

/// Keeps the children of this thread from following symlinks below `directory`.
pub(super) fn forbid_symlinks(directory: &Path) -> io::Result<Option<Mounted<'_>>> {
    if !geteuid().is_root() {
        return Ok(None);
    }
    separate_mounts(Path::new("."))?;
    bind(directory, directory, MsFlags::empty())?;
    Ok(Some(Mounted(directory)))
}

impl Tree {
    /// The tree of the volumes with this key. Its path is the same each time, so that restic finds
    /// the previous snapshot.
    pub(super) fn of(scratch: &Path, key: &str, volumes: &[VolumeLocation]) -> io::Result<Tree> {
        let scratch = std::path::absolute(scratch)?;
        match geteuid().is_root() {
            true => Tree::of_mounts(scratch.join("volumes"), volumes),
            false => {
                Tree::of_symlinks(scratch.join("volumes").join(key.replace('/', "_")), volumes)
            }
        }
    }

    fn of_mounts(root: PathBuf, volumes: &[VolumeLocation]) -> io::Result<Tree> {
        create_private(&root)?;
        let copy = volumes.iter().find(|volume| volume.original.is_some());
        let mut sources = Vec::new();
        for volume in volumes {
            sources.push(match volume.original {
                Some(_) => PathBuf::from("."),
                None => std::path::absolute(volume.directory())?,
            });
        }
        separate_mounts(copy.map_or(Path::new("."), VolumeLocation::directory))?;
        mount(
            Some("tmpfs"),
            &root,
            Some("tmpfs"),
            MsFlags::empty(),
            Some("mode=700,size=64k"),
        )?;
        for (volume, source) in volumes.iter().zip(&sources) {
            let target = root.join(&volume.name);
            fs::create_dir(&target)?;
            // A volume's directory is created only when its first task starts.
            if source.try_exists()? {
                bind(source, &target, MsFlags::MS_RDONLY)?;
            }
        }
        Ok(Tree {
            root,
            paths: volumes.iter().map(|one| PathBuf::from(&one.name)).collect(),
            claim: None,
        })
    }

    /// restic follows a symlink only on the way to a path that it is given. So it is given each
    /// entry of the volumes.
    fn of_symlinks(root: PathBuf, volumes: &[VolumeLocation]) -> io::Result<Tree> {
        root.parent().map_or(Ok(()), create_private)?;
        let busy = || io::Error::other("another backup of this volume is still running");
        let mut tree = Tree {
            claim: Some(Claim::take(&root).ok_or_else(busy)?),
            root,
            paths: Vec::new(),
        };
        let _ = fs::remove_dir_all(&tree.root);
        create_private(&tree.root)?;
        for volume in volumes {
            let name = Path::new(&volume.name);
            if volume.is_empty() {
                fs::create_dir(tree.root.join(name))?;
                tree.paths.push(name.to_owned());
                continue;
            }
            let directory = volume.directory().canonicalize()?;
            symlink(&directory, tree.root.join(name))?;
            for entry in fs::read_dir(&directory)? {
                tree.paths.push(name.join(entry?.file_name()));
            }
        }
        Ok(tree)
    }
}

#[test]
fn an_agent_without_root_can_make_its_first_tree() {
    let scratch = tempfile::tempdir().unwrap();
    let tree = Tree::of_symlinks(scratch.path().join("volumes/db"), &[]).unwrap();
    assert!(tree.root.is_dir());
}
