//! How a release ends, and to which versions its apps return if it fails.

use super::{Services, Turn};
use crate::api::{
    AppChange, AppDifference, Change, Deployment, DeploymentId, Intent, Mode, Release, ReleaseState,
};
use crate::definition::{Definition, PathId};
use crate::deployments::Ending;
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Services {
    /// Runs in each step, after the apps have converged.
    pub(in crate::scheduler) fn advance_releases(&mut self, turn: &mut Turn<'_>) {
        self.advance_fetching(turn);
        self.converge(turn);
        for (id, ending) in self.deployments.take_endings() {
            if let Some(release) = self.releases.of_deployment(&id).cloned() {
                self.on_deployment_ended(&release, ending, turn);
            }
        }
    }

    /// Ends the open releases whose deployments an earlier version of Tepui has finished.
    pub(in crate::scheduler) fn recover_releases(&mut self, turn: &mut Turn<'_>) {
        for release in Vec::from_iter(self.releases.open().cloned()) {
            let is_running = self.deployments.plan(&release.deployment).is_ok();
            if !is_running && release.state != ReleaseState::Fetching {
                let why = "Its outcome is unknown, because a scheduler of 0.4.0 has led meanwhile.";
                self.end_release(&release, ReleaseState::Superseded, why.into(), turn);
            }
        }
    }

    fn on_deployment_ended(&mut self, release: &Release, ending: Ending, turn: &mut Turn<'_>) {
        let (state, why) = match (release.state, ending) {
            (ReleaseState::Deploying, Ending::Succeeded) => {
                let terms = self.releases.terms(&release.key());
                self.hand_jobs_over(release, &terms.rights, turn);
                (ReleaseState::Succeeded, String::new())
            }
            (ReleaseState::Deploying, Ending::Stopped) => (
                ReleaseState::Cancelled,
                "Its deployment was cancelled.".into(),
            ),
            (ReleaseState::Deploying, Ending::Failed(why)) => (ReleaseState::Failed, why),
            (_, Ending::Succeeded) => (ReleaseState::RolledBack, release.why.clone()),
            (_, Ending::Stopped | Ending::Failed(_)) => {
                let why = format!("{} Its rollback has not finished.", release.why);
                (ReleaseState::Failed, why)
            }
        };
        self.end_release(release, state, why, turn);
    }

    /// What the rollback of a release has not undone.
    fn not_undone(&self, release: &Release) -> Vec<String> {
        let mut sentences = Vec::new();
        let since = release.version.unwrap_or_default();
        for (id, version) in &release.members {
            let own = self.catalog.archive.get(id, *version);
            let is_left = own.zip(self.catalog.app(id)).is_some_and(|(own, current)| {
                own.last_config_change_at >= since && own.app.same_tasks(&current.app)
            });
            if is_left && !self.catalog.app(id).is_some_and(|one| one.app.is_step()) {
                sentences.push(format!("{id} has stayed on this release."));
            }
        }
        for step in self.steps_since(&release.steps, since) {
            sentences.push(format!(
                "The step {step} has run, and its work is not undone."
            ));
        }
        sentences.truncate(10);
        sentences
    }

    pub(super) fn end_release(
        &mut self,
        release: &Release,
        state: ReleaseState,
        why: String,
        turn: &mut Turn<'_>,
    ) {
        let mut notes = Vec::new();
        if state == ReleaseState::RolledBack {
            notes = self.not_undone(release);
        }
        let ended = Release {
            state,
            why,
            notes,
            ..release.clone()
        };
        self.store_release(ended, turn);
        self.images.collect_soon(turn.now);
    }

    /// Ends the release of the deployment `id`, whose apps get other definitions.
    pub(super) fn supersede_release(&mut self, id: &DeploymentId, why: &str, turn: &mut Turn<'_>) {
        let Some(release) = self.releases.of_deployment(id).cloned() else {
            return;
        };
        if release.state == ReleaseState::RollingBack {
            let why = format!("{} {why}", release.why);
            return self.end_release(&release, ReleaseState::Failed, why, turn);
        }
        self.end_release(&release, ReleaseState::Superseded, why.into(), turn);
    }

    /// Decides what becomes of the release of the deployment `id`, which a change that is no
    /// release takes over. Scaling and restarting leave its definitions, so it continues.
    pub(in crate::scheduler) fn pass_release_on(
        &mut self,
        id: &DeploymentId,
        changes: &[Change],
        successor: &Deployment,
        turn: &mut Turn<'_>,
    ) {
        let Some(release) = self.releases.of_deployment(id).cloned() else {
            return;
        };
        let keeps_definition = |app: &AppDifference| match (&app.before, &app.after) {
            _ if release.member(&app.id).is_none() => true,
            (Some(before), Some(after)) => before.app.differs_only_in_instances(&after.app),
            _ => false,
        };
        let is_undone = (self.deployments.undone_by(changes)).is_some_and(|plan| plan.id == *id);
        let is_taken = self.releases.of_deployment(&successor.id).is_some();
        let mut next = Release::clone(&release);
        next.deployment = successor.id.clone();
        match release.state {
            _ if is_taken => {}
            ReleaseState::Deploying if is_undone => {
                let cause = self.deployments.cause_of_failure();
                next.why = cause.unwrap_or("A user has rolled it back.").into();
                next.state = ReleaseState::RollingBack;
                return self.store_release(next, turn);
            }
            ReleaseState::RollingBack if !is_undone => return self.store_release(next, turn),
            ReleaseState::Deploying if successor.apps.iter().all(keeps_definition) => {
                return self.store_release(next, turn);
            }
            _ => {}
        }
        self.supersede_release(id, "A later change has replaced it.", turn);
    }

    /// What a rollback of the deployment `id` restores, if it belongs to a release with a good
    /// predecessor. Each `before` is the version to restore.
    pub(in crate::scheduler) fn release_targets(
        &self,
        id: &DeploymentId,
        is_automatic: bool,
        now: Now,
    ) -> Option<Vec<AppDifference>> {
        let release = self.releases.of_deployment(id)?;
        if release.state != ReleaseState::Deploying {
            return None;
        }
        let plan = self.deployments.plan(id).ok()?;
        let all = self.releases.of(&release.project).iter().rev();
        let mut all = all.filter(|one| one.number <= release.number && one.overlaps(release));
        let good = all
            .clone()
            .find(|one| one.state == ReleaseState::Succeeded)?;
        let unsuccessful = Vec::from_iter(all.by_ref().take_while(|one| one.number > good.number));
        let mut ids = BTreeSet::from_iter(plan.apps.iter().map(|app| &app.id));
        for one in unsuccessful.iter().chain([&good]) {
            ids.extend(one.members.iter().map(|(id, _)| id));
        }
        let mut targets = Vec::new();
        for id in ids {
            let difference = plan.apps.binary_search_by(|app| app.id.cmp(id));
            let difference = difference.ok().map(|index| &plan.apps[index]);
            let current = self.catalog.app(id).cloned();
            // After forced changes, the previous version may be one that was never activated.
            let active = self.services.get(id).and_then(Service::active);
            let is_reached = current.is_none() || active == current.as_ref();
            let previous = match difference {
                Some(_) if !is_reached => active.cloned(),
                Some(app) => app.before.clone(),
                None => current.clone(),
            };
            let previous = self.before_releases(id, previous, &unsuccessful, good);
            let mut target = AppDifference {
                id: id.clone(),
                before: previous,
                after: current,
            };
            match (&target.before, &target.after) {
                (before, after) if before == after && difference.is_none() => continue,
                // Its volumes would expire, although no user has ordered that.
                (None, Some(new)) if is_automatic && is_reached && new.app.is_resident() => {
                    continue;
                }
                // An unfinished rollback has left an unproven version with the good definition.
                // The last one that has run may be that of a failed release.
                (Some(before), Some(_)) if self.is_good(before, good) => {}
                (Some(before), Some(_)) if !before.app.is_step() && before.app.instances > 0 => {
                    match self.apps_for_deployments().last_good_version(&target, now) {
                        Some(last_good) => target.before = Some(last_good),
                        None if is_reached => continue,
                        None => {}
                    }
                }
                _ => {}
            }
            targets.push(target);
        }
        Some(targets)
    }

    /// Whether `definition` is that of the release `good`, and has not failed since.
    fn is_good(&self, definition: &Definition, good: &Release) -> bool {
        let id = &definition.app.id;
        let own = good
            .member(id)
            .and_then(|version| self.catalog.archive.get(id, version));
        own.zip(self.services.get(id))
            .is_some_and(|(own, service)| {
                own.app.differs_only_in_instances(&definition.app)
                    && !service.distrusted().contains(&own.last_config_change_at)
            })
    }

    /// The version of an app from before the `unsuccessful` releases, if they have brought its
    /// state `known`. A change that a user has made in another way stays.
    fn before_releases(
        &self,
        id: &PathId,
        known: Option<Arc<Definition>>,
        unsuccessful: &[&Arc<Release>],
        good: &Release,
    ) -> Option<Arc<Definition>> {
        let of = |release: &Release| self.catalog.archive.get(id, release.member(id)?);
        let is_known = |own: Option<Arc<Definition>>| match (own, &known) {
            (Some(own), Some(known)) => own.app.differs_only_in_instances(&known.app),
            _ => false,
        };
        let has_brought = |release: &&Arc<Release>| match known {
            Some(_) => is_known(of(release)),
            // A release removes only the apps that its groups leave out.
            None => {
                let mut groups = release.groups.iter();
                release.version.is_some()
                    && release.member(id).is_none()
                    && groups.any(|group| group.id.contains(id))
            }
        };
        // A gap in the numbers is a dropped release, which may have brought this version.
        let all = self.releases.of(&good.project).iter();
        let numbers = all.map(|one| one.number).filter(|one| *one >= good.number);
        let is_whole = numbers.zip(good.number..).all(|(one, next)| one == next);
        if is_known(of(good)) || (is_whole && !unsuccessful.iter().any(has_brought)) {
            return known;
        }
        of(good)
    }

    /// Gives a database the version of a failed release again, if the previous one keeps crashing
    /// in the rollback. It probably cannot read what the newer one has written.
    pub(in crate::scheduler) fn return_to_newer_writer(
        &mut self,
        id: &PathId,
        turn: &mut Turn<'_>,
    ) {
        let Some(service) = self.services.get(id).filter(|one| one.keeps_crashing()) else {
            return;
        };
        let release = self.deployments.plan_locking(id);
        let release = release.and_then(|plan| self.releases.of_deployment(&plan.id));
        let release = release.filter(|one| one.state == ReleaseState::RollingBack);
        let newer = release.and_then(|one| self.catalog.archive.get(id, one.member(id)?));
        let (Some(newer), Some(active)) = (newer, service.active()) else {
            return;
        };
        let config = &newer.last_config_change_at;
        let has_worked = !service.distrusted().contains(config)
            && !service
                .unproven(turn.now, &self.shared.config)
                .contains(config);
        let has_data = newer.app.writes_without_overlap() || newer.app.is_resident();
        // The stored version may still wait for its dependencies.
        let is_newer = |one: &Arc<Definition>| one.app.same_tasks(&newer.app);
        let has_newer = is_newer(active) || self.catalog.app(id).is_some_and(is_newer);
        if !has_worked || !has_data || has_newer {
            return;
        }
        let apps = vec![(id.clone(), AppChange::Revert(newer.version))];
        let mode = Mode::Update;
        let intent = Intent::of(Change::Apps { apps, mode }, true);
        // If that is refused, the rollback keeps trying.
        drop(self.change(&intent, turn));
    }
}
