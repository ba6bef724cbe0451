//! Measures how fast one master launches tasks while millions of them run.

use super::{Error, SIMULATED};
use crate::units::{bytes, count, rounded, seconds};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use tepui_render::{Curve, Curves, Plot, Shape, Table};

/// How large the cluster is.
#[derive(Args, Debug)]
pub struct Options {
    /// How many agents are simulated.
    #[arg(long, default_value_t = 6_100)]
    agents: u32,
    /// How many tasks are launched.
    #[arg(long, default_value_t = 2_000_000)]
    tasks: u32,
    /// The master's --recording_size. With the master's default, the recorder pauses during the
    /// run.
    #[arg(long, default_value = "4GB")]
    recording_size: String,
}

/// The output of `tepui measure tasks`.
#[derive(Deserialize)]
struct Measured {
    agents: u32,
    tasks: u32,
    seconds: f64,
    cpu: Cpu,
    bytes_before: u64,
    bytes_peak: u64,
    progress: Vec<Point>,
    /// `None` if the binary is of a release that does not report it.
    recording: Option<Recording>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Recording {
    Off,
    Partial,
    Complete,
}

#[derive(Deserialize)]
struct Cpu {
    master: f64,
}

#[derive(Deserialize)]
struct Point {
    tasks: u32,
    seconds: f64,
}

/// How many seconds Nomad took in its "two million container challenge" (HashiCorp, 2020). The next
/// constants are that test's numbers of tasks and agents.
const NOMAD_SECONDS: f64 = 22.0 * 60.0 + 14.0;
const NOMAD_TASKS: u32 = 2_000_000;
const NOMAD_AGENTS: u32 = 6_100;

/// Measures and writes `tasks.md`.
///
/// # Errors
/// If a task does not run, or if everything takes too long.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let agents = options.agents.to_string();
    let tasks = options.tasks.to_string();
    let arguments = ["tasks", "--agents", &agents, "--tasks", &tasks];
    let size = options.recording_size.as_str();
    let measured: Measured = setup.measure_with(&[("TEPUI_RECORDING_SIZE", size)], &arguments)?;
    let mut report = Report::new("Millions of tasks on one master", SIMULATED);
    report.result(format!(
        "One master launches {} tasks on {} simulated agents in {}, and needs {} of memory.",
        count(measured.tasks),
        count(measured.agents),
        seconds(measured.seconds),
        bytes(measured.bytes_peak as f64)
    ));
    report.table(table(&measured));
    costs(&measured, &mut report);
    rates(&measured.progress, &mut report);
    let recorded = match measured.recording {
        Some(Recording::Complete) => "Its flight recorder recorded the whole run",
        Some(Recording::Partial) => "Its recording lacks a part of the run",
        Some(Recording::Off) => "Its flight recorder recorded nothing",
        None => "This release does not report how much its flight recorder recorded",
    };
    report.method(format!(
        "The master is a real process, with `--recording_size={size}`. {recorded}. The agents \
         speak the real protocol, but start no containers. One scheduler launches 40 tasks with \
         each ACCEPT, and acknowledges each update in a call of its own. The time ends with the \
         last acknowledgement. Everything shares the cores of one host."
    ));
    report.method(
        "Nomad's figures are those that HashiCorp published for its Two Million Container \
         Challenge, with real containers and hosts. The two times are not directly comparable: \
         they show how much of such a run the control plane needs.",
    );
    report.write(setup, "tasks")
}

fn table(measured: &Measured) -> Table {
    let mut table = Table::new(&["system", "agents", "tasks", "time", "tasks a second"]);
    let mut row = |name: &str, agents: u32, tasks: u32, time: f64| {
        let rate = rounded(f64::from(tasks) / time);
        table.row([name, &count(agents), &count(tasks), &seconds(time), &rate]);
    };
    row(
        "Tepui, control plane only",
        measured.agents,
        measured.tasks,
        measured.seconds,
    );
    row(
        "Nomad, with real containers",
        NOMAD_AGENTS,
        NOMAD_TASKS,
        NOMAD_SECONDS,
    );
    table
}

fn costs(measured: &Measured, report: &mut Report) {
    let tasks = f64::from(measured.tasks);
    let grown = measured.bytes_peak.saturating_sub(measured.bytes_before);
    report.result(format!(
        "Without tasks it needs {}. Each task costs it {}, and {} of CPU time.",
        bytes(measured.bytes_before as f64),
        bytes(grown as f64 / tasks),
        seconds(measured.cpu.master / tasks)
    ));
}

/// Plots the tasks launched per second against the number of tasks that are already running.
fn rates(progress: &[Point], report: &mut Report) {
    let rate = |pair: &[Point]| {
        let tasks = f64::from(pair[1].tasks - pair[0].tasks);
        let seconds = pair[1].seconds - pair[0].seconds;
        (f64::from(pair[1].tasks), tasks / seconds.max(1e-3))
    };
    let curve = Curve {
        name: "Tepui".to_owned(),
        color: 0,
        points: progress.windows(2).map(rate).collect(),
        band: Vec::new(),
    };
    report.plot(
        "tasks",
        Plot {
            title: "Launch rate by the number of running tasks".to_owned(),
            x: "running tasks".to_owned(),
            y: "tasks/s".to_owned(),
            shape: Shape::Curves(Curves {
                curves: vec![curve],
                from_zero: true,
                guide: None,
            }),
        },
    );
}
