//! Pauses and promotes deployments, and cancels or rolls back those that fail.

use super::{Services, Turn};
use crate::api::{
    ActionKind, AppDifference, Change, Control, Deployment, DeploymentId, Error, FailedDeployment,
    Outcome,
};
use crate::definition::{Definition, PathId, Version};
use crate::deployments::RolloutState;
use crate::service::{RolloutPlan, Service, Verdict};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Services {
    /// Gives an app the rollout plan of its current deployment, unless it already has one. The plan
    /// contains the deadline, the canaries and the pause that limit how the app's tasks are
    /// replaced. It is not stored, so call this before the app converges.
    pub(super) fn load_rollout_plan(&mut self, id: &PathId, now: Now) {
        if self
            .services
            .get(id)
            .is_some_and(Service::needs_rollout_plan)
            && let Some(plan) = self.rollout_plan(id, now)
            && let Some(service) = self.services.get_mut(id)
        {
            service.set_rollout_plan(plan);
        }
    }

    /// Computes the rules that an app follows in the deployment that locks it: its deadline, its
    /// canaries, and the fallback version from which lost tasks are relaunched while the rolling
    /// update is paused or not promoted yet. Returns `None` if no deployment locks the app.
    fn rollout_plan(&self, id: &PathId, now: Now) -> Option<RolloutPlan> {
        let running = self.deployments.locking(id)?;
        let app = running.difference(id)?;
        let rollout_state = &running.rollout_state;
        let mut plan = RolloutPlan {
            is_paused: rollout_state.is_paused,
            is_rollback: rollout_state.is_rollback,
            instances_before: app
                .before
                .as_ref()
                .map_or(0, |definition| definition.app.instances),
            ..RolloutPlan::default()
        };
        let Some(after) = &app.after else {
            // The app is being removed, so there is nothing to roll out.
            return Some(plan);
        };
        // A rollback keeps the default rules: no deadline and no canaries.
        if !rollout_state.is_rollback {
            plan.rules = after.app.rollout;
        }
        let is_rolling_update = self.services.get(id)?.action() == Some(ActionKind::Restart);
        if is_rolling_update && (rollout_state.is_paused || plan.rules.canaries > 0) {
            let last_good = self.fallback_version(app, rollout_state, now);
            // No fallback is needed if the tasks of the last good version can keep running under
            // the new one.
            plan.fallback = last_good.filter(|version| !after.adopts(version));
        }
        let needs_promotion = match &plan.fallback {
            Some(fallback) => self.needs_promotion(app, fallback, rollout_state),
            None => false,
        };
        if !needs_promotion {
            // The canaries were already promoted, or there is no different version to protect.
            plan.rules.canaries = 0;
        }
        Some(plan)
    }

    /// Returns the version to which an app can be rolled back: the newest one from before the
    /// change `app` that has had a ready task, and has neither failed nor been left unapproved.
    pub(super) fn last_good_version(
        &self,
        app: &AppDifference,
        now: Now,
    ) -> Option<Arc<Definition>> {
        self.last_good_version_except(app, None, now)
    }

    /// Returns the last version that is known to work. Missing tasks are launched from it while the
    /// rolling update `app` is paused or waits for a promotion.
    ///
    /// A *configuration* is a series of versions that launch the same tasks. It is identified by
    /// the first of them, `last_config_change_at`.
    pub(super) fn fallback_version(
        &self,
        app: &AppDifference,
        rollout_state: &RolloutState,
        now: Now,
    ) -> Option<Arc<Definition>> {
        // If the rolling update is paused, never roll back to its configuration. An earlier version
        // can have the same configuration, if a forced change took the rolling update over. That
        // version could look good, because some of its tasks may have been ready.
        let skipped = match &app.after {
            Some(after) if rollout_state.is_paused => Some(after.last_config_change_at),
            _ => None,
        };
        self.last_good_version_except(app, skipped, now)
    }

    /// Returns the newest version from before the change `app` that is known to work: it has had a
    /// ready task, and has neither failed nor been left unapproved ("distrusted"). Versions with
    /// the configuration `skipped` are ignored too. A rollback restores the result, and a paused
    /// rolling update relaunches lost tasks from it.
    fn last_good_version_except(
        &self,
        app: &AppDifference,
        skipped: Option<Version>,
        now: Now,
    ) -> Option<Arc<Definition>> {
        let before = app.before.as_ref()?;
        let service = self.services.get(&app.id)?;
        let mut unproven = service.unproven(now, &self.shared.config);
        unproven.extend(skipped);
        let was_ready = |definition: &Arc<Definition>| {
            let config = &definition.last_config_change_at;
            !unproven.contains(config) && !service.distrusted().contains(config)
        };
        let versions = self.catalog.app_versions(&app.id)?.iter().rev();
        let older = versions
            .filter(|version| **version < before.version)
            .filter_map(|version| self.catalog.archive.get(&app.id, *version));
        let mut listed = core::iter::once(Arc::clone(before)).chain(older);
        // Fall back to the last approved version, which is stored separately because many forced
        // changes can push it out of the app's history.
        let approved = || {
            service
                .unapproved()
                .map(|unapproved| Arc::clone(&unapproved.approved))
        };
        listed.find(was_ready).or_else(approved)
    }

    /// Returns the changes that [`Change::Rollback`] undoes, with each `before` set to the version
    /// to restore. A rollback has no canaries, so it skips a version that failed or was never
    /// promoted.
    ///
    /// Such a version is called *distrusted*.
    pub(super) fn rollback_targets(&self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
        let back = |app: &AppDifference| {
            let mut target = app.clone();
            if let Some(before) = &app.before
                && let Some(service) = self.services.get(&app.id)
                && service.distrusted().contains(&before.last_config_change_at)
                && let Some(last_good) = self.last_good_version(app, now)
            {
                target.before = Some(last_good);
            }
            target
        };
        plan.apps.iter().map(back).collect()
    }

    /// Returns the changes that [`Change::AutoRevert`] undoes, with each `before` set to the
    /// version to restore. Apps without a good version are left out. So a new app stays, and its
    /// volumes are safe.
    pub(super) fn auto_revert_targets(&self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
        let back = |app: &AppDifference| {
            let before = match app.after {
                Some(_) => self.last_good_version(app, now),
                // The deployment removes this app, so restore it as it was.
                None => app.before.clone(),
            };
            Some(AppDifference {
                before: Some(before?),
                ..app.clone()
            })
        };
        plan.apps.iter().filter_map(back).collect()
    }

    /// Pauses, resumes or promotes a deployment at a user's request. A promotion applies to the
    /// apps of the current step that have canaries. It fails if there are none, or if a canary is
    /// not ready and `force` is not set.
    pub(super) fn control(
        &mut self,
        id: &DeploymentId,
        control: Control,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        let running = self
            .deployments
            .get(id)
            .ok_or_else(|| Error::NoDeployment(id.clone()))?;
        let mut rollout_state = running.rollout_state.clone();
        let mut apps: Vec<PathId> = running.open().cloned().collect();
        match control {
            Control::Pause => rollout_state.is_paused = true,
            Control::Resume => rollout_state.is_paused = false,
            Control::Promote { force } => {
                for app in &apps {
                    self.load_rollout_plan(app, turn.now);
                }
                apps.retain(|app| {
                    self.services
                        .get(app)
                        .is_some_and(|service| service.canaries() > 0)
                });
                let is_unproven = |app: &&PathId| !self.services[*app].canaries_are_ready();
                if !force && let Some(app) = apps.iter().find(is_unproven) {
                    let message = format!(
                        "Not all canaries of {app} are ready. Wait for them, or promote with force."
                    );
                    return Err(Error::invalid("/", message));
                }
                if apps.is_empty() {
                    return Err(Error::invalid("/", "No canaries wait for a promotion."));
                }
                rollout_state.promoted.extend(apps.iter().cloned());
            }
        }
        // Reset the plans only after a change: a repeated request must not restart the deadlines.
        if self
            .deployments
            .set_rollout_state(id, rollout_state, turn.step)
        {
            for app in &apps {
                self.touch_service(app, turn, |service, _| service.reset_rollout_plan());
            }
        }
        Ok(())
    }

    /// Promotes or fails an app's deployment if that is due. Call this after [`Service::converge`]
    /// if the app's action is not finished. This implements automatic promotion, and the failure of
    /// a deployment that misses its deadline or whose tasks keep crashing.
    pub(super) fn evaluate_rollout(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        let Some(verdict) = self
            .with_service(app, turn, Service::evaluate_rollout)
            .flatten()
        else {
            return;
        };
        let Some(running) = self.deployments.locking(app) else {
            return;
        };
        let plan = Arc::clone(&running.plan);
        let mut rollout_state = running.rollout_state.clone();
        match verdict {
            Verdict::Promote => {
                rollout_state.promoted.insert(app.clone());
                self.deployments
                    .set_rollout_state(&plan.id, rollout_state, turn.step);
                self.touch_service(app, turn, |service, _| service.reset_rollout_plan());
            }
            Verdict::Fail(cause) => self.fail(app, &plan, &cause, turn),
        }
    }

    /// Fails the deployment `plan` because `app` missed its deadline or kept crashing, as `cause`
    /// says. Rolls the deployment back if that app has `autoRevert`, and only cancels it otherwise.
    /// Records the outcome in all of its apps, for users.
    fn fail(&mut self, app: &PathId, plan: &Deployment, cause: &str, turn: &mut Turn<'_>) {
        let why = self.why_failed(app, cause, turn.now);
        let service = &self.services[app];
        let is_rolling_update = service.action() == Some(ActionKind::Restart);
        // Whether the active configuration comes from a restart for changed secrets. This stays
        // true after the restart has failed, so it can also apply to a later deployment.
        let has_unproven_secrets = service.is_secret_restart();
        let mut reverts = self.should_auto_revert(app);
        // Distrust the configuration only after a failed rolling update. One that merely failed to
        // scale up is still good.
        if is_rolling_update && let Some(config) = service.config() {
            self.with_service(app, turn, |service, cx| service.distrust(config, cx));
        }
        let targets = self.auto_revert_targets(plan, turn.now);
        if targets.is_empty() {
            // No app has a good version to roll back to.
            reverts = false;
        }
        if is_rolling_update && has_unproven_secrets {
            self.with_service(app, turn, |service, cx| {
                service.mark_secrets_failed(reverts, cx);
            });
        }
        let mut with_failed_secrets = self.mark_secrets_of_others(app, plan, reverts, turn);
        if has_unproven_secrets {
            with_failed_secrets.insert(app.clone());
        }
        // Store why the deployment failed, so that `cancel` reports this failure instead of a plain
        // cancellation.
        self.failure = Some(why.clone());
        let mut successor = None;
        if reverts
            && let Ok(changed) =
                self.change(&Change::AutoRevert(plan.id.clone()), true, false, turn)
        {
            successor = Some(changed.deployment);
        }
        // Cancel the failed deployment. This has no effect if the rollback above has already
        // cancelled it.
        self.cancel(&plan.id, None, turn);
        self.failure = None;
        for id in plan.apps.iter().map(|app| &app.id) {
            let mut outcome = Outcome::Failed;
            // Do not report the app as rolled back if it still receives the secret value that made
            // it fail.
            let keeps_cause = with_failed_secrets.contains(id) && !self.has_reverted_secrets(id);
            if successor.is_some()
                && !keeps_cause
                && let Ok(index) = targets.binary_search_by(|target| target.id.cmp(id))
                && let Some(target) = &targets[index].before
            {
                outcome = Outcome::Reverted(target.version);
            }
            let failed_deployment =
                failed_deployment(plan, successor.as_deref(), outcome, why.clone(), turn.now);
            self.with_service(id, turn, |service, cx| {
                service.set_failed_deployment(failed_deployment, cx);
            });
        }
    }

    /// Whether the deployment is rolled back automatically if it fails in this app.
    fn should_auto_revert(&self, id: &PathId) -> bool {
        let service = &self.services[id];
        let running = self.deployments.locking(id);
        let before = running.and_then(|running| running.difference(id)?.before.as_ref());
        // If the deployment scales the app up from zero, a rollback would only suspend it again.
        let is_resumed = service.action() == Some(ActionKind::Scale)
            && before.is_some_and(|before| before.app.instances == 0);
        !is_resumed && service.active().is_some_and(|a| a.app.rollout.auto_revert)
    }

    /// Builds the message for a failed deployment from its cause, the state of the app's tasks, and
    /// any changed secrets.
    fn why_failed(&self, id: &PathId, cause: &str, now: Now) -> String {
        let service = &self.services[id];
        let mut sentences = alloc::vec![format!("The deployment failed in {id}: {cause}.")];
        sentences.extend(service.why_ended(now).or_else(|| self.why_pending(now, id)));
        for name in service.changed_secrets() {
            sentences.push(if service.is_secret_restart() {
                format!("It began because the secret {name} changed.")
            } else {
                format!("The secret {name} has changed too, and a rollback does not undo that.")
            });
        }
        sentences.join(" ")
    }

    /// Dismisses the warning about a failed deployment for each app whose current definition
    /// `change` submits again. Submitting the definition again shows that the user accepts the
    /// app's present state.
    pub(super) fn dismiss_failed_deployments(&mut self, change: &Change, turn: &mut Turn<'_>) {
        let mut ids = Vec::new();
        let mut groups = Vec::new();
        match change {
            Change::Apps { apps, .. } => ids.extend(apps.iter().map(|(id, _)| id)),
            Change::Group { group, .. } => groups.push(group),
            _ => {}
        }
        // Collect the apps and pods of the group and of all its subgroups.
        while let Some(group) = groups.pop() {
            let members = group.apps.iter().chain(&group.pods).flatten();
            ids.extend(members.map(|app| &app.id));
            groups.extend(group.groups.iter().flatten());
        }
        for id in ids {
            if let Some(latest) = self.catalog.app(id)
                && let Some(failed_deployment) =
                    self.services.get(id).and_then(Service::failed_deployment)
                && failed_deployment.is_current(latest.version)
            {
                self.with_service(id, turn, Service::dismiss_failed_deployment);
            }
        }
    }
}

/// Builds the record of a deployment that did not succeed. `successor` is the deployment that
/// replaced it or rolled it back. Each app of the deployment stores this record, so that users can
/// see later why it ended.
pub(super) fn failed_deployment(
    plan: &Deployment,
    successor: Option<&Deployment>,
    outcome: Outcome,
    why: String,
    now: Now,
) -> FailedDeployment {
    // The record of this failed deployment stays current until the app gets a version later than
    // `settled`.
    let settled = match successor {
        Some(rollback) if outcome != Outcome::Superseded => rollback.version.max(plan.version),
        _ => plan.version,
    };
    FailedDeployment {
        deployment: plan.id.clone(),
        version: plan.version,
        outcome,
        why,
        at: now.wall,
        successor: successor.map(|next| next.id.clone()),
        settled,
        is_dismissed: false,
    }
}
