//! Tasks and sessions with terminals.

use super::Host;
use super::disk::restart;
use crate::support::framework::{little, task};
use crate::support::needs::is_root;
use crate::support::until;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

/// The text in the output of a session.
pub fn text(body: &[u8]) -> String {
    let mut text = Vec::new();
    let mut rest = body;
    while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
        let length: usize = std::str::from_utf8(&rest[..end]).unwrap().parse().unwrap();
        let record: Value = serde_json::from_slice(&rest[end + 1..][..length]).unwrap();
        if let Some(data) = record["data"]["data"].as_str() {
            text.extend(BASE64_STANDARD.decode(data).unwrap());
        }
        rest = &rest[end + 1 + length..];
    }
    String::from_utf8(text).unwrap()
}

#[test]
fn a_session_enters_the_container_around_it() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let mut around = task("t", "touch here; exec sleep 1000", &little());
    around["command"]["environment"] =
        json!({ "variables": [{ "name": "COLOUR", "value": "blue" }] });
    framework.launch(&[around]);
    let running = framework.until("t", "TASK_RUNNING");
    until("the task has made its file, and sleeps", || {
        let mut lines = host.processes().into_iter().map(|(_, line)| line);
        lines.find(|line| line.starts_with("sleep "))
    });
    let id = &running["container_status"]["container_id"];
    let session = |name: &str, line: &str, container: Value| {
        let answer = host.call_agent(&json!({
            "type": "LAUNCH_NESTED_CONTAINER_SESSION",
            "launch_nested_container_session": {
                "container_id": { "value": name, "parent": id },
                "command": { "value": line },
                "container": container,
            },
        }));
        let text = text(&answer.body);
        assert_eq!(answer.status, 200, "{text}");
        text
    };
    let seen = session(
        "plain",
        "ls; echo $COLOUR; cat /proc/[0-9]*/comm",
        Value::Null,
    );
    assert!(seen.contains("here\n") && seen.contains("blue\n"), "{seen}");
    assert!(seen.contains("sleep\n"), "{seen}");
    assert!(
        seen.lines().count() < 20,
        "it sees more than the task does: {seen}"
    );

    let size = json!({ "rows": 33, "columns": 111 });
    let terminal = json!({ "type": "MESOS", "tty_info": { "window_size": size } });
    let seen = session("terminal", "stty size; test -t 0 && echo yes", terminal);
    assert_eq!(seen, "33 111\r\nyes\r\n");
}

#[test]
fn the_terminal_of_a_task_outlives_the_agent() {
    if !is_root() {
        return;
    }
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let line =
        "test -t 1 || exit 1; echo before; read word; echo \"got $word\"; stty size; read end";
    let mut with = task("t", line, &little());
    with["container"] = json!({ "type": "MESOS", "tty_info": {} });
    framework.launch(&[with]);
    let running = framework.until("t", "TASK_RUNNING");
    let id = running["container_status"]["container_id"].clone();
    let sandbox = super::sandboxes(&host.path("agent")).remove(0);
    let shows = |wanted: &str| {
        until(&format!("the terminal shows {wanted:?}"), || {
            let shown = std::fs::read_to_string(sandbox.join("stdout")).unwrap_or_default();
            shown.contains(wanted).then_some(())
        });
    };
    shows("before\r\n");
    host.agents[0].kill();
    restart(&mut host, "--gc_delay=1weeks");
    let input = |io: Value| {
        json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": {
            "type": "PROCESS_IO", "process_io": io,
        } })
    };
    let size = json!({ "window_size": { "rows": 11, "columns": 22 } });
    let records = [
        json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": {
            "type": "CONTAINER_ID", "container_id": id,
        } }),
        input(json!({ "type": "CONTROL", "control": { "type": "TTY_INFO", "tty_info": size } })),
        input(json!({ "type": "DATA", "data": { "type": "STDIN", "data": "d29yZAo=" } })),
    ];
    until("the agent accepts input", || {
        (super::mesos_cli::stream(&host, &records).status == 200).then_some(())
    });
    shows("got word\r\n");
    shows("11 22\r\n");
}
