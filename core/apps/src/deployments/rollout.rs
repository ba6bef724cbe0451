//! Pauses and promotes deployments, and tells each app which rules its rolling update follows.

use super::{Apps, Deployments, Order, Turn};
use crate::api::{ActionKind, Control, DeploymentId, Error};
use crate::definition::PathId;
use crate::service::{RolloutPlan, Service};
use alloc::format;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Deployments {
    /// Gives an app the rollout plan of its current deployment, unless it already has one. The plan
    /// contains the deadline, the canaries and the pause that limit how the app's tasks are
    /// replaced. It is not stored, so call this before the app converges.
    pub(super) fn load_rollout_plan(&self, id: &PathId, turn: &mut Turn<'_>) {
        let service = turn.apps().services.get(id);
        if service.is_some_and(Service::needs_rollout_plan)
            && let Some(plan) = self.rollout_plan(id, turn.now, turn.apps())
        {
            turn.order(id, Order::SetRolloutPlan(plan));
        }
    }

    /// Computes the rules that an app follows in the deployment that locks it: its deadline, its
    /// canaries, and the fallback version from which lost tasks are relaunched while the rolling
    /// update is paused or not promoted yet. Returns `None` if no deployment locks the app.
    fn rollout_plan(&self, id: &PathId, now: Now, apps: Apps<'_>) -> Option<RolloutPlan> {
        let running = self.locking(id)?;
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
        let is_rolling_update = apps.services.get(id)?.action() == Some(ActionKind::Restart);
        if is_rolling_update && (rollout_state.is_paused || plan.rules.canaries > 0) {
            let last_good = apps.fallback_version(app, rollout_state, now);
            // No fallback is needed if the tasks of the last good version can keep running under
            // the new one.
            plan.fallback = last_good.filter(|version| !after.adopts(version));
        }
        let needs_promotion = match &plan.fallback {
            Some(fallback) => apps.needs_promotion(app, fallback, rollout_state),
            None => false,
        };
        if !needs_promotion {
            // The canaries were already promoted, or there is no different version to protect.
            plan.rules.canaries = 0;
        }
        Some(plan)
    }

    /// The apps that a promotion of the deployment `id` applies to: those of the current step that
    /// have canaries. Fails if there are none, or if a canary is not ready and `force` is not set.
    pub fn promotable(
        &self,
        id: &DeploymentId,
        force: bool,
        now: Now,
        apps: Apps<'_>,
    ) -> Result<Vec<PathId>, Error> {
        let mut promotable = Vec::new();
        for app in self.find(id)?.open() {
            let Some(service) = apps.services.get(app) else {
                continue;
            };
            // An app gets its rollout plan only when it converges, which a new leader or a large
            // step may have postponed.
            let canaries = if service.needs_rollout_plan() {
                let plan = self.rollout_plan(app, now, apps);
                plan.map_or(0, |plan| service.canaries_in(&plan))
            } else {
                service.canaries()
            };
            if canaries == 0 {
                continue;
            }
            if !force && service.new_ready_count() < canaries {
                let message = format!(
                    "Not all canaries of {app} are ready. Wait for them, or promote with force."
                );
                return Err(Error::invalid("/", message));
            }
            promotable.push(app.clone());
        }
        if promotable.is_empty() {
            return Err(Error::invalid("/", "No canaries wait for a promotion."));
        }
        Ok(promotable)
    }

    /// Pauses, resumes or promotes a deployment at a user's request.
    pub(super) fn control(
        &mut self,
        id: &DeploymentId,
        control: Control,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        let running = self.find(id)?;
        let mut rollout_state = running.rollout_state.clone();
        let mut apps: Vec<PathId> = running.open().cloned().collect();
        match control {
            Control::Pause | Control::Resume => {
                rollout_state.is_paused = control == Control::Pause;
                // The user has decided about all versions in this deployment.
                rollout_state.bystanders.clear();
            }
            Control::Promote { force } => {
                apps = self.promotable(id, force, turn.now, turn.apps())?;
                rollout_state.promoted.extend(apps.iter().cloned());
            }
        }
        // Reset the plans only after a change: a repeated request must not restart the deadlines.
        if self.set_rollout_state(id, rollout_state, turn.step) {
            for app in &apps {
                turn.order(app, Order::ResetRolloutPlan);
            }
            if control == Control::Pause {
                self.record_paused_waits(id, turn);
            }
        }
        Ok(())
    }

    /// Promotes the canaries of one app automatically.
    pub(super) fn promote(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        let Some(running) = self.locking(app) else {
            return;
        };
        let id = running.plan.id.clone();
        let mut rollout_state = running.rollout_state.clone();
        rollout_state.promoted.insert(app.clone());
        self.set_rollout_state(&id, rollout_state, turn.step);
        turn.order(app, Order::ResetRolloutPlan);
    }
}
