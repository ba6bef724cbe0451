//! Plans an intent, and applies it only if its plan still holds, and only once.

use super::edit::{Edit, EditContext};
use super::{Jobs, Metrics, Step};
use crate::api::status::Revision;
use crate::schedule::Zones;
use crate::{
    Answer, Apply, Definition, Done, Effect, Error, Intent, JobName, JobStatus, Plan, Post,
    Prerequisites, Requester,
};
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::Serialize;
use tepui_core::time::{Now, Wall};
use tepui_queue::{Change, SubmissionId};
use tepui_workload::{Basis, RequestKey};

/// How many scheduled times a [`Definition`] lists.
const NEXT_RUNS: usize = 5;

/// What the [`Basis`] contains for one effect. A [`Revision`] stands for a definition, which may
/// have secret values.
#[derive(Serialize)]
enum Fact<'a> {
    Define(&'a JobName, Option<Revision>),
    Run(&'a JobName, Option<Revision>, &'a [JobName]),
    Kill(&'a JobName, Option<Revision>, &'a [u64]),
    Release(&'a JobName, Option<Revision>),
    /// The flag says whether the job has an active run. The run's id is not included, because a
    /// job that runs often would then make each confirmation stale.
    Delete(&'a JobName, Option<Revision>, &'a [JobName], bool),
    Record(&'a JobName),
    Submit,
    Cancel(SubmissionId),
    Retry {
        id: SubmissionId,
        is_cancelled: bool,
    },
    ReleaseSubmission(SubmissionId),
    Forget(SubmissionId),
}

impl Jobs {
    /// What applying `intent` at `now` would do. Changes nothing.
    ///
    /// # Errors
    /// If the intent would be rejected.
    pub fn plan(
        &self,
        intent: &Intent,
        requester: &Requester,
        prerequisites: Prerequisites<'_>,
        now: Now,
    ) -> Result<Plan, Error> {
        self.authorize(intent, requester)?;
        self.check_with(intent, prerequisites)?;
        Ok(self.plan_checked(intent, requester, now.wall))
    }

    /// The result of the accepted request that had this key, while it is stored.
    ///
    /// # Errors
    /// If that was a different request.
    pub fn result_of(&self, key: &RequestKey) -> Result<Option<Done>, Error> {
        Ok(self.request_results.get(key)?.copied())
    }

    pub(super) fn apply(&mut self, now: Now, apply: Apply, step: &mut Step) -> Answer {
        // The key comes first, because the first request has made its own basis stale, and may
        // have deleted the job.
        if let Some(key) = &apply.key
            && let Some(done) = self.result_of(key)?
        {
            return Ok(done);
        }
        self.authorize(&apply.intent, &apply.requester)?;
        self.check(&apply.intent)?;
        if let Some(basis) = apply.basis {
            let plan = self.plan_checked(&apply.intent, &apply.requester, now.wall);
            if plan.basis != basis {
                return Err(Error::Stale(plan));
            }
        }
        self.begin_step(now, step);
        let done = self.carry_out(apply.intent, step);
        if let Some(key) = apply.key {
            self.request_results.insert(key, done, step);
        }
        self.end_step(step);
        Ok(done)
    }

    fn plan_checked(&self, intent: &Intent, requester: &Requester, now: Wall) -> Plan {
        let effects = self.effects(intent, requester, now);
        let facts: Vec<Fact<'_>> = effects.iter().map(|effect| self.fact(effect)).collect();
        let basis = Basis::of(&facts);
        Plan { basis, effects }
    }

    fn effects(&self, intent: &Intent, requester: &Requester, now: Wall) -> Vec<Effect> {
        let open_runs = |name: &JobName| run_ids(&self.advanced(name, now));
        let kill = |name: &JobName| Effect::Kill {
            name: name.clone(),
            runs: open_runs(name),
        };
        let effect = match intent {
            Intent::Post(posts) => {
                let mut zones = Zones::default();
                let plan = |post| self.plan_post(post, &mut zones, now);
                return posts.iter().map(plan).map(Effect::Define).collect();
            }
            Intent::KillAll => return self.busy_jobs().map(kill).collect(),
            Intent::SetDisabled { name, disabled } => {
                let before = self.advanced(name, now);
                let switch = |edit: &mut Edit<'_>| edit.set_disabled(*disabled);
                Effect::Define(self.plan_definition(before, now, switch))
            }
            Intent::Run { name, .. } => {
                let children = self.children.of(name);
                let visible = children.filter(|child| requester.sees(child.as_str()));
                Effect::Run {
                    name: name.clone(),
                    children: visible.cloned().collect(),
                }
            }
            Intent::Kill { name } => kill(name),
            Intent::Release { name } => Effect::Release { name: name.clone() },
            Intent::Delete { name, .. } => Effect::Delete {
                name: name.clone(),
                // A deletion does not advance the job first.
                runs: run_ids(&self.table[name]),
                children: self.children.of(name).cloned().collect(),
            },
            Intent::MarkSuccess { name } => Effect::Record { name: name.clone() },
            Intent::Complete { task_id, .. } | Intent::Progress { task_id, .. } => {
                let job = self.job_of(task_id).expect("the check has found the task");
                let name = job.name.clone();
                Effect::Record { name }
            }
            Intent::Queue(request) => Effect::Queue(self.submissions.effect(request)),
        };
        vec![effect]
    }

    fn plan_post(&self, post: &Post, zones: &mut Zones, now: Wall) -> Definition {
        let job = self.with_conventions(Arc::clone(&post.job));
        if self.table.contains_key(&job.name) {
            let before = self.advanced(&job.name, now);
            return self.plan_definition(before, now, |edit| edit.redefine(job, zones));
        }
        let created = JobStatus::new(job);
        Definition {
            before: None,
            ..self.plan_definition(created, now, |edit| edit.begin_schedule(zones))
        }
    }

    fn plan_definition(
        &self,
        mut status: JobStatus,
        now: Wall,
        change: impl FnOnce(&mut Edit<'_>),
    ) -> Definition {
        let before = Some(Arc::clone(&status.job));
        let remaining_schedule = status.schedule_text();
        let mut cancelled_runs = run_ids(&status);
        self.rehearse(&mut status, now, change);
        let after = Arc::clone(&status.job);
        // Read the times before the job advances, which spends a time that is due at once.
        let next_runs = status.next_runs().take(NEXT_RUNS).collect();
        self.advance(&mut status, now);
        cancelled_runs.retain(|id| status.runs().iter().all(|run| run.id != *id));
        Definition {
            before,
            remaining_schedule,
            after,
            next_runs,
            cancelled_runs,
        }
    }

    /// A copy of an existing job, as [`Jobs::edit`] would pass it to a change at `now`.
    fn advanced(&self, name: &JobName, now: Wall) -> JobStatus {
        let mut status = JobStatus::clone(&self.table[name]);
        self.advance(&mut status, now);
        status
    }

    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "a method's path cannot be generic over the lifetime of `Edit`"
    )]
    fn advance(&self, status: &mut JobStatus, now: Wall) {
        self.rehearse(status, now, |edit| edit.advance());
    }

    /// Applies the rules of a real change to a copy of a job, and drops all other results.
    fn rehearse(&self, status: &mut JobStatus, now: Wall, change: impl FnOnce(&mut Edit<'_>)) {
        let context = EditContext {
            config: &self.config,
            now,
            subscribed: self.subscribed,
            framework_id: self.framework_id.as_ref(),
            is_blocked: self.leftovers.blocks(&status.job.name),
            history: self.config.history.max(1),
            volumes: self.queue.volumes(),
            why_no_offer: &String::new,
        };
        let mut history_bytes = super::storage::cost_of_history(status);
        change(&mut Edit {
            status,
            context,
            step: &mut Step::default(),
            metrics: &mut Metrics::default(),
            results: &mut VecDeque::new(),
            history_bytes: &mut history_bytes,
        });
    }

    fn fact<'a>(&self, effect: &'a Effect) -> Fact<'a> {
        let revision = |name: &JobName| self.table.get(name).map(|status| status.state.revision);
        match effect {
            Effect::Define(Definition { after, .. }) => {
                Fact::Define(&after.name, revision(&after.name))
            }
            Effect::Run { name, children } => Fact::Run(name, revision(name), children),
            Effect::Kill { name, runs } => Fact::Kill(name, revision(name), runs),
            Effect::Release { name } => Fact::Release(name, revision(name)),
            Effect::Delete {
                name,
                children,
                runs,
            } => Fact::Delete(name, revision(name), children, !runs.is_empty()),
            Effect::Record { name } => Fact::Record(name),
            Effect::Queue(effect) => match effect.change {
                Change::Submit { .. } | Change::Repeat { .. } => Fact::Submit,
                Change::Cancel { id, .. } => Fact::Cancel(id),
                Change::Retry { id, cancelled, .. } => Fact::Retry {
                    id,
                    is_cancelled: cancelled > 0,
                },
                Change::Release { id, .. } => Fact::ReleaseSubmission(id),
                Change::Forget { id } => Fact::Forget(id),
            },
        }
    }
}

fn run_ids(status: &JobStatus) -> Vec<u64> {
    status.runs().iter().map(|run| run.id).collect()
}
