//! Marks the volumes that are new, and still have to be filled from an image.
//!
//! The mark is the directory in which the container's helper process stages the image's files. The
//! helper deletes it afterwards. It is on the volume's disk, so it survives the loss of the ledger.

use super::removal::disk_of;
use crate::container::sandbox::{create_passable, create_private};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tepui_isolation::launch::Seed;

/// The directory for the marks of a disk's volumes.
const SEEDS: &str = "volumes/seeds";

/// The mark of the volume in `volume_dir`, whether or not it exists.
pub(super) fn staging_of(volume_dir: &Path) -> io::Result<PathBuf> {
    let disk = disk_of(volume_dir)?;
    let role_and_id = volume_dir.strip_prefix(disk.join(super::VOLUMES));
    Ok(disk
        .join(SEEDS)
        .join(role_and_id.map_err(io::Error::other)?))
}

/// Marks a volume durably. Call this before creating its directory, so that no crash leaves a new
/// volume without its mark.
pub(super) fn mark(volume_dir: &Path) -> io::Result<()> {
    let staging = staging_of(volume_dir)?;
    staging.parent().map_or(Ok(()), create_passable)?;
    create_private(&staging)?;
    let mut parents = staging.ancestors().skip(1).take(3);
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

/// Completes a copy from an image that a crash has interrupted. No task may use the volume.
pub(super) fn complete(volume_dir: &Path) -> io::Result<()> {
    if volume_dir.try_exists()? {
        drop(Seed::begin(&staging_of(volume_dir)?, volume_dir)?);
    }
    Ok(())
}

/// Removes a volume's mark durably, with any files that were staged in it.
pub(super) fn unmark(volume_dir: &Path) -> io::Result<()> {
    let staging = staging_of(volume_dir)?;
    match fs::remove_dir_all(&staging) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        result => result?,
    }
    let parent = staging.parent().ok_or(io::ErrorKind::InvalidInput)?;
    File::open(parent)?.sync_all()
}
