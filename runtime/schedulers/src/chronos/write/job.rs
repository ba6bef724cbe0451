//! Formats a job as Chronos does: its definition plus its counters. Posting this JSON back leaves
//! the job unchanged.

use serde_json::{Value, json};
use tepui_core::time::Wall;
use tepui_jobs::{JobStatus, format_utc};

/// Formats a job. `default_user` is shown if the job specifies no user.
pub fn job(status: &JobStatus, default_user: &str) -> Value {
    let mut shown = tepui_formats::chronos::write::definition(status.job(), default_user);
    let counters = status.counters();
    let time = |at: Option<Wall>| at.map(format_utc).unwrap_or_default();
    shown["successCount"] = json!(counters.success_count);
    shown["errorCount"] = json!(counters.error_count);
    shown["errorsSinceLastSuccess"] = json!(counters.errors_since_last_success);
    shown["lastSuccess"] = json!(time(counters.last_success));
    shown["lastError"] = json!(time(counters.last_error));
    if status.job().trigger.schedule().is_some() {
        // Like Chronos, show the remaining schedule, which starts at the next run, instead of the
        // text that was posted.
        shown["schedule"] = json!(status.schedule_text());
        shown["nextRun"] = json!(super::status::next_runs(status).next());
    }
    shown
}
