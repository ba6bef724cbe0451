//! Metrics, in the JSON of Chronos and for Prometheus.

use super::{JSON, list};
use axum::response::Response;
use serde_json::{Value, json};
use std::iter::once;
use std::sync::Arc;
use tepui_http::server::prometheus::{head, sample};
use tepui_jobs::{JobStatus, Jobs, Metrics};

/// The name, description and value of a metric. Counter names end with `_total`, and counters
/// restart at zero with each leader.
type Figure = (&'static str, &'static str, f64);

/// The metrics that cover all jobs or the whole queue, each with the name of its group.
pub fn of(jobs: &Jobs) -> Vec<(&'static str, Figure)> {
    let of_jobs = figures(&jobs.metrics()).map(|figure| ("jobs", figure));
    let of_queue = queue_figures(&jobs.queue().metrics()).map(|figure| ("queue", figure));
    of_jobs.into_iter().chain(of_queue).collect()
}

fn queue_figures(all: &tepui_queue::Metrics) -> [Figure; 10] {
    let submissions = all.submissions as u64;
    let figures = [
        ("submissions", "Unfinished submissions.", submissions),
        ("waiting", "Members that wait.", all.waiting),
        ("running", "Members that run.", all.running),
        ("bytes", "The size of the stored submissions.", all.bytes),
        ("launches_total", "Launched attempts.", all.launches),
        (
            "backfills_total",
            "Attempts that filled a gap.",
            all.backfills,
        ),
        ("succeeded_total", "Members that succeeded.", all.succeeded),
        ("failed_total", "Members that failed.", all.failed),
        ("preempted_total", "Preempted attempts.", all.preempted),
        ("evicted_total", "Evicted attempts.", all.evicted),
    ];
    figures.map(|(name, help, value)| (name, help, value as f64))
}

fn figures(all: &Metrics) -> [Figure; 13] {
    let results = all.results;
    let sum = all.lateness_sum;
    let max = all.lateness_max;
    [
        ("defined", "Jobs that exist.", all.jobs as f64),
        ("queued", "Runs that wait for an offer.", all.queued as f64),
        ("running", "Attempts in progress.", all.running as f64),
        (
            "succeeded_total",
            "Runs that succeeded.",
            results.succeeded as f64,
        ),
        ("failed_total", "Runs that failed.", results.failed as f64),
        (
            "missed_total",
            "Missed scheduled times.",
            results.missed as f64,
        ),
        (
            "skipped_total",
            "Skipped scheduled times.",
            results.skipped as f64,
        ),
        ("launches_total", "Launched tasks.", all.launches as f64),
        (
            "dropped_launches_total",
            "Launches that reached no agent.",
            all.dropped_launches as f64,
        ),
        ("retries_total", "Retries.", all.retries as f64),
        ("starts_total", "Started runs.", all.starts as f64),
        (
            "lateness_seconds_total",
            "Time from scheduled times to starts.",
            sum.as_secs_f64(),
        ),
        (
            "lateness_max_seconds",
            "The longest time from a scheduled time to a start.",
            max.as_secs_f64(),
        ),
    ]
}

pub fn prometheus(all: &[(&str, Figure)]) -> String {
    let lines = all.iter().map(|&(group, (name, help, value))| {
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        let name = format!("tepui_{group}_{name}");
        head(&name, kind, Some(help)) + &sample(&name, &[], &value)
    });
    lines.collect()
}

pub fn json(all: &[(&str, Figure)], jobs: Vec<Arc<JobStatus>>) -> Response {
    let gauges = all
        .iter()
        .map(|(group, (name, _, value))| (format!("{group}.{name}"), json!({ "value": value })));
    let gauges = Value::from_iter(gauges);
    let open = format!(
        r#"{{"version":"3.0.0","gauges":{gauges},"meters":{{}},"timers":{{}},"counters":{{"#
    );
    let pieces = once(open)
        .chain(members(jobs.clone(), counters))
        .chain(once(String::from(r#"},"histograms":{"#)))
        .chain(members(jobs, times))
        .chain(once(String::from("}}")));
    list::joined(JSON, pieces)
}

/// Formats each job with `of` as members of a JSON object, and puts commas between the jobs.
fn members(
    jobs: Vec<Arc<JobStatus>>,
    of: fn(&JobStatus) -> String,
) -> impl Iterator<Item = String> {
    let separated = move |(index, status): (usize, Arc<JobStatus>)| match index {
        0 => of(&status),
        _ => format!(",{}", of(&status)),
    };
    jobs.into_iter().enumerate().map(separated)
}

fn member(kind: &str, status: &JobStatus, value: &Value) -> String {
    let key = json!(format!("jobs.run.{kind}.{}", status.job().name));
    format!("{key}:{value}")
}

fn counters(status: &JobStatus) -> String {
    let counters = status.counters();
    let totals = status.totals();
    let counts = [
        ("success", counters.success_count),
        ("failure", counters.error_count),
        ("missed", totals.missed),
        ("skipped", totals.skipped),
    ];
    let members = counts.map(|(kind, count)| member(kind, status, &json!({ "count": count })));
    members.join(",")
}

/// Formats a job's run times in milliseconds, as in Chronos.
fn times(status: &JobStatus) -> String {
    let times = status.statistics();
    let [mean, p50, p75, p95, p98, p99] = [
        times.mean,
        times.median,
        times.p75,
        times.p95,
        times.p98,
        times.p99,
    ]
    .map(|time| time.as_millis() as u64);
    let value = json!({
        "count": times.count, "mean": mean,
        "p50": p50, "p75": p75, "p95": p95, "p98": p98, "p99": p99,
    });
    member("time", status, &value)
}
