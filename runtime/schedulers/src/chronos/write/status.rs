//! A job's current activity, history and waiting reasons. Only [`summary`] is part of Chronos' API.

use serde_json::{Value, json};
use std::ops::Range;
use tepui_api::schedulers as api;
use tepui_api::time::Moment;
use tepui_core::time::Wall;
use tepui_formats::chronos::read::Defaults;
use tepui_jobs::{
    Activity, Attempt, Cause, Ending, JobStatus, LastResult, Outcome, Phase, Record, Run, Schedule,
    Waiting,
};

pub fn last_result(status: &JobStatus) -> &'static str {
    match status.last_result() {
        LastResult::Fresh => "fresh",
        LastResult::Success => "success",
        LastResult::Failure => "failure",
    }
}

/// Like [`last_result`], but returns `missed` if the last scheduled time was missed, which Chronos
/// does not report.
pub fn last_outcome(status: &JobStatus) -> &'static str {
    match status.history().next().map(|last| &last.outcome) {
        Some(Outcome::Missed(_)) => "missed",
        _ => last_result(status),
    }
}

/// Returns the name of the job's setting for which results of its parent jobs start it.
pub fn on(status: &JobStatus) -> &'static str {
    tepui_formats::chronos::write::after(status.job().after)
}

/// The next scheduled times, with the offset of the job's zone.
pub fn next_runs(status: &JobStatus) -> impl Iterator<Item = String> {
    let calendar = status.calendar().into_iter();
    calendar.flat_map(|calendar| status.next_runs().map(|due| calendar.format(due)))
}

pub fn state(status: &JobStatus) -> String {
    match status.activity() {
        Activity::Idle => String::from("idle"),
        Activity::Queued => String::from("queued"),
        Activity::Running(count) => format!("{count} running"),
    }
}

/// An entry of `/jobs/summary`.
pub fn summary(status: &JobStatus) -> Value {
    let job = status.job();
    json!({
        "name": job.name,
        "status": last_result(status),
        "state": state(status),
        "schedule": status.schedule_text().unwrap_or_default(),
        "parents": job.trigger.parents().collect::<Vec<_>>(),
        "disabled": job.disabled,
    })
}

/// An entry of `/status`.
pub fn row(status: &JobStatus, waiting: &[Waiting]) -> api::Job {
    let job = status.job();
    let totals = status.totals();
    api::Job {
        name: job.name.to_string(),
        description: job.description.clone(),
        status: last_result(status).into(),
        state: state(status),
        disabled: job.disabled,
        schedule: status.schedule_text().unwrap_or_default(),
        zone: job.trigger.schedule().map_or("", |one| one.zone()).into(),
        parents: job.trigger.parents().map(ToString::to_string).collect(),
        on: on(status).into(),
        next_run: next_runs(status).next(),
        last_run: status.history().next().map(|last| record(last)),
        waiting: waiting.iter().map(wait).collect(),
        totals: api::Totals {
            succeeded: totals.succeeded,
            failed: totals.failed,
            missed: totals.missed,
            skipped: totals.skipped,
        },
        secrets: job.secrets.names().into_iter().map(String::from).collect(),
        owner: job.owner.clone(),
    }
}

/// Reports a job for `/status/NAME`, without its children and its definition. `next` is the number
/// of upcoming scheduled times to include.
pub fn detail(status: &JobStatus, waiting: &[Waiting], next: usize) -> api::JobDetail {
    api::JobDetail {
        row: row(status, waiting),
        next_runs: next_runs(status).take(next).collect(),
        runs: status.runs().iter().map(run).collect(),
        history: status.history().map(|one| record(one)).collect(),
        durations: super::statistics::histogram(&status.statistics()),
        ..api::JobDetail::default()
    }
}

/// The key `basis` of `/status/NAME`: the schedule as it was posted, and the scheduler's defaults.
pub fn basis(status: &JobStatus, defaults: &Defaults, default_user: &str) -> Value {
    // Leave out the schedule that the scheduler gives to a job without a trigger: its text lacks
    // the start that it really has.
    let is_as_posted =
        |own: &&Schedule| Schedule::parse(own.text(), own.zone()).as_ref() == Ok(*own);
    let posted = status.job().trigger.schedule().filter(is_as_posted);
    json!({
        "postedSchedule": posted.map_or("", Schedule::text),
        "defaultUser": default_user,
        "defaultCpus": defaults.cpus,
        "defaultMem": defaults.mem,
        "defaultDisk": defaults.disk,
        "defaultEpsilonSeconds": defaults.epsilon.as_secs_f64(),
    })
}

/// Formats a job's entry in `/calendar`, with at most `most` scheduled times. Returns `None` if the
/// job has no runs or scheduled times in `range`.
pub fn between(status: &JobStatus, range: Range<Wall>, most: usize) -> Option<api::CalendarRow> {
    let next = status
        .next_run()
        .filter(|next| *next < range.end && !status.job().disabled);
    let mut coming = status
        .calendar()
        .zip(next)
        .into_iter()
        .flat_map(|(calendar, next)| calendar.due_times(next.max(range.start)))
        .take_while(|due| *due < range.end);
    let due: Vec<Moment> = coming.by_ref().take(most).map(Moment::from).collect();
    let past = status
        .history()
        .rev()
        .filter(|one| one.due < range.end && one.last_due >= range.start);
    let results: Vec<api::Run> = past.map(|one| result(one)).collect();
    let open = status.runs().iter().filter(|one| range.contains(&one.due));
    let runs: Vec<api::Run> = open.map(run).collect();
    let is_empty = due.is_empty() && results.is_empty() && runs.is_empty();
    let name = status.job().name.to_string();
    let more = coming.next().is_some();
    (!is_empty).then_some(api::CalendarRow {
        name,
        due,
        more,
        runs,
        results,
    })
}

fn wait(waiting: &Waiting) -> api::Waiting {
    let reason = match waiting {
        Waiting::Disabled => "disabled",
        Waiting::Trial => "trial",
        Waiting::Held => "held",
        Waiting::UsedUp => "usedUp",
        Waiting::Request => "request",
        Waiting::DueTime(_) => "dueTime",
        Waiting::Parents(_) => "parents",
        Waiting::Master => "master",
        Waiting::Secret(_) => "secret",
        Waiting::Volume(_) => "volume",
        Waiting::Offer(_) => "offer",
        Waiting::Retry { .. } => "retry",
        Waiting::EarlierRun(_) => "earlierRun",
        Waiting::Start { .. } => "start",
        Waiting::Agent { .. } => "agent",
        Waiting::Report { .. } => "report",
    };
    api::Waiting {
        reason: reason.into(),
        text: waiting.to_string(),
    }
}

fn cause(cause: Cause) -> &'static str {
    match cause {
        Cause::Schedule => "schedule",
        Cause::CatchUp => "catchUp",
        Cause::Parents => "parents",
        Cause::Manual => "manual",
    }
}

fn run(run: &Run) -> api::Run {
    let phase = match run.phase {
        Phase::Queued { .. } => "queued",
        Phase::Launched => "launched",
        Phase::Running => "running",
        Phase::Unreachable => "unreachable",
        Phase::AwaitingReport => "awaitingReport",
    };
    api::Run {
        id: json!(run.id),
        due: run.due.into(),
        cause: cause(run.cause).into(),
        status: phase.into(),
        arguments: json!(run.arguments),
        failures: run.failures,
        preemptions: run.preemptions,
        killed: run.is_killed,
        attempts: run.attempts.iter().map(attempt).collect(),
        ..api::Run::default()
    }
}

/// Formats a finished run, without its attempts.
fn result(record: &Record) -> api::Run {
    let (outcome, why) = match &record.outcome {
        Outcome::Succeeded => ("succeeded", None),
        Outcome::Failed => ("failed", None),
        Outcome::Missed(why) => ("missed", Some(why.to_string())),
        Outcome::Skipped(why) => ("skipped", Some(why.to_string())),
    };
    api::Run {
        id: json!(record.id),
        due: record.due.into(),
        last_due: Some(record.last_due.into()),
        count: record.count,
        cause: cause(record.cause).into(),
        status: outcome.into(),
        why,
        at: Some(record.at.into()),
        omits_attempts: true,
        ..api::Run::default()
    }
}

fn record(record: &Record) -> api::Run {
    api::Run {
        attempts: record.attempts.iter().map(attempt).collect(),
        omits_attempts: false,
        ..result(record)
    }
}

fn attempt(attempt: &Attempt) -> api::Attempt {
    let end = attempt.end.as_ref();
    let ending = end.map(|end| match end.how {
        Ending::Succeeded => "succeeded",
        Ending::Failed => "failed",
        Ending::Killed => "killed",
        Ending::TimedOut => "timedOut",
        Ending::Lost => "lost",
        Ending::Preempted => "preempted",
    });
    api::Attempt {
        task_id: attempt.task_id.to_string(),
        agent_id: attempt.agent_id.to_string(),
        number: 0,
        hostname: attempt.hostname.clone(),
        launched: Some(attempt.launched.into()),
        started: attempt.started.map(Moment::from),
        ended: end.map(|end| end.at.into()),
        seconds: attempt.duration().map(|duration| duration.as_secs_f64()),
        ending: ending.map(String::from),
        exit: end.and_then(|end| end.exit),
        message: end.map(|end| end.message.clone()),
        elements: json!(attempt.elements),
    }
}
