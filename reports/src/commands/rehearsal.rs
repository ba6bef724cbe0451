//! Measures how long `tepui rehearse` takes, on generated snapshots of two clusters.

use super::{Error, SIMULATED, at};
use crate::units::{count, seconds};
use crate::{Report, Setup};
use clap::Args;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;
use tepui_render::Table;

/// The flags of the `rehearsal` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How many runs each rehearsal has on the small cluster.
    #[arg(long, default_value_t = 1000)]
    runs: u32,
}

/// The number of agents in each cluster.
const CLUSTERS: [usize; 2] = [50, 1000];
const APPS_PER_AGENT: usize = 10;
const INSTANCES: usize = 20;
const RACK_AGENTS: usize = 5;

/// The number of runs in each rehearsal of the large cluster. It is enough to measure the time
/// until the first result.
const FIRST_RUNS: u32 = 2;

/// The exit code of `tepui rehearse` for an inconclusive result: there were too few runs to try the
/// loss of every host.
const CANNOT_TELL: i32 = 7;

const CHANGES: [(&str, [&str; 2]); 4] = [
    ("rolling update of one app", ["--restart", "/app-0"]),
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
    let [small, large] = CLUSTERS.map(|agents| directory.path().join(format!("{agents}.json")));
    std::fs::write(&small, snapshot(CLUSTERS[0]).to_string())?;
    std::fs::write(&large, snapshot(CLUSTERS[1]).to_string())?;
    let [few, many] = CLUSTERS.map(count);
    let runs = count(options.runs);
    let mut table = Table::new(&[
        String::from("change"),
        format!("first result, {few} agents"),
        format!("{runs} runs, {few} agents"),
        format!("first result, {many} agents"),
    ]);
    let mut longest = [0.0_f64; 3];
    for (what, change) in CHANGES {
        let [first, all] = at(what, measure(program, &small, change, options.runs))?;
        let [first_of_large, _] = at(what, measure(program, &large, change, FIRST_RUNS))?;
        let times = [first, all, first_of_large];
        longest = std::array::from_fn(|index| longest[index].max(times[index]));
        table.row([what.to_owned()].into_iter().chain(times.map(seconds)));
    }
    let [first, all, first_of_large] = longest.map(seconds);
    let mut report = Report::new("The speed of rehearsals", SIMULATED);
    report.result(format!(
        "With {few} agents, a rehearsal shows its first result within {first}, and finishes {runs} \
         runs within {all}. With {many} agents, the first result takes up to {first_of_large}."
    ));
    report.table(table);
    report.method(format!(
        "Each agent runs {APPS_PER_AGENT} instances, an app has {INSTANCES} instances and a health \
         check, and a rack has {RACK_AGENTS} agents. The times include reading the snapshot, and \
         all cores are used. Only the affected apps are simulated; other tasks just occupy \
         resources. A change that never completes takes longer, because it is simulated until its \
         deadline."
    ));
    report.write(setup, "rehearsal")
}

/// Runs a rehearsal. Returns the seconds until its first line of output, and until it exits.
fn measure(
    program: &Path,
    snapshot: &Path,
    change: [&str; 2],
    runs: u32,
) -> Result<[f64; 2], String> {
    let mut command = Command::new(program);
    command.args(["rehearse", "--runs", &runs.to_string()]);
    command.args(change).arg("--from").arg(snapshot);
    let started = Instant::now();
    let mut child = command
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| error.to_string())?;
    let output = BufReader::new(child.stdout.take().expect("it is piped"));
    let lines = output.lines().map_while(Result::ok);
    let (times, lines): (Vec<_>, Vec<_>) = lines.map(|line| (started.elapsed(), line)).unzip();
    let status = child.wait().map_err(|error| error.to_string())?;
    let has_verdict = status.success() || status.code() == Some(CANNOT_TELL);
    match times.first() {
        Some(first) if has_verdict => Ok([first.as_secs_f64(), started.elapsed().as_secs_f64()]),
        _ => Err(format!("{status}: {}", lines.join("\n"))),
    }
}

/// Generates a snapshot of a cluster whose agents have 16 CPUs, in the format that `tepui rehearse
/// --save` wrote in 0.2.0.
fn snapshot(agents: usize) -> Value {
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
