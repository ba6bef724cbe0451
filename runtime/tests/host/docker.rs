//! Tests tasks of type DOCKER, both with Docker Engine and on agents that have none.

use super::Host;
use super::disk::{restart, until_executor_ends};
use super::images::image;
use super::installed::Registry;
use crate::support::framework::{Framework, amount, little, task};
use crate::support::needs::{available, is_root};
use crate::support::{http_json, tepui, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::{MetadataExt, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, RwLock};
use std::thread;
use tepui_testkit::docker::Engine;

pub fn docker(image: &str) -> Value {
    json!({ "type": "DOCKER", "docker": { "image": image } })
}

/// Task resources that include `disk`. The test uses these same amounts for every task up to the
/// one that exceeds its `disk`. A finished task's resources may be offered on their own, and the
/// next task must fit into such an offer.
fn with_disk() -> Vec<Value> {
    [little(), vec![amount("disk", 2.0)]].concat()
}

#[test]
fn docker_tasks_run_through_the_engine() {
    if !is_root() || !available(&["dockerd", "docker-registry", "umoci", "skopeo", "curl"]) {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let engine = Engine::start(false).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join("socket");
    symlink(engine.socket(), &link).unwrap();
    let socket = format!("--docker_socket={}", link.display());
    let flags = [
        &socket,
        "--task_users=ordinary",
        "--logging_level=DEBUG",
        "--container_disk_watch_interval=300ms",
    ];
    let mut host = Host::start(&flags);
    let mut framework = host.framework(true);
    let line = "test $(cat /etc/of-image) = yes && test $MESOS_TASK_ID = t && test -e .dockerenv";
    let mut first = task("t", &format!("cd / && {line} && exit 5"), &with_disk());
    first["container"] = docker(&image);
    first["command"]["environment"] =
        json!({ "variables": [{ "name": "PASSWORD", "value": "not-for-the-log" }] });
    framework.launch(&[first]);
    let failed = framework.until("t", "TASK_FAILED");
    let log = fs::read_to_string(host.path("agent.log")).unwrap();
    assert!(!log.contains("not-for-the-log"));
    assert_eq!(
        failed["message"], "Command exited with status 5",
        "{failed}"
    );
    until("the container is removed", || engine.is_empty());

    is_confined(&host, &mut framework, &image);
    let mut long = task(
        "long",
        "trap 'echo bye; exit 7' TERM; while true; do sleep 0.1; done",
        &little(),
    );
    long["container"] = docker(&image);
    long["health_check"] = json!({
        "type": "COMMAND", "command": { "value": "test $(cat /etc/of-image) = yes" },
        "delay_seconds": 0.0, "interval_seconds": 0.1, "grace_period_seconds": 0.0,
    });
    framework.launch(&[long]);
    framework.until("long", "TASK_RUNNING");
    let healthy = framework.until("long", "TASK_RUNNING");
    assert_eq!(healthy["healthy"], true, "{healthy}");
    restart(&mut host, &socket);
    framework.call("KILL", json!({ "task_id": { "value": "long" } }));
    framework.until("long", "TASK_KILLED");
    let sandboxes = super::sandboxes(&host.path("agent"));
    let mut outputs = sandboxes
        .iter()
        .map(|path| fs::read_to_string(path.join("stdout")).unwrap());
    assert!(outputs.any(|output| output == "bye\n"));
    until("the container is removed", || engine.is_empty());

    drop(framework);
    let mut framework = ends_with_the_agent(&mut host, &engine, &image, &socket);
    is_killed_without_the_engine(&mut framework, &engine, &image, &link);
}

/// Checks that the containers of frameworks without checkpointing stop when the agent does.
fn ends_with_the_agent(host: &mut Host, engine: &Engine, image: &str, socket: &str) -> Framework {
    let mut framework = host.framework(false);
    let mut short = task("short", "sleep 1000", &little());
    short["container"] = docker(image);
    framework.launch(&[short]);
    framework.until("short", "TASK_RUNNING");
    host.agents[0].kill();
    until("the container ends", || {
        let running = engine.ask("/containers/json")?;
        running.as_array()?.is_empty().then_some(())
    });
    restart(host, socket);
    until("the next agent removes it", || engine.is_empty());
    framework
}

/// Checks that a task can be killed while Docker Engine is unreachable. `link` is the agent's only
/// path to the engine's socket.
fn is_killed_without_the_engine(
    framework: &mut Framework,
    engine: &Engine,
    image: &str,
    link: &Path,
) {
    let mut last = task("last", "sleep 1000", &little());
    last["container"] = docker(image);
    framework.launch(&[last]);
    framework.until("last", "TASK_RUNNING");
    fs::remove_file(link).unwrap();
    engine.signal(Signal::SIGKILL).unwrap();
    framework.call("KILL", json!({ "task_id": { "value": "last" } }));
    let killed = framework.until("last", "TASK_KILLED");
    assert_ne!(killed["reason"], "REASON_EXECUTOR_TERMINATED", "{killed}");
    engine.wait().unwrap();
}

/// Checks that the image's user can access its sandbox and secrets, and that root has few
/// capabilities and is subject to the `disk` limit.
fn is_confined(host: &Host, framework: &mut Framework, image: &str) {
    let line = "cd $MESOS_SANDBOX && touch file /own/file && test $(cat password) = pw && \
                grep -q 'password tmpfs ro' /proc/mounts";
    let mut user = task("user", line, &with_disk());
    user["container"] = docker(image);
    // Run as a user and group that do not exist on the host.
    user["command"]["user"] = "7:7".into();
    let secret = json!({ "type": "VALUE", "value": { "data": "cHc=" } });
    user["container"]["volumes"] = json!([
        { "mode": "RW", "container_path": "/own", "host_path": "own" },
        { "mode": "RW", "container_path": "password",
          "source": { "type": "SECRET", "secret": secret } },
    ]);
    framework.launch(&[user]);
    framework.until("user", "TASK_FINISHED");

    let line = "grep -q 'NoNewPrivs:.1' /proc/self/status && ! busybox mknod /node c 1 3 && \
                head -c 3000000 /dev/zero >/big && sleep 1000";
    let mut root = task("root", line, &with_disk());
    root["command"]["user"] = "root".into();
    root["container"] = docker(image);
    framework.launch(&[root]);
    let failed = framework.until("root", "TASK_FAILED");
    assert_eq!(
        failed["reason"], "REASON_CONTAINER_LIMITATION_DISK",
        "{failed}"
    );

    // Users of the host cannot access any sandbox, even when a task id is reused.
    until_executor_ends(&host.agents[0], "user");
    let previous = super::sandboxes(&host.path("agent"));
    let mut again = task("user", "touch $MESOS_SANDBOX/file", &little());
    again["command"]["user"] = "nobody".into();
    framework.launch(&[again]);
    framework.until("user", "TASK_FINISHED");
    for sandbox in previous {
        let found = sandbox.ancestors().take(2).flat_map(fs::metadata);
        let mut owners = found.map(|found| (found.uid(), found.mode() & 0o777));
        assert!(owners.any(|owner| owner == (0, 0o700)), "{sandbox:?}");
    }
}

#[test]
fn docker_tasks_run_without_an_engine() {
    if !is_root() || !available(&["docker-registry", "umoci", "skopeo", "busybox"]) {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let host = Host::start(&["--docker_socket=/no/such/socket", "--task_users=ordinary"]);
    let mut execute = tepui();
    let execute = execute.args(["execute", "--master", host.master()]);
    let execute = execute.args(["--docker_image", &image, "--command", "cat /etc/of-image"]);
    let done = execute.output().unwrap();
    assert_eq!(String::from_utf8_lossy(&done.stdout), "yes\n", "{done:?}");

    let mut framework = host.framework(false);
    let mut single = task("t", "", &little());
    single["command"] = json!({ "shell": false,
        "arguments": ["-c", "test $(cat /etc/of-image) = yes && test $(id -u) = 7"] });
    single["container"] = docker(&image);
    framework.launch(&[single.clone()]);
    framework.until("t", "TASK_FINISHED");
    let sandboxes = super::sandboxes(&host.path("agent"));
    let own = sandboxes
        .iter()
        .find(|sandbox| sandbox.to_string_lossy().contains("/executors/t/"));
    let text = fs::read_to_string(own.unwrap().join("stderr")).unwrap();
    assert!(text.contains("Docker Engine is not available"), "{text}");
    single["task_id"]["value"] = "none".into();
    single["container"]["docker"]["network"] = "NONE".into();
    framework.launch(&[single]);
    let failed = framework.until("none", "TASK_FAILED");
    let why = failed["message"].as_str().unwrap();
    assert!(why.contains("container.docker.network: "), "{why}");
}

#[test]
fn an_agent_that_is_not_asked_to_use_the_engine_only_keeps_its_running_tasks_there() {
    if !is_root() || !available(&["dockerd", "docker-registry", "umoci", "skopeo", "curl"]) {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let engine = Engine::start(false).unwrap();
    let mut host = Host::start(&[&format!("--docker_socket={}", engine.socket())]);
    let mut framework = host.framework(true);
    let launch = |framework: &mut Framework, name: &str| {
        let mut task = task(name, "sleep 1000", &little());
        task["container"] = docker(&image);
        framework.launch(&[task]);
        framework.until(name, "TASK_RUNNING");
    };
    let in_engine = || {
        let all = engine.ask("/containers/json").unwrap();
        Vec::from_iter(all.as_array().unwrap().iter().map(|one| one["Id"].clone()))
    };
    launch(&mut framework, "old");
    let before = in_engine();
    assert_eq!(before.len(), 1);

    host.agents[0].kill();
    let address = host.agent().to_owned();
    host.agents[0] = host.agent_node(&address, 0, &[super::RESOURCES]);
    let agent = &mut host.agents[0];
    agent.command.env("TEPUI_DOCKER_SOCKET", engine.socket());
    agent.start();
    until("the agent is registered", || {
        let metrics = http_json(&address, "/metrics/snapshot")?;
        (metrics["slave/registered"] == 1.0).then_some(())
    });
    launch(&mut framework, "new");
    assert_eq!(in_engine(), before);
    let log = host.agents[0].log_text();
    assert!(log.contains("set --containerizers=docker,mesos"), "{log}");

    framework.call("KILL", json!({ "task_id": { "value": "old" } }));
    framework.until("old", "TASK_KILLED");
    until("the container is removed", || engine.is_empty());
}

/// Forwards connections from `socket` to the engine. Requests for which `waits` is true are held
/// back while the returned lock is held.
pub fn forward(socket: &Path, engine: String, waits: fn(&str) -> bool) -> Arc<RwLock<()>> {
    let listener = UnixListener::bind(socket).unwrap();
    let gate = Arc::default();
    let shared: Arc<RwLock<()>> = Arc::clone(&gate);
    let serve = move |mut agent: UnixStream| {
        let mut engine = UnixStream::connect(&engine)?;
        let mut from = engine.try_clone()?;
        let mut to = agent.try_clone()?;
        thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
        let gate = Arc::clone(&shared);
        let mut bytes = [0; 4096];
        thread::spawn(move || {
            while let Ok(count @ 1..) = agent.read(&mut bytes) {
                let _open = waits(&String::from_utf8_lossy(&bytes[..count])).then(|| gate.read());
                engine.write_all(&bytes[..count])?;
            }
            engine.shutdown(Shutdown::Both)
        });
        io::Result::Ok(())
    };
    thread::spawn(move || listener.incoming().flatten().try_for_each(serve));
    gate
}

#[test]
fn an_agent_that_exits_waits_a_limited_time_for_the_removal_of_its_containers() {
    if !is_root() || !available(&["dockerd", "docker-registry", "umoci", "skopeo", "curl"]) {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let engine = Engine::start(false).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    let gate = forward(&socket, engine.socket(), |request| {
        request.starts_with("DELETE ")
    });
    let flag = format!("--docker_socket={}", socket.display());
    for is_answered in [true, false] {
        let mut host = Host::start(&[&flag, "--task_users=ordinary"]);
        let mut framework = host.framework(true);
        let mut last = task("t", "exec sleep 1000", &little());
        last["container"] = docker(&image);
        last["kill_policy"] = json!({ "grace_period": { "nanoseconds": 0 } });
        framework.launch(&[last]);
        framework.until("t", "TASK_RUNNING");
        let mut closed = Some(gate.write().unwrap());
        let agent = &mut host.agents[0];
        agent.signal(Signal::SIGUSR1);
        until("the agent waits", || {
            let log = agent.log_text();
            log.contains("waiting for Docker Engine").then_some(())
        });
        closed.take_if(|_| is_answered);
        assert_eq!(agent.wait(), 0);
        assert_eq!(engine.containers(), Some(usize::from(!is_answered)));
        assert_eq!(agent.log_text().contains("has not removed"), !is_answered);
    }
}
