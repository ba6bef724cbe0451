//! Handles intents. [`Jobs::check`] validates without changing anything, and [`Jobs::carry_out`]
//! cannot fail.

use super::{Jobs, Step, graph, storage};
use crate::api::status::{State, UsedIds};
use crate::{
    Done, Error, Intent, Job, JobName, JobStatus, Orphans, Output, Phase, Post, Prerequisites,
    Trigger,
};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::TaskId;
use tepui_workload::{Container, Conventions, volume_names};

/// The size limit for the arguments of a manual run. It is small, because the arguments are stored
/// again with each change of the job.
const ARGUMENTS_BYTES_MAX: usize = 4096;

impl Jobs {
    /// Returns the error that an administrator's `intent` would be rejected with now. Changes
    /// nothing.
    ///
    /// # Errors
    /// If the intent would be rejected.
    pub fn check(&self, intent: &Intent) -> Result<(), Error> {
        self.check_with(intent, Prerequisites::Required)
    }

    pub(super) fn check_with(
        &self,
        intent: &Intent,
        prerequisites: Prerequisites<'_>,
    ) -> Result<(), Error> {
        match intent {
            _ if self.config.is_trial => Err(Error::Trial),
            Intent::Post(posts) => {
                self.check_graph(posts, prerequisites)?;
                for post in posts {
                    if matches!(prerequisites, Prerequisites::Required) {
                        self.check_volumes(&post.job)?;
                    }
                    self.check_hidden_mounts(&post.job)?;
                }
                Ok(())
            }
            Intent::SetDisabled { name, .. } => self.find(name).map(drop),
            Intent::Delete { name, orphans } => self.check_delete(name, *orphans),
            Intent::Run { name, arguments } => self.check_run(name, arguments),
            Intent::MarkSuccess { name } | Intent::Kill { name } => self.find(name).map(drop),
            Intent::KillAll => Ok(()),
            Intent::Release { name } if self.find(name)?.is_held() => Ok(()),
            Intent::Release { name } => Err(Error::NotHeld(name.clone())),
            Intent::Queue(request) => Ok(self.submissions.check(request)?),
            Intent::Complete { task_id, .. } => {
                let job = self.job_of(task_id)?;
                // Accept the report if the run waits for one, even if the job was changed to not be
                // asynchronous after its task finished.
                let task = self.tasks.get(task_id);
                let is_awaited = task.is_some_and(|task| task.phase == Phase::AwaitingReport);
                if !job.is_async && !is_awaited {
                    return Err(Error::NotAsynchronous(job.name.clone()));
                }
                Ok(())
            }
            Intent::Progress { task_id, .. } => {
                let job = self.job_of(task_id)?;
                if !job.data_processing {
                    return Err(Error::NotDataProcessing(job.name.clone()));
                }
                Ok(())
            }
        }
    }

    /// Checks jobs as a scheduler without any jobs would, if they were posted together.
    ///
    /// # Errors
    /// The first problem found.
    pub fn check_posts(posts: &[Post]) -> Result<(), Error> {
        let (table, children) = Default::default();
        graph::check(posts, &table, &children, usize::MAX)
    }

    fn check_graph(&self, posts: &[Post], prerequisites: Prerequisites<'_>) -> Result<(), Error> {
        let most = self.config.jobs_max;
        let check = |all: &[Post]| graph::check(all, &self.table, &self.children, most);
        match (check(posts), prerequisites) {
            // The earlier jobs are added only now, because they count against the limits of their
            // own requests.
            (Err(Error::UnknownParent { .. }), Prerequisites::After(earlier)) => {
                let all = earlier.iter().chain(posts);
                let last = BTreeMap::from_iter(all.map(|post| (&post.job.name, post)));
                check(&Vec::from_iter(last.into_values().cloned()))
            }
            (checked, _) => checked,
        }
    }

    fn check_volumes(&self, job: &Job) -> Result<(), Error> {
        let names = volume_names(job.mounts());
        // A job whose volume has gone can still be changed, for example to disable it.
        let stored = self.table.get(&job.name);
        if stored.is_some_and(|status| volume_names(status.job.mounts()) == names) {
            return Ok(());
        }
        self.volumes().check(&names).map_err(|why| Error::Invalid {
            name: job.name.clone(),
            field: "volume",
            why: why.to_string(),
        })
    }

    /// Refuses a change that would mount a directory over the files of the job's earlier runs.
    fn check_hidden_mounts(&self, job: &Job) -> Result<(), Error> {
        let Some(stored) = self.table.get(&job.name).map(|status| &status.job) else {
            return Ok(());
        };
        let (Some(before), Some(after)) = (&stored.container, &job.container) else {
            return Ok(());
        };
        let earlier = stored.conventions.unwrap_or(Conventions::Docker);
        if !after.sorts_mounts(job.conventions.unwrap_or(earlier)) {
            return Ok(());
        }
        let mut hidden = before.hidden_mounts(earlier);
        match hidden.find(|path| after.covered_mounts().any(|own| own == *path)) {
            Some(path) => Err(Error::Invalid {
                name: job.name.clone(),
                field: "volume",
                why: Container::why_hidden(path),
            }),
            None => Ok(()),
        }
    }

    fn find(&self, name: &JobName) -> Result<&JobStatus, Error> {
        let status = self.table.get(name).map(|status| &**status);
        status.ok_or_else(|| Error::UnknownJob(name.clone()))
    }

    pub(super) fn job_of(&self, task_id: &TaskId) -> Result<&Job, Error> {
        let task = self
            .tasks
            .get(task_id)
            .ok_or_else(|| Error::UnknownTask(task_id.clone()))?;
        Ok(&self.find(&task.name)?.job)
    }

    fn check_delete(&self, name: &JobName, orphans: Orphans) -> Result<(), Error> {
        self.find(name)?;
        let mut children = self.children.of(name).filter_map(|one| self.table.get(one));
        match children.find(|child| child.job.trigger.parents().count() == 1) {
            Some(child) if orphans == Orphans::Refuse => Err(Error::HasChildren {
                name: name.clone(),
                child: child.job.name.clone(),
            }),
            _ => Ok(()),
        }
    }

    fn check_run(&self, name: &JobName, arguments: &str) -> Result<(), Error> {
        let status = self.find(name)?;
        if status.job.disabled {
            return Err(Error::Disabled(name.clone()));
        }
        if arguments.len() > ARGUMENTS_BYTES_MAX || arguments.contains('\0') {
            return Err(Error::Invalid {
                name: name.clone(),
                field: "argument",
                why: format!("use at most {ARGUMENTS_BYTES_MAX} bytes, and no NUL character"),
            });
        }
        let max = self.config.open_runs_max;
        let what = "open runs of one job";
        if status.runs().len() >= max {
            return Err(Error::Limit { what, max });
        }
        Ok(())
    }

    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "a method's path cannot be generic over the lifetime of `Edit`"
    )]
    pub(super) fn carry_out(&mut self, intent: Intent, step: &mut Step) -> Done {
        match intent {
            Intent::Post(posts) => {
                let count = posts.len();
                let before = self.table.len();
                posts.into_iter().for_each(|post| self.post(post, step));
                let created = self.table.len() - before;
                let replaced = count - created;
                return Done::Posted { created, replaced };
            }
            Intent::Delete { name, .. } => {
                self.delete(&name, step);
                return Done::Deleted;
            }
            Intent::Run { name, arguments } => {
                let opened = self.edit(&name, step, |edit| edit.open_manual(arguments));
                let (run, due) = opened.expect("the check has found the job");
                return Done::Queued { run, due };
            }
            Intent::Queue(request) => {
                return Done::Queue(self.submissions.apply(self.now, request));
            }
            Intent::Kill { name } => return self.kill([name], step),
            Intent::KillAll => {
                let names: Vec<JobName> = self.busy_jobs().cloned().collect();
                return self.kill(names, step);
            }
            Intent::SetDisabled { name, disabled } => {
                self.edit(&name, step, |edit| edit.set_disabled(disabled))
            }
            Intent::MarkSuccess { name } => self.edit(&name, step, |edit| edit.mark_success()),
            Intent::Release { name } => self.edit(&name, step, |edit| edit.release()),
            Intent::Complete { task_id, status } => {
                let name = self.tasks.get(&task_id).map(|task| task.name.clone());
                name.and_then(|name| self.edit(&name, step, |it| it.on_report(&task_id, status)))
            }
            Intent::Progress { task_id, elements } => {
                let name = self.tasks.get(&task_id).map(|task| task.name.clone());
                name.and_then(|name| {
                    self.edit(&name, step, |it| it.on_progress(&task_id, elements))
                })
            }
        };
        Done::Recorded
    }

    /// The jobs that have open runs.
    pub(super) fn busy_jobs(&self) -> impl Iterator<Item = &JobName> {
        let busy = self.table.values().filter(|one| !one.runs().is_empty());
        busy.map(|status| &status.job.name)
    }

    pub(super) fn set_secrets(&mut self, versions: tepui_workload::SecretVersions) {
        self.submissions.set_secrets(self.now, versions.clone());
        self.queue.secrets = versions;
        self.queue.note_change();
        if self.queue.wants_offers() {
            self.pool.wake();
        }
    }

    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "a method's path cannot be generic over the lifetime of `Edit`"
    )]
    fn kill(&mut self, names: impl IntoIterator<Item = JobName>, step: &mut Step) -> Done {
        let names = names.into_iter();
        let killed = names.filter_map(|name| self.edit(&name, step, |edit| edit.kill()));
        Done::Killed { runs: killed.sum() }
    }

    /// A posted job that names no conventions keeps those of the job that it replaces.
    pub(super) fn with_conventions(&self, mut job: Arc<Job>) -> Arc<Job> {
        let before = self.table.get(&job.name);
        let before = before.and_then(|status| status.job.conventions);
        let conventions = Conventions::inherited(job.conventions, before);
        if conventions != job.conventions {
            Arc::make_mut(&mut job).conventions = conventions;
        }
        job
    }

    fn post(&mut self, post: Post, step: &mut Step) {
        let Post { job, counters } = post;
        let job = self.with_conventions(job);
        let name = job.name.clone();
        let mut zones = core::mem::take(&mut self.zones);
        if self.table.contains_key(&name) {
            self.edit(&name, step, |edit| edit.redefine(job, &mut zones));
        } else {
            let state = State {
                counters,
                inherited_ids: self.leftovers.take_ids(&name, step).unwrap_or_default(),
                released: self.restored_at,
                revision: self.revision.advance(),
                ..State::default()
            };
            let status = JobStatus {
                state,
                ..JobStatus::new(Arc::clone(&job))
            };
            self.children.link(&job);
            storage::put_job(&job, step);
            storage::put_state(&status, step);
            step.emit(Output::Posted(job));
            self.table.insert(name.clone(), Arc::new(status));
            self.edit(&name, step, |edit| edit.begin_schedule(&mut zones));
        }
        self.zones = zones;
    }

    fn delete(&mut self, name: &JobName, step: &mut Step) {
        let Some(status) = self.table.remove(name) else {
            return;
        };
        storage::delete_job(&status, step);
        self.releases.set_owner(name, None, step);
        self.history_bytes -= storage::cost_of_history(&status);
        step.emit(Output::Deleted(Arc::clone(&status.job)));
        self.children.unlink(&status.job);
        self.agenda.set(name, None);
        self.queue.remove(name);
        for run in status.runs() {
            if let Some(attempt) = run.current() {
                self.tasks.forget(&attempt.task_id);
            }
            if let Some(attempt) = run.task() {
                let is_reachable = run.phase != Phase::Unreachable;
                self.abandon(
                    &attempt.task_id,
                    Some(&attempt.agent_id),
                    is_reachable,
                    step,
                );
            }
        }
        let mut ids = status.state.used_ids;
        ids.include(status.state.inherited_ids);
        if ids != UsedIds::default() {
            self.leftovers.put_ids(name, ids, self.now.mono, step);
        }
        let children: Vec<JobName> = self.children.of(name).cloned().collect();
        for child in children {
            self.edit(&child, step, |edit| {
                let others: BTreeSet<JobName> = edit
                    .status
                    .job
                    .trigger
                    .parents()
                    .filter(|one| *one != name)
                    .cloned()
                    .collect();
                if others.is_empty() {
                    edit.inherit(&status);
                } else {
                    edit.set_trigger(Trigger::Parents(others));
                }
            });
        }
    }
}
