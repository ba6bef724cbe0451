//! What this leader has learned about the repositories in the place, and the deletions there.
//!
//! Agents do this work, because their user owns the files in a mounted directory. The work for an
//! app or named volume is one job at a time, so that restic's locks rarely conflict.

use super::place::Place;
use super::{Apps, BACKUPS_MAX, BackupRecord, Backups, Condition, Turn};
use crate::api::{
    Availability, Backup, BackupOrigin, DeletionCause, PlaceJob, Repository, StoredSnapshot,
};
use crate::definition::{Owner, PathId};
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Time, Wall, doubled};
use tepui_workload::Agent;

/// The maximum number of listings in progress, and of deletions.
const JOBS_MAX: usize = 2;
const LIST_EVERY: Duration = Duration::from_secs(3600);
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(300);
/// How many listings in a row must fail before backups count as unreachable. Each goes to another
/// agent.
const FAILURES_MAX: u32 = 3;

/// The jobs of one kind that have failed in a row.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Failures {
    count: u32,
    pub since: Wall,
    pub why: String,
    retry_at: Time,
}

impl Failures {
    fn after(earlier: Option<Failures>, why: &str, turn: &Turn<'_>) -> Failures {
        let count = earlier.as_ref().map_or(0, |earlier| earlier.count);
        Failures {
            count: count.saturating_add(1),
            since: earlier.map_or(turn.now.wall, |earlier| earlier.since),
            why: crate::plain_text(why),
            retry_at: turn.now.mono + doubled(RETRY_FIRST, count, RETRY_MAX),
        }
    }

    fn is_lasting(&self) -> bool {
        self.count >= FAILURES_MAX
    }
}

/// The repositories of one app or named volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct OwnerState {
    /// The ids of the backups in each generation that was listed.
    listed: BTreeMap<u32, BTreeSet<Arc<str>>>,
    /// The backups that this leader has made since then.
    stored: BTreeSet<Arc<str>>,
    /// The generations that the current round of listings has yet to list.
    unlisted: BTreeSet<u32>,
    has_completed_round: bool,
    next_round: Time,
    job: Option<PlaceJob>,
    failed_listings: Option<Failures>,
    failed_deletions: Option<Failures>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Repositories {
    owners: BTreeMap<PathId, OwnerState>,
    /// The owner of each job in progress, by its serial.
    running: BTreeMap<u64, PathId>,
}

impl Repositories {
    pub fn jobs(&self) -> Vec<PlaceJob> {
        let owners = self.running.values();
        Vec::from_iter(owners.filter_map(|owner| self.owners[owner].job.clone()))
    }

    fn deletions(&self) -> usize {
        let is_deletion = |job: &&PlaceJob| matches!(job, PlaceJob::Forget { .. });
        self.jobs().iter().filter(is_deletion).count()
    }

    pub fn on_stored(&mut self, backup: &Backup) {
        let state = self.owners.entry(backup.owner.id().clone()).or_default();
        state.stored.insert(Arc::clone(&backup.label.id));
    }

    /// Interrupts the deletions for these owners. That is safe, and they are repeated later.
    pub fn stop_deletions(&mut self, is_stopped: impl Fn(&PathId) -> bool) {
        let owners = &mut self.owners;
        self.running.retain(|_, owner| {
            let job = &mut owners.get_mut(owner).expect("it has a job").job;
            let stopped =
                job.take_if(|job| matches!(job, PlaceJob::Forget { .. }) && is_stopped(owner));
            stopped.is_none()
        });
    }

    fn start(&mut self, owner: &PathId, serial: u64, job: PlaceJob) {
        self.running.insert(serial, owner.clone());
        self.owners.entry(owner.clone()).or_default().job = Some(job);
    }

    fn finish(&mut self, serial: u64) -> Option<(PlaceJob, &mut OwnerState)> {
        let state = self.owners.get_mut(&self.running.remove(&serial)?)?;
        Some((state.job.take()?, state))
    }

    /// The owners whose listings or deletions keep failing, each with the verb for that.
    pub fn lasting_failures(&self) -> impl Iterator<Item = (&PathId, &'static str, &Failures)> {
        self.owners.iter().flat_map(|(owner, state)| {
            let kinds = [
                ("listed", &state.failed_listings),
                ("deleted", &state.failed_deletions),
            ];
            kinds.into_iter().filter_map(move |(verb, failures)| {
                Some((
                    owner,
                    verb,
                    failures.as_ref().filter(|one| one.is_lasting())?,
                ))
            })
        })
    }
}

impl Place {
    pub fn availability(&self, backup: &Backup) -> Availability {
        let (Some(state), Some(repository)) = (
            self.repositories.owners.get(backup.owner.id()),
            &backup.repository,
        ) else {
            return Availability::Unknown;
        };
        if state
            .failed_listings
            .as_ref()
            .is_some_and(Failures::is_lasting)
        {
            return Availability::Unreachable;
        }
        match state.listed.get(&repository.generation) {
            _ if state.stored.contains(&backup.label.id) => Availability::Available,
            Some(ids) if ids.contains(&backup.label.id) => Availability::Available,
            Some(_) => Availability::Missing,
            None => Availability::Unknown,
        }
    }

    pub fn is_deleting_for(&self, owner: &PathId) -> bool {
        let state = self.repositories.owners.get(owner);
        state.is_some_and(|state| matches!(state.job, Some(PlaceJob::Forget { .. })))
    }

    pub fn relist_soon(&mut self, owner: &PathId) {
        if let Some(state) = self.repositories.owners.get_mut(owner) {
            state.next_round = Time::ZERO;
        }
    }
}

impl Backups {
    /// The records of the backups in the repositories of an app or named volume.
    pub(super) fn of_owner(&self, owner: &PathId) -> impl Iterator<Item = &BackupRecord> + use<'_> {
        let ids = self.by_owner.get(owner).into_iter().flatten();
        ids.map(|id| &self.records[id])
    }

    /// Whether this leader has seen all backups of `owner` in the place. If not, the error says why
    /// they cannot be listed, if that is known.
    pub(in crate::volumes) fn check_listed(&self, owner: &PathId) -> Result<(), Option<String>> {
        let place = self.place.as_ref().ok_or(None)?;
        let state = place.repositories.owners.get(owner).ok_or(None)?;
        match state.has_completed_round {
            true => Ok(()),
            false => Err(state.failed_listings.as_ref().map(|one| one.why.clone())),
        }
    }

    /// The agent for work on the repositories of `owner`, after this many failures. An agent with
    /// its data comes first, because that gets the password anyway.
    pub(super) fn agent_for_place(
        &self,
        owner: &PathId,
        failures: u32,
        apps: Apps<'_>,
    ) -> Option<Arc<Agent>> {
        let has_data = |agent: &Agent| {
            let mut own = apps
                .services
                .get(owner)
                .into_iter()
                .flat_map(Service::reservations);
            own.any(|(_, home)| home.id == agent.id)
        };
        let mut agents = Vec::from_iter(self.stores.responding());
        agents.sort_by_key(|agent| !has_data(agent));
        let index = (failures as usize).checked_rem(agents.len())?;
        Some(Arc::clone(agents[index]))
    }

    pub(super) fn plan_repository_listings(&mut self, turn: &Turn<'_>) {
        if self.place.is_none() {
            return;
        }
        let apps = turn.apps();
        // An app without records can have backups: after a restore, or if it was defined again.
        let with_volumes = apps.services.iter().filter(|(_, service)| {
            (service.active()).is_some_and(|definition| definition.app.is_resident())
        });
        let mut owners = BTreeSet::from_iter(with_volumes.map(|(id, _)| id.clone()));
        owners.extend(self.by_owner.keys().cloned());
        let Some(place) = &mut self.place else { return };
        let known = &mut place.repositories.owners;
        known.retain(|owner, state| owners.contains(owner) || state.job.is_some());
        for owner in &owners {
            self.plan_listing_for(owner, turn.now.mono, apps);
        }
    }

    fn plan_listing_for(&mut self, owner: &PathId, now: Time, apps: Apps<'_>) {
        let Some(place) = &self.place else { return };
        let repositories = &place.repositories;
        let fresh = OwnerState::default();
        let state = repositories.owners.get(owner).unwrap_or(&fresh);
        let failed = state.failed_listings.as_ref();
        let is_due = match failed {
            Some(failures) => failures.retry_at <= now,
            None => !state.unlisted.is_empty() || state.next_round <= now,
        };
        if !is_due
            || state.job.is_some()
            || repositories.running.len() - repositories.deletions() >= JOBS_MAX
        {
            return;
        }
        let Some(agent) = self.agent_for_place(owner, failed.map_or(0, |one| one.count), apps)
        else {
            return;
        };
        let mut unlisted = state.unlisted.clone();
        let begins_round = unlisted.is_empty();
        if begins_round {
            let recorded = self
                .of_owner(owner)
                .filter_map(|one| one.backup.repository.as_ref());
            unlisted.extend(recorded.map(|repository| repository.generation));
            let current = place.repository_of(owner).generation;
            unlisted.insert(current);
            if !state.has_completed_round {
                // The records may be older than the place.
                unlisted.insert(current.saturating_add(1));
            }
        }
        let repository = Repository {
            owner: owner.clone(),
            generation: *unlisted.first().expect("a round has a generation"),
        };
        let serial = self.next_serial();
        let repositories = &mut self.place.as_mut().expect("it was checked").repositories;
        let state = repositories.owners.entry(owner.clone()).or_default();
        state.unlisted = unlisted;
        if begins_round {
            state.next_round = now + LIST_EVERY;
        }
        // These are complete, so the listing decides about them. Later ones may be left out.
        let (records, listed) = (&self.records, &mut state.listed);
        state.stored.retain(|id| {
            let own = records
                .get(id)
                .and_then(|one| one.backup.repository.as_ref());
            let Some(own) = own else { return false };
            let ids = listed
                .get_mut(&own.generation)
                .filter(|_| *own == repository);
            ids.map(|ids| ids.insert(Arc::clone(id))).is_none()
        });
        let job = PlaceJob::List {
            agent,
            repository,
            serial,
        };
        repositories.start(owner, serial, job);
    }

    pub(super) fn on_repository_listed(
        &mut self,
        serial: u64,
        result: Result<Option<Vec<StoredSnapshot>>, String>,
        turn: &mut Turn<'_>,
    ) {
        let Some(place) = &mut self.place else { return };
        let Some((
            PlaceJob::List {
                agent, repository, ..
            },
            _,
        )) = place.repositories.finish(serial)
        else {
            return;
        };
        let owner = &repository.owner;
        let is_newer = matches!(result, Ok(Some(_))) && repository > place.repository_of(owner);
        if is_newer {
            (place.record.generations).insert(owner.clone(), repository.generation);
            place.store(turn.step);
        }
        let state = place.repositories.owners.entry(owner.clone()).or_default();
        let mut snapshots = match result {
            Ok(snapshots) => snapshots.unwrap_or_default(),
            Err(why) => {
                state.failed_listings =
                    Some(Failures::after(state.failed_listings.take(), &why, turn));
                return;
            }
        };
        // The password of one repository must not allow adding backups to another app.
        snapshots.retain(|one| PathId::of_volume(&one.label.volume).as_ref() == Some(owner));
        let ids = snapshots.iter().map(|one| Arc::clone(&one.label.id));
        state.listed.insert(repository.generation, ids.collect());
        state.failed_listings = None;
        state.unlisted.remove(&repository.generation);
        if is_newer {
            state
                .unlisted
                .insert(repository.generation.saturating_add(1));
        }
        state.has_completed_round |= state.unlisted.is_empty();
        for snapshot in snapshots {
            let label = snapshot.label;
            let is_known =
                self.records.contains_key(&label.id) || self.attempts.contains_key(&label.id);
            if is_known || self.records.len() >= BACKUPS_MAX {
                continue;
            }
            let is_left = self
                .place
                .as_ref()
                .is_some_and(|one| repository < one.repository_of(owner));
            let backup = Backup {
                label,
                owner: Owner::from(owner.clone()),
                agent: Arc::clone(&agent),
                bytes: 0,
                origin: match snapshot.is_manual {
                    true => BackupOrigin::Manual,
                    false => BackupOrigin::Scheduled,
                },
                repository: Some(repository.clone()),
                contents: snapshot.contents,
            };
            let mut record = BackupRecord::new(Arc::new(backup));
            if is_left {
                record.condition = Condition::Suspect;
            }
            self.put(record, turn.step);
        }
    }

    /// Starts the deletions that were decided. `needed` are the backups that restores read.
    pub(super) fn plan_forgetting(&mut self, needed: &BTreeSet<Arc<str>>, turn: &mut Turn<'_>) {
        // Freeing space moves the data of other backups, and readers take no lock.
        let read = needed.iter().filter_map(|id| self.records.get(id));
        let mut read = BTreeSet::from_iter(read.map(|record| record.backup.owner.id().clone()));
        let Some(place) = &mut self.place else { return };
        place
            .repositories
            .stop_deletions(|owner| read.contains(owner));
        read.extend(self.verifier.owner().cloned());
        let mut owners = Vec::from_iter(self.by_owner.keys().cloned());
        owners.retain(|owner| !read.contains(owner) && !self.is_writing_for(owner));
        for owner in &owners {
            if let Some(backup) = self.next_to_forget(owner, turn) {
                self.start_forgetting(backup, turn);
            }
        }
    }

    fn next_to_forget(&mut self, owner: &PathId, turn: &mut Turn<'_>) -> Option<Arc<Backup>> {
        if self.place.as_ref()?.is_deleting_for(owner) {
            return None;
        }
        let decided = self.of_owner(owner).filter(|one| one.deletion.is_some());
        for BackupRecord {
            backup,
            deletion,
            condition,
            ..
        } in Vec::from_iter(decided.cloned())
        {
            if !matches!(deletion, Some((DeletionCause::Expired, _))) {
                return Some(backup);
            }
            // The newer backups may have been lost or found damaged since the decision.
            if condition == Condition::Suspect {
                // It is not read while it is to be deleted, so its state would stay unknown.
                let is_newer = |one: &&Arc<Backup>| one.label.serial > backup.label.serial;
                if (self.of_volume(&backup.label.volume).filter(is_newer))
                    .any(|one| self.availability(one) == Availability::Available)
                {
                    return Some(backup);
                }
                self.update(&backup.label.id, turn.step, |one| one.deletion = None);
                continue;
            }
            if matches!(
                self.availability(&backup),
                Availability::Unknown | Availability::Unreachable
            ) {
                continue;
            }
            match self.is_newest_available(&backup) {
                Some(false) => return Some(backup),
                Some(true) => self.update(&backup.label.id, turn.step, |one| one.deletion = None),
                None => {}
            }
        }
        None
    }

    fn start_forgetting(&mut self, backup: Arc<Backup>, turn: &Turn<'_>) {
        let now = turn.now.mono;
        let owner = backup.owner.id().clone();
        let Some(place) = &mut self.place else { return };
        let state = place.repositories.owners.entry(owner.clone()).or_default();
        let failed = state.failed_deletions.clone();
        if state.job.is_some()
            || failed
                .as_ref()
                .is_some_and(|failures| now < failures.retry_at)
            || place.repositories.deletions() >= JOBS_MAX
            || !place.confirm_ownership(now)
        {
            return;
        }
        let failures = failed.map_or(0, |failures| failures.count);
        let Some(agent) = self.agent_for_place(&owner, failures, turn.apps()) else {
            return;
        };
        let decided = self.of_owner(&owner).filter(|one| one.deletion.is_some());
        let is_last = decided
            .filter(|one| one.backup.repository == backup.repository)
            .count()
            == 1;
        let serial = self.next_serial();
        let job = PlaceJob::Forget {
            agent,
            backup,
            prunes: is_last,
            serial,
        };
        let place = self.place.as_mut().expect("it was checked");
        place.repositories.start(&owner, serial, job);
    }

    pub(super) fn on_forgotten(
        &mut self,
        serial: u64,
        result: Result<(), String>,
        turn: &mut Turn<'_>,
    ) {
        let Some(place) = &mut self.place else { return };
        let Some((PlaceJob::Forget { backup, .. }, state)) = place.repositories.finish(serial)
        else {
            return;
        };
        let id = &backup.label.id;
        if let Err(why) = result {
            state.failed_deletions =
                Some(Failures::after(state.failed_deletions.take(), &why, turn));
            // The snapshot may be gone, although its space was not freed.
            state.next_round = Time::ZERO;
            return;
        }
        state.failed_deletions = None;
        state.stored.remove(id);
        for ids in state.listed.values_mut() {
            ids.remove(id);
        }
        self.forget(id, turn.step);
    }
}
