//! The simulated users' model of one job: what they requested and observed. Times are milliseconds
//! since 1970.

use super::cluster::Periods;
use super::launches::Launch;
use super::millis;
use super::series::Series;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::model::TaskInfo;
use tepui_jobs::{Job, Outcome, Schedule};

/// The tolerance, beyond the job's epsilon, within which a start still counts as on time.
pub(super) const WINDOW_MARGIN: i64 = 5_000;

/// The retry delay of jobs that do not set one.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(4);

/// A record of a task's process that actually started in the simulation.
#[derive(Clone, Debug)]
pub(super) struct Start {
    pub(super) task_id: TaskId,
    pub(super) at: i64,
    /// When the process ended, and its exit status unless it died with its container or host.
    pub(super) end: Option<(i64, Option<i32>)>,
    /// Whether its agent was being drained when the process ended.
    pub(super) is_drained: bool,
}

/// A change to a job. It is resent until it is acknowledged.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// Creates the job, or disables or enables the existing job.
    Switch,
    /// Posts the model's definition again, with this schedule in place of its own. The scheduler
    /// must not lose any scheduled time because of the post.
    Post(Option<Schedule>),
    Delete,
}

#[derive(Debug)]
pub(super) struct Model {
    /// The definition as it was last sent. Updates never change its trigger or the policies for its
    /// runs.
    pub(super) job: Job,
    /// How many deleted jobs had the same name.
    pub(super) generation: u32,
    pub(super) series: Option<Series>,
    /// Whether the job needs more than any agent has.
    pub(super) fits_nowhere: bool,
    /// The only host on which the job may run.
    pub(super) host: Option<String>,
    pub(super) pending: Option<Change>,
    /// When the first request that posted this job was acknowledged.
    pub(super) created: Option<i64>,
    pub(super) is_deleted: bool,
    pub(super) was_disabled: bool,
    /// The shortest time limit that the job has had.
    pub(super) least_time_limit: Option<Duration>,
    /// The job need not run for scheduled times up to this one, because it was new, disabled or
    /// killed then.
    pub(super) excused_until: i64,
    /// When the latest change was answered.
    pub(super) changed_at: Option<Duration>,
    /// How many requests to run the job manually were sent, and how many of them the scheduler
    /// acknowledged.
    pub(super) manual: (usize, usize),
    /// How many kills were sent, and how many of them are not answered yet.
    pub(super) kills: (usize, usize),
    /// The processes of each run, by its scheduled time.
    pub(super) starts: BTreeMap<i64, Vec<Start>>,
    pub(super) running: usize,
    /// The results that leaders have announced, by the index of the scheduled time.
    pub(super) announced: BTreeMap<u64, Outcome>,
    /// The launches whose tasks may not have terminated yet, of this job and of deleted jobs with
    /// the same name.
    pub(super) launches: BTreeMap<TaskId, Launch>,
    /// Whether one of `launches` blocked the job at the latest sample.
    pub(super) has_uncertain_launch: bool,
    /// The value of [`Launch::is_blind`] for the latest launch that blocked this job.
    pub(super) was_blind: bool,
    /// When a task of this job was last launched, or one of its processes last exited, whichever is
    /// later.
    pub(super) last_activity: i64,
    pub(super) calm: Periods,
    /// The index of the job's first scheduled time for which it has not been checked yet whether a
    /// run started within the allowed window.
    pub(super) judged: u64,
}

impl Model {
    pub(super) fn new(job: Job, series: Option<Series>) -> Model {
        Model {
            pending: Some(Change::Switch),
            least_time_limit: job.time_limit,
            job,
            generation: 0,
            series,
            fits_nowhere: false,
            host: None,
            created: None,
            is_deleted: false,
            was_disabled: false,
            excused_until: 0,
            changed_at: None,
            manual: (0, 0),
            kills: (0, 0),
            starts: BTreeMap::new(),
            running: 0,
            announced: BTreeMap::new(),
            launches: BTreeMap::new(),
            has_uncertain_launch: false,
            was_blind: false,
            last_activity: 0,
            calm: Periods::default(),
            judged: 0,
        }
    }

    /// Writes the generation and the time limit into the job's environment variables, so that each
    /// task shows which definition it was launched from.
    pub(super) fn label(&mut self) {
        let limit = self.job.time_limit.map(|limit| (TIME_LIMIT, millis(limit)));
        let all = limit
            .into_iter()
            .chain([(GENERATION, self.generation.into())])
            .map(|(name, value)| (name.to_owned(), value.to_string()));
        self.job.environment = all.collect();
        let limits = self.least_time_limit.into_iter().chain(self.job.time_limit);
        self.least_time_limit = limits.min();
    }

    /// Whether the scheduler is expected to have this job: the job was created, and its deletion is
    /// neither done nor pending.
    pub(super) fn exists(&self) -> bool {
        self.created.is_some() && !self.is_deleted && !matches!(self.pending, Some(Change::Delete))
    }

    pub(super) fn window_end(&self, due: i64) -> i64 {
        due + millis(self.job.epsilon) + WINDOW_MARGIN
    }

    pub(super) fn retry_delay(&self) -> i64 {
        millis(self.job.retry_delay.unwrap_or(RETRY_DELAY))
    }

    pub(super) fn index_of(&self, due: i64) -> Option<u64> {
        self.series?.index_of(due)
    }

    pub(super) fn starts_of(&self, due: i64) -> &[Start] {
        self.starts.get(&due).map_or(&[], Vec::as_slice)
    }
}

/// Extracts the scheduled time and the job's name from a task id of the form
/// `ct:DUE:NUMBER:NAME:ARGUMENTS`.
pub(super) fn read_id(task_id: &TaskId) -> Option<(i64, &str)> {
    let parts: Vec<&str> = task_id.as_str().split(':').collect();
    match parts[..] {
        ["ct", due, _, name, _] => Some((due.parse().ok()?, name)),
        _ => None,
    }
}

const GENERATION: &str = "GENERATION";
const TIME_LIMIT: &str = "TIME_LIMIT";

pub(super) fn variable<T: FromStr>(variables: &[(String, String)], name: &str) -> Option<T> {
    let (_, value) = variables.iter().find(|(other, _)| other == name)?;
    value.parse().ok()
}

pub(super) fn generation_of_job(job: &Job) -> u32 {
    variable(&job.environment, GENERATION).expect("all jobs are labelled")
}

pub(super) fn generation_of(task: &TaskInfo) -> u32 {
    let command = task.command.as_ref().expect("jobs have commands");
    variable(&command.environment, GENERATION).expect("all jobs are labelled")
}

pub(super) fn time_limit_of(task: &TaskInfo) -> Option<i64> {
    variable(&task.command.as_ref()?.environment, TIME_LIMIT)
}

/// The argument of manual runs. It appears in the task id, which lets the checks recognise a manual
/// run.
pub(super) const BY_HAND: &str = "; true";

pub(super) fn is_manual(task_id: &TaskId) -> bool {
    task_id.as_str().ends_with(BY_HAND)
}
