//! Lists backups for users, warns about missing ones, and chooses the one that a restore uses.

use super::super::{after, of_app};
use super::{Apps, BackupSchedule, Volumes, elapsed};
use crate::api::{Availability, Backup, BackupOrigin, BackupStatus, BackupView, DataWarning};
use crate::definition::{App, PathId, Version};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::Wall;

/// The least time that a backup may take before the previous one counts as too old.
const LATENESS_MIN: Duration = Duration::from_secs(10);
/// How many attempts in a row must fail for a warning. The first often meets a starting database.
const FAILURES_FOR_WARNING: u32 = 3;

impl Volumes {
    /// Lists all backups, ordered by volume, the newest first.
    pub fn backups(&self) -> Vec<BackupView> {
        let backups = &self.backups;
        let mut views = Vec::new();
        for ids in backups.by_volume.values() {
            let mut records = Vec::from_iter(ids.iter().map(|id| &backups.records[id]));
            records.sort_by_key(|record| rank(&record.backup));
            views.extend(records.iter().rev().map(|record| BackupView {
                backup: Arc::clone(&record.backup),
                availability: backups.stores.availability(&record.backup),
                deletion: record.deletion.map(|(cause, _)| cause),
            }));
        }
        views
    }

    /// The backup with this id.
    pub fn backup(&self, id: &str) -> Option<&Arc<Backup>> {
        Some(&self.backups.records.get(id)?.backup)
    }

    /// The backups of all volumes of an app, except those that are being deleted.
    pub fn backups_of_app(&self, id: &PathId) -> Vec<&Arc<Backup>> {
        let mut found = Vec::new();
        for (key, _) in of_app(&self.backups.by_volume, id) {
            found.extend(self.backups.of_volume(key));
        }
        found
    }

    /// Whether a backup can be read now.
    pub fn availability(&self, backup: &Backup) -> Availability {
        self.backups.stores.availability(backup)
    }

    /// See [`crate::Services::endangers_backups`].
    pub fn endangers_backups(&self, before: Option<&App>, after: &App, apps: Apps<'_>) -> bool {
        let Some(new) = &after.backup else {
            return false;
        };
        if let Some(old) = before.and_then(|app| app.backup.as_ref())
            && new.keep >= old.keep
            && new.every >= old.every
            && new.command == old.command
        {
            return false;
        }
        apps.attached_keys(&after.id).iter().any(|key| {
            let mut own = self.backups.of_volume(key);
            own.any(|backup| backup.origin == BackupOrigin::Scheduled)
        })
    }

    /// Lists the attached volumes that have or need backups.
    pub fn backup_statuses(&self, apps: Apps<'_>) -> Vec<BackupStatus> {
        let mut statuses = Vec::new();
        for (id, service) in apps.services {
            for (key, _) in service.reservations() {
                let schedule = self.backups.schedules.get(key);
                let newest = self.backup_for_restore(id, key, apps);
                if schedule.is_none() && newest.is_none() {
                    continue;
                }
                let failure = schedule.and_then(|one| one.failure.as_ref());
                statuses.push(BackupStatus {
                    volume: Arc::clone(key),
                    app: id.clone(),
                    newest: newest.map(|backup| Arc::clone(&backup.label.id)),
                    is_requested: schedule.is_some_and(|one| one.is_requested),
                    failure: failure.map(|failure| failure.why.clone()),
                });
            }
        }
        statuses
    }

    /// The newest backup of the data in the attached volume `key`, even if it cannot be read now:
    /// only a user may choose an older one. A volume without backups of its own continues the data
    /// of the app's earlier volumes, but with several instances it is not known of which.
    pub fn backup_for_restore(
        &self,
        id: &PathId,
        key: &str,
        apps: Apps<'_>,
    ) -> Option<&Arc<Backup>> {
        if let Some(own) = self.backups.of_volume(key).max_by_key(|one| rank(one)) {
            return Some(own);
        }
        if apps.services.get(id)?.reservations().nth(1).is_some() {
            return None;
        }
        Backup::newest(self.backups_of_app(id))
    }

    /// The sentence that names the command for an app whose volume `key` is out of reach.
    pub(in crate::volumes) fn restore_advice(
        &self,
        id: &PathId,
        key: &str,
        apps: Apps<'_>,
    ) -> Option<String> {
        let backup = self.backup_for_restore(id, key, apps)?;
        let id = id.shown();
        Some(format!(
            "If the data is lost, `tepui volumes restore {id}` starts the app from its newest \
             backup, of {} on {}. `tepui volumes set-aside {key}` starts it without that data.",
            Version(backup.label.taken_at),
            backup.agent.hostname
        ))
    }

    /// At most one warning for each app whose backups are not as its definition asks.
    pub(in crate::volumes) fn backup_warnings<'a>(
        &'a self,
        apps: Apps<'a>,
    ) -> impl Iterator<Item = &'a DataWarning> {
        let all = self.backups.warnings.values();
        all.filter(move |warning| apps.backup_policy(&warning.app).is_some())
    }

    pub fn why_no_backup(&self, id: &PathId, apps: Apps<'_>) -> Option<String> {
        apps.backup_policy(id)?;
        Some(self.backups.warnings.get(id)?.text.clone())
    }

    pub(super) fn update_backup_warnings(&mut self, now: Wall, apps: Apps<'_>) {
        let mut warnings = BTreeMap::new();
        for (key, schedule) in &self.backups.schedules {
            if let Some(warning) = self.backup_warning(key, schedule, now, apps) {
                warnings.entry(warning.app.clone()).or_insert(warning);
            }
        }
        self.backups.warnings = warnings;
    }

    fn backup_warning(
        &self,
        key: &Arc<str>,
        schedule: &BackupSchedule,
        now: Wall,
        apps: Apps<'_>,
    ) -> Option<DataWarning> {
        let app = PathId::of_volume(key)?;
        let policy = apps.backup_policy(&app)?;
        // A stopped instance writes nothing, and one that cannot start is reported for that.
        if app.is_named_volume() {
            if !apps.is_in_use(&app) {
                return None;
            }
        } else {
            apps.services.get(&app)?.task_on(key)?;
        }
        let backups = &self.backups;
        let usable = backups.of_volume(key).filter(|backup| {
            let availability = backups.stores.availability(backup);
            matches!(
                availability,
                Availability::Available | Availability::Unknown
            )
        });
        let last = usable.map(|backup| backup.label.taken_at).max();
        let reference = last.unwrap_or(schedule.since);
        // The next backup starts within one period, and has half a period to complete.
        let limit = policy.every + (policy.every / 2).max(LATENESS_MIN);
        let is_too_old = elapsed(reference, now) > limit;
        let since = match &schedule.failure {
            _ if is_too_old => after(reference, limit),
            // The host with the period's backup has returned, so no attempt will clear the failure.
            Some(failure) if failure.attempts == 0 && self.has_current_backup(key, policy, now) => {
                return None;
            }
            Some(failure) if !(1..FAILURES_FOR_WARNING).contains(&failure.attempts) => failure.at,
            _ => return None,
        };
        let mut text = match last {
            Some(at) if is_too_old => format!("Its last backup, of {}, is too old.", Version(at)),
            Some(at) => format!("Its last backup is of {}.", Version(at)),
            None => match self.backup_for_restore(&app, key, apps) {
                Some(earlier) if self.availability(earlier) == Availability::Available => format!(
                    "Its last backup, of {}, is from before its volume was moved or replaced.",
                    Version(earlier.label.taken_at)
                ),
                _ => String::from("It has no backup that can be restored."),
            },
        };
        if let Some(failure) = &schedule.failure {
            let why = failure.why.trim_end_matches('.');
            text.push_str(&format!(" The last attempt failed: {why}."));
        }
        let name = app.shown();
        text.push_str(&format!(" `tepui volumes backup {name}` tries again."));
        Some(DataWarning {
            app,
            is_critical: false,
            is_about_backups: true,
            is_note: false,
            since,
            text,
        })
    }
}

impl Backup {
    /// The newest of these backups. A clock may have jumped, so times only order the backups of
    /// different volumes.
    pub(crate) fn newest<'a>(
        backups: impl IntoIterator<Item = &'a Arc<Backup>>,
    ) -> Option<&'a Arc<Backup>> {
        let mut by_volume = BTreeMap::new();
        for backup in backups {
            let newest = by_volume.entry(&backup.label.volume).or_insert(backup);
            if rank(backup) >= rank(newest) {
                *newest = backup;
            }
        }
        by_volume.into_values().max_by_key(|one| one.label.taken_at)
    }
}

/// Orders the backups of one volume from the oldest to the newest.
fn rank(backup: &Backup) -> (u64, Wall) {
    (backup.label.serial, backup.label.taken_at)
}
