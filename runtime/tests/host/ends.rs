//! Tasks and executors stop completely, with all their processes, even if the agent is killed or
//! restarted meanwhile.

use super::Host;
use crate::support::cluster::free_address;
use crate::support::framework::{Framework, amount, default_executor, little, task};
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::json;
use std::fs;
use std::path::Path;
use tepui_isolation::cgroup::Groups;
use tepui_needs::skip;

/// A script that ignores SIGTERM, and starts processes in their own sessions.
const HIDING: &str = "trap '' TERM; \
     for i in 1 2 3 4 5; do (setsid sh -c 'sleep 1000; true' &); done; \
     while true; do sleep 0.1; done";

fn launch_one_of_each(framework: &mut Framework) {
    let checked = json!({
        "type": "COMMAND",
        "command": { "command": { "value": "true" } },
        "interval_seconds": 1.0,
    });
    let mut with_check = task("checked", HIDING, &little());
    with_check["check"] = checked;
    framework.launch(&[task("plain", HIDING, &little()), with_check]);
    framework.until("plain", "TASK_RUNNING");
    framework.until("checked", "TASK_RUNNING");
    let mut custom = task("custom", "", &little());
    custom.as_object_mut().unwrap().remove("command");
    custom["executor"] = json!({
        "executor_id": { "value": "custom" },
        "framework_id": { "value": framework.id },
        "command": { "value": format!("touch runs; {HIDING}") },
        "resources": little(),
    });
    framework.launch(&[custom]);
}

/// The watchdog of the agent with this work directory, if it is running.
fn watchdog(work_dir: &Path) -> Option<u32> {
    let text = fs::read_to_string(work_dir.join("meta/run/keeper")).ok()?;
    let pid = text.split(' ').next()?.parse().ok()?;
    Path::new("/proc")
        .join(format!("{pid}/cwd"))
        .exists()
        .then_some(pid)
}

fn kill(pid: u32) {
    let pid = nix::unistd::Pid::from_raw(pid as i32);
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
}

fn custom_runs(host: &Host) {
    until("the custom executor runs", || {
        let all = super::sandboxes(&host.path("agent"));
        all.iter()
            .any(|path| path.join("runs").exists())
            .then_some(())
    });
}

#[test]
fn tasks_that_are_not_checkpointed_end_with_their_agent() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(false);
    launch_one_of_each(&mut framework);
    custom_runs(&host);
    until("the agent has a watchdog", || watchdog(&host.path("agent")));
    host.agents[0].kill();
    host.nothing_runs();
}

#[test]
fn tasks_end_when_their_agent_does_not_come_back() {
    let mut host = Host::start(&[
        "--recovery_timeout=1secs",
        "--executor_shutdown_grace_period=1secs",
    ]);
    let mut framework = host.framework(true);
    launch_one_of_each(&mut framework);
    custom_runs(&host);
    // The agent replaces a watchdog that dies.
    let first = until("the agent has a watchdog", || watchdog(&host.path("agent")));
    kill(first);
    until("another watchdog", || {
        watchdog(&host.path("agent")).filter(|pid| *pid != first)
    });
    host.agents[0].kill();
    // Tasks must be stopped even if their executors are gone.
    for (pid, line) in host.processes() {
        if line.contains("command-executor") {
            kill(pid);
        }
    }
    host.nothing_runs();
}

#[test]
fn an_agent_that_cannot_start_keeps_no_task_alive() {
    let mut host = Host::start(&[
        "--recovery_timeout=1secs",
        "--executor_shutdown_grace_period=1secs",
    ]);
    let mut framework = host.framework(true);
    framework.launch(&[task("t", HIDING, &little())]);
    framework.until("t", "TASK_RUNNING");
    until("the agent has a watchdog", || watchdog(&host.path("agent")));
    host.agents[0].kill();
    until(
        "every task ended though an agent was started repeatedly",
        || {
            let flags = ["--resources=cpus:1;mem:1", "--recovery_timeout=1hrs"];
            let mut again = host.agent_node(&free_address(), 0, &flags);
            again.start();
            assert_ne!(again.wait(), 0);
            assert!(again.log_text().contains("the agent was changed"));
            host.processes().is_empty().then_some(())
        },
    );
}

#[test]
fn the_end_of_a_task_is_reported_once_nothing_is_left_of_it() {
    let host = Host::start(&[]);
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        // Start 100 background processes, so that killing the task takes a noticeable time.
        let line = "i=0; while [ $i -lt 100 ]; do (setsid sleep 1000 &); i=$((i+1)); done; \
             touch ready; sleep 1000";
        framework.launch(&[task("many", line, &little())]);
        framework.until("many", "TASK_RUNNING");
        until("all run", || (host.processes().len() > 100).then_some(()));
        let part = json!({
            "task_id": { "value": "many" },
            "agent_id": framework.agent_id,
            "kill_policy": { "grace_period": { "nanoseconds": 0 } },
        });
        assert_eq!(framework.call("KILL", part), 202);
        framework.until("many", "TASK_KILLED");
        let left = host.processes();
        let of_task = left.iter().filter(|(_, line)| line.contains("sleep"));
        assert_eq!(of_task.collect::<Vec<_>>(), Vec::<&(u32, String)>::new());
    }
}

#[test]
fn containers_that_do_not_start_leave_no_cgroups() {
    let groups = Groups::find("mesos");
    if !groups.is_usable() {
        return skip("needs root, and cgroups that it may create");
    }
    let host = Host::start(&[]);
    let file = host.path("file");
    fs::write(&file, "").unwrap();
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        let mut broken = task("t", "true", &little());
        // The fetch creates a directory with the name of an output file, so that the output cannot
        // be opened.
        broken["command"]["uris"] = json!([{ "value": file, "output_file": "stdout/x" }]);
        framework.launch(&[broken]);
        framework.until("t", "TASK_FAILED");
    }
    let sandboxes = super::sandboxes(&host.path("agent"));
    assert_eq!(sandboxes.len(), 2);
    for sandbox in sandboxes {
        let id = sandbox.file_name().unwrap().to_str().unwrap();
        assert!(!groups.all().contains_key(id), "{id}");
    }
}

/// After an agent is killed, the next agent finds the containers through their record files. A
/// cgroup must therefore never be created before the file that records it.
#[test]
fn every_cgroup_is_recorded_in_a_file() {
    let groups = Groups::find("mesos");
    if !groups.is_usable() {
        return skip("needs root, and cgroups that it may create");
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    fs::remove_dir_all(host.path("agent/meta/run/containers")).unwrap();
    framework.launch(&[task("t", "true", &little())]);
    let failed = framework.until("t", "TASK_FAILED");
    let text = failed["message"].as_str().unwrap();
    assert!(text.contains("cannot write /"), "{text}");
    let sandboxes = super::sandboxes(&host.path("agent"));
    let id = sandboxes[0].file_name().unwrap().to_str().unwrap();
    assert!(!groups.all().contains_key(id), "{id}");
}

#[test]
fn the_cgroup_of_an_executor_is_removed_with_what_is_left_in_it() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let mut resources = little();
    resources.push(amount("disk", 32.0));
    let executor =
        json!({ "type": "DEFAULT", "executor_id": { "value": "e" }, "resources": resources });
    framework.launch_group(&executor, &[task("t", "sleep 1000", &little())]);
    framework.until("t", "TASK_RUNNING");
    let sandbox = super::sandboxes(&host.path("agent")).remove(0);
    let id = sandbox.file_name().unwrap().to_str().unwrap();
    let Some(group) = Groups::find("mesos").all().remove(id) else {
        return skip("needs cgroups");
    };
    // This process stands in for a task whose start was cancelled, and that has not exited yet.
    let mut left = std::process::Command::new("sleep")
        .arg("300")
        .spawn()
        .unwrap();
    fs::write(&group.procs_files()[0], left.id().to_string()).unwrap();
    framework.call("KILL", json!({ "task_id": { "value": "t" } }));
    framework.until("t", "TASK_KILLED");
    until("the group is removed", || (!group.exists()).then_some(()));
    assert!(!left.wait().unwrap().success());
}

#[test]
fn tasks_of_a_group_that_are_killed_as_they_start_leave_no_files() {
    let host = Host::start(&[]);
    let mut framework = host.framework(true);
    let names: Vec<String> = (0..32).map(|number| format!("t{number}")).collect();
    // Only a few containers start at a time, so some are starting when the first task fails.
    let mut tasks = vec![task("fails", "exit 1", &little())];
    tasks.extend(names.iter().map(|name| task(name, "sleep 1000", &little())));
    framework.launch_group(&default_executor("e"), &tasks);
    framework.until("fails", "TASK_FAILED");
    for name in &names {
        framework.until(name, "TASK_KILLED");
    }
    until("the files of all containers are deleted", || {
        let files = fs::read_dir(host.path("agent/meta/run/containers")).unwrap();
        (files.count() == 0).then_some(())
    });
}
