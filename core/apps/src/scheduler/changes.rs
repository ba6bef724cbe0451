//! Takes the changes of an intent through the catalog and the machines, in the order that they
//! need. They are checked completely before anything is changed.

use super::releases::Pinning;
use super::{Services, Turn};
use crate::Hint;
use crate::api::{
    AppChange, Change, Changed, DataFate, Deployment, DeploymentId, Error, Event, Force, Intent,
    KillCause, Mode, Release, Selection,
};
use crate::catalog::{Draft, Proposal};
use crate::definition::PathId;
use crate::deployments::{Input as ToDeployments, RolloutState};
use crate::routing::Input as ToRouting;
use crate::volumes::Input as ToVolumes;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use tepui_core::access::Rights;
use tepui_core::ids::UpdateId;
use tepui_core::time::Now;

/// Valid changes that are not stored yet.
pub(super) struct Prepared {
    pub proposal: Proposal,
    /// The deployments that lock one of the changed apps, or that the changes roll back.
    pub conflicts: BTreeSet<DeploymentId>,
    /// All of those if the changes may cancel them, and otherwise none.
    pub cancelled: BTreeSet<DeploymentId>,
    /// See [`crate::Plan::blocked_by`].
    pub blocked_by: Option<Error>,
    pub pinning: Pinning,
    /// What the intent would release, without a number.
    pub release: Option<Release>,
    rollout_state: RolloutState,
}

impl Services {
    /// Applies changes that the scheduler itself makes. They have no author.
    pub(super) fn change(
        &mut self,
        intent: &Intent,
        turn: &mut Turn<'_>,
    ) -> Result<Changed, Error> {
        let (mut changed, prepared) = self.prepare(intent, &Rights::all(), turn.now)?;
        Self::check_accepted(&prepared, &changed)?;
        self.accept(&intent.changes, prepared, &mut changed, turn);
        Ok(changed)
    }

    /// Validates the changes of an intent, checks the permissions for all that they affect, and
    /// plans their deployment.
    pub(super) fn prepare(
        &self,
        intent: &Intent,
        author: &Rights,
        now: Now,
    ) -> Result<(Changed, Prepared), Error> {
        let changes = &intent.changes[..];
        let (mut proposal, mut pinning) = self.propose(intent, now)?;
        let conflicts = self.deployments.conflicts(changes, &proposal);
        let cancelled = self.cancelled_by(intent, &proposal);
        if !author.is_admin() {
            for affected in self.affected_by(&proposal, &cancelled) {
                self.permit(&affected, author)?;
            }
        }
        self.routing
            .check_released(changes, &proposal, author, now.wall)?;
        let apps = self.apps_for_deployments();
        let force = !cancelled.is_empty();
        let mut admitted = self.deployments.admit(changes, &proposal, force, apps);
        // Marathon's clients expect an unchanged definition to be accepted at any time.
        if admitted.is_ok() && intent.force == Force::ToStop && !force {
            admitted = self.deployments.check_finished(changes);
        }
        let (mut changed, rollout_state) = self.deployments.prepare(changes, &proposal, apps);
        changed.data = self.data_changes(changes, &proposal, &intent.start_empty);
        if intent.wipe {
            let left = changed.data.left_behind.iter_mut();
            for own in left.filter(|left| left.owner.app().is_some()) {
                own.fate = DataFate::Deleted;
            }
        }
        let mut release = self.draft_release(intent, &proposal, &pinning, now.wall);
        if let Some(release) = &mut release {
            self.complete_release(release, author);
            changed.release = Some(self.plan_release(release, &changed));
        }
        let hints = &mut changed.hints;
        hints.extend(pinning.hints.drain(..).map(Hint::from));
        hints.extend(self.rollback_hints(changes).into_iter().map(Hint::from));
        hints.extend(changed.data.hints().into_iter().map(Hint::from));
        hints.append(&mut proposal.hints);
        hints.extend(self.missing_secrets(&proposal).map(Hint::from));
        let about_steps = super::steps::hints(changes, &proposal);
        hints.extend(about_steps.into_iter().map(Hint::from));
        let about_routes = self.routing.hints(&proposal, self.apps_for_routing());
        hints.extend(about_routes.into_iter().map(Hint::from));
        let prepared = Prepared {
            proposal,
            conflicts,
            cancelled,
            blocked_by: admitted.err(),
            pinning,
            release,
            rollout_state,
        };
        Ok((changed, prepared))
    }

    /// The deployments that the intent conflicts with, if it may cancel them.
    pub(super) fn cancelled_by(
        &self,
        intent: &Intent,
        proposal: &Proposal,
    ) -> BTreeSet<DeploymentId> {
        let conflicts = self.deployments.conflicts(&intent.changes, proposal);
        let may_cancel = match intent.force {
            _ if self.deployments.undone_by(&intent.changes).is_some() => true,
            _ if conflicts.iter().all(|id| self.replaces_release(intent, id)) => true,
            Force::Never => false,
            Force::ToStop => {
                let mut plans = conflicts.iter().flat_map(|id| self.deployments.plan(id));
                plans.all(|plan| self.may_cancel_to_stop(&intent.changes, plan))
            }
            Force::Always => true,
        };
        if may_cancel {
            conflicts
        } else {
            BTreeSet::new()
        }
    }

    /// Whether the intent is a newer release of the project whose deployment `id` is.
    fn replaces_release(&self, intent: &Intent, id: &DeploymentId) -> bool {
        let both = intent.release.as_ref().zip(self.releases.of_deployment(id));
        both.is_some_and(|(order, release)| order.project == release.project)
            && !self.deployments.is_held(id, self.apps_for_deployments())
    }

    /// See [`Force::ToStop`].
    fn may_cancel_to_stop(&self, changes: &[Change], plan: &Deployment) -> bool {
        let id = match changes {
            [Change::DeleteGroup(group)] => {
                return plan.apps.iter().all(|app| group.contains(&app.id));
            }
            [Change::DeleteApp(id)] => id,
            [Change::Apps { apps, .. }] => match &apps[..] {
                [(id, AppChange::Scale(0))] => id,
                _ => return false,
            },
            _ => return false,
        };
        let is_down = self.app(id).is_some_and(|view| {
            if view.definition.app.health_checks.is_empty() {
                view.counts.running == 0
            } else {
                view.counts.healthy == 0
            }
        });
        plan.apps.len() == 1 || is_down
    }

    /// Fails if prepared changes need a further order, or are blocked.
    pub(super) fn check_accepted(prepared: &Prepared, changed: &Changed) -> Result<(), Error> {
        changed.data.check()?;
        prepared.blocked_by.clone().map_or(Ok(()), Err)
    }

    /// Stores changes that [`Self::check_accepted`] has passed, and starts their deployment.
    /// `changed` gets the deployment's id.
    pub(super) fn accept(
        &mut self,
        changes: &[Change],
        prepared: Prepared,
        changed: &mut Changed,
        turn: &mut Turn<'_>,
    ) -> Proposal {
        assert_eq!(prepared.conflicts, prepared.cancelled);
        let plan = &mut changed.deployment;
        self.commit(
            changes,
            &prepared.proposal,
            plan,
            prepared.rollout_state,
            turn,
        );
        prepared.proposal
    }

    /// Applies accepted changes, and starts their deployment `plan`, which gets an id if needed.
    pub(super) fn commit(
        &mut self,
        changes: &[Change],
        proposal: &Proposal,
        plan: &mut Arc<Deployment>,
        rollout_state: RolloutState,
        turn: &mut Turn<'_>,
    ) {
        if plan.id.as_str().is_empty() {
            Arc::make_mut(plan).id = self.draw_deployment_id();
        }
        let plan = &*plan;
        let undone = self.deployments.undone_by(changes).map(|plan| plan.version);
        let conflicts = self.deployments.conflicts(changes, proposal);
        for id in &conflicts {
            self.pass_release_on(id, changes, plan, turn);
        }
        for id in &conflicts {
            self.tell_deployments(
                ToDeployments::Supersede {
                    id,
                    successor: plan,
                },
                turn,
            );
        }
        self.before_commit(changes, plan, turn);
        if !proposal.is_empty() {
            self.leave_volumes(proposal, turn);
            self.catalog.commit(proposal, turn.step);
            self.define_volumes(changes, proposal, turn);
            self.update_roles(proposal, turn.step);
            self.tell_routing(ToRouting::Committed(proposal), turn);
            // All new apps get their names at once, even those that wait for a later step.
            for app in &proposal.apps {
                self.publish(&app.id, turn);
            }
        }
        let start = ToDeployments::Start {
            changes,
            proposal,
            plan,
            rollout_state,
        };
        self.tell_deployments(start, turn);
        // The apps exist now, and launch nothing before the next offer.
        if let Some(version) = undone {
            self.tell_volumes(ToVolumes::RolledBack(version), turn);
        }
        if let [Change::Attach { volumes, replace }] = changes {
            let attach = ToVolumes::Attach {
                volumes,
                replace,
                has_same_data: false,
            };
            self.tell_volumes(attach, turn);
        }
    }

    pub(super) fn draw_deployment_id(&mut self) -> DeploymentId {
        DeploymentId::new(&UpdateId::draw(&mut self.shared.rng).to_string())
    }

    /// Applies the side effects of an accepted change that need the previous catalog. They concern
    /// the volumes of removed apps, the tasks that a kill-and-scale request selects, the secrets of
    /// a rollback, and the events for changed groups.
    fn before_commit(&mut self, changes: &[Change], plan: &Deployment, turn: &mut Turn<'_>) {
        self.tell_volumes(ToVolumes::Removing(plan), turn);
        for change in changes {
            match change {
                Change::KillAndScale(selection) => {
                    for task in self.select(selection).unwrap_or_default() {
                        self.touch_service(task.app_id(), turn, |service, cx| {
                            service.kill(&task.id, KillCause::Scaled, cx);
                        });
                    }
                }
                Change::Group { group, .. } => {
                    turn.emit(Event::GroupChanged(group.id.clone(), plan.version));
                }
                Change::ScaleGroup(id, _)
                | Change::RevertGroup(id, _)
                | Change::DeleteGroup(id) => {
                    turn.emit(Event::GroupChanged(id.clone(), plan.version));
                }
                Change::RestoreRelease(project, number) => {
                    let release = self.releases.get(project, *number);
                    for group in release.iter().flat_map(|one| &one.groups) {
                        turn.emit(Event::GroupChanged(group.id.clone(), plan.version));
                    }
                }
                Change::Rollback(_) | Change::AutoRevert(_) => {
                    // Make the rollback's tasks receive the secret values that last worked.
                    self.roll_back_secrets(plan, turn);
                    // Skip the input below: a rollback gives a removed app its volumes back.
                    return;
                }
                Change::Apps { .. }
                | Change::DeleteApp(_)
                | Change::Restart(_)
                | Change::Attach { .. } => {}
            }
        }
        self.tell_volumes(ToVolumes::Creating(plan), turn);
    }

    /// Validates changes, and computes their differences from the catalog without applying them.
    /// This is the first stage of every change to apps or groups.
    pub(super) fn propose(&self, intent: &Intent, now: Now) -> Result<(Proposal, Pinning), Error> {
        let changes = &intent.changes[..];
        let mut pinning = self.pin(intent)?;
        let mut proposal = self.propose_with(changes, &pinning, now, &|_| ())?;
        let is_adjusted = self.adjust_pins(intent, &proposal, &mut pinning)?;
        let behind = self.members_behind(intent, &proposal, &pinning);
        let renewals = self.renewals(changes, &proposal, &behind)?;
        if is_adjusted || !renewals.is_empty() {
            proposal = self.propose_with(changes, &pinning, now, &|draft| {
                for (id, renewal) in &renewals {
                    draft.renew(id, *renewal);
                }
            })?;
        }
        proposal.stale = behind;
        (proposal.stale).retain(|id| self.deployments.plan_locking(id).is_none());
        self.check_images(intent, &proposal, &pinning)?;
        Ok((proposal, pinning))
    }

    /// Like [`Self::propose`], with the further changes that `extend` adds.
    pub(super) fn propose_with(
        &self,
        changes: &[Change],
        pinning: &Pinning,
        now: Now,
        extend: &dyn Fn(&mut Draft<'_>),
    ) -> Result<Proposal, Error> {
        let version = self.catalog.next_version(now.wall);
        // The actual sizes of an app's volumes, which a new definition must not go below.
        let granted = |id: &PathId, index| self.services.get(id)?.granted(index);
        let unused = |id: &PathId| self.volumes.unused_definition(id, self.apps_for_volumes());
        let mut draft = Draft::new(
            &self.catalog,
            &self.shared.config,
            version,
            &granted,
            &unused,
        );
        pinning.prepare(&mut draft);
        for (index, change) in changes.iter().enumerate() {
            draft.begin_change(index);
            self.draft_change(change, &index_path(index, changes.len()), &mut draft, now)?;
        }
        pinning.finish(&mut draft);
        extend(&mut draft);
        let mut proposal = draft.propose()?;
        self.roles.check(&proposal)?;
        self.check_named(&proposal)?;
        self.routing
            .check(changes, &proposal, self.apps_for_routing())?;
        if matches!(changes, [Change::KillAndScale(_)]) {
            // Scale all apps in one step. The tasks are killed immediately, so an app that waited
            // for a later step would replace them.
            proposal.ranks.fill(0);
            // Apps that it takes over from another deployment must still wait for their steps.
            let mut apps = proposal.apps.iter();
            proposal.follows_edges &= apps.any(|app| {
                self.deployments
                    .unfinished_beside(&app.id, false)
                    .next()
                    .is_some()
            });
        }
        Ok(proposal)
    }

    /// Adds one change to the draft. The paths of its problems start with `place`.
    fn draft_change(
        &self,
        change: &Change,
        place: &str,
        draft: &mut Draft<'_>,
        now: Now,
    ) -> Result<(), Error> {
        match change {
            Change::Apps { apps, mode } => {
                for (index, (id, change)) in apps.iter().enumerate() {
                    let place = format!("{place}{}", index_path(index, apps.len()));
                    draft.change_app(id, change, *mode, &place)?;
                }
            }
            Change::DeleteApp(id) => draft.delete_app(id)?,
            Change::Restart(id) => draft.restart(id, place)?,
            Change::KillAndScale(selection) => {
                for (id, instances) in self.scaled_down(selection)? {
                    draft.change_app(&id, &AppChange::Scale(instances), Mode::Update, place)?;
                }
            }
            Change::Group { group, mode } => draft.change_group(group, *mode, place)?,
            Change::ScaleGroup(id, factor) => draft.scale_group(id, *factor, place)?,
            Change::RevertGroup(id, version) => draft.revert_group(id, *version)?,
            Change::DeleteGroup(id) => draft.delete_group(id)?,
            Change::Rollback(id) | Change::AutoRevert(id) => {
                let apps = self.apps_for_deployments();
                let is_automatic = matches!(change, Change::AutoRevert(_));
                let targets = self.release_targets(id, is_automatic, now);
                self.deployments
                    .undo(change, id, targets, draft, now, apps)?;
            }
            Change::RestoreRelease(project, number) => {
                self.draft_rollback(project, *number, draft)?;
            }
            Change::Attach { volumes, replace } => {
                self.procedures.check_attach(volumes)?;
                let apps = self.apps_for_volumes();
                (replace.iter()).try_for_each(|key| apps.check_no_job_mounts(key))?;
                // Recreate the app of the volumes if it was removed.
                draft.revive(&*self.volumes.check_attach(volumes, replace, apps)?);
            }
        }
        Ok(())
    }

    /// Returns the number of instances that each app has left without the selected tasks, for a
    /// request that kills them and scales their apps down. Fails for an every-agent or autoscaled
    /// app, whose number cannot be set.
    fn scaled_down(&self, selection: &Selection) -> Result<BTreeMap<PathId, u32>, Error> {
        let mut remaining = BTreeMap::new();
        // Skip the tasks that are already being killed, so that a request that is repeated while
        // its tasks drain does not scale the app down twice.
        for task in self.select(selection)?.iter().filter(|t| t.kill.is_none()) {
            let Some(app) = self
                .catalog
                .app(task.app_id())
                .map(|definition| &definition.app)
            else {
                continue;
            };
            if app.every_agent {
                let message = format!("{} runs on every agent, and cannot be scaled.", app.id);
                return Err(Error::invalid("/", message));
            }
            if app.autoscale.is_some() {
                let message = format!("{} scales by its load: change its bounds.", app.id);
                return Err(Error::invalid("/", message));
            }
            let instances = remaining.entry(app.id.clone()).or_insert(app.instances);
            *instances = instances.saturating_sub(1);
        }
        Ok(remaining)
    }
}

/// The start of the paths in errors about one element of a list. A single element needs none.
fn index_path(index: usize, length: usize) -> String {
    if length > 1 {
        format!("/({index})")
    } else {
        String::new()
    }
}
