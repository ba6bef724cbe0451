//! Measures the CPU time that an agent needs for a task, optionally beside that of another binary.

use super::idle::stat_numbers;
use super::launches;
use crate::commands::driver::{Driver, Work, describe_isolation};
use crate::commands::{Error, at, children_cpu};
use crate::setup::version_of;
use crate::units::{count, ms};
use crate::{Report, Setup};
use clap::Args;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tepui_render::Table;

/// The environment variable with the path of the binary to compare with.
const BASELINE_VARIABLE: &str = "TEPUI_FORMER";

const PROGRAM: &str = "/bin/true";

/// How long to wait for the agent's watchdog to clean up after a task. The cleanup is part of the
/// measured CPU time.
const CLEAN_UP: Duration = Duration::from_secs(6);

/// The kernel counts CPU time in steps of this many ms.
const TICK_MS: f64 = 10.0;

/// The pid of `kthreadd`, the parent of all kernel threads.
const KERNEL: u32 = 2;

/// The flags of the `launch-cost` report.
#[derive(Args, Debug)]
pub struct Options {
    /// The `tepui` to compare with, built with the same profile.
    #[arg(long, alias = "former", env = BASELINE_VARIABLE)]
    baseline: Option<PathBuf>,
    /// How many tasks each run has.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    tasks: u32,
    /// How many runs to measure for each binary. There are this many runs with concurrent launches,
    /// and as many with sequential launches.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
}

/// The CPU time for one task, in ms.
#[derive(Clone, Copy, Debug)]
struct Cost {
    agent: f64,
    /// The CPU time of the agent's descendants that still run: its watchdog and its launcher.
    resident: f64,
    /// The CPU time of the container's processes, including the task's program, in ms.
    container: f64,
    /// The cost of the kernel's own threads, including the work that they did for other processes.
    kernel: f64,
}

impl Cost {
    fn total(&self) -> f64 {
        self.agent + self.resident + self.container
    }
}

/// Measures and writes `launch-cost.md`.
///
/// # Errors
/// If this process is not root, or a task fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Error(String::from("only root can isolate containers")));
    }
    let mut binaries = vec![setup.tepui()?.to_owned()];
    let isolation = isolation_of(&binaries[0])?;
    if let Some(baseline) = &options.baseline {
        let baseline = at(baseline.display(), baseline.canonicalize())?;
        if isolation != isolation_of(&baseline)? {
            return Err(Error(String::from(
                "the binaries isolate tasks differently",
            )));
        }
        binaries.push(baseline);
    }
    let together = measure_in_turns(options, &binaries, true)?;
    let single = measure_in_turns(options, &binaries, false)?;
    let mut report = Report::new("The cost of a launch", &isolation);
    report.result(format!(
        "An isolated task costs its host {} of CPU time, of which the program itself needs {}.",
        ms(median(&together[0], Cost::total)),
        ms(program_alone(options.tasks)?)
    ));
    let mut header = vec!["CPU time for a task", "64 at a time", "one at a time"];
    let mut columns = vec![&together[0], &single[0]];
    report.method(format!(
        "Each task runs `{PROGRAM}`, and is counted from its launch to the removal of its \
         container. The figures are medians of {} runs, each with a new cluster and {} tasks. The \
         kernel's threads finish some work later, and their time is that of the whole host. The \
         master is not counted, nor the deletion of the sandbox.",
        options.runs,
        count(options.tasks)
    ));
    if let Some(baseline) = binaries.get(1) {
        header.extend(["baseline, 64 at a time", "baseline, one at a time"]);
        columns.extend([&together[1], &single[1]]);
        let version = version_of(baseline);
        report.method(format!(
            "The baseline is `{version}`. The binaries take turns."
        ));
    }
    let mut table = Table::new(&header);
    for (name, part) in PARTS {
        let figures = columns.iter().map(|costs| ms(median(costs, part)));
        table.row([name.to_owned()].into_iter().chain(figures));
    }
    report.table(table);
    report.write(setup, "launch-cost")
}

/// The costs of all runs, for each binary.
fn measure_in_turns(
    options: &Options,
    binaries: &[PathBuf],
    together: bool,
) -> Result<Vec<Vec<Cost>>, Error> {
    let mut costs = vec![Vec::new(); binaries.len()];
    for run in 0..options.runs as usize {
        for turn in 0..binaries.len() {
            // Rotate the order, so that no binary always runs first.
            let index = (run + turn) % binaries.len();
            costs[index].push(measure(&binaries[index], options.tasks, together)?);
        }
    }
    Ok(costs)
}

fn isolation_of(binary: &Path) -> Result<String, Error> {
    let directory = tempfile::tempdir()?;
    describe_isolation(&Driver::start(binary, directory.path())?)
}

/// The name of a row, and its value in a run.
type Part = (&'static str, fn(&Cost) -> f64);

const PARTS: [Part; 5] = [
    ("the agent", |cost| cost.agent),
    ("its watchdog and launcher", |cost| cost.resident),
    ("the container's processes", |cost| cost.container),
    ("total", Cost::total),
    ("with the kernel's threads", |cost| {
        cost.total() + cost.kernel
    }),
];

fn median(costs: &[Cost], part: fn(&Cost) -> f64) -> f64 {
    let mut all = Vec::from_iter(costs.iter().map(part));
    all.sort_by(f64::total_cmp);
    all[all.len() / 2].midpoint(all[(all.len() - 1) / 2])
}

/// Starts a new cluster from `binary`, and measures the CPU time of running tasks on it.
fn measure(binary: &Path, tasks: u32, together: bool) -> Result<Cost, Error> {
    let directory = tempfile::tempdir()?;
    let mut driver = Driver::start(binary, directory.path())?;
    let mut work = Work::program(&[PROGRAM]);
    work.command["user"] = json!("nobody");
    launches::one_by_one(&mut driver, 5, &work)?;
    let agent = driver.agent();
    let read = || [descendants_ticks(agent), descendants_ticks(KERNEL)];
    let own_before = ticks(agent);
    let before = read();
    if together {
        launches::many(&mut driver, tasks as usize, &work)?;
        driver.check_all_finished()?;
    } else {
        launches::one_by_one(&mut driver, tasks as usize, &work)?;
    }
    std::thread::sleep(CLEAN_UP);
    let own = ticks(agent);
    let after = read();
    let for_task = |ticks: u64| ticks as f64 * TICK_MS / f64::from(tasks);
    let grown = |which: usize| {
        let earlier = |pid| before[which].get(pid).copied().unwrap_or(0);
        let each = after[which].iter();
        for_task(
            each.map(|(pid, now)| now.saturating_sub(earlier(pid)))
                .sum(),
        )
    };
    let [agent, container] =
        [0, 1].map(|part| for_task(own[part].saturating_sub(own_before[part])));
    Ok(Cost {
        agent,
        resident: grown(0),
        container,
        kernel: grown(1),
    })
}

/// Returns the CPU time of a process, and the CPU time of its descendants that have exited, in
/// ticks.
fn ticks(pid: u32) -> [u64; 2] {
    [14, 16].map(|field| stat_numbers(pid, field, 2))
}

/// The CPU time of each running descendant of a process, with that of the children it has reaped.
fn descendants_ticks(ancestor: u32) -> BTreeMap<u32, u64> {
    let mut found = BTreeMap::new();
    let mut reached = children(ancestor);
    while let Some(pid) = reached.pop() {
        found.insert(pid, ticks(pid).iter().sum());
        reached.extend(children(pid));
    }
    found
}

fn children(parent: u32) -> Vec<u32> {
    let threads = fs::read_dir(format!("/proc/{parent}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let list = lists.collect::<Vec<_>>().join(" ");
    let pids = list.split_whitespace().filter_map(|pid| pid.parse().ok());
    pids.collect()
}

/// The mean CPU time of running `PROGRAM` directly, without a container, in ms.
fn program_alone(count: u32) -> Result<f64, Error> {
    let before = children_cpu();
    for _ in 0..count {
        at(PROGRAM, Command::new(PROGRAM).env_clear().status())?;
    }
    Ok((children_cpu() - before).as_secs_f64() * 1e3 / f64::from(count))
}
