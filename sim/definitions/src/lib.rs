//! Loads Marathon app definitions and Chronos job definitions for the simulator.
//!
//! It uses the same parsers as the two REST APIs. Each definition is also submitted to a scheduler
//! without a cluster, so that a scenario with an invalid definition is rejected before it runs.

mod apps;
mod copy;
mod domains;
mod hosts;
mod jobs;
mod refusals;
mod sources;
mod submissions;
mod unmodelled;

pub use apps::apps;
pub use copy::{defects, existing_instances};
pub use jobs::job;
pub use sources::{Source, behaviour, collect};
pub use tepui_sim_workloads::own::{Condition, Defects, refusal};

use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};
use tepui_sim::framework::Schedulers;
use tepui_sim::scenario::BadSetting;

/// Why definitions of apps or jobs cannot be loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefinitionError {
    /// A file cannot be read, or is neither JSON nor YAML.
    #[error("{path}: {reason}")]
    File {
        /// The file's path.
        path: String,
        /// What is wrong with the file.
        reason: String,
    },
    /// Marathon's API cannot parse the definition of an app, a pod or a group.
    #[error("{0}")]
    InvalidApp(String),
    /// Chronos' API cannot parse the definition of a job.
    #[error("{0}")]
    InvalidJob(String),
}

/// The start of every run: 2026-01-01T00:00:00Z.
const START: Now = Now {
    mono: Time::ZERO,
    wall: Wall(1_767_225_600_000),
};

/// All schedulers that `tepui sim` can run.
#[must_use]
pub fn schedulers() -> Schedulers {
    tepui_sim_workloads::schedulers()
        .with_definitions(apps::logic, jobs::logic)
        .with_copies(copy::initial_state)
        .with_host_planner(hosts::PLANNER)
}

/// A scheduler without a cluster, which only validates requests.
fn validator<L: Replicated>(config: &L::Config) -> L {
    let rng = Rng::from_seed(0, "validator");
    L::restore(config, START, 1, rng, &Entries::new()).expect("there is nothing to decode")
}

fn bad(message: String) -> BadSetting {
    BadSetting { line: 0, message }
}
