//! The schedule on which an app's volumes are copied to another host.

use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// The `backup` setting of an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// The length of a period. Each instance gets one backup in each period.
    pub every: Duration,
    /// The time of day in UTC at which a period starts, as the time since midnight.
    pub at: Duration,
    /// How many scheduled backups of each instance are kept.
    pub keep: u32,
    /// A shell command that runs in the task, and writes a consistent copy of the first volume into
    /// `$TEPUI_BACKUP_DIR`. Without it, the volume is copied while the task runs.
    pub command: Option<String>,
    /// How long `command` may run.
    pub timeout: Duration,
}

impl BackupPolicy {
    /// The default of `keep`.
    pub const KEEP: u32 = 7;
    /// The default of `timeout`.
    pub const TIMEOUT: Duration = Duration::from_secs(3600);

    /// A policy with the defaults.
    #[must_use]
    pub const fn every(every: Duration) -> BackupPolicy {
        BackupPolicy {
            every,
            at: Duration::ZERO,
            keep: BackupPolicy::KEEP,
            command: None,
            timeout: BackupPolicy::TIMEOUT,
        }
    }

    /// The number of the period that contains `time`. It depends on nothing but the policy, so all
    /// leaders agree on it.
    pub(crate) fn period_of(&self, time: Wall) -> i128 {
        let since_start = i128::from(time.0) - self.at.as_millis() as i128;
        since_start.div_euclid(self.every.as_millis().max(1) as i128)
    }

    /// The age below which the retention deletes no backup.
    pub(crate) fn covered_time(&self) -> Duration {
        self.every.saturating_mul(self.keep.saturating_sub(1))
    }
}
