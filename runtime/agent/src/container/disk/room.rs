//! Cancels the fetching of a task's files if it uses more disk space than is allowed.

use super::policy::{Policy, Space};
use super::usage::{PAUSE_FACTOR, UNCOUNTED, size_of};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How often free space is measured. A fast disk can be filled by tens of megabytes in this time.
const INTERVAL: Duration = Duration::from_millis(20);

/// The limits for the files that are fetched into one sandbox.
#[derive(Clone, Debug)]
pub(in crate::container) struct Room {
    pub(in crate::container) sandbox: PathBuf,
    /// Defines how much space must stay free on the disk.
    pub(in crate::container) policy: Policy,
    /// The maximum number of bytes in the sandbox, if it has a quota.
    pub(in crate::container) quota_bytes: Option<u64>,
}

impl Room {
    /// Runs `work`, and cancels it when a limit is exceeded. Blocks the thread during each
    /// measurement.
    ///
    /// # Errors
    /// If a limit was exceeded, the error names it. Otherwise returns the error of `work`.
    pub(in crate::container) async fn guard(
        &self,
        work: impl Future<Output = Result<(), String>>,
    ) -> Result<(), String> {
        let done = tokio::select! {
            biased;
            exceeded = self.watch() => return exceeded,
            done = work => done,
        };
        // Check the disk limits once more, because `work` may have exceeded one since the last
        // measurement.
        self.check_margin().and(self.check_quota()).and(done)
    }

    /// Periodically checks the disk's free space and the sandbox's quota. Runs until one of these
    /// checks fails, and returns its error.
    async fn watch(&self) -> Result<(), String> {
        let mut next_listing = Instant::now();
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.check_margin()?;
            let began = Instant::now();
            // Listing many files is slow, so large sandboxes are listed less often.
            if began >= next_listing {
                self.check_quota()?;
                next_listing = Instant::now() + began.elapsed() * PAUSE_FACTOR;
            }
        }
    }

    fn check_margin(&self) -> Result<(), String> {
        // Ignore a disk that cannot be measured. The thread that deletes sandboxes logs that error.
        let Ok(space) = Space::measure(&self.sandbox) else {
            return Ok(());
        };
        let margin = self.policy.margin(&space);
        match space.free_bytes < margin {
            true => Err(format!(
                "the agent's disk is too full: {margin} bytes must stay free \
                 (--min_free_disk_bytes)"
            )),
            false => Ok(()),
        }
    }

    fn check_quota(&self) -> Result<(), String> {
        let Some(quota) = self.quota_bytes else {
            return Ok(());
        };
        let megabytes = quota.div_ceil(1 << 20);
        // Treat a sandbox that cannot be measured as empty: if it has been deleted, the fetch fails
        // anyway.
        match size_of(&self.sandbox).unwrap_or(0) {
            UNCOUNTED => Err(format!(
                "there are more files or nested directories than can be measured for the quota \
                 ({megabytes}MB)"
            )),
            used if used > quota => Err(format!(
                "the sandbox exceeds its quota ({megabytes}MB): request more disk"
            )),
            _ => Ok(()),
        }
    }
}
