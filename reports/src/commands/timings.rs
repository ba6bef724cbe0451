//! Runs scenarios in the simulator and on real processes, and compares the medians of their
//! timings.

use super::{Error, at};
use crate::{Report, Setup};
use clap::Args;
use serde_json::Value;
use std::process::Command;
use tepui_show::Table;

/// The scenarios in `reports/timings`.
const SCENARIOS: [&str; 6] = [
    "crash",
    "pause",
    "power_cut",
    "isolate",
    "minority",
    "rolling_restart",
];

const TIMINGS: [&str; 3] = ["failover", "re-registration", "launch"];

/// The goal for the difference of the medians, in percent of the real one.
const GOAL_PERCENT: f64 = 25.0;

/// How many runs are made.
#[derive(Args, Debug)]
pub struct Options {
    /// Each scenario runs with the seeds from 1 to this. A run takes about a minute.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Only these scenarios [default: all].
    #[arg(long, value_delimiter = ',', value_parser = SCENARIOS)]
    only: Vec<String>,
}

/// Measures and writes `timings.md`.
///
/// # Errors
/// If a run did not pass.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let goal = format!("within {GOAL_PERCENT} %");
    let mut table = Table::new(&[
        "scenario",
        "timing",
        "simulated",
        "real",
        "real samples",
        "difference",
        goal.as_str(),
    ]);
    let is_wanted = |name: &&str| options.only.is_empty() || options.only.iter().any(|n| n == name);
    for name in SCENARIOS.into_iter().filter(is_wanted) {
        let runs = (1..=options.seeds).map(|seed| measure(name, seed, setup));
        let runs = runs.collect::<Result<Vec<_>, _>>()?;
        for timing in TIMINGS {
            let none = || Error(format!("{name} has no sample of {timing}"));
            let (simulated, _) = median(&runs, "simulated", timing).ok_or_else(none)?;
            let (real, samples) = median(&runs, "real", timing).ok_or_else(none)?;
            let percent = 100.0 * (simulated - real) / real;
            let is_within = percent.abs() <= GOAL_PERCENT;
            table.row([
                name.to_owned(),
                timing.to_owned(),
                format!("{simulated:.1}"),
                format!("{real:.1}"),
                samples.to_string(),
                format!("{percent:+.0} %"),
                if is_within { "yes" } else { "no" }.to_owned(),
            ]);
        }
    }
    let isolation = "none: tasks only sleep, and each node has a network namespace";
    let mut report = Report::new("Simulated and real timings", isolation);
    report.text(format!(
        "The scenarios in `reports/timings`, each with the seeds 1 to {}, in the simulator and on \
         real processes of one host (`tepui sim run --real`). Medians in ms. Failover is the time \
         from the leader's fault to its successor's first offer, re-registration from that fault \
         to each agent's return, and launch from an accepted offer to TASK_RUNNING.",
        options.seeds
    ));
    report.table(table);
    report.text(
        "The simulator draws the latencies of its network and disks from fixed distributions, \
         takes a fixed time to start a task, and computes in no time. So timings that mostly wait \
         for a timeout depend little on the host, and those of a few ms depend on its disk and \
         its cores. Election timeouts are drawn at random on both sides, so the median of a few \
         failovers varies between runs.",
    );
    report.write(setup, "timings")
}

fn measure(name: &str, seed: u64, setup: &Setup) -> Result<Value, Error> {
    let words = format!("sim run reports/timings/{name}.yaml --real --json --seed {seed}");
    eprintln!("tepui {words}");
    let output = Command::new(setup.tepui()?).args(words.split(' ')).output();
    let output = at(&words, output)?;
    if !output.status.success() {
        let text = [output.stderr, output.stdout].concat();
        let text = String::from_utf8_lossy(&text);
        return Err(Error(format!("{words}: {}\n{text}", output.status)));
    }
    at(words, serde_json::from_slice(&output.stdout))
}

/// The median of a timing over all runs of one side, and the number of samples.
fn median(runs: &[Value], side: &str, timing: &str) -> Option<(f64, usize)> {
    let lists = runs.iter();
    let lists = lists.filter_map(|run| run[side]["timings_ms"][timing].as_array());
    let mut samples: Vec<f64> = lists.flatten().filter_map(Value::as_f64).collect();
    samples.sort_by(f64::total_cmp);
    let count = samples.len();
    let upper = samples.get(count / 2)?;
    Some((upper.midpoint(samples[(count - 1) / 2]), count))
}
