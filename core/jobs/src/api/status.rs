//! The status of one job, as clients of the scheduler can read it.

use super::job::{Job, JobName, listed};
use super::run::{Outcome, Phase, Record, Round, Run};
use crate::schedule::{Calendar, Cursor, format_utc};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;

/// A snapshot of a job and its state. The scheduler shares it through an `Arc` and clones it before
/// a change, so a reader can format it without blocking the scheduler.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobStatus {
    pub(crate) job: Arc<Job>,
    /// Set if and only if the job has a schedule. The same holds for `state.cursor`.
    pub(crate) calendar: Option<Calendar>,
    pub(crate) state: State,
    /// The latest results, oldest first. The last record's key has the number `state.records - 1`.
    pub(crate) history: VecDeque<Arc<Record>>,
    /// The time of the last restore of the masters, unless the job was created or released since.
    #[serde(default)]
    pub(crate) held_through: Option<Wall>,
}

/// The part of a job that changes with each run. It is stored as one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) cursor: Option<Cursor>,
    /// The latest scheduled time that was run, missed or skipped, in this schedule or an earlier
    /// one.
    pub(crate) last_due: Option<Wall>,
    /// How many scheduled times were *spent* (run, missed or skipped), over all schedules that the
    /// job has had.
    pub(crate) spent: u64,
    /// How many of the scheduled times counted in `spent` already have a recorded result.
    pub(crate) resolved: u64,
    /// The job's runs that have not ended yet, oldest first.
    pub(crate) runs: Vec<Run>,
    pub(crate) next_run: u64,
    /// How many records were ever added to the history.
    pub(crate) records: u64,
    /// The parent jobs that have finished with the required result since the last time that this
    /// job was started by its parents.
    pub(crate) marks: BTreeMap<JobName, Mark>,
    pub(crate) counters: Counters,
    pub(crate) totals: Totals,
    /// How long the latest successful attempts took, in milliseconds.
    pub(crate) durations: VecDeque<u64>,
    /// The task ids that this job has used.
    pub(crate) used_ids: UsedIds,
    /// The task ids that deleted jobs of the same name have used.
    pub(crate) inherited_ids: UsedIds,
    /// The time of the last restore of the masters that holds none of the job's runs.
    #[serde(default)]
    pub(crate) released: Option<Wall>,
    #[serde(default)]
    pub(crate) revision: Revision,
}

/// Identifies one definition of a job. A later definition gets another one, even if the job was
/// deleted in between.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revision {
    /// The term of the leader that has stored the definition.
    pub(crate) term: u64,
    pub(crate) number: u64,
}

impl Revision {
    /// Moves on to an unused revision, and returns it.
    pub(crate) fn advance(&mut self) -> Revision {
        self.number += 1;
        *self
    }
}

/// Records that a parent has finished with the required result since its child last started: the
/// first and the latest [`Round`] in which it did so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) first: Round,
    pub(crate) last: Round,
}

/// Upper bounds for the task ids that were used: no id has a scheduled time after `due`, and every
/// id has a number below `numbers`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsedIds {
    pub(crate) due: Wall,
    pub(crate) numbers: u32,
}

impl UsedIds {
    pub(crate) fn include(&mut self, other: UsedIds) {
        self.due = self.due.max(other.due);
        self.numbers = self.numbers.max(other.numbers);
    }
}

/// Chronos' counters. They change when a run ends; attempts that are retried do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields have Chronos' names")]
pub struct Counters {
    pub success_count: u64,
    pub error_count: u64,
    pub errors_since_last_success: u64,
    pub last_success: Option<Wall>,
    pub last_error: Option<Wall>,
}

/// How many results of each kind were recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are the variants of `Outcome`")]
pub struct Totals {
    pub succeeded: u64,
    pub failed: u64,
    pub missed: u64,
    pub skipped: u64,
}

impl Totals {
    pub(crate) fn add(&mut self, outcome: &Outcome, count: u64) {
        let total = match outcome {
            Outcome::Succeeded => &mut self.succeeded,
            Outcome::Failed => &mut self.failed,
            Outcome::Missed(_) => &mut self.missed,
            Outcome::Skipped(_) => &mut self.skipped,
        };
        *total = total.saturating_add(count);
    }
}

/// The result of the latest run that ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastResult {
    /// No run has ended.
    Fresh,
    /// The latest run succeeded.
    Success,
    /// The latest run failed.
    Failure,
}

/// What a job is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The job has no open run.
    Idle,
    /// All of the job's unfinished runs are waiting to be launched.
    Queued,
    /// This many of the job's runs were launched.
    Running(usize),
}

/// How long a job's latest successful runs took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are percentiles")]
pub struct Statistics {
    /// How many runs were measured: the latest 32 at most. If 0, all durations are zero.
    pub count: usize,
    pub mean: Duration,
    pub median: Duration,
    pub p75: Duration,
    pub p95: Duration,
    pub p98: Duration,
    pub p99: Duration,
}

impl JobStatus {
    /// A job whose schedule has not begun.
    pub(crate) fn new(job: Arc<Job>) -> JobStatus {
        JobStatus {
            job,
            calendar: None,
            state: State::default(),
            history: VecDeque::new(),
            held_through: None,
        }
    }

    /// The job's definition.
    #[must_use]
    pub fn job(&self) -> &Arc<Job> {
        &self.job
    }

    /// Chronos' counters, including those that the job was imported with.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.state.counters
    }

    /// How many results of each kind this scheduler has recorded for the job.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.state.totals
    }

    /// The rest of the schedule: `R(runs left)/(next scheduled time)/PERIOD`, or the cron line.
    /// Posting this string back changes nothing. `None` if the job has no schedule.
    #[must_use]
    pub fn schedule_text(&self) -> Option<String> {
        let (calendar, cursor) = self.position()?;
        Some(calendar.show(self.job.trigger.schedule()?, cursor))
    }

    /// The calendar, which also formats times in the job's zone; `None` without a schedule.
    #[must_use]
    pub fn calendar(&self) -> Option<&Calendar> {
        self.calendar.as_ref()
    }

    /// The remaining scheduled times, in order. The first may be in the past, if it waits for an
    /// earlier run to finish. The iterator may be infinite.
    pub fn next_runs(&self) -> impl Iterator<Item = Wall> + use<'_> {
        let position = self.position().into_iter();
        position.flat_map(|(calendar, cursor)| calendar.remaining(cursor.clone()))
    }

    /// The first of [`Self::next_runs`].
    #[must_use]
    pub fn next_run(&self) -> Option<Wall> {
        self.state.cursor.as_ref()?.next
    }

    /// How many scheduled times are left; `None` if there is no limit, or no schedule.
    #[must_use]
    pub fn runs_left(&self) -> Option<u64> {
        let (calendar, cursor) = self.position()?;
        calendar.runs_left(cursor)
    }

    /// Whether the job has a schedule, and every scheduled time of it has a result.
    #[must_use]
    pub fn is_used_up(&self) -> bool {
        let is_open = self.state.runs.iter().any(|run| run.cause.is_scheduled());
        self.calendar.is_some() && self.next_run().is_none() && !is_open
    }

    /// The version of the zone rules that computed the next scheduled time; `None` without a named
    /// zone.
    #[must_use]
    pub fn zone_rules(&self) -> Option<&str> {
        let version = self.state.cursor.as_ref()?.zone_rules.as_str();
        (!version.is_empty()).then_some(version)
    }

    /// The runs that have no result yet, oldest first.
    #[must_use]
    pub fn runs(&self) -> &[Run] {
        &self.state.runs
    }

    /// The latest results, newest first.
    pub fn history(&self) -> impl DoubleEndedIterator<Item = &Arc<Record>> + ExactSizeIterator {
        self.history.iter().rev()
    }

    /// The result of the latest run that ended. Missed and skipped scheduled times do not count.
    #[must_use]
    pub fn last_result(&self) -> LastResult {
        let counters = &self.state.counters;
        if counters.errors_since_last_success > 0 {
            LastResult::Failure
        } else if counters.success_count > 0 {
            LastResult::Success
        } else {
            LastResult::Fresh
        }
    }

    /// What the job is doing.
    #[must_use]
    pub fn activity(&self) -> Activity {
        let runs = &self.state.runs;
        match runs.iter().filter(|run| !run.is_queued()).count() {
            0 if runs.is_empty() => Activity::Idle,
            0 => Activity::Queued,
            launched => Activity::Running(launched),
        }
    }

    /// How long the latest successful runs took.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let mut sorted: Vec<u64> = self.state.durations.iter().copied().collect();
        sorted.sort_unstable();
        let count = sorted.len();
        if count == 0 {
            return Statistics::default();
        }
        let at = |percent: usize| Duration::from_millis(sorted[(count * percent - 1) / 100]);
        let sum = sorted.iter().copied().fold(0, u64::saturating_add);
        Statistics {
            count,
            mean: Duration::from_millis(sum / count as u64),
            median: at(50),
            p75: at(75),
            p95: at(95),
            p98: at(98),
            p99: at(99),
        }
    }

    pub(crate) fn position(&self) -> Option<(&Calendar, &Cursor)> {
        self.calendar.as_ref().zip(self.state.cursor.as_ref())
    }

    pub(crate) fn has_unreachable_run(&self) -> bool {
        let mut runs = self.state.runs.iter();
        runs.any(|run| run.phase == Phase::Unreachable)
    }
}

/// What a job or one of its runs waits for. `Display` gives a sentence for users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Waiting {
    /// The job is disabled.
    Disabled,
    /// The schedule has no more times to run at: every scheduled time already has a result.
    UsedUp,
    /// The job runs only on request.
    Request,
    /// The next scheduled time has not come.
    DueTime(Wall),
    /// These parents have not yet finished with the required result in the current round.
    Parents(Vec<JobName>),
    /// The scheduler is not subscribed to a master.
    Master,
    /// No offer fits. The string contains the details.
    Offer(String),
    /// A run waits for its next attempt until `at`. `failure` describes the end of the last one.
    Retry { at: Wall, failure: Option<String> },
    /// The run for this scheduled time waits for an earlier run to finish.
    EarlierRun(Wall),
    /// The agent prepares the task, for example by pulling its image.
    Start { task_id: TaskId, hostname: String },
    /// The task's agent is unreachable, and the task may still run.
    Agent { task_id: TaskId, hostname: String },
    /// The asynchronous job has not reported the result of this task.
    Report { task_id: TaskId },
    /// A secret does not exist. The string explains which one.
    Secret(String),
    /// A named volume cannot be mounted now. The string explains why.
    Volume(String),
    /// This is a trial cluster.
    Trial,
    /// A run was due before a restore of the masters, and the job was not released.
    Held,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Waiting::Disabled => f.write_str("the job is disabled"),
            Waiting::Trial => f.write_str("a trial cluster runs no jobs"),
            Waiting::Held => f.write_str(
                "a run is held, because the masters were restored from a backup, and it may have \
                 been made since. Start it with `tepui release`, or drop it with `tepui abort`",
            ),
            Waiting::UsedUp => f.write_str("the schedule has no more scheduled times"),
            Waiting::Request => f.write_str("the job runs only on request"),
            Waiting::DueTime(at) => write!(f, "the next run is due at {}", format_utc(*at)),
            Waiting::Parents(parents) => {
                write!(f, "the next run comes after {}", listed(parents, ", "))
            }
            Waiting::Master => f.write_str("the scheduler is not connected to a master"),
            Waiting::Offer(details) | Waiting::Secret(details) | Waiting::Volume(details) => {
                f.write_str(details)
            }
            Waiting::Retry { at, failure } => {
                write!(f, "the next attempt is due at {}", format_utc(*at))?;
                let mut failure = failure.iter();
                failure.try_for_each(|failure| write!(f, "; the last one failed: {failure}"))
            }
            Waiting::EarlierRun(due) => {
                let due = format_utc(*due);
                write!(f, "the run of {due} waits for an earlier run to end")
            }
            Waiting::Start { task_id, hostname } => {
                write!(f, "{hostname} has not started task {task_id} yet")
            }
            Waiting::Agent { task_id, hostname } => write!(
                f,
                "{hostname} is unreachable and may still run task {task_id}: bring the agent \
                 back, or mark it as gone"
            ),
            Waiting::Report { task_id } => {
                write!(f, "the result of task {task_id} was not reported yet")
            }
        }
    }
}
