//! Validates the `backup` setting of an app.

use super::Rules;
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
        let is_limit = (SECOND..=DAY).contains(&policy.timeout);
        let message = "must be from 1 to 86400";
        self.require(is_limit, "/backup/timeoutSeconds", message);
        if let Some(command) = &policy.command {
            let is_command = !command.trim().is_empty() && !command.contains('\0');
            let message = "must not be empty or contain the character NUL";
            self.require(is_command, "/backup/command", message);
            // The command's files are in the sandbox, and a task that exceeds `disk` is killed.
            let first = app.persistent_volumes().into_iter().next();
            let size = first.map_or(0, |(_, volume)| volume.size_mib);
            let has_room = app.disk.is_zero() || app.disk.to_f64() >= size as f64;
            let message = "must be 0 or at least the volume's size, to hold the files of \
                           backup.command";
            self.require(has_room, "/disk", message);
        }
    }
}
