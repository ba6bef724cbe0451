//! What the users have recorded about one job. Times are milliseconds since 1970.

use super::millis;
use std::collections::BTreeMap;
use tepui_core::ids::TaskId;
use tepui_jobs::{Job, Outcome, Schedule};

/// A start may be this much later than epsilon.
pub(super) const WINDOW_MARGIN: i64 = 5_000;

/// The due times of a schedule, computed without the scheduler's code.
#[derive(Clone, Copy, Debug)]
pub(super) struct Series {
    pub(super) start: i64,
    pub(super) period: i64,
    /// `None` for no limit.
    pub(super) count: Option<u64>,
}

impl Series {
    pub(super) fn nth(self, index: u64) -> Option<i64> {
        let is_left = self.count.is_none_or(|count| index < count);
        is_left.then(|| self.start + self.period * index.cast_signed())
    }

    pub(super) fn index_of(self, due: i64) -> Option<u64> {
        let index = u64::try_from((due - self.start) / self.period).ok()?;
        (self.nth(index) == Some(due)).then_some(index)
    }
}

/// A process that really ran.
#[derive(Clone, Debug)]
pub(super) struct Start {
    pub(super) task_id: TaskId,
    pub(super) at: i64,
    /// When it ended, and its status unless it ended with its container or host.
    pub(super) end: Option<(i64, Option<i32>)>,
}

/// A change that is repeated until it is acknowledged.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// Posts the model's definition, with this schedule in place of its own.
    Post(Option<Schedule>),
    Delete,
}

#[derive(Debug)]
pub(super) struct Model {
    /// The definition as it was last sent. Only `disabled` changes.
    pub(super) job: Job,
    pub(super) series: Option<Series>,
    /// Whether the job needs more than any agent has.
    pub(super) fits_nowhere: bool,
    /// The only host on which it may run.
    pub(super) host: Option<String>,
    pub(super) pending: Option<Change>,
    /// When the first post was acknowledged.
    pub(super) created: Option<i64>,
    pub(super) is_deleted: bool,
    pub(super) was_disabled: bool,
    /// Due times up to this one need not start: the job was changed, disabled or killed.
    pub(super) excused_until: i64,
    /// How many manual runs were sent, and how many of them were acknowledged.
    pub(super) manual: (usize, usize),
    /// How many kills were sent, and how many of them are not answered yet.
    pub(super) kills: (usize, usize),
    /// The processes of each run, by its due time.
    pub(super) starts: BTreeMap<i64, Vec<Start>>,
    pub(super) running: usize,
    /// The results that leaders have announced, by the index of the due time.
    pub(super) announced: BTreeMap<u64, Outcome>,
    /// The calm periods that can still matter, oldest first.
    pub(super) calm: Vec<(i64, i64)>,
    pub(super) is_calm: bool,
    /// The index of the first due time whose window was not judged yet.
    pub(super) judged: u64,
}

impl Model {
    pub(super) fn new(job: Job, series: Option<Series>) -> Model {
        Model {
            pending: Some(Change::Post(None)),
            job,
            series,
            fits_nowhere: false,
            host: None,
            created: None,
            is_deleted: false,
            was_disabled: false,
            excused_until: 0,
            manual: (0, 0),
            kills: (0, 0),
            starts: BTreeMap::new(),
            running: 0,
            announced: BTreeMap::new(),
            calm: Vec::new(),
            is_calm: false,
            judged: 0,
        }
    }

    /// Whether the job must exist.
    pub(super) fn exists(&self) -> bool {
        self.created.is_some() && !self.is_deleted && !matches!(self.pending, Some(Change::Delete))
    }

    pub(super) fn window_end(&self, due: i64) -> i64 {
        due + millis(self.job.epsilon) + WINDOW_MARGIN
    }

    pub(super) fn index_of(&self, due: i64) -> Option<u64> {
        self.series?.index_of(due)
    }

    pub(super) fn starts_of(&self, due: i64) -> &[Start] {
        self.starts.get(&due).map_or(&[], Vec::as_slice)
    }
}

/// The due time and the job's name in `ct:DUE:NUMBER:NAME:ARGUMENTS`.
pub(super) fn read_id(task_id: &TaskId) -> Option<(i64, &str)> {
    let parts: Vec<&str> = task_id.as_str().split(':').collect();
    match parts[..] {
        ["ct", due, _, name, _] => Some((due.parse().ok()?, name)),
        _ => None,
    }
}

/// Manual runs have this argument, so that their task ids show it.
pub(super) const BY_HAND: &str = "; true";

pub(super) fn is_manual(task_id: &TaskId) -> bool {
    task_id.as_str().ends_with(BY_HAND)
}
