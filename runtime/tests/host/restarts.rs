//! Tasks of frameworks with checkpointing keep running while the agent is down, and no state is
//! lost.

use super::Host;
use super::disk::{replace, restart};
use crate::support::framework::{amount, default_executor, little, task};
use crate::support::{http_json, until};
use serde_json::json;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use tepui_needs::skip;

#[test]
fn the_end_of_a_task_is_reported_by_the_next_agent() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let go = host.path("go");
    let line = |code: u32| {
        format!(
            "until [ -e {} ]; do sleep 0.01; done; exit {code}",
            go.display()
        )
    };
    framework.launch(&[task("single", &line(3), &little())]);
    framework.until("single", "TASK_RUNNING");
    let executor = default_executor("group");
    let tasks = [("one", 0), ("two", 0)].map(|(name, code)| task(name, &line(code), &little()));
    framework.launch_group(&executor, &tasks);
    for name in ["one", "two"] {
        framework.until(name, "TASK_RUNNING");
    }
    host.agents[0].kill();
    fs::write(&go, "").unwrap();
    host.nothing_runs();
    restart(&mut host, "--gc_delay=1weeks");
    let failed = framework.until("single", "TASK_FAILED");
    assert_eq!(failed["message"], "Command exited with status 3");
    for name in ["one", "two"] {
        let finished = framework.until(name, "TASK_FINISHED");
        assert_eq!(finished["message"], "Command exited with status 0");
    }
}

#[test]
fn a_task_whose_files_are_being_fetched_is_started_by_the_next_agent() {
    let mut host = Host::start(&[]);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let mut framework = host.framework(true);
    let mut slow = task("t", "test $(cat file) = yes", &little());
    slow["command"]["uris"] = json!([{ "value": format!("http://{address}/file") }]);
    framework.launch(&[slow]);
    framework.until("t", "TASK_STARTING");
    let _first = server.accept().unwrap();
    host.agents[0].kill();
    restart(&mut host, "--gc_delay=1weeks");
    let (mut second, _) = server.accept().unwrap();
    let mut request = [0; 4096];
    assert!(second.read(&mut request).unwrap() > 0);
    second
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nyes")
        .unwrap();
    framework.until("t", "TASK_FINISHED");
}

#[test]
fn the_next_agent_completes_the_sandbox_of_a_group() {
    let mut host = Host::start(&[]);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    let mut framework = host.framework(true);
    let executor = default_executor("group");
    let mut slow = task("t", "test -e file", &little());
    slow["command"]["uris"] = json!([{ "value": format!("http://{address}/file") }]);
    framework.launch_group(&executor, &[slow]);
    framework.until("t", "TASK_STARTING");
    let _first = server.accept().unwrap();
    host.agents[0].kill();
    // Simulate an agent that crashed earlier, and left no sandbox or an incomplete link.
    let sandbox = super::sandboxes(&host.path("agent")).remove(0);
    let id = sandbox.file_name().unwrap().to_str().unwrap();
    let [latest, fresh] =
        ["latest", &format!(".latest-{id}")].map(|name| sandbox.with_file_name(name));
    fs::rename(latest, fresh).unwrap();
    fs::remove_dir_all(&sandbox).unwrap();
    restart(&mut host, "--gc_delay=1weeks");
    std::thread::spawn(move || {
        let (mut second, _) = server.accept().unwrap();
        assert!(second.read(&mut [0; 4096]).unwrap() > 0);
        second.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n1")
    });
    framework.until("t", "TASK_FINISHED");
}

#[test]
fn the_next_agent_completes_what_an_executor_has_decided() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let [ready, told, go] = ["ready", "told", "go"].map(|name| host.path(name));
    let ready_path = ready.display();
    let told_path = told.display();
    let go_path = go.display();
    let line = format!(
        "trap 'touch {told_path}' TERM; touch {ready_path}; \
         until [ -e {go_path} ]; do sleep 0.01; done; exit 0"
    );
    let mut sick = task("sick", &line, &little());
    sick["kill_policy"] = json!({ "grace_period": { "nanoseconds": 1_000_000_000_000_u64 } });
    sick["health_check"] = json!({
        "type": "COMMAND", "command": { "value": format!("test ! -e {ready_path}") },
        "delay_seconds": 0.0, "interval_seconds": 0.05, "grace_period_seconds": 0.0,
        "consecutive_failures": 1,
    });
    framework.launch(&[sick]);
    until("it is asked to end", || told.exists().then_some(()));
    let mut slow = task("slow", "sleep 1000", &little());
    slow["max_completion_time"] = json!({ "nanoseconds": 5_000_000_000_u64 });
    framework.launch(&[slow]);
    framework.until("slow", "TASK_RUNNING");
    host.agents[0].kill();
    fs::write(&go, "").unwrap();
    restart(&mut host, "--gc_delay=1weeks");
    framework.until("sick", "TASK_KILLED");
    let failed = framework.until("slow", "TASK_FAILED");
    assert_eq!(failed["reason"], "REASON_MAX_COMPLETION_TIME_REACHED");
}

#[test]
fn tasks_end_when_their_agent_and_its_work_directory_are_gone() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let line = "trap '' TERM; (setsid sleep 1000 &); while true; do sleep 0.1; done";
    framework.launch(&[task("t", line, &little())]);
    framework.until("t", "TASK_RUNNING");
    let run_dir = fs::canonicalize(host.path("agent/meta/run")).unwrap();
    let is_apart = !run_dir.starts_with(host.directory().canonicalize().unwrap());
    if !is_apart {
        return skip("needs root, to keep the files of containers in /run");
    }
    host.agents[0].kill();
    fs::remove_dir_all(host.path("agent")).unwrap();
    host.nothing_runs();
    until("the files of its containers are gone", || {
        (!run_dir.exists()).then_some(())
    });
}

#[test]
fn a_host_that_grows_keeps_its_tasks_and_one_that_shrinks_says_how_to_end_them() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    framework.launch(&[task("t", "sleep 1000", &little())]);
    framework.until("t", "TASK_RUNNING");
    let more = "--resources=cpus:9;mem:4096;disk:4096";
    let refused = |host: &mut Host, flags: &[&str]| {
        replace(host, flags);
        assert_eq!(host.agents[0].wait(), 1);
        let log = host.agents[0].log_text();
        assert!(log.contains("cpus: 8 before, 9 now"), "{log}");
        log
    };
    let log = refused(&mut host, &[more]);
    assert!(log.contains("--reconfiguration_policy=additive"), "{log}");
    assert!(log.contains("--recover=cleanup"), "{log}");

    let cpus = |host: &Host| {
        let slaves = http_json(host.master(), "/slaves")?;
        let agents = slaves["slaves"].as_array()?.clone();
        assert_eq!(agents.len(), 1, "{agents:?}");
        agents[0]["resources"]["cpus"].as_f64()
    };
    let additive = "--reconfiguration_policy=additive";
    replace(&mut host, &[more, additive, "--attributes=rack:a"]);
    until("the master has the new resources", || {
        (cpus(&host) == Some(9.0)).then_some(())
    });
    // This task needs all resources except those of the task that is still running.
    framework.launch(&[task(
        "large",
        "true",
        &[amount("cpus", 8.8), amount("mem", 64.0)],
    )]);
    framework.until("large", "TASK_FINISHED");

    let less = "--resources=cpus:2;mem:4096;disk:4096";
    replace(&mut host, &[less, additive]);
    assert_eq!(host.agents[0].wait(), 1);
    let log = host.agents[0].log_text();
    let previous = "--resources='cpus:9;disk:4096;mem:4096;ports:[31000-32000]'";
    assert!(
        log.contains(previous) && log.contains("--attributes='rack:a'"),
        "{log}"
    );
    replace(&mut host, &[less, "--recover=cleanup"]);
    assert_eq!(host.agents[0].wait(), 0);
    host.nothing_runs();
    framework.until_any("t");
    replace(&mut host, &[less]);
    until("there is a new agent", || {
        let slaves = http_json(host.master(), "/slaves")?;
        let agents = slaves["slaves"].as_array()?;
        let agent = agents.iter().find(|agent| agent["active"] == true)?;
        (agent["resources"]["cpus"] == 2.0).then_some(())
    });
}

#[test]
fn a_container_with_an_unreadable_record_is_kept_and_reported() {
    let mut host = Host::start(&[]);
    let mut kept = host.framework(true);
    let go = host.path("go");
    let line = format!("until [ -e {} ]; do sleep 0.01; done; exit 3", go.display());
    let executor = json!({
        "type": "DEFAULT",
        "executor_id": { "value": "group" },
        "resources": [amount("cpus", 0.1), amount("mem", 32.0), amount("disk", 32.0)],
    });
    kept.launch_group(&executor, &[task("kept", &line, &little())]);
    kept.until("kept", "TASK_RUNNING");
    let run = host.path("agent/meta/run");
    let read = |path: &std::path::Path| serde_json::from_slice(&fs::read(path).ok()?).ok();
    let mut files = fs::read_dir(run.join("containers")).unwrap().flatten();
    let found = files.find_map(|file| Some((file.path(), read(&file.path())?)));
    let (path, record): (_, serde_json::Value) = found.unwrap();
    assert_eq!(record["version"], 3);
    let of_watchdog = until("the watchdog has its record", || {
        read(&run.join("networks"))
    });
    assert_eq!(of_watchdog["version"], 3);

    fs::write(&path, r#"{"version":9}"#).unwrap();
    replace(&mut host, &["--resources=cpus:8;mem:4096;disk:4096"]);
    assert_eq!(host.agents[0].wait(), 1);
    for log in ["agent.log", "agent/meta/keeper.log"] {
        until(&format!("{log} names the container"), || {
            let text = fs::read_to_string(host.path(log)).ok()?;
            (text.contains("has version 9") && text.contains("is kept")).then_some(())
        });
    }
    fs::write(&path, record.to_string()).unwrap();
    restart(&mut host, "--gc_delay=1weeks");
    fs::write(&go, "").unwrap();
    let failed = kept.until("kept", "TASK_FAILED");
    assert_eq!(failed["message"], "Command exited with status 3");
}
