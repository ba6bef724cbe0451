//! One module for each report.

pub mod agent_order;
pub mod allocation;
pub mod append;
pub mod clusters;
pub mod containers;
pub mod failover;
pub mod kills;
pub mod launch;
pub mod mutants;
pub mod planning;
pub mod schedulers;
pub mod soak;
pub mod speed;
pub mod state;
pub mod swarm;
pub mod tasks;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Why a report could not be created, and what to do about it.
#[derive(Debug)]
pub struct Error(pub String);

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Error {
        Error(error.to_string())
    }
}

/// Adds to an error message where the error occurred, such as the name of a file.
pub(crate) fn at<T, E: Display>(place: impl Display, result: Result<T, E>) -> Result<T, Error> {
    result.map_err(|error| Error(format!("{place}: {error}")))
}

/// Cargo's target folder.
pub(crate) fn target_folder() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from)
}

/// Builds the `tepui` binary in release mode, and returns its path.
pub(crate) fn build_tepui() -> Result<PathBuf, Error> {
    let build = ["build", "--release", "--quiet", "-p", "tepui"];
    let status = at("cargo build", Command::new("cargo").args(build).status())?;
    if !status.success() {
        return Err(Error("tepui does not build".to_owned()));
    }
    Ok(target_folder().join("release/tepui"))
}

/// The statistics of one kind of duration in the output of `tepui measure`.
#[derive(Debug, Deserialize)]
pub(crate) struct Figures {
    pub min_ms: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

/// Runs `tepui measure` and parses its output.
pub(crate) fn measure<T: DeserializeOwned>(arguments: &[&str]) -> Result<T, Error> {
    let program = build_tepui()?;
    let mut command = Command::new(program);
    let output = at(
        "tepui measure",
        command.arg("measure").args(arguments).output(),
    )?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(Error(format!(
            "tepui measure {}: {}",
            arguments.join(" "),
            why.trim()
        )));
    }
    at("tepui measure", serde_json::from_slice(&output.stdout))
}

/// Runs one of the Criterion benchmarks. `quick` takes few samples, so its results are not exact
/// enough to publish.
pub(crate) fn bench(name: &str, quick: bool) -> Result<(), Error> {
    let mut command = Command::new("cargo");
    command.args(["bench", "-p", "tepui-benches", "--bench", name]);
    if quick {
        command.args(["--", "--quick"]);
    }
    let status = at("cargo bench", command.status())?;
    if status.success() {
        return Ok(());
    }
    Err(Error(format!("the benchmark {name} failed")))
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
