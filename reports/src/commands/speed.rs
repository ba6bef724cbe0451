//! Compares the speed of the simulator with that of public simulators.

use super::{Error, SIMULATED, at, children_cpu, target_directory};
use crate::units::rounded;
use crate::{Report, Setup, profile};
use clap::Args;
use std::fs;
use std::process::Command;
use tepui_benches::sim_speed::{LOG_ONLY, PEERS, WHOLE_CLUSTER};
use tepui_render::Table;

/// The flags of the `speed` report.
#[derive(Args, Debug)]
pub struct Options {
    /// Measure with few samples. The results are not exact enough to publish.
    #[arg(long)]
    quick: bool,
    /// Also show where each run spends its time. This requires `perf` and a binary with symbols.
    #[arg(long)]
    perf: bool,
}

/// Measures and writes `speed.md`.
///
/// # Errors
/// If a run fails, or the benchmark wrote no results.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let mut report = Report::new("Simulator speed", SIMULATED);
    let mut table = Table::new(&["simulation", "events a second"]);
    let scenarios = [
        (
            "whole-cluster",
            "a whole cluster with 100 agents",
            WHOLE_CLUSTER,
        ),
        ("log-only", "only the masters' log", LOG_ONLY),
    ];
    let runs = if options.quick { 1 } else { RUNS };
    for (name, description, scenario) in scenarios {
        let (events, seconds) = measure(setup, name, scenario, runs)?;
        let rate = rounded(events as f64 / seconds);
        if table.is_empty() {
            report.result(format!(
                "One core simulates {description} at {rate} events a second."
            ));
        }
        table.row([description, &rate]);
    }
    for (name, rate) in PEERS {
        table.row([*name, &rounded(*rate)]);
    }
    report.table(table);
    if options.perf {
        for (name, description, scenario) in scenarios {
            report.text(format!("The profile of {description}:"));
            explain(setup, name, scenario, &mut report)?;
        }
    }
    report.method(format!(
        "Each of Tepui's figures is the median of {runs} runs of one seed, by CPU time and with \
         all checks enabled. The public simulators madsim and turmoil count messages or events of \
         tokio programs."
    ));
    report.write(setup, "speed")
}

/// How many times each scenario is run.
const RUNS: usize = 9;

fn write_scenario(name: &str, scenario: &str) -> Result<String, Error> {
    let directory = target_directory().join("profile");
    at(directory.display(), fs::create_dir_all(&directory))?;
    let file = directory.join(format!("{name}.yaml"));
    at(file.display(), fs::write(&file, scenario))?;
    Ok(file.display().to_string())
}

/// Runs the scenario `runs` times. Returns the number of events in one run, and the median CPU time
/// in seconds.
fn measure(setup: &Setup, name: &str, scenario: &str, runs: usize) -> Result<(u64, f64), Error> {
    let mut command = Command::new(setup.tepui()?);
    command.args(["sim", "run", "--json", &write_scenario(name, scenario)?]);
    let mut events = None;
    let mut times = Vec::new();
    for _ in 0..runs {
        let before = children_cpu();
        let output = at("tepui sim run", command.output())?;
        times.push(children_cpu().saturating_sub(before));
        if !output.status.success() {
            return Err(Error(format!("{name} did not pass: {}", output.status)));
        }
        events = serde_json::from_slice::<serde_json::Value>(&output.stdout)?["events"].as_u64();
    }
    times.sort_unstable();
    let events = events.ok_or_else(|| Error(format!("{name}: the result has no `events`")))?;
    Ok((events, times[runs / 2].as_secs_f64()))
}

/// The range of seeds whose simulation runs are profiled.
const SEEDS: &str = "1..8";

/// Profiles simulation runs of `scenario`, and adds a paragraph to the report on which parts of the
/// code take the time.
fn explain(setup: &Setup, name: &str, scenario: &str, report: &mut Report) -> Result<(), Error> {
    let file = write_scenario(name, scenario)?;
    let run = [
        "sim", "run", &file, "--seeds", SEEDS, "--jobs", "1", "--json",
    ];
    let scratch = target_directory().join("profile");
    let profile = profile::of(setup.tepui()?, &run, profile::SIMULATOR, &scratch);
    profile::Profile::show(profile, &format!("seeds {SEEDS}"), report);
    Ok(())
}
