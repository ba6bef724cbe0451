//! Backs up volumes with restic, and restores them. All functions block, and those for root change
//! the mounts of their thread, so each call needs a thread of its own.
//!
//! A snapshot has one directory for each volume, with the same name as in an archive. Its tags are
//! those of a [`Label`], and these:
//!
//! | tag | value |
//! |---|---|
//! | `volumes` | how many directories it has |
//! | `copy` | if a command wrote the first: its user, and the volume's owner, group and mode |

pub mod images;
mod restored;
mod tree;

use super::backups::free_bytes;
use super::transfer::{Staged, VolumeLocation};
use restored::CopyOwner;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use tepui_images::volume::Target;
use tepui_restic::api::Label;
use tepui_restic::{Cause, Error, Restic, Snapshot, Source, state};

/// The backups in a repository. `None` if it does not exist.
///
/// # Errors
/// If restic fails.
pub fn list(restic: &Restic<'_>) -> Result<Option<Vec<Label>>, Error> {
    let Some(snapshots) = snapshots(restic)? else {
        return Ok(None);
    };
    Ok(Some(snapshots.iter().filter_map(Label::of).collect()))
}

fn snapshots(restic: &Restic<'_>) -> Result<Option<Vec<Snapshot>>, Error> {
    // Otherwise all backups would count as missing.
    restic.check_mounted(state::REPOSITORY)?;
    match restic.snapshots() {
        Err(error) if error.cause == Cause::NoRepository => Ok(None),
        listed => listed.map(Some),
    }
}

fn is_of(snapshot: &Snapshot, id: &str) -> bool {
    snapshot.tag::<String>("id").is_some_and(|own| own == id)
}

fn find(restic: &Restic<'_>, id: &str) -> Result<Snapshot, Error> {
    let mut all = snapshots(restic)?.into_iter().flatten();
    if let Some(found) = all.find(|snapshot| is_of(snapshot, id)) {
        return Ok(found);
    }
    restic.check_snapshots()?;
    Err(Error::other(
        "the place for backups does not have this backup",
    ))
}

/// Reads a backup in full, and returns its size.
///
/// # Errors
/// If restic fails.
pub fn verify(restic: &Restic<'_>, id: &str) -> Result<u64, Error> {
    restic.verify(&find(restic, id)?.id)
}

/// Deletes a backup, if it exists. With `prunes`, also frees the repository's unused space.
///
/// # Errors
/// If restic fails.
pub fn forget(restic: &Restic<'_>, id: &str, prunes: bool) -> Result<(), Error> {
    let Some(all) = snapshots(restic)? else {
        return Ok(());
    };
    let own = all.iter().filter(|snapshot| is_of(snapshot, id));
    restic.forget(&Vec::from_iter(own.map(|snapshot| snapshot.id.as_str())))?;
    match prunes.then(|| restic.prune()) {
        // restic frees nothing while a damaged snapshot remains. The last deletion does it.
        Some(Err(error)) if error.cause != Cause::Damaged => Err(error),
        _ => Ok(()),
    }
}

/// Backs up the volumes of one instance, and returns the size of their files. [`Restic::check`]
/// must fail if they may have changed in a way that spoils the backup.
///
/// # Errors
/// If restic or that check fails.
pub fn store(restic: &Restic<'_>, label: &Label, volumes: &[VolumeLocation]) -> Result<u64, Error> {
    // Otherwise restic would create the repository on this host's own disk.
    restic.check_mounted(state::REPOSITORY)?;
    let mut tags = label.tags();
    tags.push(("volumes", volumes.len().to_string()));
    for volume in volumes {
        if let Some(original) = &volume.original {
            let owner = CopyOwner::of(volume.directory(), original).map_err(Error::other)?;
            tags.push(("copy", owner.to_string()));
        }
    }
    let tree = tree::Tree::of(restic.scratch, &label.volume, volumes).map_err(Error::other)?;
    let source = Source {
        directory: &tree.root,
        paths: &Vec::from_iter(tree.paths.iter().map(PathBuf::as_path)),
        series: &label.volume,
        tags: &tags,
    };
    let saved = back_up(restic, &source);
    let result =
        saved.and_then(|(_, bytes)| (restic.check)().map(|()| bytes).map_err(Error::other));
    if result
        .as_ref()
        .is_err_and(|error| error.cause == Cause::Other)
    {
        // restic may have finished before it was stopped. A later listing would take that snapshot
        // for a good backup.
        let unchecked = Restic {
            check: &|| Ok(()),
            ..*restic
        };
        if let Err(error) = forget(&unchecked, &label.id, false) {
            tracing::warn!("cannot remove the failed backup {}: {error}", label.id);
        }
    }
    result
}

/// Like [`Restic::back_up`], but creates the repository if necessary.
fn back_up(restic: &Restic<'_>, source: &Source<'_>) -> Result<(String, u64), Error> {
    match restic.back_up(source) {
        Err(error) if error.cause == Cause::NoRepository => {
            restic.init()?;
            restic.back_up(source)
        }
        saved => saved,
    }
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Restores the target's directory from a snapshot. Returns false if the snapshot has none for it.
fn restore_one(restic: &Restic<'_>, id: &str, target: &Target, is_alone: bool) -> io::Result<bool> {
    let staging = target.directory.with_file_name("restored");
    fs::create_dir(&staging)?;
    let check = || {
        (restic.check)()?;
        match free_bytes(&staging, 0)? {
            0 => Err(io::Error::other("its disk has no space for this backup")),
            _ => Ok(()),
        }
    };
    let confined = Restic {
        check: &check,
        ..*restic
    };
    let only = (!is_alone).then_some(target.name.as_str());
    let guard = tree::forbid_symlinks(&staging)?;
    confined
        .restore(id, only, &staging)
        .map_err(io::Error::other)?;
    drop(guard);
    let Some(entry) = fs::read_dir(&staging)?.next().transpose()? else {
        return Ok(false);
    };
    let name = entry.file_name();
    if !target.accepts(name.as_encoded_bytes()) || !entry.file_type()?.is_dir() {
        let name = Path::new(&name).display().to_string().replace("%2F", "/");
        return Err(invalid(format!(
            "the backup has the volume {name}, which the app lacks"
        )));
    }
    fs::rename(entry.path(), &target.directory)?;
    Ok(true)
}

/// Restores a backup beside empty volumes. Unless `is_trusted`, files lose their setuid and setgid
/// bits.
///
/// # Errors
/// If restic fails, or the backup does not suit the volumes.
pub fn restore(
    restic: &Restic<'_>,
    id: &str,
    volumes: &[VolumeLocation],
    is_trusted: bool,
) -> io::Result<Staged> {
    let snapshot = find(restic, id).map_err(io::Error::other)?;
    let count: usize = snapshot.tag("volumes").unwrap_or(1);
    let differ = || {
        invalid(format!(
            "the backup's {count} volumes differ from those of the app"
        ))
    };
    Staged::fill(volumes, |targets| {
        // The app may have gained volumes since the backup, which come last and stay empty.
        let saved = targets.get(..count).ok_or_else(differ)?;
        for (index, target) in saved.iter().enumerate() {
            if !restore_one(restic, &snapshot.id, target, count == 1)? {
                return Err(differ());
            }
            let owner = snapshot.tag::<CopyOwner>("copy").filter(|_| index == 0);
            restored::adjust(target, owner, is_trusted)?;
        }
        Ok(())
    })
}
