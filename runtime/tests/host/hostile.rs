//! Misbehaving tasks, registries and engines: the damage is bounded, and the agent keeps working.

use super::Host;
use crate::support::framework::{Framework, amount, little, task};
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_isolation::cgroup::Groups;
use tepui_needs::skip;

/// A fork bomb that starts once the file `go` exists.
const BOMB: &str = "until [ -e go ]; do sleep 0.01; done; \
    export bomb='while true; do sh -c \"$bomb\" & done'; sh -c \"$bomb\" & exec sleep 1000";

/// Checks that the agent can still run tasks.
fn still_runs_tasks(framework: &mut Framework) {
    framework.launch(&[task("next", "exit 3", &little())]);
    let failed = framework.until("next", "TASK_FAILED");
    assert_eq!(failed["message"], "Command exited with status 3");
}

fn kill(framework: &mut Framework, id: &str) {
    let no_grace = json!({ "task_id": { "value": id },
                           "kill_policy": { "grace_period": { "nanoseconds": 0 } } });
    framework.call("KILL", no_grace);
    framework.until(id, "TASK_KILLED");
}

#[test]
fn a_fork_bomb_is_ended_and_harms_no_other_task() {
    if !is_root() {
        return;
    }
    let host = Host::start(&[]);
    let mut framework = host.framework(true);
    let roomy = [amount("cpus", 0.1), amount("mem", 1024.0)];
    framework.launch(&[task("bomb", BOMB, &roomy)]);
    framework.until("bomb", "TASK_RUNNING");
    let sandbox = super::sandboxes(&host.path("agent")).remove(0);
    let Some(group) = group_that_limits_processes(&sandbox) else {
        return skip("needs cgroups with the pids controller");
    };
    // Lower the process limit for this test. All processes of the fork bomb are runnable, so with
    // the agent's own limit the host's load average would rise into the hundreds.
    fs::write(group.join("pids.max"), "201").unwrap();
    fs::write(sandbox.join("go"), "").unwrap();
    until("the kernel has refused a process", || {
        let events = fs::read_to_string(group.join("pids.events")).unwrap();
        let peak = fs::read_to_string(group.join("pids.peak")).unwrap_or_default();
        (events.trim() != "max 0" || peak.trim() == "201").then_some(())
    });
    still_runs_tasks(&mut framework);
    kill(&mut framework, "bomb");
    host.nothing_runs();
}

#[test]
fn a_task_may_close_its_files() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "exec <&- >&- 2>&-; test -e /proc/1 && exit 7";
    framework.launch(&[task("t", line, &little())]);
    let failed = framework.until("t", "TASK_FAILED");
    assert_eq!(failed["message"], "Command exited with status 7");
}

#[test]
fn ids_never_become_paths_elsewhere() {
    let host = Host::start(&[]);
    let mut framework = host.framework(true);
    let outside = host.path("agent/outside");
    for id in ["../../../../../../outside", "a/b", "..", "."] {
        framework.launch(&[task(id, "true", &little())]);
        let refused = framework.until(id, "TASK_ERROR");
        assert_eq!(refused["reason"], "REASON_TASK_INVALID", "{refused}");
        let mut custom = task("t", "", &little());
        custom.as_object_mut().unwrap().remove("command");
        custom["executor"] = json!({
            "executor_id": { "value": id },
            "framework_id": { "value": framework.id },
            "command": { "value": "true" },
            "resources": little(),
        });
        framework.launch(&[custom]);
        framework.until("t", "TASK_ERROR");
    }
    assert!(!outside.exists());
    still_runs_tasks(&mut framework);
}

/// Creates malicious archives. `links.tar` contains a symlink to `outside`, followed by a file
/// whose path leads through that symlink. `link.tar` and `file.tar` each contain one of these two
/// members.
fn make_archives(directory: &Path, outside: &Path) {
    let within = directory.join("within");
    fs::create_dir(&within).unwrap();
    let tar = |own: &str, member: &str| {
        for archive in [own, "links.tar"] {
            let mut tar = Command::new("tar");
            let tar = tar.args(["-rf", archive, "-C", "within", member]);
            assert!(tar.current_dir(directory).status().unwrap().success());
        }
    };
    symlink(outside, within.join("link")).unwrap();
    tar("link.tar", "link");
    fs::remove_file(within.join("link")).unwrap();
    fs::create_dir(within.join("link")).unwrap();
    fs::write(within.join("link/file"), "from the archive").unwrap();
    tar("file.tar", "link/file");
}

#[test]
fn an_archive_writes_nothing_behind_its_links() {
    let host = Host::start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let outside = directory.path().join("outside");
    fs::create_dir(&outside).unwrap();
    let mut framework = host.framework(false);
    make_archives(directory.path(), &outside);
    let mut is_contained = |id: &str, archives: &[&str]| {
        let uri = |name: &&str| json!({ "value": directory.path().join(name) });
        let mut hostile = task(id, "true", &little());
        hostile["command"]["uris"] = archives.iter().map(uri).collect();
        framework.launch(&[hostile]);
        has_finished(&mut framework, id);
        fs::read_dir(&outside).unwrap().count() == 0
    };
    assert!(is_contained("one", &["links.tar"]));
    if is_root() {
        assert!(is_contained("two", &["link.tar", "file.tar"]));
    }
}

/// While containers start, the volume's directory is repeatedly swapped with a symlink to a
/// directory that the operator does not allow.
#[test]
fn a_volume_is_never_one_that_the_operator_does_not_allow() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    for name in ["shared", "shared/data", "secret"] {
        fs::create_dir(path(name)).unwrap();
    }
    fs::write(path("secret/key"), "").unwrap();
    symlink(path("secret"), path("shared/link")).unwrap();
    let host = Host::start(&[&format!("--host_path_volumes={}", path("shared").display())]);
    let mut framework = host.framework(false);
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !ended.load(Ordering::Relaxed) {
                exchange(&path("shared/data"), &path("shared/link"));
            }
        });
        let mut mounted = 0;
        for number in 0..40 {
            let id = format!("t{number}");
            let mut reads = task(&id, "test ! -e data/key", &little());
            reads["container"] = json!({ "type": "MESOS", "volumes": [{
                "mode": "RW", "container_path": "data", "host_path": path("shared/data"),
            }] });
            framework.launch(&[reads]);
            mounted += usize::from(has_finished(&mut framework, &id));
        }
        ended.store(true, Ordering::Relaxed);
        println!("{mounted} of 40 tasks had the volume");
    });
}

#[test]
fn a_link_in_a_writable_directory_leads_around_no_rule() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    for name in ["shared", "shared/read", "shared/plain", "secret"] {
        fs::create_dir(path(name)).unwrap();
    }
    symlink(path("secret"), path("shared/allowed")).unwrap();
    symlink("read", path("shared/write")).unwrap();
    let rules = ["shared", "shared/allowed", "shared/read:ro"].map(path);
    let host = Host::start(&[&format!("--host_path_volumes={}", rules.join(","))]);
    let mut framework = host.framework(false);
    for (name, is_mounted) in [("allowed", false), ("write", false), ("plain", true)] {
        let mut mounts = task(name, "true", &little());
        mounts["container"] = json!({ "type": "MESOS", "volumes": [{
            "mode": "RW", "container_path": "data", "host_path": path(&format!("shared/{name}")),
        }] });
        framework.launch(&[mounts]);
        assert_eq!(has_finished(&mut framework, name), is_mounted, "{name}");
    }
}

fn exchange(one: &Path, other: &Path) {
    let flags = rustix::fs::RenameFlags::EXCHANGE;
    let one = (rustix::fs::CWD, one);
    let other = (rustix::fs::CWD, other);
    rustix::fs::renameat_with(one.0, one.1, other.0, other.1, flags).unwrap();
}

/// Whether the task ran. If it did not, the agent must have refused it.
fn has_finished(framework: &mut Framework, id: &str) -> bool {
    loop {
        let status = framework.until_any(id);
        if status["state"] == "TASK_FINISHED" {
            return true;
        }
        if status["state"] == "TASK_FAILED" {
            assert_eq!(
                status["reason"], "REASON_CONTAINER_LAUNCH_FAILED",
                "{status}"
            );
            return false;
        }
    }
}

#[test]
fn a_task_is_killed_while_its_registry_stalls() {
    if !is_root() {
        return;
    }
    let registry = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = registry.local_addr().unwrap();
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let mut stalled = task("t", "true", &little());
    stalled["container"] = json!({ "type": "MESOS", "mesos": { "image": {
        "type": "DOCKER", "docker": { "name": format!("{address}/never:1") },
    } } });
    framework.launch(&[stalled]);
    // Accept the agent's connection, but never respond.
    let _connection = registry.accept().unwrap();
    until("the pull reports that it is waiting", || {
        let sandbox = super::sandboxes(&host.path("agent")).pop()?;
        let text = fs::read_to_string(sandbox.join("stderr")).ok()?;
        text.contains("waiting for the registry").then_some(())
    });
    still_runs_tasks(&mut framework);
    kill(&mut framework, "t");
}

#[test]
fn an_engine_that_hangs_delays_only_its_own_tasks() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let _engine = UnixListener::bind(&socket).unwrap();
    let host = Host::start(&[&format!("--docker_socket={}", socket.display())]);
    let mut framework = host.framework(true);
    let mut stalled = task("t", "true", &[amount("cpus", 0.1), amount("mem", 32.0)]);
    stalled["container"] = json!({ "type": "DOCKER", "docker": { "image": "never:1" } });
    framework.launch(&[stalled]);
    let starting: Value = framework.until("t", "TASK_STARTING");
    assert!(starting["reason"].is_null(), "{starting}");
    still_runs_tasks(&mut framework);
    kill(&mut framework, "t");
}

/// The cgroup in which the agent set the process limit for this sandbox's container.
fn group_that_limits_processes(sandbox: &Path) -> Option<PathBuf> {
    let id = sandbox.file_name()?.to_str()?;
    let files = Groups::find("mesos").all().remove(id)?.procs_files();
    let groups = files.iter().flat_map(|file| file.ancestors());
    let mut own = groups.filter(|group| group.ends_with(id));
    let group = own.find(|group| group.join("pids.max").exists())?;
    let limit = fs::read_to_string(group.join("pids.max")).unwrap();
    assert_eq!(limit.trim(), "4096");
    Some(group.to_owned())
}
