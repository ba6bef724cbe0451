//! Reads the stored backups again, one at a time, and marks those that are damaged.

use super::super::DAY;
use super::{Apps, BackupRecord, Backups, Condition, Turn, elapsed};
use crate::api::{Availability, Backup, BackupJob, Error, Verification};
use crate::definition::PathId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Time, Wall, doubled};

/// How often each backup is read, as far as [`BYTES_PER_DAY`] allows.
const READ_EVERY: Duration = DAY.saturating_mul(7);
/// Bounds the routine readings of all backups together, because storage providers charge for them.
const BYTES_PER_DAY: u64 = 100 << 30;
/// The least time between two searches for a routine reading.
const SEARCH_PAUSE: Duration = Duration::from_secs(2);
const RETRY_FIRST: Duration = Duration::from_secs(30);

/// The readings of one backup that have failed in a row, without a verdict.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct FailedReads {
    count: u32,
    why: String,
    retry_at: Time,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Verifier {
    job: Option<BackupJob>,
    /// Whether the backup was doubted after that reading had begun. The reading may have passed a
    /// part before it was damaged, so only its verdict "damaged" counts.
    is_outdated: bool,
    /// The backups that are read next, beyond the bound.
    requested: BTreeSet<Arc<str>>,
    failed: BTreeMap<Arc<str>, FailedReads>,
    /// When the next routine reading may start.
    free_at: Time,
}

impl Verifier {
    pub fn job(&self) -> Option<BackupJob> {
        self.job.clone()
    }

    fn reading(&self) -> Option<(&Arc<Backup>, u64)> {
        match &self.job {
            Some(BackupJob::Verify { backup, serial, .. }) => Some((backup, *serial)),
            _ => None,
        }
    }

    /// The app or named volume whose backup is being read.
    pub fn owner(&self) -> Option<&PathId> {
        Some(self.reading()?.0.owner.id())
    }

    pub fn is_requested(&self, id: &str) -> bool {
        self.requested.contains(id)
    }

    pub fn failure(&self, id: &str) -> Option<&String> {
        Some(&self.failed.get(id)?.why)
    }

    fn stop(&mut self, id: &str) {
        if self.reading().is_some_and(|(one, _)| *one.label.id == *id) {
            self.job = None;
        }
    }

    pub fn forget(&mut self, id: &str) {
        self.stop(id);
        self.requested.remove(id);
        self.failed.remove(id);
    }
}

/// Orders the backups that are due for a routine reading, the most urgent first. `None` if it is
/// not due.
fn urgency(record: &BackupRecord, now: Wall) -> Option<(u8, Reverse<Wall>, Wall)> {
    let taken_at = record.backup.label.taken_at;
    let read_at = match record.condition {
        Condition::Damaged(..) => return None,
        Condition::Suspect => return Some((0, Reverse(taken_at), taken_at)),
        // A new snapshot refers to earlier data, which restic has not read again. The newest goes
        // first, because a restore would use it.
        Condition::Unread if record.backup.repository.is_some() => {
            return Some((1, Reverse(taken_at), taken_at));
        }
        // The agent has verified this copy while it stored it.
        Condition::Unread => taken_at,
        Condition::Verified(at) => at,
    };
    (elapsed(read_at, now) >= READ_EVERY).then_some((2, Reverse(Wall(0)), read_at))
}

impl Backups {
    /// Has a backup read at once, if it exists.
    pub(in crate::volumes) fn doubt(&mut self, id: &str) {
        if let Some((id, _)) = self.records.get_key_value(id) {
            let verifier = &mut self.verifier;
            // A reading in progress continues. Otherwise repeated failures would prevent a verdict.
            verifier.is_outdated |= verifier
                .reading()
                .is_some_and(|(one, _)| one.label.id == *id);
            verifier.failed.remove(id);
            verifier.requested.insert(Arc::clone(id));
        }
    }

    /// Has a backup read at once, and does not list it as available until then.
    pub(in crate::volumes) fn suspect(&mut self, id: &str, turn: &mut Turn<'_>) {
        let is_trusted = |one: &BackupRecord| {
            matches!(one.condition, Condition::Unread | Condition::Verified(_))
        };
        if self.records.get(id).is_some_and(is_trusted) {
            self.update(id, turn.step, |one| one.condition = Condition::Suspect);
        }
        self.doubt(id);
    }

    /// Handles [`crate::BackupRequest::Verify`].
    pub(super) fn request_verification(&mut self, id: &str) -> Result<(), Error> {
        if self
            .records
            .get(id)
            .is_none_or(|one| one.deletion.is_some())
        {
            return Err(Error::NoVolume(id.into()));
        }
        self.doubt(id);
        Ok(())
    }

    fn can_be_read(&self, record: &BackupRecord) -> bool {
        let is_pruned =
            |place: &super::place::Place| place.is_deleting_for(record.backup.owner.id());
        record.deletion.is_none() && !self.place.as_ref().is_some_and(is_pruned)
    }

    fn next_routine_reading(&self, now: Now) -> Option<&BackupRecord> {
        let due = self.records.values().filter_map(|record| {
            let urgency = urgency(record, now.wall)?;
            let failed = self.verifier.failed.get(&record.backup.label.id);
            let is_possible = self.can_be_read(record)
                && failed.is_none_or(|failed| failed.retry_at <= now.mono)
                && match self.availability(&record.backup) {
                    Availability::Available => true,
                    Availability::Unknown => record.condition == Condition::Suspect,
                    _ => false,
                };
            is_possible.then_some((urgency, record))
        });
        Some(due.min_by_key(|(urgency, _)| *urgency)?.1)
    }

    pub(super) fn plan_verification(&mut self, now: Now, apps: Apps<'_>) {
        let deleted = (self.verifier.requested.iter())
            .chain(self.verifier.reading().map(|(one, _)| &one.label.id))
            .filter(|id| self.records[*id].deletion.is_some());
        for id in Vec::from_iter(deleted.cloned()) {
            self.verifier.forget(&id);
        }
        if self.verifier.job.is_some() {
            return;
        }
        let mut requested = self.verifier.requested.iter().map(|id| &self.records[id]);
        let next = requested.find(|record| self.can_be_read(record));
        let mut backup = next.map(|record| Arc::clone(&record.backup));
        if backup.is_none() && self.verifier.free_at <= now.mono {
            backup = (self.next_routine_reading(now)).map(|one| Arc::clone(&one.backup));
            self.verifier.free_at = now.mono + SEARCH_PAUSE;
        }
        let Some(backup) = backup else { return };
        let failed = self.verifier.failed.get(&backup.label.id);
        let agent = match backup.repository {
            Some(_) => {
                self.agent_for_place(backup.owner.id(), failed.map_or(0, |one| one.count), apps)
            }
            None => Some(Arc::clone(&backup.agent)),
        };
        let Some(agent) = agent else { return };
        let serial = self.next_serial();
        self.verifier.is_outdated = false;
        self.verifier.job = Some(BackupJob::Verify {
            agent,
            backup,
            serial,
        });
    }

    /// Handles [`crate::BackupRequest::Verified`].
    pub(super) fn on_verified(&mut self, serial: u64, result: Verification, turn: &mut Turn<'_>) {
        let Some((backup, _)) = self.verifier.reading().filter(|(_, own)| *own == serial) else {
            return;
        };
        let backup = Arc::clone(backup);
        let id = &backup.label.id;
        let verifier = &mut self.verifier;
        verifier.job = None;
        if verifier.is_outdated && !matches!(result, Verification::Damaged(_)) {
            return;
        }
        let is_routine = !verifier.requested.remove(id);
        let failures = verifier.failed.remove(id).map_or(0, |failed| failed.count);
        let bytes = match result {
            Verification::Good(bytes) => {
                self.update(id, turn.step, |record| {
                    record.condition = Condition::Verified(turn.now.wall);
                    if record.backup.bytes == 0 {
                        Arc::make_mut(&mut record.backup).bytes = bytes;
                    }
                });
                bytes
            }
            Verification::Damaged(why) => {
                self.mark_damaged(id, &why, turn);
                backup.bytes
            }
            Verification::Failed(why) => {
                let failed = FailedReads {
                    count: failures.saturating_add(1),
                    why: crate::plain_text(&why),
                    retry_at: turn.now.mono + doubled(RETRY_FIRST, failures, DAY),
                };
                verifier.failed.insert(Arc::clone(id), failed);
                0
            }
        };
        if is_routine {
            let millis = DAY.as_millis() * u128::from(bytes) / u128::from(BYTES_PER_DAY);
            let pause = Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX));
            self.verifier.free_at = turn.now.mono + pause.min(READ_EVERY.saturating_mul(52));
        }
    }

    pub(super) fn mark_damaged(&mut self, id: &str, why: &str, turn: &mut Turn<'_>) {
        if matches!(self.records[id].condition, Condition::Damaged(..)) {
            return;
        }
        let condition = Condition::Damaged(turn.now.wall, crate::plain_text(why));
        self.update(id, turn.step, |record| record.condition = condition);
        let backup = Arc::clone(&self.records[id].backup);
        let (Some(repository), Some(place)) = (&backup.repository, &mut self.place) else {
            return;
        };
        // The others were suspects when the repository was left, and keep their later verdicts.
        if *repository != place.repository_of(backup.owner.id()) {
            return;
        }
        place.leave(repository, turn.step);
        // An attempt in progress may refer to the damaged data too.
        self.stop_attempts_in(repository);
        let others = self.of_owner(backup.owner.id()).filter(|other| {
            other.backup.repository == backup.repository
                && !matches!(other.condition, Condition::Damaged(..))
        });
        for id in Vec::from_iter(others.map(|one| Arc::clone(&one.backup.label.id))) {
            self.update(&id, turn.step, |one| one.condition = Condition::Suspect);
        }
    }
}
