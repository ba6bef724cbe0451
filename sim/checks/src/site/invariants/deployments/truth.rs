//! The ground truth: what really happened to the tasks, and what the users have requested.

use super::effects::is_selected;
use super::placement::listens_on;
use super::volumes::Volumes;
use crate::operator::model::Verdict;
use crate::plans::change_of;
use crate::site::Context;
use crate::site::generator::deployers::apps::{Behaviour, WARM_UP, build_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    ActionKind, App, Change, CheckId, Deployment, PathId, Probe, Request, Selection, Task, Version,
};
use tepui_core::ids::TaskId;

/// In a run without faults, the longest delay between the exit of a process and its report to the
/// scheduler.
const REPORT_DELAY: Duration = Duration::from_secs(1);
/// In a run without faults, the longest delay between the start of a process and the report that
/// its task is running.
const START_DELAY: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub(crate) struct Life {
    /// The definition that the task was launched from.
    pub app: Arc<App>,
    pub version: Version,
    pub needs_readiness: bool,
    /// How long the task must have run before an old task may be killed in its favour.
    pub trial: Duration,
    pub launched_at: Duration,
    pub started_at: Option<Duration>,
    pub ended_at: Option<Duration>,
    pub was_healthy: bool,
    pub was_ready: bool,
    pub failed_probes: u32,
    /// Consecutive check failures that must count, because the grace period was over.
    pub failed_after_grace: u32,
    /// The number of consecutive health check failures close to the end of the grace period. The
    /// scheduler is free to count or to ignore these.
    pub failed_near_grace: u32,
    /// Whether the task's process has exited with an error.
    pub has_crashed: bool,
    /// How many of the task's next health checks fail.
    pub hiccups: u32,
    /// Whether this particular task hangs and has stopped answering.
    pub is_stuck: bool,
    /// Whether a container with a health check has exited.
    pub has_lost_check: bool,
    /// When a leader first showed the task as being killed.
    pub announced_at: Option<Duration>,
}

impl Life {
    /// Whether the task has ever been ready.
    pub fn has_served(&self) -> bool {
        let is_healthy = self.was_healthy || self.app.health_checks.is_empty();
        self.started_at.is_some() && is_healthy && (self.was_ready || !self.needs_readiness)
    }

    fn age(&self, now: Duration) -> Duration {
        self.started_at.map_or(Duration::ZERO, |at| now - at)
    }

    /// The number of consecutive health check failures after which the scheduler kills the task.
    /// Zero means never.
    pub fn failures_max(&self) -> u32 {
        let mut checks = self.app.health_checks.iter();
        let check = checks.find(|check| !check.protocol.is_by_agent());
        check.map_or(0, |check| check.max_consecutive_failures)
    }

    /// Whether the task has failed enough health checks that the scheduler may kill it. In a run
    /// with faults, check results may be lost before they reach the scheduler.
    pub fn has_failed_checks(&self, is_calm: bool) -> bool {
        let failures = match is_calm {
            true => self.failed_near_grace,
            false => self.failed_probes,
        };
        self.has_lost_check || (1..=failures).contains(&self.failures_max())
    }

    fn record_health(&mut self, passes: bool, now: Duration) {
        if passes {
            self.was_healthy = true;
            self.failed_near_grace = 0;
            self.failed_after_grace = 0;
            return;
        }
        self.failed_probes += 1;
        let grace = self.app.health_checks[0].grace_period;
        if self.was_healthy || self.age(now) + START_DELAY >= grace {
            self.failed_near_grace += 1;
        }
        if self.was_healthy
            || self
                .started_at
                .is_some_and(|at| at + grace + START_DELAY < now)
        {
            self.failed_after_grace += 1;
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Truth {
    /// Whether the run has no faults.
    pub is_calm: bool,
    /// Whether the run's faults affect only agents, and no agent is scheduled for maintenance.
    pub is_steady: bool,
    pub min_uptime: Duration,
    pub lives: BTreeMap<TaskId, Life>,
    /// The tasks that users have named in a request to kill.
    pub doomed: BTreeSet<TaskId>,
    /// The tasks that the last request selects for killing. The selection may also match tasks that
    /// were launched after the request was sent.
    pub killing: Option<Selection>,
    /// The app whose launch backoff is reset by the request that is currently in progress.
    pub resetting: Option<PathId>,
    /// The apps that users have asked to restart, or have removed.
    pub restarted: BTreeSet<PathId>,
    /// The configurations whose deployments were paused or had canaries.
    pub held: BTreeSet<(PathId, Version)>,
    /// The configurations that were rolled back, of apps that use secrets.
    pub undone: BTreeSet<(PathId, Version)>,
    pub volumes: Volumes,
}

fn has_fixed_size(app: &App) -> bool {
    !app.every_agent && app.autoscale.is_none()
}

impl Truth {
    pub fn on_request(&mut self, request: &Request) {
        self.killing = None;
        match (request, change_of(request)) {
            (Request::Kill { tasks, .. }, _) | (_, Some(Change::KillAndScale(tasks))) => {
                match tasks {
                    Selection::Task(_, id) => self.doomed.extend([id.clone()]),
                    Selection::Tasks(ids) => self.doomed.extend(ids.iter().cloned()),
                    Selection::App { .. } => self.killing = Some(tasks.clone()),
                }
            }
            (Request::ResetDelay(id), _) => self.resetting = Some(id.clone()),
            (_, Some(Change::Restart(id))) => self.restarted.extend([id.clone()]),
            _ => {}
        }
        self.volumes.is_wiping = matches!(request, Request::Kill { wipe: true, .. });
    }

    /// Whether a user has asked to kill the task.
    pub fn is_doomed(&self, task: &Task) -> bool {
        let mut killing = self.killing.iter();
        self.doomed.contains(&task.id) || killing.any(|selection| is_selected(selection, task))
    }

    /// Whether it is correct for the scheduler to count the task as ready. The task must have been
    /// ready at some time and, in a run without faults, must not have exited more than
    /// `REPORT_DELAY` ago.
    pub fn may_serve(&self, task_id: &TaskId, now: Duration) -> bool {
        self.lives.get(task_id).is_some_and(|life| {
            let is_long_gone = life.ended_at.is_some_and(|at| at + REPORT_DELAY < now);
            life.has_served() && !(self.is_calm && is_long_gone)
        })
    }

    /// Whether the scheduler may assume that the task has run for its minimum uptime. With faults,
    /// the exit of a process may be reported arbitrarily late.
    pub fn has_lasted(&self, life: &Life, now: Duration) -> bool {
        let reported = if self.is_calm { life.ended_at } else { None };
        let until = reported.map_or(now, |at| now.min(at + REPORT_DELAY));
        // Require only 99% of the trial period, because the leader's clock may drift by 1%.
        life.age(until) >= life.trial.mul_f64(0.99)
    }

    /// How many tasks of the app's build have ever been ready.
    pub fn have_served(&self, app: &App) -> usize {
        let lives = self.lives.values().filter(|life| life.has_served());
        lives
            .filter(|life| build_of(&life.app) == build_of(app))
            .count()
    }

    fn have_lasted(&self, app: &App, now: Duration) -> Verdict {
        let is_own = |life: &&Life| build_of(&life.app) == build_of(app);
        let lives = self.lives.values().filter(is_own);
        let count = lives.filter(|life| self.has_lasted(life, now)).count();
        if count < app.instances as usize && has_fixed_size(app) {
            let found = format!(
                "{} is deployed, but {count} of its tasks have lasted",
                app.id
            );
            return Err(("services.crashes-replace-nothing", found));
        }
        Ok(())
    }

    /// Checks that a successful deployment has reached its goal.
    pub fn on_success(&self, cx: &Context<'_>, deployment: &Deployment) -> Verdict {
        const PROMISE: &str = "services.deployments-end-when-done";
        for app in &deployment.apps {
            let before = app.before.as_ref().map(|before| build_of(&before.app));
            let build = app.after.as_ref().map(|after| build_of(&after.app));
            if let Some(after) = app.after.as_ref().map(|after| &after.app)
                && before != build
                && has_fixed_size(after)
                && self.have_served(after) < after.instances as usize
            {
                return Err((
                    PROMISE,
                    format!("too few tasks of {} have been ready", app.id),
                ));
            }
            if before != build
                && let Some(after) = app.after.as_ref()
            {
                self.have_lasted(&after.app, cx.now())?;
            }
            let mut actions = deployment
                .steps
                .iter()
                .flatten()
                .filter(|a| a.app == app.id);
            let ends_tasks =
                actions.any(|a| matches!(a.kind, ActionKind::Stop | ActionKind::Restart));
            let restarted_at = app.after.as_ref().map(|after| after.restarted_at);
            let is_old = |life: &Life| {
                life.app.id == app.id
                    && life.version < deployment.version
                    && (Some(build_of(&life.app)) != build || Some(life.version) < restarted_at)
            };
            // Require that old tasks have exited only in runs without faults. With faults, a task
            // that the scheduler has given up may still be running.
            let mut running = cx.processes().keys();
            if self.is_calm
                && ends_tasks
                && let Some(id) = running.find(|id| self.lives.get(*id).is_some_and(is_old))
            {
                return Err((PROMISE, format!("{id} still runs")));
            }
        }
        Ok(())
    }

    /// Runs a check against a task. Returns whether it passes.
    pub fn probe(&mut self, cx: &mut Context<'_>, probe: &Probe) -> bool {
        let task_id = &probe.id.task_id;
        let check = probe.id.check;
        let Some(life) = self.lives.get_mut(task_id) else {
            return false;
        };
        let is_addressed = cx.processes().get(task_id).is_some_and(|process| {
            process.hostname == probe.host && listens_on(&process.task) == Some(probe.port)
        });
        let passes = match (Behaviour::of(&life.app), check) {
            (Behaviour::Slow, _) => life.age(cx.now()) >= WARM_UP,
            (Behaviour::Sick, CheckId::Health(_)) | (Behaviour::Unready, CheckId::Readiness) => {
                false
            }
            _ => true,
        };
        let passes = passes && is_addressed && cx.reaches(task_id) && !life.is_stuck;
        if check == CheckId::Readiness {
            life.was_ready |= passes;
            return passes;
        }
        let passes = passes && life.hiccups == 0;
        life.hiccups = life.hiccups.saturating_sub(1);
        life.record_health(passes, cx.now());
        let failures = life.failed_after_grace;
        let most = life.failures_max();
        if self.is_calm && most > 0 && failures > most {
            let found = format!("{task_id} has failed {failures} checks");
            cx.violate("services.unhealthy-tasks-are-replaced", found);
        }
        passes
    }
}
