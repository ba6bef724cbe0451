//! Measures how fast one master launches tasks while millions of them run.

use super::{Error, SIMULATED};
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
    scheduler: f64,
    agents: f64,
    others: f64,
}

#[derive(Deserialize)]
struct Point {
    tasks: u32,
    seconds: f64,
}

/// How many seconds Nomad took in its "two million container challenge" (HashiCorp, 2020). The next
/// constants are that test's numbers of tasks and agents.
const NOMAD_SECONDS: f64 = 22.0 * 60.0 + 14.0;
const NOMAD_TASKS: f64 = 2_000_000.0;
const NOMAD_AGENTS: u32 = 6_100;

const GIB: f64 = (1_u64 << 30) as f64;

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
    report.text(format!(
        "One master, a real process, launches {} tasks on {} agents, and all of them run in the \
         end. The time is from the first ACCEPT until the last task's `TASK_RUNNING` is \
         acknowledged. One scheduler uses the v1 HTTP API in protobuf. Each ACCEPT launches 40 \
         tasks, and each status update is acknowledged in a call of its own. The agents are \
         simulated by one process: they speak the real agents' protocol over loopback, but start \
         no containers, and report each task as running at once. Everything shares the cores of \
         one host.",
        measured.tasks, measured.agents
    ));
    let recorded = match measured.recording {
        Some(Recording::Complete) => "Its flight recorder recorded the whole run",
        Some(Recording::Partial) => "Its recording lacks a part of the run",
        Some(Recording::Off) => "Its flight recorder recorded nothing",
        None => "This release does not report how much its flight recorder recorded",
    };
    report.text(format!(
        "The master ran with `--recording_size={size}`. {recorded}."
    ));
    results(&measured, &mut report);
    costs(&measured, &mut report);
    rates(&measured.progress, &mut report);
    report.write(setup, "tasks")
}

fn results(measured: &Measured, report: &mut Report) {
    let mut table = Table::new(&["", "agents", "tasks", "seconds", "tasks/s", "master, GiB"]);
    let tasks = f64::from(measured.tasks);
    table.row([
        "Tepui, control plane only".to_owned(),
        measured.agents.to_string(),
        measured.tasks.to_string(),
        format!("{:.0}", measured.seconds),
        format!("{:.0}", tasks / measured.seconds),
        format!("{:.2}", measured.bytes_peak as f64 / GIB),
    ]);
    table.row([
        "Nomad, with real containers".to_owned(),
        NOMAD_AGENTS.to_string(),
        format!("{NOMAD_TASKS:.0}"),
        format!("{NOMAD_SECONDS:.0}"),
        format!("{:.0}", NOMAD_TASKS / NOMAD_SECONDS),
        String::new(),
    ]);
    report.table(table);
    report.text(
        "HashiCorp's run started real containers on 6,100 hosts, with the servers on hosts of \
         their own. This report measures only the control plane, so the two times are not directly \
         comparable: they show how much of such a run the control plane needs.",
    );
}

fn costs(measured: &Measured, report: &mut Report) {
    let tasks = f64::from(measured.tasks);
    let mut table = Table::new(&["CPU time", "seconds", "microseconds for each task"]);
    for (name, seconds) in [
        ("master", measured.cpu.master),
        ("scheduler", measured.cpu.scheduler),
        ("simulated agents", measured.cpu.agents),
        ("other processes of the host", measured.cpu.others),
    ] {
        let each = format!("{:.1}", seconds * 1e6 / tasks);
        table.row([name.to_owned(), format!("{seconds:.0}"), each]);
    }
    report.table(table);
    let grown = measured.bytes_peak.saturating_sub(measured.bytes_before);
    report.text(format!(
        "The master uses {:.0} MiB with all agents and no tasks, and {:.0} more bytes for each \
         task.",
        measured.bytes_before as f64 / f64::from(1 << 20),
        grown as f64 / tasks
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
