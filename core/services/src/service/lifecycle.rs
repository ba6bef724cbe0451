//! The life of a task: its statuses, its timeouts, its kill and its end.

use super::backoff::elapsed;
use super::checks::why_killed;
use super::uptime::min_uptime;
use super::{Context, Service, Shared, Timer, record};
use crate::api::{Event, KillCause, Task};
use crate::definition::UnreachableStrategy;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core::time::Now;
use tepui_workload::{check_result, ip_addresses};

/// The most addresses that are stored for a task.
const ADDRESSES_MAX: usize = 16;

/// What happens to an unreachable task next.
enum Stage {
    Deactivate,
    Expunge,
}

impl Service {
    /// Adds a new or a stored task.
    pub(super) fn add_task(&mut self, task: Arc<Task>, now: Now, shared: &mut Shared) {
        let on_agent = shared.by_agent.entry(task.agent.id.clone()).or_default();
        on_agent.insert(task.id.clone());
        self.set_deadline(&task, now, shared);
        self.tasks.insert(task);
    }

    pub(super) fn restore_task(&mut self, task: Arc<Task>, now: Now, shared: &mut Shared) {
        if task.kill.is_some() {
            // The earlier leader may have failed before the load balancers received its event.
            shared.schedule_kill(&task, now);
        }
        self.start_checks(&task, now, shared);
        self.add_task(task, now, shared);
    }

    /// Handles a status of one of this app's tasks.
    pub fn on_status(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        use TaskState as S;
        let Some(before) = self.tasks.get(&status.task_id).cloned() else {
            return;
        };
        if status.state.is_over() {
            self.on_end(status, cx);
            return;
        }
        // Statuses are repeated, and may be older than an answer to a reconciliation.
        let is_stale = status.state < before.reported && before.reported != S::Unreachable;
        let state = if is_stale {
            before.reported
        } else {
            status.state
        };
        let mut addresses = ip_addresses(status);
        addresses.truncate(ADDRESSES_MAX);
        let has_new_addresses = !addresses.is_empty() && addresses != before.ip_addresses;
        if state != before.reported || has_new_addresses {
            let now = cx.now.wall;
            let change = |task: &mut Task| {
                task.reported = state;
                if has_new_addresses {
                    task.ip_addresses = addresses;
                }
                if state == S::Running {
                    task.started_at.get_or_insert(now);
                }
                let since = task.unreachable_since.or(Some(now));
                task.unreachable_since = since.filter(|_| state == S::Unreachable);
                task.is_inactive &= state == S::Unreachable;
            };
            if let Some(task) = self.update(&status.task_id, cx, change) {
                self.on_change(&before, task, &status.message, cx);
            }
        }
        if before.definition.app.check.is_some()
            && let Some(seen) = check_result(status).filter(|seen| *seen != before.check)
            && !is_stale
        {
            self.update(&status.task_id, cx, |task| task.check = seen);
        }
        if let Some(is_healthy) = status.healthy.filter(|_| !is_stale) {
            self.on_agent_check(status, is_healthy, cx);
        }
    }

    fn on_change(&mut self, before: &Task, task: Arc<Task>, message: &str, cx: &mut Context<'_>) {
        // The launch timeout covers both of the states before `Running`.
        if !(before.reported == TaskState::Staging && task.reported == TaskState::Starting) {
            self.set_deadline(&task, cx.now, cx.shared);
        }
        if task.reported != before.reported {
            self.start_checks(&task, cx.now, cx.shared);
        }
        if task.unreachable_since.is_some() {
            cx.shared.pool.forget(&task.agent.id);
        } else if task.kill.is_some() {
            // Kills are not repeated while a task is unreachable.
            cx.shared.schedule_kill(&task, cx.now);
        }
        if matches!(task.reported, TaskState::Starting | TaskState::Running)
            && let Some(key) = &task.reservation
        {
            self.note_run(key, cx);
        }
        if before.is_inactive && !task.is_inactive && self.is_contested(&task) {
            self.find_misplaced(cx);
        }
        if task.state() != before.state() || task.ip_addresses != before.ip_addresses {
            let message = message.into();
            cx.emit(Event::Status { task, message });
        }
    }

    fn on_end(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        use TaskState as S;
        let Some(task) = self.remove_task(&status.task_id, status.state, cx) else {
            return;
        };
        if status.reason == Some(Reason::AgentDraining) {
            // A draining agent is not offered again, so apps must not wait for it.
            cx.shared.pool.forget(&task.agent.id);
        }
        let has_left = status.state == S::GoneByOperator
            || matches!(
                status.reason,
                Some(Reason::AgentDraining | Reason::AgentRemoved)
            );
        if has_left {
            self.remove_vacancy(&task.agent.id, cx);
        }
        let was_killed = status.state == S::Killed;
        let by_agent_check = was_killed && task.kill.is_none() && status.healthy == Some(false);
        let is_unhealthy = by_agent_check || task.kill == Some(KillCause::Unhealthy);
        let unhealthy = is_unhealthy.then(|| why_killed(&task));
        if let Some(reason) = unhealthy.clone().filter(|_| by_agent_check) {
            let task = Arc::clone(&task);
            cx.emit(Event::UnhealthyKill { task, reason });
        }
        // A race with a rescinded offer or a lost connection is no fault of the app.
        let is_blameless = matches!(
            status.reason,
            Some(Reason::InvalidOffers | Reason::AgentDraining | Reason::MasterDisconnected)
        );
        let is_unexpected = task.kill.is_none() && !is_blameless;
        let has_failed = is_unexpected && !was_killed && status.state != S::Finished;
        let message = match task.kill {
            _ if is_unhealthy => unhealthy.as_deref(),
            Some(KillCause::LaunchTimeout) => {
                Some("The task was killed: it did not start in time.")
            }
            _ => has_failed.then_some(&*status.message),
        };
        if let Some(message) = message {
            self.note_failure(&task, message, cx.now);
        }
        let counts = !matches!(status.state, S::Killed | S::Unknown | S::GoneByOperator);
        // While an upgrade is held, outdated tasks are launched again too.
        let is_relaunched = !task.is_outdated || self.is_held();
        let backs_off = is_unexpected && counts && is_relaunched && !task.is_inactive;
        if backs_off || is_unhealthy {
            self.note_crash(&task);
        }
        if backs_off {
            self.back_off(&task, cx);
        }
        if backs_off || message.is_some() {
            self.store(cx);
        }
        let message = status.message.clone();
        cx.emit(Event::Status { task, message });
    }

    /// Forgets a task that cannot be running, without a status. It is replaced at once.
    pub fn give_up(&mut self, task_id: &TaskId, state: TaskState, why: &str, cx: &mut Context<'_>) {
        cx.shared.kills.remove(task_id);
        if let Some(task) = self.remove_task(task_id, state, cx) {
            let message = why.into();
            cx.emit(Event::Status { task, message });
        }
    }

    /// Forgets a task, and returns it in its last state.
    fn remove_task(
        &mut self,
        task_id: &TaskId,
        state: TaskState,
        cx: &mut Context<'_>,
    ) -> Option<Arc<Task>> {
        let mut task = self.tasks.remove(task_id)?;
        Arc::make_mut(&mut task).reported = state;
        record::delete_task(task_id, cx.step);
        (cx.archive).release(&self.id, task.definition.version, cx.step);
        cx.shared.timers.cancel(&Timer::Task(task_id.clone()));
        cx.shared.balancers.forget_task(task_id);
        self.stop_checks(&task, cx.shared);
        if let Some(on_agent) = cx.shared.by_agent.get_mut(&task.agent.id) {
            on_agent.remove(task_id);
            if on_agent.is_empty() {
                cx.shared.by_agent.remove(&task.agent.id);
                cx.shared.pool.forget_unless_offered(&task.agent.id);
            }
        }
        self.note_service(&task, cx);
        self.vacate_reservation(&task, cx);
        self.note_vacancy(&task, cx);
        // The constraints may allow an agent now that they have ruled out before.
        self.is_woken = true;
        Some(task)
    }

    /// Announces the kill, and sends it after the time for draining. Returns the task.
    pub fn kill(
        &mut self,
        task_id: &TaskId,
        cause: KillCause,
        cx: &mut Context<'_>,
    ) -> Option<Arc<Task>> {
        let before = Arc::clone(self.tasks.get(task_id)?);
        if before
            .kill
            .is_some_and(|first| is_final(first) || !is_final(cause))
        {
            return Some(before);
        }
        *cx.budget = cx.budget.saturating_sub(1);
        let task = self.update(task_id, cx, |task| task.kill = Some(cause))?;
        self.stop_checks(&task, cx.shared);
        self.set_deadline(&task, cx.now, cx.shared);
        cx.shared.schedule_kill(&task, cx.now);
        if task.state() != before.state() {
            let task = Arc::clone(&task);
            let message = String::from(cause.explanation());
            cx.emit(Event::Status { task, message });
        }
        Some(task)
    }

    /// Sets or cancels the task's timer for its present state.
    pub(super) fn set_deadline(&self, task: &Task, now: Now, shared: &mut Shared) {
        let after = match task.state() {
            TaskState::Staging | TaskState::Starting => Some(shared.config.launch_timeout),
            // A new leader begins the trial again, because its wall clock may be ahead.
            TaskState::Running if task.is_on_trial && task.is_up() => {
                Some(min_uptime(&task.definition.app, &shared.config))
            }
            _ => self.next_stage(task, now).map(|(_, after)| after),
        };
        let timer = Timer::Task(task.id.clone());
        match after {
            Some(after) => shared.timers.set(timer, now.mono + after),
            None => shared.timers.cancel(&timer),
        }
    }

    fn next_stage(&self, task: &Task, now: Now) -> Option<(Stage, Duration)> {
        let passed = elapsed(task.unreachable_since?, now);
        // A kill cannot reach the task. It is killed as an unknown one if it returns.
        let is_unwanted = task
            .kill
            .is_some_and(|cause| is_final(cause) || task.is_inactive);
        // An app that was removed and created again does not wait for its former volumes.
        let has_lost_volume =
            (task.reservation.as_ref()).is_some_and(|key| self.agent_of(key).is_none());
        let is_given_up = is_unwanted || has_lost_volume;
        let Some(active) = self.active.as_ref().filter(|_| !is_given_up) else {
            return Some((Stage::Expunge, Duration::ZERO));
        };
        let UnreachableStrategy::Enabled {
            inactive_after,
            expunge_after,
        } = active.app.unreachable
        else {
            return None;
        };
        Some(match task.is_inactive {
            false => (Stage::Deactivate, inactive_after.saturating_sub(passed)),
            true => (Stage::Expunge, expunge_after.saturating_sub(passed)),
        })
    }

    pub fn on_task_timer(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get(task_id) else {
            return;
        };
        if matches!(task.state(), TaskState::Staging | TaskState::Starting) {
            self.kill(task_id, KillCause::LaunchTimeout, cx);
            return;
        }
        if task.state() == TaskState::Running {
            self.update(task_id, cx, |task| task.is_on_trial = false);
            return;
        }
        match self.next_stage(task, cx.now) {
            Some((Stage::Deactivate, _)) => {
                if let Some(task) = self.update(task_id, cx, |task| task.is_inactive = true) {
                    self.set_deadline(&task, cx.now, cx.shared);
                    self.is_woken = true;
                }
            }
            Some((Stage::Expunge, _)) => {
                cx.shared.kills.remove(task_id);
                let task = self.remove_task(task_id, TaskState::Unreachable, cx);
                if let Some(task) = task.filter(|task| task.kill.is_none()) {
                    let message = "The task was given up: its agent is unreachable.";
                    self.note_failure(&task, message, cx.now);
                    self.store(cx);
                }
            }
            None => {}
        }
    }

    /// Marks a task whose agent is due for maintenance, or is not any more. Returns whether the
    /// task will have left the agent.
    pub fn evacuate(&mut self, task_id: &TaskId, is_due: bool) -> bool {
        let Some(task) = self.tasks.get(task_id) else {
            return true;
        };
        let app = &task.definition.app;
        // A task on every agent has nowhere to go, and nothing to lose.
        let can_move = !app.is_resident() && !app.every_agent;
        let loses_nothing = app.every_agent;
        let is_due = is_due || self.moves.contains_key(task_id);
        if can_move && task.is_evacuating != is_due {
            self.tasks
                .modify(task_id, |task| task.is_evacuating = is_due);
        }
        can_move || loses_nothing
    }
}

/// Whether the task is unwanted even if no other one may start while it is unreachable.
fn is_final(cause: KillCause) -> bool {
    matches!(
        cause,
        KillCause::Requested | KillCause::Scaled | KillCause::Removed
    )
}
