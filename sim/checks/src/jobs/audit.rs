//! Audits the stored state of a job, by comparing it with the acknowledged requests and with the
//! processes that really ran.

use super::model::{Model, is_manual};
use super::processes::CLOCK_ERROR;
use super::words::{self, list, time};
use super::{Broken, millis, require};
use std::mem::discriminant;
use tepui_jobs::{
    Attempt, CatchUp, Cause, Ending, Job, JobStatus, OnLost, Outcome, Record, Run, Skipped, Totals,
};

const RESULTS: &str = "jobs.one-result-each";
const TRUE: &str = "jobs.results-are-true";

/// The circumstances under which an audit takes place.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// The current time on the leader's clock.
    pub(super) now: i64,
    /// Whether the clocks of all leaders have been correct so far.
    pub(super) are_clocks_right: bool,
    /// Whether the cluster has been free of faults for a while.
    pub(super) is_quiet: bool,
}

impl Model {
    /// Audits the job's stored status against this model. `status` must not contain changes that
    /// are not stored yet.
    pub(super) fn audit(&self, status: Option<&JobStatus>, at: Moment) -> Result<(), Broken> {
        let name = &self.job.name;
        let is_right = status.map_or(!self.exists(), |_| !self.is_deleted);
        require(is_right, "jobs.no-job-is-lost", || match status {
            Some(_) => format!("{name} exists after its deletion"),
            None => format!("{name} was acknowledged, and is missing"),
        })?;
        let Some(status) = status else {
            return Ok(());
        };
        let stored: &Job = status.job();
        require(
            self.pending.is_some() || *stored == self.job,
            "jobs.no-job-is-lost",
            || {
                let sent = words::job(&self.job);
                let stored = words::job(stored);
                format!("{sent} was acknowledged, but {stored} is stored")
            },
        )?;
        self.audit_due_times(status, at)?;
        for record in status.history() {
            self.audit_record(record)?;
            self.audit_epsilon(record)?;
            if at.are_clocks_right {
                self.audit_time_limits(record)?;
                self.check_launch_times(record.due.0, &record.attempts)?;
            }
        }
        self.audit_processes(status)?;
        self.audit_totals(status)?;
        self.audit_counts(status)
    }

    /// Checks that results, open runs and the remaining schedule cover each scheduled time exactly
    /// once.
    fn audit_due_times(&self, status: &JobStatus, at: Moment) -> Result<(), Broken> {
        let (Some(series), name) = (self.series, &self.job.name) else {
            return Ok(());
        };
        let open = status.runs().iter().filter(|run| run.cause.is_scheduled());
        let mut covered: Vec<_> = open.map(|run| (run.due.0, None)).collect();
        for record in status.history().filter(|one| one.cause.is_scheduled()) {
            let first = series.index_of(record.due.0).into_iter();
            let indices = first.flat_map(|first| first..first + record.count);
            let times = indices.map_while(|index| series.nth(index));
            let end = covered.len() as u64 + record.count;
            covered.extend(times.map(|due| (due, Some(&record.outcome))));
            let last = covered.last().map(|(due, _)| *due);
            let is_right = last == Some(record.last_due.0) && covered.len() as u64 == end;
            require(is_right, RESULTS, || {
                format!(
                    "{name} has a result outside its schedule: {}",
                    words::record(record)
                )
            })?;
        }
        covered.sort_by_key(|(due, _)| *due);
        for (index, (due, outcome)) in (0..).zip(&covered) {
            require(series.nth(index) == Some(*due), RESULTS, || {
                let covered = list(covered.iter().map(|(due, _)| time(*due)));
                format!("scheduled time {index} of {name} is missing or doubled among {covered}")
            })?;
            let announced = self.announced.get(&index);
            let is_same = announced.is_none_or(|one| outcome.is_some_and(|it| is_alike(one, it)));
            require(is_same, RESULTS, || {
                let [before, now] =
                    [announced, *outcome].map(|one| list(one.map(Outcome::to_string)));
                format!(
                    "the result of {name} at {} was '{before}', and is '{now}'",
                    time(*due)
                )
            })?;
        }
        let spent = covered.len() as u64;
        let left = series.count.map(|count| count - spent);
        let shown = (status.next_run().map(|next| next.0), status.runs_left());
        let is_kept = self.announced.keys().all(|index| *index < spent);
        require(
            is_kept && shown == (series.nth(spent), left),
            "jobs.no-job-is-lost",
            || {
                let [shown, right] = [shown, (series.nth(spent), left)].map(|(next, left)| {
                    let left = left.map_or("unlimited".into(), |count| count.to_string());
                    format!("next run: {}, runs left: {left}", list(next.map(time)))
                });
                format!(
                    "after {spent} scheduled times, {name} shows ({shown}) in place of \
                         ({right})"
                )
            },
        )?;
        // A job that catches up on missed runs may have overdue scheduled times for as long as it
        // is busy with an earlier run.
        let is_busy = !status.runs().is_empty() || self.has_uncertain_launch;
        let may_wait = self.job.catch_up != CatchUp::Never && is_busy;
        let is_overdue = shown.0.is_some_and(|due| self.window_end(due) < at.now);
        let must_be_current = at.is_quiet && !may_wait;
        require(!(is_overdue && must_be_current), RESULTS, || {
            format!(
                "scheduled time {spent} of {name} has no result at {}",
                time(at.now)
            )
        })
    }

    fn audit_record(&self, record: &Record) -> Result<(), Broken> {
        let job = &self.job;
        let found = || {
            let name = &job.name;
            let result = words::record(record);
            let count = record.attempts.len();
            let ran = words::starts(self.starts_of(record.due.0));
            format!("{name}, {result} after {count} attempts; its processes were: {ran}")
        };
        let endings: Vec<Option<Ending>> = record
            .attempts
            .iter()
            .map(|one| one.end.as_ref().map(|end| end.how))
            .collect();
        let successes = endings
            .iter()
            .filter(|how| **how == Some(Ending::Succeeded))
            .count();
        let is_counted = |how: &&Option<Ending>| **how != Some(Ending::Preempted);
        let counted = endings.iter().filter(is_counted).count();
        let is_plausible = match &record.outcome {
            Outcome::Succeeded => {
                successes == 1 && endings.last() == Some(&Some(Ending::Succeeded))
            }
            Outcome::Failed => {
                let is_cut_short = self.kills.0 > 0 || self.was_disabled;
                successes == 0 && (counted > job.retries as usize || is_cut_short)
            }
            Outcome::Skipped(Skipped::Disabled) => self.was_disabled && endings.is_empty(),
            Outcome::Skipped(Skipped::Cancelled) => self.kills.0 > 0 && endings.is_empty(),
            // A job that catches up on all scheduled times never skips or misses one.
            Outcome::Missed(_) | Outcome::Skipped(_) => {
                job.catch_up != CatchUp::All && endings.is_empty()
            }
        };
        require(is_plausible, TRUE, found)?;
        require(
            counted <= job.retries as usize + 1,
            "jobs.no-run-is-doubled",
            found,
        )?;
        let mut attempts = record.attempts.iter();
        require(
            attempts.all(|one| self.is_true(record.due.0, one)),
            TRUE,
            found,
        )
    }

    /// Checks that no scheduled time is given up, or counted as late, before the job's `epsilon`
    /// (the allowed start delay) has passed.
    fn audit_epsilon(&self, record: &Record) -> Result<(), Broken> {
        let is_given_up = matches!(
            record.outcome,
            Outcome::Missed(_)
                | Outcome::Skipped(Skipped::StillRunning | Skipped::Unreachable | Skipped::Past)
        );
        let last = record.last_due.0;
        // With `CatchUp::One`, a scheduled time is given up only when the next scheduled time is
        // late too. So check the epsilon of that next time.
        let decisive = match self.job.catch_up {
            CatchUp::One => self
                .index_of(last)
                .and_then(|index| self.series?.nth(index + 1)),
            CatchUp::Never | CatchUp::All => Some(last),
        };
        let is_over = decisive.is_some_and(|due| due + millis(self.job.epsilon) < record.at.0);
        let may_catch_up = self.job.catch_up != CatchUp::Never;
        let is_right =
            (is_over || !is_given_up) && (may_catch_up || record.cause != Cause::CatchUp);
        require(is_right, "jobs.nothing-is-early", || {
            let name = &self.job.name;
            let at = time(record.at.0);
            format!("{name} records at {at}: {}", words::record(record))
        })
    }

    fn audit_time_limits(&self, record: &Record) -> Result<(), Broken> {
        let limit = self.least_time_limit.map_or(0, millis);
        for attempt in &record.attempts {
            if let Some(end) = &attempt.end
                && end.how == Ending::TimedOut
            {
                let age = end.at.0 - attempt.launched.0;
                require(age >= limit - CLOCK_ERROR, "jobs.nothing-is-early", || {
                    format!("{} times out after {age} ms of {limit}", attempt.task_id)
                })?;
            }
        }
        Ok(())
    }

    fn audit_totals(&self, status: &JobStatus) -> Result<(), Broken> {
        let mut totals = Totals::default();
        let mut errors = 0;
        for record in status.history().rev() {
            match record.outcome {
                Outcome::Succeeded => {
                    totals.succeeded += 1;
                    errors = 0;
                }
                Outcome::Failed => {
                    totals.failed += 1;
                    errors += 1;
                }
                Outcome::Missed(_) => totals.missed += record.count,
                Outcome::Skipped(_) => totals.skipped += record.count,
            }
        }
        let shown = (status.totals(), status.counters().errors_since_last_success);
        require(shown == (totals, errors), TRUE, || {
            let name = &self.job.name;
            format!("{name} shows {shown:?}, but has {totals:?} and {errors} errors in a row")
        })
    }

    /// Whether a finished attempt matches what its process really did.
    fn is_true(&self, due: i64, attempt: &Attempt) -> bool {
        let mut starts = self.starts_of(due).iter();
        let start = starts.find(|start| start.task_id == attempt.task_id);
        let Some(end) = &attempt.end else {
            return false;
        };
        let status = start.and_then(|start| start.end?.1);
        let is_free_drain = start.is_some_and(|start| start.is_drained) && self.job.retries > 0;
        match end.how {
            // Only drains queue these jobs again, and never after a start without retries.
            Ending::Preempted => is_free_drain || start.is_none(),
            Ending::Killed if is_free_drain => self.kills.0 > 0 || self.was_disabled,
            Ending::Succeeded => status == Some(0),
            Ending::TimedOut => self.least_time_limit.is_some(),
            Ending::Lost if self.job.on_lost == OnLost::Retry => true,
            Ending::Failed if end.exit.is_some() && status.is_some() => end.exit == status,
            // The answer to a reconciliation has replaced the update that had the exit status.
            Ending::Failed if end.message.ends_with("Latest task state") => false,
            Ending::Failed | Ending::Killed | Ending::Lost => true,
        }
    }

    /// Checks that each process that ran is an attempt of a stored run.
    fn audit_processes(&self, status: &JobStatus) -> Result<(), Broken> {
        let open = status.runs().iter().flat_map(|run: &Run| &run.attempts);
        let ended = status.history().flat_map(|record| &record.attempts);
        let listed: std::collections::BTreeSet<_> = open.chain(ended).map(|a| &a.task_id).collect();
        let mut starts = self.starts.values().flatten();
        let unlisted = starts.find(|start| !listed.contains(&start.task_id));
        require(unlisted.is_none(), TRUE, || {
            format!("no run lists {}", words::starts(unlisted))
        })
    }

    fn audit_counts(&self, status: &JobStatus) -> Result<(), Broken> {
        let count = |outcome| {
            status
                .history()
                .filter(|one| one.outcome == outcome)
                .count() as u64
        };
        let counters = status.counters();
        let counted = (counters.success_count, counters.error_count);
        let recorded = (count(Outcome::Succeeded), count(Outcome::Failed));
        require(counted == recorded, TRUE, || {
            let [counted, recorded] =
                [counted, recorded].map(|(good, bad)| format!("{good} successes and {bad} errors"));
            format!("{} counts {counted}, but has {recorded}", self.job.name)
        })?;
        let causes = status
            .runs()
            .iter()
            .map(|run| run.cause)
            .chain(status.history().map(|record| record.cause));
        let manual = causes.filter(|cause| *cause == Cause::Manual).count();
        let starts = self
            .starts
            .values()
            .filter(|all| is_manual(&all[0].task_id));
        let (sent, acknowledged) = self.manual;
        let is_right = (acknowledged..=sent).contains(&manual) && starts.count() <= manual;
        require(is_right, "jobs.no-job-is-lost", || {
            let name = &self.job.name;
            format!("{name} has {manual} manual runs of {acknowledged} to {sent}")
        })
    }
}

/// Compares two outcomes without their details, because a record that merges several results keeps
/// only the details of the latest.
fn is_alike(one: &Outcome, other: &Outcome) -> bool {
    match (one, other) {
        (Outcome::Missed(one), Outcome::Missed(other)) => discriminant(one) == discriminant(other),
        _ => one == other,
    }
}
