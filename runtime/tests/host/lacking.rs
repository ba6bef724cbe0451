//! Tests how the agent behaves on hosts that lack a prerequisite, and what `tepui doctor` reports
//! there.

use super::images::image;
use super::installed::{Registry, run};
use super::{Host, through};
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, little, task};
use crate::support::needs::{apart, available, is_root};
use crate::support::{Directory, binary, tepui};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use tepui_testkit::docker::Engine;

/// Runs `inner` with a mount namespace that `script` prepares. There, `$0` is `directory`.
fn prepared(script: &str, directory: &Path, inner: &Command) -> Command {
    let script = format!("{script}\nexec \"$@\"");
    let directory = directory.to_str().unwrap();
    through(
        &["unshare", "--mount", "sh", "-ec", &script, directory],
        inner,
    )
}

/// A script that makes ID-mapped mounts appear unsupported, as they are before Linux 5.19.
const NO_ID_MAPS: &str = "echo 0 >$0/zero; mount --bind $0/zero /proc/sys/user/max_user_namespaces";

fn in_image(name: &str, line: &str, image: &str) -> Value {
    let mut task = task(name, line, &little());
    task["command"]["user"] = "root".into();
    task["container"] = json!({ "type": "MESOS", "mesos": { "image": {
        "type": "DOCKER", "docker": { "name": image },
    } } });
    task
}

#[test]
fn without_mapped_ids_the_operator_decides_whether_images_run() {
    if !is_root() || !available(&["docker-registry", "umoci", "skopeo", "busybox"]) {
        return;
    }
    let registry = Registry::start();
    let directory = Directory::new();
    let image = image(&registry);
    let start = |flags: &[&str]| {
        let adapt = |agent| prepared(NO_ID_MAPS, directory.path(), &agent);
        Host::start_with(adapt, &[&["--containerizers=mesos"], flags].concat())
    };
    {
        let host = start(&["--task_users=ordinary"]);
        let mut framework = host.framework(false);
        framework.launch(&[in_image("refused", "true", &image)]);
        let message = framework.until("refused", "TASK_FAILED")["message"].to_string();
        let fix = "--no_isolation=user_namespace";
        assert!(message.contains(fix), "{message}");
    }
    let accepted = ["--task_users=ordinary", "--no_isolation=user_namespace"];
    for flags in [&accepted[..], &["--task_users=root"]] {
        let host = start(flags);
        let mut framework = host.framework(false);
        // Docker's capabilities, without MKNOD, NET_BIND_SERVICE, NET_RAW and SETFCAP.
        let is_confined = "grep CapBnd:.00000000200401fb /proc/self/status && \
            grep 4294967295 /proc/self/uid_map && touch /etc/of-image $MESOS_SANDBOX/file";
        let mut checked = in_image("checked", &format!("{is_confined} && sleep 1000"), &image);
        checked["health_check"] = json!({
            "type": "COMMAND", "command": { "value": is_confined },
            "delay_seconds": 0.0, "interval_seconds": 0.1, "grace_period_seconds": 0.0,
        });
        framework.launch(&[checked]);
        framework.until("checked", "TASK_RUNNING");
        let status = framework.until_any("checked");
        assert_eq!(status["healthy"], true, "{status}");

        let line = "test $(id -u) = 7 && touch $MESOS_SANDBOX/file";
        let mut ordinary = in_image("ordinary", line, &image);
        ordinary["command"]["user"] = "web".into();
        let only = json!({ "effective_capabilities": { "capabilities": ["CHOWN"] } });
        ordinary["container"]["linux_info"] = only;
        framework.launch(&[ordinary]);
        framework.until("ordinary", "TASK_FINISHED");
    }
}

#[test]
fn doctor_lists_what_is_missing_and_the_fix() {
    if !is_root() {
        return;
    }
    let directory = Directory::new();
    let doctor = |script: &str, flags: &[&str]| {
        let mut command = tepui();
        command
            .current_dir(directory.path())
            .arg("doctor")
            .args(flags);
        let within =
            |flag: &str, name: &str| format!("--{flag}={}/{name}", directory.path().display());
        command.args([within("work_dir", "a/b"), within("docker_socket", "none")]);
        command.args([
            &within("docker_store_dir", "store"),
            "--cgroups_root=tepui-doctor",
        ]);
        let output = prepared(script, directory.path(), &command)
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.success(), !text.contains("MISSING"), "{text}");
        text
    };
    let text = doctor("chmod 700 $0", &[]);
    assert!(text.contains("found: other users cannot enter"), "{text}");
    let text = doctor("chmod 711 $0", &[]);
    assert!(text.ends_with("all that an agent needs.\n"), "{text}");
    assert!(text.contains("absent   docker"), "{text}");
    let created = run(
        "find",
        &["/sys/fs/cgroup", "-maxdepth", "2", "-name", "tepui-doctor"],
    );
    assert!(created.is_empty() && !directory.path().join("a").exists());

    let text = doctor(NO_ID_MAPS, &[]);
    assert!(text.ends_with("lacks: user_namespace.\n"), "{text}");
    assert!(text.contains("risk with --no_isolation=user_namespace"));
    let text = doctor(NO_ID_MAPS, &["--no_isolation=user_namespace"]);
    assert!(text.contains("off      user_namespace") && !text.contains("MISSING"));

    let text = doctor("mkdir $0/a; mount -t tmpfs -o noexec none $0/a", &[]);
    assert!(text.ends_with("lacks: work_dir.\n"), "{text}");
    let stacked = "mkdir low upper work; mount -t overlay -o lowerdir=low,upperdir=upper,\
        workdir=work none a";
    let text = doctor(&format!("cd $0; {stacked}"), &[]);
    assert!(text.contains("is on overlayfs") && text.contains("MISSING  overlayfs"));
    let text = doctor("mount -t tmpfs -o ro none /sys/fs/cgroup", &[]);
    let lacks = "lacks: memory, cpu, processes, devices.\n";
    assert!(text.ends_with(lacks), "{text}");
}

/// Docker flags with the same effects as `--privileged`. That flag is not used because it fails if
/// the host itself lacks one of the capabilities.
const PRIVILEGED: &str = "--cap-add=ALL --cap-drop=SYS_RESOURCE --security-opt=seccomp=unconfined \
    --security-opt=apparmor=unconfined";

/// Makes the cgroups writable, as `--privileged` would.
const WRITABLE_GROUPS: &str = "findmnt -nl -t cgroup,cgroup2 -o TARGET | \
    xargs -n 1 mount -o remount,bind,rw; exec \"$@\"";

#[test]
fn an_agent_runs_in_a_container() {
    let needed = ["dockerd", "docker-registry", "umoci", "skopeo", "busybox"];
    if !available(&needed) || !apart(module_path!(), "an_agent_runs_in_a_container", "") {
        return;
    }
    let cluster = Cluster::with_masters(1, &[]);
    let engine = Engine::start(false).unwrap();
    let registry = Registry::start();
    let socket = format!("--docker_socket={}", engine.socket());
    let found = tepui()
        .args(["doctor", "--containerizers=docker,mesos", &socket])
        .output()
        .unwrap();
    let found = String::from_utf8(found.stdout).unwrap();
    let has_answered = found.contains("ok       docker") || found.contains("does not limit");
    assert!(has_answered, "{found}");
    // Build a minimal image whose program directories are symlinks into `/usr`, so that it can use
    // this host's programs.
    let files = cluster.path("files");
    fs::create_dir_all(files.join("etc")).unwrap();
    fs::copy("/etc/passwd", files.join("etc/passwd")).unwrap();
    for name in ["bin", "lib", "lib64", "sbin"] {
        symlink(format!("usr/{name}"), files.join(name)).unwrap();
    }
    let docker = format!("docker --host=unix://{}", engine.socket());
    let files = files.display();
    let binary = binary();
    let master = cluster.master();
    let script = format!(
        "tar -C {files} -c . | {docker} import - host
        {docker} run --detach --network=host {PRIVILEGED} -v /usr:/usr:ro -v /var/lib/tepui \
        -v {}:/tepui:ro host sh -ec '{WRITABLE_GROUPS}' sh /tepui agent --master={master} \
        --ip=127.0.0.1 --work_dir=/var/lib/tepui --containerizers=mesos --gc_disk_headroom=0 \
        --resources='cpus:4;mem:1024;disk:1024' --cgroups_favordynmods=false",
        binary.display()
    );
    run("sh", &["-ec", &script]);
    let mut framework = Framework::subscribe(master, &json!({ "user": "nobody", "name": "test" }));
    let hungry = "head -c 100000000 /dev/zero | tail";
    framework.launch(&[task("hungry", hungry, &little())]);
    let failed = framework.until("hungry", "TASK_FAILED");
    let reason = "REASON_CONTAINER_LIMITATION_MEMORY";
    assert_eq!(failed["reason"], reason, "{failed}");
    framework.launch(&[in_image("image", "cat /etc/of-image", &image(&registry))]);
    framework.until("image", "TASK_FINISHED");
}
