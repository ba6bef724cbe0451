//! An executor that is shared by all tasks. It reports each task as running and then immediately as
//! finished.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::{SystemTime, UNIX_EPOCH};
use tepui_core::ids::UpdateId;
use tepui_core::rng::Rng;
use tepui_harness::framework::{Endpoint, Subscription};
use tepui_harness::http::JSON;

/// The parts of an event that this executor reads.
#[derive(Deserialize)]
struct Event {
    r#type: String,
    launch: Option<Launch>,
}

#[derive(Deserialize)]
struct Launch {
    task: Task,
}

#[derive(Deserialize)]
struct Task {
    task_id: Value,
}

/// Runs until the agent sends SHUTDOWN.
///
/// # Errors
/// When the variables of an executor are missing from the environment, or the connection breaks.
pub(crate) fn run() -> Result<(), String> {
    let variable = |name: &str| std::env::var(name).map_err(|_| format!("{name} is not set"));
    let endpoint = Endpoint {
        path: "/slave(1)/api/v1/executor",
        ..Endpoint::scheduler(&variable("MESOS_AGENT_ENDPOINT")?, JSON)
    };
    let framework = json!({ "value": variable("MESOS_FRAMEWORK_ID")? });
    let executor = json!({ "value": variable("MESOS_EXECUTOR_ID")? });
    let sender = format!(r#""framework_id":{framework},"executor_id":{executor}"#);
    let call =
        |kind: &str, part: &str| format!(r#"{{"type":"{kind}",{sender},{part}}}"#).into_bytes();
    let subscribe = r#""subscribe":{"unacknowledged_tasks":[],"unacknowledged_updates":[]}"#;
    let failed = |error: std::io::Error| error.to_string();
    let mut stream = Subscription::open(endpoint, &call("SUBSCRIBE", subscribe)).map_err(failed)?;
    let mut calls = stream.calls().map_err(failed)?;
    let mut rng = tepui_process::node::fresh_rng("executor").map_err(failed)?;
    let mut waiting = Vec::new();
    loop {
        let record = stream.read().map_err(failed)?;
        let event: Event = serde_json::from_slice(&record).map_err(|error| error.to_string())?;
        if event.r#type == "SHUTDOWN" {
            return Ok(());
        }
        if let Some(launch) = event.launch {
            for state in ["TASK_RUNNING", "TASK_FINISHED"] {
                let update = update(&launch.task.task_id, state, &mut rng);
                waiting.push(call("UPDATE", &update));
            }
        }
        if !waiting.is_empty() && !stream.has_more() {
            calls.make(&waiting).map_err(failed)?;
            waiting.clear();
        }
    }
}

/// The field `update` of a call. It is written as text, because building a `Value` for it takes
/// CPU time from the cluster that is measured.
fn update(task_id: &Value, state: &str, rng: &mut Rng) -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = since.map_or(0.0, |since| since.as_secs_f64());
    let uuid = BASE64_STANDARD.encode(UpdateId::draw(rng).0);
    let about = format!(r#""task_id":{task_id},"state":"{state}","source":"SOURCE_EXECUTOR""#);
    format!(r#""update":{{"status":{{{about},"uuid":"{uuid}","timestamp":{now}}}}}"#)
}
