//! Pauses and promotes deployments, and ends or undoes those that fail.

use super::{Services, Turn};
use crate::api::{
    ActionKind, AppDifference, Change, Control, Deployment, DeploymentId, Error, Outcome, Setback,
};
use crate::definition::{Definition, PathId, Version};
use crate::deployments::Brakes;
use crate::service::{RolloutPlan, Service, Verdict};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Services {
    /// Tells an app what its deployment asks of it, unless it was told already.
    pub(super) fn guide(&mut self, id: &PathId, now: Now) {
        if self.services.get(id).is_some_and(Service::needs_guidance)
            && let Some(plan) = self.rollout_plan(id, now)
            && let Some(service) = self.services.get_mut(id)
        {
            service.guide(plan);
        }
    }

    fn rollout_plan(&self, id: &PathId, now: Now) -> Option<RolloutPlan> {
        let running = self.deployments.locking(id)?;
        let app = running.difference(id)?;
        let brakes = &running.brakes;
        let mut plan = RolloutPlan {
            is_paused: brakes.is_paused,
            is_return: brakes.is_return,
            instances_before: app.before.as_ref().map_or(0, |one| one.app.instances),
            ..RolloutPlan::default()
        };
        let Some(after) = &app.after else {
            return Some(plan);
        };
        if !brakes.is_return {
            plan.rules = after.app.rollout;
        }
        let is_upgrade = self.services.get(id)?.action() == Some(ActionKind::Restart);
        if is_upgrade && (brakes.is_paused || plan.rules.canaries > 0) {
            let served = self.served_before_upgrade(app, brakes, now);
            plan.fallback = served.filter(|one| !after.adopts(one));
        }
        let served = plan.fallback.as_ref();
        if !served.is_some_and(|served| self.needs_promotion(app, served, brakes)) {
            plan.rules.canaries = 0;
        }
        Some(plan)
    }

    /// The newest version before a change whose configuration has served.
    pub(super) fn last_served(&self, app: &AppDifference, now: Now) -> Option<Arc<Definition>> {
        self.last_served_except(app, None, now)
    }

    /// The version in which a held upgrade starts missing tasks.
    pub(super) fn served_before_upgrade(
        &self,
        app: &AppDifference,
        brakes: &Brakes,
        now: Now,
    ) -> Option<Arc<Definition>> {
        // If a forced change has taken the upgrade over, the version before that change has the
        // paused configuration too, and some of its tasks may have served.
        let paused = app.after.as_ref().filter(|_| brakes.is_paused);
        self.last_served_except(app, paused.map(|one| one.last_config_change_at), now)
    }

    fn last_served_except(
        &self,
        app: &AppDifference,
        skipped: Option<Version>,
        now: Now,
    ) -> Option<Arc<Definition>> {
        let before = app.before.as_ref()?;
        let service = self.services.get(&app.id)?;
        let mut unserved = service.unserved(now, &self.shared.config);
        unserved.extend(skipped);
        let has_served = |one: &Arc<Definition>| {
            let config = &one.last_config_change_at;
            !unserved.contains(config) && !service.distrusted().contains(config)
        };
        let versions = self.catalog.app_versions(&app.id)?.iter().rev();
        let older = versions
            .filter(|version| **version < before.version)
            .filter_map(|version| self.catalog.archive.get(&app.id, *version));
        let mut listed = core::iter::once(Arc::clone(before)).chain(older);
        // Many forced changes can push the approved version off the list.
        let approved = || service.unapproved().map(|one| Arc::clone(&one.approved));
        listed.find(has_served).or_else(approved)
    }

    /// What [`Change::Rollback`] undoes. It has no canaries, so it skips a version that has failed
    /// or was never promoted.
    pub(super) fn rollbacks(&self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
        let back = |app: &AppDifference| {
            let mut target = app.clone();
            if let Some(before) = &app.before
                && let Some(service) = self.services.get(&app.id)
                && service.distrusted().contains(&before.last_config_change_at)
                && let Some(served) = self.last_served(app, now)
            {
                target.before = Some(served);
            }
            target
        };
        plan.apps.iter().map(back).collect()
    }

    /// What [`Change::Return`] undoes. A new app stays, so that no volume is removed with it.
    pub(super) fn returns(&self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
        let back = |app: &AppDifference| {
            let before = match app.after {
                Some(_) => self.last_served(app, now),
                None => app.before.clone(),
            };
            Some(AppDifference {
                before: Some(before?),
                ..app.clone()
            })
        };
        plan.apps.iter().filter_map(back).collect()
    }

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
        let mut brakes = running.brakes.clone();
        let mut apps: Vec<PathId> = running.open().cloned().collect();
        match control {
            Control::Pause => brakes.is_paused = true,
            Control::Resume => brakes.is_paused = false,
            Control::Promote { force } => {
                for app in &apps {
                    self.guide(app, turn.now);
                }
                apps.retain(|app| self.services.get(app).is_some_and(|one| one.canaries() > 0));
                let is_unproven = |app: &&PathId| !self.services[*app].canaries_serve();
                if !force && let Some(app) = apps.iter().find(is_unproven) {
                    let message = format!(
                        "Not all canaries of {app} serve. Wait for them, or promote with force."
                    );
                    return Err(Error::invalid("/", message));
                }
                if apps.is_empty() {
                    return Err(Error::invalid("/", "No canaries wait for a promotion."));
                }
                brakes.promoted.extend(apps.iter().cloned());
            }
        }
        // A repeated request must not begin the deadlines again.
        if self.deployments.set_brakes(id, brakes, turn.step) {
            for app in &apps {
                self.touch(app, turn, |service, _| service.forget_guidance());
            }
        }
        Ok(())
    }

    /// Call this after an app was steered whose action is not finished.
    pub(super) fn judge(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        let verdict = self.with(app, turn, Service::judge).flatten();
        let Some((verdict, running)) = verdict.zip(self.deployments.locking(app)) else {
            return;
        };
        let plan = Arc::clone(&running.plan);
        let mut brakes = running.brakes.clone();
        match verdict {
            Verdict::Promote => {
                brakes.promoted.insert(app.clone());
                self.deployments.set_brakes(&plan.id, brakes, turn.step);
                self.touch(app, turn, |service, _| service.forget_guidance());
            }
            Verdict::Fail(cause) => self.fail(app, &plan, &cause, turn),
        }
    }

    fn fail(&mut self, app: &PathId, plan: &Deployment, cause: &str, turn: &mut Turn<'_>) {
        let why = self.why_failed(app, cause, turn.now);
        let service = &self.services[app];
        let is_upgrade = service.action() == Some(ActionKind::Restart);
        // This outlasts the restart if that has failed, so it can concern a later deployment.
        let has_unproven_secrets = service.is_secret_restart();
        let mut reverts = self.reverts(app);
        // A version that only failed to get more instances is still good.
        if is_upgrade && let Some(config) = service.config() {
            self.with(app, turn, |service, cx| service.distrust(config, cx));
        }
        let targets = self.returns(plan, turn.now);
        reverts &= !targets.is_empty();
        if is_upgrade && has_unproven_secrets {
            self.with(app, turn, |service, cx| service.blame_secrets(reverts, cx));
        }
        self.failure = Some(why.clone());
        let mut successor = None;
        if reverts
            && let Ok(changed) = self.change(&Change::Return(plan.id.clone()), true, false, turn)
        {
            successor = Some(changed.deployment);
        }
        // The rollback has ended the deployment, unless it was refused.
        self.cancel(&plan.id, None, turn);
        self.failure = None;
        for id in plan.apps.iter().map(|app| &app.id) {
            let mut outcome = Outcome::Failed;
            // If the cause is still in place, the app has not recovered.
            let keeps_cause = has_unproven_secrets && id == app && !self.has_reverted_secrets(id);
            if successor.is_some()
                && !keeps_cause
                && let Ok(index) = targets.binary_search_by(|target| target.id.cmp(id))
                && let Some(target) = &targets[index].before
            {
                outcome = Outcome::Reverted(target.version);
            }
            let setback = setback(plan, successor.as_deref(), outcome, why.clone(), turn.now);
            self.with(id, turn, |service, cx| service.set_setback(setback, cx));
        }
    }

    /// Whether the deployment is rolled back if it fails in this app.
    fn reverts(&self, id: &PathId) -> bool {
        let service = &self.services[id];
        let running = self.deployments.locking(id);
        let before = running.and_then(|one| one.difference(id)?.before.as_ref());
        // A rollback would only suspend an app that is slow to start again.
        let is_resumed = service.action() == Some(ActionKind::Scale)
            && before.is_some_and(|before| before.app.instances == 0);
        !is_resumed && service.active().is_some_and(|a| a.app.rollout.auto_revert)
    }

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

    /// Ends the warning about a failed deployment for each app that `change` defines as it is.
    pub(super) fn dismiss_setbacks(&mut self, change: &Change, turn: &mut Turn<'_>) {
        let mut ids = Vec::new();
        let mut groups = Vec::new();
        match change {
            Change::Apps { apps, .. } => ids.extend(apps.iter().map(|(id, _)| id)),
            Change::Group { group, .. } => groups.push(group),
            _ => {}
        }
        while let Some(group) = groups.pop() {
            let members = group.apps.iter().chain(&group.pods).flatten();
            ids.extend(members.map(|app| &app.id));
            groups.extend(group.groups.iter().flatten());
        }
        for id in ids {
            if let Some(latest) = self.catalog.app(id)
                && let Some(setback) = self.services.get(id).and_then(Service::setback)
                && setback.is_current(latest.version)
            {
                self.with(id, turn, Service::dismiss_setback);
            }
        }
    }
}

pub(super) fn setback(
    plan: &Deployment,
    successor: Option<&Deployment>,
    outcome: Outcome,
    why: String,
    now: Now,
) -> Setback {
    let settled = match successor {
        Some(rollback) if outcome != Outcome::Superseded => rollback.version.max(plan.version),
        _ => plan.version,
    };
    Setback {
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
