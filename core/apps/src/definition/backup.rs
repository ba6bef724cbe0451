//! The schedule on which an app's volumes are backed up.

use super::App;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use tepui_workload::{Volume, VolumeSource};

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
    /// How long each command may run.
    pub timeout: Duration,
    /// The backups that are kept in addition to the last `keep`.
    #[serde(default)]
    pub calendar: CalendarRetention,
    /// A shell command that loads what `command` has written. It runs in a task of the app that has
    /// started on an empty volume. Without it, those files become the volume.
    #[serde(default)]
    pub restore_command: Option<String>,
    /// The schedule on which the newest backup is restored and checked.
    #[serde(default)]
    pub test: Option<RestoreTest>,
}

/// The `test` of a [`BackupPolicy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTest {
    /// The time from the start of a test that has passed to the next one.
    pub every: Duration,
    /// A shell command that runs in a task on the restored data, and must exit with 0.
    pub command: String,
}

impl RestoreTest {
    /// The default of `every`.
    pub const EVERY: Duration = Duration::from_secs(7 * 24 * 3600);
}

impl App {
    /// Why a second task of the app could share a file or a socket with the first, or would differ
    /// from it. The words can follow the app's name.
    pub(crate) fn obstacle_to_scratch(&self) -> Option<&'static str> {
        let Some(container) = self.container.as_ref().filter(|one| one.image.is_some()) else {
            return Some(
                "needs an image for restoreCommand and test, so that they cannot reach the running \
                 instance through the host's files",
            );
        };
        // A socket works through a read-only mount too.
        let is_shared = |volume: &Volume| match &volume.source {
            VolumeSource::Host(path) if path.starts_with('/') => {
                let is_of_system = path.starts_with("/etc/") || path.starts_with("/usr/");
                !(volume.read_only && is_of_system)
            }
            _ => false,
        };
        if container.volumes.iter().any(is_shared) {
            return Some(
                "can have host paths with restoreCommand and test only if they are read-only and \
                 below /etc or /usr: use `files` for its settings",
            );
        }
        let is_of_docker = container.privileged || !container.parameters.is_empty();
        (is_of_docker || self.custom_executor().is_some()).then_some(
            "cannot have Docker's parameters, privileged or an executor with restoreCommand and \
             test",
        )
    }
}

/// For how many days, weeks and months the last backup of each is kept. Only those with a backup
/// count. They are in UTC, and a week starts on Monday.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the type describes them")]
pub struct CalendarRetention {
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
}

impl CalendarRetention {
    /// Keeps nothing.
    pub const NONE: CalendarRetention = CalendarRetention {
        daily: 0,
        weekly: 0,
        monthly: 0,
    };

    /// Keeps what either of the two keeps.
    #[must_use]
    pub fn union(self, other: CalendarRetention) -> CalendarRetention {
        CalendarRetention {
            daily: self.daily.max(other.daily),
            weekly: self.weekly.max(other.weekly),
            monthly: self.monthly.max(other.monthly),
        }
    }

    /// Starts to choose among the backups of one volume.
    pub(crate) fn selection(self) -> CalendarSelection {
        CalendarSelection {
            left: [self.daily, self.weekly, self.monthly],
            last: [None; 3],
        }
    }
}

/// Applies a [`CalendarRetention`] to backups, from the newest to the oldest.
#[derive(Clone)]
pub(crate) struct CalendarSelection {
    /// How many more days, weeks and months get a backup.
    left: [u32; 3],
    /// The day, the week and the month that got one last.
    last: [Option<i64>; 3],
}

impl CalendarSelection {
    /// Whether the next older backup is kept.
    pub(crate) fn keeps(&mut self, taken_at: Wall) -> bool {
        if self.left == [0; 3] {
            return false;
        }
        let day = taken_at.0.div_euclid(24 * 3600 * 1000);
        // 1 January 1970 was a Thursday.
        let week = (day + 3).div_euclid(7);
        let time = jiff::Timestamp::from_millisecond(taken_at.0).unwrap_or_default();
        let date = jiff::tz::Offset::UTC.to_datetime(time);
        let month = i64::from(date.year()) * 12 + i64::from(date.month());
        let mut is_kept = false;
        for (index, period) in [day, week, month].into_iter().enumerate() {
            if self.left[index] > 0 && self.last[index] != Some(period) {
                self.left[index] -= 1;
                self.last[index] = Some(period);
                is_kept = true;
            }
        }
        is_kept
    }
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
            calendar: CalendarRetention::NONE,
            restore_command: None,
            test: None,
        }
    }

    /// Whether it has any command, for which a named volume must name an app.
    #[must_use]
    pub const fn has_commands(&self) -> bool {
        self.command.is_some() || self.needs_scratch_task()
    }

    pub(crate) const fn needs_scratch_task(&self) -> bool {
        self.restore_command.is_some() || self.test.is_some()
    }

    /// Makes this policy keep at least the backups that `other` keeps.
    pub(crate) fn keep_like(&mut self, other: &BackupPolicy) {
        self.keep = self.keep.max(other.keep);
        self.calendar = self.calendar.union(other.calendar);
    }

    /// Whether backups that were made under `old` can expire sooner under this policy, or be
    /// replaced by backups of other contents.
    #[must_use]
    pub fn endangers(&self, old: &BackupPolicy) -> bool {
        self.keep < old.keep
            || self.every < old.every
            || self.command != old.command
            || self.calendar.union(old.calendar) != self.calendar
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
