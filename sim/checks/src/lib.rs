//! Random users, reference models and experiments that test the app and job schedulers. The `tepui`
//! binary does not contain them: `tepui-sim-schedulers` has their program and their scenarios.

mod jobs;
pub mod operator;
mod plans;
mod services;
pub mod site;
mod successor;
mod tenure;

use site::{Preset, Simulated};
use tepui_sim::framework::Schedulers;

/// Adds this package's logics, by the names under which scenarios start them. A new name also goes
/// into [`tepui_sim_workloads::CHECKS`].
#[must_use]
pub fn add_to(schedulers: Schedulers) -> Schedulers {
    schedulers
        .run_by(tepui_sim_workloads::CHECKS_COMMAND)
        .with_replicated::<jobs::Owners>("jobs")
        .with_replicated::<jobs::Burst>("job_burst")
        .with_replicated::<Simulated<{ Preset::Network as usize }>>("network")
        .with_replicated::<Simulated<{ Preset::Operator as usize }>>("operator")
        .with_replicated::<Simulated<{ Preset::Place as usize }>>("place")
        .with_replicated::<Simulated<{ Preset::Releases as usize }>>("releases")
        .with_replicated::<Simulated<{ Preset::Teams as usize }>>("teams")
        .with_replicated::<site::GreedyQueue>("greedy_queue")
        .with_replicated::<Simulated<{ Preset::Services as usize }>>("services")
        .with_replicated::<Simulated<{ Preset::Site as usize }>>("site")
        .with_replicated::<site::MountingJobs>("site_jobs")
        .with_replicated::<Simulated<{ Preset::WholeSite as usize }>>("whole_site")
}
