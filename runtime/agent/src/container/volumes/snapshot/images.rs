//! Saves pushed images with restic, and restores them.
//!
//! A snapshot has the files of one image's blobs. Its tags are `image`, the digest, `saved`, the
//! time in seconds since 1970, and `bytes`.

use super::{back_up, snapshots, tree};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use tepui_images::{Digest, Images};
use tepui_process::http::images::{Cause, Failure};
use tepui_restic::{Error, Restic, Snapshot, Source};

/// A snapshot outlives its image until it is this old, because a saved state of the cluster may
/// still list the image.
const AGE_MIN: Duration = Duration::from_hours(7 * 24);

// Takes the error by value, so that it can be passed to `map_err`.
#[allow(clippy::needless_pass_by_value)]
fn failed(error: Error) -> Failure {
    let message = error.to_string();
    let cause = match error.cause {
        tepui_restic::Cause::HostFull => Cause::DiskFull,
        tepui_restic::Cause::Damaged => Cause::Invalid,
        _ => Cause::Unreachable,
    };
    Failure { cause, message }
}

fn now_secs() -> u64 {
    SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs()
}

fn find(restic: &Restic<'_>, digest: Digest) -> Result<Option<Snapshot>, Failure> {
    let mut all = snapshots(restic).map_err(failed)?.into_iter().flatten();
    Ok(all.find(|snapshot| snapshot.tag("image") == Some(digest)))
}

/// Saves the blobs of the image `digest`, unless it has a snapshot.
///
/// # Errors
/// If a blob is missing or damaged, or restic fails.
pub fn save(
    restic: &Restic<'_>,
    images: &Images,
    digest: Digest,
    mut blobs: Vec<Digest>,
) -> Result<(), Failure> {
    if find(restic, digest)?.is_some() {
        return Ok(());
    }
    blobs.push(digest);
    blobs.sort();
    blobs.dedup();
    let files = images.blob_files(&blobs)?;
    let sizes = files.names.iter();
    let sizes = sizes.flat_map(|name| files.directory.join(name).metadata());
    let bytes: u64 = sizes.map(|found| found.len()).sum();
    let source = Source {
        directory: &files.directory,
        paths: &Vec::from_iter(files.names.iter().map(PathBuf::as_path)),
        series: "images",
        tags: &[
            ("image", digest.to_string()),
            ("saved", now_secs().to_string()),
            ("bytes", bytes.to_string()),
        ],
    };
    back_up(restic, &source).map(drop).map_err(failed)
}

/// Brings the blobs of the image `digest` back into the store.
///
/// # Errors
/// If the image has no snapshot, a blob is damaged, the disk is full, or restic fails.
pub fn restore(restic: &Restic<'_>, images: &Images, digest: Digest) -> Result<(), Failure> {
    let snapshot = find(restic, digest)?.ok_or_else(|| Failure {
        cause: Cause::Unknown,
        message: format!("the place for backups does not have the image {digest}"),
    })?;
    images.make_room(snapshot.tag("bytes").unwrap_or(0))?;
    let restoring = images.restoring()?;
    let directory = std::path::absolute(restoring.path());
    let directory = directory.map_err(|error| failed(Error::other(error)))?;
    let guard = tree::forbid_symlinks(&directory).map_err(|error| failed(Error::other(error)))?;
    let restored = restic.restore(&snapshot.id, None, &directory);
    drop(guard);
    restored.map_err(failed)?;
    Ok(images.adopt(&restoring, &digest)?)
}

/// Deletes the old snapshots of all images except `digests`.
///
/// # Errors
/// If restic fails.
pub fn retain(restic: &Restic<'_>, digests: &[Digest]) -> Result<(), Failure> {
    let all = snapshots(restic).map_err(failed)?.unwrap_or_default();
    let before = now_secs().saturating_sub(AGE_MIN.as_secs());
    let is_surplus = |snapshot: &&Snapshot| {
        let image = snapshot.tag::<Digest>("image");
        image.is_some_and(|image| !digests.contains(&image))
            && snapshot.tag("saved").is_some_and(|at: u64| at < before)
    };
    let surplus = Vec::from_iter(all.iter().filter(is_surplus).map(|one| one.id.as_str()));
    if surplus.is_empty() {
        return Ok(());
    }
    let forgotten = restic.forget(&surplus).and_then(|()| restic.prune());
    forgotten.map_err(failed)
}
