//! Formats times, processes and results for the checkers' messages.

use super::model::Start;
use super::series::{HOUR, NEW_YEAR};
use tepui_core::time::Wall;
use tepui_jobs::{Job, Record, Trigger, format_utc};

/// Formats a time. Times near the start of the run use the timeline's format.
pub(super) fn time(millis: i64) -> String {
    match millis - NEW_YEAR {
        since if since.abs() < HOUR => format!("{:.3}s", since as f64 / 1000.0),
        _ => format_utc(Wall(millis)),
    }
}

pub(super) fn list(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<String> = items.into_iter().collect();
    match items.is_empty() {
        true => "none".into(),
        false => items.join(", "),
    }
}

pub(super) fn times(all: &[i64]) -> String {
    list(all.iter().copied().map(time))
}

pub(super) fn starts<'a>(all: impl IntoIterator<Item = &'a Start>) -> String {
    list(all.into_iter().map(|start| {
        let end = match start.end {
            None => String::new(),
            Some((at, None)) => format!(" to {}", time(at)),
            Some((at, Some(status))) => format!(" to {}, status {status}", time(at)),
        };
        format!("{} (from {}{end})", start.task_id, time(start.at))
    }))
}

pub(super) fn record(record: &Record) -> String {
    let due = match record.count {
        1 => format!("the run due at {}", time(record.due.0)),
        count => format!("{count} runs due from {}", time(record.due.0)),
    };
    format!("{due}: {}", record.outcome)
}

/// Formats the fields of a job that decide when it runs.
pub(super) fn job(job: &Job) -> String {
    let trigger = match &job.trigger {
        Trigger::Schedule(schedule) => format!("{} {}", schedule.text(), schedule.zone()),
        Trigger::Parents(names) => format!("after {}", list(names.iter().map(ToString::to_string))),
        Trigger::Manual => "by hand".into(),
    };
    let limit = job
        .time_limit
        .map(|limit| format!(", time limit {limit:?}"));
    format!(
        "{} ({}, '{}', epsilon {:?}, {} retries, catch up: {:?}, on lost: {:?}{}{}{})",
        job.name,
        trigger.trim_end(),
        job.command,
        job.epsilon,
        job.retries,
        job.catch_up,
        job.on_lost,
        limit.unwrap_or_default(),
        if job.concurrent { ", concurrent" } else { "" },
        if job.disabled { ", disabled" } else { "" },
    )
}
