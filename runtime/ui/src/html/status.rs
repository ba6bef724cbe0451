//! Icons for the states that schedulers report for apps, instances, jobs and runs.

use super::sign::Sign;
use askama::filters::Safe;
use tepui_api::model::Family;

/// Returns the icon for a state. An unknown state is not displayed, because it is untrusted input
/// from a scheduler.
pub fn status(word: impl AsRef<str>) -> Safe<Sign> {
    let (shape, family, word) = match word.as_ref() {
        "running" => ("disc", Family::Running, "Running"),
        "healthy" => ("disc", Family::Running, "Healthy"),
        "available" => ("disc", Family::Running, "Available"),
        "damaged" => ("cross", Family::Bad, "Damaged"),
        "missing" => ("mark", Family::Bad, "Missing"),
        "unhealthy" => ("mark", Family::Bad, "Unhealthy"),
        "deploying" => ("half-ring", Family::Coming, "Deploying"),
        "fetching" => ("quarter", Family::Coming, "Fetching"),
        "rolling back" => ("half-disc", Family::Ending, "Rolling back"),
        "rolled back" => ("cross", Family::Bad, "Rolled back"),
        "superseded" => ("arrow-down", Family::Over, "Superseded"),
        "staging" => ("quarter", Family::Coming, "Staging"),
        "starting" | "launched" => ("half-ring", Family::Coming, "Starting"),
        "queued" => ("quarter", Family::Coming, "Queued"),
        "waiting" => ("quarter", Family::Ending, "Waiting"),
        "awaitingReport" => ("half-disc", Family::Coming, "No report yet"),
        "delayed" => ("mark", Family::Bad, "Delayed"),
        "degraded" => ("mark", Family::Ending, "Degraded"),
        "killing" => ("half-disc", Family::Ending, "Ending"),
        "unreachable" => ("broken-ring", Family::Unseen, "Unreachable"),
        "completed" => ("tick", Family::Over, "Completed"),
        "suspended" => ("square", Family::Over, "Suspended"),
        "sleeping" => ("ring", Family::Over, "Sleeping"),
        "paused" => ("half-disc", Family::Ending, "Paused"),
        "disabled" => ("barred-ring", Family::Over, "Disabled"),
        "new" => ("ring", Family::Over, "Not run yet"),
        "succeeded" => ("tick", Family::Running, "Succeeded"),
        "failed" => ("cross", Family::Bad, "Failed"),
        "timed-out" => ("mark", Family::Bad, "Timed out"),
        "cancelled" => ("square", Family::Over, "Cancelled"),
        "missed" => ("mark", Family::Ending, "Missed"),
        "skipped" => ("arrow-down", Family::Over, "Skipped"),
        _ => ("question", Family::Unseen, "Unknown"),
    };
    Safe(Sign::new(shape, family, word))
}
