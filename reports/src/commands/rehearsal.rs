//! Measures how soon `tepui rehearse` answers, on generated copies of two clusters.

use super::{Error, SIMULATED, at};
use crate::{Report, Setup};
use clap::Args;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;
use tepui_render::{Cell, Table};

/// How much is measured.
#[derive(Args, Debug)]
pub struct Options {
    /// The runs of each rehearsal on the small cluster. Their goal is in proportion.
    #[arg(long, default_value_t = GOAL_RUNS)]
    runs: u32,
}

const GOAL_RUNS: u32 = 1000;
const GOAL_RUNS_S: f64 = 60.0;

/// The agents of each cluster, and the goal for its first answer in seconds.
const CLUSTERS: [(usize, f64); 2] = [(50, 2.0), (1000, 10.0)];
const APPS_PER_AGENT: usize = 10;
const INSTANCES: usize = 20;
const RACK_AGENTS: usize = 5;

/// The first answer on a large cluster is from this many runs.
const FIRST_RUNS: u32 = 2;

/// The exit code when there are fewer runs than hosts that can be lost.
const CANNOT_TELL: i32 = 7;

const CHANGES: [(&str, [&str; 2]); 4] = [
    ("upgrade of one app", ["--restart", "/app-0"]),
    ("drain of a host", ["--drain", "host-0"]),
    ("loss of a rack", ["--lose", "rack=r0"]),
    ("loss of any host", ["--lose-any", "host"]),
];

/// Measures and writes `rehearsal.md`.
///
/// # Errors
/// If `tepui` cannot be run, or a change does not fit.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let program = setup.tepui()?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("copy.json");
    let mut table = Table::new(&["agents", "change", "until", "s", "goal, s", "met"]);
    let mut met = 0;
    let mut goals = 0;
    for (agents, goal) in CLUSTERS {
        std::fs::write(&file, copy(agents).to_string())?;
        let is_small = agents == CLUSTERS[0].0;
        for (what, change) in CHANGES {
            let runs = if is_small { options.runs } else { FIRST_RUNS };
            let [first, all] = at(what, measure(program, &file, change, runs))?;
            let mut rows = vec![("first answer".to_owned(), first, goal)];
            let goal = GOAL_RUNS_S * f64::from(runs) / f64::from(GOAL_RUNS);
            rows.extend(is_small.then(|| (format!("{runs} runs"), all, goal)));
            for (until, took, goal) in rows {
                (met, goals) = (met + u32::from(took <= goal), goals + 1);
                table.row([
                    Cell::from(agents),
                    Cell::from(what),
                    Cell::from(until),
                    Cell::number(took, 1),
                    Cell::number(goal, 1),
                    Cell::from(if took <= goal { "yes" } else { "no" }),
                ]);
            }
        }
    }
    let mut report = Report::new("The speed of rehearsals", SIMULATED);
    report.text(format!(
        "{met} of {goals} goals are met. Each agent runs {APPS_PER_AGENT} instances of different \
         apps, an app has {INSTANCES} instances and a health check, and a rack has {RACK_AGENTS} \
         agents. The times include reading the saved copy, and all cores are used."
    ));
    report.table(table);
    report.text(
        "All agents are simulated, but only the apps concerned: those that are changed, or that \
         lose an instance. All other tasks only occupy resources. Every change here fits; one that \
         is never done takes longer, because it is simulated until its deadline.",
    );
    report.write(setup, "rehearsal")
}

/// The seconds until the first line of output, and until the end.
fn measure(program: &Path, copy: &Path, change: [&str; 2], runs: u32) -> Result<[f64; 2], String> {
    let mut command = Command::new(program);
    command.args(["rehearse", "--runs", &runs.to_string()]);
    command.args(change).arg("--from").arg(copy);
    let began = Instant::now();
    let mut child = command
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| error.to_string())?;
    let output = BufReader::new(child.stdout.take().expect("it is piped"));
    let lines = output.lines().map_while(Result::ok);
    let (times, lines): (Vec<_>, Vec<_>) = lines.map(|line| (began.elapsed(), line)).unzip();
    let status = child.wait().map_err(|error| error.to_string())?;
    let went_well = status.success() || status.code() == Some(CANNOT_TELL);
    match times.first().filter(|_| went_well) {
        Some(first) => Ok([first.as_secs_f64(), began.elapsed().as_secs_f64()]),
        None => Err(format!("{status}: {}", lines.join("\n"))),
    }
}

/// A cluster whose agents have 16 CPUs, as `tepui rehearse --save` of 0.2.0 wrote it.
fn copy(agents: usize) -> Value {
    let amounts = |cpus: usize| json!({ "cpus": cpus, "mem": cpus * 1024 });
    let agent = |number: usize| {
        let mut all = amounts(16);
        all["ports"] = "[31000-32000]".into();
        json!({
            "id": format!("S{number}"), "hostname": format!("host-{number}"), "active": true,
            "attributes": { "rack": format!("r{}", number / RACK_AGENTS) },
            "resources": all, "used_resources": amounts(APPS_PER_AGENT),
        })
    };
    let task = |number: usize| {
        let name = format!("app-{}", number / INSTANCES);
        json!({
            "id": format!("{name}.{number}"), "name": name, "state": "TASK_RUNNING", "role": "*",
            "slave_id": format!("S{}", number % agents), "resources": amounts(1),
        })
    };
    let app = |number: usize| {
        json!({ "status": "running", "definition": {
            "id": format!("/app-{number}"), "instances": INSTANCES, "cpus": 1, "mem": 1024,
            "healthChecks": [{ "protocol": "HTTP", "intervalSeconds": 10 }],
        }})
    };
    let count = agents * APPS_PER_AGENT;
    let tasks = Value::from_iter((0..count).map(task));
    json!({
        "tepui_copy": 1, "roles": [], "slaves": Value::from_iter((0..agents).map(agent)),
        "frameworks": [{ "id": "F", "name": "marathon", "roles": ["*"], "tasks": tasks }],
        "apps": { "framework_id": "F", "items": Value::from_iter((0..count / INSTANCES).map(app)) },
    })
}
