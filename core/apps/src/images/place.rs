//! Saves pushed images in the place for backups, and restores those that no host has.
//!
//! One call works on the place at a time, because all use the same repository.

use super::calls::{Assigned, Contact, Presence};
use super::{Image, Images, Turn};
use crate::api::{
    IMAGE_PLACE_TIMEOUT, ImageCall, ImageCallId, ImageId, ImagePlaceWork, ImageWork, Output,
};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Time, Wall, doubled, earliest};
use tepui_workload::Agent;

const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(600);
/// How long after a removal, or after a failure, old images are deleted from the place.
const RETAIN_AFTER: Duration = Duration::from_hours(1);
const RETAIN_INTERVAL: Duration = Duration::from_hours(24);
/// How often a deletion checks whether the place is known to be this cluster's.
const OWNERSHIP_INTERVAL: Duration = Duration::from_secs(60);

/// What the machine reads about the place for backups.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "ImagePlace")]
pub struct BackupPlace {
    /// When it was set. A place that is set again may have been emptied, so all is saved again.
    pub since: Wall,
    /// False in a trial cluster, and while another cluster has the place.
    pub may_write: bool,
}

/// The attempts to save or to restore an image that have failed in a row.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename = "ImagePlaceAttempts")]
pub(super) struct Attempts {
    pub failures: u32,
    pub failure: Option<String>,
    retry_at: Time,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Job {
    Save(ImageId),
    Restore(ImageId),
    Retain,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RunningJob {
    id: ImageCallId,
    agent: Arc<Agent>,
    job: Job,
    timeout: Time,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PlaceState {
    pub place: Option<BackupPlace>,
    running: Option<RunningJob>,
    /// When to look for the next image to save or to restore.
    plan_at: Option<Time>,
    retain_at: Option<Time>,
}

impl PlaceState {
    pub fn deadline(&self) -> Option<Time> {
        match &self.running {
            Some(running) => Some(running.timeout),
            None => self.place.and(earliest(&[self.plan_at, self.retain_at])),
        }
    }

    pub fn plan_again(&mut self) {
        self.plan_at = Some(Time::ZERO);
    }

    pub fn retain_later(&mut self, now: Time) {
        self.retain_at.get_or_insert(now + RETAIN_AFTER);
    }

    pub fn has(&self, image: &Image) -> bool {
        let saved_in = image.record.saved_in;
        self.place.is_some_and(|one| saved_in == Some(one.since))
    }
}

impl Images {
    /// Takes note of the current place.
    pub fn set_place(&mut self, place: Option<BackupPlace>, now: Time) {
        if self.place.place == place {
            return;
        }
        self.place = PlaceState {
            place,
            ..PlaceState::default()
        };
        for image in self.images.values_mut() {
            image.in_place = Attempts::default();
            self.place.plan_again();
            if image.record.saved_in.is_some() {
                self.place.retain_later(now);
            }
        }
    }

    /// Whether [`Self::retain_in_place`] must be called.
    pub fn is_retain_due(&self, now: Time) -> bool {
        let state = &self.place;
        let is_free = state.place.is_some() && state.running.is_none();
        is_free && state.retain_at.is_some_and(|at| at <= now)
    }

    /// Deletes the images from the place that the cluster no longer has. `is_owned` tells whether
    /// the place was just confirmed to be this cluster's.
    pub fn retain_in_place(&mut self, is_owned: bool, turn: &mut Turn<'_>) {
        self.place.retain_at = Some(turn.now.mono + OWNERSHIP_INTERVAL);
        if is_owned && let Some(agent) = self.proposed_agents(turn.pool, None).first() {
            let pushed = self.images.keys().filter(|id| id.is_pushed());
            let digests = BTreeSet::from_iter(pushed.map(|id| id.digest.clone()));
            let work = ImagePlaceWork::Retain(Vec::from_iter(digests));
            self.start_job(Job::Retain, work, Arc::clone(agent), turn);
        }
    }

    /// The work that an image needs in the place, with the agents that can do it.
    fn job_of<'a>(&'a self, image: &'a Image) -> Option<(Job, Vec<Assigned<'a>>)> {
        let id = &image.record.id;
        let mut hosts = Vec::from_iter(self.assigned(&image.record).filter(Assigned::is_up));
        if hosts.iter().any(Assigned::is_confirmed) {
            hosts.retain(Assigned::is_confirmed);
            let is_due = self.place.place?.may_write && !self.place.has(image);
            return is_due.then(|| (Job::Save(id.clone()), hosts));
        }
        // Other hosts are the faster source. An image that is not recorded as saved is tried too,
        // because a restored state may be older than the place.
        let may_have_it = |one: &Assigned<'_>| one.copy.presence == Presence::Unknown;
        if hosts.iter().any(may_have_it) {
            return None;
        }
        hosts.retain(|one| one.copy.failures > 0 && one.host.silent_since.is_none());
        (!hosts.is_empty()).then(|| (Job::Restore(id.clone()), hosts))
    }

    pub(super) fn plan_place(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.mono;
        if let Some(running) = &self.place.running {
            if now < running.timeout && self.contact(&running.agent.id) < Contact::Lost {
                return;
            }
            self.on_place_done(running.id, Err("the agent does not respond".into()), turn);
        }
        if self.place.place.is_none() || self.place.plan_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let mut later = None;
        let mut due = Vec::new();
        let pushed = self.images.values().filter(|one| one.record.id.is_pushed());
        for image in pushed {
            match self.job_of(image) {
                Some(job) if image.in_place.retry_at <= now => due.push((image, job)),
                Some(_) => later = earliest(&[later, Some(image.in_place.retry_at)]),
                None => {}
            }
        }
        let first = due.into_iter().min_by_key(|(image, (job, _))| {
            (
                !image.is_current,
                matches!(job, Job::Save(_)),
                image.in_place.failures,
                Reverse(image.record.created_at),
            )
        });
        let Some((image, (job, hosts))) = first else {
            self.place.plan_at = later;
            return;
        };
        // A host may lack restic, or its way to the place, so each takes its turn.
        let host = hosts[image.in_place.failures as usize % hosts.len()].host;
        let digest = image.record.id.digest.clone();
        let work = match job {
            Job::Save(_) => ImagePlaceWork::Save(digest, image.record.blobs.clone()),
            Job::Restore(_) | Job::Retain => ImagePlaceWork::Restore(digest),
        };
        self.start_job(job, work, Arc::clone(&host.agent), turn);
    }

    fn start_job(
        &mut self,
        job: Job,
        work: ImagePlaceWork,
        agent: Arc<Agent>,
        turn: &mut Turn<'_>,
    ) {
        let id = self.next_call_id();
        self.place.running = Some(RunningJob {
            id,
            agent: Arc::clone(&agent),
            job,
            timeout: turn.now.mono + IMAGE_PLACE_TIMEOUT,
        });
        let work = ImageWork::Place(work);
        turn.step
            .emit(Output::Images(ImageCall { id, agent, work }));
    }

    /// Handles [`crate::ImageRequest::PlaceDone`]. Returns whether the place has a new image.
    pub fn on_place_done(
        &mut self,
        id: ImageCallId,
        result: Result<(), String>,
        turn: &mut Turn<'_>,
    ) -> bool {
        let now = turn.now.mono;
        let Some(running) = self.place.running.take_if(|running| running.id == id) else {
            return false;
        };
        self.place.plan_again();
        let (id, is_save) = match running.job {
            Job::Save(id) => (id, true),
            Job::Restore(id) => (id, false),
            Job::Retain => {
                let pause = result.map_or(RETAIN_AFTER, |()| RETAIN_INTERVAL);
                self.place.retain_at = Some(now + pause);
                return false;
            }
        };
        let Some(image) = self.images.get_mut(&id) else {
            self.place.retain_later(now);
            return false;
        };
        self.has_changed = true;
        let mut attempts = core::mem::take(&mut image.in_place);
        attempts.retry_at = now + doubled(RETRY_FIRST, attempts.failures, RETRY_MAX);
        attempts.failures = attempts.failures.saturating_add(1);
        match result {
            Ok(()) if is_save => {
                image.record.saved_in = self.place.place.map(|place| place.since);
                self.store(&id, turn);
                self.note_failures(&id, turn.now.wall);
                return true;
            }
            // The attempt counts until a host confirms the image, so a restore that does not help
            // is not repeated without a pause.
            Ok(()) => self.retry(&id),
            Err(_) if !is_save && image.record.saved_in.is_none() => {}
            Err(why) => {
                let what = if is_save {
                    "save it in"
                } else {
                    "restore it from"
                };
                attempts.failure = Some(format!(
                    "{} cannot {what} the place for backups: {}",
                    running.agent.hostname,
                    crate::plain_text(&why)
                ));
            }
        }
        self.images.get_mut(&id).expect("it exists").in_place = attempts;
        self.note_failures(&id, turn.now.wall);
        false
    }
}
