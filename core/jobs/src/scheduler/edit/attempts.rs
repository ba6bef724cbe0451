//! Handles each attempt of a job's run, from the launch of its task until the attempt has a result.

use super::{Edit, later};
use crate::api::status::UsedIds;
use crate::scheduler::spec;
use crate::{Attempt, AttemptEnd, Ending, OnLost, OnPreempted, Outcome, Output, Phase, Run};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::TaskInfo;
use tepui_core::time::{Wall, doubled};
use tepui_workload::attempts::{self, DRAINED, End, FRAMEWORK_REMOVED};
use tepui_workload::{Agent, Placement};

/// How many attempts a run keeps in its list.
const ATTEMPTS_MAX: usize = 10;

/// A drain counts as a failure once a run was drained or preempted this often. Otherwise a run that
/// is longer than the time between two automatic drains would block its job forever.
const REQUEUES_MAX: u32 = 20;

/// The delay after the second dropped launch in a row. It doubles up to [`DROP_WAIT_MAX`].
const DROP_WAIT_FIRST: Duration = Duration::from_millis(100);
const DROP_WAIT_MAX: Duration = Duration::from_secs(5);

impl Edit<'_> {
    /// Records that the run `id` is being launched, and returns the task to launch. Returns `None`
    /// if the run is not queued.
    pub(in crate::scheduler) fn launch(
        &mut self,
        id: u64,
        placement: &Placement,
        is_live: impl Fn(&TaskId) -> bool,
    ) -> Option<Arc<TaskInfo>> {
        let status = &mut *self.status;
        let mut runs = status.state.runs.iter_mut();
        let run = runs.find(|run| run.id == id && run.is_queued())?;
        let job = &status.job;
        let is_recorded = |task_id: &TaskId| {
            let mut attempts = status.history.iter().flat_map(|record| &record.attempts);
            attempts.any(|attempt| attempt.task_id == *task_id)
        };
        // Skip task ids that were used before. Otherwise a late status update of the earlier task
        // would be mistaken for an update of the new task.
        let mut ids = (run.next_task..u32::MAX)
            .map(|number| (number, spec::task_id(job, run, number)))
            .filter(|(_, task_id)| !is_live(task_id) && !is_recorded(task_id));
        let (number, task_id) = ids.next()?;
        run.next_task = number + 1;
        status.state.used_ids.include(UsedIds {
            due: run.due,
            numbers: run.next_task,
        });
        if run.attempts.len() == ATTEMPTS_MAX {
            run.attempts.remove(0);
        }
        run.attempts.push(Attempt {
            task_id: task_id.clone(),
            agent_id: placement.agent.id.clone(),
            hostname: placement.agent.hostname.clone(),
            launched: self.context.now,
            started: None,
            end: None,
            elements: 0,
        });
        run.phase = Phase::Launched;
        run.reported = None;
        run.reached_agent = false;
        run.framework_id = self.context.framework_id.cloned();
        run.agent_limit = if job.executor.is_empty() {
            job.time_limit
        } else {
            // Agents do not enforce the limit for a custom executor.
            None
        };
        run.counted_agent = job.counts_agents().then(|| Agent::clone(&placement.agent));
        self.metrics.launches += 1;
        let mut spec = spec::of(job, run, &task_id, &placement.agent.hostname);
        self.context.config.user.apply(&mut spec);
        self.context.volumes.resolve(&mut spec);
        Some(spec.into_task(task_id, placement))
    }

    /// Records that the task exists on a reachable agent. `running_at` is set if its command is
    /// running.
    pub(in crate::scheduler) fn on_alive(
        &mut self,
        task_id: &TaskId,
        is_on_agent: bool,
        running_at: Option<Wall>,
    ) {
        let job = Arc::clone(&self.status.job);
        let Some(run) = self.run_of(task_id) else {
            return;
        };
        run.reached_agent |= is_on_agent;
        let Some(attempt) = run.attempts.last_mut() else {
            return;
        };
        let is_first = attempt.started.is_none() && running_at.is_some();
        attempt.started = attempt.started.or(running_at);
        run.phase = match attempt.started {
            Some(_) => Phase::Running,
            None => Phase::Launched,
        };
        if is_first {
            let due = run.due;
            let attempt = attempt.clone();
            if !run.is_repeated() {
                self.metrics.add_start(due, self.context.now);
            }
            self.step.emit(Output::Started { job, due, attempt });
        }
    }

    /// Handles an unreachable task. Returns whether the attempt was given up, although its task may
    /// still run.
    pub(in crate::scheduler) fn on_unreachable(&mut self, task_id: &TaskId) -> bool {
        if let Some(run) = self.run_of(task_id) {
            run.phase = Phase::Unreachable;
        }
        let gives_up = self.status.job.on_lost == OnLost::Retry;
        if gives_up {
            let end = self.end_now(Ending::Lost, "The agent is unreachable");
            self.end_attempt(task_id, end);
        }
        gives_up
    }

    /// Handles the end of a task. `at` is the time in its last status.
    pub(in crate::scheduler) fn on_end(&mut self, task_id: &TaskId, end: End, at: Wall) {
        use attempts::Ending as E;
        let how = match end.how {
            E::NotStarted => return self.on_not_started(task_id),
            E::FrameworkRemoved => return self.on_framework_removed(task_id),
            E::Forgotten => {
                return self.end_attempt(task_id, self.end_now(Ending::Lost, &end.message));
            }
            E::Succeeded => Ending::Succeeded,
            E::Failed | E::IdInUse => Ending::Failed,
            E::TimedOut => Ending::TimedOut,
            E::Killed | E::Drained => Ending::Killed,
            E::Preempted => Ending::Preempted,
            E::Lost => Ending::Lost,
        };
        let ended = AttemptEnd {
            at,
            how,
            exit: end.exit,
            message: end.message,
        };
        if end.how == E::Drained {
            self.on_drained(task_id, ended, end.may_have_run);
        } else {
            self.on_task_end(task_id, ended);
        }
    }

    /// Handles a launch whose command never ran. It does not count as an attempt.
    fn on_not_started(&mut self, task_id: &TaskId) {
        let now = self.context.now;
        let Some(run) = self.run_of(task_id) else {
            return;
        };
        run.reached_agent = false;
        run.attempts.pop();
        let wait = match run.drops {
            0 => Duration::ZERO,
            drops => doubled(DROP_WAIT_FIRST, drops - 1, DROP_WAIT_MAX),
        };
        run.drops = run.drops.saturating_add(1);
        run.counted_agent = None;
        // A scheduled run must not start before its scheduled time. That time has passed on this
        // leader's clock, but the next leader's clock may be behind.
        let earliest = if run.cause.is_scheduled() {
            run.due
        } else {
            now
        };
        let not_before = later(now, wait).max(earliest);
        run.phase = Phase::Queued { not_before };
        self.metrics.dropped_launches += 1;
    }

    /// Handles a task that a drain has killed. The run is queued again without using a retry,
    /// unless the job has no retries at all: its command must then not start twice.
    fn on_drained(&mut self, task_id: &TaskId, mut end: AttemptEnd, may_have_run: bool) {
        let job = Arc::clone(&self.status.job);
        let Some(run) = self.run_of(task_id) else {
            return;
        };
        if run.is_killed {
            return self.end_attempt(task_id, end);
        }
        if let Some(status) = run.reported {
            return self.end_as_reported(task_id, status);
        }
        let is_final = may_have_run && job.retries == 0;
        let mut message = String::from(DRAINED);
        if is_final {
            message.push_str(", and a job without retries is not repeated");
        }
        if !end.message.is_empty() {
            message = format!("{message}: {}", end.message);
        }
        end.message = message;
        if is_final || job.disabled || run.preemptions >= REQUEUES_MAX {
            return self.end_attempt(task_id, end);
        }
        end.how = Ending::Preempted;
        let attempt = run.attempts.last_mut().expect("the run has a task");
        attempt.end = Some(end);
        requeue(run);
    }

    /// Handles a task whose framework was removed. The masters keep no record of it, so the command
    /// may have finished, or may still run on an agent that is cut off. Unless the job retries lost
    /// tasks, the run ends as if a user had killed it.
    fn on_framework_removed(&mut self, task_id: &TaskId) {
        let may_double = self.status.job.on_lost == OnLost::Retry;
        if let Some(run) = self.run_of(task_id) {
            run.is_killed |= !may_double;
        }
        let end = self.end_now(Ending::Lost, FRAMEWORK_REMOVED);
        self.end_attempt(task_id, end);
    }

    /// Records how an attempt's task ended. An asynchronous job still has to report its result.
    fn on_task_end(&mut self, task_id: &TaskId, end: AttemptEnd) {
        let is_async = self.status.job.is_async;
        let Some(run) = self.run_of(task_id) else {
            return;
        };
        match run.reported {
            // The work is done, so the run must not be queued again.
            Some(status) if end.how == Ending::Preempted => self.end_as_reported(task_id, status),
            _ if end.how != Ending::Succeeded => self.end_attempt(task_id, end),
            Some(status) => self.end_as_reported(task_id, status),
            None if is_async && !run.is_killed => run.phase = Phase::AwaitingReport,
            None => self.end_attempt(task_id, end),
        }
    }

    /// Records the result that an asynchronous job reported. The attempt ends only when its task
    /// has stopped too, so that the next attempt cannot overlap it.
    pub(in crate::scheduler) fn on_report(&mut self, task_id: &TaskId, status: i32) {
        match self.run_of(task_id) {
            Some(run) if run.phase != Phase::AwaitingReport => run.reported = Some(status),
            _ => self.end_as_reported(task_id, status),
        }
    }

    pub(in crate::scheduler) fn on_progress(&mut self, task_id: &TaskId, elements: u64) {
        if let Some(attempt) = self.run_of(task_id).and_then(|run| run.attempts.last_mut()) {
            attempt.elements = attempt.elements.saturating_add(elements);
        }
    }

    /// Marks all open runs as killed, and returns their number. Each ends as soon as its task has
    /// stopped.
    pub(in crate::scheduler) fn kill(&mut self) -> usize {
        self.cancel_held_times();
        let count = self.status.runs().len();
        let mut awaited = alloc::vec::Vec::new();
        for run in &mut self.status.state.runs {
            run.is_killed = true;
            // An attempt that only waits for its report has no task to kill, so it ends now.
            if run.task().is_none()
                && let Some(attempt) = run.current()
            {
                awaited.push(attempt.task_id.clone());
            }
        }
        for task_id in awaited {
            let end = self.end_now(Ending::Killed, "Killed before the result was reported");
            self.end_attempt(&task_id, end);
        }
        count
    }

    /// Ends the current attempt, and either schedules a retry or ends the run.
    pub(in crate::scheduler) fn end_attempt(&mut self, task_id: &TaskId, end: AttemptEnd) {
        let job = Arc::clone(&self.status.job);
        let now = self.context.now;
        let config = self.context.config;
        let Some(run) = self.run_of(task_id) else {
            return;
        };
        let Some(attempt) = run.attempts.last_mut() else {
            return;
        };
        let id = run.id;
        let how = end.how;
        attempt.end = Some(end);
        if how == Ending::Succeeded {
            return self.close(id, Outcome::Succeeded);
        }
        let may_requeue = job.on_preempted == OnPreempted::Requeue;
        if how == Ending::Preempted && may_requeue && !run.is_killed && !job.disabled {
            return requeue(run);
        }
        run.failures = run.failures.saturating_add(1);
        if run.failures > job.retries || run.is_killed || job.disabled {
            return self.close(id, Outcome::Failed);
        }
        let at = match (how, job.on_lost) {
            (Ending::Lost, OnLost::Retry) => now,
            _ => later(now, job.retry_delay.unwrap_or(config.retry_delay)),
        };
        let attempt = attempt.clone();
        let not_before = if run.cause.is_scheduled() {
            at.max(run.due)
        } else {
            at
        };
        run.phase = Phase::Queued { not_before };
        run.drops = 0;
        run.counted_agent = None;
        self.metrics.retries += 1;
        self.step.emit(Output::Retrying { job, attempt, at });
    }

    /// Builds the record of an attempt's end at the current time. It is used when the scheduler
    /// decides on the outcome itself, so it has no exit status.
    pub(in crate::scheduler) fn end_now(&self, how: Ending, message: &str) -> AttemptEnd {
        AttemptEnd {
            at: self.context.now,
            how,
            exit: None,
            message: String::from(message),
        }
    }

    fn end_as_reported(&mut self, task_id: &TaskId, status: i32) {
        let how = if status == 0 {
            Ending::Succeeded
        } else {
            Ending::Failed
        };
        let end = AttemptEnd {
            exit: Some(status),
            ..self.end_now(how, &format!("The job reported status {status}"))
        };
        self.end_attempt(task_id, end);
    }

    fn run_of(&mut self, task_id: &TaskId) -> Option<&mut Run> {
        let mut runs = self.status.state.runs.iter_mut();
        runs.find(|run| run.current().is_some_and(|one| one.task_id == *task_id))
    }
}

/// Queues a preempted or drained run again. It keeps its place, which depends on its scheduled
/// time.
fn requeue(run: &mut Run) {
    let not_before = if run.cause.is_scheduled() {
        run.due
    } else {
        Wall(0)
    };
    run.phase = Phase::Queued { not_before };
    run.preemptions = run.preemptions.saturating_add(1);
    run.drops = 0;
    run.counted_agent = None;
}
