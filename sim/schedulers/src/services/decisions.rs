//! Judges each launch and each kill in the step in which the leader decides it.
//!
//! The limits are computed here, from the definitions alone. Which tasks serve is taken from the
//! truth: a task counts only if its process has started and has passed its checks.

use super::Context;
use super::apps::{build_of, path};
use super::truth::{Life, Truth};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::model::TaskState;
use tepui_services::{
    ActionKind, App, AppView, DeploymentView, KillCause, PathId, Services, Task, Tasks,
};
use tepui_workload::{Agent, Operator};

type Verdict = Result<(), (&'static str, String)>;

/// The tasks of each app, as the leader showed them after its last step.
#[derive(Debug, Default)]
pub(super) struct Decisions {
    seen: BTreeMap<PathId, Tasks>,
}

/// One app after a step.
struct Scene<'a> {
    view: &'a AppView,
    wanted: &'a App,
    deployment: Option<&'a DeploymentView>,
    /// Whether the app waits for its step, and so still follows an earlier definition.
    is_held: bool,
    truth: &'a Truth,
    now: std::time::Duration,
}

fn percent(ratio: tepui_services::Ratio) -> usize {
    (ratio.to_f64() * 100.0).round() as usize
}

fn is_alive(task: &Task) -> bool {
    task.kill.is_none() && task.reported != TaskState::Killing && !task.is_inactive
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
                let verdict = judge(cx, leader, &view, &earlier.unwrap_or_default(), truth);
                if let Err((promise, found)) = verdict {
                    cx.violate(promise, format!("{id}: {found}"));
                }
            }
            self.seen.insert(id, view.tasks);
        }
    }
}

fn judge(
    cx: &mut Context<'_>,
    leader: &Services,
    view: &AppView,
    earlier: &Tasks,
    truth: &mut Truth,
) -> Verdict {
    let (wanted, deployments) = (&*view.definition.app, leader.deployments());
    let mut all = deployments.iter();
    let deployment = all.find(|one| Some(&one.deployment.id) == view.deployment.as_ref());
    let is_held = deployment.is_some_and(|one| {
        let mut later = one.deployment.steps[one.step + 1..].iter().flatten();
        later.any(|action| action.app == wanted.id)
    });
    let is_new = |task: &&Arc<Task>| !truth.lives.contains_key(&task.id);
    let launched: Vec<_> = view.tasks.values().filter(is_new).collect();
    for task in &launched {
        let is_alone = deployment.is_some_and(|one| one.deployment.apps.len() == 1);
        truth.lives.insert(task.id.clone(), life(task, is_alone));
    }
    let was_alive = |task: &&Arc<Task>| earlier.get(&task.id).is_some_and(|t| t.kill.is_none());
    let killed = view.tasks.values().filter(|task| task.kill.is_some());
    let killed: Vec<_> = killed.filter(was_alive).collect();
    for task in &killed {
        let life = truth.lives.get_mut(&task.id).expect("it was added");
        life.announced_at.get_or_insert(cx.now());
        cx.probe(match task.kill {
            Some(KillCause::Replaced) if task.is_evacuating => "services.task-evacuated",
            Some(KillCause::Replaced) => "services.task-replaced",
            Some(KillCause::Unhealthy) => "services.unhealthy-task-killed",
            _ => "services.task-killed",
        });
    }
    let scene = Scene {
        view,
        wanted,
        deployment,
        is_held,
        truth,
        now: cx.now(),
    };
    launched.iter().try_for_each(|task| scene.launch(task))?;
    (killed.iter()).try_for_each(|task| scene.kill(task, &earlier[&task.id]))
}

fn life(task: &Task, is_deployed: bool) -> Life {
    let app = &task.definition.app;
    Life {
        app: Arc::clone(app),
        needs_readiness: is_deployed && !app.readiness_checks.is_empty(),
        has_started: false,
        ended_at: None,
        was_healthy: false,
        was_ready: false,
        failed_probes: 0,
        is_stuck: false,
        announced_at: None,
    }
}

impl Scene<'_> {
    fn count(&self, wanted: impl Fn(&Task) -> bool) -> usize {
        self.view.tasks.values().filter(|task| wanted(task)).count()
    }

    /// Whether the task is what the users want now.
    fn is_current(&self, task: &Task) -> bool {
        let is_restarted = self.truth.restarted.contains(&self.wanted.id)
            && task.definition.version < self.view.definition.restarted_at;
        build_of(&task.definition.app) == build_of(self.wanted) && !is_restarted
    }

    fn is_kept(&self, task: &Task) -> bool {
        self.is_current(task) && is_alive(task) && !task.is_evacuating && !task.is_misplaced
    }

    fn is_upgrading(&self) -> bool {
        let actions = self.deployment.map(|one| &one.deployment.steps[one.step]);
        let mut actions = actions.into_iter().flatten();
        let is_named = actions.any(|a| a.app == self.wanted.id && a.kind == ActionKind::Restart);
        is_named && self.count(|task| is_alive(task) && !self.is_current(task)) > 0
    }

    fn min_healthy(&self, instances: usize) -> usize {
        (instances * percent(self.wanted.upgrade.minimum_health_capacity)).div_ceil(100)
    }

    fn launch(&self, task: &Task) -> Verdict {
        let is_latest = task.definition.version == self.view.definition.version;
        if is_latest == self.is_held {
            let found = format!("{} has the version {}", task.id, task.definition.version);
            return Err(("services.deployments-keep-their-order", found));
        }
        if self.is_held {
            return Ok(());
        }
        self.dependencies()?;
        self.back_off(task)?;
        let is_counted = |other: &&Arc<Task>| self.is_current(other) && !other.is_inactive;
        let others = self.view.tasks.values().filter(is_counted);
        let others = others.filter(|other| other.id != task.id && !other.is_misplaced);
        let others: Vec<&Agent> = others.map(|other| &*other.agent).collect();
        if let Some(found) = broken_constraint(self.wanted, &task.agent, &others) {
            return Err(("services.constraints-hold", found));
        }
        if self.wanted.every_agent {
            return Ok(());
        }
        let instances = self.wanted.instances as usize;
        let kept = self.count(|task| self.is_kept(task));
        if kept > instances {
            let found = format!("{} is task {kept} of {instances} equal ones", task.id);
            return Err(("services.no-needless-restart", found));
        }
        let over = percent(self.wanted.upgrade.maximum_over_capacity);
        let spare = usize::from(!self.wanted.is_resident());
        let most = (instances * (100 + over) / 100).max(self.min_healthy(instances) + spare);
        let present = self.count(|task| !task.is_inactive);
        if self.is_upgrading() && present > most {
            let found = format!("{present} tasks exist, and {most} are allowed");
            return Err(("services.never-more-than-allowed", found));
        }
        Ok(())
    }

    fn dependencies(&self) -> Verdict {
        let changed = self.deployment.iter().flat_map(|one| &one.deployment.apps);
        for other in changed.filter(|other| self.wanted.dependencies.contains(&other.id)) {
            let Some(after) = other.after.as_ref().map(|after| &after.app) else {
                continue;
            };
            let before = other.before.as_ref().map(|before| build_of(&before.app));
            let served = self.truth.have_served(after);
            if before != Some(build_of(after)) && served < after.instances as usize {
                let found = format!("it starts while {served} tasks of {} have served", other.id);
                return Err(("services.deployments-keep-their-order", found));
            }
        }
        Ok(())
    }

    /// With one instance and no change since the failure, the next launch is its retry.
    fn back_off(&self, task: &Task) -> Verdict {
        let failure = self.view.last_failure.as_ref().filter(|failure| {
            failure.state == TaskState::Failed && failure.version == task.definition.version
        });
        let waited = failure.map(|failure| task.staged_at.0 - failure.at.0);
        let applies = self.truth.is_calm && self.wanted.id == path("/solo");
        match waited.filter(|waited| applies && *waited < 990) {
            Some(waited) => Err(("services.failures-delay-launches", format!("{waited} ms"))),
            None => Ok(()),
        }
    }

    fn kill(&self, task: &Task, before: &Task) -> Verdict {
        let life = &self.truth.lives[&task.id];
        let has_failed = match task.kill {
            Some(KillCause::Unhealthy) => life.failed_probes >= 3,
            Some(KillCause::LaunchTimeout) => before.started_at.is_none(),
            _ => false,
        };
        if has_failed || self.truth.doomed.contains(&task.id) || self.wanted.instances == 0 {
            return Ok(());
        }
        if self.is_held {
            // Only the surplus of a cancelled deployment is killed now, or a task that must move.
            let is_replaced = task.kill == Some(KillCause::Replaced);
            return match is_replaced && !task.is_evacuating && !task.is_misplaced {
                true => Err(("services.deployments-keep-their-order", task.id.to_string())),
                false => Ok(()),
            };
        }
        let instances = match self.wanted.every_agent {
            true => self.count(|task| !task.is_inactive),
            false => self.wanted.instances as usize,
        };
        let was_needed = self.is_current(task) && !task.is_evacuating && !task.is_misplaced;
        let is_surplus = task.kill == Some(KillCause::Scaled) && self.count(is_alive) >= instances;
        if was_needed && !is_surplus {
            let found = format!("{} is killed as {:?}", task.id, task.kill);
            return Err(("services.no-needless-restart", found));
        }
        let mut least = self.min_healthy(instances);
        if self.wanted.is_resident() || self.wanted.every_agent {
            least = least.min(instances.saturating_sub(1));
        }
        let serves = |task: &Task| {
            let is_shown = task.state() == TaskState::Running && task.is_healthy() != Some(false);
            is_shown && self.truth.may_serve(&task.id, self.now)
        };
        let left = self.count(serves);
        let is_double = self.wanted.every_agent && task.is_misplaced;
        // The step that kills the task may also have learnt that it does not serve any more.
        let has_served = before.is_serving() && task.reported == TaskState::Running;
        if has_served && task.is_healthy() != Some(false) && left < least && !is_double {
            let found = format!(
                "after the kill of {}, {left} of {least} tasks serve",
                task.id
            );
            return Err(("services.never-fewer-than-allowed", found));
        }
        Ok(())
    }
}

/// What is wrong with a task on `agent`, if equal tasks are on `others`.
pub(super) fn broken_constraint(app: &App, agent: &Agent, others: &[&Agent]) -> Option<String> {
    let is_broken = |constraint: &&tepui_workload::Constraint| {
        let value = agent.field(&constraint.field);
        let is_equal = |other: &&&Agent| other.field(&constraint.field) == value;
        let equal = others.iter().filter(is_equal).count();
        let parameter = constraint.value.as_deref();
        match constraint.operator {
            Operator::Unique => equal > 0,
            Operator::MaxPer => parameter.and_then(|most| most.parse().ok()) <= Some(equal),
            Operator::Like => value != parameter,
            Operator::Cluster => equal < others.len(),
            _ => false,
        }
    };
    if app.every_agent && others.iter().any(|other| other.id == agent.id) {
        return Some(format!("a second task is on {}", agent.hostname));
    }
    let broken = app.constraints.iter().find(is_broken)?;
    Some(format!("a task on {} breaks {broken}", agent.hostname))
}
