//! One module for each report.

pub mod agent_order;
pub mod append;
pub mod clusters;
pub mod colocation;
pub mod containers;
mod driver;
pub mod failover;
pub mod fuzz;
pub mod graphs;
pub mod growth;
pub mod kills;
pub mod launch;
pub mod mutants;
pub mod plan_sizes;
pub mod predictions;
pub mod queue_waits;
pub mod recording;
pub mod rehearsal;
pub mod schedulers;
pub mod security;
pub mod soak;
pub mod speed;
pub mod state;
pub mod swarm;
pub mod tasks;
pub mod timings;

use driver::real_isolation;
use serde::Deserialize;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

/// The directory of the openb trace, for [`external_input`].
pub(crate) const OPENB: &str = "traces/openb";
/// The directory of KTH's log of jobs, for [`external_input`].
pub(crate) const KTH: &str = "traces/kth";
/// The directory of `launch_bench.py`, for [`external_input`].
pub(crate) const LAUNCH_DRIVER: &str = "bench";

const SIMULATED: &str = "none: tasks are simulated";
const NO_TASKS: &str = "none: no task runs";
/// The median time from ACCEPT to RUNNING for one command task on an idle Mesos cluster.
const MESOS_IDLE_LAUNCH_MS: f64 = 114.0;

/// Why a report could not be created, and what to do about it.
#[derive(Debug)]
pub struct Error(pub String);

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Error {
        Error(error.to_string())
    }
}

/// Adds the location of an error, such as a file name, to its message.
pub(crate) fn at<T, E: Display>(place: impl Display, result: Result<T, E>) -> Result<T, Error> {
    result.map_err(|error| Error(format!("{place}: {error}")))
}

/// The path of an input that is not part of the repository: `name` in `$TEPUI_SHARED`, or in
/// `target/shared` if that variable is not set.
pub(crate) fn external_input(name: &str) -> PathBuf {
    match std::env::var_os("TEPUI_SHARED") {
        Some(root) => PathBuf::from(root).join(name),
        None => PathBuf::from("target/shared").join(name),
    }
}

/// Cargo's target directory.
pub(crate) fn target_directory() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from)
}

/// The statistics of one kind of duration in the output of `tepui measure`.
#[derive(Debug, Deserialize)]
pub(crate) struct Figures {
    pub min_ms: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

/// The CPU time of all child processes that have exited.
pub(crate) fn children_cpu() -> Duration {
    use nix::sys::resource::{UsageWho, getrusage};
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).expect("every process has a usage");
    let time = |t: nix::sys::time::TimeVal| {
        Duration::from_micros(t.tv_sec() as u64 * 1_000_000 + t.tv_usec() as u64)
    };
    time(usage.user_time()) + time(usage.system_time())
}
