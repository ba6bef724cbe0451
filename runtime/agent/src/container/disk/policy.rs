//! The policy for deleting sandboxes and images, and for rejecting tasks on a full disk.

use rustix::fs::statvfs;
use std::io;
use std::path::Path;
use std::time::Duration;

/// By default, the space that must stay free is the disk's size divided by this number, but at most
/// `MARGIN_BYTES_MAX`.
const MARGIN_PART: u64 = 100;
const MARGIN_BYTES_MAX: u64 = 256 << 20;

/// When sandboxes and images are deleted, and when tasks are refused.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Policy {
    /// How long a sandbox is kept after its container has exited, if the disk is nearly empty. The
    /// time shrinks as the disk fills up.
    pub delay: Duration,
    /// The share of the disk that should stay free, from 0 to 1. While less is free, no sandbox is
    /// kept.
    pub headroom: f64,
    /// How often old sandboxes are deleted.
    pub interval: Duration,
    /// No task is started while fewer bytes are free. By default one percent of the disk, at most
    /// 256 MiB. Zero disables this.
    pub margin_bytes: Option<u64>,
    /// When to delete unused images. With `None`, they expire like sandboxes, counted from their
    /// last use.
    pub images: Option<ImageRule>,
}

/// The rule for when the agent deletes unused images, as in Mesos.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ImageRule {
    /// All unused images are deleted while less than this fraction of the disk (0 to 1) is free.
    pub headroom: f64,
    /// How often to check the free space.
    pub interval: Duration,
}

impl Policy {
    /// How long to keep sandboxes and images when the fraction `used` of the disk is in use, as in
    /// Mesos.
    #[must_use]
    pub fn max_age(&self, used: f64) -> Duration {
        self.delay
            .mul_f64((1.0 - self.headroom - used).clamp(0.0, 1.0))
    }

    /// How many bytes must stay free on the disk with this directory.
    #[must_use]
    pub fn margin_on(&self, directory: &Path) -> u64 {
        let unmeasured = self.margin_bytes.unwrap_or(MARGIN_BYTES_MAX);
        Space::measure(directory).map_or(unmeasured, |space| self.margin(&space))
    }

    pub(super) fn margin(&self, space: &Space) -> u64 {
        let share = (space.total_bytes / MARGIN_PART).min(MARGIN_BYTES_MAX);
        self.margin_bytes.unwrap_or(share)
    }
}

/// How full a disk is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Space {
    pub(super) free_bytes: u64,
    pub(super) total_bytes: u64,
}

impl Space {
    /// Measures a disk, without the blocks that are reserved for root.
    pub(super) fn measure(path: &Path) -> io::Result<Space> {
        let found = statvfs(path)?;
        let used_blocks = found.f_blocks.saturating_sub(found.f_bfree);
        Ok(Space {
            free_bytes: found.f_bavail * found.f_frsize,
            total_bytes: (used_blocks + found.f_bavail) * found.f_frsize,
        })
    }

    pub(super) fn used(&self) -> f64 {
        1.0 - self.free_bytes as f64 / self.total_bytes.max(1) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(margin_bytes: Option<u64>) -> Policy {
        Policy {
            delay: Duration::from_secs(1000),
            headroom: 0.1,
            interval: Duration::from_secs(60),
            margin_bytes,
            images: None,
        }
    }

    #[test]
    fn sandboxes_are_kept_the_shorter_the_fuller_the_disk_is() {
        let policy = policy(None);
        let age = |used| policy.max_age(used).as_secs_f64().round();
        assert_eq!([0.0, 0.5, 0.9, 1.0].map(age), [900.0, 400.0, 0.0, 0.0]);
    }

    #[test]
    fn a_small_disk_has_a_small_margin() {
        let space = |total_bytes| Space {
            free_bytes: 0,
            total_bytes,
        };
        assert_eq!(policy(None).margin(&space(1 << 40)), 256 << 20);
        assert_eq!(policy(None).margin(&space(100 << 20)), 1 << 20);
        assert_eq!(policy(Some(7)).margin(&space(1 << 40)), 7);
    }
}
