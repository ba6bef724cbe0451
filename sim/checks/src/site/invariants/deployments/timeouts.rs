//! Checks that task timeouts expire on time and no earlier, according to the leader's own clocks.
//!
//! A new leader restarts each timeout, except for those of the unreachable strategy.

use super::outages::limits;
use super::scene::is_alive;
use crate::operator::model::Verdict;
use crate::tenure::Tenure;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{AppView, CheckId, Config, KillCause, Task, Tasks};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::time::{Now, Time};

const EARLY: &str = "services.nothing-is-early";
const LATE: &str = "services.nothing-is-late";

/// The tolerance for the time between a step and the release of its outputs, and for rounding.
pub(crate) const SLACK: Duration = Duration::from_millis(200);
/// After a new subscription, the scheduler postpones timeouts until its tasks are reconciled, but
/// for at most this long.
pub(crate) const RECONCILED_AFTER: Duration = Duration::from_secs(11);
/// If a probe gets no result, the scheduler repeats it this long after the probe's timeout.
const PROBE_LOST_AFTER: Duration = Duration::from_secs(5);
/// The longest wait for a load balancer's confirmation.
const CONFIRMED_AFTER: Duration = Duration::from_secs(30);
/// The longest interval at which the scheduler repeats the kill of a task.
const KILL_REPEATED_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Watch {
    /// When the task entered its state. `Staging` and `Starting` count as one.
    since: Time,
    /// Since when the task has been running and passing its health checks.
    up_since: Option<Time>,
    /// Whether clients may have been using the task when its kill was announced.
    must_drain: bool,
    /// Whether a load balancer was registered when the kill was announced.
    is_balanced: bool,
    /// When the task's app was removed. Load balancers no longer see it then, and cannot confirm.
    removed_at: Option<Time>,
    /// For each check, when the task was last probed in its current state.
    probed_at: BTreeMap<CheckId, Time>,
}

/// The times at which events were observed during the current leader's term. Create a new value for
/// each leader.
#[derive(Debug, Default)]
pub(crate) struct Timeouts {
    config: Config,
    /// Whether the results of probes always reach the leader at once.
    is_steady: bool,
    pub tenure: Tenure,
    /// Whether a load balancer is registered.
    pub has_balancer: bool,
    watches: BTreeMap<TaskId, Watch>,
    /// For each task, when the leader last sent a kill.
    signalled_at: BTreeMap<TaskId, Time>,
}

fn is_launching(task: &Task) -> bool {
    matches!(task.state(), TaskState::Staging | TaskState::Starting)
}

fn is_up(task: &Task) -> bool {
    let is_healthy = task.health.is_empty() || task.is_healthy() == Some(true);
    task.state() == TaskState::Running && is_healthy
}

fn unreachable_for(task: &Task, now: Now) -> Option<Duration> {
    let millis = now.wall.0 - task.unreachable_since?.0;
    u64::try_from(millis).ok().map(Duration::from_millis)
}

fn not_early(task: &Task, what: &str, waited: Duration, wait: Duration) -> Verdict {
    if waited + SLACK < wait {
        let found = format!("{} {what} after {waited:?}, not {wait:?}", task.id);
        return Err((EARLY, found));
    }
    Ok(())
}

pub(crate) fn not_late(what: impl Fn() -> String, waited: Duration, wait: Duration) -> Verdict {
    if waited.saturating_sub(SLACK) > wait {
        let found = format!("{} after {waited:?}; its time is {wait:?}", what());
        return Err((LATE, found));
    }
    Ok(())
}

impl Timeouts {
    pub fn new(config: Config, is_steady: bool) -> Timeouts {
        Timeouts {
            config,
            is_steady,
            ..Timeouts::default()
        }
    }

    fn min_uptime(&self, task: &Task) -> Duration {
        let own = task.definition.app.rollout.min_uptime;
        own.unwrap_or(self.config.min_uptime)
    }

    /// Updates the tracked timeouts after the tasks of an app have changed, and checks that none
    /// expired early. `earlier` contains the tasks before the change, and is empty for a new
    /// leader.
    pub fn on_tasks(&mut self, now: Now, view: &AppView, earlier: &Tasks) -> Verdict {
        for id in earlier.keys().filter(|id| !view.tasks.contains_key(*id)) {
            self.watches.remove(id);
        }
        for task in view.tasks.values() {
            let before = earlier.get(&task.id).map(|before| &**before);
            if let Some(before) = before {
                self.none_is_early(now, view, task, before)?;
            }
            let is_same = before.is_some_and(|before| {
                let is_killed_alike = before.kill.is_some() == task.kill.is_some();
                (before.reported == task.reported && is_killed_alike)
                    || (is_launching(before) && is_launching(task))
            });
            if !is_same {
                let is_running = |one: &Task| one.reported == TaskState::Running;
                let watch = Watch {
                    since: now.mono,
                    up_since: None,
                    must_drain: is_running(task) && before.is_some_and(is_running),
                    is_balanced: self.has_balancer,
                    removed_at: None,
                    probed_at: BTreeMap::new(),
                };
                self.watches.insert(task.id.clone(), watch);
            }
            let watch = self.watches.get_mut(&task.id).expect("it was added");
            if is_up(task) {
                watch.up_since.get_or_insert(now.mono);
            } else {
                watch.up_since = None;
            }
        }
        Ok(())
    }

    /// Called when the app of these tasks is no longer listed.
    pub fn on_removed(&mut self, now: Now, tasks: &Tasks) {
        for id in tasks.keys() {
            if let Some(watch) = self.watches.get_mut(id) {
                watch.removed_at = Some(now.mono);
            }
        }
    }

    fn none_is_early(&self, now: Now, view: &AppView, task: &Task, before: &Task) -> Verdict {
        let watch = &self.watches[&task.id];
        if before.kill.is_none() && task.kill == Some(KillCause::LaunchTimeout) {
            let waited = now.mono.since(watch.since);
            not_early(task, "is given up", waited, self.config.launch_timeout)?;
        }
        if before.awaits_min_uptime && !task.awaits_min_uptime {
            let uptime = now.mono.since(watch.up_since.unwrap_or(now.mono));
            not_early(task, "ends its trial", uptime, self.min_uptime(task))?;
        }
        // An app that waits for its deployment step still follows its previous unreachable
        // strategy.
        if task.is_inactive
            && !before.is_inactive
            && view.deployment.is_none()
            && self.tenure.jumped_at.is_none()
            && task.unreachable_since.is_some_and(|at| at <= now.wall)
            && let Some(waited) = unreachable_for(task, now)
        {
            // The stored timestamp may come from an earlier leader whose clock was ahead, which
            // makes the wait look too short. So also consider how long this leader has seen the
            // task as unreachable.
            let waited = waited.max(now.mono.since(watch.since));
            not_early(task, "is replaced", waited, limits(&view.definition.app).0)?;
        }
        Ok(())
    }

    pub fn on_probe(&mut self, now: Now, task: &Task, check: CheckId) -> Verdict {
        let Some(watch) = self.watches.get_mut(&task.id) else {
            return Ok(());
        };
        let previous = watch.probed_at.insert(check, now.mono);
        // Check the interval only after the first result that counts, because a task is probed more
        // often until then.
        if self.is_steady
            && let Some(previous) = previous
            && let CheckId::Health(index) = check
            && task.health[index].alive.is_some()
        {
            let interval = task.definition.app.health_checks[index].interval;
            not_early(task, "is probed again", now.mono.since(previous), interval)?;
        }
        Ok(())
    }

    /// Called when the leader sends a kill. `task` is `None` if the leader does not list it.
    /// `confirmed_for` is the time since the load balancer confirmed the task's removal.
    pub fn on_kill(
        &mut self,
        now: Now,
        task_id: &TaskId,
        task: Option<&Task>,
        confirmed_for: Duration,
    ) -> Verdict {
        self.signalled_at.insert(task_id.clone(), now.mono);
        let Some(task) = task else {
            return Ok(());
        };
        if task.kill.is_none() {
            let found = format!("{task_id} is signalled, but is not shown as being killed");
            return Err(("services.tasks-are-drained", found));
        }
        match self.watches.get(task_id) {
            Some(watch) if watch.must_drain => {
                let mut drained = now.mono.since(watch.since);
                if watch.is_balanced && self.has_balancer && drained + SLACK < CONFIRMED_AFTER {
                    let removed_for = watch.removed_at.map(|at| now.mono.since(at));
                    drained = drained.min(confirmed_for.max(removed_for.unwrap_or_default()));
                }
                not_early(task, "is signalled", drained, self.config.drain)
            }
            _ => Ok(()),
        }
    }

    /// Checks that no timeout is overdue. Call this only when [`Tenure::on_step`] returns `true`.
    pub fn none_is_late(&self, now: Now, view: &AppView) -> Verdict {
        let is_reconciled = self.tenure.subscribed_for(now) > RECONCILED_AFTER;
        for task in view.tasks.values() {
            let watch = &self.watches[&task.id];
            if task.reported != TaskState::Unreachable && task.kill.is_some() {
                self.kill_is_sent(now, task, watch)?;
            }
            if task.state() == TaskState::Running {
                self.probes_are_made(now, task, watch)?;
            }
            if is_reconciled {
                self.timeout_passes(now, view, task, watch)?;
            }
        }
        Ok(())
    }

    fn timeout_passes(&self, now: Now, view: &AppView, task: &Task, watch: &Watch) -> Verdict {
        let id = &task.id;
        if is_launching(task) {
            let waited = now.mono.since(watch.since);
            let what = || format!("{id} has not started");
            not_late(what, waited, self.config.launch_timeout)?;
        }
        if task.awaits_min_uptime
            && let Some(since) = watch.up_since
        {
            let what = || format!("{id} is on trial");
            not_late(what, now.mono.since(since), self.min_uptime(task))?;
        }
        if view.deployment.is_none()
            && self.tenure.jumped_at.is_none()
            && let Some(waited) = unreachable_for(task, now)
        {
            let (inactive_after, expunge_after) = limits(&view.definition.app);
            let what = || format!("{id} is unreachable, and is still awaited");
            if is_alive(task) {
                not_late(what, waited, inactive_after)?;
            } else if task.is_inactive {
                not_late(what, waited, expunge_after)?;
            }
        }
        Ok(())
    }

    fn kill_is_sent(&self, now: Now, task: &Task, watch: &Watch) -> Verdict {
        let (since, wait) = match self.signalled_at.get(&task.id) {
            Some(at) => (watch.since.max(*at), KILL_REPEATED_AFTER),
            None if watch.is_balanced => (watch.since, CONFIRMED_AFTER + 2 * self.config.drain),
            None => (watch.since, self.config.drain),
        };
        let waited = now.mono.since(since).min(self.tenure.subscribed_for(now));
        not_late(|| format!("{} is not signalled", task.id), waited, wait)
    }

    fn probes_are_made(&self, now: Now, task: &Task, watch: &Watch) -> Verdict {
        let app = &task.definition.app;
        let mut checks = Vec::new();
        for (index, check) in app.health_checks.iter().enumerate() {
            if !check.protocol.is_by_agent() {
                checks.push((CheckId::Health(index), check.interval, check.timeout));
            }
        }
        if !task.passed_readiness_check
            && let Some(check) = app.readiness_checks.first()
        {
            checks.push((CheckId::Readiness, check.interval, check.timeout));
        }
        for (check, interval, timeout) in checks {
            let since = watch.probed_at.get(&check).unwrap_or(&watch.since);
            let wait = match self.is_steady {
                true => interval,
                false => interval.max(timeout + PROBE_LOST_AFTER),
            };
            let what = || format!("{} has no probe of {check:?}", task.id);
            not_late(what, now.mono.since(*since), wait)?;
        }
        Ok(())
    }
}
