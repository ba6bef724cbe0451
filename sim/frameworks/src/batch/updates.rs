//! Handles the status updates of the batch framework's tasks.

use super::record::{Launch, Outcome, Record};
use super::{Batch, Run, Timer};
use tepui_core::frameworks::Context;
use tepui_core::ids::TaskId;
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::scheduler::{KillCause, Notice};
use tepui_core::time::{Now, doubled};

impl Batch {
    pub(super) fn on_update(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        let Some((job, attempt)) = self.config.task.parse(&status.task_id) else {
            self.on_foreign(status, cx);
            return;
        };
        let outstanding = self.outstanding.get(&job);
        let run = outstanding.and_then(|outstanding| outstanding.run.as_ref());
        if run.is_none_or(|run| run.attempt != attempt) {
            self.on_earlier(job, attempt, status, cx);
            return;
        }
        if !self.note_state(cx.now, job, status.state) {
            return;
        }
        cx.notice(Notice::task(status));
        if status.state == TaskState::Finished {
            self.finish(job, attempt, Outcome::Finished, cx);
        } else if status.state.is_over() {
            self.fail(job, attempt, cx);
        }
    }

    /// Stores a new state of the job's task. Returns false if the state is not new.
    fn note_state(&mut self, now: Now, job: u64, state: TaskState) -> bool {
        use TaskState as S;
        let Some(outstanding) = self.outstanding.get_mut(&job) else {
            return false;
        };
        let Some(run) = outstanding.run.as_mut() else {
            return false;
        };
        // A master's answer to a reconciliation may contain an older state. Ignore it.
        let behind = matches!(run.state, S::Running | S::Killing)
            && matches!(state, S::Staging | S::Starting);
        if run.state == state || behind {
            return false;
        }
        run.state = state;
        run.started |= matches!(state, S::Starting | S::Running | S::Killing);
        if state == S::Running && !outstanding.ran {
            outstanding.ran = true;
            let wait = now.mono.since(outstanding.since);
            self.waits.jobs += 1;
            self.waits.sum = self.waits.sum.saturating_add(wait);
            self.waits.max = self.waits.max.max(wait);
        }
        if state == S::Unreachable {
            let at = now.mono + self.config.unreachable_replace_after;
            self.timers.set(Timer::Replace(job), at);
        } else {
            self.timers.cancel(&Timer::Replace(job));
        }
        true
    }

    /// Ends the job permanently.
    fn finish(&mut self, job: u64, attempt: u64, how: Outcome, cx: &mut Context<'_>) {
        let Some(outstanding) = self.outstanding.get(&job) else {
            return;
        };
        let attempts = u32::try_from(outstanding.attempts).unwrap_or(u32::MAX);
        self.end_run(job, attempt, how);
        cx.persist(&Record::Ended { job, attempt, how });
        cx.notice(Notice::JobOver {
            job,
            finished: how == Outcome::Finished,
            attempts,
        });
    }

    /// Handles a task of `job` that failed or was lost. Schedules the next attempt, or gives the
    /// job up if too many attempts have failed.
    fn fail(&mut self, job: u64, attempt: u64, cx: &mut Context<'_>) {
        let Some(outstanding) = self.outstanding.get(&job) else {
            return;
        };
        let never_ran = outstanding.run.as_ref().is_some_and(never_ran);
        if outstanding.failures >= self.config.retries_max && !never_ran {
            self.finish(job, attempt, Outcome::Failed, cx);
            return;
        }
        let (how, failures) = if never_ran {
            (Outcome::Dropped, 0)
        } else {
            (Outcome::Retry, outstanding.failures)
        };
        self.end_run(job, attempt, how);
        cx.persist(&Record::Ended { job, attempt, how });
        let config = &self.config;
        let wait = doubled(
            config.retry_backoff_factor,
            failures,
            config.retry_backoff_max,
        );
        self.timers.set(Timer::Retry(job), cx.now.mono + wait);
        cx.notice(Notice::BackingOff {
            task_id: self.task_id(job, attempt),
            wait,
        });
    }

    /// Treats the job's task as lost because it has been unreachable for too long. Does nothing if
    /// the task is no longer unreachable.
    pub(super) fn replace(&mut self, job: u64, cx: &mut Context<'_>) {
        let outstanding = self.outstanding.get(&job);
        let Some(run) = outstanding.and_then(|outstanding| outstanding.run.as_ref()) else {
            return;
        };
        if run.state != TaskState::Unreachable {
            return;
        }
        let attempt = run.attempt;
        let task_id = self.task_id(job, attempt);
        cx.notice(Notice::Replacing { task_id });
        self.fail(job, attempt, cx);
    }

    /// Handles a launch that was never sent to a master. It does not count as a failed attempt.
    pub(super) fn on_dropped(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let Some((job, attempt)) = self.config.task.parse(task_id) else {
            return;
        };
        let outstanding = self.outstanding.get(&job);
        let run = outstanding.and_then(|outstanding| outstanding.run.as_ref());
        if run.is_none_or(|run| run.attempt != attempt) {
            return;
        }
        let how = Outcome::Dropped;
        self.end_run(job, attempt, how);
        cx.persist(&Record::Ended { job, attempt, how });
        self.waiting.insert(job);
    }

    /// Handles a status update for an earlier attempt of a job: a task that the scheduler has given
    /// up on, or whose job is already over.
    fn on_earlier(&mut self, job: u64, attempt: u64, status: &TaskStatus, cx: &mut Context<'_>) {
        if status.state.is_over() {
            self.end_unwanted(status, cx);
            // The task was successful after all, so the job must not run again.
            if status.state == TaskState::Finished {
                self.finish(job, attempt, Outcome::Finished, cx);
            }
            return;
        }
        if status.state == TaskState::Unreachable {
            self.unwanted.lose(&status.task_id);
            return;
        }
        if self.unwanted.contains(&status.task_id) {
            return;
        }
        let free = self
            .outstanding
            .get(&job)
            .is_some_and(|outstanding| outstanding.run.is_none());
        let (true, Some(agent_id)) = (free, &status.agent_id) else {
            self.kill(status, KillCause::Replaced, cx);
            return;
        };
        let launch = Launch {
            job,
            attempt,
            agent_id: agent_id.clone(),
        };
        cx.persist(&Record::Adopted(launch.clone()));
        self.set_run(launch);
        self.note_state(cx.now, job, status.state);
        let task_id = status.task_id.clone();
        cx.notice(Notice::Adopted { task_id });
    }

    /// An unwanted task has ended. This is recorded before the update is acknowledged, so that a
    /// restarted scheduler does not kill it again.
    fn end_unwanted(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        if self.unwanted.remove(&status.task_id) {
            let task_id = status.task_id.clone();
            cx.persist(&Record::UnwantedEnded { task_id });
        }
    }

    fn on_foreign(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        if status.state.is_over() {
            self.end_unwanted(status, cx);
        } else if status.state == TaskState::Unreachable {
            self.unwanted.lose(&status.task_id);
        } else if !self.unwanted.contains(&status.task_id) {
            self.kill(status, KillCause::Unknown, cx);
        }
    }

    fn kill(&mut self, status: &TaskStatus, why: KillCause, cx: &mut Context<'_>) {
        let task_id = status.task_id.clone();
        let agent_id = status.agent_id.clone();
        let record = Record::UnwantedFound {
            task_id: task_id.clone(),
            agent_id: agent_id.clone(),
        };
        cx.persist(&record);
        self.unwanted.add(task_id, agent_id, why);
    }
}

/// Whether it is certain that the task never ran.
fn never_ran(run: &Run) -> bool {
    use TaskState as S;
    !run.started && matches!(run.state, S::Dropped | S::Unknown | S::Gone)
}
