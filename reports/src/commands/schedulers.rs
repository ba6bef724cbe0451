//! Measures the service scheduler and the job scheduler on real processes.

use super::{Error, Figures, at, real_isolation};
use crate::units::{count, ms};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use tepui_render::Table;

/// What to run.
#[derive(Args, Debug)]
pub struct Options {
    /// Run one round with a hundredth of the apps and jobs. The results are not for publishing.
    #[arg(long)]
    quick: bool,
    /// Multiplies the time limit of each part, for a slow host or a build without optimisation.
    #[arg(long, alias = "patience", default_value_t = 1)]
    timeout_factor: u32,
}

/// One part of the report, which is measured by a single run of `tepui measure schedulers`.
struct Part {
    name: &'static str,
    size: u32,
    seconds: u32,
    text: String,
    /// For each table row, the name of a duration in the output, and its description.
    rows: &'static [(&'static str, &'static str)],
}

/// The output of `tepui measure schedulers`.
#[derive(Default, Deserialize)]
struct Measured {
    times: BTreeMap<String, Figures>,
    error: Option<String>,
}

fn small_parts() -> [Part; 3] {
    let part = |name, seconds, text: &str, rows| Part {
        name,
        size: 100,
        seconds,
        text: text.to_owned(),
        rows,
    };
    [
        part(
            "scale",
            30,
            "An app scales from 1 to 100 processes on three masters and four agents.",
            &[("running", "an app scales to 100 instances")],
        ),
        part(
            "scale-simulated",
            15,
            "Simulated agents have one master, and report each task as running at once.",
            &[("running", "the same on simulated agents")],
        ),
        part(
            "leadership",
            70,
            "A failover ends when another scheduler has stored a change. SIGSTOP leaves \
             connections open, like an unresponsive host.",
            &[
                ("kill", "failover after `kill -9` of the scheduler"),
                ("stop", "failover after SIGSTOP of the scheduler"),
                (
                    "kill_host",
                    "failover after `kill -9` of scheduler and master",
                ),
                (
                    "stop_host",
                    "failover after SIGSTOP of scheduler and master",
                ),
            ],
        ),
    ]
}

fn large_parts(apps: u32) -> [Part; 2] {
    let jobs = apps * 10;
    [
        Part {
            name: "large",
            size: apps,
            seconds: 100,
            text: format!(
                "The many apps run on {} simulated agents. 200 clients post them, while another \
                 opens the event stream and never reads it.",
                count(apps / 10)
            ),
            rows: &[
                ("posted", "many apps: all are stored"),
                ("running", "many apps: all instances run"),
                ("list", "many apps: `GET /v2/apps`"),
                ("list_tasks", "many apps: the same with their tasks"),
                (
                    "first_step",
                    "many apps: an update's first task reaches its agent",
                ),
                ("failover", "many apps: failover after `kill -9`"),
                ("failover_launch", "many apps: from that kill to a new task"),
            ],
        },
        Part {
            name: "burst",
            size: jobs,
            seconds: 40,
            text: format!(
                "Of the many jobs, {} are due in the same second, on {} simulated agents.",
                count(jobs / 20),
                count(jobs / 500)
            ),
            rows: &[
                ("posted", "many jobs: all are stored"),
                ("first", "many jobs: the first due one reaches its agent"),
                ("last", "many jobs: the last due one reaches its agent"),
            ],
        },
    ]
}

/// Measures and writes `schedulers.md`.
///
/// # Errors
/// If a part does not finish. The report is written nevertheless, with the figures that exist.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let binary = setup.tepui()?;
    let (apps, rounds) = if options.quick { (100, 1) } else { (10_000, 3) };
    let mut report = Report::new("Services and jobs", &real_isolation(setup)?);
    let mut table = Table::new(&["time", "median", "longest"]);
    let mut method = format!(
        "All processes share one host. There are {rounds} rounds, but all apps or jobs are stored \
         and started only once."
    );
    let mut failures = Vec::new();
    for part in small_parts().into_iter().chain(large_parts(apps)) {
        eprintln!("measuring: {}", part.name);
        let seconds = part.seconds.saturating_mul(options.timeout_factor);
        let measured =
            measure(binary, &part, rounds, seconds).unwrap_or_else(|Error(why)| Measured {
                error: Some(why),
                ..Measured::default()
            });
        method += &format!(" {}", part.text);
        add_rows(&part, &measured, &mut table);
        let median = |name: &str| shown(measured.times.get(name).map(|times| times.p50_ms));
        match part.name {
            "large" => report.result(format!(
                "The app scheduler starts {} apps with {} instances in {}.",
                count(apps),
                count(apps * 10),
                median("running")
            )),
            "burst" => report.result(format!(
                "The job scheduler stores {} jobs in {}.",
                count(part.size),
                median("posted")
            )),
            _ => {}
        }
        if let Some(why) = measured.error {
            report.text(format!("The part `{}` failed while {why}.", part.name));
            failures.push(format!("{}: {why}", part.name));
        }
    }
    report.table(table);
    report.method(method);
    report.write(setup, "schedulers")?;
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error(failures.join("\n")))
}

fn measure(binary: &Path, part: &Part, rounds: u32, seconds: u32) -> Result<Measured, Error> {
    let output = Command::new(binary)
        .args(["measure", "schedulers", part.name])
        .arg(format!("--size={}", part.size))
        .arg(format!("--rounds={rounds}"))
        .arg(format!("--seconds={seconds}"))
        .stderr(Stdio::inherit())
        .output();
    let output = at("running `tepui measure`", output)?;
    let place = format!("running `tepui measure` ({})", output.status);
    at(place, serde_json::from_slice(&output.stdout))
}

fn shown(time_ms: Option<f64>) -> String {
    time_ms.map_or(String::from("an unknown time"), ms)
}

fn add_rows(part: &Part, measured: &Measured, table: &mut Table) {
    for (name, description) in part.rows {
        let figures = measured.times.get(*name);
        table.row([
            (*description).to_owned(),
            shown(figures.map(|figures| figures.p50_ms)),
            shown(figures.map(|figures| figures.max_ms)),
        ]);
    }
}
