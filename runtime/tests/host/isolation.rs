//! Tests that containers are isolated from the host and from each other, by observing the effects
//! from inside the containers.

use super::Host;
use crate::support::framework::{Framework, amount, default_executor, little, task};
use crate::support::needs::is_root;
use crate::support::{http_json, until};
use serde_json::{Value, json};
use std::fs;

/// Uses 100 MB of memory in a child process, and continues when the kernel kills that child.
const HUNGRY: &str = "head -c 100000000 /dev/zero | tail; touch survived; sleep 1000";

fn assert_memory_ran_out(host: &Host, status: &Value) {
    assert_eq!(
        status["reason"], "REASON_CONTAINER_LIMITATION_MEMORY",
        "{status}"
    );
    let message = status["message"].as_str().unwrap();
    assert!(message.starts_with("Memory limit exceeded: "), "{message}");
    let resource = &status["limitation"]["resources"][0];
    assert_eq!(resource["name"], "mem", "{status}");
    assert!(
        resource["scalar"]["value"].as_f64().unwrap() > 30.0,
        "{status}"
    );
    host.nothing_runs();
}

/// A task with a custom executor that runs this shell command.
fn custom(framework: &Framework, name: &str, line: &str) -> Value {
    let mut custom = task(name, "", &little());
    custom.as_object_mut().unwrap().remove("command");
    custom["executor"] = json!({
        "executor_id": { "value": name },
        "framework_id": { "value": framework.id },
        "command": { "value": line },
        "resources": little(),
    });
    custom
}

#[test]
fn a_container_that_uses_too_much_memory_ends() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        framework.launch(&[task("single", HUNGRY, &little())]);
        let failed = framework.until("single", "TASK_FAILED");
        assert_memory_ran_out(&host, &failed);

        let custom = custom(&framework, "custom", HUNGRY);
        framework.launch(&[custom]);
        let failed = framework.until("custom", "TASK_FAILED");
        assert_eq!(failed["source"], "SOURCE_AGENT");
        assert_memory_ran_out(&host, &failed);

        // The tasks of a group share the limit of their executor, unless they have their own.
        let executor = json!({
            "type": "DEFAULT",
            "executor_id": { "value": "group" },
            "resources": [amount("cpus", 0.1), amount("mem", 200.0), amount("disk", 32.0)],
        });
        let mut limited = task("limited", HUNGRY, &little());
        let own = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
        limited["container"] = own;
        framework.launch_group(&executor, &[limited]);
        let failed = framework.until("limited", "TASK_FAILED");
        assert_memory_ran_out(&host, &failed);
    }
}

#[test]
fn a_group_that_uses_too_much_memory_ends_as_a_whole() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let executor = default_executor("group");
    let greedy = task("greedy", HUNGRY, &little());
    framework.launch_group(&executor, &[greedy, task("idle", "sleep 1000", &little())]);
    let failed = framework.until("greedy", "TASK_FAILED");
    assert_memory_ran_out(&host, &failed);
}

#[test]
fn a_container_has_only_what_it_needs() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let file = host.path("seen");
    let line = "ls /proc | grep -c '^[0-9]'; readlink /proc/self/ns/ipc; \
                grep -E 'NoNewPrivs|Seccomp:' /proc/self/status; \
                mount -t tmpfs x /mnt 2>&1 | head -1; mknod disk b 8 0; cat disk";
    let line = format!("({line}) > {} 2>&1", file.display());
    framework.launch(&[task("t", &line, &little())]);
    framework.until("t", "TASK_FAILED");
    let seen = fs::read_to_string(&file).unwrap();
    let lines: Vec<&str> = seen.lines().collect();
    assert!(
        lines[0].parse::<u32>().unwrap() < 10,
        "it sees other processes: {seen}"
    );
    let ours = fs::read_link("/proc/self/ns/ipc").unwrap();
    assert_ne!(lines[1], ours.to_str().unwrap());
    assert_eq!((lines[2], lines[3]), ("NoNewPrivs:\t1", "Seccomp:\t2"));
    assert!(seen.contains("disk: Operation not permitted"), "{seen}");
}

#[test]
fn tasks_are_root_only_if_the_operator_allows_it() {
    if !is_root() {
        return;
    }
    let host = Host::start(&["--task_users=ordinary"]);
    for checkpoint in [false, true] {
        let mut framework = host.framework(checkpoint);
        framework.launch(&[task("root", "true", &little())]);
        let failed = framework.until("root", "TASK_FAILED");
        assert_eq!(failed["reason"], "REASON_CONTAINER_LAUNCH_FAILED");
        let message = failed["message"].as_str().unwrap();
        assert!(message.contains("--task_users=root"), "{message}");
        let mut other = task("other", "test $(id -u) != 0", &little());
        other["command"]["user"] = "nobody".into();
        framework.launch(&[other]);
        framework.until("other", "TASK_FINISHED");
    }
}

#[test]
fn a_protection_can_be_switched_off() {
    if !is_root() {
        return;
    }
    let host = Host::start(&["--no_isolation=memory,seccomp", "--isolation=posix/cpu"]);
    let mut framework = host.framework(false);
    let line = "head -c 100000000 /dev/zero | tail -c 1 > file; test -s file && \
                grep 'Seccomp:.0' /proc/self/status && grep 'NoNewPrivs:.1' /proc/self/status";
    framework.launch(&[task("t", line, &little())]);
    framework.until("t", "TASK_FINISHED");
    let flags = http_json(host.agent(), "/flags").unwrap();
    let flag = |name: &str| flags["flags"][name].as_str().unwrap().to_owned();
    assert_eq!(
        flag("no_isolation"),
        "memory, seccomp (switched off by --no_isolation)"
    );
    assert!(flag("isolation").contains("cgroups/cpu"));
}

#[test]
fn the_limits_and_the_use_of_a_container_are_shown() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let first = custom(&framework, "e", "sleep 1000");
    framework.launch(std::slice::from_ref(&first));
    let statistics = || {
        let containers = http_json(host.agent(), "/monitor/statistics")?;
        let used = containers[0]["statistics"].clone();
        used["mem_total_bytes"].is_u64().then_some(used)
    };
    let with_one = until("its container runs", statistics);
    assert_eq!(with_one["mem_limit_bytes"], 64 << 20);
    assert!(with_one["cpus_user_time_secs"].is_number(), "{with_one}");

    let inner = task("inner", "sleep 1000", &little());
    let executor = default_executor("group");
    framework.launch_group(&executor, &[inner]);
    framework.until("inner", "TASK_RUNNING");
    let asked = json!({ "type": "GET_CONTAINERS", "get_containers": { "show_nested": true } });
    let answer: Value = serde_json::from_slice(&host.call_agent(&asked).body).unwrap();
    let containers = answer["get_containers"]["containers"].as_array().unwrap();
    let nested = containers
        .iter()
        .find(|one| !one["container_id"]["parent"].is_null());
    let used = &nested.unwrap()["resource_statistics"];
    assert!(!used["timestamp"].is_null(), "{used}");
}
