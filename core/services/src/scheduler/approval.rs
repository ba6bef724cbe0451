//! Carries pauses and pending promotions from a deployment to whatever follows it, so that no
//! forced change spreads a version that was not approved.

use super::{Services, Turn};
use crate::api::{ActionKind, AppDifference, Change, Deployment, DeploymentId};
use crate::definition::{Definition, PathId};
use crate::deployments::Brakes;
use crate::service::{Service, Unapproved};
use alloc::sync::Arc;
use tepui_core::time::Now;

impl Services {
    /// Whether the next deployment of the app must replace its outdated tasks.
    pub(super) fn owes_upgrade(&self, id: &PathId) -> bool {
        let unapproved = self.services.get(id).and_then(Service::unapproved);
        self.deployments.is_restarting(id) || unapproved.is_some()
    }

    /// Whether the app's deployment is replacing its tasks, or will in a later step.
    fn is_upgrade_pending(&self, id: &PathId) -> bool {
        let Some(service) = self.services.get(id) else {
            return false;
        };
        let is_waiting = service.active() != self.catalog.app(id);
        service.action() == Some(ActionKind::Restart)
            || (is_waiting && self.deployments.is_restarting(id))
    }

    /// Whether the upgrade from the version `served` stops after its canaries.
    pub(super) fn needs_promotion(
        &self,
        app: &AppDifference,
        served: &Definition,
        brakes: &Brakes,
    ) -> bool {
        let (Some(before), Some(after)) = (&app.before, &app.after) else {
            return false;
        };
        if after.app.rollout.canaries == 0 || brakes.is_return || brakes.promoted.contains(&app.id)
        {
            return false;
        }
        // Suspending an app does not approve its upgrade.
        let unapproved = self.services.get(&app.id).and_then(Service::unapproved);
        let continues = unapproved.is_some_and(|one| one.config == after.last_config_change_at);
        // Canaries protect a version that works from one that differs.
        (before.app.instances > 0 || continues) && !after.app.same_tasks(&served.app)
    }

    /// Call this before a deployment is ended without success.
    pub(super) fn record_unapproved(&mut self, id: &DeploymentId, turn: &mut Turn<'_>) {
        let Some(running) = self.deployments.get(id) else {
            return;
        };
        let plan = Arc::clone(&running.plan);
        let brakes = running.brakes.clone();
        for app in &plan.apps {
            if self.is_upgrade_pending(&app.id) {
                let unapproved = self.unapproved(app, &brakes, turn.now);
                self.with(&app.id, turn, |one, cx| one.set_unapproved(unapproved, cx));
            }
        }
    }

    /// Call this when a deployment has begun. If it adds canaries to an upgrade that was under way,
    /// their version is also the one before the deployment. It must not count as approved once they
    /// serve, or a new leader would skip the promotion.
    pub(super) fn record_added_canaries(&mut self, id: &DeploymentId, turn: &mut Turn<'_>) {
        let Some(running) = self.deployments.get(id) else {
            return;
        };
        let plan = Arc::clone(&running.plan);
        let brakes = running.brakes.clone();
        for app in &plan.apps {
            if let (Some(before), Some(after)) = (&app.before, &app.after)
                && before.last_config_change_at == after.last_config_change_at
                && self.is_upgrade_pending(&app.id)
                && self.services[&app.id].unapproved().is_none()
                && let Some(unapproved) = self.unapproved(app, &brakes, turn.now)
            {
                self.with(&app.id, turn, |one, cx| {
                    one.set_unapproved(Some(unapproved), cx);
                });
            }
        }
    }

    fn unapproved(&self, app: &AppDifference, brakes: &Brakes, now: Now) -> Option<Unapproved> {
        let after = app.after.as_ref()?;
        let approved = self.served_before_upgrade(app, brakes, now)?;
        if brakes.is_return || after.adopts(&approved) {
            return None;
        }
        if !brakes.is_paused && !self.needs_promotion(app, &approved, brakes) {
            return None;
        }
        Some(Unapproved {
            approved,
            config: after.last_config_change_at,
            is_paused: brakes.is_paused,
        })
    }

    /// How the deployment of a change begins. Call this before the change cancels others.
    pub(super) fn initial_brakes(&self, change: &Change, plan: &Deployment) -> Brakes {
        let mut brakes = Brakes::default();
        if matches!(change, Change::Rollback(_) | Change::Return(_)) {
            brakes.is_return = true;
            return brakes;
        }
        for app in &plan.apps {
            let (Some(before), Some(after)) = (&app.before, &app.after) else {
                continue;
            };
            // Another version is a new decision, and a suspended app spreads nothing.
            if after.app.instances == 0 || !after.app.same_tasks(&before.app) {
                continue;
            }
            let unapproved = self.services.get(&app.id).and_then(Service::unapproved);
            if let Some(running) = self.deployments.locking(&app.id)
                && self.is_upgrade_pending(&app.id)
            {
                brakes.is_paused |= running.brakes.is_paused;
                if running.brakes.promoted.contains(&app.id) {
                    brakes.promoted.insert(app.id.clone());
                }
            } else if !matches!(change, Change::Restart(_)) {
                // After a cancelled deployment, a restart is the way to ask for the upgrade.
                brakes.is_paused |= unapproved.is_some_and(|one| one.is_paused);
            }
        }
        brakes
    }
}
