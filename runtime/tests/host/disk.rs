//! Tests that an agent does not fill its host's disk.

use super::{Host, sandboxes};
use crate::support::cluster::{Cluster, free_address};
use crate::support::framework::{amount, little, task};
use crate::support::{Directory, http_json, tepui, until};
use serde_json::json;
use std::fs;
use std::os::unix::fs::symlink;
use tepui_needs::skip;
use tepui_testkit::disk::SmallDisk;
use tepui_testkit::node::Node;

#[test]
fn sandboxes_go_when_they_are_old_and_not_before_their_containers_end() {
    let host = Host::start(&["--gc_delay=1secs", "--disk_watch_interval=100ms"]);
    let kept = host.path("kept");
    fs::create_dir(&kept).unwrap();
    fs::write(kept.join("file"), "kept").unwrap();
    let mut framework = host.framework(false);
    let line = format!("ln -s {} link; mkdir -p a/b; touch a/b/c", kept.display());
    framework.launch(&[
        task("lives", "sleep 1000", &little()),
        task("ends", &line, &little()),
    ]);
    framework.until("lives", "TASK_RUNNING");
    framework.until("ends", "TASK_FINISHED");
    until("one sandbox is left", || {
        (sandboxes(&host.path("agent")).len() == 1).then_some(())
    });
    let left = sandboxes(&host.path("agent"));
    assert!(
        left[0].to_str().unwrap().contains("/executors/lives/"),
        "{left:?}"
    );
    until("it is counted", || {
        (host.metric("gc/path_removals_succeeded") == 1.0).then_some(())
    });
    assert_eq!(fs::read_to_string(kept.join("file")).unwrap(), "kept");
    let shown = http_json(host.agent(), "/files/debug").unwrap().to_string();
    assert!(
        shown.contains("/executors/lives/") && !shown.contains("/executors/ends/"),
        "{shown}"
    );
    // The empty directories around the deleted sandbox are deleted as well.
    let executors = left[0].ancestors().nth(3).unwrap();
    until("one executor is left", || {
        (super::directories_in(executors).len() == 1).then_some(())
    });
}

#[test]
fn a_task_that_writes_more_than_it_requested_is_ended() {
    let host = Host::start(&["--container_disk_watch_interval=100ms"]);
    let mut framework = host.framework(false);
    let line = "dd if=/dev/zero of=file bs=1M count=3; sleep 1000";
    let mut small = little();
    small.push(amount("disk", 1.0));
    let mut roomy = little();
    roomy.push(amount("disk", 50.0));
    framework.launch(&[task("roomy", line, &roomy), task("small", line, &small)]);
    let failed = framework.until("small", "TASK_FAILED");
    assert_eq!(
        failed["reason"], "REASON_CONTAINER_LIMITATION_DISK",
        "{failed}"
    );
    let message = failed["message"].as_str().unwrap();
    assert!(
        message.starts_with("Disk usage (") && message.ends_with("quota (1MB)"),
        "{message}"
    );
    // The other task is still running, although its disk usage was measured just as often.
    framework.call("KILL", json!({ "task_id": { "value": "roomy" } }));
    framework.until("roomy", "TASK_KILLED");
}

#[test]
fn files_that_are_deleted_but_open_count() {
    let host = Host::start(&["--container_disk_watch_interval=100ms"]);
    let mut framework = host.framework(false);
    let mut small = little();
    small.push(amount("disk", 1.0));
    for (id, open) in [("own", "exec >file; rm file"), ("output", "rm stdout")] {
        let line = format!("{open}; head -c 3000000 /dev/zero; sleep 1000");
        framework.launch(&[task(id, &line, &small)]);
        let failed = framework.until(id, "TASK_FAILED");
        assert_eq!(failed["reason"], "REASON_CONTAINER_LIMITATION_DISK", "{id}");
    }
}

#[test]
fn the_quota_of_an_executor_grows_with_its_tasks() {
    let host = Host::start(&["--container_disk_watch_interval=100ms"]);
    let mut framework = host.framework(false);
    let with_disk = |id: &str, line: &str, mib: f64| {
        let mut resources = little();
        resources.push(amount("disk", mib));
        task(id, line, &resources)
    };
    let executor = json!({
        "type": "DEFAULT",
        "executor_id": { "value": "group" },
        "resources": [amount("cpus", 0.1), amount("mem", 32.0), amount("disk", 1.0)],
    });
    let small = [
        with_disk("lives", "sleep 1000", 1.0),
        with_disk("ends", "true", 1.0),
    ];
    framework.launch_group(&executor, &small);
    framework.until("ends", "TASK_FINISHED");
    let line = "dd if=/dev/zero of=file bs=1M count=10; sleep 2";
    framework.launch_group(&executor, &[with_disk("large", line, 50.0)]);
    framework.until("large", "TASK_FINISHED");
}

#[test]
fn what_previous_agents_left_is_deleted_too() {
    let mut host = Cluster::start(1, 0);
    let old = host.path("agent/slaves/S0/frameworks/f/executors/e/runs");
    fs::create_dir_all(old.join("c0")).unwrap();
    symlink("c0", old.join("latest")).unwrap();
    host.add_agent(&["--gc_delay=0secs", "--resources=cpus:1;mem:64"]);
    until("it is gone", || {
        (!host.path("agent/slaves/S0").exists()).then_some(())
    });
}

#[test]
fn standalone_containers_of_previous_agents_can_be_removed_and_expire() {
    let mut host = Host::start(&[]);
    let call = |host: &Host, kind: &str, name: &str| {
        let mut part = json!({ "container_id": { "value": name } });
        if kind == "LAUNCH_CONTAINER" {
            part["command"] = json!({ "value": "touch file" });
        }
        let mut call = json!({ "type": kind });
        call[kind.to_lowercase()] = part;
        assert_eq!(host.call_agent(&call).status, 200, "{kind}");
    };
    let file = |host: &Host, name: &str| host.path("agent/containers").join(name).join("file");
    for name in ["removed", "old"] {
        call(&host, "LAUNCH_CONTAINER", name);
        call(&host, "WAIT_CONTAINER", name);
        assert!(file(&host, name).exists());
    }
    restart(&mut host, "--gc_delay=1weeks");
    call(&host, "REMOVE_CONTAINER", "removed");
    assert!(!file(&host, "removed").exists() && file(&host, "old").exists());
    restart(&mut host, "--gc_delay=0secs");
    until("it is gone", || {
        (!file(&host, "old").exists()).then_some(())
    });
}

/// Restarts the agent with an extra flag. The new process recovers the state of the old one.
pub fn restart(host: &mut Host, flag: &str) {
    replace(host, &[super::RESOURCES, flag]);
    until("the agent serves", || http_json(host.agent(), "/version"));
}

/// Kills the agent, and starts a new one with the same work directory. Does not wait for it, since
/// it may fail to start.
pub fn replace(host: &mut Host, flags: &[&str]) {
    host.agents[0].api.0 = free_address();
    host.start_agent(0, flags);
}

/// Waits until an executor has exited, which happens some time after its last task finishes.
pub fn until_executor_ends(agent: &Node, id: &str) {
    let ends = [
        format!("/{id} exited with status"),
        format!("/{id} is over"),
    ];
    until("the executor has ended", || {
        let log = agent.log_text();
        ends.iter().any(|end| log.contains(end)).then_some(())
    });
}

/// Mounts a 64 MB disk for one test, and returns it with its directory. Returns `None` if this
/// process may not mount.
pub fn small_disk() -> Option<(SmallDisk, Directory)> {
    let directory = Directory::new();
    let disk = SmallDisk::mount(directory.path(), 64);
    let disk = disk.inspect_err(|error| skip(format!("needs root, to mount a disk: {error}")));
    Some((disk.ok()?, directory))
}

/// Replaces the agent with one that uses the 64 MB disk, and refuses tasks while less than 20 MB is
/// free.
fn small(host: &mut Host, disk: &Directory) -> Node {
    host.agents[0].kill();
    let mut command = tepui();
    command.arg("agent").arg(host.master_flag());
    command.args([
        "--resources=cpus:1;mem:64",
        "--min_free_disk_bytes=20000000",
    ]);
    let mut agent = Node::daemon(command, &free_address(), &disk.path().join("work"));
    agent.log = host.path("small.log");
    agent.start();
    agent
}

/// Waits until the small agent is active or inactive, as `wanted` specifies.
fn until_active(host: &Host, wanted: bool) {
    until("the agent is offered, or is not", || {
        let slaves = http_json(host.master(), "/slaves")?;
        let slaves = slaves["slaves"].as_array()?;
        let mut small = slaves
            .iter()
            .filter(|slave| slave["resources"]["mem"] == 64.0);
        (small.next()?["active"] == wanted).then_some(())
    });
}

#[test]
fn a_full_agent_is_not_offered_until_it_has_space_again() {
    let Some(mounted) = small_disk() else {
        return;
    };
    let disk = &mounted.1;
    let mut host = Host::start(&[]);
    let agent = small(&mut host, disk);
    until_active(&host, true);
    let ballast = disk.path().join("ballast");
    fs::write(&ballast, vec![1; 50_000_000]).unwrap();
    until_active(&host, false);
    until("operators see that the disk is full", || {
        let full = http_json(host.master(), "/tepui/v1/agents?q=state:disk-full")?;
        (full["items"][0]["state"] == "disk_full").then_some(())
    });
    fs::remove_file(&ballast).unwrap();
    until_active(&host, true);
    assert_eq!(agent.log_text().matches("takes no new tasks").count(), 1);
    let mut framework = host.framework(false);
    framework.launch(&[task("t", "true", &little())]);
    framework.until("t", "TASK_FINISHED");
}

#[test]
fn what_containers_do_not_need_is_deleted_before_tasks_are_refused() {
    let Some(mounted) = small_disk() else {
        return;
    };
    let disk = &mounted.1;
    let mut host = Host::start(&[]);
    let agent = small(&mut host, disk);
    until_active(&host, true);
    let file = disk.path().join("file");
    fs::write(&file, vec![1; 5_000_000]).unwrap();
    let mut framework = host.framework(false);
    let mut old = task("old", "head -c 15000000 /dev/zero > waste", &little());
    old["command"]["uris"] = json!([{ "value": file.to_str().unwrap(), "cache": true }]);
    framework.launch(&[old]);
    framework.until("old", "TASK_FINISHED");
    // Wait for the executor to exit. Until then its sandbox is in use, so the agent would free
    // space by deleting the fetch cache instead.
    until_executor_ends(&agent, "old");
    let work = disk.path().join("work");
    assert!(fs::read_dir(work.join("fetch")).unwrap().count() == 1);
    // Fill the disk so that the agent must free space. Deleting the old task's 20 MB sandbox frees
    // enough.
    fs::write(disk.path().join("ballast"), vec![1; 20_000_000]).unwrap();
    until("the old sandbox is gone", || {
        sandboxes(&work).is_empty().then_some(())
    });
    framework.launch(&[task("new", "true", &little())]);
    framework.until("new", "TASK_FINISHED");
    let log = agent.log_text();
    assert!(!log.contains("takes no new tasks"), "{log}");
}

#[test]
fn a_fetch_ends_at_the_space_that_must_stay_free() {
    let Some(mounted) = small_disk() else {
        return;
    };
    let disk = &mounted.1;
    let mut host = Host::start(&[]);
    let _agent = small(&mut host, disk);
    until_active(&host, true);
    let file = host.path("large");
    fs::write(&file, vec![1; 55_000_000]).unwrap();
    let mut large = task("large", "true", &little());
    large["command"]["uris"] = json!([{ "value": file }]);
    let mut framework = host.framework(false);
    framework.launch(&[large]);
    let failed = framework.until("large", "TASK_FAILED");
    let message = failed["message"].as_str().unwrap();
    assert!(message.contains("--min_free_disk_bytes"), "{message}");
}
