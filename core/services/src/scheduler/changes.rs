//! Takes a change of apps or groups through the catalog and the machines, in the order that they
//! need. It is checked completely before anything is changed.

use super::{Services, Turn};
use crate::Hint;
use crate::api::{
    AppChange, Change, Changed, Deployment, DeploymentId, Error, Event, KillCause, Mode, Selection,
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

impl Services {
    /// Validates and plans a change. Unless `dry_run` is set, also cancels the deployments that
    /// conflict with it, stores it, and starts its deployment. A deployment conflicts if it locks
    /// one of the changed apps, and the change is then rejected unless `force` is set or it is a
    /// rollback.
    pub(super) fn change(
        &mut self,
        change: &Change,
        force: bool,
        dry_run: bool,
        turn: &mut Turn<'_>,
    ) -> Result<Changed, Error> {
        self.change_as(
            &Rights::all(),
            change,
            force,
            dry_run,
            &BTreeSet::new(),
            turn,
        )
    }

    /// Like [`Self::change`], with the permissions of its author, and the volumes that the author
    /// allows to start empty.
    pub(super) fn change_as(
        &mut self,
        author: &Rights,
        change: &Change,
        force: bool,
        dry_run: bool,
        may_start_empty: &BTreeSet<PathId>,
        turn: &mut Turn<'_>,
    ) -> Result<Changed, Error> {
        let mut proposal = self.propose(change, turn.now)?;
        self.routing
            .check_released(change, &proposal, author, turn.now.wall)?;
        let data = self.data_changes(change, &proposal, may_start_empty);
        if !dry_run {
            data.check()?;
            let apps = self.apps_for_deployments();
            self.deployments.admit(change, &proposal, force, apps)?;
        }
        let id = DeploymentId::new(&UpdateId::draw(&mut self.shared.rng).to_string());
        let apps = self.apps_for_deployments();
        let (mut changed, rollout_state) = self.deployments.prepare(id, change, &proposal, apps);
        changed
            .hints
            .extend(data.hints().into_iter().map(Hint::from));
        changed.data = data;
        changed.hints.append(&mut proposal.hints);
        changed
            .hints
            .extend(self.missing_secrets(&proposal).map(Hint::from));
        changed.hints.extend(
            super::steps::hints(change, &proposal)
                .into_iter()
                .map(Hint::from),
        );
        let about_routes = self.routing.hints(&proposal, self.apps_for_routing());
        changed
            .hints
            .extend(about_routes.into_iter().map(Hint::from));
        if !dry_run {
            self.commit(change, &proposal, &changed.deployment, rollout_state, turn);
        }
        Ok(changed)
    }

    /// Applies an accepted change, and starts its deployment `plan`.
    pub(super) fn commit(
        &mut self,
        change: &Change,
        proposal: &Proposal,
        plan: &Arc<Deployment>,
        rollout_state: RolloutState,
        turn: &mut Turn<'_>,
    ) {
        let undone = self.deployments.undone_by(change).map(|plan| plan.version);
        for id in &self.deployments.conflicts(change, proposal) {
            self.tell_deployments(
                ToDeployments::Supersede {
                    id,
                    successor: plan,
                },
                turn,
            );
        }
        self.before_commit(change, plan, turn);
        if !proposal.is_empty() {
            self.leave_volumes(proposal, turn);
            self.catalog.commit(proposal, turn.step);
            self.define_volumes(change, proposal, turn);
            self.update_roles(proposal, turn.step);
            self.tell_routing(ToRouting::Committed(proposal), turn);
            // All new apps get their names at once, even those that wait for a later step.
            for app in &proposal.apps {
                self.publish(&app.id, turn);
            }
        }
        let start = ToDeployments::Start {
            change,
            proposal,
            plan,
            rollout_state,
        };
        self.tell_deployments(start, turn);
        // The apps exist now, and launch nothing before the next offer.
        if let Some(version) = undone {
            self.tell_volumes(ToVolumes::RolledBack(version), turn);
        }
        if let Change::Attach { volumes, replace } = change {
            let attach = ToVolumes::Attach {
                volumes,
                replace,
                has_same_data: false,
            };
            self.tell_volumes(attach, turn);
        }
    }

    /// Applies the side effects of an accepted change that need the previous catalog. They concern
    /// the volumes of removed apps, the tasks that a kill-and-scale request selects, the secrets of
    /// a rollback, and the events for changed groups.
    fn before_commit(&mut self, change: &Change, plan: &Deployment, turn: &mut Turn<'_>) {
        self.tell_volumes(ToVolumes::Removing(plan), turn);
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
            Change::ScaleGroup(id, _) | Change::RevertGroup(id, _) | Change::DeleteGroup(id) => {
                turn.emit(Event::GroupChanged(id.clone(), plan.version));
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
        self.tell_volumes(ToVolumes::Creating(plan), turn);
    }

    /// Validates a change, and computes its differences from the catalog without applying them.
    /// This is the first stage of every change to apps or groups. The result is then committed and
    /// deployed, or only examined for a dry run or a permission check.
    pub(super) fn propose(&self, change: &Change, now: Now) -> Result<Proposal, Error> {
        let proposal = self.propose_with(change, now, &|_| ())?;
        let renewals = self.renewals(change, &proposal)?;
        if renewals.is_empty() {
            return Ok(proposal);
        }
        self.propose_with(change, now, &|draft| {
            for (id, renewal) in &renewals {
                draft.renew(id, *renewal);
            }
        })
    }

    /// Like [`Self::propose`], with the further changes that `extend` adds.
    pub(super) fn propose_with(
        &self,
        change: &Change,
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
        match change {
            Change::Apps { apps, mode } => {
                for (index, (id, change)) in apps.iter().enumerate() {
                    // With several apps, the paths in errors start with the app's index.
                    let place = if apps.len() > 1 {
                        format!("/({index})")
                    } else {
                        String::new()
                    };
                    draft.change_app(id, change, *mode, &place)?;
                }
            }
            Change::DeleteApp(id) => draft.delete_app(id)?,
            Change::Restart(id) => draft.restart(id)?,
            Change::KillAndScale(selection) => {
                for (id, instances) in self.scaled_down(selection)? {
                    let no_path_prefix = "";
                    draft.change_app(
                        &id,
                        &AppChange::Scale(instances),
                        Mode::Update,
                        no_path_prefix,
                    )?;
                }
            }
            Change::Group { group, mode } => draft.change_group(group, *mode)?,
            Change::ScaleGroup(id, factor) => draft.scale_group(id, *factor)?,
            Change::RevertGroup(id, version) => draft.revert_group(id, *version)?,
            Change::DeleteGroup(id) => draft.delete_group(id)?,
            Change::Rollback(id) | Change::AutoRevert(id) => {
                let apps = self.apps_for_deployments();
                self.deployments.undo(change, id, &mut draft, now, apps)?;
            }
            Change::Attach { volumes, replace } => {
                self.procedures.check_attach(volumes)?;
                let apps = self.apps_for_volumes();
                (replace.iter()).try_for_each(|key| apps.check_no_job_mounts(key))?;
                // Recreate the app of the volumes if it was removed.
                draft.revive(&*self.volumes.check_attach(volumes, replace, apps)?);
            }
        }
        extend(&mut draft);
        let mut proposal = draft.propose()?;
        self.roles.check(&proposal)?;
        self.check_named(&proposal)?;
        self.routing
            .check(change, &proposal, self.apps_for_routing())?;
        if matches!(change, Change::KillAndScale(_)) {
            // Scale all apps in one step. The tasks are killed immediately, so an app that waited
            // for a later step would replace them.
            proposal.ranks.fill(0);
            // Apps that it takes over from another deployment must still wait for their steps.
            let mut apps = proposal.apps.iter();
            proposal.follows_edges &=
                apps.any(|app| self.deployments.unfinished_beside(&app.id).next().is_some());
        }
        Ok(proposal)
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
