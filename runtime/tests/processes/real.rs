//! Tests `tepui sim run --real`, which runs scenarios on real processes.

#![cfg(feature = "tools")]

use crate::support::needs::{available, is_root};
use crate::support::{processes_with, tepui};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// A scenario whose task commands create a file, which shows whether they were really executed. Its
/// timeouts are long, because the host may be busy.
const SCENARIO: &str = r#"
cluster:
  agents: 2
  master: { log: { lease_timeout: 1s, election_timeout_min: 1200ms, election_timeout_max: 2400ms } }
workload:
  - service: { name: web, instances: 2, command: touch FOLDER/ran }
  - apps:
      schedulers: 1
      definitions: [ { id: /shop, cmd: touch FOLDER/ran, instances: 2 } ]
      behave: { /shop: { healthy_after: 10ms } }
      settings: { min_uptime: 100ms }
faults:
  - { when: { task-running: 4 }, crash: leader, for: 100ms }
operations:
  - { when: leader-serves, nth: 2, scale: { app: /shop, instances: 3 } }
liveness: { heal: false, after: 2min, within: 2min }
expect:
  eventually: [leader, agents.registered, frameworks.subscribed, tasks.all-running]
  serving: { /shop: 2 }
  at_least: { elections: 2, task_starts: 5, deployments: 1 }
"#;

/// A scenario in which the cluster looks settled right after the last step, although the app
/// `/late` becomes ready only later.
const UNTESTED: &str = r#"
cluster:
  masters: 1
  agents: 1
  master:
    leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 3, mass_failure_timeout: null }
workload:
  - apps:
      schedulers: 1
      definitions: [ { id: /late, cmd: a }, { id: /none, cmd: a, instances: 0 } ]
      behave: { /late: { healthy_after: 2s } }
faults: [ { when: task-running, pause: agent-1 } ]
liveness: { heal: false, after: 2min }
expect:
  eventually: [leader]
  serving: { /late: 1, /none: 0 }
  at_most: { agents_unreachable: 0 }
"#;

/// The command that runs a scenario, with its temporary files in `directory`.
fn real(directory: &Path, scenario: &str) -> Command {
    let text = scenario.replace("FOLDER", directory.to_str().unwrap());
    fs::write(directory.join("a.yaml"), text).unwrap();
    let mut command = tepui();
    command.current_dir(directory).env("TMPDIR", directory);
    command.args(["sim", "run", "a.yaml", "--real", "--json"]);
    command
}

fn assert_nothing_is_left(directory: &Path) {
    assert_eq!(processes_with(directory.to_str().unwrap()), []);
    let entries = fs::read_dir(directory).unwrap();
    let names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["a.yaml"]);
}

#[test]
fn a_scenario_passes_on_real_processes_and_both_runs_are_measured() {
    if !is_root() || !available(&["ip"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let output = real(directory.path(), SCENARIO).output().unwrap();
    let text = String::from_utf8_lossy(&[&output.stderr[..], &output.stdout].concat()).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}");
    let runs: Value = serde_json::from_slice(&output.stdout).unwrap();
    for side in ["simulated", "real"] {
        assert_eq!(runs[side]["verdict"], "passed", "{text}");
        for timing in ["failover", "re-registration", "launch"] {
            let first = runs[side]["timings_ms"][timing][0].as_f64();
            assert!(first > Some(0.0), "{side} {timing}: {text}");
        }
    }
    assert_nothing_is_left(directory.path());
}

#[test]
fn a_real_run_does_not_pass_before_its_faults_have_had_an_effect() {
    if !is_root() || !available(&["ip"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let output = real(directory.path(), UNTESTED).output().unwrap();
    let runs: Value = serde_json::from_slice(&output.stdout).unwrap();
    let judged = runs["real"]["judged"].as_array().unwrap().iter();
    let failed: Vec<_> = judged
        .filter(|one| one["held"] == false)
        .map(|one| &one["expectation"])
        .collect();
    let expected = ["at_most: agents_unreachable 0", "serving: /late 1"];
    assert_eq!(failed, expected, "{}", runs["real"]);
}

#[test]
fn an_interrupted_run_leaves_nothing() {
    if !is_root() || !available(&["ip"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let mut command = real(directory.path(), SCENARIO);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains("kill -9")));
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_nothing_is_left(directory.path());
}
