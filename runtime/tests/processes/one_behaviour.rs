//! Runs the same cases in each kind of cluster: `tepui local`, daemons with flags, `tepui init`,
//! and a scenario. None of them gets a setting.

use crate::support::cluster::{Cluster, local};
use crate::support::secure::SecureCluster;
use crate::support::{Directory, processes_with, tepui, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Output;
use std::time::{Duration, Instant};

#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    /// A program with a volume could use 5 s to stop.
    has_saved: bool,
    runs_of_step: usize,
    keeps_destroyed_volume: bool,
    /// The replacement came after 5 missed pings of 3 s, and not of Mesos' 15 s.
    replaces_lost_host_soon: bool,
    waits_for_gone_host: bool,
}

const EXPECTED: Outcome = Outcome {
    has_saved: true,
    runs_of_step: 1,
    keeps_destroyed_volume: true,
    replaces_lost_host_soon: true,
    waits_for_gone_host: true,
};

fn is_soon(waited: Duration) -> bool {
    (12..70).contains(&waited.as_secs())
}

/// A group with an app for each case.
fn group(with_old: bool) -> Value {
    let app = |id: &str, cmd: &str| json!({ "id": id, "cmd": cmd, "cpus": 0.1, "mem": 32 });
    let with_volume = |mut app: Value| {
        app["volumes"] = json!([{ "path": "data", "size": 8 }]);
        app
    };
    let db = "cat data/log; trap 'sleep 5; echo saved > data/log; exit' TERM; echo up; \
              while :; do sleep 0.1; done";
    let mut step = app("step", "echo ran");
    step["step"] = json!(true);
    let mut apps = vec![with_volume(app("db", db)), app("web", "sleep 900"), step];
    if with_old {
        apps.push(with_volume(app("old", "sleep 900")));
    }
    json!({ "id": "/s", "apps": apps })
}

/// The process and the id of each agent that works below `directory`.
fn agents(directory: &Path) -> Vec<(Pid, String)> {
    let mut agents = Vec::new();
    for (pid, _) in processes_with(directory.to_str().unwrap()) {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let words = Vec::from_iter(line.split('\0'));
        let mut work_dirs = words.iter().filter_map(|w| w.strip_prefix("--work_dir="));
        if words.get(1) == Some(&"agent")
            && let Some(work_dir) = work_dirs.next()
            && let Ok(ids) = fs::read_dir(Path::new(work_dir).join("slaves"))
        {
            let ids = ids.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            let ids = ids.filter(|id| id != "latest");
            agents.extend(ids.map(|id| (Pid::from_raw(pid.cast_signed()), id)));
        }
    }
    agents
}

/// Runs the cases in a cluster with two agents, whose files are in `directory`.
fn outcome(directory: &Path, run: &dyn Fn(&[&str]) -> Output) -> Outcome {
    let says = |words: &[&str]| {
        let output = run(words);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let rows = |words: &[&str]| -> Vec<Value> {
        let text = says(&[words, &["--json"]].concat());
        text.lines().map(|line| line.parse().unwrap()).collect()
    };
    let logged = |app: &str| String::from_utf8(run(&["logs", app]).stdout).unwrap();
    let runs_on = |app: &str, agent: &str| {
        let is_it = |task: &Value| task["app_id"] == app && task["agent_id"] == agent;
        rows(&["tasks"]).iter().any(is_it)
    };
    until("the scheduler is found", || {
        run(&["apps"]).status.success().then_some(())
    });
    let ids = rows(&["agents"]);
    let [lost, other] = [0, 1].map(|index| ids[index]["agent_id"].as_str().unwrap());
    says(&["deactivate", other, "--yes"]);
    let file = directory.join("group.json");
    fs::write(&file, group(true).to_string()).unwrap();
    says(&["run", file.to_str().unwrap(), "--yes"]);
    says(&["reactivate", other, "--yes"]);

    says(&["restart", "/s/db", "--yes"]);
    let has_saved = logged("/s/db").contains("saved");

    says(&["destroy", "/s/old", "--yes"]);
    let volumes = rows(&["volumes", "/s/old"]);
    let keeps_destroyed_volume = volumes.iter().any(|one| one["state"] == "kept");
    let runs_of_step = logged("/s/step").matches("ran").count();

    let mut all = agents(directory).into_iter();
    let (pid, _) = all.find(|(_, id)| id == lost).unwrap();
    kill(pid, Signal::SIGSTOP).unwrap();
    let start = Instant::now();
    until("the app is replaced", || {
        runs_on("/s/web", other).then_some(())
    });
    let replaces_lost_host_soon = is_soon(start.elapsed());

    says(&["mark-gone", lost, "--yes"]);
    let waits_for_gone_host = until("the scheduler has decided", || {
        let why = String::from_utf8(run(&["why", "/s/db"]).stdout).unwrap();
        let has_started = runs_on("/s/db", other);
        (has_started || why.contains("marked gone")).then_some(!has_started)
    });
    kill(pid, Signal::SIGKILL).unwrap();
    Outcome {
        has_saved,
        runs_of_step,
        keeps_destroyed_volume,
        replaces_lost_host_soon,
        waits_for_gone_host,
    }
}

#[test]
fn in_a_local_cluster() {
    let directory = Directory::new();
    let (_local, masters) = local(directory.path(), 1, &["--agents=2"]);
    let run = |words: &[&str]| {
        let mut command = tepui();
        command.env("XDG_CONFIG_HOME", directory.path());
        command.env("TEPUI_MASTER", &masters[0]);
        command.args(words).output().unwrap()
    };
    assert_eq!(outcome(directory.path(), &run), EXPECTED);
}

#[test]
fn with_daemons_that_were_started_with_flags() {
    let cluster = Cluster::start(1, 2);
    let _service = cluster.service(&["--mesos_role=services"]);
    let run = |words: &[&str]| cluster.run(0, words);
    assert_eq!(outcome(cluster.directory(), &run), EXPECTED);
}

#[test]
fn after_init() {
    let mut cluster = SecureCluster::start(&[]);
    cluster.join("agent", &[]);
    let run = |words: &[&str]| cluster.run(words);
    assert_eq!(outcome(cluster.directory(), &run), EXPECTED);
}

#[test]
fn in_a_scenario() {
    let on_lost_host = ["agent-2"];
    let scenario = json!({
        "cluster": { "masters": 1, "agents": 2 },
        "workload": [{ "apps": {
            "role": "services",
            "definitions": [group(true)],
            "placed": { "/s/db": on_lost_host, "/s/web": on_lost_host },
            "behave": { "/s/db": { "stops_after": "5s" }, "/s/step": { "runs_for": "1s" } },
        } }],
        "operations": [
            { "at": "20s", "restart_app": "/s/db" },
            { "at": "40s", "deploy": { "definitions": [group(false)] } },
            { "at": "60s", "power_cut": "agent-2" },
            { "at": "150s", "operator": { "mark_gone": "agent-2" } },
        ],
        "liveness": { "after": "4min" },
        "expect": { "eventually": ["leader"] },
    });
    let directory = Directory::new();
    let file = directory.path().join("cases.yaml");
    fs::write(&file, scenario.to_string()).unwrap();
    let output = tepui().args(["sim", "run", "-v"]).arg(file).output();
    let output = output.unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{output:?}");
    // The seconds at which the timeline has all these words.
    let times = |words: &[&str]| -> Vec<f64> {
        let lines = text.lines();
        let lines = lines.filter(|line| words.iter().all(|word| line.contains(word)));
        let time = |line: &str| line.trim().split_once("s ")?.0.parse().ok();
        lines.filter_map(time).collect()
    };
    let replaced = times(&["launches s_web."]).pop().unwrap();
    let restarted = times(&["launches s_db."]).into_iter().find(|at| *at > 20.0);
    let outcome = Outcome {
        has_saved: restarted.unwrap() >= 25.0,
        runs_of_step: times(&["launches s_step."]).len(),
        keeps_destroyed_volume: times(&["operation DESTROY"]).is_empty(),
        replaces_lost_host_soon: is_soon(Duration::from_secs_f64(replaced - 60.0)),
        waits_for_gone_host: times(&["launches s_db."]).iter().all(|at| *at < 60.0),
    };
    assert_eq!(outcome, EXPECTED, "{text}");
}
