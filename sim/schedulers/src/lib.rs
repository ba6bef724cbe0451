//! Simulated users of the app and job schedulers, and the checks of their invariants.

mod jobs;
mod ledger;
mod network;
pub mod operator;
pub mod own;
mod services;
mod sharing;
mod successor;
mod tenure;

use tepui_sim::framework::Schedulers;

/// The replicated schedulers of this project, by the names under which scenarios start them.
#[must_use]
pub fn schedulers() -> Schedulers {
    Schedulers::new()
        .run_by("tepui sim run")
        .with_replicated::<jobs::Owners>("jobs")
        .with_replicated::<jobs::Burst>("job_burst")
        .with_replicated::<ledger::Customers>("ledger")
        .with_replicated::<network::NetworkUsers>("network")
        .with_replicated::<operator::SimulatedOperator>("operator")
        .with_replicated::<sharing::Submitters>("queue")
        .with_replicated::<services::Deployers>("services")
        .with_replicated::<sharing::AppOwners>("sharing")
}

/// The defaults of a simulated cluster: those of a new one in half of the runs.
fn draw_defaults(rng: &tepui_core::rng::Rng) -> tepui_workload::Defaults {
    if rng.fork("defaults").chance(1, 2) {
        tepui_workload::Defaults::NEWEST
    } else {
        tepui_workload::Defaults::default()
    }
}
