//! Containers with the root file system of an image, from a registry on loopback.

use super::Host;
use super::disk::small_disk;
use super::installed::{Builder, Registry};
use crate::support::framework::{default_executor, little, task};
use crate::support::needs::{available, is_root};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use tepui_isolation::cgroup::Groups;
use tepui_needs::skip;

/// Creates a temporary directory with busybox and symlinks to it, which provide a shell and other
/// basic programs for an image.
pub fn programs() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    // Make the directory readable by all users, because it keeps this mode when it is packed into
    // an image.
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    fs::copy("/usr/bin/busybox", path.join("busybox")).unwrap();
    for name in [
        "sh", "cat", "id", "ls", "sleep", "test", "touch", "grep", "hostname", "head", "httpd",
    ] {
        symlink("busybox", path.join(name)).unwrap();
    }
    directory
}

/// An image with a shell, whose user is `web` with the id 7.
pub fn image(registry: &Registry) -> String {
    let builder = Builder::new();
    builder
        .insert(programs().path(), "/bin")
        .write(
            "/etc/passwd",
            "root:x:0:0::/root:/bin/sh\nweb:x:7:8::/home/web:/bin/sh\n",
        )
        .write("/etc/of-image", "yes\n")
        .configure(&["--config.user", "web", "--config.env", "OF_IMAGE=yes"])
        .configure(&["--config.entrypoint", "/bin/sh"])
        .configure(&[
            "--config.cmd",
            "-c",
            "--config.cmd",
            "echo > $MESOS_SANDBOX/default",
        ]);
    registry.push(&builder, "lib/web:1", &[])
}

pub fn container(image: &str) -> Value {
    json!({ "type": "MESOS", "mesos": { "image": {
        "type": "DOCKER", "docker": { "name": image },
    } } })
}

pub fn is_possible() -> bool {
    is_root() && available(&["docker-registry", "umoci", "skopeo", "busybox"])
}

#[test]
fn an_init_system_is_process_1() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let builder = Builder::new();
    builder
        .insert(programs().path(), "/bin")
        .write("/entry", "test $$ = 1\n")
        .configure(&["--config.env", "S6_VERBOSITY=1"])
        .configure(&["--config.entrypoint", "/bin/sh", "--config.cmd", "/entry"]);
    let image = registry.push(&builder, "lib/s6:1", &[]);
    let host = Host::start(&["--containerizers=mesos"]);
    let mut framework = host.framework(false);
    let mut tasks = [
        ("found", ""),
        ("chosen", "test $$ = 1"),
        ("usual", "test $$ = 2"),
    ]
    .map(|(id, line)| {
        let mut task = task(id, line, &little());
        task["container"] = container(&image);
        task
    });
    tasks[0]["command"] = json!({ "shell": false });
    tasks[1]["container"] = json!({ "type": "DOCKER", "docker": {
        "image": image, "parameters": [{ "key": "init", "value": "false" }],
    } });
    for task in tasks {
        framework.launch(std::slice::from_ref(&task));
        framework.until(task["task_id"]["value"].as_str().unwrap(), "TASK_FINISHED");
    }
}

#[test]
fn a_task_runs_in_its_image() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let host = Host::start(&["--task_users=ordinary"]);
    let line = "test $(id -u) = 7 && test $OF_IMAGE = yes && test $(cat /etc/of-image) = yes && \
                ! test -e /usr/bin/env && test $MESOS_SANDBOX = /mnt/mesos/sandbox && \
                echo hi > $MESOS_SANDBOX/file && ! touch /etc/of-image && test -e /proc/1/stat";
    let mut framework = host.framework(false);
    let mut single = task("single", line, &little());
    single["container"] = container(&image);
    framework.launch(&[single.clone()]);
    framework.until("single", "TASK_FINISHED");
    let sandbox = super::sandboxes(&host.path("agent")).remove(0);
    let file = fs::metadata(sandbox.join("file")).unwrap();
    assert_eq!((file.uid(), file.gid()), (2_000_000_007, 2_000_000_008));
    let progress = fs::read_to_string(sandbox.join("stderr")).unwrap();
    assert!(progress.contains(&format!("Pulling {image}")), "{progress}");

    // Root inside an image maps to an unprivileged user on the host.
    single["task_id"]["value"] = "root".into();
    single["command"] = json!({ "user": "root",
        "value": "test $(id -u) = 0 && touch /etc/of-image && touch $MESOS_SANDBOX/file" });
    framework.launch(&[single]);
    framework.until("root", "TASK_FINISHED");
    let sandbox = super::sandboxes(&host.path("agent"));
    let owners = sandbox
        .iter()
        .map(|sandbox| fs::metadata(sandbox.join("file")).unwrap().uid());
    assert!(owners.into_iter().any(|uid| uid == 2_000_000_000));

    // Without a command, the task runs the image's default command.
    let mut by_default = task("default", "", &little());
    by_default["command"] = json!({ "shell": false });
    by_default["container"] = container(&image);
    framework.launch(&[by_default]);
    framework.until("default", "TASK_FINISHED");

    let mut grouped = task("grouped", line, &little());
    grouped["container"] = container(&image);
    let executor = default_executor("group");
    framework.launch_group(&executor, &[grouped]);
    framework.until("grouped", "TASK_FINISHED");
    let roots = host.path("agent/meta/roots");
    until("nothing is left of the containers", || {
        (fs::read_dir(&roots).unwrap().count() == 0).then_some(())
    });
}

#[test]
fn checks_and_sessions_are_in_the_image() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let host = Host::start(&["--task_users=ordinary"]);
    let mut framework = host.framework(false);
    let mut checked = task("t", "sleep 1000", &little());
    checked["container"] = container(&image);
    checked["health_check"] = json!({
        "type": "COMMAND",
        "command": { "value": "test $(cat /etc/of-image) = yes && test $(id -u) = 7 && \
                               test $OF_IMAGE = yes" },
        "delay_seconds": 0.0, "interval_seconds": 0.1, "grace_period_seconds": 0.0,
        "consecutive_failures": 1,
    });
    framework.launch(&[checked]);
    let running = framework.until("t", "TASK_RUNNING");
    let healthy = framework.until("t", "TASK_RUNNING");
    assert_eq!(healthy["healthy"], true, "{healthy}");
    let id = &running["container_status"]["container_id"];
    let answer = host.call_agent(&json!({
        "type": "LAUNCH_NESTED_CONTAINER_SESSION",
        "launch_nested_container_session": {
            "container_id": { "value": "s", "parent": id },
            "command": { "value": "cat /etc/of-image; id -u" },
        },
    }));
    let text = super::terminals::text(&answer.body);
    assert_eq!((answer.status, &*text), (200, "yes\n7\n"));
}

#[test]
fn a_task_reads_its_limits_with_and_without_an_image() {
    if !is_possible() || !available(&["findmnt"]) {
        return;
    }
    let controllers = fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").unwrap_or_default();
    let has_memory = controllers.contains("memory")
        || fs::metadata("/sys/fs/cgroup/memory/memory.limit_in_bytes").is_ok();
    if !has_memory || !Groups::find("mesos").is_usable() {
        return skip("needs cgroups with the memory controller");
    }
    let registry = Registry::start();
    let host = Host::start(&["--task_users=ordinary"]);
    let mut framework = host.framework(false);
    let limit = "test $(cat $v1/memory.limit_in_bytes || cat $v2/memory.max) = 33554432";
    // With cgroup v1, the container must also see the cpu, cpuacct and cpuset hierarchies, because
    // the JVM needs all of them.
    let line = format!(
        "v2=/sys/fs/cgroup; v1=$v2/memory; {limit} && ! touch $v2/file && \
         ! grep ' cgroup2* rw' /proc/mounts && for name in cpu cpuacct cpuset; do \
         test ! -e $v1 || grep \" $v2/$name cgroup \" /proc/mounts || exit 1; done && \
         test ! -e $v2/cpuset/tasks"
    );
    let mut inside = task("inside", &line, &little());
    inside["command"]["user"] = "root".into();
    inside["container"] = container(&image(&registry));
    framework.launch(&[inside]);
    framework.until("inside", "TASK_FINISHED");

    let line = format!(
        "v1=$(findmnt -nfo TARGET -t cgroup -O memory)$(sed -n 's/.*:memory://p' \
         /proc/self/cgroup); v2=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/..; {limit}"
    );
    let mut outside = task("outside", &line, &little());
    outside["command"]["user"] = "nobody".into();
    framework.launch(&[outside]);
    framework.until("outside", "TASK_FINISHED");
}

#[test]
fn capabilities_without_effect_in_an_image_are_refused() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let with = |name: &str, capabilities: &[&str]| {
        let mut task = task(name, "true", &little());
        task["container"] = container(&image);
        task["container"]["linux_info"] =
            json!({ "effective_capabilities": { "capabilities": capabilities } });
        task
    };
    for (name, advice) in [
        ("NET_ADMIN", "without an image"),
        ("NET_RAW", "without an image"),
        ("NET_BIND_SERVICE", "a network of its own"),
    ] {
        framework.launch(&[with(name, &["CHOWN", name])]);
        let failed = framework.until(name, "TASK_FAILED");
        let why = failed["message"].as_str().unwrap();
        assert!(why.contains(&format!("'{name}' have no effect")), "{why}");
        assert!(why.contains(advice), "{why}");
    }
    framework.launch(&[with("works", &["CHOWN"])]);
    framework.until("works", "TASK_FINISHED");
    let mut bounded = with("bounded", &[]);
    bounded["container"]["linux_info"] =
        json!({ "bounding_capabilities": { "capabilities": ["CHOWN", "NET_RAW"] } });
    framework.launch(&[bounded]);
    framework.until("bounded", "TASK_FINISHED");
}

#[test]
fn a_kill_sends_the_stop_signal_of_the_image() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    for (name, number) in [("SIGQUIT", 3), ("SIGRTMIN+3", 37)] {
        let builder = Builder::new();
        builder
            .insert(programs().path(), "/bin")
            .configure(&["--config.stopsignal", name]);
        let id = format!("signal-{number}");
        let line = format!(
            "trap 'touch {id}.received; exit' {number}; touch {id}.ready; \
             while :; do sleep 0.1; done"
        );
        let mut task = task(&id, &line, &little());
        task["container"] = container(&registry.push(&builder, &format!("lib/{id}:1"), &[]));
        task["kill_policy"] = json!({ "grace_period": { "nanoseconds": 60_000_000_000_u64 } });
        framework.launch(&[task]);
        framework.until(&id, "TASK_RUNNING");
        let sandbox = until("the task has set its trap", || {
            let mut sandboxes = super::sandboxes(&host.path("agent")).into_iter();
            sandboxes.find(|sandbox| sandbox.join(format!("{id}.ready")).exists())
        });
        framework.call("KILL", json!({ "task_id": { "value": id } }));
        framework.until(&id, "TASK_KILLED");
        assert!(sandbox.join(format!("{id}.received")).exists(), "{name}");
    }
}

#[test]
fn an_image_that_is_not_there_fails_its_task() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let mut missing = task("t", "true", &little());
    missing["container"] = container(&format!("{}/no/such:1", registry.address));
    framework.launch(&[missing]);
    let failed = framework.until("t", "TASK_FAILED");
    assert_eq!(failed["reason"], "REASON_CONTAINER_LAUNCH_FAILED");
    assert!(
        failed["message"].as_str().unwrap().contains("no/such"),
        "{failed}"
    );
}

#[test]
fn pulls_leave_as_much_space_free_as_the_flag_demands() {
    let Some(disk) = is_possible().then(small_disk).flatten() else {
        return;
    };
    let registry = Registry::start();
    let store = format!("--docker_store_dir={}/images", disk.1.path().display());
    let host = Host::start(&[&store, "--min_free_disk_bytes=70000000"]);
    let mut framework = host.framework(false);
    let mut task = task("t", "true", &little());
    task["container"] = container(&image(&registry));
    framework.launch(&[task]);
    let failed = framework.until("t", "TASK_FAILED");
    let why = failed["message"].as_str().unwrap();
    assert!(why.contains(" 70000000 of them reserved"), "{why}");
}

#[test]
fn images_are_pulled_ahead_from_the_default_registry_and_kept() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    image(&registry);
    let host = Host::start(&[
        &format!("--docker_registry=http://{}", registry.address),
        "--pull_images=no/such:1,lib/web:1",
        r#"--docker_config={"auths":{}}"#,
        "--task_users=ordinary",
    ]);
    until("the image is stored", || {
        let mut names = fs::read_dir(host.path("agent/images/references")).ok()?;
        names.next().map(drop)
    });
    drop(registry);
    let prune = json!({ "type": "PRUNE_IMAGES" });
    assert_eq!(host.call_agent(&prune).status, 200);
    let mut framework = host.framework(false);
    let mut task = task("t", "test -e /etc/of-image", &little());
    task["container"] = container("lib/web:1");
    framework.launch(&[task]);
    framework.until("t", "TASK_FINISHED");
}

#[test]
fn only_unused_images_are_pruned() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let used = image(&registry);
    let builder = Builder::new();
    let unused = registry.push(builder.write("/file", "x\n"), "lib/unused:1", &[]);
    let host = Host::start(&["--task_users=ordinary"]);
    let mut framework = host.framework(false);
    let mut running = task("running", "sleep 1000; cat /etc/of-image", &little());
    running["container"] = container(&used);
    framework.launch(&[running]);
    framework.until("running", "TASK_RUNNING");
    let layers = host.path("agent/images/layers");
    let count = || fs::read_dir(&layers).unwrap().count();
    let before = count();
    let mut other = task("other", "true", &little());
    other["container"] = container(&unused);
    framework.launch(&[other]);
    // The task fails because its image has no shell, but the image stays in the store.
    framework.until("other", "TASK_FAILED");
    assert_eq!(count(), before + 1);
    let prune = |excluded: Value| {
        let call =
            json!({ "type": "PRUNE_IMAGES", "prune_images": { "excluded_images": excluded } });
        assert_eq!(host.call_agent(&call).status, 200);
    };
    prune(json!([{ "type": "DOCKER", "docker": { "name": unused } }]));
    assert_eq!(count(), before + 1);
    prune(json!([]));
    assert_eq!(count(), before);
    framework.call("KILL", json!({ "task_id": { "value": "running" } }));
    framework.until("running", "TASK_KILLED");
    until("its image is not in use any more", || {
        prune(json!([]));
        (count() == 0).then_some(())
    });
}

#[test]
fn a_one_off_command_runs_in_an_image_without_its_entry_point() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let image = image(&registry);
    let cluster = SecureCluster::start(&[]);
    until("the scheduler is found", || {
        cluster.run(&["jobs"]).status.success().then_some(())
    });
    for words in [&["cat", "/etc/of-image"][..], &["echo $OF_IMAGE"]] {
        let run = [&["run", "--image", &image, "--"], words].concat();
        assert_eq!(cluster.says(&run).trim(), "yes");
    }
}
