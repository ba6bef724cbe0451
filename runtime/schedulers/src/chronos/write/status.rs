//! A job's current activity, history and waiting reasons. Only [`summary`] is part of Chronos' API.

use serde_json::{Value, json};
use std::ops::Range;
use tepui_core::time::Wall;
use tepui_jobs::{
    Activity, Attempt, Cause, Ending, JobStatus, LastResult, Outcome, Phase, Record, Run, Waiting,
    format_utc,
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

/// An entry of `/jobs/summary`.
pub fn summary(status: &JobStatus) -> Value {
    let job = status.job();
    let state = match status.activity() {
        Activity::Idle => String::from("idle"),
        Activity::Queued => String::from("queued"),
        Activity::Running(count) => format!("{count} running"),
    };
    json!({
        "name": job.name,
        "status": last_result(status),
        "state": state,
        "schedule": status.schedule_text().unwrap_or_default(),
        "parents": job.trigger.parents().collect::<Vec<_>>(),
        "disabled": job.disabled,
    })
}

/// An entry of `/status`.
pub fn row(status: &JobStatus, waiting: &[Waiting]) -> Value {
    let job = status.job();
    let totals = status.totals();
    let mut row = summary(status);
    row["description"] = json!(job.description);
    row["on"] = json!(on(status));
    row["owner"] = json!(job.owner);
    row["scheduleTimeZone"] = json!(job.trigger.schedule().map_or("", |one| one.zone()));
    row["nextRun"] = json!(next_runs(status).next());
    row["lastRun"] = json!(status.history().next().map(|last| record(last)));
    row["waiting"] = waiting.iter().map(wait).collect();
    if !job.secrets.is_empty() {
        row["secrets"] = json!(job.secrets.names());
    }
    row["totals"] = json!({
        "succeeded": totals.succeeded,
        "failed": totals.failed,
        "missed": totals.missed,
        "skipped": totals.skipped,
    });
    row
}

/// Builds the response of `/status/NAME` for a job. `next` is the number of upcoming scheduled
/// times to include.
pub fn detail(status: &JobStatus, waiting: &[Waiting], next: usize) -> Value {
    let mut detail = row(status, waiting);
    detail["nextRuns"] = next_runs(status).take(next).collect();
    detail["runsLeft"] = json!(status.runs_left());
    detail["zoneRules"] = json!(status.zone_rules());
    detail["missingParents"] = json!(status.missing_parents().collect::<Vec<_>>());
    detail["runs"] = status.runs().iter().map(run).collect();
    detail["history"] = status.history().map(|one| record(one)).collect();
    detail["histogram"] = super::statistics::histogram(&status.statistics());
    detail
}

/// Formats a job's entry in `/calendar`, with at most `most` scheduled times. Returns `None` if the
/// job has no runs or scheduled times in `range`.
pub fn between(status: &JobStatus, range: Range<Wall>, most: usize) -> Option<Value> {
    let next = status
        .next_run()
        .filter(|next| *next < range.end && !status.job().disabled);
    let mut coming = status
        .calendar()
        .zip(next)
        .into_iter()
        .flat_map(|(calendar, next)| calendar.due_times(next.max(range.start)))
        .take_while(|due| *due < range.end);
    let due: Vec<String> = coming.by_ref().take(most).map(format_utc).collect();
    let past = status
        .history()
        .rev()
        .filter(|one| one.due < range.end && one.last_due >= range.start);
    let results: Vec<Value> = past.map(|one| result(one)).collect();
    let open = status.runs().iter().filter(|one| range.contains(&one.due));
    let runs: Vec<Value> = open.map(run).collect();
    let is_empty = due.is_empty() && results.is_empty() && runs.is_empty();
    let name = &status.job().name;
    let more = coming.next().is_some();
    (!is_empty).then(
        || json!({ "name": name, "due": due, "more": more, "runs": runs, "results": results }),
    )
}

fn wait(waiting: &Waiting) -> Value {
    let reason = match waiting {
        Waiting::Disabled => "disabled",
        Waiting::UsedUp => "usedUp",
        Waiting::Request => "request",
        Waiting::DueTime(_) => "dueTime",
        Waiting::Parents(_) => "parents",
        Waiting::Master => "master",
        Waiting::Secret(_) => "secret",
        Waiting::Offer(_) => "offer",
        Waiting::Retry { .. } => "retry",
        Waiting::EarlierRun(_) => "earlierRun",
        Waiting::Start { .. } => "start",
        Waiting::Agent { .. } => "agent",
        Waiting::Report { .. } => "report",
    };
    json!({ "reason": reason, "text": waiting.to_string() })
}

fn cause(cause: Cause) -> &'static str {
    match cause {
        Cause::Schedule => "schedule",
        Cause::CatchUp => "catchUp",
        Cause::Parents => "parents",
        Cause::Manual => "manual",
    }
}

fn run(run: &Run) -> Value {
    let phase = match run.phase {
        Phase::Queued { .. } => "queued",
        Phase::Launched => "launched",
        Phase::Running => "running",
        Phase::Unreachable => "unreachable",
        Phase::AwaitingReport => "awaitingReport",
    };
    json!({
        "id": run.id,
        "due": format_utc(run.due),
        "cause": cause(run.cause),
        "phase": phase,
        "arguments": run.arguments,
        "failures": run.failures,
        "preemptions": run.preemptions,
        "killed": run.is_killed,
        "attempts": Value::from_iter(run.attempts.iter().map(attempt)),
    })
}

/// Formats a finished run, without its attempts.
fn result(record: &Record) -> Value {
    let (outcome, why) = match &record.outcome {
        Outcome::Succeeded => ("succeeded", None),
        Outcome::Failed => ("failed", None),
        Outcome::Missed(why) => ("missed", Some(why.to_string())),
        Outcome::Skipped(why) => ("skipped", Some(why.to_string())),
    };
    json!({
        "id": record.id,
        "due": format_utc(record.due),
        "lastDue": format_utc(record.last_due),
        "count": record.count,
        "cause": cause(record.cause),
        "outcome": outcome,
        "why": why,
        "at": format_utc(record.at),
    })
}

fn record(record: &Record) -> Value {
    let mut shown = result(record);
    shown["attempts"] = record.attempts.iter().map(attempt).collect();
    shown
}

fn attempt(attempt: &Attempt) -> Value {
    let end = attempt.end.as_ref();
    let ending = end.map(|end| match end.how {
        Ending::Succeeded => "succeeded",
        Ending::Failed => "failed",
        Ending::Killed => "killed",
        Ending::TimedOut => "timedOut",
        Ending::Lost => "lost",
        Ending::Preempted => "preempted",
    });
    json!({
        "taskId": attempt.task_id.as_str(),
        "agentId": attempt.agent_id.as_str(),
        "hostname": attempt.hostname,
        "launched": format_utc(attempt.launched),
        "started": attempt.started.map(format_utc),
        "ended": end.map(|end| format_utc(end.at)),
        "seconds": attempt.duration().map(|duration| duration.as_secs_f64()),
        "ending": ending,
        "exit": end.and_then(|end| end.exit),
        "message": end.map(|end| &end.message),
        "elements": attempt.elements,
    })
}
