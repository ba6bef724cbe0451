//! Compares the speed of the simulator with that of public simulators.

use super::{Error, SIMULATED, at, children_cpu, target_directory};
use crate::criterion::estimates;
use crate::{Report, Setup, profile};
use clap::Args;
use std::fs;
use std::process::Command;
use tepui_benches::sim_speed::{LOG_ONLY, PEERS, WHOLE_CLUSTER};
use tepui_render::Table;

/// The flags of the `speed` report.
#[derive(Args, Debug)]
pub struct Options {
    /// Do not measure; only plot the results of the last `cargo bench --bench sim_speed`.
    #[arg(long)]
    no_measure: bool,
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
    report.text(
        "Events per second of CPU time, on one core and with all checks enabled. Each figure is \
         the median of several runs of one seed. The rates of the public simulators count messages \
         or events of tokio programs, and were measured on the same kind of machine.",
    );
    let mut table = Table::new(&["run", "events", "events/s"]);
    let mut bars = Vec::new();
    let mut rates = Vec::new();
    for (name, scenario) in [("log-only", LOG_ONLY), ("whole-cluster", WHOLE_CLUSTER)] {
        let (events, seconds) = if options.no_measure {
            from_benchmark(name)?
        } else {
            measure(setup, name, scenario, if options.quick { 1 } else { RUNS })?
        };
        let rate = events as f64 / seconds;
        table.row([name.to_owned(), events.to_string(), format!("{rate:.0}")]);
        bars.push((format!("Tepui, {name}"), rate));
        rates.push((name, rate, scenario));
    }
    bars.extend(PEERS.iter().map(|(name, rate)| ((*name).to_owned(), *rate)));
    report.table(table);
    report.bars(
        "speed",
        "Simulated events on one core",
        "events per second",
        bars,
    );
    for (name, rate, scenario) in rates {
        let cost_ns = 1e9 / rate;
        report.text(format!(
            "In the {name} run, an event costs {cost_ns:.0} ns, including all the work that it \
             causes."
        ));
        if options.perf {
            explain(setup, name, scenario, &mut report)?;
        }
    }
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

fn from_benchmark(name: &str) -> Result<(u64, f64), Error> {
    let id = format!("sim_speed/{name}");
    let found = estimates(&target_directory().join("criterion"), &id).map_err(Error)?;
    let result = found
        .first()
        .and_then(|one| Some((one.elements?, one.median_ns / 1e9)));
    result.ok_or_else(|| Error(format!("no results of {id}: run the benchmark first")))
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
