//! Plans and applies intents. Chronos' routes, the queue's routes and the masters' orders all
//! change the scheduler through these two functions.

use super::Api;
use super::error::Refusal;
use super::rights::forbidden;
use crate::rights::may_launch;
use std::sync::Arc;
use tepui_api::change::words::jobs::Subject;
use tepui_core::access::{Action, Object};
use tepui_core::wire;
use tepui_jobs::{
    Answer, Apply, Denied, Done, Error, Intent, Job, JobName, Jobs, Plan, Post, Prerequisites,
    Request, Requester,
};
use tepui_process::access::Caller;
use tepui_queue::Request as ToQueue;
use tepui_workload::{Basis, RequestKey};
use tokio::sync::oneshot;

/// An intent, as it was read from a request.
pub struct Wish {
    pub intent: Intent,
    /// The job that a new submission was read from. The permissions for its tasks are checked on
    /// this job, because the submission's template already joins the cluster network.
    pub submitted: Option<Arc<Job>>,
}

impl From<Intent> for Wish {
    fn from(intent: Intent) -> Wish {
        Wish {
            intent,
            submitted: None,
        }
    }
}

/// The answer to an intent, and the state that it has met.
pub struct Applied {
    pub answer: Answer,
    /// The jobs or the submission that the intent names. Empty if the caller may not change them.
    pub subjects: Vec<Subject>,
    /// Whether the answer is that of an earlier request with the same key.
    pub is_repeated: bool,
}

impl Api {
    fn requester(&self) -> Requester {
        let identity = self.caller.identity();
        Requester {
            name: identity.name.clone(),
            rights: Arc::clone(&identity.rights),
        }
    }

    /// If other changes come first, `earlier` has their jobs. The outer error is a missing
    /// permission, or a failure of the instance.
    pub(super) async fn plan(
        &self,
        wish: Wish,
        earlier: Option<Vec<Post>>,
    ) -> Result<Result<Plan, Error>, Refusal> {
        self.check_segments(&wish)?;
        let api = self.clone();
        let plan = self.instance.read(move |jobs: &Jobs, now| {
            api.authorize(jobs, &wish)?;
            let prerequisites =
                (earlier.as_deref()).map_or(Prerequisites::Required, Prerequisites::After);
            jobs.plan(&wish.intent, &api.requester(), prerequisites, now)
        });
        match plan.await? {
            Err(Error::Forbidden(denied)) => Err(forbidden(&self.caller, denied)),
            plan => Ok(plan),
        }
    }

    /// Applies an intent without conditions.
    pub(super) async fn carry_out(&self, wish: Wish) -> Result<Done, Refusal> {
        Ok(self.apply(wish, None, None).await?.answer?)
    }

    /// The error is a missing permission, or a failure of the instance.
    pub(super) async fn apply(
        &self,
        wish: Wish,
        basis: Option<Basis>,
        key: Option<RequestKey>,
    ) -> Result<Applied, Refusal> {
        self.check_segments(&wish)?;
        let line = AuditLine::of(&wish.intent);
        let api = self.clone();
        let (tell, mut told) = oneshot::channel();
        let answer = self.instance.ask_prepared(move |jobs: &Jobs, _| {
            let is_stored = |key| matches!(jobs.result_of(key), Ok(Some(_)));
            let is_repeated = key.as_ref().is_some_and(is_stored);
            let mut subjects = Vec::new();
            match api.authorize(jobs, &wish) {
                Ok(()) => subjects = subjects_of(jobs, &wish.intent),
                Err(denied @ Error::Forbidden(Denied::Launch { .. })) if !is_repeated => {
                    return Err(Err(denied));
                }
                // The scheduler refuses the request itself, unless it finds the key.
                Err(_) => {}
            }
            drop(tell.send((subjects, is_repeated)));
            Ok(Request::Apply(Apply {
                intent: wish.intent,
                requester: api.requester(),
                basis,
                key,
            }))
        });
        let answer = answer.await;
        // An unconfirmed change may have been stored, so it gets its audit line too.
        let (subjects, is_repeated) = told.try_recv().unwrap_or_default();
        let is_unchanged = matches!(answer, Ok(Err(Error::Stale(_) | Error::Forbidden(_))));
        if !is_repeated && !is_unchanged {
            line.write(&self.caller, &subjects);
        }
        match answer? {
            Err(Error::Forbidden(denied)) => Err(forbidden(&self.caller, denied)),
            answer => {
                if let Ok(Done::Queue(tepui_queue::Done::Submitted { id, .. })) = answer
                    && let [Subject { name, .. }] = &subjects[..]
                {
                    self.caller.specify(&format!("submit {id}, job {name}"));
                }
                Ok(Applied {
                    answer,
                    subjects,
                    is_repeated,
                })
            }
        }
    }

    /// Adds the permissions that the scheduler leaves to its driver. They come second, because
    /// their refusal quotes a stored definition.
    pub(super) fn authorize(&self, jobs: &Jobs, wish: &Wish) -> Result<(), Error> {
        if self.caller.rights().is_admin() {
            return Ok(());
        }
        jobs.authorize(&wish.intent, &self.requester())?;
        let launched = jobs.launched_by(&wish.intent).into_iter();
        for job in launched.chain(&wish.submitted) {
            let object = Object::job(job.name.as_str());
            let user = &self.settings.default_user;
            may_launch(&self.caller, &object, &job.outline(), user)
                .map_err(|message| Denied::Launch { message })?;
        }
        Ok(())
    }

    /// Checks that all nodes would enforce the segments and limits of the new definitions.
    pub(super) fn check_segments(&self, wish: &Wish) -> Result<(), Refusal> {
        let posts = match &wish.intent {
            Intent::Post(posts) => &posts[..],
            _ => &[],
        };
        let mut jobs = posts.iter().map(|post| &post.job).chain(&wish.submitted);
        let is_new = |job: &Job| !job.segments.is_empty() || job.limits.named().next().is_some();
        if let Some(job) = jobs.find(|job| is_new(job))
            && self.instance.status().has_nodes_before(wire::OF_0_4 + 1)
        {
            return Err(Refusal::from(format!(
                "job {} cannot have segments or resourceLimits while a node of release 0.4.0 would \
                 ignore them. Upgrade all masters, agents and instances of `tepui cron` first",
                job.name
            )));
        }
        Ok(())
    }
}

fn subjects_of(jobs: &Jobs, intent: &Intent) -> Vec<Subject> {
    let of_job = |name: &JobName| Subject {
        name: name.to_string(),
        is_new: jobs.job(name.as_str()).is_none(),
        submission: None,
    };
    match intent {
        Intent::Post(posts) => posts.iter().map(|post| of_job(&post.job.name)).collect(),
        Intent::SetDisabled { name, .. }
        | Intent::Delete { name, .. }
        | Intent::Run { name, .. }
        | Intent::MarkSuccess { name }
        | Intent::Kill { name }
        | Intent::Release { name } => vec![of_job(name)],
        Intent::Complete { task_id, .. } | Intent::Progress { task_id, .. } => {
            let status = jobs.job_of_task(task_id);
            Vec::from_iter(status.map(|status| of_job(&status.job().name)))
        }
        Intent::KillAll => Vec::new(),
        Intent::Queue(request) => {
            let submission = jobs.queue().submission_of(request);
            Vec::from_iter(submission.map(|submission| Subject {
                name: submission.name.clone(),
                is_new: request.id().is_none(),
                submission: request.id().map(|id| (id, submission.owner.clone())),
            }))
        }
    }
}

/// How the audit log describes an intent.
enum AuditLine {
    Jobs(Action),
    /// The verb for an existing submission.
    Submission(&'static str),
    Cluster,
}

impl AuditLine {
    fn of(intent: &Intent) -> AuditLine {
        match intent {
            Intent::Post(_)
            | Intent::SetDisabled { .. }
            | Intent::Delete { .. }
            | Intent::Queue(ToQueue::Submit(_)) => AuditLine::Jobs(Action::UpdateJobs),
            // Arguments change the command.
            Intent::Run { arguments, .. } if !arguments.is_empty() => {
                AuditLine::Jobs(Action::UpdateJobs)
            }
            Intent::Run { .. }
            | Intent::MarkSuccess { .. }
            | Intent::Kill { .. }
            | Intent::Release { .. }
            | Intent::Complete { .. }
            | Intent::Progress { .. } => AuditLine::Jobs(Action::RunJobs),
            Intent::KillAll => AuditLine::Cluster,
            Intent::Queue(ToQueue::Cancel(_)) => AuditLine::Submission("cancel"),
            Intent::Queue(ToQueue::Retry(_)) => AuditLine::Submission("retry"),
            Intent::Queue(ToQueue::Release(_)) => AuditLine::Submission("release"),
            Intent::Queue(ToQueue::Forget(_)) => AuditLine::Submission("delete"),
        }
    }

    fn write(&self, caller: &Caller, subjects: &[Subject]) {
        if matches!(self, AuditLine::Cluster) {
            caller.record_as(Action::RunJobs, &Object::CLUSTER.to_string());
        }
        for subject in subjects {
            let job = Object::job(&subject.name);
            match (self, &subject.submission) {
                (AuditLine::Jobs(action), _) => caller.record_as(*action, &job.to_string()),
                (AuditLine::Submission(verb), Some((id, _))) => {
                    caller.record_as(Action::RunJobs, &format!("{verb} {id}, {job}"));
                }
                _ => {}
            }
        }
    }
}
