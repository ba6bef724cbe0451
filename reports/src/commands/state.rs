//! Measures how long it takes to read the state of a large cluster.

use super::{Error, Figures, MESOS_ISOLATION};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use std::collections::BTreeMap;
use tepui_render::Table;

/// How large the cluster is.
#[derive(Args, Debug)]
pub struct Options {
    /// How many agents are simulated.
    #[arg(long, default_value_t = 10_000)]
    agents: u32,
    /// The total number of tasks on all agents.
    #[arg(long, default_value_t = 100_000)]
    tasks: u32,
    /// How many schedulers are subscribed.
    #[arg(long, default_value_t = 500)]
    schedulers: u32,
    /// How many times the state is read.
    #[arg(long, default_value_t = 30)]
    reads: u32,
}

/// The output of `tepui measure state`.
#[derive(Deserialize)]
struct Measured {
    state_bytes: u64,
    state: Figures,
    calls_idle: Figures,
    calls_during_state: Figures,
    pages: Pages,
    bytes_per_agent: u64,
    bytes_per_task: u64,
    bytes_per_scheduler: u64,
    master_bytes: u64,
}

/// The response times of the web UI.
#[derive(Deserialize)]
struct Pages {
    first_ms: f64,
    pages: BTreeMap<String, Figures>,
    calls_idle: Figures,
    calls_during_pages: Figures,
}

/// The number of tasks with which Mesos 1.12.0 was measured, on the same kind of machine as Tepui.
/// The following constants are the results.
const MESOS_TASKS: u32 = 1_000;
const MESOS_STATE_BYTES: u64 = 720_049;
const MESOS_STATE_P50_MS: f64 = 11.8;
/// The memory that the Mesos master uses per task: it grew from 5.9 MB to 19.5 MB with 1,000 tasks.
const MESOS_BYTES_PER_TASK: u64 = (19_500_000 - 5_900_000) / 1_000;

fn flags(options: &Options) -> Vec<String> {
    let numbers = [
        ("--agents", options.agents),
        ("--tasks", options.tasks),
        ("--schedulers", options.schedulers),
        ("--reads", options.reads),
    ];
    let pairs = numbers.map(|(name, number)| [name.to_owned(), number.to_string()]);
    pairs.into_iter().flatten().collect()
}

fn measure(options: &Options, setup: &Setup) -> Result<Measured, Error> {
    let flags = flags(options);
    let mut arguments = vec!["state"];
    arguments.extend(flags.iter().map(String::as_str));
    setup.measure(&arguments)
}

/// Measures and writes `state.md`.
///
/// # Errors
/// If not all agents and tasks are registered in time.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let small = Options {
        agents: 1,
        tasks: MESOS_TASKS,
        schedulers: 1,
        reads: options.reads,
    };
    let small = measure(&small, setup)?;
    let large = measure(options, setup)?;
    let isolation = format!("Tepui: none, its tasks are simulated. {MESOS_ISOLATION}");
    let mut report = Report::new("State of a large cluster", &isolation);
    report.text(format!(
        "One master runs as a real process. {} simulated agents re-register with {} tasks in \
         total, as after an election, and {} schedulers subscribe over HTTP. A client reads the \
         whole response of `GET /state` {} times in sequence, each time on a new connection. \
         Another client makes small calls that the master's state machine handles (`GET_WEIGHTS`), \
         first while the master is idle and then during the reads. The table also has the cluster \
         size at which Mesos 1.12.0 was measured, on the same kind of machine. Mesos handles no \
         other request while it writes its state.",
        options.agents, options.tasks, options.schedulers, options.reads
    ));
    reads(options, &small, &large, &mut report);
    meanwhile(&large, &mut report);
    memory(&large, &mut report);
    pages(&large.pages, &mut report);
    report.write(setup, "state")
}

fn reads(options: &Options, small: &Measured, large: &Measured, report: &mut Report) {
    let mut table = Table::new(&["`GET /state`", "bytes", "p50 ms", "p99 ms", "MB/s at p50"]);
    let mut row = |name: String, bytes: u64, p50: f64, p99: Option<f64>| {
        table.row([
            name,
            bytes.to_string(),
            format!("{p50:.2}"),
            p99.map_or_else(String::new, |p99| format!("{p99:.2}")),
            format!("{:.0}", bytes as f64 / 1e3 / p50),
        ]);
    };
    let tasks = MESOS_TASKS;
    let state = MESOS_STATE_BYTES;
    let name = format!("Mesos, {tasks} completed tasks");
    row(name, state, MESOS_STATE_P50_MS, None);
    for (tasks, measured) in [(tasks, small), (options.tasks, large)] {
        let state = &measured.state;
        let name = format!("Tepui, {tasks} running tasks");
        row(name, measured.state_bytes, state.p50_ms, Some(state.p99_ms));
    }
    report.table(table);
}

fn row_of_calls(name: &str, figures: &Figures) -> [String; 4] {
    let times = [figures.p50_ms, figures.p99_ms, figures.max_ms];
    let [p50, p99, max] = times.map(|ms| format!("{ms:.2}"));
    [name.to_owned(), p50, p99, max]
}

fn meanwhile(measured: &Measured, report: &mut Report) {
    let mut table = Table::new(&["small calls, ms", "p50", "p99", "longest"]);
    let rows = [
        ("idle", &measured.calls_idle),
        ("while the state is read", &measured.calls_during_state),
    ];
    let mut bars = Vec::new();
    for (name, figures) in rows {
        table.row(row_of_calls(name, figures));
        bars.push((format!("small calls, {name}, p50"), figures.p50_ms));
        bars.push((format!("small calls, {name}, p99"), figures.p99_ms));
    }
    bars.push(("GET /state, p50".to_owned(), measured.state.p50_ms));
    bars.push(("GET /state, p99".to_owned(), measured.state.p99_ms));
    report.table(table);
    report.bars(
        "state",
        "Reading the state, and what others wait meanwhile",
        "ms",
        bars,
    );
}

fn pages(measured: &Pages, report: &mut Report) {
    report.text(format!(
        "The next tables measure the web UI of the same master, while 1000 tasks change per second \
         and 50 other pages are open. The first page after a pause takes {:.0} ms, because the \
         master copies the state for it.",
        measured.first_ms
    ));
    let mut table = Table::new(&["pages, ms", "p50", "p99", "longest"]);
    for (name, figures) in &measured.pages {
        table.row([
            name.clone(),
            format!("{:.1}", figures.p50_ms),
            format!("{:.1}", figures.p99_ms),
            format!("{:.1}", figures.max_ms),
        ]);
    }
    report.table(table);
    let mut table = Table::new(&["small calls meanwhile, ms", "p50", "p99", "longest"]);
    let rows = [
        ("without pages", &measured.calls_idle),
        ("while pages are read", &measured.calls_during_pages),
    ];
    for (name, figures) in rows {
        table.row(row_of_calls(name, figures));
    }
    report.table(table);
}

fn memory(measured: &Measured, report: &mut Report) {
    let mut table = Table::new(&["memory of the master, bytes", "Tepui", "Mesos"]);
    let rows = [
        (
            "each agent, with its connection",
            measured.bytes_per_agent,
            None,
        ),
        (
            "each task",
            measured.bytes_per_task,
            Some(MESOS_BYTES_PER_TASK),
        ),
        (
            "each subscribed scheduler",
            measured.bytes_per_scheduler,
            None,
        ),
        ("total, after the reads", measured.master_bytes, None),
    ];
    for (name, bytes, mesos) in rows {
        let mesos = mesos.map_or_else(String::new, |bytes| bytes.to_string());
        table.row([name.to_owned(), bytes.to_string(), mesos]);
    }
    report.table(table);
}
