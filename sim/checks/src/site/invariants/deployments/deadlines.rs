//! Checks that deployments fail, and canaries are promoted, on time and no earlier.

use super::timeouts::{RECONCILED_AFTER, SLACK, not_late};
use super::truth::Truth;
use crate::operator::model::Verdict;
use crate::tenure::Tenure;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{
    Action, ActionKind, AppView, DeploymentId, KillCause, Outcome, PathId, Phase, Rollout,
    Services, Task, Tasks,
};
use tepui_core::time::{Now, Time};

const EARLY: &str = "services.nothing-is-early";
/// The number of crashes that fails a deployment before its deadline.
const CRASHES_MAX: usize = 3;

/// A summary of a deployment's progress. When any of these values changes, the scheduler may
/// restart the deployment's deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Standing {
    phase: Phase,
    /// The number of ready tasks that the deployment is not going to replace.
    serving: usize,
    moving: usize,
    instances: u32,
}

/// The tracked state of one app while the deployment step that changes it is running.
#[derive(Debug)]
struct Watch {
    deployment: DeploymentId,
    rules: Rollout,
    is_upgrade: bool,
    /// Whether the deployment can fail only because of this app's lack of progress.
    is_plain: bool,
    standing: Option<Standing>,
    changed_at: Time,
    phase_since: Time,
    most_serving: usize,
    progress_at: Time,
    /// How many times a new task has terminated or stopped being ready.
    losses: usize,
    /// How many new tasks have crashed while they were ready, since the last pause or promotion.
    crashes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    watches: BTreeMap<PathId, Watch>,
    /// The deployments that a user has asked to promote.
    pub promoted: BTreeSet<DeploymentId>,
}

fn losses(view: &AppView, earlier: &Tasks) -> usize {
    let is_lost = |before: &Task| match view.tasks.get(&before.id) {
        Some(task) => {
            before.is_ready() && !task.is_ready() && task.kill != Some(KillCause::Replaced)
        }
        None => true,
    };
    let new = earlier.values().filter(|task| !task.is_outdated);
    new.filter(|task| is_lost(task)).count()
}

impl Watch {
    fn new(leader: &Services, view: &AppView, now: Now) -> Option<Watch> {
        let id = view.deployment.as_ref()?;
        let app = &view.definition.app;
        let mut all = leader.deployments().into_iter().map(|one| one.deployment);
        let plan = all.find(|one| one.id == *id)?;
        let replaces = |one: &Action| one.app == app.id && one.kind == ActionKind::Restart;
        Some(Watch {
            deployment: id.clone(),
            rules: app.rollout,
            is_upgrade: plan.steps.iter().flatten().any(replaces),
            is_plain: plan.apps.len() == 1,
            standing: None,
            changed_at: now.mono,
            phase_since: now.mono,
            most_serving: 0,
            progress_at: now.mono,
            losses: 0,
            crashes: 0,
        })
    }

    fn record(&mut self, view: &AppView, phase: Phase, now: Now) {
        let is_kept = |task: &Task| task.is_ready() && !(task.is_outdated && self.is_upgrade);
        let is_moving = |task: &Task| task.is_evacuating || task.is_misplaced;
        let standing = Standing {
            phase,
            serving: view.tasks.values().filter(|task| is_kept(task)).count(),
            moving: view.tasks.values().filter(|task| is_moving(task)).count(),
            instances: view.instances,
        };
        let before = self.standing.replace(standing).unwrap_or(standing);
        if before != standing {
            self.changed_at = now.mono;
        }
        if before.phase != phase {
            self.phase_since = now.mono;
            if before.phase == Phase::Paused || phase == Phase::Rolling {
                self.crashes = 0;
            }
        }
        if standing.moving > 0 || before.instances != standing.instances {
            self.is_plain = false;
        }
        let is_waiting = |phase| matches!(phase, Phase::Paused | Phase::AwaitingPromotion);
        if standing.serving > self.most_serving || is_waiting(before.phase) {
            self.progress_at = now.mono;
        }
        self.most_serving = self.most_serving.max(standing.serving);
    }

    fn on_failure(&self, id: &PathId, now: Now) -> Verdict {
        let stalled = now.mono.since(self.progress_at);
        let is_due = (self.rules.deadline)
            .is_some_and(|deadline| stalled + SLACK >= deadline || self.losses >= CRASHES_MAX);
        if self.is_plain && !is_due {
            let rules = self.rules;
            let losses = self.losses;
            let found = format!("{id} fails after {stalled:?} and {losses} crashes: {rules:?}");
            return Err((EARLY, found));
        }
        Ok(())
    }

    fn on_promotion(&self, id: &PathId, now: Now) -> Verdict {
        let served = now.mono.since(self.phase_since);
        let wait = self.rules.auto_promote;
        if wait.is_none_or(|wait| served + SLACK < wait) {
            let found = format!("{id} is promoted after {served:?}; its time is {wait:?}");
            return Err((EARLY, found));
        }
        Ok(())
    }
}

impl Deadlines {
    pub fn on_leader(&mut self) {
        self.watches.clear();
    }

    /// Updates the app's deployment state. Call this after each step, with the app's tasks from
    /// before the step.
    pub fn on_step(
        &mut self,
        leader: &Services,
        now: Now,
        view: &AppView,
        earlier: &Tasks,
        truth: &Truth,
    ) -> Verdict {
        let id = &view.definition.app.id;
        let mut watch = self.watches.remove(id);
        if let Some(watch) = &mut watch {
            watch.losses += losses(view, earlier);
            for task in earlier.values() {
                let has_ended = task.is_ready() && !view.tasks.contains_key(&task.id);
                if has_ended && !task.is_outdated && truth.lives[&task.id].has_crashed {
                    watch.crashes += 1;
                }
            }
            if let Some(failed_deployment) = &view.failed_deployment
                && failed_deployment.deployment == watch.deployment
                && matches!(
                    failed_deployment.outcome,
                    Outcome::Failed | Outcome::Reverted(_)
                )
            {
                watch.on_failure(id, now)?;
            }
        }
        let Some(rollout) = leader.rollout(now, id) else {
            return Ok(());
        };
        let watch = watch.filter(|watch| Some(&watch.deployment) == view.deployment.as_ref());
        let Some(mut watch) = watch.or_else(|| Watch::new(leader, view, now)) else {
            return Ok(());
        };
        if watch.standing.map(|one| one.phase) == Some(Phase::AwaitingPromotion)
            && rollout.phase == Phase::Rolling
            && !self.promoted.contains(&watch.deployment)
        {
            watch.on_promotion(id, now)?;
        }
        watch.record(view, rollout.phase, now);
        self.watches.insert(id.clone(), watch);
        Ok(())
    }

    /// Checks that no deadline or promotion is overdue. Call this only when [`Tenure::on_step`]
    /// returns `true`. `min_uptime` is the scheduler's default.
    pub fn none_is_late(
        &self,
        now: Now,
        view: &AppView,
        tenure: &Tenure,
        min_uptime: Duration,
    ) -> Verdict {
        let id = &view.definition.app.id;
        let Some((watch, standing)) = self.watches.get(id).and_then(|w| Some((w, w.standing?)))
        else {
            return Ok(());
        };
        let reconciled_for = tenure.subscribed_for(now).saturating_sub(RECONCILED_AFTER);
        let waited = now.mono.since(watch.changed_at).min(reconciled_for);
        let rules = watch.rules;
        let is_judged = !matches!(standing.phase, Phase::Paused | Phase::RollingBack);
        let can_fail = is_judged && watch.is_upgrade && rules.deadline.is_some();
        if can_fail && watch.crashes >= CRASHES_MAX && !reconciled_for.is_zero() {
            let found = format!("{id} has not failed after {} crashes", watch.crashes);
            return Err(("services.nothing-is-late", found));
        }
        match (standing.phase, rules.auto_promote, rules.deadline) {
            (Phase::AwaitingPromotion, Some(wait), _) => {
                not_late(|| format!("{id} is not promoted"), waited, wait)
            }
            (Phase::Canaries | Phase::Rolling, _, Some(deadline))
                if standing.serving < standing.instances as usize =>
            {
                let mut extension = Duration::ZERO;
                for task in view.tasks.values() {
                    if task.awaits_min_uptime && task.is_healthy() == Some(true) {
                        let uptime = task.definition.app.rollout.min_uptime;
                        extension = extension.max(uptime.unwrap_or(min_uptime));
                    }
                }
                let wait = deadline + extension;
                not_late(|| format!("{id} has not failed"), waited, wait)
            }
            _ => Ok(()),
        }
    }
}
