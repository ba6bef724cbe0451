//! Measures how long it takes to read the state of a large cluster.

use super::{Error, Figures, SIMULATED};
use crate::units::{bytes, count, ms};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use std::collections::BTreeMap;
use tepui_render::{Cell, Table};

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
    let mut report = Report::new("State of a large cluster", SIMULATED);
    report.result(format!(
        "With {} agents and {} tasks, a master needs {} of memory, and returns its whole state of \
         {} in {}.",
        count(options.agents),
        count(options.tasks),
        bytes(large.master_bytes as f64),
        bytes(large.state_bytes as f64),
        ms(large.state.p50_ms)
    ));
    times(&large, &mut report);
    report.text(format!(
        "Each agent costs the master {}, each scheduler {}, and each task {}. The total above also \
         includes the memory that the reads needed. In Mesos 1.12.0 a task cost {}. With {} \
         tasks, `GET /state` takes {} for {}. Mesos took {} for {} of completed tasks, and handled \
         no other request meanwhile.",
        bytes(large.bytes_per_agent as f64),
        bytes(large.bytes_per_scheduler as f64),
        bytes(large.bytes_per_task as f64),
        bytes(MESOS_BYTES_PER_TASK as f64),
        count(MESOS_TASKS),
        ms(small.state.p50_ms),
        bytes(small.state_bytes as f64),
        ms(MESOS_STATE_P50_MS),
        bytes(MESOS_STATE_BYTES as f64)
    ));
    report.method(format!(
        "The master is a real process, with simulated agents and {} schedulers. The state is read \
         {} times. A small call is `GET_WEIGHTS`, which the master's state machine handles. While \
         the web UI is measured, 1,000 tasks change a second and 50 other pages are open. Its \
         first page after a pause takes {}, because the master copies the state for it.",
        count(options.schedulers),
        options.reads,
        ms(large.pages.first_ms)
    ));
    report.write(setup, "state")
}

fn times(measured: &Measured, report: &mut Report) {
    let Pages { pages, .. } = &measured.pages;
    let mut rows = vec![
        ("`GET /state`", &measured.state),
        ("a small call, idle", &measured.calls_idle),
        (
            "a small call, while the state is read",
            &measured.calls_during_state,
        ),
        (
            "a small call, while tasks change",
            &measured.pages.calls_idle,
        ),
        (
            "a small call, while pages are read too",
            &measured.pages.calls_during_pages,
        ),
    ];
    let slowest = pages.values().max_by(|a, b| a.p50_ms.total_cmp(&b.p50_ms));
    rows.extend(slowest.map(|figures| ("the web UI's page with the worst median", figures)));
    let mut table = Table::new(&["request", "median", "p99"]);
    for (name, figures) in rows {
        table.row([name, &ms(figures.p50_ms), &ms(figures.p99_ms)]);
    }
    report.table(table);
    let mut data = Table::new(&["page", "p50 ms", "p99 ms", "longest ms"]);
    for (name, figures) in pages {
        let times = [figures.p50_ms, figures.p99_ms, figures.max_ms];
        let times = times.map(|time| Cell::number(time, 1));
        data.row([Cell::from(name.as_str())].into_iter().chain(times));
    }
    report.data("state-pages", data);
}
