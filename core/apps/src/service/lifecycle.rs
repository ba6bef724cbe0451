//! The lifecycle of a task: its statuses, timeouts, kill and removal.

use super::backoff::elapsed;
use super::checks::why_killed;
use super::completion::may_complete;
use super::uptime::min_uptime;
use super::{Context, Service, Shared, Timer, record};
use crate::api::{Event, KillCause, Task};
use crate::definition::{Access, UnreachableStrategy};
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core::time::Now;
use tepui_workload::{check_result, ip_addresses, was_preempted};

/// The maximum number of IP addresses that are stored for a task.
const ADDRESSES_MAX: usize = 16;

/// What happens to an unreachable task next.
enum Stage {
    Deactivate,
    Expunge,
}

impl Service {
    /// Adds a new or restored task to the app and to the index of tasks by agent, and sets its
    /// timer. Does not store it.
    pub(super) fn add_task(&mut self, task: Arc<Task>, now: Now, shared: &mut Shared) {
        let on_agent = shared.by_agent.entry(task.agent.id.clone()).or_default();
        on_agent.insert(task.id.clone());
        shared.named.add_task(&task);
        self.set_deadline(&task, now, shared);
        self.tasks.insert(task);
    }

    /// Adds a stored task under a new leader, and resumes its kill or its checks.
    ///
    /// After a failover, timers and pending kills are gone, because they exist only in memory.
    pub(super) fn restore_task(&mut self, task: Arc<Task>, now: Now, shared: &mut Shared) {
        if task.kill.is_some() {
            // Drain the task again: the previous leader may have failed before the load balancers
            // received its event.
            shared.schedule_kill(&task, self.active.as_deref(), now);
        }
        self.start_checks(&task, now, shared);
        self.add_task(task, now, shared);
    }

    /// Applies a status from Mesos to one of this app's tasks: removes the task if it has ended,
    /// and otherwise records its state, IP addresses, check result and health. Ignores unknown
    /// tasks.
    pub fn on_status(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        use TaskState as S;
        let Some(before) = self.tasks.get(&status.task_id).cloned() else {
            return;
        };
        if status.state.is_over() {
            self.on_end(status, cx);
            return;
        }
        // Statuses are retried, so one may arrive after a newer state from reconciliation.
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
                if state == S::Unreachable {
                    task.unreachable_since.get_or_insert(now);
                } else {
                    task.unreachable_since = None;
                    task.is_inactive = false;
                }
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
        if !is_stale && let Some(is_healthy) = status.healthy {
            self.on_agent_check(status, is_healthy, cx);
        }
    }

    /// Reacts to a new state or address of a live task, which was `before` and is now `task`:
    /// updates its timers, checks and reservation, and emits an event if users can see a
    /// difference.
    fn on_change(&mut self, before: &Task, task: Arc<Task>, message: &str, cx: &mut Context<'_>) {
        assert_eq!(before.id, task.id, "both states must be of the same task");
        // One launch timeout covers both `Staging` and `Starting`, so it is not restarted between
        // them.
        if !(before.reported == TaskState::Staging && task.reported == TaskState::Starting) {
            self.set_deadline(&task, cx.now, cx.shared);
        }
        if task.reported != before.reported {
            self.start_checks(&task, cx.now, cx.shared);
        }
        if task.unreachable_since.is_some() {
            // Remove the unreachable agent from the pool, so that apps do not wait for its offers.
            cx.shared.pool.forget(&task.agent.id);
        } else if task.kill.is_some() {
            // Kills are not retried while a task is unreachable, so schedule the kill again.
            cx.shared
                .schedule_kill(&task, self.active.as_deref(), cx.now);
        }
        if matches!(task.reported, TaskState::Starting | TaskState::Running)
            && let Some(key) = &task.reservation
        {
            self.record_task_started(key, &task, cx);
        }
        // A task that returns after it was replaced may now break a constraint.
        if before.is_inactive && !task.is_inactive && self.breaks_constraint(&task) {
            self.mark_misplaced(cx);
        }
        if task.state() != before.state() || task.ip_addresses != before.ip_addresses {
            let message = message.into();
            cx.emit(Event::Status { task, message });
        }
    }

    /// Handles the status with which a task has ended: removes the task, records a failure for
    /// users if it crashed, was unhealthy or did not start in time, and delays the next launch
    /// (backoff) if the app itself caused the exit.
    fn on_end(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        use TaskState as S;
        assert!(status.state.is_over(), "the task must have ended");
        let is_preempted = was_preempted(status);
        if is_preempted {
            self.excuse_preemption(&status.task_id);
        }
        let Some(task) = self.remove_task(&status.task_id, status.state, cx) else {
            return;
        };
        if !is_preempted {
            self.record_freed(&task, cx.now);
        }
        if status.reason == Some(Reason::AgentDraining) {
            // A draining agent is not offered again, so apps must not wait for it.
            cx.shared.pool.forget(&task.agent.id);
        }
        // A new reservation has the id of its first task, and was requested on the same offers. If
        // those were rescinded, as a hold does, the reservation was never made: do not wait for it.
        if status.reason == Some(Reason::InvalidOffers)
            && let Some(key) = &task.reservation
            && **key == *task.id.as_str()
        {
            let timer = Timer::Reservation(self.id.clone(), Arc::clone(key));
            cx.set_timer(timer, Duration::ZERO);
        }
        let has_left = status.state == S::GoneByOperator
            || matches!(
                status.reason,
                Some(Reason::AgentDraining | Reason::AgentRemoved)
            );
        // The agent has left, so a rolling update must not wait to launch a replacement there.
        if has_left {
            self.remove_vacancy(&task.agent.id, cx);
        }
        let was_killed = status.state == S::Killed;
        let by_agent_check =
            was_killed && !is_preempted && task.kill.is_none() && status.healthy == Some(false);
        let is_unhealthy = by_agent_check || task.kill == Some(KillCause::Unhealthy);
        if by_agent_check {
            // Emit the event only for a kill that the agent's health check caused. If one of the
            // leader's own checks failed, the event was already emitted when the leader killed the
            // task.
            let reason = why_killed(&task);
            let task = Arc::clone(&task);
            cx.emit(Event::UnhealthyKill { task, reason });
        }
        // A rescinded offer, a drained agent or a lost connection is not the app's fault.
        let is_blameless = matches!(
            status.reason,
            Some(Reason::InvalidOffers | Reason::AgentDraining | Reason::MasterDisconnected)
        );
        let is_unexpected = task.kill.is_none() && !is_blameless && !is_preempted;
        let has_failed = is_unexpected && !was_killed && status.state != S::Finished;
        let failure = if is_unhealthy {
            Some(why_killed(&task))
        } else if task.kill == Some(KillCause::LaunchTimeout) {
            Some(String::from(
                "The task was killed: it did not start in time.",
            ))
        } else if has_failed {
            Some(status.message.clone())
        } else {
            None
        };
        if let Some(message) = &failure {
            self.record_failure(&task, message, cx.now);
        }
        // The app did not cause these exits, so they do not delay its next launch.
        let is_external = matches!(status.state, S::Killed | S::Unknown | S::GoneByOperator);
        // Back off only if this version is launched again. While a rolling update waits for
        // approval, that includes outdated tasks.
        let is_relaunched = !task.is_outdated || self.awaits_approval();
        let is_complete =
            task.definition.app.is_step() || (status.state == S::Finished && may_complete(&task));
        let backs_off =
            is_unexpected && !is_external && is_relaunched && !task.is_inactive && !is_complete;
        if backs_off || is_unhealthy {
            self.record_crash(&task);
        }
        if backs_off {
            self.back_off(&task, cx);
        }
        if backs_off || failure.is_some() {
            self.store(cx);
        }
        let message = status.message.clone();
        cx.emit(Event::Status { task, message });
    }

    /// Removes a task that cannot be running, without waiting for a status. It is replaced without
    /// backoff.
    ///
    /// This happens if its launch was never sent, or its agent has registered under a new id.
    /// `state` and `why` are the final state and the message in the status event that users see.
    pub fn give_up(&mut self, task_id: &TaskId, state: TaskState, why: &str, cx: &mut Context<'_>) {
        cx.shared.kills.remove(task_id);
        if let Some(task) = self.remove_task(task_id, state, cx) {
            let message = why.into();
            cx.emit(Event::Status { task, message });
        }
    }

    /// Removes a task that has ended from the app and from storage, with its timers, checks and
    /// index entries, and frees its reservation for the next task. Returns the task in the final
    /// `state`, or `None` if it is unknown. The caller emits the event.
    fn remove_task(
        &mut self,
        task_id: &TaskId,
        state: TaskState,
        cx: &mut Context<'_>,
    ) -> Option<Arc<Task>> {
        let mut task = self.tasks.remove(task_id)?;
        Arc::make_mut(&mut task).reported = state;
        record::delete_task(task_id, cx.step);
        cx.archive
            .release(&self.id, task.definition.version, cx.step);
        cx.shared.timers.cancel(&Timer::Task(task_id.clone()));
        cx.shared.balancers.forget_task(task_id);
        cx.shared.evacuations.on_task_ended(task_id);
        cx.shared.named.remove_task(&task);
        self.update_moves_without(&task, cx);
        self.stop_checks(&task, cx.shared);
        if let Some(on_agent) = cx.shared.by_agent.get_mut(&task.agent.id) {
            on_agent.remove(task_id);
            if on_agent.is_empty() {
                cx.shared.by_agent.remove(&task.agent.id);
                cx.shared.pool.forget_unless_offered(&task.agent.id);
            }
        }
        self.review_config_after_exit(&task, cx);
        self.record_completion(&task, cx);
        self.vacate_reservation(&task, cx);
        self.record_vacancy(&task, cx);
        // Without this task, the constraints may allow agents that they ruled out before.
        self.is_woken = true;
        Some(task)
    }

    /// Marks a task as being killed for `cause`, stops its checks, and schedules the kill for after
    /// load balancers have drained it. Returns the updated task, or `None` if it is unknown.
    pub fn kill(
        &mut self,
        task_id: &TaskId,
        cause: KillCause,
        cx: &mut Context<'_>,
    ) -> Option<Arc<Task>> {
        let before = Arc::clone(self.tasks.get(task_id)?);
        // A task that is already being killed keeps its first cause, unless only the new cause is
        // final. A final cause, such as a scale-down, lets the scheduler drop an unreachable task.
        let frees_number = is_final(cause)
            && cause != KillCause::Scaled
            && before.number.is_some()
            && before.kill == Some(KillCause::Scaled)
            && before.unreachable_since.is_some();
        if let Some(first) = before.kill
            && (is_final(first) || !is_final(cause))
            && !frees_number
        {
            return Some(before);
        }
        *cx.budget = cx.budget.saturating_sub(1);
        let task = self.update(task_id, cx, |task| task.kill = Some(cause))?;
        if cause == KillCause::Scaled
            && let Some(key) = &task.reservation
        {
            self.stop_reservation(key, cx);
        }
        if cause == KillCause::Scaled {
            self.give_up_number(&task, cx);
        }
        self.stop_checks(&task, cx.shared);
        self.set_deadline(&task, cx.now, cx.shared);
        cx.shared
            .schedule_kill(&task, self.active.as_deref(), cx.now);
        if task.state() != before.state() {
            let task = Arc::clone(&task);
            let message = String::from(cause.explanation());
            cx.emit(Event::Status { task, message });
        }
        Some(task)
    }

    /// Sets or cancels the task's timer for its current state: the launch timeout, the minimum
    /// uptime, or the next stage of the unreachable strategy.
    ///
    /// Call this when the task's state changes. [`Self::on_task_timer`] then kills a task that did
    /// not start in time, counts a running task as ready, or replaces an unreachable task.
    pub(super) fn set_deadline(&self, task: &Task, now: Now, shared: &mut Shared) {
        let after = match task.state() {
            TaskState::Staging | TaskState::Starting => Some(shared.config.launch_timeout),
            // A new leader restarts the minimum uptime, because its wall clock may be ahead.
            TaskState::Running if task.awaits_min_uptime && task.is_up() => {
                Some(min_uptime(&task.definition.app, &shared.config))
            }
            _ => self.next_stage(task, now, shared).map(|(_, after)| after),
        };
        let timer = Timer::Task(task.id.clone());
        match after {
            Some(after) => shared.timers.set(timer, now.mono + after),
            None => shared.timers.cancel(&timer),
        }
    }

    /// Returns what happens next to an unreachable task, and after how long. By the app's
    /// unreachable strategy, it is first deactivated (a replacement starts) and later expunged
    /// (forgotten). A task that is no longer wanted is expunged at once. Returns `None` if the task
    /// is reachable, or is never replaced.
    fn next_stage(&self, task: &Task, now: Now, shared: &Shared) -> Option<(Stage, Duration)> {
        let passed = elapsed(task.unreachable_since?, now);
        if task.definition.app.has_mounts() {
            match shared.named.current_access(task) {
                // Its volumes were replaced, or it has ended with its agent's previous id.
                None => return Some((Stage::Expunge, Duration::ZERO)),
                Some(Access::Read) => {}
                // Only its record keeps the next writer from starting when its agent returns.
                Some(Access::Concurrent | Access::Exclusive) => return None,
            }
        }
        if self.holds_number_in_absence(task) {
            return None;
        }
        // An unreachable task that is no longer wanted is forgotten at once, because a kill cannot
        // reach it. If the task returns, it is killed as an unknown task.
        let is_unwanted = task
            .kill
            .is_some_and(|cause| is_final(cause) || task.is_inactive);
        // If the app was removed and created again, the task's volume may no longer belong to it.
        // The app then does not wait for the unreachable task to return.
        let has_lost_volume = task
            .reservation
            .as_ref()
            .is_some_and(|key| self.agent_of(key).is_none());
        if is_unwanted || has_lost_volume {
            return Some((Stage::Expunge, Duration::ZERO));
        }
        let Some(active) = &self.active else {
            // The app was removed.
            return Some((Stage::Expunge, Duration::ZERO));
        };
        let UnreachableStrategy::Enabled {
            inactive_after,
            expunge_after,
        } = active.app.unreachable
        else {
            return None;
        };
        Some(if task.is_inactive {
            (Stage::Expunge, expunge_after.saturating_sub(passed))
        } else {
            (Stage::Deactivate, inactive_after.saturating_sub(passed))
        })
    }

    /// Handles a task's timer from [`Self::set_deadline`], whose meaning depends on the task's
    /// state. A starting task has missed its launch timeout, and is killed. A running task has
    /// reached its minimum uptime. An unreachable task is deactivated (a replacement starts), or
    /// later expunged (forgotten).
    pub fn on_task_timer(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get(task_id) else {
            return;
        };
        if matches!(task.state(), TaskState::Staging | TaskState::Starting) {
            self.kill(task_id, KillCause::LaunchTimeout, cx);
            return;
        }
        if task.state() == TaskState::Running {
            let warms_up = task.definition.app.rollout.warms_up;
            self.update(task_id, cx, |task| task.awaits_min_uptime = false);
            if warms_up {
                cx.emit(Event::RoutesChanged(Some(self.id.clone())));
            }
            return;
        }
        match self.next_stage(task, cx.now, cx.shared) {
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
                    self.record_failure(&task, message, cx.now);
                    self.store(cx);
                }
            }
            None => {}
        }
    }

    /// Marks a task to be moved to another agent if `is_due` says that maintenance of its agent is
    /// near, and unmarks it otherwise. Returns whether the task can leave the agent without loss,
    /// which a task with persistent volumes cannot.
    ///
    /// The scheduler uses the result to accept or decline the master's request to vacate the agent
    /// (an inverse offer).
    pub fn evacuate(&mut self, task_id: &TaskId, is_due: bool) -> bool {
        let Some(task) = self.tasks.get(task_id) else {
            return true;
        };
        let app = &task.definition.app;
        // A task of an every-agent app cannot move to another agent, but it may be stopped anyway,
        // because that loses no data.
        let can_move = !app.is_bound_to_host() && !app.every_agent && !app.is_step();
        let loses_nothing = app.every_agent;
        // A move that a user requested also sets `is_evacuating`, so do not clear that flag while
        // such a move is in progress.
        let is_due = is_due || self.moves.contains(task_id);
        if can_move && task.is_evacuating != is_due {
            self.tasks
                .modify(task_id, |task| task.is_evacuating = is_due);
        }
        can_move || loses_nothing
    }
}

/// Whether a task that is killed for this `cause` is unwanted no matter what happens to it. The
/// scheduler can then forget the task even while it is unreachable.
fn is_final(cause: KillCause) -> bool {
    matches!(
        cause,
        KillCause::Requested | KillCause::Scaled | KillCause::Removed
    )
}
