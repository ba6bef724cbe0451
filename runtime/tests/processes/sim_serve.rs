//! Real schedulers against `tepui sim serve`. With `--patience`, simulated time waits for them, so
//! the results do not depend on the speed of this host.

use crate::support::client::Exchange;
use crate::support::needs::python_with;
use crate::support::{Directory, tepui};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use tepui_mesos::media::{Codec, PROTOBUF};
use tepui_mesos::v1::scheduler::{Call, Event};

fn example(name: &str) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.join("../sim/serve/example").join(name)
}

fn written(directory: &Directory, text: &str) -> PathBuf {
    let file = directory.path().join("scenario.yaml");
    std::fs::write(&file, text).unwrap();
    file
}

fn serve(scenario: &Path) -> Command {
    let mut command = tepui();
    command.args(["sim", "serve", "--port=0", "--speed=100", "--patience=2min"]);
    command.arg(scenario);
    command
}

#[track_caller]
fn ends(output: &Output, code: i32, says: &str) {
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(says), "{text}");
}

fn run_example(scenario: &Path, flags: &[&str]) -> Option<Output> {
    let python = python_with("pymesos")?;
    let mut command = serve(scenario);
    command.arg("--").arg(python.get_program());
    Some(
        command
            .arg(example("keeper.py"))
            .args(flags)
            .output()
            .unwrap(),
    )
}

#[test]
fn a_pymesos_scheduler_that_does_not_reconcile_is_caught() {
    let scenario = example("lost_launch.yaml");
    let Some(output) = run_example(&scenario, &[]) else {
        return;
    };
    ends(&output, 4, "of its tasks run, but the scenario requires 3");
    ends(&output, 4, "--seed 1 --speed 100 --patience 2min -- ");
    ends(
        &run_example(&scenario, &["--reconcile"]).unwrap(),
        0,
        "PASSED",
    );
}

#[test]
fn a_scheduler_that_forgets_its_id_when_it_is_killed_is_caught() {
    let directory = Directory::new();
    let text = "cluster: { masters: 1, agents: 3 }\n\
                workload: [ outside: { name: keeper, running_at_most: 3 } ]\n\
                faults: [ { when: { task-running: 3 }, crash: keeper, for: 1s } ]";
    if let Some(output) = run_example(&written(&directory, text), &["--reconcile"]) {
        ends(&output, 3, "of its tasks run, but `running_at_most` is 3");
    }
}

#[test]
fn a_scheduler_that_ignores_missing_heartbeats_is_caught() {
    let directory = Directory::new();
    // The tasks fill the agent, so the scheduler receives no more offers. It therefore sends no
    // call whose failure would reveal that the leader is gone.
    let text = "cluster: { masters: 3, agents: 1, resources: 'cpus:1.5;mem:384' }\n\
                faults: [ { when: { task-running: 3 }, after: 1s, power_cut: leader } ]\n\
                liveness: { after: 20s, within: 5s }";
    if let Some(output) = run_example(&written(&directory, text), &[]) {
        ends(&output, 4, "when heartbeats are missing");
    }
}

fn in_protobuf(address: &str, stream_id: Option<&str>, call: &Value) -> Exchange {
    let call: Call = Codec::Json.decode(call.to_string().as_bytes()).unwrap();
    let mut headers = vec![("Content-Type", PROTOBUF), ("Accept", PROTOBUF)];
    headers.extend(stream_id.map(|id| ("Mesos-Stream-Id", id)));
    let body = Codec::Protobuf.encode(&call);
    Exchange::begin(address, "POST", "/api/v1/scheduler", &headers, &body)
}

fn event(stream: &mut Exchange) -> Option<Value> {
    let event: Event = Codec::Protobuf.decode(&stream.next_record()?).unwrap();
    Some(serde_json::from_slice(&Codec::Json.encode(&event)).unwrap())
}

/// Subscribes, and reads up to the first offer. Returns the stream, its id, and the ids of the
/// framework and the offer.
fn subscribe(address: &str, id: &Value) -> (Exchange, String, Value, Value) {
    let info = json!({ "id": id, "user": "root", "name": "a", "failover_timeout": 600 });
    let subscribe = json!({ "framework_info": info });
    let call = json!({ "type": "SUBSCRIBE", "framework_id": id, "subscribe": subscribe });
    let attempt = || Some(in_protobuf(address, None, &call)).filter(|one| one.status != 503);
    let mut stream = crate::support::until("a master leads", attempt);
    let stream_id = stream.header("mesos-stream-id").unwrap().to_owned();
    let id = event(&mut stream).unwrap()["subscribed"]["framework_id"].take();
    assert_eq!(event(&mut stream).unwrap()["type"], "HEARTBEAT");
    let offer = event(&mut stream).unwrap()["offers"]["offers"][0]["id"].take();
    (stream, stream_id, id, offer)
}

#[test]
fn a_stream_in_protobuf_breaks_with_its_leader() {
    let directory = Directory::new();
    let text = "cluster: { masters: 3, agents: 1 }\n\
                faults: [ { when: offered, after: 1s, crash: leader } ]";
    let mut command = serve(&written(&directory, text));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut served = command.spawn().unwrap();
    let mut lines = BufReader::new(served.stderr.take().unwrap()).lines();
    let first = lines.next().unwrap().unwrap();
    let address = first.rsplit(' ').next().unwrap();
    assert!(address.starts_with("127.0.0.1:"), "{first}");

    let (mut stream, old, id, offer) = subscribe(address, &Value::Null);
    let decline = json!({ "offer_ids": [offer], "filters": { "refuse_seconds": 60 } });
    let decline = json!({ "type": "DECLINE", "framework_id": id, "decline": decline });
    assert_eq!(in_protobuf(address, None, &decline).status, 400);
    assert_eq!(in_protobuf(address, Some(&old), &decline).status, 202);
    assert_eq!(event(&mut stream), None);

    let (_stream, new, same, _) = subscribe(address, &id);
    assert_eq!(same, id);
    let teardown = json!({ "type": "TEARDOWN", "framework_id": id });
    assert_eq!(in_protobuf(address, Some(&old), &teardown).status, 400);
    assert_eq!(in_protobuf(address, Some(&new), &teardown).status, 202);
    ends(&served.wait_with_output().unwrap(), 0, "PASSED");
}

#[test]
fn a_scheduler_whose_acknowledgements_have_no_effect_is_caught() {
    let Some(python) = python_with("pymesos") else {
        return;
    };
    let directory = Directory::new();
    let text = "cluster: { masters: 1, agents: 3 }\nliveness: { after: 2s, within: 1s }";
    let script = std::fs::read_to_string(example("keeper.py")).unwrap();
    let wrong = script.replace(
        "Update(status)",
        "Update(dict(status, task_id={'value': 'x'}))",
    );
    let mut command = serve(&written(&directory, text));
    command.arg("--").arg(python.get_program());
    let output = command.args(["-c", &wrong]).output().unwrap();
    ends(&output, 4, "must acknowledge each update");
}

#[test]
fn the_scheduler_ends_with_a_simulator_that_is_killed() {
    let mut command = serve(&example("lost_launch.yaml"));
    command.args(["--", "sh", "-c", "sleep 60; echo survived"]);
    let mut served = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(served.stderr.take().unwrap());
    let first = (&mut log).lines().next().unwrap().unwrap();
    let address = first.rsplit(' ').next().unwrap();
    // Wait for a response from the server. It responds only after it has started the `sh` command,
    // so that command is running before the kill below.
    let version = Exchange::begin(address, "GET", "/version", &[], &[]);
    assert_eq!(version.status, 200);
    served.kill().unwrap();
    served.wait().unwrap();
    // Reading to the end waits until every process that holds the pipe has exited.
    let mut rest = String::new();
    log.read_to_string(&mut rest).unwrap();
    assert!(!rest.contains("survived"));
}

#[test]
fn a_run_without_a_scheduler_is_refused() {
    let scenario = example("lost_launch.yaml");
    let run = tepui().args(["sim", "run"]).arg(&scenario).output();
    ends(&run.unwrap(), 2, "use `tepui sim serve`");
    let output = serve(&scenario).args(["--", "false"]).output().unwrap();
    ends(&output, 2, "exited before it subscribed");
}
