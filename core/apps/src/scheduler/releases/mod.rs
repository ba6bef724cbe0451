//! Makes releases from intents, and follows each to its end.
//!
//! A release that would stop or replace anything first waits until hosts have its images. Only then
//! is its change planned again, and stored. So an image that cannot be fetched changes nothing.
//!
//! | module | contents |
//! |---|---|
//! | [`pins`] | the digests of images |
//! | [`image_volumes`] | the paths that images declare with `VOLUME` |
//! | [`fetching`] | the wait for images |
//! | [`outcome`] | the end of a release, and the versions to which its apps return |
//! | [`history`] | rollbacks to kept releases, their removal, and queries |

mod fetching;
mod history;
mod image_volumes;
mod outcome;
mod pins;

pub(super) use pins::Pinning;

use super::changes::Prepared;
use super::{Services, Turn};
use crate::api::{
    Change, Changed, DeploymentId, Error, GroupUpdate, Intent, PlannedRelease, Release,
    ReleaseOrder, ReleaseOrigin, ReleaseState,
};
use crate::catalog::Proposal;
use crate::definition::{Definition, PathId, Version};
use crate::plain_text_within;
use crate::releases::Terms;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::Rights;
use tepui_core::time::Wall;

/// Rejects a release of changes that are no whole definitions, or of another project.
pub(super) fn check_shape(intent: &Intent) -> Result<(), Error> {
    let changes = &intent.changes[..];
    let Some(order) = &intent.release else {
        if matches!(changes, [Change::RestoreRelease(..)]) {
            return Err(Error::invalid("/", "A rollback of a project is a release."));
        }
        return Ok(());
    };
    let project = &order.project;
    let is_own = |id: &&PathId| match project.is_root() {
        true => id.is_root(),
        false => project.contains(id),
    };
    let defined: Option<Vec<_>> = changes.iter().map(Change::defined_ids).collect();
    let most = ReleaseOrder::MESSAGE_BYTES_MAX;
    let message = match (changes, defined) {
        _ if order.message.len() > most => format!("The message must have at most {most} bytes."),
        ([Change::RestoreRelease(restored, _)], _) if restored == project => return Ok(()),
        ([], _) if !order.jobs.is_empty() && intent.command.is_none() => return Ok(()),
        (_, Some(ids)) if ids.iter().flatten().any(is_own) => return Ok(()),
        (_, Some(_)) => format!("The project {project} must contain one of the definitions."),
        (_, None) => "Only whole definitions make a release.".into(),
    };
    Err(Error::invalid("/", message))
}

/// The group without the definitions of its apps and pods.
fn outline(group: &GroupUpdate) -> GroupUpdate {
    let inner = group.groups.as_ref();
    GroupUpdate {
        id: group.id.clone(),
        apps: group.apps.as_ref().map(|_| Vec::new()),
        pods: group.pods.as_ref().map(|_| Vec::new()),
        groups: inner.map(|all| all.iter().map(outline).collect()),
        dependencies: group.dependencies.clone(),
        // As in any revert, apps keep their roles, and only an administrator chooses them.
        enforce_role: None,
        volumes: group.volumes.clone(),
    }
}

impl Services {
    /// The release that `changes` roll back to.
    fn restored_by(&self, changes: &[Change]) -> Option<&Arc<Release>> {
        match changes {
            [Change::RestoreRelease(project, number)] => self.releases.get(project, *number),
            _ => None,
        }
    }

    /// The apps and pods that a release with these changes has.
    pub(super) fn release_members<'a>(&'a self, changes: &'a [Change]) -> BTreeSet<&'a PathId> {
        match self.restored_by(changes) {
            Some(earlier) => earlier.members.iter().map(|(id, _)| id).collect(),
            None => changes.iter().flat_map(super::steps::submitted).collect(),
        }
    }

    /// Whether `intent`, which changes no definition, only repeats the release in progress `open`.
    pub(super) fn repeats(&self, intent: &Intent, pinning: &Pinning, open: &Release) -> bool {
        let Some(order) = &intent.release else {
            return false;
        };
        let mut jobs = order.jobs.clone();
        jobs.pin(&pinning.digests_of(&order.jobs.image_uses()));
        if let Some(earlier) = self.restored_by(&intent.changes) {
            jobs.clone_from(&earlier.jobs);
        }
        let members = self.release_members(&intent.changes).into_iter();
        let members = members.filter_map(|id| Some((id.clone(), self.catalog.app(id)?.version)));
        open.state == ReleaseState::Deploying
            && (&open.project, &open.jobs) == (&order.project, &jobs)
            && members.eq(open.members.iter().cloned())
    }

    /// The release that an intent makes, before it has a number or a deployment.
    pub(super) fn draft_release(
        &self,
        intent: &Intent,
        proposal: &Proposal,
        pinning: &Pinning,
        now: Wall,
    ) -> Option<Release> {
        let order = intent.release.as_ref()?;
        let after = |id: &PathId| self.definition_after(id, proposal);
        let members = self.release_members(&intent.changes).into_iter();
        let members: Vec<&Definition> = members.filter_map(after).collect();
        let mut release = Release {
            project: order.project.clone(),
            number: 0,
            at: now,
            author: order.author.clone(),
            message: plain_text_within(&order.message, ReleaseOrder::MESSAGE_BYTES_MAX),
            origin: ReleaseOrigin::Definitions,
            state: ReleaseState::Deploying,
            why: String::new(),
            notes: Vec::new(),
            deployment: DeploymentId::new(""),
            version: Some(proposal.version),
            groups: Vec::new(),
            members: Vec::from_iter(members.iter().map(|one| (one.app.id.clone(), one.version))),
            steps: Vec::new(),
            images: Vec::new(),
            jobs: order.jobs.clone(),
        };
        if let Some(earlier) = self.restored_by(&intent.changes) {
            release.origin = ReleaseOrigin::Rollback(earlier.number);
            release.groups.clone_from(&earlier.groups);
            release.images.clone_from(&earlier.images);
            release.jobs.clone_from(&earlier.jobs);
            return Some(release);
        }
        for change in &intent.changes {
            if let Change::Group { group, .. } = change {
                release.groups.push(outline(group));
            }
        }
        let mut images = pinning.digests_of(&order.jobs.image_uses());
        release.jobs.pin(&images);
        images.extend(members.iter().flat_map(|one| one.app.pinned_uses()));
        release.images = images.into_iter().collect();
        Some(release)
    }

    /// The newest release of the same file whose change was stored.
    fn predecessor(&self, release: &Release) -> Option<&Arc<Release>> {
        let mut all = self.releases.of(&release.project).iter().rev();
        all.find(|one| {
            one.number != release.number && one.version.is_some() && one.overlaps(release)
        })
    }

    /// Numbers a release, unless it would only repeat the current one.
    pub(super) fn plan_release(&self, release: &Release, changed: &Changed) -> PlannedRelease {
        let is_current = |earlier: &&Arc<Release>| {
            let is_same = (&earlier.members, &earlier.jobs) == (&release.members, &release.jobs);
            let is_over = match earlier.state {
                ReleaseState::Succeeded => !self.are_jobs_refused(earlier),
                // The apps have not recovered, so repeating a failed pipeline must fail again.
                ReleaseState::Failed => release.members.iter().any(|(id, _)| self.is_short(id)),
                state => state == ReleaseState::Deploying,
            };
            changed.is_unchanged && is_same && is_over
        };
        let current = self.predecessor(release).filter(is_current);
        let last = self.releases.of(&release.project).last();
        let next = match last {
            Some(last) => last.number + 1,
            None if self.found_members(release, changed).is_empty() => 1,
            None => 2,
        };
        PlannedRelease {
            project: release.project.clone(),
            number: current.map_or(next, |one| one.number),
            is_new: current.is_none(),
            is_fetching: false,
        }
    }

    pub(super) fn is_short(&self, id: &PathId) -> bool {
        (self.services.get(id)).is_some_and(|one| one.new_ready_count() < one.wanted())
    }

    /// The apps that a project has before its first release changes them.
    fn found_members(&self, release: &Release, changed: &Changed) -> Vec<(PathId, Version)> {
        let differences = &changed.deployment.apps;
        let mut ids = BTreeSet::from_iter(release.members.iter().map(|(id, _)| id));
        ids.extend(differences.iter().map(|app| &app.id));
        let is_settled = ids
            .iter()
            .all(|id| self.deployments.plan_locking(id).is_none());
        if changed.is_unchanged || !is_settled {
            return Vec::new();
        }
        let stored = ids.into_iter().filter_map(|id| self.catalog.app(id));
        Vec::from_iter(stored.map(|one| (one.app.id.clone(), one.version)))
    }

    /// Records what a project has before its first release, so that a rollback can reach it.
    fn record_found(&mut self, first: &Release, changed: &Changed, turn: &mut Turn<'_>) {
        let members = self.found_members(first, changed);
        let groups = first.groups.iter();
        let groups = groups.filter_map(|one| Some(self.catalog.group(&one.id)?.outline(Some(one))));
        let definitions = members.iter().filter_map(|(id, _)| self.catalog.app(id));
        let images = BTreeSet::from_iter(definitions.flat_map(|one| one.app.pinned_uses()));
        let newest = members.iter().map(|(_, version)| *version).max();
        let found = Release {
            project: first.project.clone(),
            number: 1,
            at: newest.unwrap_or_default().0,
            author: None,
            message: String::new(),
            origin: ReleaseOrigin::Found,
            state: ReleaseState::Succeeded,
            why: String::new(),
            notes: Vec::new(),
            deployment: DeploymentId::new(""),
            version: newest,
            groups: groups.collect(),
            members,
            steps: Vec::new(),
            images: images.into_iter().collect(),
            jobs: first.jobs.emptied(),
        };
        self.store_release(found, turn);
    }

    fn store_release(&mut self, release: Release, turn: &mut Turn<'_>) {
        (self.releases).put(release, &mut self.catalog.archive, turn.step);
    }

    /// Stores the release of an intent that [`Self::check_accepted`] has passed. Its deployment
    /// starts now, or once hosts have its images.
    pub(super) fn begin_release(
        &mut self,
        intent: &Intent,
        prepared: Prepared,
        changed: &mut Changed,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) {
        let planned = changed.release.clone().expect("the intent is a release");
        let mut release = prepared.release.clone().expect("the intent is a release");
        self.keep_images(&release, &prepared.pinning, turn);
        if !planned.is_new {
            // A user may have changed or deleted one of its jobs.
            let current = self.releases.get(&planned.project, planned.number).cloned();
            if let Some(current) = current.filter(|one| one.state == ReleaseState::Succeeded)
                && !current.jobs.is_empty()
            {
                self.hand_jobs_over(&current, rights, turn);
            }
            return self.accept_as(intent, prepared, changed, rights, turn);
        }
        if planned.number > 1 && self.releases.of(&release.project).is_empty() {
            self.record_found(&release, changed, turn);
        }
        release.number = planned.number;
        release.deployment = self.draw_deployment_id();
        if self.await_images(&release, intent, changed, rights, turn) {
            Arc::make_mut(&mut changed.deployment).id = release.deployment;
            changed.release.as_mut().expect("checked").is_fetching = true;
        } else {
            self.commit_release(release, intent, prepared, changed, rights, turn);
        }
        self.trim_releases(&planned.project, turn);
    }

    /// Stores the change of a release, and starts its deployment.
    fn commit_release(
        &mut self,
        mut release: Release,
        intent: &Intent,
        prepared: Prepared,
        changed: &mut Changed,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) {
        Arc::make_mut(&mut changed.deployment).id = release.deployment.clone();
        release.steps = changed.deployment.steps_to_run().cloned().collect();
        let why = format!("Release {} has replaced it.", release.number);
        for id in &prepared.cancelled {
            self.supersede_release(id, &why, turn);
        }
        self.accept_as(intent, prepared, changed, rights, turn);
        let terms = Terms {
            rights: Arc::new(rights.clone()),
            ..Terms::default()
        };
        self.releases.set_terms(release.key(), terms, turn.step);
        self.store_release(release, turn);
        self.volumes.save_state_soon();
    }
}
