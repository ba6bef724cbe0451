//! Checks that, at every moment of a run, each app has its target number of tasks or is converging
//! to it.

use super::scene::is_alive;
use super::timeouts::not_late;
use crate::operator::model::Verdict;
use crate::site::generator::deployers::apps::Behaviour;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{AppView, Counts, PathId, Services, Task};
use tepui_core::model::TaskState;
use tepui_core::time::{Now, Time};

const PROMISE: &str = "services.instances-are-kept";
/// Without faults, a task that fits on every agent must be launched within this time.
const LAUNCHED_AFTER: Duration = Duration::from_secs(2);

/// For each app that lacks tasks: since when it could have launched one, and how many tasks the
/// leader had launched by then.
#[derive(Debug, Default)]
pub(crate) struct Shortages(BTreeMap<PathId, (Time, u64)>);

fn count(view: &AppView, is_counted: impl Fn(&Task) -> bool) -> usize {
    view.tasks.values().filter(|task| is_counted(task)).count()
}

/// Checks the app's task counts. Call this only while the leader is idle. The leader kills no
/// surplus tasks until `is_reconciled`.
pub(crate) fn check(leader: &Services, now: Now, view: &AppView, is_reconciled: bool) -> Verdict {
    let app = &view.definition.app;
    let wanted = view.needed_tasks();
    let is_running = |task: &Task| task.state() == TaskState::Running;
    let is_staged = |task: &Task| matches!(task.state(), TaskState::Staging | TaskState::Starting);
    let counts = Counts {
        staged: count(view, is_staged),
        running: count(view, is_running),
        healthy: count(view, |t| is_running(t) && t.is_healthy() == Some(true)),
        unhealthy: count(view, |t| is_running(t) && t.is_healthy() == Some(false)),
    };
    if counts != view.counts {
        let found = format!("{} shows {:?}, but has {counts:?}", app.id, view.counts);
        return Err((PROMISE, found));
    }
    for task in view.tasks.values() {
        let is_away = task.reported == TaskState::Unreachable;
        if task.unreachable_since.is_some() != is_away || (task.is_inactive && !is_away) {
            let found = format!("{} is {}, and is counted otherwise", task.id, task.reported);
            return Err((PROMISE, found));
        }
    }
    let is_short = count(view, Task::is_ready) < wanted && !app.every_agent;
    if is_short && leader.why(now, &app.id).is_none() {
        let found = format!("{} lacks instances, and shows no reason", app.id);
        return Err(("services.waits-are-explained", found));
    }
    let is_changing = |task: &Task| {
        let is_ending = !is_alive(task) && !task.is_inactive;
        is_ending || task.is_outdated || task.is_evacuating || task.is_misplaced
    };
    // Only a deployment launches a step.
    let has_no_count = app.every_agent || app.is_step();
    if view.deployment.is_some() || has_no_count || count(view, is_changing) > 0 {
        return Ok(());
    }
    let alive = count(view, is_alive);
    let is_forgotten = alive < wanted && leader.queue_entry(now, &app.id).is_none();
    if is_forgotten || (alive > wanted && is_reconciled) {
        let found = format!("{} stays at {alive} of {wanted} tasks", app.id);
        return Err((PROMISE, found));
    }
    Ok(())
}

impl Shortages {
    /// Checks that missing tasks are launched promptly. Call this only in runs without faults.
    pub fn none_is_late(&mut self, leader: &Services, now: Now, view: &AppView) -> Verdict {
        let id = &view.definition.app.id;
        let earlier = self.0.remove(id);
        let Some(entry) = leader.queue_entry(now, id) else {
            return Ok(());
        };
        let app = &entry.definition.app;
        let fits = app.constraints.is_empty() && Behaviour::of(app) != Behaviour::Huge;
        let may_wait = !app.dependencies.is_empty() || app.every_agent;
        let mut deployments = leader.deployments().into_iter();
        let is_shared = deployments.any(|one| {
            Some(&one.deployment.id) == view.deployment.as_ref() && one.deployment.apps.len() > 1
        });
        if !fits || may_wait || is_shared || !entry.delay_left.is_zero() {
            return Ok(());
        }
        let launched = leader.statistics().launched;
        let since = match earlier {
            Some((since, before)) if before == launched => since,
            _ => now.mono,
        };
        self.0.insert(id.clone(), (since, launched));
        let what = || format!("{id} has launched no task");
        not_late(what, now.mono.since(since), LAUNCHED_AFTER)
    }
}
