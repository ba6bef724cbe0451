//! Deletes images that no container uses.

use super::policy::{Policy, Space};
use crate::container::roots::Roots;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;
use tepui_images::{Error, Evicted, Images, Reference};

/// Without `--image_gc_config`, the agent looks for images to delete only once in this many of its
/// periodic sandbox checks.
const INTERVAL_PART: u32 = 10;

/// Deletes unused images, periodically and when the agent's disk is running out of space.
pub(super) struct ImageCollector {
    images: Images,
    /// Images that are never deleted.
    kept: Vec<Reference>,
    checked: Option<Instant>,
}

impl ImageCollector {
    /// Creates the collector. `None` if the agent cannot run images.
    pub(super) fn new(roots: &Roots) -> Option<ImageCollector> {
        Some(ImageCollector {
            images: roots.images().ok()?.clone(),
            kept: roots.kept().to_vec(),
            checked: None,
        })
    }

    /// Applies `--image_gc_config`, or else deletes images that have been unused for the maximum
    /// age of a sandbox.
    pub(super) fn check(&mut self, policy: &Policy) {
        let rule = policy.images;
        let interval = rule.map_or(policy.interval * INTERVAL_PART, |rule| rule.interval);
        if self.checked.is_some_and(|at| at.elapsed() < interval) {
            return;
        }
        self.checked = Some(Instant::now());
        report(Ok(Evicted {
            images: Vec::new(),
            bytes: self.images.collect_blobs(),
        }));
        // Measure the free space at the images' directory, because it may be on a different disk
        // than the sandboxes.
        let space = match Space::measure(self.images.directory()) {
            Ok(space) => space,
            Err(error) => {
                tracing::warn!(%error, "cannot measure the disk with the images");
                return;
            }
        };
        report(match rule {
            None => {
                let max_age = policy.max_age(space.used());
                self.images.prune_idle(&self.kept, max_age)
            }
            Some(rule) if 1.0 - space.used() < rule.headroom => self.images.prune(&self.kept),
            Some(_) => return,
        });
    }

    /// Deletes images to free this many bytes, if they are on the same disk as `directory`.
    pub(super) fn free(&mut self, directory: &Path, bytes: u64) {
        if is_same_disk(self.images.directory(), directory) {
            report(self.images.free(&self.kept, bytes));
        }
    }
}

/// Whether both directories are on the same file system.
pub(super) fn is_same_disk(one: &Path, other: &Path) -> bool {
    let disk = |path: &Path| path.metadata().map(|found| found.dev()).ok();
    disk(one).is_some_and(|found| Some(found) == disk(other))
}

fn report(evicted: Result<Evicted, Error>) {
    match evicted {
        Ok(Evicted { images, bytes }) if !images.is_empty() || bytes > 0 => {
            tracing::info!(images = images.len(), bytes, "deleted unused images");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!("{error}"),
    }
}
