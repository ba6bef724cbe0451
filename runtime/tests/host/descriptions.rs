//! Tests that a task either gets everything that its description requests, or does not run. The
//! effects are checked from inside the task.

use super::Host;
use crate::support::framework::{default_executor, little, task};
use crate::support::needs::is_root;
use serde_json::{Value, json};
use std::fs;

/// Runs a command task and a task group with this `ContainerInfo`. Both must succeed.
fn succeeds(host: &Host, line: &str, container: &Value) {
    let mut framework = host.framework(false);
    let mut single = task("single", line, &little());
    single["container"] = container.clone();
    framework.launch(&[single]);
    framework.until("single", "TASK_FINISHED");
    let mut grouped = task("grouped", line, &little());
    grouped["container"] = container.clone();
    framework.launch_group(&groups(), &[grouped]);
    framework.until("grouped", "TASK_FINISHED");
}

/// Launches a command task with this `ContainerInfo`, and returns the reason why it is refused.
fn refused(host: &Host, container: &Value) -> String {
    let mut framework = host.framework(false);
    let mut single = task("refused", "true", &little());
    single["container"] = container.clone();
    framework.launch(&[single]);
    let failed = framework.until("refused", "TASK_FAILED");
    assert_eq!(
        failed["reason"], "REASON_CONTAINER_LAUNCH_FAILED",
        "{failed}"
    );
    failed["message"].as_str().unwrap().to_owned()
}

fn groups() -> Value {
    default_executor("groups")
}

#[test]
fn volumes_are_mounted() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let [data, fixed] = ["data", "fixed"].map(|name| directory.path().join(name));
    fs::create_dir(&data).unwrap();
    fs::create_dir(&fixed).unwrap();
    fs::write(fixed.join("file"), "old").unwrap();
    let allowed = format!(
        "--host_path_volumes={},{}:ro",
        data.display(),
        fixed.display()
    );
    let host = Host::start(&[&allowed]);
    let volume = |mode: &str, path: &str, from: &std::path::Path| {
        let from = from.display().to_string();
        json!({ "mode": mode, "container_path": path, "host_path": from })
    };
    let secret = json!({ "mode": "RO", "container_path": "key", "source": {
        "type": "SECRET", "secret": { "type": "VALUE", "value": { "data": "c2VjcmV0" } },
    } });
    let container = json!({ "type": "MESOS", "volumes": [
        volume("RW", "shared", &data),
        volume("RO", "read", &data),
        volume("RO", "fixed", &fixed),
        secret,
    ] });
    let line = "echo new >> shared/file && ! touch read/file2 && grep -q new read/file && \
                ! touch fixed/file && grep -q old fixed/file && test $(cat key) = secret && \
                stat -f key | grep -q tmpfs";
    succeeds(&host, line, &container);
    assert_eq!(fs::read_to_string(data.join("file")).unwrap(), "new\nnew\n");

    let etc = json!({ "type": "MESOS", "volumes": [volume("RO", "etc", "/etc".as_ref())] });
    let why = refused(&host, &etc);
    assert!(why.contains("add it to --host_path_volumes"), "{why}");
    let escapes = data.join("../fixed");
    let escapes = json!({ "type": "MESOS", "volumes": [volume("RW", "x", &escapes)] });
    assert!(refused(&host, &escapes).contains("without '..'"));
    let fixed = json!({ "type": "MESOS", "volumes": [volume("RW", "x", &fixed)] });
    assert!(refused(&host, &fixed).contains("use the mode RO"));
    // A symlink must not escape from the allowed directory either.
    std::os::unix::fs::symlink("/etc", data.join("link")).unwrap();
    let link = data.join("link/ssl");
    let link = json!({ "type": "MESOS", "volumes": [volume("RW", "x", &link)] });
    refused(&host, &link);
}

#[test]
fn tasks_of_a_group_share_directories() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let shared = json!({ "type": "MESOS", "volumes": [{ "mode": "RW", "container_path": "common",
        "source": { "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": "all" } },
    }] });
    let tasks = [
        "echo hi > common/file",
        "until grep -q hi common/file; do sleep 0.01; done",
    ];
    let tasks = ["writes", "reads"].iter().zip(tasks).map(|(name, line)| {
        let mut task = task(name, line, &little());
        task["container"] = shared.clone();
        task
    });
    framework.launch_group(&groups(), &tasks.collect::<Vec<_>>());
    framework.until("reads", "TASK_FINISHED");
    // Disconnect this framework, or it would hold the offers that the next framework needs.
    drop(framework);
    assert!(refused(&host, &shared).contains("only works for nested container"));
}

#[test]
fn privileges_and_limits_match_the_description() {
    if !is_root() {
        return;
    }
    let profiles = tempfile::tempdir().unwrap();
    let profile = r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[
        {"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}"#;
    fs::write(profiles.path().join("no-folders.json"), profile).unwrap();
    let directory = format!("--seccomp_config_dir={}", profiles.path().display());
    let host = Host::start(&[&directory]);
    let linux = |info: Value| json!({ "type": "MESOS", "linux_info": info });
    let few =
        json!({ "effective_capabilities": { "capabilities": ["NET_BIND_SERVICE", "CHOWN"] } });
    succeeds(
        &host,
        "grep -q 'CapEff:.*0000000000000401$' /proc/self/status",
        &linux(few),
    );
    let none = json!({ "effective_capabilities": {} });
    succeeds(
        &host,
        "grep -q 'CapEff:.*0000000000000000$' /proc/self/status",
        &linux(none),
    );
    let shm = json!({ "ipc_mode": "PRIVATE", "shm_size": 7 });
    succeeds(&host, "df -k /dev/shm | grep -q ' 7168 '", &linux(shm));
    let seccomp = json!({ "seccomp": { "profile_name": "no-folders.json" } });
    succeeds(&host, "! mkdir x && touch x", &linux(seccomp));
    let seccomp = json!({ "seccomp": { "unconfined": true } });
    succeeds(
        &host,
        "grep -q 'Seccomp:.0' /proc/self/status",
        &linux(seccomp),
    );
    let share = json!({ "share_pid_namespace": true });
    let pid = std::process::id();
    succeeds(
        &host,
        &format!("test -e /proc/{pid}/cmdline"),
        &linux(share),
    );
    let limits = json!({ "type": "MESOS", "rlimit_info": { "rlimits": [
        { "type": "RLMT_NOFILE", "soft": 99, "hard": 100 },
    ] } });
    succeeds(
        &host,
        "test $(ulimit -n) = 99 && test $(ulimit -H -n) = 100",
        &limits,
    );
    let named = json!({ "type": "MESOS", "hostname": "web-1" });
    succeeds(
        &host,
        "test $(cat /proc/sys/kernel/hostname) = web-1",
        &named,
    );

    for (info, expected) in [
        (json!({ "shm_size": 7 }), "when the IPC mode is `PRIVATE`"),
        (json!({ "seccomp": {} }), "Missing Seccomp profile name"),
        (
            json!({ "seccomp": { "profile_name": "../x" } }),
            "is not a valid name for a Seccomp profile",
        ),
    ] {
        let why = refused(&host, &linux(info));
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn ordinary_tasks_gain_no_privileges() {
    if !is_root() {
        return;
    }
    let host = Host::start(&["--task_users=ordinary"]);
    let priority = json!({ "type": "MESOS", "rlimit_info": { "rlimits": [
        { "type": "RLMT_RTPRIO", "soft": 99, "hard": 99 },
    ] } });
    let mut framework = host.framework(false);
    let mut greedy = task("greedy", "true", &little());
    greedy["container"] = priority;
    greedy["command"]["user"] = json!("nobody");
    framework.launch(&[greedy]);
    let failed = framework.until("greedy", "TASK_FAILED");
    let why = failed["message"].as_str().unwrap();
    assert!(why.contains("could delay other tasks"), "{why}");
    // Disconnect this framework, or it would hold the offers that the next framework needs.
    drop(framework);
    for (info, expected) in [
        (
            json!({ "effective_capabilities": { "capabilities": ["SYS_ADMIN"] } }),
            "SYS_ADMIN",
        ),
        (
            json!({ "seccomp": { "unconfined": true } }),
            "--task_users=root",
        ),
        (json!({ "share_pid_namespace": true }), "--task_users=root"),
        (json!({ "ipc_mode": "SHARE_PARENT" }), "--task_users=root"),
    ] {
        let mut framework = host.framework(false);
        let mut single = task("t", "true", &little());
        single["command"]["user"] = "nobody".into();
        single["container"] = json!({ "type": "MESOS", "linux_info": info });
        framework.launch(&[single]);
        let failed = framework.until("t", "TASK_FAILED");
        let why = failed["message"].as_str().unwrap();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_task_may_use_more_than_it_requested_if_it_says_so() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "head -c 50000000 /dev/zero | tail -c 49000000 | tail -c 1 > file";
    let limits = json!({ "mem": { "value": 300.0 }, "cpus": { "value": "Infinity" } });
    let mut single = task("single", line, &little());
    single["limits"] = limits.clone();
    framework.launch(&[single]);
    framework.until("single", "TASK_FINISHED");
    let mut grouped = task("grouped", line, &little());
    grouped["limits"] = limits;
    grouped["container"] = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
    framework.launch_group(&groups(), &[grouped]);
    framework.until("grouped", "TASK_FINISHED");
}
