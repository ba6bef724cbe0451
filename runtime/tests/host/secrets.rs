//! The values of secrets reach the task, and are neither shown nor stored anywhere else.

use super::Host;
use super::disk::restart;
use crate::support::client::Exchange;
use crate::support::framework::{little, task};
use crate::support::http_json;
use crate::support::needs::is_root;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// The value of the test's secret. `ENCODED` is the same value in base64.
const PLAIN: &str = "hidden-value";
const ENCODED: &str = "aGlkZGVuLXZhbHVl";

/// The secret value with an empty pair of quotes inserted. A shell reads it as the plain value, but
/// a text search for the plain value does not find it.
const QUOTED: &str = "hidden''-value";

#[test]
fn values_of_secrets_are_only_in_containers() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("db")).unwrap();
    fs::write(directory.path().join("db/password"), PLAIN).unwrap();
    let flag = format!("--secrets_dir={}", directory.path().display());
    let mut host = Host::start(&[&flag, "--logging_level=DEBUG"]);
    let mut framework = host.framework(true);
    let given = json!({ "type": "VALUE", "value": { "data": ENCODED } });
    let named = json!({
        "type": "REFERENCE", "reference": { "name": "db", "key": "password" },
    });
    let line = format!("test $A$B = {QUOTED}{QUOTED} && test $(cat c)$(cat d) = $A$B");
    framework.launch(&[with_secrets("t", &line, &given, &named)]);
    framework.until("t", "TASK_FINISHED");

    let line = format!("test $A$B = {QUOTED}{QUOTED} && sleep 1000");
    let mut long = with_secrets("long", &line, &given, &named);
    long["health_check"] = json!({
        "type": "COMMAND", "interval_seconds": 0.1, "delay_seconds": 0.0,
        "command": { "value": format!("test $C = {QUOTED}"), "environment": {
            "variables": [{ "name": "C", "type": "SECRET", "secret": given }],
        } },
    });
    framework.launch(&[long]);
    while framework.until("long", "TASK_RUNNING")["healthy"] != true {}
    nothing_is_told(&host);
    // Restart the agent, so that it reads its journal and reports the task to the master. Neither
    // may reveal the secrets.
    restart(&mut host, &flag);
    nothing_is_told(&host);
    framework.call("KILL", json!({ "task_id": { "value": "long" } }));
    framework.until("long", "TASK_KILLED");

    let unknown = json!({ "type": "REFERENCE", "reference": { "name": "../db/password" } });
    framework.launch(&[with_secrets("unknown", "true", &given, &unknown)]);
    let refused = framework.until("unknown", "TASK_FAILED");
    let why = refused["message"].as_str().unwrap();
    assert!(why.contains("--secrets_dir"), "{why}");
}

/// A task with two secrets in its environment and two in files.
fn with_secrets(name: &str, line: &str, first: &Value, second: &Value) -> Value {
    let mut task = task(name, line, &little());
    task["command"]["environment"] = json!({ "variables": [
        { "name": "A", "type": "SECRET", "secret": first },
        { "name": "B", "type": "SECRET", "secret": second },
    ] });
    let volume = |path: &str, secret: &Value| {
        let source = json!({ "type": "SECRET", "secret": secret });
        json!({ "mode": "RO", "container_path": path, "source": source })
    };
    let volumes = [volume("c", first), volume("d", second)];
    task["container"] = json!({ "type": "MESOS", "volumes": volumes });
    task
}

/// Checks that no secret value appears in any page or file of the master or the agent.
fn nothing_is_told(host: &Host) {
    let master = host.master();
    let agent = host.agent();
    let mut told = Vec::new();
    for (node, pages) in [
        (master, &["/state", "/tasks", "/frameworks"][..]),
        (agent, &["/state", "/containers"]),
    ] {
        for page in pages {
            let text = http_json(node, page).unwrap().to_string();
            told.push((format!("{node}{page}"), text.into_bytes()));
        }
        for call in ["GET_STATE", "GET_TASKS", "GET_EXECUTORS"] {
            let answer = Exchange::call(node, "/api/v1", &json!({ "type": call })).finish();
            assert_eq!(answer.status, 200, "{call}");
            told.push((format!("{node} {call}"), answer.body));
        }
    }
    read_all(host.directory(), &mut told);
    for (place, bytes) in told {
        let text = String::from_utf8_lossy(&bytes);
        assert!(!text.contains(PLAIN) && !text.contains(ENCODED), "{place}");
    }
}

fn read_all(directory: &Path, found: &mut Vec<(String, Vec<u8>)>) {
    for entry in fs::read_dir(directory).unwrap().flatten() {
        let kind = entry.file_type().unwrap();
        if kind.is_dir() {
            read_all(&entry.path(), found);
        } else if kind.is_file()
            && let Ok(bytes) = fs::read(entry.path())
        {
            found.push((entry.path().display().to_string(), bytes));
        }
    }
}
