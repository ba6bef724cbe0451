//! Checks each launch, and each start of a process.

use super::model::{BY_HAND, Model, Start, is_manual, variable};
use super::words::{self, list, time};
use super::{Broken, Context, require};
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::TaskInfo;
use tepui_jobs::{Attempt, CatchUp, Ending, OnLost, Output};
use tepui_sim::replicated::Process;

/// The largest error of a leader's clock in a run without clock faults, in milliseconds.
pub(super) const CLOCK_ERROR: i64 = 500;

/// Checks that an attempt is reported as finished only after its process has exited, whether or not
/// a retry follows.
pub(super) fn check_ended(cx: &Context<'_>, output: &Output) -> Result<(), Broken> {
    let (job, attempt) = match output {
        Output::Retrying { job, attempt, .. } => (job, Some(attempt)),
        Output::Ended { job, record } => (job, record.attempts.last()),
        _ => return Ok(()),
    };
    let is_running = attempt.is_some_and(|one| cx.processes().contains_key(&one.task_id));
    let is_true = !is_running || job.on_lost == OnLost::Retry;
    require(is_true, "jobs.results-are-true", || {
        let task = list(attempt.map(|one| one.task_id.to_string()));
        format!("{task} is reported as ended, but its process runs")
    })
}

impl Model {
    /// Whether the task was started by the job's schedule, and not manually or by a parent job.
    fn is_scheduled(&self, task_id: &TaskId) -> bool {
        self.series.is_some() && !is_manual(task_id)
    }

    /// Checks a task launch made by the most recent leader. `latest_clock` is the latest time that
    /// any leader's clock has shown.
    pub(super) fn on_launch(
        &self,
        task: &TaskInfo,
        due: i64,
        latest_clock: i64,
        now: Duration,
    ) -> Result<(), Broken> {
        let id = &task.task_id;
        let is_due = self.index_of(due).is_some() && due <= latest_clock;
        require(
            is_due || !self.is_scheduled(id),
            "jobs.starts-when-due",
            || format!("{id} is launched at {}, but is not due", time(latest_clock)),
        )?;
        // A launch and a later change may be stored together, and then the launch is sent at the
        // same instant as the response to the change. Such a launch may still use the previous
        // definition.
        let is_settled = self.pending.is_none() && self.changed_at != Some(now);
        let is_off = is_settled && (self.job.disabled || self.is_deleted);
        require(!is_off, "jobs.definition-is-obeyed", || {
            format!("{id} is launched, but its job is disabled or deleted")
        })?;
        require(
            !is_settled || self.describes(task, due),
            "jobs.definition-is-obeyed",
            || format!("{id} is not a task of {}: {task:?}", words::job(&self.job)),
        )
    }

    fn describes(&self, task: &TaskInfo, due: i64) -> bool {
        let Some(command) = &task.command else {
            return false;
        };
        let line = match is_manual(&task.task_id) {
            true => format!("{} {BY_HAND}", self.job.command),
            false => self.job.command.clone(),
        };
        let amounts = ["cpus", "mem", "disk"].map(|name| task.resources.scalar(name));
        command.value == line
            && amounts == [self.job.cpus, self.job.mem, self.job.disk]
            && variable(&command.environment, "CHRONOS_JOB_RUN_TIME") == Some(due)
    }

    pub(super) fn on_start(&mut self, process: &Process, due: i64, now: i64) -> Result<(), Broken> {
        let id = &process.task.task_id;
        let result = self.check_start(process, due, now);
        self.running += 1;
        if !self.job.concurrent {
            self.calm.interrupt();
        }
        self.starts.entry(due).or_default().push(Start {
            task_id: id.clone(),
            at: now,
            end: None,
            is_drained: false,
        });
        result
    }

    fn check_start(&self, process: &Process, due: i64, now: i64) -> Result<(), Broken> {
        let id = &process.task.task_id;
        let job = &self.job;
        let earlier = self.starts_of(due);
        let is_repeated = earlier.iter().any(|start| start.task_id == *id);
        let is_free = |start: &&Start| start.is_drained && job.retries > 0;
        let is_extra =
            earlier.len() - earlier.iter().filter(is_free).count() > job.retries as usize;
        require(!is_repeated && !is_extra, "jobs.no-run-is-doubled", || {
            let earlier = words::starts(earlier);
            format!("{id} starts with {} retries after {earlier}", job.retries)
        })?;
        let is_on_host = self
            .host
            .as_ref()
            .is_none_or(|one| *one == process.hostname);
        require(is_on_host, "jobs.definition-is-obeyed", || {
            let host = self.host.as_deref().unwrap_or_default();
            format!("{id} starts on {}, not on {host}", process.hostname)
        })?;
        // A job with `OnLost::Retry` accepts duplicate and overlapping runs in exchange for not
        // waiting.
        if job.on_lost == OnLost::Retry {
            return Ok(());
        }
        let is_going = earlier.iter().any(|start| start.end.is_none());
        require(!is_going, "jobs.no-run-is-doubled", || {
            format!("{id} starts beside {}", words::starts(earlier))
        })?;
        let mut later = self.starts.range(due + 1..).flat_map(|(_, starts)| starts);
        let later = later.find(|start| self.is_scheduled(&start.task_id));
        let is_in_order = job.concurrent || !self.is_scheduled(id) || later.is_none();
        require(is_in_order, "jobs.starts-when-due", || {
            format!("{id} starts after {}", words::starts(later))
        })?;
        require(
            job.concurrent || self.running == 0,
            "jobs.no-runs-overlap",
            || {
                let all = self.starts.values().flatten();
                let running = words::starts(all.filter(|start| start.end.is_none()));
                format!("{id} starts at {} beside {running}", time(now))
            },
        )
    }

    pub(super) fn on_end(
        &mut self,
        task_id: &TaskId,
        due: i64,
        now: i64,
        status: Option<i32>,
        is_drained: bool,
    ) {
        let mut starts = self.starts.get_mut(&due).into_iter().flatten();
        if let Some(start) = starts.find(|one| one.task_id == *task_id && one.end.is_none()) {
            start.end = Some((now, status));
            start.is_drained = is_drained;
            self.running -= 1;
        }
    }

    /// Checks the times at which a leader has decided on the launches of one run.
    pub(super) fn check_launch_times(&self, due: i64, attempts: &[Attempt]) -> Result<(), Broken> {
        let job = &self.job;
        let first = attempts
            .first()
            .filter(|one| self.is_scheduled(&one.task_id));
        let next = || self.series?.nth(self.index_of(due)? + 1);
        let limit = match job.catch_up {
            CatchUp::Never => Some(self.window_end(due)),
            // Only the latest missed scheduled time is caught up, so a run may start until the next
            // scheduled time is missed too.
            CatchUp::One => next().map(|next| self.window_end(next)),
            CatchUp::All => None,
        };
        if let Some((first, limit)) = first.zip(limit) {
            require(first.launched.0 <= limit, "jobs.launches-in-window", || {
                let id = &first.task_id;
                let at = time(first.launched.0);
                let limit = time(limit);
                format!("{id} is launched at {at}, but its window ended at {limit}")
            })?;
        }
        // With `OnLost::Retry`, a lost attempt is retried immediately.
        if job.on_lost == OnLost::Retry {
            return Ok(());
        }
        for pair in attempts.windows(2) {
            // A drained run is queued again without a delay.
            if (pair[0].end.as_ref()).is_some_and(|end| end.how == Ending::Preempted) {
                continue;
            }
            let mut starts = self.starts_of(due).iter();
            let end = starts
                .find(|one| one.task_id == pair[0].task_id)
                .and_then(|one| one.end);
            let ended = end.map_or(pair[0].launched.0, |(at, _)| at);
            let waited = pair[1].launched.0 - ended;
            let delay = self.retry_delay();
            require(
                waited >= delay - CLOCK_ERROR,
                "jobs.definition-is-obeyed",
                || {
                    let id = &pair[1].task_id;
                    format!("{id} is launched {waited} ms after a failure, not {delay} ms")
                },
            )?;
        }
        Ok(())
    }

    /// Checks the time `at` for which a retry is planned. `now` is when the retry was announced.
    /// Both times are from the same leader's clock.
    pub(super) fn on_retry(&self, attempt: &Attempt, at: i64, now: i64) -> Result<(), Broken> {
        let is_lost = attempt
            .end
            .as_ref()
            .is_some_and(|end| end.how == Ending::Lost);
        let delay = match self.job.on_lost {
            OnLost::Retry if is_lost => 0,
            _ => self.retry_delay(),
        };
        require(at <= now + delay, "jobs.nothing-is-late", || {
            let id = &attempt.task_id;
            let wait = at - now;
            format!("the retry of {id} waits for {wait} ms, not {delay} ms")
        })
    }
}
