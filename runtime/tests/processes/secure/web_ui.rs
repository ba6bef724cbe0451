//! The web UI of a secure cluster with three masters, in a real browser.

use crate::browser::{has_browser, scripts};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

const AS_ROOT: &str = "--set=agent.task_users=root";

/// Adds an app and a job that use the missing secret `shop/db`, and an app that keeps failing.
fn add_work(cluster: &SecureCluster) {
    let env = json!({ "PASSWORD": { "secret": "shop/db" } });
    let schedule = "R/2100-01-01T02:00:00Z/P1D";
    let check = r#"test "$PASSWORD" = "correct horse <battery>" && sleep 1000"#;
    for definition in [
        json!({ "id": "/shop/web", "cmd": check, "cpus": 0.1, "mem": 32, "env": env }),
        json!({ "id": "/bank/crash", "cmd": "exit 1", "cpus": 0.1, "mem": 32 }),
        json!({ "name": "dump", "command": "true", "schedule": schedule, "env": env }),
    ] {
        let file = cluster.path("definition.json");
        std::fs::write(&file, definition.to_string()).unwrap();
        cluster.says(&["run", file.to_str().unwrap(), "--no-wait"]);
    }
}

#[test]
fn an_administrator_manages_access_in_a_browser_with_one_login_for_all_masters() {
    if !has_browser() {
        return;
    }
    let mut cluster = SecureCluster::start(&[AS_ROOT, "--name=host-1"]);
    for name in ["--name=host-2", "--name=host-3"] {
        cluster.join("master", &[AS_ROOT, name]);
    }
    until("all masters vote", || {
        let view = cluster
            .operator()
            .get(cluster.master(), "/tepui/v1/masters");
        (view.status == 200 && view.json()["may_fail"] == 1).then_some(())
    });
    add_work(&cluster);
    let masters: Vec<&String> = cluster.hosts.iter().map(|host| &host.master).collect();
    let leader = cluster.leader();
    let leader = masters.iter().position(|one| **one == leader).unwrap();
    let about = json!({ "masters": masters, "leader": leader, "token": cluster.token });
    let mut node = Command::new("node")
        .arg(scripts().join("access.mjs"))
        .arg(about.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut answers = node.stdin.take().unwrap();
    let mut complaints = Vec::new();
    for line in BufReader::new(node.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        if line == format!("kill {leader}") {
            cluster.hosts[leader].stop();
            answers.write_all(b"done\n").unwrap();
        } else {
            complaints.push(line);
        }
    }
    assert!(node.wait().unwrap().success(), "{}", complaints.join("\n"));
}
