//! Writes the Chronos API's statistics on how long the runs of jobs took, in seconds.

use super::list;
use axum::response::Response;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::schedulers::{Durations, Report};
use tepui_core::time::Wall;
use tepui_formats::marathon::write::object;
use tepui_jobs::{Attempt, Ending, Job, JobStatus, Statistics, format_utc};

/// What Chronos shows for a time or a duration that does not exist yet.
const ABSENT: &str = "N/A";

pub fn histogram(times: &Statistics) -> Durations {
    Durations {
        count: times.count as u64,
        median: times.median.as_secs_f64(),
        p75: times.p75.as_secs_f64(),
        p95: times.p95.as_secs_f64(),
        p98: times.p98.as_secs_f64(),
        p99: times.p99.as_secs_f64(),
        mean: times.mean.as_secs_f64(),
    }
}

/// The answer of `/job/stat/NAME`, with the newest `limit` tasks.
pub fn of_job(status: &JobStatus, limit: usize) -> Vec<u8> {
    let open = status.runs().iter().rev().map(|run| &run.attempts);
    let runs = open.chain(status.history().map(|record| &record.attempts));
    let attempts = runs.flat_map(|attempts| attempts.iter().rev()).take(limit);
    object(|json| {
        json.object("histogram", |json| {
            histogram(&status.statistics()).write(json);
        });
        json.values(
            "taskStatHistory",
            attempts.map(|one| task(status.job(), one)),
        );
    })
}

fn task(job: &Job, attempt: &Attempt) -> Value {
    let status = match (&attempt.end, attempt.started) {
        (Some(end), _) if end.how == Ending::Succeeded => "Success",
        (Some(_), _) => "Fail",
        (None, Some(_)) => "Running",
        (None, None) => "Idle",
    };
    let duration = attempt
        .duration()
        .map(|took| format!("{:.3}", took.as_secs_f64()));
    let mut shown = json!({
        "taskId": attempt.task_id.as_str(),
        "jobName": job.name,
        "slaveId": attempt.agent_id.as_str(),
        "startTime": short(attempt.started),
        "endTime": short(attempt.end.as_ref().map(|end| end.at)),
        "duration": duration.as_deref().unwrap_or(ABSENT),
        "status": status,
    });
    if job.data_processing {
        shown["numElementsProcessed"] = json!(attempt.elements.to_string());
    }
    shown
}

/// Formats a time in UTC as in `01/31/26 03:04:05`. Returns `ABSENT` if there is no time.
fn short(at: Option<Wall>) -> String {
    let text = at.map(format_utc).unwrap_or_default();
    match [5..7, 8..10, 2..4, 11..19].map(|part| text.get(part)) {
        [Some(month), Some(day), Some(year), Some(time)] => format!("{month}/{day}/{year} {time}"),
        _ => String::from(ABSENT),
    }
}

/// The answer of `/stats/..`: the jobs that have succeeded, the slowest first.
pub fn ranking(jobs: &[Arc<JobStatus>], measure: fn(&Statistics) -> Duration) -> Response {
    let mut timed: Vec<_> = jobs
        .iter()
        .filter_map(|status| {
            let times = status.statistics();
            (times.count > 0).then(|| (status.job().name.clone(), measure(&times)))
        })
        .collect();
    timed.sort_by_key(|(_, time)| Reverse(*time));
    list::json(
        "[",
        timed,
        "]",
        |(name, time)| json!({ "jobNameLabel": name, "time": time.as_secs_f64() }),
    )
}
