//! Lists backups for users, and chooses the one that a restore uses.

use super::super::of_app;
use super::{Apps, BackupRecord, Backups, Condition, Volumes};
use crate::api::{Availability, Backup, BackupOrigin, BackupStatus, BackupView};
use crate::definition::{App, BackupPolicy, PathId, Version};
use crate::keys;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};

impl Backups {
    fn view(&self, record: &BackupRecord) -> BackupView {
        let id = &record.backup.label.id;
        BackupView {
            backup: Arc::clone(&record.backup),
            availability: self.availability(&record.backup),
            deletion: record.deletion.map(|(cause, _)| cause),
            verified_at: match record.condition {
                Condition::Verified(at) => Some(at),
                _ => None,
            },
            is_verifying: self.verifier.is_requested(id),
            problem: match &record.condition {
                Condition::Damaged(_, why) => Some(why.clone()),
                _ => self.verifier.failure(id).cloned(),
            },
        }
    }
}

/// The policy of the latest version of an app or named volume that has one.
fn last_policy(id: &PathId, apps: Apps<'_>) -> Option<BackupPolicy> {
    let versions = apps.catalog.versions_of(id)?.iter().rev();
    let mut definitions = versions.filter_map(|version| apps.catalog.archive.get(id, *version));
    definitions.find_map(|definition| definition.app.backup.clone())
}

impl Volumes {
    /// Lists all backups, ordered by volume, the newest first.
    pub fn backups(&self) -> Vec<BackupView> {
        let backups = &self.backups;
        let mut views = Vec::new();
        for ids in backups.by_volume.values() {
            let mut records = Vec::from_iter(ids.iter().map(|id| &backups.records[id]));
            records.sort_by_key(|record| rank(&record.backup));
            views.extend(records.iter().rev().map(|record| backups.view(record)));
        }
        views
    }

    /// See [`crate::export::backups`].
    pub fn stored_backups(entries: &Entries) -> Result<Vec<Arc<Backup>>, DecodeError> {
        let mut newest = BTreeMap::new();
        for (_, bytes) in keys::with_prefix(entries, keys::BACKUP) {
            let record: BackupRecord = wire::decode(bytes)?;
            if record.deletion.is_some() || matches!(record.condition, Condition::Damaged(..)) {
                continue;
            }
            let backup = record.backup;
            let place = (Arc::clone(&backup.label.volume), backup.host().cloned());
            let known = newest.entry(place).or_insert_with(|| Arc::clone(&backup));
            if rank(&backup) > rank(known) {
                *known = backup;
            }
        }
        Ok(newest.into_values().collect())
    }

    /// The backup with this id.
    pub fn backup(&self, id: &str) -> Option<&Arc<Backup>> {
        Some(&self.backups.records.get(id)?.backup)
    }

    /// The backup with this id, and its state.
    pub fn backup_view(&self, id: &str) -> Option<BackupView> {
        Some(self.backups.view(self.backups.records.get(id)?))
    }

    /// The backups of all volumes of an app, except those that are being deleted.
    pub fn backups_of_app(&self, id: &PathId) -> Vec<&Arc<Backup>> {
        let mut found = Vec::new();
        for (key, _) in of_app(&self.backups.by_volume, id) {
            found.extend(self.backups.of_volume(key));
        }
        found
    }

    /// The newest backup of an app or a named volume that can be read now.
    pub fn newest_available(&self, id: &PathId) -> Option<&Arc<Backup>> {
        let mut all = self.backups_of_app(id);
        all.retain(|backup| self.availability(backup) == Availability::Available);
        Backup::newest(all)
    }

    /// Whether a backup can be read now.
    pub fn availability(&self, backup: &Backup) -> Availability {
        self.backups.availability(backup)
    }

    /// See [`crate::Services::endangers_backups`].
    pub fn endangers_backups(&self, before: Option<&App>, after: &App, apps: Apps<'_>) -> bool {
        let Some(new) = &after.backup else {
            return false;
        };
        let current = before.and_then(|app| app.backup.clone());
        // A named volume that returns to its group has its schedule and its backups again. The kept
        // volumes of an app do not return, so their schedules say nothing about its backups.
        let returning = after.id.is_named_volume().then_some(&after.id);
        // A user who may remove a schedule may put it back.
        let old = (current.or_else(|| last_policy(&after.id, apps)))
            .or_else(|| self.unused_definition(returning?, apps)?.app.backup.clone());
        if old.is_some_and(|old| !new.endangers(&old)) {
            return false;
        }
        let mut keys = apps.attached_keys(&after.id);
        let unused = returning.and_then(|id| self.unused_record(id));
        keys.extend(unused.map(|(key, _)| Arc::clone(key)));
        keys.iter().any(|key| {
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
                    activity: self.backups.activity(key),
                    warning: self.why_no_backup(id, apps),
                    is_tested: false,
                    test_passed_at: None,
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
        let location = backup.location();
        Some(format!(
            "If the data is lost, `tepui volumes restore {id}` starts the app from its newest \
             backup, of {} {location}. `tepui volumes set-aside {key}` starts it without that \
             data.",
            Version(backup.label.taken_at),
        ))
    }

    /// Says how to restore into `into` from the newest other backup of the same volume.
    pub fn other_backup(&self, backup: &Backup, into: &PathId) -> Option<String> {
        let others = self.backups.of_volume(&backup.label.volume).filter(|one| {
            one.label.id != backup.label.id && self.availability(one) == Availability::Available
        });
        let other = Backup::newest(others)?;
        Some(format!(
            "`tepui volumes restore {} --backup {}` restores the one of {}",
            into.shown(),
            other.short_id(),
            Version(other.label.taken_at)
        ))
    }

    /// Why a backup is damaged.
    pub fn damage_of(&self, backup: &Backup) -> Option<&String> {
        match &self.backups.records.get(&backup.label.id)?.condition {
            Condition::Damaged(_, why) => Some(why),
            _ => None,
        }
    }
}

impl Backup {
    /// The start of its id, as messages and tables show it.
    pub(crate) fn short_id(&self) -> String {
        self.label.id.chars().take(8).collect()
    }

    /// The agent that stores it, unless it is outside the cluster.
    #[must_use]
    pub fn host(&self) -> Option<&AgentId> {
        self.repository.is_none().then_some(&self.agent.id)
    }

    /// Where it is, such as "on host-2".
    #[must_use]
    pub fn location(&self) -> String {
        match &self.repository {
            Some(_) => String::from("outside the cluster"),
            None => format!("on {}", self.agent.hostname),
        }
    }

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
