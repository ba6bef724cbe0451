//! Handles requests. Each is checked completely before anything is changed.

use super::{Services, Turn};
use crate::api::{
    Answer, AppChange, Change, Changed, DeletionCause, Deployment, DeploymentId, Error, Event,
    KillCause, Mode, Reply, Request, Selection, Task,
};
use crate::catalog::{Draft, Proposal};
use crate::definition::{Definition, PathId, Version};
use crate::deployments;
use crate::keys::CALLBACKS;
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::access::Rights;
use tepui_core::ids::UpdateId;
use tepui_core::time::Now;
use tepui_core::wire;

const CALLBACKS_MAX: usize = 100;
const URL_BYTES_MAX: usize = 2_048;

impl Services {
    /// Dispatches one request. Requests come from the HTTP API and from the driver, and `turn`
    /// collects the resulting writes, calls and events. The answer is `Reply::Done` unless the
    /// request has a result.
    pub(super) fn handle_request(&mut self, request: Request, turn: &mut Turn<'_>) -> Answer {
        match request {
            Request::Change {
                change,
                force,
                dry_run,
            } => {
                let changed = self.change(&change, force, dry_run, turn)?;
                if !dry_run {
                    self.record_author(&changed.deployment, &Rights::all(), turn);
                }
                return Ok(Reply::Changed(changed));
            }
            // The same as `Change`, but with the caller's permissions, which are recorded for the
            // changed apps.
            Request::Guarded {
                change,
                force,
                dry_run,
                rights,
            } => {
                let changed = self.change(&change, force, dry_run, turn)?;
                if !dry_run {
                    self.record_author(&changed.deployment, &rights, turn);
                }
                return Ok(Reply::Changed(changed));
            }
            Request::Kill { tasks, wipe } => return self.kill(&tasks, wipe, turn),
            Request::Cancel(id) => {
                if self.deployments.get(&id).is_none() {
                    return Err(Error::NoDeployment(id));
                }
                self.cancel(&id, None, turn);
            }
            Request::ResetDelay(id) => {
                if self.catalog.app(&id).is_none() {
                    return Err(Error::NoApp(id));
                }
                self.touch_service(&id, turn, Service::reset_delay);
            }
            Request::Subscribe(url) => self.subscribe(url, turn)?,
            Request::Unsubscribe(url) => {
                self.callbacks.remove(&url);
                turn.step
                    .put(CALLBACKS.into(), wire::encode(&self.callbacks));
            }
            Request::Balancer { name, removed } => {
                self.shared
                    .on_balancer(&name, &removed, turn.now, turn.step)?;
            }
            Request::Control(id, control) => self.control(&id, control, turn)?,
            Request::CpuUse(uses) => self.on_cpu_use(uses, turn),
            Request::Traffic { name, apps } => self.on_traffic(&name, &apps, turn),
            Request::Rescale(id) => drop(self.touch_service(&id, turn, Service::rescale)),
            Request::Move(moves) => self.start_moves(moves, turn)?,
            Request::Spare(id, on) => return self.add_spare(&id, on, turn).map(Reply::Spare),
            Request::Wipe(key) => self.wipe_volume(&key, turn)?,
            Request::WipeRemoved(version) => self.wipe_removed(version, turn),
            Request::SetAside(key) => self.set_aside(&key, turn)?,
            Request::StoreSettings => self.store_settings(turn),
            Request::Routing(request) => self.handle_routing(self.with_defaults(request), turn)?,
            Request::Backups(request) => return self.handle_backups(request, turn),
            Request::StoreMoves => self.store_moves(turn),
            Request::StoreMissingVolumes(keys) => super::export::store_missing(&keys, turn),
            // The simulator dictates the agents of the next launches.
            Request::Prescribe(agents) => self.shared.prescribed = agents,
            Request::Secrets(versions) => self.on_secrets(versions, turn),
            Request::ChangedSecrets(changes) => self.on_changed_secrets(&changes, turn),
            Request::Probed(result) => {
                if let Some(id) = PathId::of_task(&result.id.task_id) {
                    self.touch_service(&id, turn, |service, cx| service.on_probed(result, cx));
                }
            }
        }
        Ok(Reply::Done)
    }

    /// Deletes the volumes that were left behind by the apps that the change `version` removed.
    fn wipe_removed(&mut self, version: Version, turn: &mut Turn<'_>) {
        for key in self.kept_since(version) {
            self.delete(&key, DeletionCause::Wiped, turn);
        }
    }

    /// Stores a callback URL that receives all events. This implements Marathon's event
    /// subscriptions. Fails if the URL is too long, or if too many are subscribed.
    fn subscribe(&mut self, url: String, turn: &mut Turn<'_>) -> Result<(), Error> {
        let is_full = self.callbacks.len() >= CALLBACKS_MAX;
        if url.len() > URL_BYTES_MAX || (is_full && !self.callbacks.contains(&url)) {
            let message =
                format!("At most {CALLBACKS_MAX} URLs of {URL_BYTES_MAX} bytes can be subscribed.");
            return Err(Error::invalid("/callbackUrl", message));
        }
        self.callbacks.insert(url);
        turn.step
            .put(CALLBACKS.into(), wire::encode(&self.callbacks));
        Ok(())
    }

    /// Returns the tasks that a kill request's `selection` refers to. Fails if it names an app or a
    /// single task that does not exist. Unknown ids in a list are skipped.
    fn select(&self, selection: &Selection) -> Result<Vec<Arc<Task>>, Error> {
        let app = |id: &PathId| self.app(id).ok_or_else(|| Error::NoApp(id.clone()));
        Ok(match selection {
            Selection::Task(id, task_id) => {
                let task = app(id)?.tasks.get(task_id).cloned();
                alloc::vec![task.ok_or_else(|| Error::NoTask(task_id.clone()))?]
            }
            Selection::Tasks(ids) => {
                let ids: BTreeSet<_> = ids.iter().collect();
                let tasks = ids.into_iter().filter_map(|id| self.task(id));
                tasks.cloned().collect()
            }
            Selection::App { id, host } => {
                let is_there = |task: &&Arc<Task>| host.iter().all(|h| *h == task.agent.hostname);
                app(id)?.tasks.values().filter(is_there).cloned().collect()
            }
        })
    }

    /// Handles [`Request::Kill`]: kills the selected tasks, and returns them. With `wipe`, also
    /// deletes their volumes.
    fn kill(&mut self, selection: &Selection, wipe: bool, turn: &mut Turn<'_>) -> Answer {
        let mut killed = Vec::new();
        for task in self.select(selection)? {
            // Wipe only attached volumes. A task that is still stopping on a replaced volume must
            // not delete it.
            if let Some(key) = &task.reservation
                && wipe
                && self.attached_agent(key).is_some()
            {
                self.delete(key, DeletionCause::Wiped, turn);
            }
            self.touch_service(task.app_id(), turn, |service, cx| {
                killed.extend(service.kill(&task.id, KillCause::Requested, cx));
            });
        }
        // Wiping a whole app includes the volumes that have no task.
        if wipe && let Selection::App { id, host } = selection {
            let idle = self.with_service(id, turn, |service, _| service.idle_on(host.as_deref()));
            for key in idle.iter().flatten() {
                self.delete(key, DeletionCause::Wiped, turn);
            }
        }
        Ok(Reply::Killed(killed))
    }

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
        let mut proposal = self.propose(change, turn.now)?;
        let mut hints = core::mem::take(&mut proposal.hints);
        hints.extend(self.missing_secrets(&proposal).map(crate::Hint::from));
        hints.extend(
            self.routing_hints(&proposal)
                .into_iter()
                .map(crate::Hint::from),
        );
        let locks = proposal
            .apps
            .iter()
            .map(|app| &app.id)
            .filter_map(|app| self.deployments.locking(app));
        let mut conflicts: BTreeSet<DeploymentId> = locks.map(|l| l.plan.id.clone()).collect();
        let undone = match change {
            Change::Rollback(id) | Change::AutoRevert(id) => self.deployments.get(id),
            _ => None,
        };
        let undone = undone.map(|running| Arc::clone(&running.plan));
        if let Some(id) = undone.as_ref().map(|plan| &plan.id) {
            // A rollback is always forced, and always cancels the deployment that it undoes.
            conflicts.insert(id.clone());
        } else if !conflicts.is_empty() && !force && !dry_run {
            return Err(Error::Locked(conflicts.into_iter().collect()));
        }
        let limit = self.shared.config.deployments_max;
        let adds_one = conflicts.is_empty() && !proposal.apps.is_empty() && !dry_run;
        if adds_one && self.deployments.len() >= limit {
            return Err(Error::TooManyDeployments(limit));
        }
        let id = DeploymentId::new(&UpdateId::draw(&mut self.shared.rng).to_string());
        let mut plan = deployments::plan(id, &proposal, |app| self.must_replace_tasks(app));
        let rollout_state = self.initial_rollout_state(change, &plan);
        let is_paused = rollout_state.is_paused;
        let (apps, created) = self.resulting_apps(change, &plan);
        let is_unchanged = proposal.is_empty();
        if is_unchanged {
            // Return an existing version, because clients wait until their app has the version in
            // the response.
            let newest = apps.iter().map(|definition| definition.version).max();
            plan.version = newest.unwrap_or_else(|| self.catalog.version());
        }
        let deployment = Arc::new(plan);
        if !dry_run {
            for id in &conflicts {
                self.cancel(id, Some(&deployment), turn);
            }
            self.before_deployment(change, &deployment, turn);
            self.deploy(&deployment, proposal, turn);
            self.deployments
                .set_rollout_state(&deployment.id, rollout_state, turn.step);
            self.record_added_canaries(&deployment.id, turn);
            self.dismiss_failed_deployments(change, turn);
            self.attach_volumes_of_change(change, undone.as_deref(), turn);
        }
        Ok(Changed {
            deployment,
            apps,
            created,
            hints,
            is_paused,
            is_unchanged,
        })
    }

    /// Validates a change, and computes its differences from the catalog without applying them.
    /// This is the first stage of every change to apps or groups. The result is then committed and
    /// deployed, or only examined for a dry run or a permission check.
    pub(super) fn propose(&self, change: &Change, now: Now) -> Result<Proposal, Error> {
        let version = self.catalog.next_version(now.wall);
        // The actual sizes of an app's volumes, which a new definition must not go below.
        let granted = |id: &PathId, index| self.services.get(id)?.granted(index);
        let mut draft = Draft::new(&self.catalog, &self.shared.config, version, &granted);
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
                let running = self
                    .deployments
                    .get(id)
                    .ok_or_else(|| Error::NoDeployment(id.clone()))?;
                let apps = match change {
                    Change::AutoRevert(_) => self.auto_revert_targets(&running.plan, now),
                    _ => self.rollback_targets(&running.plan, now),
                };
                draft.undo(&apps, &running.groups_before, &running.enforced_before);
            }
            Change::Attach { volumes, replace } => {
                // Recreate the app of the volumes if it was removed.
                draft.revive(&*self.check_attach(volumes, replace)?);
            }
        }
        let mut proposal = draft.propose()?;
        self.roles.check(&proposal)?;
        self.check_routing(change, &proposal)?;
        self.check_published_ports(change, &proposal)?;
        if matches!(change, Change::KillAndScale(_)) {
            // Scale all apps in one step. The tasks are killed immediately, so an app that waited
            // for a later step would replace them.
            proposal.ranks.fill(0);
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

    /// Returns two parts of the reply to a change: the definitions that the requested apps will
    /// have afterwards ([`Changed::apps`]), and whether it creates an app or the group
    /// ([`Changed::created`]). Call this before the change is stored.
    fn resulting_apps(&self, change: &Change, plan: &Deployment) -> (Vec<Arc<Definition>>, bool) {
        match change {
            Change::Apps { apps, .. } => {
                let stored = |id: &PathId| match plan.apps.binary_search_by(|app| app.id.cmp(id)) {
                    Ok(index) => plan.apps[index].after.clone(),
                    // The change leaves this app as it is.
                    Err(_) => self.catalog.app(id).cloned(),
                };
                let created = plan.apps.iter().any(|app| app.before.is_none());
                (
                    apps.iter().filter_map(|(id, _)| stored(id)).collect(),
                    created,
                )
            }
            Change::Group { group, .. } => (Vec::new(), !self.catalog.has_group(&group.id)),
            _ => (Vec::new(), false),
        }
    }

    /// Applies the side effects of an accepted change that must happen before its deployment `plan`
    /// starts. They concern the volumes of removed apps, the tasks that a kill-and-scale request
    /// selects, the secrets of a rollback, and the events for changed groups.
    fn before_deployment(&mut self, change: &Change, plan: &Deployment, turn: &mut Turn<'_>) {
        // Detach the volumes of the apps that this change removes, and keep them for a while, so
        // that the removal can be undone. With `keep_volumes` at zero, they stay attached instead,
        // and are deleted once the app's tasks have stopped.
        let removed = plan.apps.iter().filter(|app| app.after.is_none());
        for before in removed.filter_map(|app| app.before.as_ref()) {
            self.keep_volumes_of_removed(before, plan.version, turn);
        }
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
                // Skip the deletion below: a rollback gives a removed app its volumes back.
                return;
            }
            Change::Apps { .. }
            | Change::DeleteApp(_)
            | Change::Restart(_)
            | Change::Attach { .. } => {}
        }
        // A removed app with the same id may still have stopping tasks, and attached volumes that
        // are due for deletion. Delete those now, so that the new app does not inherit them. Kept
        // volumes are not attached, and stay.
        for app in plan.apps.iter().filter(|app| app.before.is_none()) {
            self.delete_attached_volumes(&app.id, turn);
        }
    }

    /// Attaches the volumes that a rollback or an `Attach` change gives to apps. Call this after
    /// the apps were created; they launch nothing before the next offer. `undone` is the deployment
    /// that a rollback undoes.
    fn attach_volumes_of_change(
        &mut self,
        change: &Change,
        undone: Option<&Deployment>,
        turn: &mut Turn<'_>,
    ) {
        if let Some(undone) = undone {
            // These volumes were detached when the undone deployment removed their apps.
            for key in self.kept_since(undone.version) {
                self.attach(&key, turn);
            }
        }
        if let Change::Attach { volumes, replace } = change {
            self.swap_volumes(volumes, replace, turn);
        }
    }
}
