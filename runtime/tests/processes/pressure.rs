//! Tests that heavy client load does not make the leader lose its leadership.

use crate::support::cluster::Cluster;
use crate::support::framework::Framework;
use crate::support::{alone, http_get, until};
use rustix::process::{Pid, setpriority_process};
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;
use tepui_testkit::client::Api;

/// The number of schedulers that launch tasks at the same time, each on resources that are reserved
/// for its role.
const SCHEDULERS: usize = 4;

/// The number of tasks that each scheduler launches in one call. A master sends no heartbeats while
/// it handles a call. In an unoptimised build, handling 10,000 tasks takes half of the leader's
/// lease even on an idle core.
fn tasks_per_call() -> usize {
    if env!("CARGO_BIN_EXE_tepui").ends_with("/release/tepui") {
        10_000
    } else {
        2_000
    }
}

/// The number of clients that send large requests at the same time. Each sends `LONG_ROUNDS`
/// requests.
const LONG_CLIENTS: usize = 4;
const LONG_ROUNDS: usize = 3;
const LONG_BYTES: usize = 15 << 20;

/// The number of clients that open a connection but never send a complete request.
const IDLE_CLIENTS: usize = 3_000;

fn cluster() -> Cluster {
    // Use a long ping timeout. The agents are paused for however long the test takes on this host,
    // and must not become unreachable.
    let mut cluster = Cluster::with_masters(3, &["--agent_ping_timeout=10mins"]);
    // Raise the masters' priority, because real masters do not share their cores with clients or a
    // compiler. All threads of a master get the same priority, so its requests still compete with
    // its heartbeats.
    for master in &cluster.masters {
        let threads = fs::read_dir(format!("/proc/{}/task", master.pid().unwrap()));
        for thread in threads.unwrap().flatten() {
            let id = thread.file_name().to_str().unwrap().parse().unwrap();
            // Ignore errors: only root can raise a priority. For other users, the test is merely
            // harder to pass.
            let _ = setpriority_process(Pid::from_raw(id), -20);
        }
    }
    let reserved = (0..SCHEDULERS).map(|n| format!("cpus(role-{n}):100;mem(role-{n}):20000"));
    let resources = format!("--resources={}", reserved.collect::<Vec<_>>().join(";"));
    // Use one agent per scheduler. If a paused agent received the tasks of two schedulers, the
    // leader would close its connection.
    (0..SCHEDULERS).for_each(|_| cluster.add_agent(&[&resources]));
    cluster
}

fn info(role: &str) -> Value {
    json!({ "user": "root", "name": role, "roles": [role], "capabilities": [
        { "type": "MULTI_ROLE" }, { "type": "PARTITION_AWARE" }
    ] })
}

/// Sends an operator API call to the node at `address`, and returns the response body.
fn ask(address: &str, body: &str) -> String {
    Api(address.to_owned())
        .send("POST", "/api/v1", &[], body)
        .text()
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
    let small: Vec<Value> = reserved
        .cloned()
        .map(|mut item| {
            let value = if item["name"] == "cpus" { 0.01 } else { 1.0 };
            item["scalar"]["value"] = value.into();
            item
        })
        .collect();
    let task = |number: usize| {
        json!({
            "name": "idle",
            "task_id": { "value": format!("task-{number}") },
            "agent_id": offer["agent_id"],
            "resources": small,
            "command": { "value": "true" },
        })
    };
    (0..tasks_per_call()).map(task).collect()
}

#[test]
fn no_client_can_depose_the_leader() {
    let _alone = alone();
    let cluster = cluster();
    let address = cluster.address(cluster.until_agents()).to_owned();
    let since = elected_at(&address);

    // Prepare the launches first, and then pause the agents, so that the tasks put load on the
    // leader and not on this host.
    let mut schedulers = Vec::new();
    for number in 0..SCHEDULERS {
        let mut framework = Framework::subscribe(&address, &info(&format!("role-{number}")));
        let offer = offer_of(&mut framework, number);
        let launch = json!([{ "type": "LAUNCH", "launch": { "task_infos": tasks(&offer) } }]);
        schedulers.push((framework, offer, launch));
    }
    for agent in &cluster.agents {
        agent.signal(nix::sys::signal::Signal::SIGSTOP);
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
        let state = http_get(&address, "/metrics/snapshot")?;
        let state: Value = serde_json::from_slice(&state).unwrap();
        (state["master/tasks_staging"] == (SCHEDULERS * tasks_per_call()) as f64).then_some(())
    });
    assert_eq!(elected_at(&address), since, "it was deposed meanwhile");
}
