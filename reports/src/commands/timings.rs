//! Runs scenarios in the simulator and on real processes, and compares the medians of their
//! timings.

use super::{Error, at};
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
const REASONS: [&str; 4] = [
    "Launch: the simulator gives every launch a fixed 12 ms on its host (10 for the container, 2 \
     for the process), and each message 0.2 to 2 ms on the network. Computation takes no simulated \
     time, and launches never slow each other down. A real agent creates the sandbox, starts a \
     supervisor, records the container, and waits until the program runs. Most of a real launch is \
     the start of the container, between TASK_STARTING and TASK_RUNNING in the agent's log. This \
     work needs a core, so it takes longer on a busy host and when many tasks start at once. On a \
     fast, idle host it can take less than the simulator assumes: here the messages cross no wire, \
     and tasks have no isolation.",
    "Failover and re-registration in `crash` and `rolling_restart`: the connections break at \
     once, so no node waits for a timeout. On an idle host, most of the time is random waits, by \
     the same code on both sides: up to 40 ms until a follower asks for votes, and up to 100 ms \
     between the first attempts of an agent or a scheduler to find the leader. An attempt that \
     comes before the election, or goes to the dead master, costs another wait. So single \
     failovers can differ tenfold, and the two medians by a quarter, through chance alone.",
    "The simulator also does not model some real work after a crash: the kernel tears down the \
     process before it closes its sockets, and all other nodes then connect, handle messages and \
     write their logs at once, on the cores of one host. A later election makes more attempts \
     fail, so a few ms of such work can add a whole wait.",
    "The other faults do not break connections immediately, so failover and re-registration mostly \
     wait for timeouts, which depend little on the host. The election timeout is drawn from 900 to \
     1,800 ms on both sides, so these medians vary between runs too.",
];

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
    let tolerance = format!("within {TOLERANCE_PERCENT} %");
    let mut table = Table::new(&[
        "scenario",
        "timing",
        "simulated",
        "real",
        "real samples",
        "difference",
        tolerance.as_str(),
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
    for (name, runs) in names.zip(all) {
        for timing in TIMINGS {
            let none = || Error(format!("{name} has no sample of {timing}"));
            let sides = ["simulated", "real"].map(|side| samples(&runs, side, timing));
            let [simulated, real] = sides.each_ref().map(|side| median(side).ok_or_else(none));
            let simulated = simulated?;
            let real = real?;
            let percent = 100.0 * (simulated - real) / real;
            let is_within = percent.abs() <= TOLERANCE_PERCENT;
            table.row([
                name.to_owned(),
                timing.to_owned(),
                format!("{simulated:.1} ({})", middle_half(&sides[0])),
                format!("{real:.1} ({})", middle_half(&sides[1])),
                sides[1].len().to_string(),
                format!("{percent:+.0} %"),
                if is_within { "yes" } else { "no" }.to_owned(),
            ]);
        }
    }
    let isolation = "none: tasks only sleep, and each node has a network namespace";
    let mut report = Report::new("Simulated and real timings", isolation);
    report.text(format!(
        "The scenarios in `reports/timings`, each with the seeds 1 to {}, in the simulator and on \
         real processes of one host (`tepui sim run --real`), where the scenarios run side by \
         side. Medians in ms, and in brackets the range of the middle half of the samples. \
         Failover is the time from the leader's fault to its successor's first offer, \
         re-registration from that fault to each agent's return, and launch from an accepted \
         offer to TASK_RUNNING.",
        options.seeds
    ));
    report.table(table);
    for reason in REASONS {
        report.text(reason);
    }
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
