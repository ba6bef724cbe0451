//! The kept releases: rollbacks to them, their jobs, their removal, and queries.

use super::{Services, Turn};
use crate::api::{Change, Error, Intent, Release, ReleaseOrder, ReleaseOrigin, ReleaseState};
use crate::catalog::{Draft, Proposal};
use crate::definition::{Definition, PathId, Version};
use crate::{HandoverState, ReleasedJobs};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::{Action, Object, Rights};
use tepui_core::words::some_of;

/// How many releases of a project are kept, unless [`crate::Config::versions_max`] is lower.
const RELEASES_MAX: usize = 20;

impl Services {
    /// The projects at or below `path`, each with its kept releases, oldest first.
    pub fn releases(&self, path: &PathId) -> impl Iterator<Item = (&PathId, &[Arc<Release>])> {
        let all = self.releases.within(path);
        all.map(|(project, list)| (project, &list[..]))
    }

    /// One kept release.
    ///
    /// # Errors
    /// If the project has no such release.
    pub fn release(&self, project: &PathId, number: u32) -> Result<&Arc<Release>, Error> {
        let found = self.releases.get(project, number);
        found.ok_or_else(|| Error::NoRelease(project.clone(), number))
    }

    /// The definitions of a release's apps and pods.
    #[must_use]
    pub fn definitions_of(&self, release: &Release) -> Vec<Arc<Definition>> {
        let members = release.members.iter();
        Vec::from_iter(members.filter_map(|(id, version)| self.catalog.archive.get(id, *version)))
    }

    /// The release whose definitions a project is meant to run: the newest one that was stored, and
    /// not rolled back.
    #[must_use]
    pub fn current_release(&self, project: &PathId) -> Option<&Arc<Release>> {
        let mut all = self.releases.of(project).iter();
        all.rfind(|one| self.stands(one))
    }

    fn stands(&self, release: &Release) -> bool {
        match release.state {
            ReleaseState::RollingBack | ReleaseState::RolledBack => false,
            ReleaseState::Superseded | ReleaseState::Failed => {
                release.version.is_some() && self.changed_since(release).is_empty()
            }
            _ => release.version.is_some(),
        }
    }

    /// The current release of the file that has all the apps `ids`, if `rights` cover all of it.
    fn release_around(
        &self,
        project: &PathId,
        ids: &[&PathId],
        rights: &Rights,
    ) -> Option<&Arc<Release>> {
        let first = *ids.first()?;
        let release = self.releases.of(project).iter().rfind(|one| {
            let is_in_group = one.groups.iter().any(|group| group.id.contains(first));
            (is_in_group || one.member(first).is_some()) && self.stands(one)
        })?;
        let has_all = ids.iter().all(|id| release.member(id).is_some());
        (has_all && release.is_covered_by(rights)).then_some(release)
    }

    /// The project of changes that name none: the one that has last released all their apps, or
    /// else the nearest around them. `None` unless all changes are whole definitions.
    #[must_use]
    pub fn default_project(&self, changes: &[Change], rights: &Rights) -> Option<PathId> {
        let nearest = ReleaseOrder::default_project(changes)?;
        let ids = Vec::from_iter(changes.iter().filter_map(Change::defined_ids).flatten());
        let around = core::iter::successors(Some(nearest.clone()), PathId::parent);
        // The root's project takes only the root group.
        let around = around.filter(|project| !project.is_root());
        let releases = around.filter_map(|project| self.release_around(&project, &ids, rights));
        let newest = releases.max_by_key(|one| one.version);
        Some(newest.map_or(nearest, |one| one.project.clone()))
    }

    /// The project of only jobs that has `job`, if `rights` allow to view it.
    #[must_use]
    pub fn project_of_job(&self, job: &str, rights: &Rights) -> Option<PathId> {
        let root = PathId::root();
        let found = self.releases(&root).find(|(project, all)| {
            all.iter().all(|one| one.members.is_empty())
                && (all.iter()).any(|one| one.jobs.names().any(|name| name == job))
                && rights.allows(Action::ViewApps, &Object::app(project.as_str()))
        });
        found.map(|(project, _)| project.clone())
    }

    /// The project of a release that has only `jobs`, and names none. A new one is named after the
    /// first job, and lies where `rights` allow. `None` if no such id is valid and free of apps.
    #[must_use]
    pub fn default_project_of_jobs(&self, jobs: &ReleasedJobs, rights: &Rights) -> Option<PathId> {
        if let Some(known) = jobs
            .names()
            .find_map(|job| self.project_of_job(job, rights))
        {
            return Some(known);
        }
        let words = jobs
            .names()
            .next()?
            .split(|c: char| !c.is_ascii_alphanumeric());
        let name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
        let name = name.to_ascii_lowercase();
        let mut starts = rights.apps.iter().filter_map(|one| one.strip_suffix('%'));
        let start = match rights.allows(Action::UpdateApps, &Object::app(&format!("/{name}"))) {
            true => "/",
            false => starts.next().unwrap_or("/"),
        };
        let ids = ["", "-job"].map(|end| PathId::parse(&format!("{start}{name}{end}")));
        let mut ids = ids.into_iter().flatten();
        ids.find(|id| {
            !id.is_root() && self.catalog.app(id).is_none() && !self.catalog.has_group(id)
        })
    }

    /// Completes a release of some of a project's apps with the rest of the current one. Otherwise
    /// a return to it would leave the other apps on a later version, or remove them.
    pub(in crate::scheduler) fn complete_release(&self, release: &mut Release, rights: &Rights) {
        if release.origin != ReleaseOrigin::Definitions || !release.groups.is_empty() {
            return;
        }
        let ids = Vec::from_iter(release.members.iter().map(|(id, _)| id));
        let Some(whole) = self.release_around(&release.project, &ids, rights) else {
            return;
        };
        let mut rest = self.definitions_of(whole);
        rest.retain(|one| {
            release.member(&one.app.id).is_none() && self.catalog.app(&one.app.id).is_some()
        });
        (release.members).extend(rest.iter().map(|one| (one.app.id.clone(), one.version)));
        release.members.sort();
        release.groups.clone_from(&whole.groups);
        // A release that has waited for its images is planned again with the jobs that it got here.
        if let Some(good) = self.last_good_beside(whole)
            && ((release.jobs.is_empty() && !release.jobs.is_complete())
                || release.jobs.definitions().eq(good.jobs.definitions()))
        {
            release.jobs.clone_from(&good.jobs);
        }
        let mut images = BTreeSet::from_iter(rest.iter().flat_map(|one| one.app.pinned_uses()));
        let of_jobs = release.jobs.pins();
        images.extend(of_jobs.map(|(used, digest)| (used.clone(), String::from(digest))));
        // A tag may now have two digests. The file's own must stay the first.
        images.retain(|image| !release.images.contains(image));
        release.images.extend(images);
    }

    /// The last release of the same file that has succeeded. Its jobs are the deployed ones.
    fn last_good_beside(&self, release: &Release) -> Option<&Arc<Release>> {
        let mut all = self.releases.of(&release.project).iter();
        all.rfind(|one| one.state == ReleaseState::Succeeded && one.overlaps(release))
    }

    /// The apps of a release that have other definitions now, apart from their numbers of
    /// instances, or that were removed.
    #[must_use]
    pub fn changed_since(&self, release: &Release) -> Vec<PathId> {
        let is_same = |(id, version): &&(PathId, Version)| {
            let current = self.catalog.app(id);
            current.is_some_and(|one| one.version == *version)
                || (current.zip(self.catalog.archive.get(id, *version)))
                    .is_some_and(|(current, own)| own.app.differs_only_in_instances(&current.app))
        };
        let changed = release.members.iter().filter(|member| !is_same(member));
        changed.map(|(id, _)| id.clone()).collect()
    }

    /// The apps in a release's groups that it lacks, as after a change through Marathon's API.
    #[must_use]
    pub fn added_since(&self, release: &Release) -> Vec<PathId> {
        let mut added = Vec::new();
        for group in &release.groups {
            // A file without a list of subgroups leaves those to other files.
            let is_listed =
                |id: &PathId| group.groups.is_some() || id.parent().as_ref() == Some(&group.id);
            let ids = self.catalog.apps(&group.id).map(|one| &one.app.id);
            added.extend(
                ids.filter(|id| is_listed(id) && release.member(id).is_none())
                    .cloned(),
            );
        }
        added
    }

    /// The release to which a project returns by default: the last good one before the current
    /// one. Repeated rollbacks go further back, and not forth again.
    #[must_use]
    pub fn rollback_target(&self, project: &PathId) -> Option<&Arc<Release>> {
        let current = self.current_release(project)?;
        let original = |release: &Release| {
            let mut number = release.number;
            while let Some(one) = self.releases.get(project, number)
                && let ReleaseOrigin::Rollback(earlier) = one.origin
            {
                number = earlier;
            }
            number
        };
        let limit = original(current);
        self.releases.of(project).iter().rev().find(|one| {
            one.state == ReleaseState::Succeeded
                && original(one) < limit
                && one.overlaps(current)
                && (!self.changed_since(one).is_empty()
                    || one.members.len() != current.members.len()
                    || (&one.jobs, &one.groups) != (&current.jobs, &current.groups))
        })
    }

    /// Adds the definitions of a kept release to `draft`.
    pub(in crate::scheduler) fn draft_rollback(
        &self,
        project: &PathId,
        number: u32,
        draft: &mut Draft<'_>,
    ) -> Result<(), Error> {
        let release = self.release(project, number)?;
        let definitions = self.definitions_of(release);
        if release.version.is_none() || definitions.len() < release.members.len() {
            let message = format!(
                "Release {number} of {project} has no definitions, because it never began. Choose \
                 another one from `tepui releases {project}`."
            );
            return Err(Error::invalid("/", message));
        }
        // A list of apps has no group that would remove them.
        for id in self.created_since(release) {
            draft.delete_app(id)?;
        }
        draft.restore(&definitions, &release.groups);
        Ok(())
    }

    /// The apps that later releases of the same file have created.
    fn created_since(&self, release: &Release) -> BTreeSet<&PathId> {
        let all = self.releases.of(&release.project).iter();
        let later = all.filter(|one| one.number > release.number && one.overlaps(release));
        let is_new = |id: &&PathId| {
            let versions = self.catalog.app_versions(id).unwrap_or_default();
            // A full history may have lost the app's first version.
            release.member(id).is_none()
                && versions.first().copied() > release.version
                && versions.len() < self.shared.config.versions_max
        };
        let members = later.flat_map(|one| &one.members).map(|(id, _)| id);
        members.filter(is_new).collect()
    }

    /// Those of `steps` that were launched for a change at or after `version`.
    pub(super) fn steps_since<'a>(
        &'a self,
        steps: impl IntoIterator<Item = &'a PathId>,
        version: Version,
    ) -> impl Iterator<Item = &'a PathId> {
        steps.into_iter().filter(move |id| {
            let run = self.services.get(*id).and_then(|one| one.step_run());
            run.is_some_and(|run| run.order >= version)
        })
    }

    /// Says what a rollback to `target` does with jobs. No plan shows that.
    fn job_hints(&self, target: &Release) -> Vec<String> {
        let number = target.number;
        let mut hints = Vec::new();
        if !target.jobs.is_empty() {
            let jobs = some_of(target.jobs.names());
            hints.push(format!("These jobs return to release {number}: {jobs}."));
        }
        let Some(deployed) = self.last_good_beside(target) else {
            return hints;
        };
        let kept = BTreeSet::from_iter(target.jobs.names());
        let others = some_of(deployed.jobs.names().filter(|name| !kept.contains(name)));
        if !others.is_empty() {
            let fate = match target.jobs.is_complete() && deployed.jobs.is_complete() {
                true => "are deleted",
                false => "stay as they are",
            };
            hints.push(format!(
                "These jobs are not in release {number}, and {fate}: {others}."
            ));
        }
        hints
    }

    /// Names the steps that have run since the release that `changes` roll back to, and its jobs.
    pub(in crate::scheduler) fn rollback_hints(&self, changes: &[Change]) -> Vec<String> {
        let Some(target) = self.restored_by(changes) else {
            return Vec::new();
        };
        let all = self.releases.of(&target.project).iter();
        let later = all.filter(|one| one.number >= target.number && one.overlaps(target));
        let members = BTreeSet::from_iter(later.flat_map(|one| &one.members).map(|(id, _)| id));
        let mut since = target.version.unwrap_or_default();
        since.0.0 += 1;
        let number = target.number;
        let hint = |id: &PathId| {
            let repeat = match target.member(id) {
                Some(_) => format!(" `tepui restart {id}` then runs that release's version of it."),
                None => String::new(),
            };
            format!(
                "{id}: this step has run since release {number}, and a rollback does not undo its \
                 work.{repeat}"
            )
        };
        let mut hints = Vec::from_iter(self.steps_since(members, since).take(10).map(hint));
        hints.extend(self.job_hints(target));
        if target.state != ReleaseState::Succeeded {
            hints.push(format!(
                "Release {number} has not succeeded. {}",
                target.why
            ));
        }
        hints
    }

    /// Passes the jobs of a release that has succeeded to their scheduler.
    pub(super) fn hand_jobs_over(
        &mut self,
        release: &Release,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) {
        if self.has_handover(release) {
            let author = release.author.as_deref();
            let Release {
                project,
                number,
                jobs,
                ..
            } = release;
            (self.handover).publish(project, *number, jobs, author, rights, turn.step);
        }
    }

    /// Whether the release deploys jobs, or may remove those of an earlier one. The client deploys
    /// those of a file that is no Compose file.
    fn has_handover(&self, release: &Release) -> bool {
        if !release.jobs.is_complete() {
            return matches!(release.origin, ReleaseOrigin::Rollback(_))
                && !release.jobs.is_empty();
        }
        let all = self.releases.of(&release.project).iter();
        let mut relevant = all.filter(|one| one.number <= release.number && one.overlaps(release));
        relevant.any(|one| !one.jobs.is_empty())
    }

    /// Whether the job scheduler has the jobs of a release. `None` if there is nothing to pass on.
    #[must_use]
    pub fn state_of_jobs(&self, release: &Release) -> Option<HandoverState> {
        let is_published = release.state == ReleaseState::Succeeded && self.has_handover(release);
        is_published.then(|| self.handover.state(&release.project, release.number))
    }

    pub(super) fn are_jobs_refused(&self, release: &Release) -> bool {
        matches!(self.state_of_jobs(release), Some(HandoverState::Refused(_)))
    }

    /// Drops the oldest releases of a project that has too many, and those of its team while their
    /// images need too much space. The current and the last good release always stay.
    pub(super) fn trim_releases(&mut self, project: &PathId, turn: &mut Turn<'_>) {
        let most = RELEASES_MAX.min(self.shared.config.versions_max);
        while self.releases.of(project).len() > most
            && let Some(oldest) = self.oldest_spare(project).cloned()
        {
            self.drop_release(&oldest, turn);
        }
        let top = project
            .parts()
            .next()
            .and_then(|top| PathId::parse(top).ok());
        let Some(top) = top else { return };
        while self.exceeds_image_space(project) {
            let projects = self.releases.within(&top);
            let spares = projects.filter_map(|(project, _)| self.oldest_spare(project));
            let Some(oldest) = spares.min_by_key(|one| one.at).cloned() else {
                return;
            };
            self.drop_release(&oldest, turn);
        }
    }

    fn oldest_spare(&self, project: &PathId) -> Option<&Arc<Release>> {
        let all = self.releases.of(project);
        let last_good = all.iter().rfind(|one| one.state == ReleaseState::Succeeded);
        let needed = [last_good, self.current_release(project), all.last()];
        let needed = needed.map(|release| release.map(|one| one.number));
        let open = Vec::from_iter(all.iter().filter(|one| one.state.is_open()));
        all.iter().find(|one| {
            let is_restored =
                |open: &&Arc<Release>| open.origin == ReleaseOrigin::Rollback(one.number);
            !one.state.is_open()
                && !needed.contains(&Some(one.number))
                && !open.iter().any(is_restored)
        })
    }

    fn drop_release(&mut self, release: &Release, turn: &mut Turn<'_>) {
        (self.releases).remove(release, &mut self.catalog.archive, turn.step);
        self.images.collect_soon(turn.now);
    }

    /// Removes the releases and the jobs of the projects that a user's removal has left without
    /// apps.
    pub(in crate::scheduler) fn forget_projects(
        &mut self,
        intent: &Intent,
        proposal: &Proposal,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) {
        let mut candidates = BTreeSet::new();
        let mut destroyed = BTreeSet::new();
        for change in &intent.changes {
            if let Change::DeleteGroup(id) = change {
                destroyed.extend(self.releases.within(id).map(|(own, _)| own.clone()));
            }
        }
        let removed = proposal.apps.iter().filter(|app| app.after.is_none());
        for app in removed {
            candidates.extend(core::iter::successors(Some(app.id.clone()), PathId::parent));
        }
        // The new release may have replaced all apps, and is not stored yet.
        if let Some(order) = &intent.release {
            candidates.remove(&order.project);
        }
        for project in &candidates | &destroyed {
            let all = self.releases.of(&project).to_vec();
            let is_alive = |one: &Arc<Release>| {
                // A client that waits for a release must still learn its outcome.
                one.state.is_open()
                    || !one.jobs.is_empty()
                    || one
                        .members
                        .iter()
                        .any(|(id, _)| self.catalog.app(id).is_some())
            };
            if destroyed.contains(&project) {
                self.handover.remove_project(&project, rights, turn.step);
            } else if all.iter().any(is_alive) {
                continue;
            }
            for release in all {
                self.drop_release(&release, turn);
            }
        }
    }
}
