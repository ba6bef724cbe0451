//! Deletes backups. Each deletion is stored until the agent confirms it.

use super::super::DAY;
use super::{Backups, Turn, Volumes, elapsed};
use crate::api::{Availability, Backup, BackupOrigin, DeletionCause, Error, Event};
use crate::keys::{self, BACKUP};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

/// The maximum number of deletions that the driver carries out at a time.
const DELETIONS_MAX: usize = 32;
/// How long a deletion waits for its agent. If the agent returns later, the backup is found again.
const DELETION_WAIT: Duration = DAY.saturating_mul(30);
/// The wait before an agent that failed to delete a backup is asked again.
const RETRY: Duration = Duration::from_secs(5);

impl Backups {
    /// Whether `backup` can be read, and no newer one of its volume can. `None` until the agents of
    /// the newer ones have been listed.
    fn is_newest_available(&self, backup: &Backup) -> Option<bool> {
        if self.stores.availability(backup) != Availability::Available {
            return Some(false);
        }
        let mut verdict = Some(true);
        let all = self.of_volume(&backup.label.volume);
        for newer in all.filter(|other| other.label.serial > backup.label.serial) {
            match self.stores.availability(newer) {
                Availability::Available => return Some(false),
                Availability::Unknown => verdict = None,
                Availability::Unreachable | Availability::Missing => {}
            }
        }
        verdict
    }
}

impl Volumes {
    /// Deletes each scheduled backup of an attached volume that has `keep` newer ones. Only backups
    /// that their agents have confirmed count as newer. Those that are `needed` stay.
    pub(super) fn expire_backups(&mut self, needed: &BTreeSet<Arc<str>>, turn: &mut Turn<'_>) {
        let backups = &self.backups;
        let mut expired = Vec::new();
        for key in backups.schedules.keys() {
            let Some(policy) = turn.apps().policy_of_volume(key) else {
                continue;
            };
            let all = backups.of_volume(key);
            let mut own = Vec::from_iter(all.filter(|one| one.origin == BackupOrigin::Scheduled));
            own.sort_by_key(|backup| Reverse((backup.label.serial, backup.label.taken_at)));
            let mut newer = 0;
            for backup in own {
                // A backup is repeated if its host is lost. Such additional backups must not
                // shorten the time that the backups cover.
                let is_old = elapsed(backup.label.taken_at, turn.now.wall) >= policy.covered_time();
                if newer >= policy.keep && is_old {
                    expired.push(Arc::clone(&backup.label.id));
                } else if backups.stores.availability(backup) == Availability::Available {
                    newer += 1;
                }
            }
        }
        for id in expired.iter().filter(|id| !needed.contains(*id)) {
            self.delete_backup(id, DeletionCause::Expired, turn);
        }
    }

    /// Handles [`crate::BackupRequest::Wipe`].
    pub(super) fn wipe_backup(&mut self, id: &str, turn: &mut Turn<'_>) -> Result<(), Error> {
        let Some(record) = self.backups.records.get(id) else {
            return Err(Error::NoVolume(id.into()));
        };
        // Unlike an expiry, a wipe is final.
        if matches!(record.deletion, None | Some((DeletionCause::Expired, _))) {
            self.delete_backup(id, DeletionCause::Wiped, turn);
        }
        Ok(())
    }

    fn delete_backup(&mut self, id: &str, cause: DeletionCause, turn: &mut Turn<'_>) {
        let backups = &mut self.backups;
        let mut record = backups.records[id].clone();
        record.deletion = Some((cause, turn.now.wall));
        turn.emit(Event::BackupDeleted(Arc::clone(&record.backup), cause));
        backups.put(record, turn.step);
    }

    pub(super) fn plan_backup_deletions(&mut self, turn: &mut Turn<'_>) {
        let backups = &mut self.backups;
        let mut abandoned = Vec::new();
        let mut needed = Vec::new();
        for (id, record) in &backups.records {
            let Some((cause, decided_at)) = record.deletion else {
                continue;
            };
            if backups.stores.responds(&record.backup.agent.id) {
                // The newer backups may have been lost while this one's agent was absent.
                if cause == DeletionCause::Expired && !backups.deleting.contains(id) {
                    match backups.is_newest_available(&record.backup) {
                        Some(false) => {}
                        Some(true) => {
                            needed.push(record.clone());
                            continue;
                        }
                        None => continue,
                    }
                }
                if backups.deleting.len() < DELETIONS_MAX {
                    backups.deleting.insert(Arc::clone(id));
                }
            } else if backups.stores.availability(&record.backup) == Availability::Unreachable
                && elapsed(decided_at, turn.now.wall) > DELETION_WAIT
            {
                abandoned.push(Arc::clone(id));
            }
        }
        for mut record in needed {
            record.deletion = None;
            backups.put(record, turn.step);
        }
        for id in &abandoned {
            backups.deleting.remove(id);
            backups.remove(id);
            turn.step.delete(keys::key(BACKUP, id));
        }
    }

    /// Handles [`crate::BackupRequest::Deleted`].
    pub(super) fn on_backup_deleted(&mut self, id: &str, is_done: bool, turn: &mut Turn<'_>) {
        let backups = &mut self.backups;
        if !backups.deleting.remove(id) {
            return;
        }
        let agent_id = backups.records[id].backup.agent.id.clone();
        if is_done {
            backups.remove(id);
            turn.step.delete(keys::key(BACKUP, id));
            backups.stores.relist(&agent_id);
        } else {
            backups.stores.on_failure(&agent_id, turn.now.mono + RETRY);
        }
    }
}
