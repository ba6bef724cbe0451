//! A release waits until hosts have its images, before it changes anything.

use super::{Services, Turn};
use crate::api::{
    AppChange, Change, Changed, DeploymentId, Error, FailedDeployment, Force, ImageId, Intent,
    Outcome, Release, ReleaseOrder, ReleaseState,
};
use crate::definition::PathId;
use crate::images::Readiness;
use crate::releases::{Fetch, ReleaseKey, Terms};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::access::Rights;
use tepui_core::ids::AgentId;
use tepui_core::time::Time;
use tepui_workload::Agent;

/// How long a release waits for its images. A new leader starts this time again.
const TIMEOUT: Duration = Duration::from_hours(1);

/// The most hosts that fetch one image in advance. The others get it from these when they need it.
const DEMANDED_MAX: usize = 50;

/// The most releases that wait at a time, because each stores its whole change.
const FETCHING_MAX: usize = 100;

/// What the first problem of a refusal says.
fn cause_of(error: &Error) -> String {
    match error {
        Error::Invalid(problems) if !problems.is_empty() => problems[0].message.clone(),
        Error::Locked(_) => "A deployment of its apps is paused, or waits for a promotion.".into(),
        other => other.to_string(),
    }
}

impl Services {
    /// The images that a deployment introduces, if it changes apps that exist.
    fn images_to_fetch(&self, changed: &Changed, now: Time) -> Fetch {
        let apps = &changed.deployment.apps;
        let mut hosts: BTreeMap<ImageId, BTreeMap<AgentId, Arc<Agent>>> = BTreeMap::new();
        let affects_existing = apps.iter().any(|app| app.before.is_some());
        for app in apps.iter().filter(|_| affects_existing) {
            let Some(after) = &app.after else { continue };
            if after.last_config_change_at != after.version || after.app.instances == 0 {
                continue;
            }
            let earlier = app.before.iter().flat_map(|one| one.app.pinned_images());
            for image in &after.app.pinned_images() - &earlier.collect() {
                let demanded = hosts.entry(image).or_default();
                for agent in self.hosts_of(&after.app) {
                    if demanded.len() < DEMANDED_MAX {
                        demanded.insert(agent.id.clone(), Arc::clone(agent));
                    }
                }
            }
        }
        hosts.retain(|image, _| self.has_image(image));
        let images = hosts.into_iter();
        Fetch {
            images: Vec::from_iter(images.map(|(id, all)| (id, all.into_values().collect()))),
            apps: apps.iter().map(|app| app.id.clone()).collect(),
            deadline: now + TIMEOUT,
        }
    }

    fn demand_images(&mut self, changed: &Changed, turn: &mut Turn<'_>) -> Fetch {
        let fetch = self.images_to_fetch(changed, turn.now.mono);
        for (image, agents) in &fetch.images {
            self.demand_image(image, agents, turn);
        }
        fetch
    }

    fn readiness(&self, fetch: &Fetch) -> Readiness {
        let mut overall = Readiness::Ready;
        for (image, agents) in &fetch.images {
            let name = &image.repository;
            match self.image_readiness(image, agents) {
                Readiness::Failed(why) => return Readiness::Failed(format!("{name}: {why}")),
                Readiness::Waiting(how) if matches!(overall, Readiness::Ready) => {
                    overall = Readiness::Waiting(format!("{name}: {how}"));
                }
                Readiness::Waiting(_) | Readiness::Ready => {}
            }
        }
        overall
    }

    /// How far the hosts are with the images of a release in the state `Fetching`.
    #[must_use]
    pub fn fetch_progress(&self, release: &Release) -> Option<String> {
        let fetch = self.releases.fetching.get(&release.key())?.as_ref()?;
        match self.readiness(fetch) {
            Readiness::Waiting(how) => Some(how),
            Readiness::Ready | Readiness::Failed(_) => None,
        }
    }

    /// The releases that wait for their images, each with the apps that it will change.
    pub fn fetching_releases(&self) -> impl Iterator<Item = (&Arc<Release>, &[PathId])> {
        let all = self.releases.fetching.iter();
        all.filter_map(|((project, number), fetch)| {
            let apps = fetch.as_ref().map_or(&[][..], |one| &one.apps);
            Some((self.releases.get(project, *number)?, apps))
        })
    }

    pub(in crate::scheduler) fn check_fetching_limit(&self, intent: &Intent) -> Result<(), Error> {
        // A rollback is urgent and small, and replaces any release of its apps that waits.
        let is_rollback =
            (self.restored_by(&intent.changes)).is_some_and(|one| one.version.is_some());
        if intent.release.is_none() || is_rollback || self.releases.fetching.len() < FETCHING_MAX {
            return Ok(());
        }
        let message = format!(
            "{FETCHING_MAX} releases are waiting for their images. Try again when some have begun."
        );
        Err(Error::invalid("/", message))
    }

    /// Stores `release` as waiting, unless hosts have its images. Returns whether it waits.
    pub(super) fn await_images(
        &mut self,
        release: &Release,
        intent: &Intent,
        changed: &Changed,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) -> bool {
        let fetch = self.demand_images(changed, turn);
        if matches!(self.readiness(&fetch), Readiness::Ready) {
            return false;
        }
        let terms = Terms {
            rights: Arc::new(rights.clone()),
            changes: intent.changes.clone(),
            pulls: intent.pulls.clone(),
            start_empty: intent.start_empty.clone(),
            is_forced: intent.force == Force::Always,
        };
        let waiting = Release {
            state: ReleaseState::Fetching,
            version: None,
            members: Vec::new(),
            ..release.clone()
        };
        self.releases.set_terms(release.key(), terms, turn.step);
        self.store_release(waiting, turn);
        self.releases.fetching.insert(release.key(), Some(fetch));
        true
    }

    /// Starts the releases whose images have arrived, and fails those whose images will not.
    pub(super) fn advance_fetching(&mut self, turn: &mut Turn<'_>) {
        let is_due = self
            .releases
            .deadline()
            .is_some_and(|at| at <= turn.now.mono);
        if !self.images.take_has_changed() && !is_due {
            return;
        }
        for key in Vec::from_iter(self.releases.fetching.keys().cloned()) {
            if let Err(cause) = self.advance_fetch(&key, turn) {
                let why = format!("{}. Nothing was changed.", cause.trim_end_matches('.'));
                self.end_fetching(&key, ReleaseState::Failed, why, turn);
            }
        }
    }

    fn advance_fetch(&mut self, key: &ReleaseKey, turn: &mut Turn<'_>) -> Result<(), String> {
        // An earlier release in this step may have ended it.
        let Some(fetch) = self.releases.fetching.get(key) else {
            return Ok(());
        };
        if let Some(fetch) = fetch {
            match self.readiness(fetch) {
                Readiness::Ready => {}
                Readiness::Waiting(_) if turn.now.mono < fetch.deadline => return Ok(()),
                Readiness::Waiting(how) => {
                    return Err(format!("Its images did not arrive within an hour: {how}"));
                }
                Readiness::Failed(why) => return Err(format!("An image cannot be fetched: {why}")),
            }
        }
        let is_ready = fetch.is_some();
        let stored = Arc::clone(self.releases.get(&key.0, key.1).expect("it is stored"));
        let terms = self.releases.terms(key);
        let mut intent = intent_of(&stored, &terms);
        // A change of definitions would have ended this release. So a deployment that has begun
        // since only scales, restarts or rolls back, and must not make it fail.
        let apps = fetch.iter().flat_map(|one| &one.apps);
        let mut plans = apps.filter_map(|id| self.deployments.plan_locking(id));
        if !plans.any(|plan| {
            self.deployments
                .is_held(&plan.id, self.apps_for_deployments())
        }) {
            intent.force = Force::Always;
        }
        let planned = self.prepare(&intent, &terms.rights, turn.now);
        let (mut changed, prepared) = planned.map_err(|error| cause_of(&error))?;
        if !is_ready {
            let fetch = self.demand_images(&changed, turn);
            self.releases.fetching.insert(key.clone(), Some(fetch));
            return self.advance_fetch(key, turn);
        }
        Self::check_accepted(&prepared, &changed).map_err(|error| cause_of(&error))?;
        let release = Release {
            number: stored.number,
            at: stored.at,
            deployment: stored.deployment.clone(),
            ..prepared.release.clone().expect("the intent is a release")
        };
        self.commit_release(
            release,
            &intent,
            prepared,
            &mut changed,
            &terms.rights,
            turn,
        );
        Ok(())
    }

    fn end_fetching(
        &mut self,
        key: &ReleaseKey,
        state: ReleaseState,
        why: String,
        turn: &mut Turn<'_>,
    ) {
        let release = Arc::clone(self.releases.get(&key.0, key.1).expect("it is stored"));
        let fetch = self.releases.fetching[key].clone();
        // A client that waits for the deployment learns its outcome from its apps.
        for id in fetch.iter().flat_map(|one| &one.apps) {
            let Some(version) = self.catalog.app(id).map(|one| one.version) else {
                continue;
            };
            let record = FailedDeployment {
                deployment: release.deployment.clone(),
                version,
                outcome: match state {
                    ReleaseState::Failed => Outcome::Reverted(version),
                    ReleaseState::Cancelled => Outcome::Cancelled,
                    _ => Outcome::Superseded,
                },
                why: why.clone(),
                at: turn.now.wall,
                successor: None,
                settled: version,
                is_dismissed: state != ReleaseState::Failed,
            };
            self.with_service(id, turn, |service, cx| {
                // An app that has not recovered from its own failure keeps that record.
                let last = service.failed_deployment();
                if !last
                    .is_some_and(|one| one.outcome == Outcome::Failed && one.is_current(version))
                {
                    service.set_failed_deployment(record, cx);
                }
            });
        }
        self.end_release(&release, state, why, turn);
    }

    /// The release that waits for its images before it starts the deployment `id`.
    pub(in crate::scheduler) fn fetching_for(&self, id: &DeploymentId) -> Option<&Arc<Release>> {
        let release = self.releases.of_deployment(id);
        release.filter(|one| one.state == ReleaseState::Fetching)
    }

    /// What a waiting release's changes name: apps, and groups with everything in them.
    pub(in crate::scheduler) fn fetching_changes(&self, release: &Release) -> Vec<Change> {
        self.releases.terms(&release.key()).changes.clone()
    }

    pub(in crate::scheduler) fn cancel_fetching(&mut self, release: &Release, turn: &mut Turn<'_>) {
        let why = "It was cancelled before it changed anything.".into();
        self.end_fetching(&release.key(), ReleaseState::Cancelled, why, turn);
    }

    /// Ends the waiting releases that would undo a user's `changes`.
    pub(in crate::scheduler) fn supersede_fetching(
        &mut self,
        changes: &[Change],
        turn: &mut Turn<'_>,
    ) {
        if self.releases.fetching.is_empty() {
            return;
        }
        let changed = self.redefined_by(changes);
        for key in Vec::from_iter(self.releases.fetching.keys().cloned()) {
            let own = self.redefined_by(&self.releases.terms(&key).changes);
            let meets = |id: &PathId| own.iter().any(|own| own.contains(id) || id.contains(own));
            if changed.iter().any(meets) {
                let why = "A later change has replaced it before it changed anything.".into();
                self.end_fetching(&key, ReleaseState::Superseded, why, turn);
            }
        }
    }

    /// The apps and groups whose definitions `changes` replace or remove.
    fn redefined_by(&self, changes: &[Change]) -> Vec<PathId> {
        let mut ids = Vec::new();
        for change in changes {
            match change {
                Change::Apps { apps, .. } => {
                    let all = apps.iter();
                    let whole = all.filter(|(_, one)| !matches!(one, AppChange::Scale(_)));
                    ids.extend(whole.map(|(id, _)| id.clone()));
                }
                Change::Group { group, .. } => ids.push(group.id.clone()),
                Change::DeleteApp(id) | Change::DeleteGroup(id) | Change::RevertGroup(id, _) => {
                    ids.push(id.clone());
                }
                Change::RestoreRelease(project, number) => {
                    if let Some(release) = self.releases.get(project, *number) {
                        ids.extend(release.groups.iter().map(|group| group.id.clone()));
                        ids.extend(release.members.iter().map(|(id, _)| id.clone()));
                    }
                }
                Change::Restart(_)
                | Change::KillAndScale(_)
                | Change::ScaleGroup(..)
                | Change::Rollback(_)
                | Change::AutoRevert(_)
                | Change::Attach { .. } => {}
            }
        }
        ids
    }
}

/// The intent of a waiting release. It takes the digests that the release already has.
fn intent_of(release: &Release, terms: &Terms) -> Intent {
    let order = ReleaseOrder {
        project: release.project.clone(),
        author: release.author.clone(),
        message: release.message.clone(),
        jobs: release.jobs.clone(),
        images_from: Some((release.project.clone(), Some(release.number))),
    };
    Intent {
        changes: terms.changes.clone(),
        force: terms.is_forced.into(),
        start_empty: terms.start_empty.clone(),
        release: Some(Box::new(order)),
        pulls: terms.pulls.clone(),
        ..Intent::default()
    }
}
