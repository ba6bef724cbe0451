//! The simulated users that `tepui sim` contains: those who run a scenario's `apps` and `jobs`, and
//! the logics that the guides describe. Code that only tests Tepui belongs in `tepui-sim-checks`.

pub mod agent_calls;
mod ledger;
pub mod network;
pub mod own;
mod sharing;

use tepui_sim::framework::Schedulers;

/// The names of the logics in `tepui-sim-checks`, which `tepui sim` does not contain.
pub const CHECKS: &[&str] = &[
    "greedy_queue",
    "job_burst",
    "jobs",
    "network",
    "operator",
    "place",
    "releases",
    "services",
    "site",
    "site_jobs",
    "teams",
    "whole_site",
];

/// The shell command that runs scenarios with [`CHECKS`].
pub const CHECKS_COMMAND: &str =
    "cargo run --release -p tepui-sim-schedulers --example schedulers -- run";

/// The replicated schedulers of `tepui sim`, by the names under which scenarios start them.
#[must_use]
pub fn schedulers() -> Schedulers {
    Schedulers::new()
        .run_by("tepui sim run")
        .with_replicated::<ledger::Customers>("ledger")
        .with_replicated::<sharing::Submitters>("queue")
        .with_replicated::<sharing::AppOwners>("sharing")
        .with_elsewhere(CHECKS, CHECKS_COMMAND)
}
