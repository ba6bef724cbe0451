//! A reference model of the job scheduler, which implements the rules in the manual and the API
//! documentation.
//!
//! It has no store, no queue and no timers. It examines every job whenever time passes, and keeps
//! its state through a failover. So unlike the scheduler, it cannot have bugs such as a missing
//! write, a stale index or a missing timer. It does not choose agents or task ids; `lockstep`
//! checks those choices.
//!
//! A deliberate change of a rule in `core/jobs` requires the same change here.

mod attempts;
mod job;
mod requests;
mod timetable;
mod windows;

pub(super) use attempts::News;
pub(super) use job::{JobModel, OpenRun};
pub(super) use requests::{IDS_KEPT, INVALID, Plans};
pub(super) use timetable::{Plan, Start, local_text};
pub(super) use windows::NO_OFFER;

use super::millis;
use super::model::read_id;
use attempts::Timers;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::{Now, Time, Wall};
use tepui_jobs::{Config, Job, JobName, Metrics, Output, Phase};
use tepui_workload::SecretVersions;

/// Identifies a round of dependent jobs: for each root ancestor, the scheduled time of the run that
/// triggered it.
type Round = BTreeMap<JobName, Wall>;

#[derive(Debug)]
struct ParentResult {
    parent: JobName,
    /// Whether the parent's run counts as a success. With `soft_error`, a failed run counts as both
    /// a success and a failure.
    is_success: bool,
    is_failure: bool,
    round: Round,
}

/// A task that may still be running, but belongs to no open run.
#[derive(Debug)]
pub(super) struct Unwanted {
    name: JobName,
    pub agent_id: Option<AgentId>,
    pub is_reachable: bool,
}

/// The part of the reference model's state that does not belong to any single job.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub config: Config,
    pub now: Now,
    pub subscribed_at: Option<Wall>,
    /// How many frameworks were torn down.
    pub framework: u32,
    pub unwanted: BTreeMap<TaskId, Unwanted>,
    /// The expected metrics. Only the event counters are modelled.
    pub metrics: Metrics,
    /// The outputs that were not compared yet.
    pub outputs: Vec<Output>,
    results: VecDeque<ParentResult>,
    /// The history length limit of the job that is currently being changed.
    results_kept: usize,
}

impl Shared {
    pub fn wall(&self) -> i64 {
        self.now.wall.0
    }

    /// Whether the job must wait for a task that belongs to no run. It waits only while the task's
    /// agent is reachable.
    fn has_unwanted_task(&self, name: &JobName) -> bool {
        let mut tasks = self.unwanted.values();
        tasks.any(|task| task.name == *name && task.is_reachable)
    }
}

#[derive(Debug, Default)]
pub(super) struct Reference {
    pub jobs: BTreeMap<JobName, JobModel>,
    pub shared: Shared,
    pub secrets: SecretVersions,
    /// For each deleted job, its task ids, and the time until which a new job of the same name must
    /// not reuse them.
    deleted: BTreeMap<JobName, (BTreeSet<TaskId>, Time)>,
}

impl Reference {
    pub fn runs(&self) -> impl Iterator<Item = (&JobModel, &OpenRun)> {
        let models = self.jobs.values();
        models.flat_map(|model| model.runs.iter().map(move |run| (model, run)))
    }

    pub fn find_task(&self, task_id: &TaskId) -> Option<(&Job, &OpenRun)> {
        let mut models = self.jobs.values();
        models.find_map(|model| Some((&*model.job, &model.runs[model.index_of(task_id)?])))
    }

    pub fn children(&self, parent: &JobName) -> Vec<JobName> {
        let jobs = self.jobs.values().map(|model| &model.job);
        let children = jobs.filter(|job| job.trigger.parents().any(|one| one == parent));
        children.map(|job| job.name.clone()).collect()
    }

    pub fn has_secrets(&self, job: &Job) -> bool {
        job.secrets.is_empty() || self.secrets.has_all(job.secrets.names())
    }

    /// The tasks that may be running, each with its agent and whether it must be killed now.
    pub fn tasks(&self) -> BTreeMap<&TaskId, (Option<&AgentId>, bool)> {
        let mut tasks = BTreeMap::new();
        for (_, run) in self.runs() {
            if let Some(launch) = &run.launch
                && run.phase != Phase::AwaitingReport
            {
                let must_end = run.is_killed || launch.timers.exceeded_limit.is_some();
                let is_killed = must_end && run.phase != Phase::Unreachable;
                tasks.insert(&launch.task_id, (Some(&launch.agent_id), is_killed));
            }
        }
        for (task_id, task) in &self.shared.unwanted {
            tasks.insert(task_id, (task.agent_id.as_ref(), task.is_reachable));
        }
        tasks
    }

    /// Applies `change` to a job, if the job exists. The job is first advanced to the current time.
    pub fn change(&mut self, name: &JobName, change: impl FnOnce(&mut JobModel, &mut Shared)) {
        let config = &self.shared.config;
        // The model does not compute the size of records, so it supports only a byte limit of 0 or
        // no limit.
        let has_results = self.jobs.values().any(|model| !model.history.is_empty());
        self.shared.results_kept = if config.history_bytes_max == 0 && has_results {
            1
        } else {
            let share = config.history_total / self.jobs.len().max(1);
            config.history.min(share.max(3)).max(1)
        };
        if let Some(model) = self.jobs.get_mut(name) {
            model.catch_up_with_time(&mut self.shared);
            change(model, &mut self.shared);
            model.catch_up_with_time(&mut self.shared);
        }
    }

    /// Applies `change` to the run of a task. `change` receives the index of that run.
    fn change_run(
        &mut self,
        task_id: &TaskId,
        change: impl FnOnce(&mut JobModel, usize, &mut Shared),
    ) {
        let (job, _) = self.find_task(task_id).expect("the task has a run");
        self.change(&job.name.clone(), |model, shared| {
            let index = model.index_of(task_id).expect("time ends no launched run");
            change(model, index, shared);
        });
    }

    fn inform_children(&mut self) {
        while let Some(result) = self.shared.results.pop_front() {
            for child in self.children(&result.parent) {
                self.change(&child, |model, _| model.on_parent_result(&result));
            }
        }
    }

    /// Advances all jobs to the current time. `is_left_alone` reports whether the real scheduler
    /// has postponed its work on a job, which is allowed until [`JobModel::rests_until`].
    pub fn on_time(&mut self, is_left_alone: impl Fn(&JobModel) -> bool) {
        let now = self.shared.now;
        let rests = |model: &JobModel| now.wall.0 < model.rests_until && is_left_alone(model);
        let awake = self.jobs.values().filter(|model| !rests(model));
        for name in Vec::from_iter(awake.map(|model| model.job.name.clone())) {
            self.change(&name, |_, _| ());
        }
        while let Some((at, task_id)) = self.next_limit()
            && at <= now.mono
        {
            self.on_limit(&task_id);
        }
        self.inform_children();
    }

    pub fn next_limit(&self) -> Option<(Time, TaskId)> {
        let limits = self.runs().filter_map(|(model, run)| {
            let at = run.limit_at(&model.job)?;
            Some((at, run.launch.as_ref()?.task_id.clone()))
        });
        limits.min()
    }

    fn on_limit(&mut self, task_id: &TaskId) {
        for model in self.jobs.values_mut() {
            for run in &mut model.runs {
                if let Some(launch) = &mut run.launch
                    && launch.task_id == *task_id
                    && run.phase == Phase::Running
                {
                    let started = run.attempts.last().and_then(|attempt| attempt.started);
                    let started = started.expect("the command runs");
                    let limit = model.job.time_limit.expect("the limit has passed");
                    launch.timers.exceeded_limit = Some(Wall(started.0 + millis(limit)));
                    return;
                }
            }
        }
        self.change_run(task_id, JobModel::time_out);
    }

    pub fn on_news(&mut self, task_id: &TaskId, agent_id: Option<&AgentId>, news: News) {
        match self.find_task(task_id) {
            // The task of this attempt has already terminated.
            Some((_, run)) if run.phase == Phase::AwaitingReport => {}
            Some(_) => self.change_run(task_id, |model, index, shared| {
                model.on_news(index, news, shared);
            }),
            None => self.on_news_of_unwanted(task_id, agent_id, &news),
        }
        self.inform_children();
    }

    fn on_news_of_unwanted(&mut self, task_id: &TaskId, agent_id: Option<&AgentId>, news: &News) {
        let is_reachable = matches!(news, News::Staging | News::OnAgent | News::Running(_));
        let may_run = is_reachable || matches!(news, News::Unreachable);
        if !may_run && !self.shared.unwanted.contains_key(task_id) {
            return;
        }
        let (_, name) = read_id(task_id).expect("ids have Chronos' form");
        let name = JobName::new(name).expect("it is a name");
        self.change(&name, |_, _| ());
        let earlier = self.shared.unwanted.remove(task_id);
        if may_run {
            let task = Unwanted {
                name: name.clone(),
                agent_id: agent_id.cloned().or(earlier.and_then(|one| one.agent_id)),
                is_reachable,
            };
            self.shared.unwanted.insert(task_id.clone(), task);
        }
        self.change(&name, |_, _| ());
    }

    /// Simulates a failover. A new leader loses only its subscription, its timeouts, its metrics
    /// and the list of secrets.
    pub fn on_new_leader(&mut self) {
        self.shared.subscribed_at = None;
        self.shared.metrics = Metrics::default();
        self.secrets = SecretVersions::default();
        for model in self.jobs.values_mut() {
            model.rests_until = 0;
            for launch in model.runs.iter_mut().filter_map(|run| run.launch.as_mut()) {
                launch.timers = Timers::new(self.shared.now.mono);
            }
        }
    }
}
