//! Deletes backups. Each deletion is stored until the agent confirms it.

use super::super::DAY;
use super::{Backups, Turn, Volumes, elapsed};
use crate::Writes;
use crate::api::{Availability, Backup, BackupOrigin, DeletionCause, Error, Event};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use tepui_core::time::Wall;

/// The maximum number of deletions that the driver carries out at a time.
const DELETIONS_MAX: usize = 32;
/// How long a deletion waits for its agent. If the agent returns later, the backup is found again.
const DELETION_WAIT: Duration = DAY.saturating_mul(30);
/// The wait before an agent that failed to delete a backup is asked again.
const RETRY: Duration = Duration::from_secs(5);
/// The size has collapsed if a backup is smaller than the previous one by this factor.
const COLLAPSE_FACTOR: u64 = 4;
/// Smaller backups vary too much for that.
const COLLAPSE_BYTES_MIN: u64 = 64 << 10;

impl Backups {
    /// Protects the previous backup if the `new` scheduled one, which has no record yet, is far
    /// smaller. A dump that has failed without an error would otherwise replace all good ones.
    pub(super) fn compare_sizes(&mut self, new: &Backup, now: Wall, writes: &mut Writes) {
        let all = self.of_volume(&new.label.volume);
        let earlier = Vec::from_iter(
            all.filter(|one| one.origin == BackupOrigin::Scheduled)
                .cloned(),
        );
        for backup in &earlier {
            let id = &backup.label.id;
            if self.records[id].collapsed_at.is_some() && new.bytes >= backup.bytes / 2 {
                self.update(id, writes, |record| record.collapsed_at = None);
            }
        }
        let intact = earlier.iter().filter(|one| {
            !matches!(
                self.availability(one),
                Availability::Missing | Availability::Damaged
            )
        });
        if let Some(previous) = intact.max_by_key(|one| one.label.serial)
            && previous.bytes >= COLLAPSE_BYTES_MIN
            && new.bytes < previous.bytes / COLLAPSE_FACTOR
        {
            self.update(&previous.label.id, writes, |record| {
                record.collapsed_at = Some(now);
            });
        }
    }

    /// Whether `backup` can be read, and no newer one of its volume can. `None` until the agents of
    /// the newer ones have been listed.
    pub(super) fn is_newest_available(&self, backup: &Backup) -> Option<bool> {
        if self.availability(backup) != Availability::Available {
            return Some(false);
        }
        let mut verdict = Some(true);
        let all = self.of_volume(&backup.label.volume);
        for newer in all.filter(|other| other.label.serial > backup.label.serial) {
            match self.availability(newer) {
                Availability::Available => return Some(false),
                Availability::Unknown => verdict = None,
                Availability::Unreachable | Availability::Missing | Availability::Damaged => {}
            }
        }
        verdict
    }
}

impl Volumes {
    /// Deletes each scheduled backup of an attached volume that has `keep` newer ones. Only backups
    /// that can be restored count as newer, or for the calendar. Those that are `needed` stay.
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
            let mut calendar = policy.calendar.selection();
            for backup in own {
                // A backup is repeated if its host is lost. Such additional backups must not
                // shorten the time that the backups cover.
                let is_old = elapsed(backup.label.taken_at, turn.now.wall) >= policy.covered_time();
                let availability = backups.availability(backup);
                let is_in_calendar = match availability {
                    Availability::Available => calendar.keeps(backup.label.taken_at),
                    // It may become readable again, but must not take the turn of one that is.
                    Availability::Unknown | Availability::Unreachable => {
                        calendar.clone().keeps(backup.label.taken_at)
                    }
                    Availability::Missing | Availability::Damaged => false,
                };
                let is_before_collapse = backups.records[&backup.label.id].collapsed_at.is_some();
                if newer >= policy.keep && is_old && !is_in_calendar && !is_before_collapse {
                    expired.push(Arc::clone(&backup.label.id));
                } else if availability == Availability::Available {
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
            if record.backup.repository.is_some() {
                continue;
            }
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
            backups.forget(id, turn.step);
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
            backups.forget(id, turn.step);
            backups.stores.relist(&agent_id);
        } else {
            backups.stores.on_failure(&agent_id, turn.now.mono + RETRY);
        }
    }
}
