//! The place outside the cluster, and the backups of the cluster's own state there.
//!
//! Saving the state also checks that no other cluster has taken the place over. So backups are
//! deleted there only shortly after a save.

use super::super::no_backup_place;
use super::repositories::Repositories;
use super::{Apps, Backups, Turn, Volumes};
use crate::Writes;
use crate::api::{
    Backup, Error, PlaceJob, PlaceRequest, PlaceView, Repository, SavedState, StateFailure,
};
use crate::definition::{CalendarRetention, PathId};
use crate::keys::{self, BACKUP_PLACE};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall, doubled};
use tepui_core::wire::{self, DecodeError};

/// How often the state is saved if nothing else causes that.
pub(super) const STATE_EVERY: Duration = Duration::from_secs(15 * 60);
/// The least time between two saves that routine backups or deletions cause.
const STATE_PAUSE: Duration = Duration::from_secs(30);
/// For how long after the start of a successful save the place counts as this cluster's.
const OWNED_FOR: Duration = Duration::from_secs(120);
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(300);

const STATES_KEPT: usize = 24;
const STATE_CALENDAR: CalendarRetention = CalendarRetention {
    daily: 14,
    weekly: 8,
    monthly: 12,
};
/// Freeing space is slow, so the states are deleted in batches of at least this size.
const EXPIRED_STATES_MIN: usize = 12;
const EXPIRED_STATES_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "BackupPlace")]
pub(in crate::volumes) struct PlaceRecord {
    pub(super) url: Arc<str>,
    pub(super) since: Wall,
    pub(super) state_saved_at: Option<Wall>,
    /// Whether a user waits for the state to be saved.
    is_requested: bool,
    pub(super) failure: Option<PlaceFailure>,
    /// The current [`Repository::generation`] of the owners for which it is not zero.
    pub(super) generations: BTreeMap<PathId, u32>,
}

/// The attempts to save the state that have failed in a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PlaceFailure {
    pub since: Wall,
    pub attempts: u32,
    pub last: StateFailure,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Saving {
    serial: u64,
    started: Now,
    expired: Vec<Arc<str>>,
    repositories: Vec<Repository>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Place {
    pub record: PlaceRecord,
    pub repositories: Repositories,
    saving: Option<Saving>,
    /// When the last save has started, if this leader has ordered one.
    attempted: Option<Time>,
    /// When the next one starts.
    due: Time,
    /// The same as `attempted`, for the last one that has succeeded.
    confirmed: Option<Time>,
    expired_states: Vec<Arc<str>>,
}

/// The states that the next save deletes. Their order tells their age, because the times of a
/// clock that was ahead would make old states look like the newest.
fn expired_states(states: Vec<SavedState>) -> Vec<Arc<str>> {
    let mut calendar = STATE_CALENDAR.selection();
    let mut expired = Vec::new();
    for (index, state) in states.into_iter().rev().enumerate() {
        if !calendar.keeps(state.taken_at) && index >= STATES_KEPT {
            expired.push(state.id);
        }
    }
    if expired.len() < EXPIRED_STATES_MIN {
        expired.clear();
    }
    expired.truncate(EXPIRED_STATES_MAX);
    expired
}

impl Place {
    fn of(record: PlaceRecord) -> Place {
        Place {
            record,
            repositories: Repositories::default(),
            saving: None,
            attempted: None,
            due: Time::ZERO,
            confirmed: None,
            expired_states: Vec::new(),
        }
    }

    pub fn restore(entries: &Entries) -> Result<Option<Place>, DecodeError> {
        let record = entries.get(BACKUP_PLACE).map(|bytes| wire::decode(bytes));
        Ok(record.transpose()?.map(Place::of))
    }

    pub fn store(&self, writes: &mut Writes) {
        writes.put(BACKUP_PLACE.into(), wire::encode(&self.record));
    }

    /// The repository for the next backup of an app or named volume.
    pub fn repository_of(&self, owner: &PathId) -> Repository {
        Repository {
            owner: owner.clone(),
            generation: self.record.generations.get(owner).copied().unwrap_or(0),
        }
    }

    /// Sends no further backup to a repository, or to an earlier one of its owner.
    pub fn leave(&mut self, repository: &Repository, writes: &mut Writes) {
        if repository.generation >= self.repository_of(&repository.owner).generation {
            let next = repository.generation.saturating_add(1);
            (self.record.generations).insert(repository.owner.clone(), next);
            self.store(writes);
        }
    }

    /// Set while another cluster has the place.
    pub fn why_superseded(&self) -> Option<&String> {
        let last = &self.record.failure.as_ref()?.last;
        last.is_superseded.then_some(&last.why)
    }

    pub fn jobs(&self) -> Vec<PlaceJob> {
        let mut jobs = self.repositories.jobs();
        jobs.extend(self.saving.iter().map(|saving| PlaceJob::SaveState {
            expired: saving.expired.clone(),
            repositories: saving.repositories.clone(),
            serial: saving.serial,
        }));
        jobs
    }

    /// Records a new backup. `is_urgent` if the saved state may lack its volume, or a user waits.
    pub fn on_stored(&mut self, backup: &Backup, is_urgent: bool) {
        self.repositories.on_stored(backup);
        if is_urgent {
            self.due = Time::ZERO;
        } else {
            self.save_soon();
        }
    }

    fn save_soon(&mut self) {
        // After a failure, the next attempt has its time.
        if let Some(attempted) = self.attempted.filter(|_| self.record.failure.is_none()) {
            self.due = self.due.min(attempted + STATE_PAUSE);
        }
    }

    /// Whether a deletion may start. If not, a save will find that out soon.
    pub fn confirm_ownership(&mut self, now: Time) -> bool {
        let is_confirmed = self.confirmed.is_some_and(|at| now < at + OWNED_FOR);
        if !is_confirmed && self.saving.is_none() {
            self.save_soon();
        }
        is_confirmed
    }
}

impl Backups {
    pub(super) fn handle_place(
        &mut self,
        request: PlaceRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        match request {
            PlaceRequest::Set(url) => self.set_place(url, turn),
            PlaceRequest::SaveState => {
                let Some(place) = &mut self.place else {
                    return Err(no_backup_place());
                };
                // A save in progress may have read the state before the request.
                place.due = Time::ZERO;
                place.record.is_requested = true;
                place.store(turn.step);
            }
            PlaceRequest::Listed { serial, result } => {
                self.on_repository_listed(serial, result, turn);
            }
            PlaceRequest::Forgotten { serial, result } => self.on_forgotten(serial, result, turn),
            PlaceRequest::StateSaved { serial, result } => {
                self.on_state_saved(serial, result, turn);
            }
        }
        Ok(())
    }

    fn set_place(&mut self, url: Option<Arc<str>>, turn: &mut Turn<'_>) {
        if self.place.as_ref().map(|place| &place.record.url) != url.as_ref() {
            self.stop_attempts_in_place();
            for id in Vec::from_iter(self.by_owner.values().flatten().cloned()) {
                self.forget(&id, turn.step);
            }
            self.place = None;
        }
        match url {
            Some(url) => self.reopen_place(url, turn),
            None => turn.step.delete(BACKUP_PLACE.into()),
        }
    }

    /// Uses the place at `url`, which has the recorded backups. Its credentials may be new, so
    /// everything that has failed is tried again.
    fn reopen_place(&mut self, url: Arc<str>, turn: &mut Turn<'_>) {
        let earlier = self.place.take().map(|place| place.record);
        let place = self.place.insert(Place::of(PlaceRecord {
            url,
            since: turn.now.wall,
            state_saved_at: earlier.as_ref().and_then(|record| record.state_saved_at),
            is_requested: true,
            failure: None,
            generations: earlier.map(|one| one.generations).unwrap_or_default(),
        }));
        place.store(turn.step);
        for (key, mut schedule) in self.schedules.clone() {
            schedule.failure = None;
            self.put_schedule(&key, schedule, turn.step);
        }
    }

    /// Continues with the place after the loss of all hosts, and of the copies on them.
    pub(in crate::volumes) fn keep_only_place(&mut self, url: Arc<str>, turn: &mut Turn<'_>) {
        for id in Vec::from_iter(self.by_agent.values().flatten().cloned()) {
            self.forget(&id, turn.step);
        }
        self.reopen_place(url, turn);
    }

    pub(super) fn plan_place(&mut self, needed: &BTreeSet<Arc<str>>, turn: &mut Turn<'_>) {
        if self.place.is_none() {
            return;
        }
        self.plan_forgetting(needed, turn);
        let now = turn.now;
        let is_due = |place: &Place| place.saving.is_none() && place.due <= now.mono;
        if self.place.as_ref().is_some_and(is_due) {
            let serial = self.next_serial();
            let backups = self.records.values().map(|record| &record.backup);
            let repositories =
                BTreeSet::from_iter(backups.filter_map(|one| one.repository.clone()));
            let place = self.place.as_mut().expect("it was checked");
            place.attempted = Some(now.mono);
            place.due = now.mono + STATE_EVERY;
            place.saving = Some(Saving {
                serial,
                started: now,
                repositories: Vec::from_iter(repositories),
                expired: core::mem::take(&mut place.expired_states),
            });
        }
    }

    fn on_state_saved(
        &mut self,
        serial: u64,
        result: Result<Vec<SavedState>, StateFailure>,
        turn: &mut Turn<'_>,
    ) {
        let Some(place) = &mut self.place else { return };
        let Some(saving) = place.saving.take_if(|saving| saving.serial == serial) else {
            return;
        };
        // A request that came during the save has made the next one due.
        place.record.is_requested &= place.due == Time::ZERO;
        match result {
            Ok(states) => {
                place.confirmed = Some(saving.started.mono);
                place.expired_states = expired_states(states);
                place.record.state_saved_at = Some(saving.started.wall);
                place.record.failure = None;
            }
            Err(failure) => {
                let earlier = place.record.failure.take();
                let attempts = earlier.as_ref().map_or(0, |one| one.attempts);
                let wait = doubled(RETRY_FIRST, attempts, RETRY_MAX);
                place.due = place.due.min(turn.now.mono + wait);
                place.confirmed = None;
                let since = earlier.as_ref().map_or(turn.now.wall, |one| one.since);
                let last = match earlier {
                    // Only a success shows that the other cluster has given the place back.
                    Some(earlier) if earlier.last.is_superseded => earlier.last,
                    _ => StateFailure {
                        why: crate::plain_text(&failure.why),
                        ..failure
                    },
                };
                place.record.failure = Some(PlaceFailure {
                    since,
                    attempts: attempts.saturating_add(1),
                    last,
                });
            }
        }
        place.store(turn.step);
        if place.why_superseded().is_some() {
            place.repositories.stop_deletions(|_| true);
            self.stop_attempts_in_place();
        }
    }
}

impl Volumes {
    /// See [`crate::export::repositories`].
    pub fn stored_repositories(entries: &Entries) -> Result<Vec<Repository>, DecodeError> {
        let place = Place::restore(entries)?;
        let keys = keys::with_prefix(entries, keys::RESERVATION);
        let owners = BTreeSet::from_iter(keys.filter_map(|(key, _)| PathId::of_volume(key)));
        let current = |owner: PathId| match &place {
            Some(place) => place.repository_of(&owner),
            None => Repository {
                owner,
                generation: 0,
            },
        };
        Ok(Vec::from_iter(owners.into_iter().map(current)))
    }

    pub fn place_for_images(&self, is_trial: bool) -> Option<crate::images::BackupPlace> {
        let place = self.backups.place.as_ref()?;
        Some(crate::images::BackupPlace {
            since: place.record.since,
            may_write: !is_trial && place.why_superseded().is_none(),
        })
    }

    /// Whether something may be deleted in the place now. If not, a save will find that out soon.
    pub fn confirm_place(&mut self, now: Time) -> bool {
        let place = self.backups.place.as_mut();
        place.is_some_and(|place| place.confirm_ownership(now))
    }

    /// Has the cluster's state saved within half a minute, if there is a place.
    pub fn save_state_soon(&mut self) {
        if let Some(place) = &mut self.backups.place {
            place.save_soon();
        }
    }

    /// See [`crate::Services::backup_place`].
    pub fn backup_place(&self, apps: Apps<'_>) -> Option<PlaceView> {
        let record = &self.backups.place.as_ref()?.record;
        let mut unscheduled = Vec::new();
        for (id, service) in apps.services {
            if service.reservations().next().is_some() && apps.backup_policy(id).is_none() {
                unscheduled.push(id.clone());
            }
        }
        Some(PlaceView {
            url: Arc::clone(&record.url),
            state_saved_at: record.state_saved_at,
            is_saving: record.is_requested && !apps.config.is_trial,
            is_read_only: apps.config.is_trial,
            failure: record.failure.as_ref().map(|failure| failure.last.clone()),
            unscheduled,
        })
    }
}
