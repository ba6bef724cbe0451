//! An agent rejects what it does not support.

use super::Host;
use crate::support::framework::{default_executor, little, task};
use serde_json::{Value, json};
use std::net::TcpListener;

fn assert_refused(status: &Value, field: &str) {
    assert_eq!(
        status["reason"], "REASON_CONTAINER_LAUNCH_FAILED",
        "{status}"
    );
    let message = status["message"].as_str().unwrap();
    assert!(
        message.starts_with(&format!("Failed to launch container: {field}: ")),
        "{message}"
    );
}

/// Returns the field that the agent is expected to reject. An agent that is not root supports no
/// images or volumes at all, so it rejects the enclosing field (`otherwise`) first.
fn refused_field(as_root: &'static str, otherwise: &'static str) -> &'static str {
    if nix::unistd::geteuid().is_root() {
        as_root
    } else {
        otherwise
    }
}

#[test]
fn no_task_runs_with_less_than_it_asked_for() {
    let host = Host::start(&["--containerizers=mesos"]);
    let mark = host.path("ran");
    let line = format!("touch {}", mark.display());
    for (checkpoint, prefix) in [(false, "plain"), (true, "kept")] {
        let mut framework = host.framework(checkpoint);
        let docker = json!({ "type": "DOCKER", 
            "docker": { "image": "no/such:1", "network": "NONE" } });
        let other = json!({ "type": "MESOS", "mesos": { "image": { "type": "APPC" } } });

        let of_task = format!("{prefix}-task");
        let mut single = task(&of_task, &line, &little());
        single["container"] = docker.clone();
        framework.launch(&[single]);
        let field = refused_field("container.docker.network", "container.type");
        assert_refused(&framework.until(&of_task, "TASK_FAILED"), field);

        let of_executor = format!("{prefix}-executor");
        let mut custom = task(&of_executor, "", &little());
        custom.as_object_mut().unwrap().remove("command");
        custom["executor"] = json!({
            "executor_id": { "value": of_executor },
            "framework_id": { "value": framework.id },
            "command": { "value": line },
            "container": other,
            "resources": little(),
        });
        framework.launch(&[custom]);
        let status = framework.until(&of_executor, "TASK_FAILED");
        assert_refused(&status, "container.mesos.image.type");

        let of_group = format!("{prefix}-group");
        let mut grouped = task(&of_group, &line, &little());
        grouped["container"] = json!({
            "type": "MESOS",
            "volumes": [{ "mode": "RW", "container_path": "x", "source": {
                "type": "DOCKER_VOLUME", "docker_volume": { "name": "v" },
            } }],
        });
        let executor = default_executor(&of_group);
        framework.launch_group(&executor, &[grouped]);
        assert_refused(
            &framework.until(&of_group, "TASK_FAILED"),
            refused_field(
                "container.volumes.source.docker_volume",
                "container.volumes.mode",
            ),
        );
    }
    // Some frameworks send a network entry without a name with every task. It means the host's
    // network.
    let mut framework = host.framework(false);
    let mut usual = task("usual", "true", &little());
    usual["container"] = json!({ "type": "MESOS", "network_infos": [{}] });
    framework.launch(&[usual]);
    framework.until("usual", "TASK_FINISHED");

    a_container_alone_is_refused(&host, &line);
    assert!(!mark.exists(), "a refused command ran");
}

fn a_container_alone_is_refused(host: &Host, line: &str) {
    let answer = host.call_agent(&json!({
        "type": "LAUNCH_CONTAINER",
        "launch_container": {
            "container_id": { "value": "alone" },
            "command": { "value": line },
            "container": { "type": "MESOS", "mesos": { "image": { "type": "APPC" } } },
        },
    }));
    let text = String::from_utf8_lossy(&answer.body).into_owned();
    assert!(
        answer.status == 400 && text.contains("container.mesos.image.type"),
        "{answer:?} {text}"
    );
}

#[test]
fn the_agent_survives_a_task_that_kills_its_parent() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    // The container's init process ignores SIGKILL from inside the container, but forwards other
    // signals, so the second `kill` stops the task.
    let line = "kill -9 $PPID; kill $PPID; sleep 1000";
    framework.launch(&[task("t", line, &little())]);
    framework.until("t", "TASK_FAILED");
    host.nothing_runs();
    framework.launch(&[task("next", "exit 3", &little())]);
    let failed = framework.until("next", "TASK_FAILED");
    assert_eq!(failed["message"], "Command exited with status 3");
}

#[test]
fn the_container_of_a_command_task_can_be_killed() {
    let host = Host::start(&[]);
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        framework.launch(&[task("t", "sleep 1000", &little())]);
        let running = framework.until("t", "TASK_RUNNING");
        let container = &running["container_status"]["container_id"];
        let kill =
            json!({ "type": "KILL_CONTAINER", "kill_container": { "container_id": container } });
        assert_eq!(host.call_agent(&kill).status, 200);
        let failed = framework.until("t", "TASK_FAILED");
        assert_eq!(failed["source"], "SOURCE_AGENT");
        assert_eq!(failed["reason"], "REASON_EXECUTOR_TERMINATED");
        host.nothing_runs();
        assert_eq!(host.call_agent(&kill).status, 404);
        // The agent still works.
        framework.launch(&[task("next", "true", &little())]);
        framework.until("next", "TASK_FINISHED");
    }
}

#[test]
fn a_task_is_killed_while_its_files_are_fetched() {
    let host = Host::start(&[]);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let mut framework = host.framework(false);
    let mut slow = task("t", "true", &little());
    slow["command"]["uris"] = json!([{ "value": format!("http://{address}/never") }]);
    framework.launch(&[slow]);
    // Accept the agent's connection, but never respond.
    let _connection = server.accept().unwrap();
    framework.call("KILL", json!({ "task_id": { "value": "t" } }));
    framework.until("t", "TASK_KILLED");
}

#[test]
fn a_task_of_a_group_is_killed_while_its_files_are_fetched() {
    let host = Host::start(&[]);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let mut framework = host.framework(false);
    let mut slow = task("t", "true", &little());
    slow["command"]["uris"] = json!([{ "value": format!("http://{address}/never") }]);
    let executor = default_executor("e");
    framework.launch_group(&executor, &[slow]);
    // Accept the executor's connection, but never respond.
    let _connection = server.accept().unwrap();
    framework.call("KILL", json!({ "task_id": { "value": "t" } }));
    framework.until("t", "TASK_KILLED");
}
