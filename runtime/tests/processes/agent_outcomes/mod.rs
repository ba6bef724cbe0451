//! Tests every call of an agent's v1 operator API and of its executor API, in both codecs, with
//! each of its outcomes, against real processes. The outcomes must be those in the tables in
//! `runtime/docs`; `TEPUI_REWRITE=1` rewrites the tables.

mod behaviour;
mod containers;
mod executor;
mod operator;

use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, amount};
use crate::support::{http_json, until};
use serde_json::{Value, json};

/// Starts a cluster with one master and one agent.
fn start() -> Cluster {
    let resources = "--resources=cpus:2;mem:512;disk:512";
    let heartbeat = "--executor_heartbeat_interval=500ms";
    // Turn libmesos off, so that the executors' environment does not depend on what is installed on
    // this machine.
    Cluster::pair(&[], &[resources, heartbeat, "--libmesos=off"])
}

/// The `FrameworkInfo` of the test's frameworks.
fn info() -> Value {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap();
    json!({
        "user": user.map(|user| user.name),
        "name": "outcomes",
        "capabilities": [{ "type": "TASK_KILLING_STATE" }, { "type": "PARTITION_AWARE" }],
    })
}

fn subscribe(cluster: &Cluster) -> Framework {
    Framework::subscribe(cluster.master(), &info())
}

/// The only executor on the agent, as `/state` shows it.
fn only_executor(cluster: &Cluster) -> Value {
    until("the executor is there", || {
        let state = http_json(cluster.agent(), "/state")?;
        let executor = &state["frameworks"][0]["executors"][0];
        executor.is_object().then(|| executor.clone())
    })
}

/// The resources of a small task.
fn little() -> [Value; 2] {
    [amount("cpus", 0.1), amount("mem", 16.0)]
}
