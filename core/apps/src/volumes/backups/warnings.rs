//! Warns about backups that are late, damaged or far smaller, and about the place.

use super::super::after;
use super::place::STATE_EVERY;
use super::{Apps, BackupRecord, BackupSchedule, Condition, Volumes, elapsed};
use crate::api::{Availability, DataWarning};
use crate::definition::{PathId, Version};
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

fn warning(app: PathId, since: Wall, text: String) -> DataWarning {
    DataWarning {
        app,
        is_critical: false,
        is_about_backups: true,
        is_note: false,
        since,
        text,
    }
}

impl Volumes {
    /// For each app, at most one warning that its backups are late, and one about those that are
    /// stored. The root stands for the cluster's state.
    pub(in crate::volumes) fn backup_warnings<'a>(
        &'a self,
        apps: Apps<'a>,
    ) -> impl Iterator<Item = &'a DataWarning> {
        let all = self.backups.warnings.values();
        let late = all.filter(move |warning| apps.backup_policy(&warning.app).is_some());
        late.chain(self.backups.other_warnings.values())
    }

    pub fn why_no_backup(&self, id: &PathId, apps: Apps<'_>) -> Option<String> {
        let late = apps.backup_policy(id).and(self.backups.warnings.get(id));
        Some(late.or(self.backups.other_warnings.get(id))?.text.clone())
    }

    pub(super) fn update_backup_warnings(&mut self, now: Wall, apps: Apps<'_>) {
        let mut warnings = BTreeMap::new();
        for (key, schedule) in &self.backups.schedules {
            if let Some(warning) = self.backup_warning(key, schedule, now, apps) {
                warnings.entry(warning.app.clone()).or_insert(warning);
            }
        }
        self.backups.warnings = warnings;
        let mut others = BTreeMap::new();
        let records = self.backups.records.values();
        let stored = records.filter_map(|record| self.warning_about_stored(record));
        for warning in stored.chain(self.warnings_about_place(now, apps)) {
            others.entry(warning.app.clone()).or_insert(warning);
        }
        self.backups.other_warnings = others;
    }

    fn warning_about_stored(&self, record: &BackupRecord) -> Option<DataWarning> {
        if record.deletion.is_some() {
            return None;
        }
        let backup = &record.backup;
        let named = || format!("{} ({})", backup.short_id(), Version(backup.label.taken_at));
        let wipe = || format!("`tepui volumes wipe-backup {}`", backup.short_id());
        if let Condition::Damaged(since, why) = &record.condition {
            let text = format!(
                "Its backup {} {} is damaged: {}. Check that storage, and delete the backup with \
                 {}.",
                named(),
                backup.location(),
                why.trim_end_matches('.'),
                wipe()
            );
            return Some(warning(backup.owner.id().clone(), *since, text));
        }
        let since = record.collapsed_at?;
        let newest =
            (self.backups.of_volume(&backup.label.volume)).max_by_key(|one| one.label.serial)?;
        let text = format!(
            "Its backups have shrunk from {} KiB to {} KiB, so the larger one, {}, is kept. Check \
             the data and the backup command. If all is well, delete it with {}.",
            backup.bytes.div_ceil(1024),
            newest.bytes.div_ceil(1024),
            named(),
            wipe()
        );
        Some(warning(backup.owner.id().clone(), since, text))
    }

    fn warnings_about_place(&self, now: Wall, apps: Apps<'_>) -> Vec<DataWarning> {
        let Some(place) = &self.backups.place else {
            return Vec::new();
        };
        let record = &place.record;
        let saved = match record.state_saved_at {
            Some(at) => format!("The cluster's state was last saved at {}", Version(at)),
            None => String::from("The cluster's state was never saved"),
        };
        if let Some(failure) = &record.failure
            && (failure.attempts >= FAILURES_FOR_WARNING || failure.last.is_superseded)
        {
            // The repositories of the volumes fail for the same reason.
            let why = failure.last.why.trim_end_matches('.');
            let text = format!(
                "{saved}. It cannot be saved, because {why}. `tepui backups save` tries again."
            );
            return Vec::from([warning(PathId::root(), failure.since, text)]);
        }
        let mut warnings = Vec::new();
        let reference = record
            .state_saved_at
            .unwrap_or(record.since)
            .max(record.since);
        let limit = STATE_EVERY * 4;
        if elapsed(reference, now) > limit && !apps.config.is_trial {
            let text = format!("{saved}. `tepui backups save` tries again.");
            warnings.push(warning(PathId::root(), after(reference, limit), text));
        }
        for (owner, verb, failures) in place.repositories.lasting_failures() {
            let why = failures.why.trim_end_matches('.');
            let text = format!("Its backups outside the cluster cannot be {verb}: {why}.");
            warnings.push(warning(owner.clone(), failures.since, text));
        }
        warnings
    }

    fn backup_warning(
        &self,
        key: &Arc<str>,
        schedule: &BackupSchedule,
        now: Wall,
        apps: Apps<'_>,
    ) -> Option<DataWarning> {
        let app = PathId::of_volume(key)?;
        let policy = apps.backup_policy(&app).filter(|_| !apps.config.is_trial)?;
        // A stopped instance writes nothing, and one that cannot start is reported for that.
        if app.is_named_volume() {
            if !apps.is_in_use(&app) {
                return None;
            }
        } else {
            apps.services.get(&app)?.task_on(key)?;
        }
        let backups = &self.backups;
        let usable = backups.of_volume(key).filter(|one| !backups.is_lost(one));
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
        // A series of failures always has an attempt that is about to fail too.
        if let Some(activity) = backups.activity(key).filter(|_| schedule.failure.is_none()) {
            text.push_str(&format!(" The next one {activity}."));
        } else {
            let name = app.shown();
            text.push_str(&format!(" `tepui volumes backup {name}` tries again."));
        }
        Some(warning(app, since, text))
    }
}
