//! The reference model of requests: which are rejected, and what the others do.

use super::job::JobModel;
use super::timetable::Plan;
use super::{Reference, Unwanted};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_jobs::{
    Cause, Done, Error, Intent, Job, JobName, Orphans, Outcome, Output, Phase, Post, Trigger,
};

/// Generated definitions that must be rejected are marked with this `owner_name`.
pub(in crate::jobs) const INVALID: &str = "invalid";
/// For this long after a job is deleted, a new job of the same name must not reuse the deleted
/// job's task ids.
pub(in crate::jobs) const IDS_KEPT: Duration = Duration::from_secs(600);

/// The schedule of each job that one request submits, by job name.
pub(in crate::jobs) type Plans = BTreeMap<JobName, Plan>;

fn invalid(name: &JobName) -> Error {
    Error::Invalid {
        name: name.clone(),
        field: "",
        why: String::new(),
    }
}

fn limit(max: usize) -> Error {
    Error::Limit { what: "", max }
}

impl Reference {
    /// All reasons to reject the request. Only the variants of the errors are meaningful, not their
    /// fields.
    pub fn objections(&self, intent: &Intent) -> Vec<Error> {
        let mut errors = Vec::new();
        match intent {
            Intent::Post(posts) => return self.objections_to_posts(posts),
            Intent::Delete { name, .. }
            | Intent::SetDisabled { name, .. }
            | Intent::Run { name, .. }
            | Intent::MarkSuccess { name }
            | Intent::Kill { name }
                if !self.jobs.contains_key(name) =>
            {
                errors.push(Error::UnknownJob(name.clone()));
            }
            Intent::Delete { name, orphans } => {
                for child in self.children(name) {
                    let parents = self.jobs[&child].job.trigger.parents();
                    if *orphans == Orphans::Refuse && parents.count() == 1 {
                        let name = name.clone();
                        errors.push(Error::HasChildren { name, child });
                    }
                }
            }
            Intent::Run { name, arguments } => {
                let model = &self.jobs[name];
                let max = self.shared.config.open_runs_max;
                if model.job.disabled {
                    errors.push(Error::Disabled(name.clone()));
                }
                if arguments.len() > 4096 || arguments.contains('\0') {
                    errors.push(invalid(name));
                }
                if model.runs.len() >= max {
                    errors.push(limit(max));
                }
            }
            Intent::Complete { task_id, .. } => match self.find_task(task_id) {
                None => errors.push(Error::UnknownTask(task_id.clone())),
                Some((job, run)) if !job.is_async && run.phase != Phase::AwaitingReport => {
                    errors.push(Error::NotAsynchronous(job.name.clone()));
                }
                Some(_) => {}
            },
            Intent::Progress { task_id, .. } => match self.find_task(task_id) {
                None => errors.push(Error::UnknownTask(task_id.clone())),
                Some((job, _)) if !job.data_processing => {
                    errors.push(Error::NotDataProcessing(job.name.clone()));
                }
                Some(_) => {}
            },
            Intent::MarkSuccess { .. }
            | Intent::Kill { .. }
            | Intent::KillAll
            | Intent::SetDisabled { .. }
            | Intent::Release { .. }
            | Intent::Queue(_) => {}
        }
        errors
    }

    fn objections_to_posts(&self, posts: &[Post]) -> Vec<Error> {
        let mut errors = Vec::new();
        let existing = self.jobs.iter().map(|(name, model)| (name, &*model.job));
        let mut graph: BTreeMap<&JobName, &Job> = existing.collect();
        let mut posted = BTreeSet::new();
        for Post { job, .. } in posts {
            graph.insert(&job.name, job);
            if !posted.insert(&job.name) {
                errors.push(Error::Duplicate(job.name.clone()));
            }
            if job.owner_name == INVALID {
                errors.push(invalid(&job.name));
            }
        }
        if graph.len() > self.shared.config.jobs_max {
            errors.push(limit(self.shared.config.jobs_max));
        }
        for job in graph.values() {
            for parent in job.trigger.parents().filter(|one| !graph.contains_key(one)) {
                let name = job.name.clone();
                let parent = parent.clone();
                errors.push(Error::UnknownParent { name, parent });
            }
        }
        // Repeatedly remove a job without parents. Only cycles and their descendants remain.
        while let Some(root) = graph
            .values()
            .find(|job| job.trigger.parents().all(|one| !graph.contains_key(one)))
        {
            graph.remove(&root.name.clone());
        }
        if !graph.is_empty() {
            errors.push(Error::Cycle(Vec::new()));
        }
        errors
    }

    /// Executes a request that has no [`Self::objections`].
    pub fn on_intent(&mut self, intent: &Intent, plans: &Plans) -> Done {
        let mut done = Done::Recorded;
        match intent {
            Intent::Post(posts) => {
                let exists = |post: &&Post| self.jobs.contains_key(&post.job.name);
                let replaced = posts.iter().filter(exists).count();
                let created = posts.len() - replaced;
                done = Done::Posted { created, replaced };
                for post in posts {
                    self.post(post, plans.get(&post.job.name).copied());
                }
            }
            Intent::Delete { name, .. } => {
                self.delete(name);
                done = Done::Deleted;
            }
            Intent::Run { name, arguments } => self.change(name, |model, shared| {
                let opened = model.open_now(Cause::Manual, shared);
                opened.arguments.clone_from(arguments);
                let run = opened.id;
                let due = opened.due;
                done = Done::Queued { run, due };
            }),
            Intent::MarkSuccess { name } => self.change(name, |model, shared| {
                model.open_now(Cause::Manual, shared);
                model.close(model.runs.len() - 1, Outcome::Succeeded, shared);
            }),
            Intent::Kill { name } => done = self.kill(std::slice::from_ref(name)),
            Intent::KillAll => {
                let busy = self.jobs.values().filter(|model| !model.runs.is_empty());
                done = self.kill(&Vec::from_iter(busy.map(|model| model.job.name.clone())));
            }
            Intent::Complete { task_id, status } => {
                self.change_run(task_id, |model, index, shared| {
                    model.on_report(index, *status, shared);
                });
            }
            Intent::Progress { task_id, elements } => {
                self.change_run(task_id, |model, index, _| {
                    model.on_progress(index, *elements);
                });
            }
            Intent::SetDisabled { name, disabled } => self.change(name, |model, shared| {
                if model.job.disabled != *disabled {
                    let mut job = Job::clone(&model.job);
                    job.disabled = *disabled;
                    model.define(job, shared);
                }
            }),
            Intent::Queue(_) => unreachable!("the reference has no queue"),
            Intent::Release { .. } => unreachable!("the reference is never restored"),
        }
        self.inform_children();
        done
    }

    fn kill(&mut self, names: &[JobName]) -> Done {
        let mut runs = 0;
        for name in names {
            self.change(name, |model, shared| runs += model.kill(shared));
        }
        Done::Killed { runs }
    }

    fn post(&mut self, post: &Post, plan: Option<Plan>) {
        let job = &post.job;
        let name = &post.job.name;
        if self.jobs.contains_key(name) {
            let job = Job::clone(job);
            return self.change(name, |model, shared| model.replace(job, plan, shared));
        }
        let mut model = JobModel::new(Arc::clone(job), post.counters);
        if let Some((ids, until)) = self.deleted.remove(name)
            && self.shared.now.mono < until
        {
            model.previous_ids = ids;
        }
        self.jobs.insert(name.clone(), model);
        self.shared.outputs.push(Output::Posted(Arc::clone(job)));
        self.change(name, |model, shared| model.begin_schedule(plan, shared));
    }

    fn delete(&mut self, name: &JobName) {
        let deleted = self.jobs.remove(name).expect("the job exists");
        let output = Output::Deleted(Arc::clone(&deleted.job));
        self.shared.outputs.push(output);
        for run in &deleted.runs {
            if let Some(launch) = &run.launch
                && run.phase != Phase::AwaitingReport
            {
                let task = Unwanted {
                    name: name.clone(),
                    agent_id: Some(launch.agent_id.clone()),
                    is_reachable: run.phase != Phase::Unreachable,
                };
                self.shared.unwanted.insert(launch.task_id.clone(), task);
            }
        }
        let ids: BTreeSet<TaskId> = &deleted.task_ids | &deleted.previous_ids;
        let until = self.shared.now.mono + IDS_KEPT;
        self.deleted.insert(name.clone(), (ids, until));
        for child in self.children(name) {
            self.change(&child, |model, shared| {
                let mut job = Job::clone(&model.job);
                let mut parents: BTreeSet<JobName> = job.trigger.parents().cloned().collect();
                parents.remove(name);
                if parents.is_empty() {
                    job.trigger = deleted.job.trigger.clone();
                    model.timetable = deleted.timetable;
                } else {
                    job.trigger = Trigger::Parents(parents);
                }
                model.define(job, shared);
            });
        }
    }
}
