//! Tracks the backups of volumes on the hosts' disks, and what may happen to them.

use super::{Verdict, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// The lowest `keep` of the apps with backups.
pub const BACKUPS_KEPT: u32 = 2;

#[derive(Debug)]
struct Made {
    volume: VolumeId,
    is_scheduled: bool,
    /// How many backups were completed before this one.
    position: usize,
}

/// Checks the scheduler's records and deletions of backups against the disks and the orders.
#[derive(Debug, Default)]
pub struct BackupLedger {
    /// All backups that were ever completed, by id.
    made: BTreeMap<String, Made>,
    wiped: BTreeSet<String>,
    reported: BTreeSet<String>,
    /// How many attempts have failed, by volume.
    failures: BTreeMap<VolumeId, u32>,
}

impl BackupLedger {
    /// Records that a backup is complete.
    pub fn complete(&mut self, id: &str, volume: &str, is_scheduled: bool) {
        let made = Made {
            volume: volume.to_owned(),
            is_scheduled,
            position: self.made.len(),
        };
        self.made.entry(id.to_owned()).or_insert(made);
    }

    /// Records that an attempt to back up a volume has failed.
    pub fn fail(&mut self, volume: &str) {
        *self.failures.entry(volume.to_owned()).or_default() += 1;
    }

    /// How many attempts to back up a volume have failed.
    #[must_use]
    pub fn failures(&self, volume: &str) -> u32 {
        self.failures.get(volume).copied().unwrap_or(0)
    }

    /// Whether a schedule has made this backup.
    #[must_use]
    pub fn is_scheduled(&self, id: &str) -> bool {
        self.made.get(id).is_some_and(|made| made.is_scheduled)
    }

    /// Records that the operator has ordered the deletion of a backup.
    pub fn allow_wipe(&mut self, id: &str) {
        self.wiped.insert(id.to_owned());
    }

    /// Records that an event has reported a deletion, or may have been lost in a failover.
    pub fn report(&mut self, id: &str) {
        self.reported.insert(id.to_owned());
    }

    /// Checks a backup that the scheduler lists.
    ///
    /// # Errors
    /// If it was never completed.
    pub fn listed(&self, id: &str) -> Verdict {
        if self.made.contains_key(id) {
            return Ok(());
        }
        let found = format!("the backup {id} is listed, but was never completed");
        Err(("operator.listed-backups-are-complete", found))
    }

    /// Checks the backup that a restore would use, against another listed one.
    ///
    /// # Errors
    /// If the other one is a later backup of the same volume.
    pub fn chosen(&self, id: &str, other: &str) -> Verdict {
        if let (Some(chosen), Some(listed)) = (self.made.get(id), self.made.get(other))
            && chosen.volume == listed.volume
            && chosen.position < listed.position
        {
            let found = format!("a restore would use {id}, although {other} is newer");
            return Err(("operator.restores-use-the-newest-backup", found));
        }
        Ok(())
    }

    /// Checks the deletion of a backup's file.
    ///
    /// # Errors
    /// If neither an order nor the retention allows it, or no event has reported it.
    pub fn delete(&self, id: &str) -> Verdict {
        let deleted = &self.made[id];
        let newer = self.made.values().filter(|other| {
            other.volume == deleted.volume
                && other.is_scheduled
                && other.position > deleted.position
        });
        let has_expired = deleted.is_scheduled && newer.count() >= BACKUPS_KEPT as usize;
        if !has_expired && !self.wiped.contains(id) {
            let found = format!("the backup {id} is deleted, but was neither wiped nor replaced");
            return Err(("operator.backups-are-deleted-by-order", found));
        }
        if !self.reported.contains(id) {
            let found = format!("the backup {id} is deleted without an event");
            return Err(("operator.deletions-are-reported", found));
        }
        Ok(())
    }
}
