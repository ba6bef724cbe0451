//! Turns an order into an intent, and the scheduler's plan into one without secret values.

use crate::chronos::changes::{missing_secrets, now, read_job};
use crate::chronos::error::Refusal;
use crate::chronos::intents::Wish;
use crate::chronos::{Api, queue};
use crate::hints::Hints;
use axum::http::StatusCode;
use serde_json::Value;
use std::sync::Arc;
use tepui_api::change::words::jobs::{self as words, Effect, Part, Subject, Work};
use tepui_api::change::{CHANGES_MAX, Change, Done, differences};
use tepui_api::schedulers::protocol::{Order, Outcome, Plan};
use tepui_api::schedulers::queue::Address;
use tepui_api::schedulers::{self, jobs};
use tepui_jobs::{Calendar, Definition, Error, Intent, Job, JobName, Orphans, QueueChange};
use tepui_queue::{Request as ToQueue, SubmissionId};

/// An order, and what it asks of the scheduler.
pub struct ReadOrder {
    order: Order,
    wish: Wish,
    /// One for each change that has a definition.
    defined: Vec<Defined>,
}

struct Defined {
    job: Arc<Job>,
    hints: Hints,
    /// For a submission.
    work: Work,
}

pub fn read(api: &Api, body: &[u8]) -> Result<ReadOrder, Refusal> {
    let order = serde_json::from_slice(body);
    let order: Order = order.map_err(|error| format!("the order is invalid: {error}"))?;
    let mut defined = Vec::new();
    let wish = match &order.changes[..] {
        [Change::Submit { definition }] => {
            let hints = Hints::default();
            let (job, submission) = queue::read_submission(api, definition.clone(), &hints)?;
            let work = queue::work(&submission);
            let wish = queue::wish(&job, submission);
            defined.push(Defined { job, hints, work });
            wish
        }
        changes @ [Change::PutJob { .. }, ..] if changes.len() <= CHANGES_MAX => {
            let mut posts = Vec::new();
            for change in changes {
                let Change::PutJob { definition } = change else {
                    return Err(unsupported());
                };
                let hints = Hints::default();
                let post = read_job(api, definition, now(), &hints)?;
                let job = Arc::clone(&post.job);
                let work = Work::default();
                defined.push(Defined { job, hints, work });
                posts.push(post);
            }
            Intent::Post(posts).into()
        }
        [change] => intent(change)?.into(),
        _ => return Err(unsupported()),
    };
    Ok(ReadOrder {
        order,
        wish,
        defined,
    })
}

fn unsupported() -> Refusal {
    Refusal::from(format!(
        "an order must have one change of a job or a submission, or up to {CHANGES_MAX} put-job"
    ))
}

fn intent(change: &Change) -> Result<Intent, Refusal> {
    let name = || JobName::new(change.name());
    let id = |verb| submission_id(change.name(), verb);
    Ok(match change {
        Change::RunJob { .. } => Intent::Run {
            name: name()?,
            arguments: String::new(),
        },
        Change::Disable { .. } | Change::Enable { .. } => Intent::SetDisabled {
            name: name()?,
            disabled: matches!(change, Change::Disable { .. }),
        },
        Change::Abort { .. } => Intent::Kill { name: name()? },
        Change::Release { .. } => Intent::Release { name: name()? },
        Change::DeleteJob { .. } => Intent::Delete {
            name: name()?,
            orphans: Orphans::Refuse,
        },
        Change::CancelSubmission { .. } => Intent::Queue(ToQueue::Cancel(id("cancel")?)),
        Change::RetrySubmission { .. } => Intent::Queue(ToQueue::Retry(id("retry")?)),
        Change::ReleaseSubmission { .. } => Intent::Queue(ToQueue::Release(id("release")?)),
        _ => return Err(unsupported()),
    })
}

fn submission_id(text: &str, verb: &str) -> Result<SubmissionId, Refusal> {
    match Address::parse(text) {
        Some(Address { id, index: None }) => Ok(id),
        Some(Address { id, .. }) => Err(Refusal::from(format!(
            "You can {verb} only a whole submission: use {id}."
        ))),
        None => Err(not_found(schedulers::queue::unknown(text))),
    }
}

fn not_found(message: String) -> Refusal {
    Refusal(StatusCode::NOT_FOUND, message)
}

/// Chronos' routes have other statuses for these errors, and other ways around them.
fn refusal(error: Error) -> Refusal {
    match error {
        Error::UnknownJob(name) => not_found(jobs::unknown(name.as_str())),
        Error::Queue(tepui_queue::Error::Unknown(id)) => {
            not_found(schedulers::queue::unknown(&id.to_string()))
        }
        Error::HasChildren { name, child } => Refusal::from(format!(
            "Job {name} is the only parent of {child}. Change or delete that job first."
        )),
        other => other.into(),
    }
}

/// The refusal of an abort or a retry that has nothing to act on. Chronos' routes accept those.
fn pointless(change: &Change) -> Refusal {
    let name = change.name();
    Refusal::from(match change {
        Change::Abort { .. } => format!("Job {name} has no active run."),
        _ => format!("Submission {name} has no member that failed or was cancelled."),
    })
}

pub async fn plan(api: &Api, read: ReadOrder) -> Result<Plan, Refusal> {
    let read_earlier = |job| read_job(api, job, now(), &Hints::default());
    let earlier = match &read.order.earlier_jobs {
        Some(jobs) => Some(jobs.iter().map(read_earlier).collect::<Result<_, _>>()?),
        None => None,
    };
    let plan = api.plan(read.wish, earlier).await?.map_err(refusal)?;
    masked(api, &read.order, &read.defined, plan).await
}

pub async fn apply(api: &Api, read: ReadOrder) -> Result<Outcome, Refusal> {
    let ReadOrder {
        order,
        wish,
        defined,
    } = read;
    let key = order.request_key(api.caller.name()).map_err(Error::Key)?;
    let applied = api.apply(wish, order.confirmed_basis(), key).await?;
    let result = match applied.answer {
        Ok(result) => result,
        Err(Error::Stale(plan)) => {
            let plan = masked(api, &order, &defined, plan).await?;
            return Ok(Outcome::Unconfirmed(plan));
        }
        Err(error) => return Err(refusal(error)),
    };
    for one in &defined {
        one.hints.log();
    }
    let mut subjects = applied.subjects.into_iter();
    let mut parts = Vec::new();
    for change in &order.changes {
        // A repeated request may come after its submission was deleted.
        let subject = subjects.next().unwrap_or_else(|| Subject {
            name: change.name().to_owned(),
            ..Subject::default()
        });
        let mut part = done(change, subject, result)?;
        part.repeated |= applied.is_repeated;
        parts.push(part);
    }
    Ok(Outcome::Applied(Box::new(Done::of_order(parts))))
}

fn done(change: &Change, mut subject: Subject, result: tepui_jobs::Done) -> Result<Done, Refusal> {
    use tepui_jobs::Done::{Killed, Posted, Queue, Queued};
    use tepui_queue::Done::{Cancelled, Retried, Submitted};
    // A repeated request finds the jobs that the first one has created.
    subject.is_new |= matches!(result, Posted { replaced: 0, .. });
    let mut done = words::done(change, &subject);
    match result {
        Killed { runs: 0 } | Queue(Retried { members: 0 }) => return Err(pointless(change)),
        Queued { run, .. } => done.run = run.into(),
        Queue(Submitted { id, is_repeat }) => {
            done.submission = Some(id);
            done.repeated = is_repeat;
        }
        Queue(Cancelled { members: 0 }) => {
            done.done = format!("Submission {} had already finished.", change.name());
        }
        _ => {}
    }
    Ok(done)
}

async fn masked(
    api: &Api,
    order: &Order,
    defined: &[Defined],
    plan: tepui_jobs::Plan,
) -> Result<Plan, Refusal> {
    let jobs = defined.iter().map(|one| Arc::clone(&one.job)).collect();
    for (one, hint) in defined.iter().zip(missing_secrets(api, jobs).await?) {
        if let Some(hint) = hint {
            one.hints.add(&hint);
        }
    }
    let mut parts = Vec::new();
    for (index, (change, effect)) in order.changes.iter().zip(plan.effects).enumerate() {
        parts.push(part(api, change, defined.get(index), effect)?);
    }
    let basis = plan.basis.to_string();
    Ok(Plan::Jobs(Box::new(words::Plan { basis, parts })))
}

fn part(
    api: &Api,
    change: &Change,
    defined: Option<&Defined>,
    effect: tepui_jobs::Effect,
) -> Result<Part, Refusal> {
    use tepui_jobs::Effect as Planned;
    let mut subject = Subject {
        name: change.name().to_owned(),
        ..Subject::default()
    };
    let effect = match effect {
        Planned::Define(definition) => {
            subject.is_new = definition.before.is_none();
            match change.definition() {
                Some(written) => define(&definition, written, api.user()),
                None => Effect::SetDisabled {
                    disabled: definition.after.disabled,
                    cancelled_runs: definition.cancelled_runs.len(),
                },
            }
        }
        Planned::Run { children, .. } => Effect::Run {
            children: children.iter().map(JobName::to_string).collect(),
        },
        Planned::Kill { runs, .. } if runs.is_empty() => return Err(pointless(change)),
        Planned::Kill { runs, .. } => Effect::Kill { runs: runs.len() },
        Planned::Release { .. } => Effect::Release {},
        Planned::Delete { runs, .. } => Effect::Delete { runs: runs.len() },
        Planned::Queue(effect) => {
            subject.name = effect.name;
            match effect.change {
                QueueChange::Submit { .. } => Effect::Submit(defined.expect("it was read").work),
                QueueChange::Retry {
                    failed: 0,
                    cancelled: 0,
                    ..
                } => return Err(pointless(change)),
                QueueChange::Repeat { id }
                | QueueChange::Cancel { id, .. }
                | QueueChange::Retry { id, .. }
                | QueueChange::Release { id, .. }
                | QueueChange::Forget { id } => {
                    subject.submission = Some((id, effect.owner));
                    Effect::Queue(effect.change)
                }
            }
        }
        Planned::Record { .. } => unreachable!("no order records a result"),
    };
    Ok(Part {
        subject,
        effect,
        hints: defined.map(|one| one.hints.list()).unwrap_or_default(),
    })
}

/// `written` is the user's text of the new definition.
pub(super) fn define(definition: &Definition, written: &Value, default_user: &str) -> Effect {
    let has_schedule = written["schedule"]
        .as_str()
        .is_some_and(|it| !it.is_empty());
    // A job without a trigger gets a schedule with one run, now. The preview has a sentence for it.
    let schedule = definition.after.trigger.schedule();
    let runs_once = schedule.is_some() && !has_schedule;
    let mut next_runs = Vec::new();
    if let Some(schedule) = schedule
        && has_schedule
    {
        let calendar = Calendar::new(schedule, now());
        next_runs.extend(definition.next_runs.iter().map(|due| calendar.format(*due)));
    }
    let mut settings = Vec::new();
    if let Some(before) = &definition.before {
        let mut after = Job::clone(&definition.after);
        if runs_once {
            after.trigger = before.trigger.clone();
        }
        // Another spelling of the same duration is no change.
        if after.epsilon == before.epsilon {
            after.epsilon_text.clone_from(&before.epsilon_text);
        }
        if after.retry_delay == before.retry_delay {
            after.retry_delay_text.clone_from(&before.retry_delay_text);
        }
        let mut old = jobs::settings(before, default_user);
        if let Some(remaining) = &definition.remaining_schedule
            && after.trigger != before.trigger
        {
            old["schedule"] = remaining.as_str().into();
        }
        let new = jobs::settings(&after, default_user);
        settings = differences::settings(&old, &new, written);
    }
    Effect::Define {
        settings,
        next_runs,
        cancelled_runs: definition.cancelled_runs.len(),
    }
}
