use super::{Family, Status, Task, TaskState, job_of};
use crate::time::{MINUTE, Moment};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// How long a task failure counts among its app's recent failures, in milliseconds.
pub const WINDOW: u64 = 10 * MINUTE;

/// The maximum number of failures counted for one app within [`WINDOW`].
const KEPT: usize = 1000;

/// The maximum number of apps whose recent failures are counted.
const APPS: usize = 10_000;

/// Counts the recent task failures of each app.
#[derive(Clone, Debug, Default)]
pub struct Failures(HashMap<(Arc<str>, Box<str>), Recent>);

/// The failures of one application within [`WINDOW`].
#[derive(Clone, Debug, Default)]
struct Recent {
    at: VecDeque<Moment>,
    newest: Option<Status>,
    task_id: Arc<str>,
    /// When the first task after the newest failure began to run.
    running_since: Option<Moment>,
}

impl Recent {
    /// Whether a task has run for much longer than those that failed, so that their cause is gone.
    fn is_over(&self, now: Moment) -> bool {
        let (Some(first), Some(last), Some(since)) =
            (self.at.front(), self.at.back(), self.running_since)
        else {
            return false;
        };
        // The pace of one failure is unknown.
        let Some(gap) = last.since(*first).checked_div(self.at.len() as u64 - 1) else {
            return false;
        };
        now.since(since) > MINUTE.max(2 * gap)
    }
}

/// An app whose tasks failed recently.
#[derive(Clone, Copy, Debug)]
pub struct Failing<'a> {
    pub framework_id: &'a Arc<str>,
    pub app: &'a str,
    pub count: usize,
    pub first: Moment,
    /// The newest failed task.
    pub task_id: &'a str,
    /// The status of the newest failed task.
    pub newest: Option<&'a Status>,
}

impl Failures {
    /// Counts the task as a failure of its app if it failed. If it is a job's task that succeeded,
    /// discards the job's earlier failures instead.
    pub(super) fn add(&mut self, task: &Task) {
        let has_job_succeeded = task.state == TaskState::Finished && job_of(&task.id).is_some();
        if task.state == TaskState::Running && !self.0.is_empty() {
            let key = (task.framework_id.clone(), Box::from(task.app()));
            if let Some(recent) = self.0.get_mut(&key)
                && recent.at.back().is_some_and(|last| *last < task.changed_at)
                && job_of(&task.id).is_none()
            {
                recent.running_since.get_or_insert(task.changed_at);
            }
        }
        if task.state.family() != Family::Bad && !has_job_succeeded {
            return;
        }
        let key = (task.framework_id.clone(), Box::from(task.app()));
        if has_job_succeeded {
            // Forget the job's failures from before this successful run, because they no longer
            // need an operator's attention.
            if let Some(recent) = self.0.get_mut(&key) {
                recent.at.retain(|at| *at > task.changed_at);
            }
            return;
        }
        if self.0.len() >= APPS && !self.0.contains_key(&key) {
            let since = Moment(task.changed_at.0.saturating_sub(WINDOW));
            self.0
                .retain(|_, recent| recent.at.back().is_some_and(|last| *last > since));
            // If the table is still full after removing old entries, do not record this failure.
            // With so many failing apps, one more would not change what the operator has to do.
            if self.0.len() >= APPS {
                return;
            }
        }
        let recent = self.0.entry(key).or_default();
        if recent.is_over(task.changed_at) {
            recent.at.clear();
        }
        recent
            .running_since
            .take_if(|since| *since <= task.changed_at);
        // Insert in time order, because snapshots list tasks in the order of their ids.
        let at = recent
            .at
            .partition_point(|earlier| *earlier <= task.changed_at);
        if at == recent.at.len() {
            recent.newest = task.statuses.last().cloned();
            recent.task_id = Arc::clone(&task.id);
        }
        recent.at.insert(at, task.changed_at);
        let newest = recent.at.back().copied().unwrap_or_default();
        while recent.at.len() > KEPT
            || recent
                .at
                .front()
                .is_some_and(|at| newest.since(*at) > WINDOW)
        {
            recent.at.pop_front();
        }
    }

    /// Updates the message of a failure that was already counted, since the status can arrive after
    /// the state.
    pub(super) fn explain(&mut self, task: &Task) {
        if task.state.family() == Family::Bad {
            let key = (task.framework_id.clone(), Box::from(task.app()));
            if let Some(recent) = self.0.get_mut(&key).filter(|one| one.task_id == task.id) {
                recent.newest = task.statuses.last().cloned();
            }
        }
    }

    /// Returns a copy with only the visible apps. `is_visible` receives an app's framework id and
    /// the id of its newest failed task.
    pub(super) fn filtered(&self, is_visible: &dyn Fn(&str, &str) -> bool) -> Failures {
        let all = self.0.iter();
        let own =
            all.filter(|((framework_id, _), recent)| is_visible(framework_id, &recent.task_id));
        Failures(
            own.map(|(key, recent)| (key.clone(), recent.clone()))
                .collect(),
        )
    }

    /// Applications with at least `least` failures within [`WINDOW`], the worst first.
    #[must_use]
    pub fn at_least(&self, least: usize, now: Moment) -> Vec<Failing<'_>> {
        let since = Moment(now.0.saturating_sub(WINDOW));
        let mut failing: Vec<Failing<'_>> = Vec::new();
        for ((framework_id, app), recent) in &self.0 {
            let old = recent.at.partition_point(|at| *at < since);
            let count = recent.at.len() - old;
            if count >= least && !recent.is_over(now) {
                let first = recent.at[old];
                let newest = recent.newest.as_ref();
                failing.push(Failing {
                    framework_id,
                    app,
                    count,
                    first,
                    task_id: &recent.task_id,
                    newest,
                });
            }
        }
        failing.sort_unstable_by(|a, b| {
            (b.count, a.framework_id, a.app).cmp(&(a.count, b.framework_id, b.app))
        });
        failing
    }
}
