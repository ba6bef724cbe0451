//! Backups of volumes, on other hosts or in a place outside the cluster. They follow the two rules
//! for data:
//!
//! 1. A backup is deleted only by a user's order, or by its app's `keep` once that many newer
//!    backups of the same volume are confirmed. Nothing expires without newer backups, so those of
//!    a destroyed app or a replaced volume stay.
//! 2. The scheduler restores a backup only on an order.
//!
//! Only complete backups have a record. An attempt exists only in its leader's memory: if it
//! completes after a change of leader, the next listing of its agent or repository finds it.
//!
//! | module | contents |
//! |---|---|
//! | [`stores`] | what the agents have, and where the next backup goes |
//! | [`place`] | the place outside the cluster, and the backups of the cluster's state |
//! | [`repositories`] | what the place has, and the deletions there |
//! | [`schedule`] | when a backup is due |
//! | [`attempts`] | which attempts run at a time, and their results |
//! | [`verification`] | reading backups again |
//! | [`retention`] | deletions |
//! | [`views`] | lists, and the backup that a restore uses |
//! | [`warnings`] | what needs a user's attention |

mod attempts;
mod place;
mod repositories;
mod retention;
mod schedule;
mod stores;
mod verification;
mod views;
mod warnings;

#[cfg(test)]
pub(super) use place::PlaceRecord;

use super::{Apps, Turn, Volumes};
use crate::Writes;
use crate::api::{
    Answer, Availability, Backup, BackupJob, BackupRequest, DataWarning, DeletionCause, Reply,
};
use crate::definition::PathId;
use crate::keys::{self, BACKUP, BACKUP_SCHEDULE};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Time, Wall};
use tepui_core::wire::{self, DecodeError};

/// The maximum number of records. At the limit, attempts fail with a message that says so.
const BACKUPS_MAX: usize = 100_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct BackupRecord {
    backup: Arc<Backup>,
    /// Why and when the deletion was decided. The record stays until the agent confirms it.
    deletion: Option<(DeletionCause, Wall)>,
    #[serde(default)]
    condition: Condition,
    /// Set while the newer backups are far smaller, since this time. The backup does not expire.
    #[serde(default)]
    collapsed_at: Option<Wall>,
}

/// What is known about the contents of a backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename = "BackupCondition")]
enum Condition {
    /// It was not read since it was made.
    #[default]
    Unread,
    Verified(Wall),
    /// It may share data with a damaged backup.
    Suspect,
    Damaged(Wall, String),
}

impl BackupRecord {
    fn new(backup: Arc<Backup>) -> BackupRecord {
        BackupRecord {
            backup,
            deletion: None,
            condition: Condition::Unread,
            collapsed_at: None,
        }
    }
}

/// The stored state of the backups of one attached volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct BackupSchedule {
    /// Since when the volume should have had a backup.
    since: Wall,
    is_requested: bool,
    failure: Option<BackupFailure>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct BackupFailure {
    at: Wall,
    why: String,
    /// How many attempts in a row have failed. Zero if there was no host to try.
    attempts: u32,
    /// The agent that failed to store the backup.
    target: Option<AgentId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Backups {
    /// By the backup's id.
    records: BTreeMap<Arc<str>, BackupRecord>,
    /// The ids in `records`, by the key of their volume.
    by_volume: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// The ids of the copies on other hosts, by their agent.
    by_agent: BTreeMap<AgentId, BTreeSet<Arc<str>>>,
    /// The ids of the backups in the place, by the owner of their repository.
    by_owner: BTreeMap<PathId, BTreeSet<Arc<str>>>,
    /// By the volume's key.
    schedules: BTreeMap<Arc<str>, BackupSchedule>,
    /// The attempts in progress, by the backup's id.
    attempts: BTreeMap<Arc<str>, attempts::Attempt>,
    /// How many hosts have failed to store the backup that a user has requested, by volume.
    failed_hosts: BTreeMap<Arc<str>, u32>,
    /// Why each volume's backup that was due at the last poll has not started.
    waits: BTreeMap<Arc<str>, String>,
    /// The ids of the backups that the driver is deleting.
    deleting: BTreeSet<Arc<str>>,
    /// Since when each volume that is due has had no host for its backup.
    without_host: BTreeMap<Arc<str>, Time>,
    stores: stores::Stores,
    place: Option<place::Place>,
    verifier: verification::Verifier,
    /// The serial of the last job on the place, or of the last reading.
    serial: u64,
    /// The warnings about late backups, as of the last poll.
    warnings: BTreeMap<PathId, DataWarning>,
    /// The same for stored backups, and for the place.
    other_warnings: BTreeMap<PathId, DataWarning>,
}

/// The time from `earlier` to `later`. Zero if the clock was set back.
fn elapsed(earlier: Wall, later: Wall) -> Duration {
    Duration::from_millis(u64::try_from(later.0.saturating_sub(earlier.0)).unwrap_or(0))
}

fn unindex<K: Ord>(index: &mut BTreeMap<K, BTreeSet<Arc<str>>>, key: &K, id: &str) {
    if let Some(ids) = index.get_mut(key) {
        ids.remove(id);
        if ids.is_empty() {
            index.remove(key);
        }
    }
}

impl Backups {
    pub(super) fn restore(entries: &Entries) -> Result<Backups, DecodeError> {
        let mut backups = Backups::default();
        for (_, bytes) in keys::with_prefix(entries, BACKUP) {
            backups.insert(wire::decode(bytes)?);
        }
        for (key, bytes) in keys::with_prefix(entries, BACKUP_SCHEDULE) {
            backups.schedules.insert(key.into(), wire::decode(bytes)?);
        }
        backups.place = place::Place::restore(entries)?;
        Ok(backups)
    }

    pub(super) fn store_all(&self, writes: &mut Writes) {
        for (id, record) in &self.records {
            writes.put(keys::key(BACKUP, id), wire::encode(record));
        }
        for (key, schedule) in &self.schedules {
            writes.put(keys::key(BACKUP_SCHEDULE, key), wire::encode(schedule));
        }
        if let Some(place) = &self.place {
            place.store(writes);
        }
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Whether a backup can be restored now.
    fn availability(&self, backup: &Backup) -> Availability {
        let listed = match (&backup.repository, &self.place) {
            (None, _) => self.stores.availability(backup),
            (Some(_), Some(place)) => place.availability(backup),
            (Some(_), None) => Availability::Missing,
        };
        let record = self.records.get(&backup.label.id);
        match (record.map(|record| &record.condition), listed) {
            (Some(Condition::Damaged(..)), _) => Availability::Damaged,
            (Some(Condition::Suspect), Availability::Available) => Availability::Unknown,
            _ => listed,
        }
    }

    /// Whether another backup should take the place of this one. That is of no use while the place
    /// does not respond, because the other one would go there too.
    fn is_lost(&self, backup: &Backup) -> bool {
        match self.availability(backup) {
            Availability::Unknown | Availability::Available => false,
            Availability::Unreachable => backup.repository.is_none(),
            Availability::Missing | Availability::Damaged => true,
        }
    }

    fn insert(&mut self, record: BackupRecord) {
        let backup = &record.backup;
        let id = Arc::clone(&backup.label.id);
        self.remove(&id);
        let of_volume = self.by_volume.entry(Arc::clone(&backup.label.volume));
        of_volume.or_default().insert(Arc::clone(&id));
        let neighbors = match &backup.repository {
            Some(_) => self.by_owner.entry(backup.owner.id().clone()).or_default(),
            None => self.by_agent.entry(backup.agent.id.clone()).or_default(),
        };
        neighbors.insert(Arc::clone(&id));
        self.records.insert(id, record);
    }

    fn remove(&mut self, id: &str) {
        if let Some(BackupRecord { backup, .. }) = self.records.remove(id) {
            unindex(&mut self.by_volume, &backup.label.volume, id);
            unindex(&mut self.by_agent, &backup.agent.id, id);
            unindex(&mut self.by_owner, backup.owner.id(), id);
        }
    }

    /// Deletes the record of a backup, but not the backup.
    fn forget(&mut self, id: &str, writes: &mut Writes) {
        self.deleting.remove(id);
        self.verifier.forget(id);
        self.remove(id);
        writes.delete(keys::key(BACKUP, id));
    }

    /// Changes the record of a backup that has one.
    fn update(&mut self, id: &str, writes: &mut Writes, change: impl FnOnce(&mut BackupRecord)) {
        let mut record = self.records[id].clone();
        change(&mut record);
        self.put(record, writes);
    }

    fn put(&mut self, record: BackupRecord, writes: &mut Writes) {
        let name = keys::key(BACKUP, &record.backup.label.id);
        writes.put(name, wire::encode(&record));
        self.insert(record);
    }

    fn put_schedule(&mut self, key: &Arc<str>, schedule: BackupSchedule, writes: &mut Writes) {
        if self.schedules.get(key) != Some(&schedule) {
            writes.put(keys::key(BACKUP_SCHEDULE, key), wire::encode(&schedule));
            self.schedules.insert(Arc::clone(key), schedule);
        }
    }

    /// The backups of a volume whose deletion has not been decided.
    fn of_volume(&self, key: &str) -> impl Iterator<Item = &Arc<Backup>> + use<'_> {
        let ids = self.by_volume.get(key).into_iter().flatten();
        let records = ids.map(|id| &self.records[id]);
        let remaining = records.filter(|record| record.deletion.is_none());
        remaining.map(|record| &record.backup)
    }
}

impl Volumes {
    /// See [`crate::Services::has_backup_work`].
    pub fn has_backup_work(&self, apps: Apps<'_>) -> bool {
        let backups = &self.backups;
        !backups.records.is_empty()
            || !backups.schedules.is_empty()
            || !backups.attempts.is_empty()
            || !backups.other_warnings.is_empty()
            || backups.place.is_some()
            || backups.stores.has_unlisted_agent()
            || self.search.was_rescued()
            || apps.with_backup_policy().next().is_some()
    }

    pub(super) fn handle_backups(
        &mut self,
        request: BackupRequest,
        needed: &BTreeSet<Arc<str>>,
        turn: &mut Turn<'_>,
    ) -> Answer {
        match request {
            BackupRequest::Poll => return Ok(Reply::BackupJobs(self.poll_backups(needed, turn))),
            BackupRequest::Listed {
                agent_id,
                serial,
                listing,
            } => self.on_backups_listed(&agent_id, serial, listing, turn),
            BackupRequest::Copied { id, result } => self.on_backup_copied(&id, result, turn),
            BackupRequest::Deleted { id, is_done } => self.on_backup_deleted(&id, is_done, turn),
            BackupRequest::Make(id) => self.request_backups(&id, turn)?,
            BackupRequest::Wipe(id) => self.wipe_backup(&id, turn)?,
            BackupRequest::Verify(id) => self.backups.request_verification(&id)?,
            BackupRequest::Verified { serial, result } => {
                self.backups.on_verified(serial, result, turn);
            }
            BackupRequest::Place(request) => self.backups.handle_place(request, turn)?,
        }
        Ok(Reply::Done)
    }

    fn poll_backups(&mut self, needed: &BTreeSet<Arc<str>>, turn: &mut Turn<'_>) -> Vec<BackupJob> {
        self.plan_listings(turn.now, turn.apps());
        self.update_schedules(turn);
        self.backups.plan_repository_listings(turn);
        if !turn.apps().config.is_trial {
            self.plan_backup_changes(needed, turn);
        }
        self.backups.plan_verification(turn.now, turn.apps());
        self.update_backup_warnings(turn.now.wall, turn.apps());
        let backups = &self.backups;
        let mut jobs = backups.stores.jobs();
        jobs.extend(backups.copies().cloned().map(BackupJob::Copy));
        jobs.extend(backups.verifier.job());
        let on_place = backups.place.iter().flat_map(place::Place::jobs);
        jobs.extend(on_place.map(BackupJob::Place));
        for id in &backups.deleting {
            jobs.push(BackupJob::Delete(Arc::clone(&backups.records[id].backup)));
        }
        jobs
    }

    /// Plans all work that makes or deletes a backup. A trial cluster does none of it.
    fn plan_backup_changes(&mut self, needed: &BTreeSet<Arc<str>>, turn: &mut Turn<'_>) {
        self.backups.stop_outdated_attempts(turn.apps());
        // During the search after a rescue, it is not known yet which volumes the apps use.
        if turn.apps().is_reconciled && !self.is_searching() {
            self.start_backups(turn);
            self.expire_backups(needed, turn);
        }
        self.plan_backup_deletions(turn);
        self.backups.plan_place(needed, turn);
    }

    /// Formats the stored state, as a part of [`crate::Services::lasting_state`].
    pub(super) fn lasting_backups(&self) -> String {
        let backups = &self.backups;
        let place = backups.place.as_ref().map(|place| &place.record);
        format!("{:?} {:?} {place:?}", backups.records, backups.schedules)
    }
}
