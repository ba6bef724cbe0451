//! Runs scenarios in the simulator and on real processes, and compares the medians of their
//! timings.

use super::{Error, at};
use crate::units::ms;
use crate::{Report, Setup};
use clap::Args;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;
use tepui_render::Table;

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

/// The simulator counts as accurate if its median is within this percentage of the real median.
const TOLERANCE_PERCENT: f64 = 25.0;

/// The delay between the starts of two scenarios. They run concurrently, because they mostly wait.
/// Staggering them keeps their startups, faults and jobs from coinciding.
const APART: Duration = Duration::from_millis(1_170);

/// Why simulated and real timings differ. The simulator's times are the defaults of its
/// `HostConfig` and `NetworkConfig`.
const REASONS: &str = "A simulated launch takes a fixed 12 ms on its host, and each message 0.2 to \
    2 ms. Computation takes no simulated time, so a real launch is slower on a busy host, and can \
    be faster on an idle one without isolation, as here. In `crash` and `rolling_restart`, \
    connections break at once, and most of a failover is random waits: single ones can differ \
    tenfold, so the medians vary from run to run too. The other faults wait for an election \
    timeout of 0.9 to 1.8 s.";

/// The flags of the `timings` report.
#[derive(Args, Debug)]
pub struct Options {
    /// Each scenario runs with the seeds from 1 to this. A seed takes about 50 s.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Only these scenarios [default: all].
    #[arg(long, value_delimiter = ',', value_parser = SCENARIOS)]
    only: Vec<String>,
}

/// Runs the timing measurements, and writes their results to `timings.md`.
///
/// # Errors
/// If a run did not pass.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let mut table = Table::new(&[&["simulated, real"][..], &TIMINGS].concat());
    let mut data = Table::new(&[
        "scenario",
        "timing",
        "simulated ms",
        "middle half",
        "real ms",
        "middle half of real",
        "real samples",
    ]);
    let is_wanted = |name: &&str| options.only.is_empty() || options.only.iter().any(|n| n == name);
    let names = SCENARIOS.into_iter().filter(is_wanted);
    let tepui = setup.tepui()?;
    let all = thread::scope(|scope| {
        let start = |name| {
            let seeds = (1..=options.seeds).map(move |seed| measure(name, seed, tepui));
            let runs = scope.spawn(|| seeds.collect::<Result<Vec<_>, _>>());
            thread::sleep(APART);
            runs
        };
        let started: Vec<_> = names.clone().map(start).collect();
        let ended = started
            .into_iter()
            .map(|runs| runs.join().expect("no run panics"));
        ended.collect::<Result<Vec<_>, _>>()
    })?;
    let mut accurate = [0; TIMINGS.len()];
    for (name, runs) in names.clone().zip(all) {
        let mut row = vec![format!("`{name}`")];
        for (index, timing) in TIMINGS.into_iter().enumerate() {
            let none = || Error(format!("{name} has no sample of {timing}"));
            let sides = ["simulated", "real"].map(|side| samples(&runs, side, timing));
            let [simulated, real] = sides.each_ref().map(|side| median(side).ok_or_else(none));
            let simulated = simulated?;
            let real = real?;
            let percent = 100.0 * (simulated - real) / real;
            if percent.abs() <= TOLERANCE_PERCENT {
                accurate[index] += 1;
            }
            row.push(format!("{}, {}", ms(simulated), ms(real)));
            data.row([
                name.to_owned(),
                timing.to_owned(),
                format!("{simulated:.1}"),
                middle_half(&sides[0]),
                format!("{real:.1}"),
                middle_half(&sides[1]),
                sides[1].len().to_string(),
            ]);
        }
        table.row(row);
    }
    let isolation = "none: tasks only sleep, and each node has a network namespace";
    let mut report = Report::new("Simulated and real timings", isolation);
    let [failover, reregistration, launch] = accurate;
    report.result(format!(
        "The simulated failover is within {TOLERANCE_PERCENT} % of the real one in {failover} of \
         {} scenarios, re-registration in {reregistration}, and the launch of a task in {launch}.",
        names.count()
    ));
    report.table(table);
    report.method(format!(
        "The scenarios in `reports/timings` run with {} seeds, in the simulator and on real \
         processes (`tepui sim run --real`). The figures are medians. Failover lasts from the \
         leader's fault to its successor's first offer, re-registration from that fault to each \
         agent's return, and a launch from ACCEPT to `TASK_RUNNING`.",
        options.seeds
    ));
    report.method(REASONS);
    report.data("timings", data);
    report.write(setup, "timings")
}

fn measure(name: &str, seed: u64, tepui: &Path) -> Result<Value, Error> {
    let words = format!("sim run reports/timings/{name}.yaml --real --json --seed {seed}");
    eprintln!("tepui {words}");
    let output = Command::new(tepui).args(words.split(' ')).output();
    let output = at(&words, output)?;
    if !output.status.success() {
        let text = [output.stderr, output.stdout].concat();
        let text = String::from_utf8_lossy(&text);
        return Err(Error(format!("{words}: {}\n{text}", output.status)));
    }
    at(words, serde_json::from_slice(&output.stdout))
}

/// The samples of one timing from all runs, shortest first. `side` selects the simulated or the
/// real runs.
fn samples(runs: &[Value], side: &str, timing: &str) -> Vec<f64> {
    let lists = runs
        .iter()
        .filter_map(|run| run[side]["timings_ms"][timing].as_array());
    let mut samples: Vec<f64> = lists.flatten().filter_map(Value::as_f64).collect();
    samples.sort_by(f64::total_cmp);
    samples
}

fn median(sorted: &[f64]) -> Option<f64> {
    let upper = sorted.get(sorted.len() / 2)?;
    Some(upper.midpoint(sorted[(sorted.len() - 1) / 2]))
}

/// The range from the first to the third quartile. `sorted` must not be empty.
fn middle_half(sorted: &[f64]) -> String {
    let [low, high] = [1, 3].map(|quarters| sorted[sorted.len() * quarters / 4]);
    format!("{low:.0} to {high:.0}")
}
