//! Pauses and promotes deployments, and ends or undoes those that fail.

use super::{Services, Turn};
use crate::api::{
    AppDifference, Change, Control, Deployment, DeploymentId, Error, Outcome, Setback,
};
use crate::definition::{Definition, PathId, Rollout};
use crate::service::{Rolling, Service, Verdict};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Services {
    /// Tells an app what its deployment asks of it, unless it was told already.
    pub(super) fn guide(&mut self, id: &PathId, now: Now) {
        let service = self.services.get(id).filter(|one| one.needs_guidance());
        let Some((running, service)) = self.deployments.locking(id).zip(service) else {
            return;
        };
        let (brakes, active) = (&running.brakes, service.active());
        let active = active.filter(|_| !brakes.is_return);
        let mut rules = active.map_or_else(Rollout::default, |one| one.app.rollout);
        if brakes.promoted.contains(id) {
            rules.canaries = 0;
        }
        let can_hold = brakes.is_paused || rules.canaries > 0;
        let difference = running.difference(id).filter(|_| can_hold);
        let served = difference.and_then(|app| self.last_served(app, now));
        let before = difference.and_then(|app| app.before.as_ref());
        let instances = before.map_or(0, |before| before.app.instances);
        let rolling = Rolling::new(rules, brakes.is_paused, brakes.is_return);
        if let Some(service) = self.services.get_mut(id) {
            service.guide(rolling, served, instances);
        }
    }

    /// The newest version before a change whose configuration has served.
    fn last_served(&self, app: &AppDifference, now: Now) -> Option<Arc<Definition>> {
        let (before, service) = (app.before.as_ref()?, self.services.get(&app.id)?);
        let unserved = service.unserved(now, &self.shared.config);
        let has_served = |one: &Arc<Definition>| {
            let config = &one.last_config_change_at;
            !unserved.contains(config) && !service.distrusted().contains(config)
        };
        let versions = self.catalog.app_versions(&app.id)?.iter().rev();
        let older = versions.filter(|version| **version < before.version);
        let older = older.filter_map(|version| self.catalog.archive.get(&app.id, *version));
        core::iter::once(Arc::clone(before))
            .chain(older)
            .find(has_served)
    }

    /// What [`Change::Rollback`] undoes. It has no canaries, so it skips a version that has failed
    /// or was never promoted.
    pub(super) fn rollbacks(&self, plan: &Deployment, now: Now) -> Vec<AppDifference> {
        let back = |app: &AppDifference| {
            let both = app.before.as_ref().zip(self.services.get(&app.id));
            let skipped = both.filter(|(before, service)| {
                service.distrusted().contains(&before.last_config_change_at)
            });
            let served = skipped.and_then(|_| self.last_served(app, now));
            AppDifference {
                before: served.or_else(|| app.before.clone()),
                ..app.clone()
            }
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
        let running = self.deployments.get(id);
        let running = running.ok_or_else(|| Error::NoDeployment(id.clone()))?;
        let mut brakes = running.brakes.clone();
        let mut apps: Vec<PathId> = running.open().cloned().collect();
        match control {
            Control::Pause | Control::Resume => brakes.is_paused = control == Control::Pause,
            Control::Promote { force } => {
                apps.iter().for_each(|app| self.guide(app, turn.now));
                apps.retain(|app| self.services.get(app).is_some_and(|one| one.canaries() > 0));
                let is_unproven = |app: &&PathId| !self.services[*app].canaries_serve();
                if let Some(app) = apps.iter().find(is_unproven).filter(|_| !force) {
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
        let (plan, mut brakes) = (Arc::clone(&running.plan), running.brakes.clone());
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
        let mut why = format!("The deployment failed in {app}: {cause}.");
        let service = &self.services[app];
        let ended = service.why_ended(turn.now);
        if let Some(details) = ended.or_else(|| self.why_pending(turn.now, app)) {
            why = format!("{why} {details}");
        }
        let before = plan.apps.iter().find(|one| one.id == *app);
        let before = before.and_then(|one| one.before.as_ref());
        // A return would only suspend an app that is slow to start again.
        let is_resumed = service.action() == Some(crate::ActionKind::Scale)
            && before.is_some_and(|before| before.app.instances == 0);
        let reverts = service.active().is_some_and(|a| a.app.rollout.auto_revert) && !is_resumed;
        // A version that only failed to get more instances is still good.
        if service.action() == Some(crate::ActionKind::Restart) {
            self.with(app, turn, |service, cx| service.set_trust(false, cx));
        }
        let targets = self.returns(plan, turn.now);
        self.failure = Some(why.clone());
        let change = Change::Return(plan.id.clone());
        let successor = match reverts && !targets.is_empty() {
            true => self.change(&change, true, false, turn).ok(),
            false => None,
        };
        // The return has ended the deployment, unless it was refused.
        self.cancel(&plan.id, None, turn);
        self.failure = None;
        let successor = successor.as_ref().map(|changed| &*changed.deployment);
        for id in plan.apps.iter().map(|app| &app.id) {
            let found = targets.binary_search_by(|target| target.id.cmp(id)).ok();
            let target = found.and_then(|index| targets[index].before.as_ref());
            let outcome = match target.filter(|_| successor.is_some()) {
                Some(target) => Outcome::Reverted(target.version),
                None => Outcome::Failed,
            };
            let setback = setback(plan, successor, outcome, why.clone(), turn.now);
            self.with(id, turn, |service, cx| service.set_setback(setback, cx));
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
    let own = successor.filter(|_| outcome != Outcome::Superseded);
    Setback {
        deployment: plan.id.clone(),
        version: plan.version,
        outcome,
        why,
        at: now.wall,
        successor: successor.map(|next| next.id.clone()),
        settled: own.unwrap_or(plan).version.max(plan.version),
    }
}
