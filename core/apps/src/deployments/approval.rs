//! Carries pauses and pending promotions over from a deployment to its successor, so that a forced
//! change cannot roll out a version that was never approved.

use super::{Apps, Deployments, Order, RolloutState, Turn};
use crate::api::{ActionKind, AppDifference, Change, Deployment, DeploymentId};
use crate::definition::{Definition, PathId};
use crate::service::{Service, Unapproved};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use tepui_core::time::Now;

impl Deployments {
    /// Whether the next deployment of the app must replace its outdated tasks.
    pub(super) fn must_replace_tasks(&self, id: &PathId, apps: Apps<'_>) -> bool {
        let unapproved = apps.services.get(id).and_then(Service::unapproved);
        self.is_restarting(id) || unapproved.is_some()
    }

    /// Whether the app's deployment is replacing its tasks in a rolling update, or will do so in a
    /// later step. When a deployment is cancelled or superseded, only such an app has a pause or a
    /// pending promotion that must be carried over.
    fn is_upgrade_pending(&self, id: &PathId, apps: Apps<'_>) -> bool {
        let Some(service) = apps.services.get(id) else {
            return false;
        };
        let is_waiting = service.active() != apps.catalog.app(id);
        service.action() == Some(ActionKind::Restart) || (is_waiting && self.is_restarting(id))
    }

    /// Records for each app of the deployment `id` whether its rolling update is still paused or
    /// waits for a promotion. Call this before the deployment is cancelled or fails. The record
    /// outlives the deployment, so that ending it does not roll out a version that no user
    /// approved.
    pub(super) fn record_unapproved(&self, id: &DeploymentId, turn: &mut Turn<'_>) {
        let Some(running) = self.get(id) else {
            return;
        };
        for app in &running.plan.apps {
            let apps = turn.apps();
            if self.is_upgrade_pending(&app.id, apps) {
                let unapproved = apps.unapproved(app, &running.rollout_state, turn.now);
                turn.order(&app.id, Order::SetUnapproved(unapproved));
            }
        }
    }

    /// Records the pause of the deployment `id` in each app whose half-finished rolling update
    /// waits for another app. A waiting app has no rollout plan, so without this record it would
    /// replace lost tasks with the paused version.
    pub(super) fn record_paused_waits(&self, id: &DeploymentId, turn: &mut Turn<'_>) {
        let Some(running) = self.get(id) else {
            return;
        };
        for app in &running.plan.apps {
            let apps = turn.apps();
            if self.is_upgrade_pending(&app.id, apps)
                && let service = &apps.services[&app.id]
                && service.action().is_none()
                && let Some(unapproved) = apps.unapproved(app, &running.rollout_state, turn.now)
                && service.config() == Some(unapproved.config)
            {
                turn.order(&app.id, Order::SetUnapproved(Some(unapproved)));
            }
        }
    }

    /// Marks an app's rolling update as unapproved if the deployment `id`, which has just started,
    /// takes that update over without changing the tasks' configuration, and now requires an
    /// approval. This happens if a user adds canaries to a rolling update in progress.
    ///
    /// The canaries' configuration is then also the one from before the deployment. Without the
    /// mark it would count as approved once a canary is ready, and a new leader would skip the
    /// promotion.
    pub(super) fn record_added_canaries(&self, id: &DeploymentId, turn: &mut Turn<'_>) {
        let Some(running) = self.get(id) else {
            return;
        };
        for app in &running.plan.apps {
            let apps = turn.apps();
            if let (Some(before), Some(after)) = (&app.before, &app.after)
                && before.last_config_change_at == after.last_config_change_at
                && self.is_upgrade_pending(&app.id, apps)
                && apps.services[&app.id].unapproved().is_none()
                && let Some(unapproved) = apps.unapproved(app, &running.rollout_state, turn.now)
            {
                turn.order(&app.id, Order::SetUnapproved(Some(unapproved)));
            }
        }
    }

    /// Returns the rollout state with which the deployment of `changes` starts. It inherits the
    /// pauses and promotions of the rolling updates that it takes over, so call this before those
    /// are cancelled.
    pub(super) fn initial_rollout_state(
        &self,
        changes: &[Change],
        plan: &Deployment,
        apps: Apps<'_>,
    ) -> RolloutState {
        let mut rollout_state = RolloutState::default();
        if matches!(changes, [Change::Rollback(_) | Change::AutoRevert(_)]) {
            rollout_state.is_rollback = true;
            return rollout_state;
        }
        let mut paused = BTreeSet::new();
        for app in &plan.apps {
            let (Some(before), Some(after)) = (&app.before, &app.after) else {
                continue;
            };
            // Do not carry over the paused or promoted state if the change has a definition that
            // replaces tasks, because that is a new decision by the user. Also skip a suspended
            // app, which launches nothing.
            if after.app.instances == 0 || !after.app.same_tasks(&before.app) {
                continue;
            }
            let unapproved = apps.services.get(&app.id).and_then(Service::unapproved);
            if let Some(running) = self.locking(&app.id)
                && self.is_upgrade_pending(&app.id, apps)
            {
                let previous = &running.rollout_state;
                if previous.is_paused && !previous.bystanders.contains(&app.id) {
                    paused.insert(&app.id);
                }
                if previous.promoted.contains(&app.id) {
                    rollout_state.promoted.insert(app.id.clone());
                }
            } else if after.restarted_at != plan.version
                && unapproved.is_some_and(|unapproved| unapproved.is_paused)
            {
                // The pause outlives a cancelled deployment. A restart is exempt, because that is
                // how a user requests the rolling update again.
                paused.insert(&app.id);
            }
        }
        if !paused.is_empty() {
            rollout_state.is_paused = true;
            // Otherwise two apps would pass the pause to each other, and it would outlast all
            // versions that the user has paused.
            let all = plan.apps.iter().map(|app| &app.id);
            rollout_state.bystanders = all.filter(|id| !paused.contains(id)).cloned().collect();
        }
        rollout_state
    }

    /// See [`crate::Services::version_beside_canaries`].
    pub fn version_beside_canaries(
        &self,
        change: &Change,
        deployment: &Deployment,
        app: &AppDifference,
        now: Now,
        apps: Apps<'_>,
    ) -> Option<Arc<Definition>> {
        let after = app.after.as_ref()?;
        if after.app.rollout.canaries == 0 {
            return None;
        }
        let rollout_state =
            self.initial_rollout_state(core::slice::from_ref(change), deployment, apps);
        // A rolling update that waits for approval now stays unapproved when it is superseded, so
        // its fallback version still applies.
        let awaiting = apps
            .services
            .get(&app.id)
            .filter(|service| service.awaits_approval());
        let last_good = awaiting
            .and_then(Service::fallback)
            .cloned()
            .or_else(|| apps.fallback_version(app, &rollout_state, now))?;
        // `adopts` is true if the tasks of `last_good` can keep running under the new version.
        let has_canaries =
            !after.adopts(&last_good) && apps.needs_promotion(app, &last_good, &rollout_state);
        if has_canaries { Some(last_good) } else { None }
    }
}

impl Apps<'_> {
    /// Whether the rolling update of `app` must wait for a promotion after its canaries.
    /// `last_good` is the last version that is known to work.
    pub(super) fn needs_promotion(
        self,
        app: &AppDifference,
        last_good: &Definition,
        rollout_state: &RolloutState,
    ) -> bool {
        let (Some(before), Some(after)) = (&app.before, &app.after) else {
            return false;
        };
        if after.app.rollout.canaries == 0
            || rollout_state.is_rollback
            || rollout_state.promoted.contains(&app.id)
        {
            return false;
        }
        // Suspending an app (scaling it to 0) does not approve its rolling update. So check whether
        // this change continues an update that is still unapproved.
        let unapproved = self.services.get(&app.id).and_then(Service::unapproved);
        let continues =
            unapproved.is_some_and(|record| record.config == after.last_config_change_at);
        // Canaries only make sense if there is a running version to protect, and the new version
        // differs from it.
        (before.app.instances > 0 || continues) && !after.app.same_tasks(&last_good.app)
    }

    /// Returns the record that the rolling update of `app` is not approved yet, with the last good
    /// version, if the update is paused or awaits a promotion. Returns `None` if it needs no
    /// approval. The app keeps this record after its deployment has ended, so that it goes on
    /// launching the last good version instead of one that no user approved.
    fn unapproved(
        self,
        app: &AppDifference,
        rollout_state: &RolloutState,
        now: Now,
    ) -> Option<Unapproved> {
        let after = app.after.as_ref()?;
        let approved = self.fallback_version(app, rollout_state, now)?;
        // A rollback needs no approval, and neither does a version with the approved tasks.
        // `adopts` is true if the tasks of `approved` can keep running under the new version.
        if rollout_state.is_rollback || after.adopts(&approved) {
            return None;
        }
        if !rollout_state.is_paused && !self.needs_promotion(app, &approved, rollout_state) {
            return None;
        }
        Some(Unapproved {
            approved,
            config: after.last_config_change_at,
            is_paused: rollout_state.is_paused,
        })
    }
}
