//! Measures the service scheduler and the job scheduler on real processes.

use super::{Error, Figures, at, real_isolation};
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
    const SCALED: &[(&str, &str)] = &[(
        "running",
        "from the PUT until 100 instances are listed as running",
    )];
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
            "From 1 to 100 instances, with three masters and four real agents. Each instance is a \
             process that runs `sleep`.",
            SCALED,
        ),
        part(
            "scale-simulated",
            15,
            "The same with one master and four simulated agents, so without the time that the host \
             takes to start processes.",
            SCALED,
        ),
        part(
            "leadership",
            70,
            "Three masters and three instances of `tepui service`. The time is from the signal to \
             the leading instance until another one has stored a change. A stopped process keeps \
             its connections open, like an unresponsive host. A lost host takes the leading \
             master with it, so that master receives the same signal.",
            &[
                ("kill", "after `kill -9`"),
                ("stop", "after SIGSTOP"),
                ("kill_host", "a lost host: both after `kill -9`"),
                ("stop_host", "a lost host: both after SIGSTOP"),
            ],
        ),
    ]
}

fn large_parts(apps: u32) -> [Part; 2] {
    let agents = apps / 10;
    let tasks = apps * 10;
    let jobs = apps * 10;
    let due = jobs / 20;
    let job_agents = jobs / 500;
    [
        Part {
            name: "large",
            size: apps,
            seconds: 100,
            text: format!(
                "{apps} apps with {tasks} instances, on one master and {agents} simulated \
                 agents. They are posted one by one by 200 clients, while another client opens the \
                 event stream and never reads it."
            ),
            rows: &[
                ("posted", "all apps are stored"),
                ("running", "all instances run"),
                ("list", "`GET /v2/apps`"),
                ("list_tasks", "`GET /v2/apps?embed=apps.tasks`"),
                (
                    "first_step",
                    "from a rolling update's PUT until an agent has its first task",
                ),
                (
                    "failover",
                    "from `kill -9` of the leader until the next one has stored a change",
                ),
                (
                    "failover_launch",
                    "from that kill until an agent has the change's task",
                ),
            ],
        },
        Part {
            name: "burst",
            size: jobs,
            seconds: 40,
            text: format!(
                "{jobs} jobs, of which {due} are scheduled for the same second, on one master and \
                 {job_agents} simulated agents. A job has started when an agent has its task."
            ),
            rows: &[
                ("posted", "all jobs are stored, up to 10,000 at once"),
                ("first", "from the scheduled time to the first start"),
                ("last", "from the scheduled time to the last start"),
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
    let isolation = real_isolation(setup)? + " Simulated agents start no process.";
    let mut report = Report::new("Services and jobs", &isolation);
    report.text(format!(
        "Masters and schedulers are real processes, and share one host with the agents and the \
         client. A simulated agent is a connection that reports each task as running at once. \
         The tables show the median and the longest time. Rounds: {rounds}. Storing and starting \
         all apps or jobs is measured once."
    ));
    let mut failures = Vec::new();
    for part in small_parts().into_iter().chain(large_parts(apps)) {
        eprintln!("measuring: {}", part.name);
        let seconds = part.seconds.saturating_mul(options.timeout_factor);
        let measured =
            measure(binary, &part, rounds, seconds).unwrap_or_else(|Error(why)| Measured {
                error: Some(why),
                ..Measured::default()
            });
        report.text(&part.text);
        report.table(table(&part, &measured));
        if let Some(why) = measured.error {
            report.text(format!("This part did not finish. It failed while {why}."));
            failures.push(format!("{}: {why}", part.name));
        }
        // Write the report after each part, so that an interruption loses only the current part.
        report.write(setup, "schedulers")?;
    }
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

fn table(part: &Part, measured: &Measured) -> Table {
    let mut table = Table::new(&["ms", "median", "longest"]);
    for (name, description) in part.rows {
        let figures = measured.times.get(*name);
        let shown = |ms: Option<f64>| ms.map_or(String::from("missing"), |ms| format!("{ms:.0}"));
        table.row([
            (*description).to_owned(),
            shown(figures.map(|figures| figures.p50_ms)),
            shown(figures.map(|figures| figures.max_ms)),
        ]);
    }
    table
}
