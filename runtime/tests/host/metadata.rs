//! Tasks cannot reach a cloud's metadata service. A mock stands in for it, at addresses for
//! documentation, in a network namespace of the test.

use super::Host;
use super::docker::docker;
use super::images::image;
use super::installed::Registry;
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::needs::{apart, available};
use crate::support::secure::SecureCluster;
use crate::support::{http_json, puppet, until};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::thread;
use tepui_testkit::docker::Engine;

const ADDRESSES: &str = "192.0.2.80,2001:db8::80";

/// The addresses that end in 81 belong to an ordinary server.
const SETUP: &str = "for n in 80 81; do \
      ip address add 192.0.2.$n dev lo; ip address add 2001:db8::$n dev lo nodad; \
    done; mkdir -p /var/lib/cni; mount -t tmpfs tmpfs /var/lib/cni";

/// Answers every HTTP request to the ports 80 and 53 of this network namespace.
fn start_mock() {
    for port in [80, 53] {
        let listener = TcpListener::bind(("::", port)).unwrap();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                // The client may already have closed the connection.
                let _ = stream.read(&mut [0; 4096]);
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nrole");
            }
        });
    }
}

/// A command that succeeds if all `open` servers answer, and none of the `closed` ones.
fn probe(open: &[&str], closed: &[&str]) -> String {
    let open = open.iter().map(|at| format!("curl -gsS http://{at}/"));
    let closed = closed.iter().map(|at| format!("! curl -gsS http://{at}/"));
    Vec::from_iter(open.chain(closed)).join(" && ")
}

fn finishes(framework: &mut Framework, task: Value) {
    let name = task["task_id"]["value"].as_str().unwrap().to_owned();
    framework.launch(&[task]);
    framework.until(&name, "TASK_FINISHED");
}

#[test]
fn tasks_reach_only_the_name_server_of_the_metadata_service() {
    let name = "tasks_reach_only_the_name_server_of_the_metadata_service";
    if !available(&["curl", "/usr/lib/cni/bridge"]) || !apart(module_path!(), name, SETUP) {
        return;
    }
    start_mock();
    let host = Host::start_with(
        |mut agent| {
            agent.env("TEPUI_METADATA_ADDRESSES", ADDRESSES);
            agent.env("TEPUI_METADATA_ACCESS", "app:/data/%");
            agent
        },
        &[],
    );
    let mut framework = host.framework(false);
    let metadata = ["192.0.2.80", "[::ffff:192.0.2.80]", "[2001:db8::80]"];
    let others = [
        "192.0.2.81",
        "[2001:db8::81]",
        "192.0.2.80:53",
        "[2001:db8::80]:53",
    ];
    let line = probe(&others, &metadata);
    finishes(&mut framework, task("plain", &line, &little()));
    framework.launch_group(
        &default_executor("pod"),
        &[task("member", &line, &little())],
    );
    framework.until("member", "TASK_FINISHED");

    let mut bridged = task("bridged", &probe(&others[..1], &metadata), &little());
    bridged["container"] = json!({ "type": "MESOS", "network_infos": [{ "name": "bridge" }] });
    finishes(&mut framework, bridged);
    finishes(
        &mut framework,
        task("data_loader.1", &probe(&metadata, &[]), &little()),
    );

    let mut fetching = task("fetching", "true", &little());
    fetching["command"]["uris"] = json!([{ "value": "http://192.0.2.80/role" }]);
    framework.launch(&[fetching]);
    let failed = framework.until("fetching", "TASK_FAILED").to_string();
    assert!(failed.contains("is a cloud's metadata service"), "{failed}");
}

/// The agent only loads its programs here. Nothing connects to the default addresses.
#[test]
fn the_kernel_accepts_the_default_addresses() {
    let name = "the_kernel_accepts_the_default_addresses";
    if apart(module_path!(), name, "") {
        let host = Host::start(&[]);
        let flags = http_json(host.agent(), "/flags").unwrap();
        let missing = flags["flags"]["no_isolation"].to_string();
        assert!(!missing.contains("metadata"), "{missing}");
    }
}

#[test]
fn only_the_listed_role_fetches_with_the_role_of_the_host() {
    let name = "only_the_listed_role_fetches_with_the_role_of_the_host";
    if !available(&["curl"]) || !apart(module_path!(), name, SETUP) {
        return;
    }
    start_mock();
    let mut cluster = SecureCluster::new(None);
    fs::set_permissions(cluster.directory(), Permissions::from_mode(0o755)).unwrap();
    let hadoop = cluster.path("bin/hadoop");
    fs::create_dir(cluster.path("bin")).unwrap();
    fs::write(&hadoop, "#!/bin/sh\nexec curl -sS http://192.0.2.80/").unwrap();
    fs::set_permissions(hadoop, Permissions::from_mode(0o755)).unwrap();
    cluster.init(&[
        &format!("--set=agent.metadata_addresses={ADDRESSES}"),
        &format!("--set=agent.hadoop_home={}", cluster.directory().display()),
        "--set=agent.metadata_access=role:spark,app:/data/%",
    ]);
    // The second task has the same user, a file in the cache, and an ID like that of a listed app.
    for (role, state) in [("spark", "TASK_FINISHED"), ("web", "TASK_FAILED")] {
        let mut framework = puppet::framework(&cluster, role);
        let mut task = task("data_loader.1", "grep role file", &little());
        task["command"]["uris"] = json!([{ "value": "s3a:///file", "cache": true }]);
        framework.launch(&[task]);
        framework.until("data_loader.1", state);
        framework.call("TEARDOWN", json!({}));
    }
}

#[test]
fn a_running_container_of_docker_engine_does_not_reach_the_metadata_service() {
    let name = "a_running_container_of_docker_engine_does_not_reach_the_metadata_service";
    let needed = ["dockerd", "docker-registry", "umoci", "skopeo", "busybox"];
    if !available(&needed) || !apart(module_path!(), name, SETUP) {
        return;
    }
    start_mock();
    let registry = Registry::start();
    let engine = Engine::start(false).unwrap();
    let host = Host::start(&[
        &format!("--docker_socket={}", engine.socket()),
        &format!("--metadata_addresses={ADDRESSES}"),
    ]);
    let mut framework = host.framework(false);
    let line = "until test -e $MESOS_SANDBOX/go; do sleep 0.1; done; \
        busybox wget -O- http://192.0.2.81/ && ! busybox wget -O- http://192.0.2.80/";
    let mut task = task("t", line, &little());
    task["container"] = docker(&image(&registry));
    framework.launch(&[task]);
    framework.until("t", "TASK_RUNNING");
    let sandbox = until("it has a sandbox", || {
        super::sandboxes(&host.path("agent")).pop()
    });
    fs::write(sandbox.join("go"), "").unwrap();
    framework.until("t", "TASK_FINISHED");
}
