//! Measures what the flight recorder costs a busy master.

use super::{Error, SIMULATED, target_directory};
use crate::profile::{self, Profile};
use crate::units::{bytes, count, seconds};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use tepui_render::Table;

const STATE_MACHINE: (&str, &str) = ("tepui_core_master", "the master's state machine");

/// The parts of the CPU profile: the recorder's work and, for comparison, the master's state
/// machine.
const PARTS: profile::Parts = &[
    ("Tap::begin_segment", "recorder: copying the state"),
    ("tepui_recorder::tap::Tap::", "recorder: packing steps"),
    ("thread recorder", "recorder: its own thread"),
    STATE_MACHINE,
];

const CPU: &str = "master's CPU time";

/// The name of a measure, and how its value is written.
type Row = (&'static str, fn(f64) -> String);

const ROWS: [Row; 3] = [
    ("time to launch", seconds),
    (CPU, seconds),
    ("master's memory", bytes),
];

/// How large the cluster is, and how often it is measured.
#[derive(Args, Debug)]
pub struct Options {
    /// How many agents are simulated.
    #[arg(long, default_value_t = 1_000)]
    agents: u32,
    /// How many tasks are launched.
    #[arg(long, default_value_t = 200_000)]
    tasks: u32,
    /// Pairs of runs, one with the recorder and one without.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
    /// The master's --recording_size.
    #[arg(long, default_value = "512MB")]
    size: String,
    /// Also profile the master, in an additional run with the default recording size.
    #[arg(long)]
    perf: bool,
}

/// The fields of the output of `tepui measure tasks` that this report uses.
#[derive(Deserialize)]
struct Measured {
    seconds: f64,
    cpu: Cpu,
    bytes_peak: u64,
    recording: String,
}

#[derive(Deserialize)]
struct Cpu {
    master: f64,
}

/// The lowest value, the median and the highest value.
fn spread(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    [0, values.len() / 2, values.len() - 1].map(|index| values[index])
}

/// The recorder's CPU time, in percent of the master's other CPU time.
fn cost(profile: &Profile) -> f64 {
    let (_, other) = STATE_MACHINE;
    let parts = profile.parts.iter().filter(|(name, _)| *name != other);
    let share: f64 = parts.map(|(_, percent)| percent).sum();
    100.0 * share / (100.0 - share)
}

/// Measures and writes `recording.md`.
///
/// # Errors
/// If a task does not run, if the recording is incomplete, or if everything takes too long.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let agents = options.agents.to_string();
    let tasks = options.tasks.to_string();
    let measure = |size: &str| -> Result<[f64; 3], Error> {
        let arguments = ["tasks", "--agents", &agents, "--tasks", &tasks];
        let one: Measured = setup.measure_with(&[("TEPUI_RECORDING_SIZE", size)], &arguments)?;
        // A recorder that has paused costs nothing.
        if size != "off" && one.recording != "complete" {
            return Err(Error(format!(
                "the recording of at most {size} is {}: raise --size",
                one.recording
            )));
        }
        Ok([one.seconds, one.cpu.master, one.bytes_peak as f64])
    };
    let mut pairs = Vec::new();
    for pair in 0..options.pairs {
        // Alternate the order of the two runs, so that a host that gets slower or faster over time
        // does not bias the comparison.
        if pair % 2 == 0 {
            let off = measure("off")?;
            pairs.push((off, measure(&options.size)?));
        } else {
            let on = measure(&options.size)?;
            pairs.push((measure("off")?, on));
        }
    }
    let mut report = Report::new("The cost of the flight recorder", SIMULATED);
    let mut table = Table::new(&["measure", "off", "on", "change", "range"]);
    for (index, (name, shown)) in ROWS.into_iter().enumerate() {
        let off = spread(pairs.iter().map(|(off, _)| off[index]))[1];
        let on = spread(pairs.iter().map(|(_, on)| on[index]))[1];
        let costs = pairs
            .iter()
            .map(|(off, on)| 100.0 * (on[index] / off[index] - 1.0));
        let [lowest, median, highest] = spread(costs).map(|cost| format!("{cost:+.1} %"));
        if name == CPU {
            report.result(format!(
                "Recording changes a busy master's CPU time by {median}. Single pairs of runs gave \
                 {lowest} to {highest}."
            ));
        }
        let range = format!("{lowest} to {highest}");
        table.row([name, &shown(off), &shown(on), &median, &range]);
    }
    report.method(format!(
        "One master launches {} tasks on {} simulated agents as fast as it can. Each of {} pairs \
         has one run with `--recording_size={}` and one with `off`. The figures are medians, and \
         the change is the median within the pairs.",
        count(options.tasks),
        count(options.agents),
        options.pairs,
        options.size
    ));
    report.table(table);
    if options.perf {
        let run = ["measure", "tasks", "--agents", &agents, "--tasks", &tasks];
        let scratch = target_directory().join("profile");
        let (marker, _) = STATE_MACHINE;
        let profile = profile::of_process(setup.tepui()?, &run, marker, PARTS, &scratch);
        if let Some(profile) = &profile {
            report.text(format!(
                "By a profile, which a noisy host affects less, the recorder adds {:.1} % to the \
                 master's CPU time. That leaves out its effect on the processor's caches, and \
                 may leave out a part of the time that it spends copying memory.",
                cost(profile)
            ));
        }
        let sampled = "the master's threads in one run";
        Profile::show(profile, sampled, &mut report);
    }
    report.write(setup, "recording")
}
