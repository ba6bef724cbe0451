//! A busy leader stays the leader, whatever clients do.

use crate::support;
use crate::support::framework::Framework;
use crate::support::{PATIENCE, until};
use rustix::process::{Pid, setpriority_pgrp};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::Duration;
use tepui_testkit::cluster::{Cluster, Plan};

/// Schedulers that launch at the same time, each on resources that are reserved for its role.
const SCHEDULERS: usize = 4;

/// How many tasks each scheduler launches in one call. A master sends no heartbeat while it handles
/// a call, and without optimisation 10,000 tasks take it half of its lease on a free core.
const TASKS: usize = if cfg!(debug_assertions) {
    2_000
} else {
    10_000
};

/// Clients that send long requests at the same time, and how many requests each sends.
const LONG_CLIENTS: usize = 4;
const LONG_ROUNDS: usize = 3;
const LONG_BYTES: usize = 15 << 20;

/// Connections that never send a complete request.
const IDLE_CLIENTS: usize = 3_000;

fn cluster(folder: &Path) -> Cluster {
    let reserved = (0..SCHEDULERS).map(|n| format!("cpus(role-{n}):100;mem(role-{n}):20000"));
    let plan = Plan {
        binary: env!("CARGO_BIN_EXE_tepui").into(),
        folder: folder.to_owned(),
        masters: 3,
        // A leader closes the connection of a paused agent that gets the tasks of two schedulers.
        agents: SCHEDULERS,
        resources: reserved.collect::<Vec<_>>().join(";"),
        // Agents are paused for as long as this host needs, and must not become unreachable.
        master_flags: vec![String::from("--agent_ping_timeout=10mins")],
        agent_flags: Vec::new(),
    };
    let cluster = Cluster::start(plan).unwrap();
    // Real masters do not share their cores with clients, or with a compiler. All threads of a
    // master get the same priority, so its requests still compete with its heartbeats.
    for master in 0..cluster.masters().len() {
        let group = Pid::from_raw(cluster.pid(master).unwrap().cast_signed());
        if let Err(error) = setpriority_pgrp(group, -20) {
            println!("other programs may slow down master {master}: its priority stays: {error}");
        }
    }
    cluster
}

/// Prints the logs of a cluster if the test fails, without the lines about single tasks.
struct Logs<'a>(&'a Cluster);

impl Drop for Logs<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            let logs = self.0.logs();
            let lines = logs.lines().filter(|line| !line.contains(" task task-"));
            lines.for_each(|line| println!("{line}"));
        }
    }
}

fn info(role: &str) -> Value {
    json!({ "user": "root", "name": role, "roles": [role], "capabilities": [
        { "type": "MULTI_ROLE" }, { "type": "PARTITION_AWARE" }
    ] })
}

/// The response to an operator's call.
fn ask(address: &str, body: &str) -> String {
    let head = format!(
        "POST /api/v1 HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Connection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(address).unwrap();
    // A master may reject the request before all of it was sent.
    let _ = stream.write_all(head.as_bytes());
    let _ = stream.write_all(body.as_bytes());
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer);
    answer
}

/// A long request whose type is unknown to masters.
fn long_request() -> String {
    json!({ "type": "NONSENSE", "text": "x".repeat(LONG_BYTES) }).to_string()
}

/// The offer of the agent with this number.
fn offer_of(framework: &mut Framework, agent: usize) -> Value {
    let suffix = format!("-S{agent}");
    let is_wanted = |offer: &&Value| {
        let id = offer["agent_id"]["value"].as_str().unwrap();
        id.ends_with(&suffix)
    };
    loop {
        let event = framework.next("OFFERS");
        let mut offers = event["offers"]["offers"].as_array().unwrap().iter();
        if let Some(offer) = offers.find(is_wanted) {
            return offer.clone();
        }
    }
}

/// When this master was elected.
fn elected_at(address: &str) -> String {
    let answer = ask(address, r#"{"type":"GET_MASTER"}"#);
    let (_, time) = answer.split_once("\"elected_time\":").expect("it leads");
    time.split([',', '}']).next().unwrap().to_owned()
}

/// Connections that have sent only a part of their first request.
fn idle_clients(address: &str) -> Vec<TcpStream> {
    let open = |_| {
        let mut stream = TcpStream::connect(address).ok()?;
        stream.write_all(b"GET /health HTTP/1.1\r\n").ok()?;
        Some(stream)
    };
    (0..IDLE_CLIENTS).filter_map(open).collect()
}

/// Small tasks that use the reserved resources of an offer.
fn tasks(offer: &Value) -> Vec<Value> {
    let offered = offer["resources"].as_array().unwrap().iter();
    let reserved = offered.filter(|item| item["role"] != "*");
    let small = reserved.cloned().map(|mut item| {
        let value = if item["name"] == "cpus" { 0.01 } else { 1.0 };
        item["scalar"]["value"] = value.into();
        item
    });
    let small: Vec<Value> = small.collect();
    let task = |number: usize| {
        json!({
            "name": "idle",
            "task_id": { "value": format!("task-{number}") },
            "agent_id": offer["agent_id"],
            "resources": small,
            "command": { "value": "true" },
        })
    };
    (0..TASKS).map(task).collect()
}

#[test]
fn no_client_can_depose_the_leader() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = cluster(folder.path());
    let _logs = Logs(&cluster);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (leader, _) = runtime.block_on(cluster.wait_for_leader(PATIENCE)).unwrap();
    let agents = cluster.wait_for_agents(leader, PATIENCE);
    runtime.block_on(agents).unwrap();
    let address = cluster.address(leader).to_owned();
    let since = elected_at(&address);

    // The tasks should put load on the leader, not on this host, so the agents are paused.
    let mut schedulers = Vec::new();
    for number in 0..SCHEDULERS {
        let mut framework = Framework::subscribe(&address, &info(&format!("role-{number}")));
        let offer = offer_of(&mut framework, number);
        let launch = json!([{ "type": "LAUNCH", "launch": { "task_infos": tasks(&offer) } }]);
        schedulers.push((framework, offer, launch));
    }
    for agent in cluster.agents() {
        cluster
            .signal(agent, nix::sys::signal::Signal::SIGSTOP)
            .unwrap();
    }
    let idle = idle_clients(&address);
    assert!(
        idle.len() > IDLE_CLIENTS / 2,
        "only {} connections",
        idle.len()
    );
    let long = long_request();
    thread::scope(|scope| {
        for _ in 0..LONG_CLIENTS {
            scope.spawn(|| (0..LONG_ROUNDS).for_each(|_| drop(ask(&address, &long))));
        }
        for (framework, offer, launch) in &mut schedulers {
            scope.spawn(move || framework.accept(offer, launch));
        }
    });
    until("all tasks are launched", || {
        thread::sleep(Duration::from_millis(100));
        let state = support::http_get(&address, "/metrics/snapshot")?;
        let state: Value = serde_json::from_slice(&state).unwrap();
        (state["master/tasks_staging"] == (SCHEDULERS * TASKS) as f64).then_some(())
    });
    assert_eq!(elected_at(&address), since, "it was deposed meanwhile");
}
