//! Finds each launch and each kill in the step in which the leader decides it, and has it judged.

use super::adaptive::Adaptive;
use super::apps::build_of;
use super::delays::Streak;
use super::outages::Outages;
use super::scene::{Scene, is_alive};
use super::truth::{Life, Truth};
use super::{Context, Verdict, enforce};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_services::{
    ActionKind, AppView, DeploymentView, KillCause, PathId, Rollout, Services, Task, Tasks,
};

#[derive(Debug, Default)]
pub(super) struct Decisions {
    /// The tasks of each app, as the leader showed them after its last step.
    seen: BTreeMap<PathId, Tasks>,
    streaks: BTreeMap<PathId, Streak>,
    pub outages: Outages,
    pub adaptive: Option<Adaptive>,
}

impl Decisions {
    /// A new leader shows what is stored, which is no decision.
    pub fn on_leader(&mut self, leader: &Services) {
        let apps = leader.apps(&PathId::root()).into_iter();
        let tasks = |view: AppView| (view.definition.app.id.clone(), view.tasks);
        self.seen = apps.map(tasks).collect();
    }

    pub fn on_step(&mut self, cx: &mut Context<'_>, leader: &Services, truth: &mut Truth) {
        let mut before = std::mem::take(&mut self.seen);
        for view in leader.apps(&PathId::root()) {
            let id = view.definition.app.id.clone();
            // The tasks of a removed app were killed while it was not listed.
            let earlier = before.remove(&id);
            if earlier
                .as_ref()
                .is_none_or(|old| !Arc::ptr_eq(old, &view.tasks))
            {
                let verdict = self.judge(cx, leader, &view, &earlier.unwrap_or_default(), truth);
                enforce(
                    cx,
                    verdict.map_err(|(promise, found)| (promise, format!("{id}: {found}"))),
                );
            }
            self.seen.insert(id, view.tasks);
        }
        truth.restarted.extend(before.into_keys());
    }

    fn judge(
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
        let (wanted, deployments) = (&*wanted, leader.deployments());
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
        let killed = view.tasks.values().filter(|task| task.kill.is_some());
        let killed: Vec<_> = killed.filter(was_alive).collect();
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
        (killed.iter()).try_for_each(|task| scene.kill(task, &earlier[&task.id]))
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
        streak.follow(config);
        let has_failed =
            |task: &&Arc<Task>| task.kill.is_none() && !scene.view.tasks.contains_key(&task.id);
        for task in earlier.values().filter(has_failed) {
            let counts = !scene.is_held && task.definition.last_config_change_at == config;
            let backoff = counts.then_some(scene.wanted.backoff);
            if streak.on_end(&scene.truth.lives[&task.id], backoff, scene.now) {
                cx.probe("services.delay-grown");
            }
        }
        match has_launched {
            true => streak.on_launch(scene.now),
            false => Ok(()),
        }
    }
}

fn announce(cx: &mut Context<'_>, task: &Task, truth: &mut Truth) {
    let life = truth.lives.get_mut(&task.id).expect("it was added");
    life.announced_at.get_or_insert(cx.now());
    cx.probe(match task.kill {
        Some(KillCause::Replaced) if task.is_evacuating => "services.task-evacuated",
        Some(KillCause::Replaced) => "services.task-replaced",
        Some(KillCause::Unhealthy) => "services.unhealthy-task-killed",
        _ => "services.task-killed",
    });
}

/// Whether a task is launched beside one of another build, or by the upgrade of its app alone.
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
        failed_in_a_row: 0,
        hiccups: 0,
        is_stuck: false,
        has_lost_check: false,
        announced_at: None,
    }
}
