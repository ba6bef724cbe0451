//! Validates the `backup` setting of an app.

use super::Rules;
use crate::definition::BackupPolicy;
use alloc::format;
use alloc::string::String;
use core::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);

impl Rules<'_> {
    pub(super) fn backup(&mut self) {
        let app = self.app;
        let Some(policy) = &app.backup else {
            return;
        };
        let message = if app.has_mounts() {
            "does not copy named volumes: set `backup` on each volume in its group instead"
        } else {
            "needs a persistent volume, which is what it copies"
        };
        self.require(app.is_resident(), "/backup", message);
        self.require(app.pod.is_none(), "/backup", "is not supported for pods");
        let is_period = (SECOND..=DAY * 366).contains(&policy.every);
        self.require(is_period, "/backup/every", "must be from 1s to 366d");
        self.require(policy.at < DAY, "/backup/at", "must be before 24:00");
        let is_count = (1..=1000).contains(&policy.keep);
        self.require(is_count, "/backup/keep", "must be from 1 to 1000");
        for (path, count) in [
            ("/backup/keepDaily", policy.calendar.daily),
            ("/backup/keepWeekly", policy.calendar.weekly),
            ("/backup/keepMonthly", policy.calendar.monthly),
        ] {
            self.require(count <= 1000, path, "must be at most 1000");
        }
        let is_limit = (SECOND..=DAY).contains(&policy.timeout);
        let message = "must be from 1 to 86400";
        self.require(is_limit, "/backup/timeoutSeconds", message);
        self.backup_commands(policy);
        if policy.command.is_some() {
            // The command's files are in the sandbox, and a task that exceeds `disk` is killed.
            let first = app.persistent_volumes().into_iter().next();
            let size = first.map_or(0, |(_, volume)| volume.size_mib);
            let has_room = app.disk.is_zero() || app.disk.to_f64() >= size as f64;
            let message = "must be 0 or at least the volume's size, to hold the files of \
                           backup.command";
            self.require(has_room, "/disk", message);
        }
    }

    fn backup_commands(&mut self, policy: &BackupPolicy) {
        let app = self.app;
        let test = policy.test.as_ref();
        for (path, command) in [
            ("/backup/command", policy.command.as_ref()),
            ("/backup/restoreCommand", policy.restore_command.as_ref()),
            ("/backup/test/command", test.map(|test| &test.command)),
        ] {
            let is_command = |text: &String| !text.trim().is_empty() && !text.contains('\0');
            let message = "must not be empty or contain the character NUL";
            self.require(command.is_none_or(is_command), path, message);
        }
        let is_period = test.is_none_or(|test| (SECOND..=DAY * 366).contains(&test.every));
        self.require(is_period, "/backup/test/every", "must be from 1s to 366d");
        if policy.restore_command.is_some() {
            let path = "/backup/restoreCommand";
            let message = "needs backup.command, which writes the files that it loads";
            self.require(policy.command.is_some(), path, message);
            let message = "needs an app with only one persistent volume: use named volumes";
            self.require(app.persistent_volumes().len() <= 1, path, message);
        }
        if policy.needs_scratch_task()
            && !app.id.is_named_volume()
            && let Some(why) = app.obstacle_to_scratch()
        {
            self.require(false, "/backup", &format!("is not possible: the app {why}"));
        }
    }
}
