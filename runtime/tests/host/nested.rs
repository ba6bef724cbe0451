//! Tests that containers nested in a task's container leave nothing behind.

use super::Host;
use crate::support::framework::{Framework, little, task};
use crate::support::{WAIT_TIMEOUT, processes_with, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{ErrorKind, Read};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use tepui_needs::skip;
use tepui_testkit::http::{Connection, IN_JSON, Response};

/// Builds an agent API call of type `kind` for the nested container `id`, with an optional shell
/// command.
fn about(kind: &str, id: &Value, command: Option<&str>) -> Value {
    let mut part = json!({ "container_id": id });
    if let Some(line) = command {
        part["command"] = json!({ "value": line });
    }
    let mut call = json!({ "type": kind });
    call[kind.to_lowercase()] = part;
    call
}

#[test]
fn nested_containers_end_with_the_task_around_them() {
    for host in [Host::start(&[]), Host::without_groups()] {
        for checkpoint in [false, true] {
            let mut framework = host.framework(checkpoint);
            let ends = host.path(format!("ends-{checkpoint}"));
            let line = format!("until [ -e {} ]; do sleep 0.01; done", ends.display());
            framework.launch(&[task("t", &line, &little())]);
            let running = framework.until("t", "TASK_RUNNING");
            let around = &running["container_status"]["container_id"];
            let id = json!({ "value": "inner", "parent": around });
            let launch = about("LAUNCH_NESTED_CONTAINER", &id, Some("sleep 1000"));
            assert_eq!(host.call_agent(&launch).status, 200);
            fs::write(&ends, "").unwrap();
            framework.until("t", "TASK_FINISHED");
            host.nothing_runs();
            let wait = about("WAIT_NESTED_CONTAINER", &id, None);
            until("the agent has forgotten it", || {
                (host.call_agent(&wait).status == 404).then_some(())
            });
        }
    }
}

#[test]
fn sessions_leave_no_files_open() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    framework.launch(&[task("t", "sleep 1000", &little())]);
    let running = framework.until("t", "TASK_RUNNING");
    let around = &running["container_status"]["container_id"];
    let session = |number: usize| -> Response {
        let id = json!({ "value": format!("session-{number}"), "parent": around });
        let launch = about("LAUNCH_NESTED_CONTAINER_SESSION", &id, Some("echo hi"));
        host.call_agent(&launch)
    };
    let files = format!("/proc/{}/fd", host.agents[0].pid().unwrap());
    let open = || fs::read_dir(&files).unwrap().count();
    assert_eq!(session(0).status, 200);
    let before = open();
    for number in 1..=40 {
        assert_eq!(session(number).status, 200);
    }
    until("the agent has closed their pipes", || {
        (open() < before + 20).then_some(())
    });
}

/// Launches a task, waits until it is running, and returns the id of its container.
fn run_task(framework: &mut Framework) -> Value {
    framework.launch(&[task("t", "sleep 1000", &little())]);
    let running = framework.until("t", "TASK_RUNNING");
    running["container_status"]["container_id"].clone()
}

fn within(around: &Value, name: &str) -> Value {
    json!({ "value": name, "parent": around })
}

/// Starts a server that accepts connections but never responds. Also returns a call that launches a
/// container which fetches a file from that server.
fn never(kind: &str, id: &Value) -> (TcpListener, Value) {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let file = format!("http://{}/never", server.local_addr().unwrap());
    let mut launch = about(kind, id, Some("sleep 1000"));
    launch[kind.to_lowercase()]["command"]["uris"] = json!([{ "value": file }]);
    (server, launch)
}

/// Waits until the other side closes the connection.
fn closed(mut connection: TcpStream) {
    connection.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let read = connection.read_to_end(&mut Vec::new());
    let is_open = matches!(&read, Err(error) if error.kind() == ErrorKind::WouldBlock);
    assert!(!is_open, "the connection stays open");
}

#[test]
fn no_container_starts_in_one_that_has_ended() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let around = run_task(&mut framework);
    let [over, outer] = ["over", "outer"].map(|name| within(&around, name));
    let launch = |id: &Value, line| {
        let launch = about("LAUNCH_NESTED_CONTAINER", id, Some(line));
        let answer = host.call_agent(&launch);
        (answer.status, String::from_utf8(answer.body).unwrap())
    };
    assert_eq!(launch(&over, "true").0, 200);
    host.call_agent(&about("WAIT_NESTED_CONTAINER", &over, None));
    let (status, text) = launch(&within(&over, "inner"), "sleep 1000");
    assert!(
        status == 400 && text.contains("is not running"),
        "{status} {text}"
    );

    // Kill a container while the files of a container nested in it are still being fetched.
    assert_eq!(launch(&outer, "sleep 1000").0, 200);
    let kill_outer = || {
        host.call_agent(&about("KILL_NESTED_CONTAINER", &outer, None));
    };
    let kill_task = || {
        framework.call("KILL", json!({ "task_id": { "value": "t" } }));
    };
    let ends: [(&Value, &dyn Fn()); 2] = [(&outer, &kill_outer), (&around, &kill_task)];
    for (around, end) in ends {
        let (server, slow) = never("LAUNCH_NESTED_CONTAINER", &within(around, "slow"));
        thread::scope(|scope| {
            let launching = scope.spawn(|| host.call_agent(&slow));
            let (fetching, _) = server.accept().unwrap();
            end();
            closed(fetching);
            let answer = launching.join().unwrap();
            assert_eq!(answer.status, 400, "{answer:?}");
        });
    }
    framework.until("t", "TASK_KILLED");
    host.nothing_runs();
}

/// Sends a call to the agent, and does not read the answer.
fn send(host: &Host, call: &Value) -> TcpStream {
    let mut client = Connection::open(host.agent(), WAIT_TIMEOUT).unwrap();
    client.send("POST", "/api/v1", IN_JSON, call.to_string().as_bytes());
    client.reader.get_ref().tcp().try_clone().unwrap()
}

#[test]
fn a_session_ends_with_a_client_that_leaves_while_it_starts() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let around = run_task(&mut framework);
    let kind = "LAUNCH_NESTED_CONTAINER_SESSION";
    let (server, slow) = never(kind, &within(&around, "slow"));
    let client = send(&host, &slow);
    let (fetching, _) = server.accept().unwrap();
    drop(client);
    closed(fetching);
    for number in 0..30 {
        let mark = host.path(format!("mark-{number}"));
        let id = within(&around, &format!("quick-{number}"));
        let line = format!("touch {}; sleep 1000", mark.display());
        let client = send(&host, &about(kind, &id, Some(&line)));
        // Some clients disconnect before their container runs, and some right after it was started.
        if number % 3 == 0 {
            until("the container runs", || mark.exists().then_some(()));
        }
        drop(client);
    }
    let marks = host.path("mark-");
    until("the sessions have ended", || {
        let left = processes_with(marks.to_str().unwrap());
        left.is_empty().then_some(())
    });
}

#[test]
fn a_container_can_be_removed_once_its_files_can_be_deleted() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let around = run_task(&mut framework);
    let id = within(&around, "inner");
    let launch = about("LAUNCH_NESTED_CONTAINER", &id, Some("touch kept"));
    assert_eq!(host.call_agent(&launch).status, 200);
    host.call_agent(&about("WAIT_NESTED_CONTAINER", &id, None));
    let sandboxes = super::sandboxes(&host.path("agent"));
    let file = sandboxes[0].join("containers/inner/kept");
    let change = |flag: &str| {
        let changed = Command::new("chattr").arg(flag).arg(&file).output();
        changed.is_ok_and(|output| output.status.success())
    };
    if !change("+i") {
        return skip("needs root and the program chattr, to make a file immutable");
    }
    let remove = || {
        host.call_agent(&about("REMOVE_NESTED_CONTAINER", &id, None))
            .status
    };
    let first = remove();
    change("-i");
    assert_eq!((first, file.exists()), (400, true));
    assert_eq!((remove(), file.exists()), (200, false));
}

#[test]
fn a_client_that_does_not_read_is_disconnected_and_does_not_stop_a_session() {
    // More data than the kernel buffers for one connection.
    const BYTES: usize = 40_000_000;
    let host = Host::start(&["--max_stream_backlog_bytes=1000000"]);
    let mut framework = host.framework(false);
    let id = within(&run_task(&mut framework), "session");
    let starts = host.path("starts");
    let line = format!(
        "until [ -e {} ]; do sleep 0.01; done; head -c {BYTES} /dev/zero",
        starts.display()
    );
    let launch = about("LAUNCH_NESTED_CONTAINER_SESSION", &id, Some(&line));
    thread::scope(|scope| {
        let owner = scope.spawn(|| host.call_agent(&launch));
        let mut slow = until("a client is attached", || {
            let mut client = send(&host, &about("ATTACH_CONTAINER_OUTPUT", &id, None));
            let mut status = [0; 12];
            client.read_exact(&mut status).unwrap();
            (&status == b"HTTP/1.1 200").then_some(client)
        });
        fs::write(&starts, "").unwrap();
        let answer = owner.join().unwrap();
        assert!(answer.status == 200 && answer.body.len() > BYTES);
        slow.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let mut received = Vec::new();
        let read = slow.read_to_end(&mut received);
        let is_open = matches!(&read, Err(error) if error.kind() == ErrorKind::WouldBlock);
        assert!(!is_open && received.len() < BYTES, "{}", received.len());
    });
}

/// All files and directories below a directory.
fn all_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap());
    let mut all: Vec<_> = entries
        .flat_map(|entry| {
            let path = entry.path();
            let inner = if path.is_dir() { all_in(&path) } else { vec![] };
            [path].into_iter().chain(inner)
        })
        .collect();
    all.sort();
    all
}

#[test]
fn nothing_is_deleted_or_created_behind_a_link_in_a_sandbox() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let outer = within(&run_task(&mut framework), "outer");
    let elsewhere = host.path("elsewhere");
    for name in ["over", "runs"] {
        fs::create_dir_all(elsewhere.join(name).join("containers")).unwrap();
        fs::write(elsewhere.join(name).join("kept"), "").unwrap();
    }
    let before = all_in(&elsewhere);
    let [replace, replaced] = ["replace", "replaced"].map(|name| host.path(name));
    let line = format!(
        "until [ -e {} ]; do sleep 0.01; done; \
         mv containers old; ln -s {} containers; touch {}; sleep 1000",
        replace.display(),
        elsewhere.display(),
        replaced.display()
    );
    let status = |kind, id: &Value, line| host.call_agent(&about(kind, id, line)).status;
    let launch = |id: &Value, line| status("LAUNCH_NESTED_CONTAINER", id, Some(line));
    let [over, runs, new] = ["over", "runs", "new"].map(|name| within(&outer, name));
    assert_eq!(launch(&outer, &line), 200);
    assert_eq!(launch(&over, "true"), 200);
    assert_eq!(launch(&runs, "sleep 1000"), 200);
    assert_eq!(status("WAIT_NESTED_CONTAINER", &over, None), 200);
    fs::write(replace, "").unwrap();
    until("there is a link", || replaced.exists().then_some(()));
    assert_eq!(status("REMOVE_NESTED_CONTAINER", &over, None), 400);
    assert_eq!(launch(&new, "true"), 400);
    assert_eq!(launch(&within(&runs, "inner"), "true"), 400);
    assert_eq!(all_in(&elsewhere), before);
}
