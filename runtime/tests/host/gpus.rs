//! Tests that each GPU is accessible to only one task. The tests create device files for GPUs that
//! the host does not have, since the kernel still enforces whether a task may open them.

use super::images::{container, image, is_possible};
use super::installed::Registry;
use super::{Host, sandboxes, through};
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, amount, default_executor, little, task};
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;

/// Device numbers that no real GPU uses.
const NUMBERS: [u32; 2] = [197, 198];

/// Replaces `/dev` by a copy with the devices [`NUMBERS`]. `$0` is an empty directory.
const OWN_DEVICES: &str = "set -e; mount -t tmpfs -o mode=755 tmpfs \"$0\"; cd \"$0\"; \
     cp -ax /dev/. .; mount --bind /dev/pts pts; mount --bind /dev/shm shm; \
     for n in 197 198; do mknod -m 666 nvidia$n c 195 $n; done; \
     cd /; mount --rbind \"$0\" /dev; exec \"$@\"";

/// A host on which only this test's agent sees the fake devices. Otherwise the agents of other
/// tests would detect them too, and would then be offered only to frameworks that accept GPUs.
fn host() -> Host {
    host_after("")
}

/// Like `host`, but first runs `script` in the agent's mount namespace.
fn host_after(script: &str) -> Host {
    let mut cluster = Cluster::start(1, 0);
    let devices = cluster.path("dev");
    fs::create_dir(&devices).unwrap();
    let devices = devices.to_str().unwrap();
    let script = format!("{script}{OWN_DEVICES}");
    let outer = ["unshare", "--mount", "sh", "-c", &script, devices];
    let flags = [super::RESOURCES, "--nvidia_gpu_devices=197,198"];
    cluster.add_agent_with(|agent| through(&outer, &agent), &flags);
    Host(cluster)
}

/// Which of the GPUs a task could open.
fn opened(host: &Host, framework: &mut Framework, id: &str) -> Vec<u32> {
    framework.until(id, "TASK_RUNNING");
    let part = format!("/executors/{id}/");
    let all = sandboxes(&host.path("agent"));
    let sandbox = all
        .into_iter()
        .find(|path| path.to_str().unwrap().contains(&part))
        .unwrap();
    let text = until("the task has tried all", || {
        let text = fs::read_to_string(sandbox.join("stderr")).unwrap_or_default();
        (text.matches("/dev/nvidia").count() >= 2).then_some(text)
    });
    let may_open = |number: &u32| {
        let line = text
            .lines()
            .find(|line| line.contains(&format!("/dev/nvidia{number}")));
        // Opening always fails, because the device has no driver. Only this error means that access
        // was denied.
        !line.unwrap().contains("Operation not permitted")
    };
    NUMBERS.into_iter().filter(may_open).collect()
}

/// A framework that receives offers of GPUs.
fn framework(host: &Host) -> Framework {
    let info = json!({
        "user": "root",
        "name": "gpus",
        "checkpoint": true,
        "capabilities": [{ "type": "GPU_RESOURCES" }],
    });
    Framework::subscribe(host.master(), &info)
}

/// Launches a task on the next offer that has GPUs. Offers made before the GPUs were freed are
/// declined.
fn launch_on_gpus(framework: &mut Framework, mut task: Value) {
    let offer = until("GPUs are offered", || {
        let offer = framework.offer();
        let resources = offer["resources"].as_array().unwrap();
        if resources.iter().any(|resource| resource["name"] == "gpus") {
            return Some(offer);
        }
        framework.accept(&offer, &json!([]));
        None
    });
    task["agent_id"] = offer["agent_id"].clone();
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } });
    framework.accept(&offer, &json!([launch]));
}

#[test]
fn each_task_has_gpus_of_its_own() {
    if !is_root() {
        return;
    }
    let host = host();
    let mut framework = framework(&host);
    let line = "for n in 197 198; do cat /dev/nvidia$n; done; sleep 1000";
    let with_gpu = |id: &str| -> Value {
        let mut resources = little();
        resources.push(amount("gpus", 1.0));
        task(id, line, &resources)
    };
    framework.launch(&[with_gpu("a"), with_gpu("b"), task("c", line, &little())]);
    let mut found = ["a", "b", "c"].map(|id| opened(&host, &mut framework, id));
    found.sort();
    assert_eq!(found, [vec![], vec![197], vec![198]]);
}

/// A running executor receives GPUs for a new task and releases them afterwards, while its other
/// tasks keep running.
#[test]
fn a_running_executor_gets_gpus_and_returns_them() {
    if !is_root() {
        return;
    }
    let host = host();
    let mut framework = framework(&host);
    let executor = default_executor("group");
    let with_gpus = |id: &str| -> Value {
        let mut resources = little();
        resources.push(amount("gpus", 2.0));
        let line = "! cat /dev/nvidia197 /dev/nvidia198 2>&1 | grep 'not permitted'";
        task(id, line, &resources)
    };
    framework.launch_group(&executor, &[task("lives", "sleep 1000", &little())]);
    framework.until("lives", "TASK_RUNNING");
    framework.launch_group(&executor, &[with_gpus("late")]);
    framework.until("late", "TASK_FINISHED");
    launch_on_gpus(&mut framework, with_gpus("next"));
    framework.until("next", "TASK_FINISHED");
    let line = "cat /dev/nvidia197 2>&1 | grep 'not permitted'";
    framework.launch_group(&executor, &[task("without", line, &little())]);
    framework.until("without", "TASK_FINISHED");
}

/// A script that adds fake GPU driver files to `/usr`. One of the libraries is 32-bit.
const DRIVER: &str = r#"set -e; mkdir "$0.usr"; cd "$0.usr"; mkdir bin lib
    printf '\177ELF\2cuda' >lib/libcuda.so.1.2; ln -s libcuda.so.1.2 lib/libcuda.so.1
    printf '\177ELF\1' >lib/libnvidia-ml.so.1
    printf '#!/bin/sh\necho listed' >bin/nvidia-smi
    printf '#!/bin/sh\ntest $1 = -u && mknod /dev/nvidia-uvm c 195 199' >bin/nvidia-modprobe
    chmod -R 755 .; mount -t overlay -o "lowerdir=$PWD:/usr" overlay /usr; "#;

#[test]
fn an_image_with_a_gpu_gets_the_hosts_driver() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let host = host_after(DRIVER);
    let mut framework = framework(&host);
    let line = "test -c /dev/nvidia-uvm && test $(nvidia-smi) = listed && cd $LD_LIBRARY_PATH && \
                grep -q cuda libcuda.so.1 && ! test -e libnvidia-ml.so.1 && \
                grep -q cuda $LIBRARY_PATH/libcuda.so";
    let mut resources = little();
    resources.push(amount("gpus", 1.0));
    let without = task("without", "! test -e /usr/local/nvidia", &little());
    for mut task in [task("with", line, &resources), without] {
        task["container"] = container(&image);
        framework.launch(std::slice::from_ref(&task));
        framework.until(task["task_id"]["value"].as_str().unwrap(), "TASK_FINISHED");
    }
}

#[test]
fn a_part_of_a_gpu_is_rejected() {
    if !is_root() {
        return;
    }
    let host = host();
    let mut framework = framework(&host);
    let mut resources = little();
    resources.push(amount("gpus", 0.5));
    framework.launch(&[task("half", "true", &resources)]);
    let ended = framework.until("half", "TASK_ERROR");
    assert!(
        ended["message"].as_str().unwrap().contains("integer"),
        "{ended}"
    );
}
