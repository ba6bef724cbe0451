//! Checks plans, their bases and request keys, on copies of a scheduler.
//!
//! What an intent has done is derived only from the states before and after it.

use super::{Broken, require};
use crate::successor;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Wall};
use tepui_jobs::{
    Answer, Apply, Cause, Config, Definition, Effect, Error, Intent, Job, JobName, JobStatus, Jobs,
    Output, Plan, Prerequisites, QueueChange, Request, Requester,
};
use tepui_queue::{Counts, SubmissionId};
use tepui_workload::{Basis, RequestKey};

const EFFECTS: &str = "jobs.plan-has-its-effects";
const STALE: &str = "jobs.stale-plan-changes-nothing";
const ONCE: &str = "jobs.key-has-one-effect";

/// A difference between two states.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    Defined(JobName),
    Deleted(JobName),
    ManualRun(JobName),
    /// An open run has ended, or is being killed.
    Stopped(JobName, u64),
    Released(JobName),
    Submitted {
        members: u64,
    },
    /// This many members that waited or ran are cancelled, or being killed.
    Cancelled(SubmissionId, u32),
    /// This many more members wait.
    Queued(SubmissionId, u32),
    Forgotten(SubmissionId),
}

pub(super) fn plan(jobs: &Jobs, now: Now, intent: &Intent) -> Result<Plan, Error> {
    let requester = Requester::administrator();
    jobs.plan(intent, &requester, Prerequisites::Required, now)
}

fn send(jobs: &mut Jobs, now: Now, request: Request) -> (Answer, Step<Output>) {
    let mut step = Step::default();
    let answer = jobs.on_request(now, request, &mut step);
    (answer, step)
}

fn conditional(intent: &Intent, basis: Option<Basis>) -> Request {
    Request::Apply(Apply {
        basis,
        key: RequestKey::new("", "key", b"").ok(),
        ..Apply::from(intent.clone())
    })
}

/// Checks that a fresh plan of `intent` has exactly its effects, that a stale one changes nothing,
/// and that a repeated key changes nothing.
pub(crate) fn check(jobs: &Jobs, now: Now, intent: &Intent) -> Result<(), Broken> {
    let before = settled(jobs, now);
    let planned = plan(&before, now, intent);
    let request = conditional(intent, planned.as_ref().ok().map(|plan| plan.basis));
    let mut after = before.clone();
    let (answer, step) = send(&mut after, now, request.clone());
    require(
        answer.as_ref().err() == planned.as_ref().err(),
        EFFECTS,
        || format!("the plan is {planned:?}, but the answer is {answer:?}"),
    )?;
    let Ok(plan) = planned else {
        return Ok(());
    };
    check_effects(&plan, [&before, &after], &step.outputs, now.wall)?;
    check_repetition(&mut after, now, request, &answer)?;
    check_stale(before, now, intent, &plan)
}

/// Checks that the next leader also answers a repeated key with the first result. `entries` must
/// contain all writes of `jobs`.
pub(super) fn check_next_leader(
    jobs: &Jobs,
    config: &Config,
    entries: &Entries,
    now: Now,
    intent: &Intent,
) -> Result<(), Broken> {
    let request = conditional(intent, None);
    let (answer, step) = send(&mut jobs.clone(), now, request.clone());
    if answer.is_err() {
        return Ok(());
    }
    let mut entries = entries.clone();
    successor::store(&mut entries, &step);
    let mut next = successor::restore(config, now, &entries).map_err(|why| (ONCE, why))?;
    check_repetition(&mut next, now, request, &answer)
}

/// A copy in which each job has caught up with the time, so that only an intent changes it.
fn settled(jobs: &Jobs, now: Now) -> Jobs {
    let mut copy = jobs.clone();
    for status in jobs.jobs() {
        let name = status.job().name.clone();
        let disabled = status.job().disabled;
        let (answer, _) = send(
            &mut copy,
            now,
            Intent::SetDisabled { name, disabled }.into(),
        );
        assert!(matches!(answer, Ok(_) | Err(Error::Trial)), "{answer:?}");
    }
    copy
}

fn check_repetition(
    jobs: &mut Jobs,
    now: Now,
    request: Request,
    first: &Answer,
) -> Result<(), Broken> {
    let (answer, step) = send(jobs, now, request);
    require(answer == *first && step == Step::default(), ONCE, || {
        format!("after {first:?}, the same key gets {answer:?}, with {step:?}")
    })
}

fn check_stale(mut jobs: Jobs, now: Now, intent: &Intent, plan: &Plan) -> Result<(), Broken> {
    let wrong = Basis::of("the facts of another plan");
    let (answer, step) = send(&mut jobs, now, conditional(intent, Some(wrong)));
    let is_refused = answer == Err(Error::Stale(plan.clone()));
    require(is_refused && step == Step::default(), STALE, || {
        format!("a wrong basis gets {answer:?}, with {step:?}")
    })?;
    // A colleague changes or creates the last job of the plan.
    let job = match plan.effects.last() {
        Some(Effect::Define(Definition { before, after, .. })) => before.as_ref().unwrap_or(after),
        Some(
            Effect::Run { name, .. }
            | Effect::Kill { name, .. }
            | Effect::Release { name }
            | Effect::Delete { name, .. },
        ) => status(&jobs, name).job(),
        Some(Effect::Record { .. } | Effect::Queue(_)) | None => return Ok(()),
    };
    let mut job = Job::clone(job);
    job.soft_error = !job.soft_error;
    // This fails if the job's parent is in the same intent, and does not exist yet.
    if send(&mut jobs, now, Request::post(job)).0.is_err() {
        return Ok(());
    }
    let (answer, step) = send(&mut jobs, now, conditional(intent, Some(plan.basis)));
    require(answer.is_err() && step == Step::default(), STALE, || {
        format!("after another change, {plan:?} gets {answer:?}, with {step:?}")
    })
}

fn status<'a>(jobs: &'a Jobs, name: &JobName) -> &'a Arc<JobStatus> {
    jobs.job(name.as_str()).expect("the plan names the job")
}

fn check_effects(
    plan: &Plan,
    [before, after]: [&Jobs; 2],
    outputs: &[Output],
    now: Wall,
) -> Result<(), Broken> {
    let mut found = differences_of_jobs(before, after);
    found.extend(differences_of_queue(before, after));
    // A run that a kill ends counts as failed, and enough failures disable a job.
    for output in outputs {
        if let Output::Disabled(job) = output {
            found.remove(&Difference::Defined(job.name.clone()));
        }
    }
    let mut planned = BTreeSet::new();
    for effect in &plan.effects {
        planned.extend(promised(effect, before));
        // A plan does not say what follows from a reported result, or from an inherited schedule.
        let unplanned = match effect {
            Effect::Record { name } => std::slice::from_ref(name),
            Effect::Delete { children, .. } => children,
            _ => &[],
        };
        found.retain(|one| !matches!(one, Difference::Stopped(job, _) if unplanned.contains(job)));
        if let Effect::Define(definition) = effect {
            check_definition(definition, [before, after], now)?;
        }
    }
    require(found == planned, EFFECTS, || {
        format!("the plan has {planned:?}, but the states differ in {found:?}")
    })
}

fn check_definition(
    definition: &Definition,
    [before, after]: [&Jobs; 2],
    now: Wall,
) -> Result<(), Broken> {
    let name = &definition.after.name;
    let old = before.job(name.as_str()).map(|status| status.job());
    let new = after.job(name.as_str());
    let is_stored = |new: &Arc<JobStatus>| {
        let mut times = new.next_runs().skip_while(|due| *due <= now);
        let mut planned = definition.next_runs.iter().filter(|due| **due > now);
        *new.job() == definition.after && planned.all(|due| times.next() == Some(*due))
    };
    let is_right = old == definition.before.as_ref() && new.is_some_and(is_stored);
    require(is_right, EFFECTS, || {
        format!("the plan has {definition:?}, but the job is {new:?}")
    })
}

fn promised(effect: &Effect, before: &Jobs) -> Vec<Difference> {
    let stopped = |name: &JobName, runs: &[u64]| {
        let open = before.job(name.as_str()).map_or(&[][..], |one| one.runs());
        let is_killed = |id: u64| open.iter().any(|run| run.id == id && run.is_killed);
        let runs = runs.iter().filter(|id| !is_killed(**id));
        Vec::from_iter(runs.map(|id| Difference::Stopped(name.clone(), *id)))
    };
    match effect {
        Effect::Define(definition) => {
            let name = &definition.after.name;
            let mut differences = stopped(name, &definition.cancelled_runs);
            if definition.before.as_ref() != Some(&definition.after) {
                differences.push(Difference::Defined(name.clone()));
            }
            differences
        }
        Effect::Run { name, .. } => vec![Difference::ManualRun(name.clone())],
        Effect::Kill { name, runs } => stopped(name, runs),
        Effect::Release { name } => vec![Difference::Released(name.clone())],
        Effect::Delete {
            name,
            runs,
            children,
        } => {
            let mut differences = stopped(name, runs);
            differences.push(Difference::Deleted(name.clone()));
            differences.extend(children.iter().cloned().map(Difference::Defined));
            differences
        }
        Effect::Record { .. } => Vec::new(),
        Effect::Queue(effect) => Vec::from_iter(promised_by_queue(effect.change, before)),
    }
}

fn promised_by_queue(change: QueueChange, before: &Jobs) -> Option<Difference> {
    let is_cancelled = |id| before.queue().summary(id).is_some_and(|it| it.is_cancelled);
    match change {
        QueueChange::Submit { members } => Some(Difference::Submitted { members }),
        QueueChange::Cancel {
            id,
            running,
            waiting,
        } if running + waiting > 0 && !is_cancelled(id) => {
            Some(Difference::Cancelled(id, running + waiting))
        }
        QueueChange::Retry {
            id,
            failed,
            cancelled,
        } if failed + cancelled > 0 => Some(Difference::Queued(id, failed + cancelled)),
        QueueChange::Forget { id } => Some(Difference::Forgotten(id)),
        QueueChange::Repeat { .. }
        | QueueChange::Cancel { .. }
        | QueueChange::Retry { .. }
        | QueueChange::Release { .. } => None,
    }
}

fn differences_of_jobs(before: &Jobs, after: &Jobs) -> BTreeSet<Difference> {
    let mut found = BTreeSet::new();
    for old in before.jobs() {
        let name = &old.job().name;
        let new = after.job(name.as_str());
        let open = new.map_or(&[][..], |new| new.runs());
        for run in old.runs().iter().filter(|run| !run.is_killed) {
            if open.iter().all(|now| now.id != run.id || now.is_killed) {
                found.insert(Difference::Stopped(name.clone(), run.id));
            }
        }
        if new.is_none() {
            found.insert(Difference::Deleted(name.clone()));
        }
        let was_held = |id| old.is_held() && old.runs().iter().any(|run| run.id == id);
        let may_start = open.iter().any(|run| run.is_queued() && was_held(run.id));
        if may_start && new.is_some_and(|new| !new.is_held()) {
            found.insert(Difference::Released(name.clone()));
        }
    }
    for new in after.jobs() {
        let name = &new.job().name;
        let old = before.job(name.as_str());
        if old.map(|old| old.job()) != Some(new.job()) {
            found.insert(Difference::Defined(name.clone()));
        }
        let earlier = old.map_or(&[][..], |old| old.runs());
        let mut manual = new.runs().iter().filter(|run| run.cause == Cause::Manual);
        if manual.any(|run| earlier.iter().all(|other| other.id != run.id)) {
            found.insert(Difference::ManualRun(name.clone()));
        }
    }
    found
}

fn differences_of_queue(before: &Jobs, after: &Jobs) -> Vec<Difference> {
    let unfinished = |counts: Counts| counts.waiting + counts.running;
    let mut found = Vec::new();
    for old in before.queue().summaries() {
        if after.queue().summary(old.id).is_none() {
            found.push(Difference::Forgotten(old.id));
        }
    }
    for new in after.queue().summaries() {
        match before.queue().summary(new.id) {
            None => found.push(Difference::Submitted {
                members: new.counts.waiting.into(),
            }),
            Some(old) if new.is_cancelled && !old.is_cancelled => {
                found.push(Difference::Cancelled(new.id, unfinished(old.counts)));
            }
            Some(old) if new.counts.waiting > old.counts.waiting => {
                let members = new.counts.waiting - old.counts.waiting;
                found.push(Difference::Queued(new.id, members));
            }
            Some(_) => {}
        }
    }
    found
}
