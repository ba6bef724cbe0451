//! Detects each launch and each kill in the step in which the leader decides it, and checks it.

use super::adaptive::AdaptiveChecks;
use super::deadlines::Deadlines;
use super::delays::Streak;
use super::events::Subscriber;
use super::instances::{self, Shortages};
use super::outages::Outages;
use super::scene::{Scene, is_alive};
use super::timeouts::{RECONCILED_AFTER, Timeouts};
use super::truth::{Life, Truth};
use crate::operator::model::Verdict;
use crate::site::generator::deployers::apps::build_of;
use crate::site::generator::deployers::load::Load;
use crate::site::{Context, enforce, services};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    ActionKind, AppView, DeploymentView, KillCause, PathId, Rollout, Services, Task, Tasks,
};
use tepui_core::ids::TaskId;
use tepui_core::time::Now;

#[derive(Debug, Default)]
pub(crate) struct Decisions {
    /// The tasks of each app, as the leader showed them after its last step.
    seen: BTreeMap<PathId, Tasks>,
    streaks: BTreeMap<PathId, Streak>,
    pub outages: Outages,
    pub timeouts: Timeouts,
    pub deadlines: Deadlines,
    pub subscriber: Subscriber,
    shortages: Shortages,
    pub adaptive: Option<AdaptiveChecks>,
}

impl Decisions {
    /// Resets the view for a new leader. What it restores from the store does not count as a
    /// decision.
    pub fn on_leader(&mut self, leader: &Services, now: Now, timeouts: Timeouts) -> Verdict {
        self.timeouts = timeouts;
        self.timeouts.has_balancer = !leader.balancers().is_empty();
        self.deadlines.on_leader();
        self.seen.clear();
        for view in leader.apps(&PathId::root()) {
            self.timeouts.on_tasks(now, &view, &Tasks::default())?;
            self.seen.insert(view.definition.app.id.clone(), view.tasks);
        }
        Ok(())
    }

    /// Checks the timing of a kill that the scheduler's leader sends for the task `task_id`.
    pub fn on_kill(&mut self, cx: &Context<'_>, task_id: &TaskId, load: Option<&Load>) -> Verdict {
        let Some((leader, now)) = services(cx).zip(cx.leader_now()) else {
            return Ok(());
        };
        let confirmed_at = load.and_then(|load| load.confirmed_at.get(task_id));
        let confirmed_for = confirmed_at.map_or(Duration::ZERO, |at| cx.now() - *at);
        let task = leader.task(task_id).map(|task| &**task);
        self.timeouts.on_kill(now, task_id, task, confirmed_for)
    }

    /// Checks the reaction to the request `id`, if that was a report of the load.
    pub fn on_answer(&self, cx: &Context<'_>, id: u64, load: &mut Load) -> Verdict {
        match cx.leader_now() {
            Some(now) if self.timeouts.tenure.subscribed_for(now) > RECONCILED_AFTER => {
                load.check_reaction(cx, id)
            }
            _ => Ok(()),
        }
    }

    /// Called when a user has reset the app's backoff, with a request that was sent at `sent_at`.
    pub fn on_reset(&mut self, cx: &Context<'_>, id: &PathId, sent_at: Duration) -> Verdict {
        match self.streaks.get_mut(id) {
            Some(streak) => streak.on_reset(sent_at, delay_left(cx, id)),
            None => Ok(()),
        }
    }

    /// Runs the checks that apply when the leader is idle.
    fn on_idle(&mut self, leader: &Services, now: Now, view: &AppView, truth: &Truth) -> Verdict {
        let tenure = &self.timeouts.tenure;
        self.timeouts.none_is_late(now, view)?;
        (self.deadlines).none_is_late(now, view, tenure, truth.min_uptime)?;
        if truth.is_calm {
            self.shortages.none_is_late(leader, now, view)?;
        }
        let is_reconciled = tenure.subscribed_for(now) > RECONCILED_AFTER;
        instances::check(leader, now, view, is_reconciled)
    }

    pub fn on_step(&mut self, cx: &mut Context<'_>, leader: &Services, truth: &mut Truth) {
        let now = cx.leader_now().expect("there is a leader");
        let watched = cx.leader().expect("there is a leader");
        let is_idle = self.timeouts.tenure.on_step(cx, watched, now);
        self.timeouts.has_balancer = !leader.balancers().is_empty();
        if let Some(adaptive) = &self.adaptive
            && is_idle
            && self.timeouts.tenure.jumped_at.is_none()
        {
            enforce(cx, adaptive.data.none_is_late(now.wall));
        }
        let views = leader.apps(&PathId::root());
        if is_idle && truth.is_steady {
            enforce(cx, self.subscriber.compare(leader, &views));
        }
        let mut before = std::mem::take(&mut self.seen);
        for view in views {
            let id = view.definition.app.id.clone();
            // `earlier` is empty for an app that was removed and has reappeared. Its previous tasks
            // were killed while it was not listed.
            let earlier = before.remove(&id).unwrap_or_default();
            if !Arc::ptr_eq(&earlier, &view.tasks) {
                let verdict = self.timeouts.on_tasks(now, &view, &earlier);
                let verdict = verdict.and(self.check_decisions(cx, leader, &view, &earlier, truth));
                enforce(
                    cx,
                    verdict.map_err(|(promise, found)| (promise, format!("{id}: {found}"))),
                );
            }
            enforce(
                cx,
                self.deadlines.on_step(leader, now, &view, &earlier, truth),
            );
            if is_idle {
                cx.probe("services.timeouts-examined");
                enforce(cx, self.on_idle(leader, now, &view, truth));
            }
            self.seen.insert(id, view.tasks);
        }
        for tasks in before.values() {
            self.timeouts.on_removed(now, tasks);
        }
        truth.restarted.extend(before.into_keys());
    }

    fn check_decisions(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        view: &AppView,
        earlier: &Tasks,
        truth: &mut Truth,
    ) -> Verdict {
        let mut wanted = Arc::clone(&view.definition.app);
        if wanted.instances != view.instances {
            Arc::make_mut(&mut wanted).instances = view.instances;
        }
        let wanted = &*wanted;
        let deployments = leader.deployments();
        let mut all = deployments.iter();
        let deployment = all.find(|one| Some(&one.deployment.id) == view.deployment.as_ref());
        let is_held = deployment.is_some_and(|one| {
            let mut later = one.deployment.steps[one.step + 1..].iter().flatten();
            later.any(|action| action.app == wanted.id)
        });
        let is_new = |task: &&Arc<Task>| !truth.lives.contains_key(&task.id);
        let launched: Vec<_> = view.tasks.values().filter(is_new).collect();
        for task in &launched {
            let alone = deployment.filter(|one| one.deployment.apps.len() == 1);
            let mut life = life(task, alone.is_some(), cx.now());
            let rollout = life.app.rollout;
            let has_trial = life.app.health_checks.is_empty() || rollout != Rollout::default();
            if has_trial && is_replacement(task, view, alone) {
                life.trial = rollout.min_uptime.unwrap_or(truth.min_uptime);
            }
            truth.lives.insert(task.id.clone(), life);
            truth.volumes.on_placed(task);
        }
        let was_alive = |task: &&Arc<Task>| earlier.get(&task.id).is_some_and(|t| t.kill.is_none());
        let killed: Vec<_> = view
            .tasks
            .values()
            .filter(|task| task.kill.is_some())
            .filter(was_alive)
            .collect();
        killed.iter().for_each(|task| announce(cx, task, truth));
        let scene = Scene {
            view,
            wanted,
            deployment,
            is_held,
            truth,
            now: cx.now(),
        };
        self.outages.record(cx, &view.tasks);
        if truth.is_steady && !is_held {
            self.outages.none_is_early(cx, view, earlier, truth)?;
        }
        if truth.is_calm {
            self.back_off(cx, &scene, earlier, !launched.is_empty())?;
        }
        let was_placed = |task: &&Arc<Task>| earlier.get(&task.id).is_some_and(|t| !t.is_misplaced);
        let misplaced = view.tasks.values().filter(|task| task.is_misplaced);
        misplaced
            .filter(was_placed)
            .try_for_each(|task| scene.misplace(task, earlier))?;
        launched.iter().try_for_each(|task| scene.launch(task))?;
        if let Some(adaptive) = &mut self.adaptive {
            adaptive.on_decisions(cx, &scene, earlier, [&launched, &killed])?;
        }
        for task in killed {
            scene.kill(task, &earlier[&task.id])?;
            scene.selection(task, earlier)?;
        }
        Ok(())
    }

    fn back_off(
        &mut self,
        cx: &mut Context<'_>,
        scene: &Scene<'_>,
        earlier: &Tasks,
        has_launched: bool,
    ) -> Verdict {
        let streak = self.streaks.entry(scene.wanted.id.clone()).or_default();
        let config = scene.view.definition.last_config_change_at;
        streak.follow(config, scene.is_held);
        let has_failed =
            |task: &&Arc<Task>| task.kill.is_none() && !scene.view.tasks.contains_key(&task.id);
        for task in earlier.values().filter(has_failed) {
            let life = &scene.truth.lives[&task.id];
            let shown = scene.view.last_failure.as_ref();
            if life.has_crashed && shown.is_none_or(|failure| failure.at < task.staged_at) {
                let found = format!("{} has crashed, but the last failure is {shown:?}", task.id);
                return Err(("services.failures-are-shown", found));
            }
            let counts = !scene.is_held && task.definition.last_config_change_at == config;
            let backoff = counts.then_some(scene.wanted.backoff);
            if streak.on_end(life, backoff, scene.now) {
                cx.probe("services.delay-grown");
            }
        }
        if scene.truth.resetting.as_ref() == Some(&scene.wanted.id) {
            streak.excuse();
        }
        if has_launched {
            streak.on_launch(scene.now)?;
        }
        match scene.is_held {
            true => Ok(()),
            false => streak.limit(scene.wanted.backoff, delay_left(cx, &scene.wanted.id)),
        }
    }
}

/// The app's remaining launch delay, or zero if no task is waiting.
fn delay_left(cx: &Context<'_>, id: &PathId) -> Duration {
    let entry = || services(cx)?.queue_entry(cx.leader_now()?, id);
    entry().map_or(Duration::ZERO, |entry| entry.delay_left)
}

fn announce(cx: &mut Context<'_>, task: &Task, truth: &mut Truth) {
    let life = truth.lives.get_mut(&task.id).expect("it was added");
    life.announced_at.get_or_insert(cx.now());
    cx.probe(match task.kill {
        Some(KillCause::Replaced) if task.is_evacuating => "services.task-evacuated",
        Some(KillCause::Replaced) => "services.task-replaced",
        Some(KillCause::LaunchTimeout) => "services.launch-timed-out",
        Some(KillCause::Unhealthy) => "services.unhealthy-task-killed",
        _ => "services.task-killed",
    });
}

/// Whether the task replaces another one: either a task of another build is still alive, or the
/// launch is part of a rolling update that changes only this app.
fn is_replacement(task: &Task, view: &AppView, alone: Option<&DeploymentView>) -> bool {
    let build = build_of(&task.definition.app);
    let is_other = |other: &Arc<Task>| is_alive(other) && build_of(&other.definition.app) != build;
    let is_upgrade = |one: &DeploymentView| {
        let mut actions = one.deployment.steps[one.step].iter();
        actions.any(|action| action.kind == ActionKind::Restart)
    };
    alone.is_some_and(is_upgrade) || view.tasks.values().any(is_other)
}

fn life(task: &Task, is_deployed: bool, now: Duration) -> Life {
    let app = &task.definition.app;
    Life {
        app: Arc::clone(app),
        version: task.definition.version,
        needs_readiness: is_deployed && !app.readiness_checks.is_empty(),
        trial: Duration::ZERO,
        launched_at: now,
        started_at: None,
        ended_at: None,
        was_healthy: false,
        was_ready: false,
        failed_probes: 0,
        failed_after_grace: 0,
        failed_near_grace: 0,
        has_crashed: false,
        hiccups: 0,
        is_stuck: false,
        has_lost_check: false,
        announced_at: None,
    }
}
