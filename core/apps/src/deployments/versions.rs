//! Finds the versions of an app that are known to work, and to which a rollback returns.

use super::{Apps, Deployments, RolloutState};
use crate::api::{AppDifference, Change, Deployment, DeploymentId, Error};
use crate::catalog::{Draft, Renewal};
use crate::definition::{Definition, Version};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Deployments {
    /// Adds to `draft` what `change`, a rollback of the deployment `id`, restores. `of_release`
    /// has that for the deployment of a release, unless it has failed.
    pub fn undo(
        &self,
        change: &Change,
        id: &DeploymentId,
        of_release: Option<Vec<AppDifference>>,
        draft: &mut Draft<'_>,
        now: Now,
        apps: Apps<'_>,
    ) -> Result<(), Error> {
        let running = self
            .get(id)
            .ok_or_else(|| Error::NoDeployment(id.clone()))?;
        let (mut targets, is_of_release) = match (change, &self.failure, of_release) {
            (Change::AutoRevert(_), Some(one), _) => (one.targets.clone(), one.is_of_release),
            (.., Some(targets)) => (targets, true),
            (Change::AutoRevert(_), ..) => (apps.auto_revert_targets(&running.plan, now), false),
            _ => (apps.rollback_targets(&running.plan, now), false),
        };
        if !is_of_release {
            running.keep_unreached(&mut targets, apps);
        }
        let mut volumes = running.volumes_before.clone();
        volumes.retain(|(id, before)| {
            // A deployment does not lock volumes, and a later change of one is not undone.
            let current = apps.catalog.app(id);
            let is_unchanged = current.is_none_or(|one| one.version == running.plan.version);
            is_unchanged && (before.is_some() || !matches!(change, Change::AutoRevert(_)))
        });
        draft.undo(
            &targets,
            &volumes,
            &running.groups_before,
            &running.enforced_before,
        );
        // An app may have the good definition again, and still run the tasks of a replaced release.
        let restored = targets.iter().filter_map(|target| target.before.as_ref());
        for app in restored.map(|one| &one.app) {
            if is_of_release && !app.is_step() && self.is_restarting(&app.id) {
                draft.renew(&app.id, Renewal::default());
            }
        }
        Ok(())
    }
}

impl Apps<'_> {
    /// Returns the version to which an app can be rolled back: the newest one from before the
    /// change `app` that has had a ready task, and has neither failed nor been left unapproved.
    pub fn last_good_version(self, app: &AppDifference, now: Now) -> Option<Arc<Definition>> {
        self.last_good_version_except(app, None, now)
    }

    /// Returns the last version that is known to work. Missing tasks are launched from it while the
    /// rolling update `app` is paused or waits for a promotion.
    ///
    /// A *configuration* is a series of versions that launch the same tasks. It is identified by
    /// the first of them, `last_config_change_at`.
    pub(super) fn fallback_version(
        self,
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
        self,
        app: &AppDifference,
        skipped: Option<Version>,
        now: Now,
    ) -> Option<Arc<Definition>> {
        let before = app.before.as_ref()?;
        let service = self.services.get(&app.id)?;
        let mut unproven = service.unproven(now, self.config);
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
    fn rollback_targets(self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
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
    pub(super) fn auto_revert_targets(self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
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
}
