//! What operators see when a host is lost together with the leader, and when one is cloned.

use crate::support::cluster::{Cluster, free_address};
use crate::support::until;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::process::Command;

const RESOURCES: &str = "--resources=cpus:1;mem:256;disk:99";

/// Waits until a command prints `part`, and returns its output.
fn until_says(cluster: &Cluster, master: usize, words: &[&str], part: &str) -> String {
    until(&format!("{words:?} prints {part}"), || {
        let output = cluster.run(master, words).stdout;
        let output = String::from_utf8(output).unwrap();
        output.contains(part).then_some(output)
    })
}

fn agent_row(cluster: &Cluster, master: usize, state: &str) -> Value {
    until(&format!("an agent is {state}"), || {
        let rows = cluster.get(master, &format!("/tepui/v1/agents?q=state:{state}"))?;
        rows["items"].get(0).cloned()
    })
}

#[test]
fn the_instances_of_a_host_that_is_lost_with_the_leader_are_unknown_and_then_replaced() {
    let timeouts = [
        "--agent_ping_timeout=1secs",
        "--max_agent_ping_timeouts=60",
        "--agent_failover_timeout=8secs",
    ];
    let mut cluster = Cluster::with_masters(3, &timeouts);
    cluster.add_agent(&[RESOURCES]);
    cluster.add_agent(&[RESOURCES]);
    let service = cluster.service(&[]);
    let app = json!({ "id": "/web", "cmd": "sleep 600", "cpus": 0.1, "mem": 32 });
    until("the app is stored", || {
        (service.api.post("/v2/apps", &app).status == 201).then_some(())
    });
    let leader = cluster.leader();
    let apps = ["apps", "/web"];
    let other = (leader + 1) % 3;
    until_says(&cluster, other, &apps, "running, 1 of 1 ready");
    let task = service.api.get("/v2/apps/web").json()["app"]["tasks"][0].take();
    let agent_id = task["slaveId"].as_str().unwrap();
    let mut agents = cluster.agents.iter();
    let lost = agents
        .position(|agent| agent.api.get("/state").json()["id"] == agent_id)
        .unwrap();

    // Pause the agent instead of killing it, so that its connection stays open, as it would after a
    // power failure.
    cluster.agents[lost].signal(Signal::SIGSTOP);
    until_says(&cluster, other, &["tasks"], "unknown");
    let status = until_says(&cluster, other, &["status"], "1 agent disconnected");
    assert!(status.contains("0 tasks on 2 agents"), "{status}");
    let unknown = "The state of 1 instance is unknown: the leader has no contact with";
    for words in [&["apps"][..], &apps, &["why", "/web"]] {
        let text = until_says(&cluster, other, words, unknown);
        assert!(
            text.contains("degraded") && text.contains("0 of 1"),
            "{text}"
        );
    }
    let check = cluster.run(other, &["check", "app_short"]);
    assert_eq!(check.status.code(), Some(2), "no instance serves");

    cluster.masters[leader].kill();
    let waits = "The leader is new: the cluster waits for agents until";
    let status = until_says(&cluster, other, &["status"], waits);
    assert!(status.contains("memory 0"), "{status}");
    until_says(&cluster, other, &apps, unknown);
    until_says(&cluster, other, &["tasks"], "unknown");
    until("another task runs", || {
        let app = service.api.get("/v2/apps/web").json();
        let new = &app["app"]["tasks"][0];
        (new["state"] == "TASK_RUNNING" && new["slaveId"] != agent_id).then_some(())
    });

    // The registry stores only the id of a gone agent, but a new leader must still show its host
    // name.
    let name = agent_row(&cluster, other, "unreachable")["hostname"].take();
    cluster.says(other, &["mark-gone", agent_id, "--yes"]);
    cluster.masters[leader].start();
    cluster.until_replicated();
    let second = cluster.leader();
    cluster.masters[second].kill();
    let row = agent_row(&cluster, (second + 1) % 3, "gone");
    assert_eq!(row["hostname"], name);
    assert_eq!(row["given"]["mem"], 0.0);
    cluster.agents[lost].signal(Signal::SIGCONT);
}

#[test]
fn a_copy_of_a_running_agent_is_refused_and_reported() {
    let mut cluster = Cluster::pair(&[], &[RESOURCES]);
    let original = cluster.agent().to_owned();
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(cluster.work_dir("agent", 0));
    assert!(
        copy.arg(cluster.work_dir("agent", 1))
            .status()
            .unwrap()
            .success()
    );
    let address = free_address();
    let mut clone = cluster.agent_node(&address, 1, &[RESOURCES]);
    clone.start();
    let status = until_says(&cluster, 0, &["status"], "is refused");
    assert!(
        status.contains(&address) && status.contains(&original),
        "{status}"
    );
    assert_eq!(cluster.run(0, &["check"]).status.code(), Some(2));
    let id = cluster.agent_id();
    let agent = cluster.get(0, &format!("/tepui/v1/agents/{id}")).unwrap();
    assert_eq!(agent["address"], original);

    // The original host is allowed to change its address, and must not be mistaken for a clone.
    clone.kill();
    cluster.agents[0].kill();
    let address = free_address();
    let mut moved = cluster.agent_node(&address, 0, &[RESOURCES]);
    moved.start();
    until("the agent has its new address", || {
        let agent = cluster.get(0, &format!("/tepui/v1/agents/{id}"))?;
        (agent["address"] == address && agent["state"] == "in_use").then_some(())
    });
}

#[test]
fn an_agent_that_is_missing_after_an_election_uses_no_capacity() {
    let mut cluster = Cluster::pair(&[], &[RESOURCES]);
    cluster.add_agent(&[RESOURCES]);
    cluster.until_agents();
    cluster.masters[0].kill();
    cluster.agents[1].kill();
    cluster.masters[0].start();
    agent_row(&cluster, 0, "in-use");
    agent_row(&cluster, 0, "missing");
    let status = cluster.run(0, &["status"]).stdout;
    let status = String::from_utf8(status).unwrap();
    assert!(status.contains("memory 0"), "{status}");
}
