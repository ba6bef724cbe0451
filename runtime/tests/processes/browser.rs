//! The web UI in a real browser: the scripts in `browser/`, on real masters and tasks.

use crate::support::cluster::{Cluster, free_address};
use crate::support::framework::{Framework, amount, task};
use crate::support::needs::{available, has_node};
use crate::support::until;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tepui_api::routes::Method;
use tepui_needs::skip;
use tepui_testkit::node::Node;

/// The tasks for the browser tests, as JSON. The browser scripts read the same file.
const TASKS: &str = include_str!("../browser/tasks.json");

pub fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/browser")
}

/// Whether the host has a browser and its driver. If not, the test is skipped.
pub fn has_browser() -> bool {
    let is_whole = Command::new("chromium").arg("--version").output().is_ok();
    if !has_node() || !is_whole && !available(&["chromium-headless-shell"]) {
        return false;
    }
    let has_driver = scripts().join("node_modules").is_dir();
    if !has_driver {
        skip("needs the browser's driver: run `npm ci` in runtime/tests/browser");
    }
    has_driver
}

/// Starts the tasks, some of them with hostile names and output, and waits for their states.
fn launch(cluster: &Cluster) -> Framework {
    let info = json!({
        "user": "root",
        "name": "shop <script>window.hit=1</script>",
        "role": "web",
        "failover_timeout": 600.0,
        "capabilities": [{ "type": "PARTITION_AWARE" }],
    });
    let mut shop = Framework::subscribe(cluster.leading(), &info);
    let tasks: Vec<Value> = serde_json::from_str(TASKS).unwrap();
    let text = |task: &Value, field: &str| task[field].as_str().unwrap().to_owned();
    let infos = tasks.iter().map(|one| {
        let mut resources = [amount("cpus", 0.1), amount("mem", 32.0)];
        for resource in &mut resources {
            resource["allocation_info"] = json!({ "role": "web" });
        }
        let mut info = task(&text(one, "id"), &text(one, "shell"), &resources);
        if let Some(labels) = one["labels"].as_object() {
            let labels = labels
                .iter()
                .map(|(key, value)| json!({ "key": key, "value": value }));
            info["labels"] = json!({ "labels": labels.collect::<Vec<_>>() });
        }
        if let Some(uri) = one["uri"].as_str() {
            info["command"]["uris"] = json!([{ "value": uri }]);
        }
        info
    });
    shop.launch(&infos.collect::<Vec<_>>());
    for one in &tasks {
        shop.until(&text(one, "id"), &text(one, "ends"));
    }
    shop
}

/// Starts both schedulers, with one app, two jobs and a submission. None of them launches a task,
/// because the browser scripts count the tasks.
fn schedule(cluster: &Cluster) -> [Node; 2] {
    let directory = cluster.directory();
    let leader = cluster.leader();
    let running = [("service", "apps"), ("cron", "jobs")].map(|(scheduler, list)| {
        let running = cluster.instance(scheduler, &free_address(), None, &[]);
        until("the scheduler answers", || {
            cluster.get(leader, &format!("/tepui/v1/{list}"))?["total"].as_u64()
        });
        running
    });
    let hostile = "</textarea><img src=x onerror=window.hit=1>";
    for definition in [
        json!({ "id": "/store/web", "cmd": hostile, "cpus": 64 }),
        json!({ "name": "export", "command": hostile, "schedule": "R/2100-01-01T02:00:00Z/PT6H" }),
        json!({ "name": "report", "command": hostile, "parents": ["export"] }),
    ] {
        let file = directory.join("definition.json");
        std::fs::write(&file, definition.to_string()).unwrap();
        cluster.says(leader, &["run", file.to_str().unwrap(), "--no-wait"]);
    }
    cluster.says(leader, &["queue", "submit", "--cpus=64", "--", hostile]);
    running
}

/// Runs a script, and kills or starts masters when it asks for that.
fn run(script: &str, cluster: &mut Cluster, about: &Value) {
    let mut about = about.clone();
    // A stall during an earlier script may have changed the leader.
    about["leader"] = json!(cluster.leader());
    let mut node = Command::new("node")
        .arg(scripts().join(script))
        .arg(about.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut answers = node.stdin.take().unwrap();
    let mut complaints = String::new();
    for line in BufReader::new(node.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        let words = line.split_once(' ');
        let request = words.and_then(|(word, master)| Some((word, master.parse::<usize>().ok()?)));
        match request {
            Some(("kill", master)) => cluster.masters[master].kill(),
            Some(("start", master)) => cluster.masters[master].start(),
            _ => {
                complaints.push_str(&line);
                complaints.push('\n');
                continue;
            }
        }
        answers.write_all(b"done\n").unwrap();
    }
    assert!(node.wait().unwrap().success(), "{script}:\n{complaints}");
}

#[test]
fn operators_find_and_do_everything_in_a_browser() {
    if !has_browser() {
        return;
    }
    let mut cluster = crate::operators::start();
    let shop = launch(&cluster);
    let routes = tepui_ui::routes::all().filter(|route| route.method == Method::Get);
    let about = json!({
        "masters": ([0, 1, 2].map(|master| cluster.address(master))),
        "framework": shop.id,
        "routes": routes.map(|route| route.path).collect::<Vec<_>>(),
    });
    let schedulers = schedule(&cluster);
    run("pages.mjs", &mut cluster, &about);
    drop(schedulers);
    for name in ["marathon", "chronos"] {
        cluster.says(cluster.leader(), &["teardown", name, "--yes"]);
    }
    run("hostile.mjs", &mut cluster, &about);
    run("steer.mjs", &mut cluster, &about);
}

#[test]
fn an_operator_starts_and_cancels_a_drain_in_a_browser() {
    if !has_browser() {
        return;
    }
    let mut cluster = Cluster::start(1, 1);
    // The drain can be cancelled while it waits this long for the published app's requests.
    let _service = cluster.service(&[
        "--task_drain_time=600000",
        "--task_min_uptime=0",
        "--mesos_role=services",
    ]);
    until("the scheduler is found", || {
        cluster.get(0, "/tepui/v1/apps")?["total"].as_u64()
    });
    let web = json!({
        "id": "web", "cmd": "exec sleep 9999", "cpus": 0.1, "mem": 32,
        "portDefinitions": [{ "port": 0 }],
        "publish": [{ "domain": "shop.example", "tls": "none" }],
        "volumes": [{ "volume": "uploads", "path": "uploads" }],
    });
    let volumes = json!({ "uploads": { "size": 10 }, "spare": {} });
    let group = json!({ "id": "/shop", "volumes": volumes, "apps": [web] });
    let file = cluster.directory().join("shop.json");
    std::fs::write(&file, group.to_string()).unwrap();
    cluster.says(0, &["run", file.to_str().unwrap(), "--yes"]);

    let about = json!({ "masters": [cluster.master()], "agent": cluster.agent_id() });
    run("operations.mjs", &mut cluster, &about);
    let operations = cluster.get(0, "/tepui/v1/operations").unwrap();
    assert_eq!(operations["items"][0]["state"], "cancelled");
    until("the agent is in use again", || {
        let agents = cluster.get(0, "/tepui/v1/agents")?;
        (agents["items"][0]["state"] == "in_use").then_some(())
    });
}
