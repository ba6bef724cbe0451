//! Deletes volume directories, or moves them aside.

use super::disk_root;
use crate::container::disk::trash::{Trash, delete_all};
use crate::container::sandbox::create_passable;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::thread;
use tepui_core::resources::Resources;

/// The directory for volumes that are being deleted.
pub(super) const DOOMED: &str = "volumes/doomed";

/// The directory for data that was in the way of a new volume. The agent never deletes it.
const ORPHANED: &str = "volumes/orphaned";

/// The root of the disk that holds a volume, given the volume's directory
/// `<root>/volumes/roles/ROLE/ID`.
pub(super) fn disk_of(directory: &Path) -> io::Result<&Path> {
    let disk = directory.ancestors().nth(4);
    disk.ok_or_else(|| io::ErrorKind::InvalidInput.into())
}

/// Deletes a volume's directory. The directory disappears at once, but its disk space is freed
/// later, since that may take a long time.
pub(super) fn delete(directory: &Path) -> io::Result<()> {
    let (parent, name) = split(directory)?;
    let doomed = create_numbered(&disk_of(directory)?.join(DOOMED))?;
    let taken = Trash::open(&doomed).and_then(|mut trash| trash.take(&parent, name));
    delete_later(vec![doomed]);
    taken
}

/// Moves a directory to [`ORPHANED`], where it is kept, and returns its new path.
pub(super) fn set_aside(directory: &Path) -> io::Result<PathBuf> {
    let name = directory.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let aside = create_numbered(&disk_of(directory)?.join(ORPHANED))?.join(name);
    fs::rename(directory, &aside)?;
    Ok(aside)
}

/// Creates a subdirectory of `parent` to hold one volume, and returns its path. Its name is the
/// lowest number that is not in use yet.
pub(super) fn create_numbered(parent: &Path) -> io::Result<PathBuf> {
    create_passable(parent)?;
    let mut number = 0_u64;
    loop {
        let directory = parent.join(number.to_string());
        match DirBuilder::new().mode(0o700).create(&directory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            result => return result.map(|()| directory),
        }
    }
}

/// Resumes volume deletions that were interrupted when the agent stopped. `resources` are the
/// agent's resources, which list its disks.
pub fn finish_wiping(root: &Path, resources: &Resources) {
    let disks = resources.iter().map(|item| item.kind.disk.as_ref());
    let roots = disks.chain([None]).filter_map(|disk| disk_root(root, disk));
    // Several resources may be on the same disk.
    let roots: BTreeSet<PathBuf> = roots.collect();
    let directories = roots.iter().map(|root| fs::read_dir(root.join(DOOMED)));
    let left = directories.flatten().flatten().flatten();
    delete_later(left.map(|entry| entry.path()).collect());
}

/// Opens the parent of `directory`, which only the agent can modify. Also returns the last
/// component of the path.
fn split(directory: &Path) -> io::Result<(OwnedFd, &OsStr)> {
    let parts = directory.parent().zip(directory.file_name());
    let (parent, name) = parts.ok_or(io::ErrorKind::InvalidInput)?;
    Ok((OwnedFd::from(File::open(parent)?), name))
}

pub(super) fn delete_later(doomed: Vec<PathBuf>) {
    if doomed.is_empty() {
        return;
    }
    thread::spawn(move || {
        for directory in doomed {
            let deleted = split(&directory).and_then(|(parent, name)| delete_all(&parent, name));
            if let Err(error) = deleted {
                tracing::error!("cannot delete {}: {error}", directory.display());
            }
        }
    });
}
