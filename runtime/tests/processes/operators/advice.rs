//! The cluster's explanations of pending and running tasks are true, and its advice works.

use super::subscribe;
use crate::support::cluster::Cluster;
use crate::support::framework::{little, task};
use crate::support::{Running, tepui, until};
use std::fs;

/// Waits until `tepui why NAME` reports this cause, and then runs the first command that it
/// suggests.
fn follow_advice(cluster: &Cluster, name: &str, cause: &str) {
    let advice = until(&format!("the cause is {cause}"), || {
        let why = String::from_utf8(cluster.run(0, &["why", name]).stdout).unwrap();
        assert!(!why.contains("(C1)") && !why.contains("(B5)"), "{why}");
        let (_, after) = why.split_once(cause)?;
        let mut lines = after.lines();
        let advice = lines.find_map(|line| line.trim().strip_prefix("tepui "));
        advice.map(str::to_owned)
    });
    let words = advice.split(' ').chain(["--yes"]);
    cluster.says(0, &words.collect::<Vec<_>>());
}

#[test]
fn a_waiting_command_starts_when_the_advice_is_followed() {
    let cluster = super::start();
    let limit = ["quota", "set", "batch", "--limit", "cpus=0.5", "--yes"];
    cluster.says(0, &limit);
    let log = cluster.path("execute.log");
    let mut execute = tepui();
    execute.args(["execute", "--name=q", "--role=batch", "--command=true"]);
    execute.args([
        "--resources=cpus:0.8;mem:64",
        "--master",
        cluster.address(0),
    ]);
    let mut execute = Running::start(&mut execute, &log);
    until("the command says by itself what would help", || {
        let said = fs::read_to_string(&log).ok()?;
        said.contains("tepui quota set batch").then_some(())
    });
    follow_advice(&cluster, "q", "may have at most");
    assert_eq!(execute.wait(), 0);
}

#[test]
fn offers_that_are_held_can_be_taken_back_as_advised() {
    let cluster = super::start();
    let mut shop = subscribe(&cluster);
    let offer = shop.offer();
    follow_advice(&cluster, &shop.id, "1 offer that it has not answered");
    assert_eq!(shop.next("RESCIND")["rescind"]["offer_id"], offer["id"]);
}

#[test]
fn real_use_and_output_are_shown_as_they_are() {
    let cluster = super::start();
    let mut shop = subscribe(&cluster);
    let line = "yes € | head -n 100000 | tr -d '\\n'; echo; echo end; sleep 1000";
    shop.launch(&[task("-euro", line, &little())]);
    shop.until("-euro", "TASK_RUNNING");
    let path = format!("/tepui/v1/tasks/{}/-euro", shop.id);
    until("the task's memory is measured", || {
        let used = cluster.get(0, &path)?["used"]["mem"].as_f64()?;
        (used > 0.0).then_some(())
    });
    let mut text = String::new();
    let mut offset = 0;
    until("all output is read", || {
        let part = cluster.get(0, &format!("{path}/log?path=stdout&offset={offset}"))?;
        text.push_str(part["text"].as_str()?);
        offset += part["length"].as_u64()?;
        text.ends_with("end\n").then_some(())
    });
    assert_eq!(text.matches('€').count(), 100_000);
    let shown = cluster.says(0, &["tasks", "--", "-euro"]);
    assert!(shown.contains("tepui logs -- -euro"), "{shown}");
}

#[test]
fn missing_ports_are_not_answered_with_more_agents() {
    let cluster = super::start();
    let why = until("the cause is the port", || {
        let why = cluster.says(0, &["why", "--shape", "cpus=0.1,mem=32,ports=80"]);
        why.contains("The ports are missing or taken on the only agent.")
            .then_some(why)
    });
    assert!(
        why.contains("add the ports") && !why.contains("Start agents"),
        "{why}"
    );
}
