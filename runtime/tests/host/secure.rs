//! Tests malicious tasks on an agent that runs as root in a secure cluster.

use crate::support::framework::{Framework, amount, default_executor, little, task};
use crate::support::needs::{apart, available, is_root};
use crate::support::puppet::{self, Puppet, command_task, executor_task};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use tepui_testkit::identity::{Identity, saved_token};

/// Makes a file and its parent directories accessible to all users, so that the test does not rely
/// on file permissions.
fn expose(cluster: &SecureCluster, file: &Path) {
    for path in file
        .ancestors()
        .take_while(|path| path.starts_with(cluster.directory()))
    {
        fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    }
}

/// Files of the host, of the operator, of the master and of the agent.
pub(super) fn private_files(cluster: &SecureCluster) -> Vec<PathBuf> {
    let host = &cluster.hosts[0];
    let mut files = vec![
        host.path("security/host.key"),
        cluster.path("tepui/credentials.toml"),
    ];
    for name in ["master/mine", "agent/meta/mine"] {
        fs::write(host.path(name), "private").unwrap();
        files.push(host.path(name));
    }
    files.iter().for_each(|file| expose(cluster, file));
    files
}

#[test]
fn a_task_reads_no_keys_and_no_files_of_others_with_its_user() {
    if !is_root() {
        return;
    }
    let cluster = SecureCluster::start(&[]);
    let mut framework = puppet::framework(&cluster, "web");
    let mut victim = command_task("victim");
    let secret = json!({ "type": "VALUE", "value": { "data": "aHVudGVyMg==" } });
    let variable = json!({ "name": "PASSWORD", "type": "SECRET", "secret": secret });
    victim["command"]["environment"] = json!({ "variables": [variable] });
    let [victim, thief] =
        [victim, command_task("thief")].map(|task| Puppet::launch(&cluster, &mut framework, task));
    assert_eq!(
        victim.run("echo $PASSWORD > file; cat $MESOS_SANDBOX/file"),
        "hunter2"
    );
    assert_eq!(victim.run("id -u"), thief.run("id -u"));
    let mut files = private_files(&cluster);
    let relative = format!("../../../victim/runs/{}/file", victim.container_id);
    assert!(thief.sandbox.join(&relative).exists());
    files.extend([victim.sandbox.join("file"), relative.into()]);
    for file in &files {
        let file = file.display();
        let line =
            format!("cat {file} || cat /proc/self/cwd/{file} || (cd /proc/1/root && cat ./{file})");
        let refused = thief.run(&format!("({line}) > /dev/null 2>&1 || echo refused"));
        assert_eq!(refused, "refused", "{file}");
    }
    assert!(
        !thief
            .run("cat /proc/*/environ | tr '\\0' ' '")
            .contains("hunter2")
    );
    assert_ne!(thief.run("unshare -Urm true; echo $?"), "0");
    let status = thief.run("cat /proc/self/status");
    assert!(
        status.contains("NoNewPrivs:\t1") && status.contains("Seccomp:\t2"),
        "{status}"
    );
    for kind in ["pid", "mnt", "ipc"] {
        let line = format!("readlink /proc/self/ns/{kind}");
        assert_ne!(thief.run(&line), victim.run(&line));
    }

    // A program that `tepui exec` runs in a task cannot read another task's sandbox either, and
    // neither can a task in a task group.
    let line = format!("cat {} || pwd", victim.sandbox.join("file").display());
    let entered = until("the task runs", || {
        let output = cluster.run(&["exec", "thief", "--", "sh", "-c", &line]);
        output.status.success().then_some(output.stdout)
    });
    assert_eq!(
        String::from_utf8(entered).unwrap().trim(),
        thief.sandbox.to_str().unwrap()
    );
    let line = format!(
        "touch own && ! cat {}",
        victim.sandbox.join("file").display()
    );
    framework.launch_group(
        &default_executor("group"),
        &[task("member", &line, &little())],
    );
    framework.until("member", "TASK_FINISHED");
}

#[test]
fn neither_the_fetcher_nor_a_volume_reaches_hidden_files() {
    if !is_root() {
        return;
    }
    let mut cluster = SecureCluster::new(None);
    // A socket that never responds is enough as Docker Engine, because a task that mounts a hidden
    // path is refused before the engine is contacted.
    let _engine = UnixListener::bind(cluster.path("engine")).unwrap();
    let engine = format!(
        "--set=agent.docker_socket={}",
        cluster.path("engine").display()
    );
    let runtimes = "--set=agent.containerizers=docker,mesos";
    cluster.init(&["--set=agent.host_path_volumes=/", runtimes, &engine]);
    let mut framework = puppet::framework(&cluster, "web");
    let files = private_files(&cluster);
    let open = cluster.path("open");
    fs::write(&open, "open").unwrap();
    expose(&cluster, &open);
    symlink(&files[0], cluster.path("link")).unwrap();
    let mut count = 0;
    let mut end = |uris: Value, volumes: Value| {
        count += 1;
        let name = format!("thief-{count}");
        let mut thief = task(&name, "cat open", &little());
        thief["command"]["uris"] = uris;
        thief["container"] = json!({ "type": "MESOS", "volumes": volumes });
        framework.launch(&[thief]);
        until("the task ends", || {
            let status = framework.until_any(&name);
            let is_over = status["state"] == "TASK_FAILED" || status["state"] == "TASK_FINISHED";
            is_over.then(|| status["message"].as_str().unwrap().to_owned())
        })
    };
    let uris = |path: &Path| json!([{ "value": format!("file://{}", path.display()) }]);
    let volumes =
        |path: &Path| json!([{ "mode": "RO", "host_path": path, "container_path": "open" }]);
    assert_eq!(end(uris(&open), json!([])), "Command exited with status 0");
    assert_eq!(
        end(json!([]), volumes(&open)),
        "Command exited with status 0"
    );
    for file in files.iter().chain([&cluster.path("link")]) {
        let message = end(uris(file), json!([]));
        assert!(message.contains("may not reach"), "{message}");
    }
    for path in [
        &files[0],
        &cluster.hosts[0].path("agent/slaves"),
        cluster.directory(),
    ] {
        let message = end(json!([]), volumes(path));
        assert!(message.contains("may not reach"), "{message}");
    }
    let mut thief = task("docker", "true", &little());
    thief["container"] =
        json!({ "type": "DOCKER", "docker": { "image": "a" }, "volumes": volumes(&files[0]) });
    framework.launch(&[thief]);
    let failed = framework.until("docker", "TASK_FAILED").to_string();
    assert!(failed.contains("may not reach"), "{failed}");
}

/// Creates a volume, and launches a task with it at the path `name`.
pub(super) fn launch_with_volume(framework: &mut Framework, mut task: Value, name: &str) {
    let mut disk = amount("disk", 8.0);
    disk["reservations"] = json!([{ "type": "DYNAMIC", "role": "web", "principal": "operator" }]);
    let reserve = json!({ "type": "RESERVE", "reserve": { "resources": [disk] } });
    disk["disk"] = json!({
        "persistence": { "id": name, "principal": "operator" },
        "volume": { "mode": "RW", "container_path": name },
    });
    let create = json!({ "type": "CREATE", "create": { "volumes": [disk] } });
    let offer = until("free disk is offered", || {
        let offer = framework.offer();
        let is_free = |item: &Value| item["name"] == "disk" && item["disk"].is_null();
        if offer["resources"].as_array().unwrap().iter().any(is_free) {
            return Some(offer);
        }
        framework.accept(&offer, &json!([]));
        None
    });
    task["resources"].as_array_mut().unwrap().push(disk);
    task["agent_id"] = offer["agent_id"].clone();
    task["task_id"] = json!({ "value": name });
    let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": [task] } });
    framework.accept(&offer, &json!([reserve, create, launch]));
}

#[test]
fn an_executor_finds_the_volumes_of_its_own_tasks_only() {
    if !is_root() || !available(&["curl"]) {
        return;
    }
    let cluster = SecureCluster::start(&[]);
    let mut framework = puppet::framework(&cluster, "web");
    launch_with_volume(
        &mut framework,
        task("other", "echo x > other/file", &little()),
        "other",
    );
    framework.until("other", "TASK_FINISHED");
    launch_with_volume(&mut framework, executor_task("own"), "first");
    let own = Puppet::find("own", || {
        cluster.operator().get(cluster.agent(), "/state").json()
    });
    own.subscribe("");
    launch_with_volume(&mut framework, executor_task("own"), "later");
    own.until_event("later");
    let volumes = cluster.hosts[0].path("agent/volumes/roles/web");
    for name in ["first", "later"] {
        assert_eq!(own.run(&format!("echo {name} > {name}/file")), "");
        let written = fs::read_to_string(volumes.join(name).join("file"));
        assert_eq!(written.unwrap().trim(), name);
    }
    assert_eq!(
        own.run(&format!("ls {}", volumes.display())),
        "first\nlater"
    );
}

/// Starts two executors with this `container`. Checks that each can act only as itself, and that
/// the test process can act as neither.
fn executors_are_told_apart(cluster: &SecureCluster, container: &Value) {
    let mut framework = puppet::framework(cluster, "web");
    let [one, other] = ["one", "other"].map(|name| {
        let mut task = executor_task(name);
        task["executor"]["container"] = container.clone();
        Puppet::launch(cluster, &mut framework, task)
    });
    puppet::speaks_only_for_itself(&one, &other);
    puppet::speaks_only_for_itself(&other, &one);
    Identity::default()
        .post(cluster.agent(), "/api/v1/executor", &one.message())
        .expect(401);
}

#[test]
fn executors_are_recognized_without_cgroups() {
    let name = "executors_are_recognized_without_cgroups";
    if available(&["curl"]) && apart(module_path!(), name, "umount -l /sys/fs/cgroup") {
        executors_are_told_apart(&SecureCluster::start(&[]), &json!({ "type": "MESOS" }));
    }
}

#[test]
fn executors_are_recognized_in_their_own_networks() {
    const IP: &str = "10.98.0.1";
    let name = "executors_are_recognized_in_their_own_networks";
    let script = format!(
        "mkdir -p /var/lib/cni && mount -t tmpfs tmpfs /var/lib/cni; ip address add {IP} dev lo"
    );
    if !available(&["curl", "/usr/lib/cni/bridge"]) || !apart(module_path!(), name, &script) {
        return;
    }
    let mut cluster = SecureCluster::new(None);
    let addresses = json!({
        "type": "host-local", "subnet": "10.99.0.0/24", "routes": [{ "dst": "0.0.0.0/0" }],
    });
    let bridge =
        json!({ "type": "bridge", "bridge": "blue0", "isGateway": true, "ipam": addresses });
    let config = json!({ "cniVersion": "1.0.0", "name": "blue", "plugins": [bridge] });
    fs::create_dir(cluster.path("cni")).unwrap();
    fs::write(cluster.path("cni/blue.conflist"), config.to_string()).unwrap();
    // Add a host that uses `IP` instead of the loopback address, which containers cannot reach.
    cluster.add_host();
    let host = &mut cluster.hosts[0];
    for address in [&mut host.ip, &mut host.master, &mut host.agent] {
        *address = address.replace("127.0.0.1", IP);
    }
    let flag = format!(
        "--set=agent.network_cni_config_dir={}",
        cluster.path("cni").display()
    );
    cluster.launch(0, &cluster.arguments(0, &["init"], &[&flag]));
    cluster.hosts[0].until_ready();
    cluster.token = saved_token(cluster.directory()).unwrap();
    let container = json!({ "type": "MESOS", "network_infos": [{ "name": "blue" }] });
    executors_are_told_apart(&cluster, &container);
}

#[test]
fn the_log_names_what_is_not_protected() {
    if is_root() {
        let cluster = SecureCluster::start(&["--set=agent.no_isolation=private_files"]);
        let log = cluster.hosts[0].log("agent");
        assert!(
            log.contains("tasks can read the files and secrets of other tasks"),
            "{log}"
        );
    }
}
