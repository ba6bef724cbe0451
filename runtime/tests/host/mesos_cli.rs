//! Replays the requests that Mesos' own command line sends for `mesos task exec` and `mesos task
//! attach`, in the same order and with the same headers.

use super::Host;
use super::terminals::text;
use crate::support::client::Exchange;
use crate::support::framework::{little, task};
use crate::support::needs::is_root;
use crate::support::{http_json, until};
use serde_json::{Value, json};
use tepui_mesos::recordio;
use tepui_testkit::http::Response;

/// The HTTP headers for an API call whose response is a stream of records.
const STREAMED: [(&str, &str); 3] = [
    ("Content-Type", "application/json"),
    ("Accept", "application/recordio"),
    ("Message-Accept", "application/json"),
];

/// The HTTP headers of a request whose body is a RecordIO stream of JSON calls.
const STREAMING: [(&str, &str); 3] = [
    ("Content-Type", "application/recordio"),
    ("Message-Content-Type", "application/json"),
    ("Accept", "application/json"),
];

/// Looks up a running task's container in the same way as Mesos' command line.
fn container_of(host: &Host, id: &str) -> Value {
    let tasks = http_json(host.master(), &format!("/tasks?task_id={id}")).unwrap();
    let task = &tasks["tasks"][0];
    assert_eq!(
        (&task["id"], &task["state"]),
        (&json!(id), &json!("TASK_RUNNING"))
    );
    let slaves = http_json(host.master(), "/slaves").unwrap();
    let pid = slaves["slaves"][0]["pid"].as_str().unwrap();
    assert_eq!(pid.split('@').nth(1), Some(host.agent()));
    task["statuses"][0]["container_status"]["container_id"].clone()
}

fn begin(host: &Host, call: &Value) -> Exchange {
    let body = call.to_string();
    Exchange::begin(host.agent(), "POST", "/api/v1", &STREAMED, body.as_bytes())
}

/// Sends `calls` to the agent's API as RecordIO records in a single request, and returns the
/// response.
pub fn stream(host: &Host, calls: &[Value]) -> Response {
    let records = calls
        .iter()
        .map(|call| recordio::encode(call.to_string().as_bytes()));
    let body: Vec<u8> = records.flatten().collect();
    Exchange::begin(host.agent(), "POST", "/api/v1", &STREAMING, &body).finish()
}

fn attached(container_id: &Value) -> Value {
    json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": {
        "type": "CONTAINER_ID", "container_id": container_id,
    } })
}

fn io(io: &Value) -> Value {
    json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": {
        "type": "PROCESS_IO", "process_io": io,
    } })
}

fn typed(base64: &str) -> Value {
    io(&json!({ "type": "DATA", "data": { "type": "STDIN", "data": base64 } }))
}

fn sized(rows: u32, columns: u32) -> Value {
    let size = json!({ "window_size": { "rows": rows, "columns": columns } });
    io(&json!({ "type": "CONTROL", "control": { "type": "TTY_INFO", "tty_info": size } }))
}

fn heartbeat() -> Value {
    let heartbeat = json!({ "interval": { "nanoseconds": 30_000_000_000_i64 } });
    io(&json!({ "type": "CONTROL", "control": { "type": "HEARTBEAT", "heartbeat": heartbeat } }))
}

fn exit_status(host: &Host, container_id: &Value) -> Value {
    let wait = json!({ "type": "WAIT_CONTAINER",
        "wait_container": { "container_id": container_id } });
    let answer = host.call_agent(&wait);
    assert_eq!(answer.status, 200, "{answer:?}");
    let ended: Value = serde_json::from_slice(&answer.body).unwrap();
    ended["wait_container"]["exit_status"].clone()
}

#[test]
fn task_exec() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    framework.launch(&[task("t", "sleep 1000", &little())]);
    framework.until("t", "TASK_RUNNING");
    let around = container_of(&host, "t");
    let own = json!({ "value": "8f3e1f1c-0000-4000-8000-000000000000", "parent": around });
    let launch = json!({ "type": "LAUNCH_NESTED_CONTAINER_SESSION",
        "launch_nested_container_session": {
            "container_id": own,
            "command": {
                "value": "sh", "arguments": ["sh", "-c", "cat; exit 7"], "shell": false,
            },
        } });
    let mut session = begin(&host, &launch);
    assert_eq!(session.status, 200);
    // The first request only checks that the agent accepts input. It must not end the input.
    assert_eq!(stream(&host, &[attached(&own)]).status, 200);
    let input = [attached(&own), heartbeat(), typed("aGVsbG8K"), typed("")];
    assert_eq!(stream(&host, &input).status, 200);
    assert_eq!(text(&session.rest()), "hello\n");
    assert_eq!(exit_status(&host, &own), 7 << 8);
    // Sending input must succeed even if the program has already exited.
    assert_eq!(stream(&host, &input).status, 200);
}

#[test]
fn task_attach() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "read word; stty size; echo \"got $word\"; read end";
    let mut with = task("with", line, &little());
    with["container"] = json!({ "type": "MESOS", "tty_info": {} });
    framework.launch(&[with, task("without", "sleep 1000", &little())]);
    framework.until("with", "TASK_RUNNING");
    framework.until("without", "TASK_RUNNING");
    let attach = |id: &Value| {
        json!({ "type": "ATTACH_CONTAINER_OUTPUT",
            "attach_container_output": { "container_id": id } })
    };
    // Mesos' command line matches the exact text of this error.
    let without = container_of(&host, "without");
    let mut refused = begin(&host, &attach(&without));
    assert_eq!(refused.status, 500);
    let disabled = b"I/O switchboard server was disabled for this container";
    assert_eq!(refused.rest(), disabled);
    let refused = stream(&host, &[attached(&without)]);
    assert_eq!(
        (refused.status, refused.body.as_slice()),
        (500, &disabled[..])
    );

    let with = container_of(&host, "with");
    let mut output = begin(&host, &attach(&with));
    assert_eq!(output.status, 200);
    assert_eq!(stream(&host, &[attached(&with)]).status, 200);
    let input = [
        attached(&with),
        sized(0, 0),
        sized(33, 111),
        heartbeat(),
        typed("d29yZAo="),
    ];
    assert_eq!(stream(&host, &input).status, 200);
    // A second request continues the same input stream.
    assert_eq!(stream(&host, &[attached(&with), typed("Cg==")]).status, 200);
    let shown = text(&output.rest());
    assert!(
        shown.contains("33 111\r\n") && shown.contains("got word\r\n"),
        "{shown}"
    );
    framework.until("with", "TASK_FINISHED");
}

#[test]
fn only_one_client_sends_input() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    framework.launch(&[task("t", "sleep 1000", &little())]);
    framework.until("t", "TASK_RUNNING");
    let own = json!({ "value": "own", "parent": container_of(&host, "t") });
    let launch = json!({ "type": "LAUNCH_NESTED_CONTAINER_SESSION",
        "launch_nested_container_session": {
            "container_id": own, "command": { "value": "cat" },
        } });
    let mut session = begin(&host, &launch);
    let path = "/api/v1";
    let mut open = Exchange::open(host.agent(), "POST", path, &STREAMING, Some(1_000_000));
    for call in [attached(&own), typed("eA==")] {
        let record = recordio::encode(call.to_string().as_bytes());
        open.write_all(&record).unwrap();
    }
    // Wait until the first client's input has arrived. Otherwise the second client could attach
    // before it.
    until("the program repeats the input", || {
        (text(&session.chunk().unwrap()) == "x").then_some(())
    });
    let second = stream(&host, &[attached(&own)]);
    assert_eq!(second.status, 409);
    assert_eq!(second.body, b"Multiple input connections are not allowed");
    // When a client disconnects, the next one can attach.
    drop(open);
    until("another client ends the input", || {
        (stream(&host, &[attached(&own), typed("")]).status == 200).then_some(())
    });
    assert_eq!(text(&session.rest()), "");
    for (records, why) in [
        (vec![], "Received EOF while reading request body"),
        (
            vec![typed("")],
            "Expecting 'attach_container_input.type' to be CONTAINER_ID",
        ),
    ] {
        let refused = stream(&host, &records);
        let text = String::from_utf8(refused.body).unwrap();
        assert_eq!((refused.status, text.as_str()), (400, why));
    }
}
