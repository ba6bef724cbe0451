//! A task's program starts before the agent's journal says so. An agent that crashes in between
//! must not start it again. These tests put an earlier journal back, as if the last writes had not
//! reached the disk.

use super::disk::restart;
use super::docker::{docker, forward};
use super::images::image;
use super::installed::Registry;
use super::{Host, sandboxes, through};
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::needs::{available, is_root};
use crate::support::{http_json, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_needs::skip;
use tepui_testkit::docker::Engine;

struct Bench {
    framework: Framework,
    host: Host,
    /// Tasks fetch a file from here, and so cannot start until it answers.
    server: TcpListener,
}

impl Bench {
    fn new(agent_flags: &[&str]) -> Bench {
        let host = Host::start(agent_flags);
        fs::write(host.path("starts"), "").unwrap();
        Bench {
            framework: host.framework(true),
            server: TcpListener::bind("127.0.0.1:0").unwrap(),
            host,
        }
    }

    /// A task that records its start and runs `line`. At a second start it exits at once.
    fn task(&self, name: &str, line: &str) -> Value {
        let starts = self.host.path("starts");
        let starts = starts.display();
        let line = format!(
            "echo {name} >>{starts}; [ $(grep -cx {name} {starts}) = 1 ] || exit 0; {line}"
        );
        let mut task = task(name, &line, &little());
        let address = self.server.local_addr().unwrap();
        task["command"]["uris"] = json!([{ "value": format!("http://{address}/file") }]);
        task
    }

    /// Saves the journal while these tasks are starting, and then lets them start. Their update is
    /// not acknowledged, so the framework receives no later one.
    fn save_journal(&mut self, names: &[&str]) {
        self.framework.acknowledges = false;
        for name in names {
            self.framework.until(name, "TASK_STARTING");
        }
        self.framework.acknowledges = true;
        let paths = ["agent/meta/journal", "saved"].map(|name| self.host.path(name));
        let copied = Command::new("cp").arg("-a").args(paths).status();
        assert!(copied.unwrap().success());
        let server = self.server.try_clone().unwrap();
        std::thread::spawn(move || {
            for mut client in server.incoming().flatten() {
                // The fetch of a task that is killed may break off.
                let _ = client.read(&mut [0; 4096]);
                let _ = client.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\n1");
            }
        });
    }

    fn start_single_task(&mut self) {
        self.framework.launch(&[self.task("t", "sleep 1000")]);
        self.save_journal(&["t"]);
        until("the task runs", || {
            let is_running = self.host.metric("slave/tasks_running") == 1.0;
            (is_running && self.starts() == ["t"]).then_some(())
        });
    }

    fn crash(&mut self) {
        self.host.agents[0].kill();
        let journal = self.host.path("agent/meta/journal");
        fs::remove_dir_all(&journal).unwrap();
        fs::rename(self.host.path("saved"), journal).unwrap();
    }

    fn starts(&self) -> Vec<String> {
        let text = fs::read_to_string(self.host.path("starts")).unwrap();
        text.lines().map(String::from).collect()
    }

    fn until_live_tasks(&self, count: f64) {
        until("the other tasks have ended", || {
            let metrics = http_json(self.host.agent(), "/metrics/snapshot")?;
            let states = ["staging", "starting", "running", "killing"];
            let live = states.map(|state| metrics[format!("slave/tasks_{state}")].as_f64());
            (live.into_iter().sum::<Option<f64>>()? == count).then_some(())
        });
    }

    fn until_no_run_files(&self) {
        until("the files of all containers are deleted", || {
            let files = fs::read_dir(self.host.path("agent/meta/run/containers"));
            (files.into_iter().flatten().count() == 0).then_some(())
        });
    }
}

const IMPATIENT: [&str; 2] = [
    "--recovery_timeout=1secs",
    "--executor_shutdown_grace_period=100ms",
];

#[test]
fn a_task_that_the_watchdog_has_killed_is_not_started_again() {
    let mut bench = Bench::new(&IMPATIENT);
    bench.start_single_task();
    bench.crash();
    bench.until_no_run_files();
    restart(&mut bench.host, "--gc_delay=1weeks");
    let failed = bench.framework.until("t", "TASK_FAILED");
    let message = failed["message"].as_str().unwrap();
    assert!(message.contains("it may have run"), "{message}");
    assert_eq!(bench.starts(), ["t"]);
}

#[test]
fn a_task_whose_container_was_destroyed_is_not_started_again() {
    let mut bench = Bench::new(&[]);
    bench.start_single_task();
    let sandbox = sandboxes(&bench.host.path("agent")).remove(0);
    let id = json!({ "value": sandbox.file_name().unwrap().to_str() });
    let kill = json!({ "type": "KILL_CONTAINER", "kill_container": { "container_id": id } });
    assert_eq!(bench.host.call_agent(&kill).status, 200);
    bench.until_no_run_files();
    bench.crash();
    restart(&mut bench.host, "--gc_delay=1weeks");
    bench.framework.until("t", "TASK_FAILED");
    assert_eq!(bench.starts(), ["t"]);
}

#[test]
fn tasks_of_a_group_that_are_killed_as_they_start_are_not_started_again() {
    let mut bench = Bench::new(&[]);
    let executor = default_executor("e");
    // This task keeps the executor running, as unacknowledged updates would.
    let stays = task("stays", "sleep 1000", &little());
    bench.framework.launch_group(&executor, &[stays]);
    bench.framework.until("stays", "TASK_RUNNING");
    let names: Vec<String> = (0..32).map(|number| format!("t{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // The first task that fails ends the group, while others are starting.
    let tasks = Vec::from_iter(names.iter().map(|name| bench.task(name, "exit 1")));
    bench.framework.launch_group(&executor, &tasks);
    bench.save_journal(&names);
    bench.until_live_tasks(1.0);
    bench.crash();
    // The failed task would often cancel a second start in time, so also check what prevents one.
    let links = sandboxes(&bench.host.path("agent")).remove(0).join("tasks");
    let records = bench.host.path("agent/meta/run/containers");
    for name in bench.starts() {
        let sandbox = links.join(&name).canonicalize().unwrap();
        let has_record = records.join(sandbox.file_name().unwrap()).exists();
        assert!(
            has_record || sandbox.join(".tepui-killed").exists(),
            "nothing shows that {name} has run"
        );
    }
    restart(&mut bench.host, "--gc_delay=1weeks");
    bench.until_live_tasks(1.0);
    let mut starts = bench.starts();
    starts.sort();
    assert!(!starts.is_empty());
    assert!(starts.is_sorted_by(|one, next| one < next), "{starts:?}");
}

#[test]
fn no_task_is_started_after_a_reboot() {
    if !is_root() {
        return skip("needs root, to show the agent another boot ID");
    }
    let mut bench = Bench::new(&IMPATIENT);
    bench.start_single_task();
    bench.crash();
    bench.until_no_run_files();
    // A power cut leaves no tombstone, and may lose the whole sandbox.
    let sandbox = sandboxes(&bench.host.path("agent")).remove(0);
    fs::remove_dir_all(&sandbox).unwrap();
    let id = bench.host.path("boot_id");
    fs::write(&id, "00000000-0000-4000-8000-000000000000\n").unwrap();
    let line = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
    let outer = ["unshare", "--mount", "sh", "-c", line, id.to_str().unwrap()];
    let agent = &mut bench.host.agents[0];
    agent.command = through(&outer, &agent.command);
    agent.start();
    let gone = bench.framework.until("t", "TASK_GONE");
    assert_eq!(gone["message"], "the host rebooted");
    assert!(!sandbox.exists(), "the agent has begun to start the task");
    assert_eq!(bench.starts(), ["t"]);
}

#[test]
fn a_docker_task_that_is_killed_as_it_starts_is_not_started_again() {
    if !is_root() || !available(&["dockerd", "docker-registry", "umoci", "skopeo", "curl"]) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(false).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    // The last step of a start is to inspect the running container.
    static IS_STARTED: AtomicBool = AtomicBool::new(false);
    let gate = forward(&socket, engine.socket(), |request| {
        let is_started = IS_STARTED.fetch_or(request.contains("/start"), Ordering::SeqCst);
        is_started && request.starts_with("GET ") && request.contains("/containers/mesos-")
    });
    let flag = format!("--docker_socket={}", socket.display());
    let mut bench = Bench::new(&[&flag]);
    let mut task = bench.task("t", "");
    task["container"] = docker(&image(&registry));
    task["command"]["value"] =
        json!("cd $MESOS_SANDBOX; test -e ran && exit 0; echo >ran; sleep 1000");
    let closed = gate.write().unwrap();
    bench.framework.launch(&[task]);
    bench.save_journal(&["t"]);
    until("the task runs", || {
        let sandbox = sandboxes(&bench.host.path("agent")).pop()?;
        sandbox.join("ran").exists().then_some(())
    });
    assert_eq!(bench.host.metric("slave/tasks_starting"), 1.0);
    bench
        .framework
        .call("KILL", json!({ "task_id": { "value": "t" } }));
    bench.until_live_tasks(0.0);
    drop(closed);
    until("the container is removed", || engine.is_empty());
    bench.crash();
    restart(&mut bench.host, &flag);
    let ended = until("the task has ended", || {
        let status = bench.framework.until_any("t");
        (status["state"] != "TASK_STARTING").then_some(status)
    });
    assert!(
        ended["message"].to_string().contains("it may have run"),
        "{ended}"
    );
}

/// `tepui local` stops its agent in this way.
#[test]
fn a_task_that_was_only_fetching_is_started_after_all_containers_were_destroyed() {
    let mut bench = Bench::new(&["--kill_on_exit"]);
    bench.framework.launch(&[bench.task("t", "true")]);
    let _fetch = bench.server.accept().unwrap();
    bench.save_journal(&["t"]);
    bench.host.agents[0].signal(Signal::SIGTERM);
    assert_eq!(bench.host.agents[0].wait(), 0);
    restart(&mut bench.host, "--gc_delay=1weeks");
    bench.framework.until("t", "TASK_FINISHED");
    assert_eq!(bench.starts(), ["t"]);
}
