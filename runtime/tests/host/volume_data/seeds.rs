//! A new volume starts with the owner, mode and files of the image's directory.

use super::{DATA, Site, app, database, database_image, owners, until_exists};
use crate::images::{image, is_possible};
use crate::installed::Registry;
use crate::support::cluster::Cluster;
use crate::support::needs::available;
use serde_json::json;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tepui_testkit::docker::Engine;

#[track_caller]
fn assert_seeded(directory: &Path) {
    assert_eq!(owners(directory, [".", "settings"]), [999, 999]);
    let mode = |name| directory.join(name).metadata().unwrap().mode() & 0o7777;
    assert_eq!([".", "settings"].map(mode), [0o1777, 0o640]);
    let text = fs::read_to_string(directory.join("settings"));
    assert_eq!(text.unwrap(), "of the image");
}

/// An image with a second `VOLUME`, at `/logs`.
fn with_logs(registry: &Registry) -> String {
    let builder = database();
    builder.configure(&["--config.volume", "/logs"]);
    registry.push(&builder, "lib/database:2", &[])
}

#[track_caller]
fn assert_warns_of_logs(output: &str) {
    assert!(output.contains("declares /logs as a VOLUME"), "{output}");
    assert!(!output.contains(&format!("declares {DATA}")), "{output}");
}

#[test]
fn a_new_volume_is_filled_from_the_image_once() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let database = database_image(&registry);
    let site = Site::of(Cluster::pair(&[], &["--containerizers=mesos"]));
    let mut app = app("/db", &with_logs(&registry), "true");
    let path = site.cluster.path("refused.json");
    fs::write(&path, app.to_string()).unwrap();
    let refused = site.cluster.run(0, &["run", path.to_str().unwrap()]);
    let why = String::from_utf8(refused.stderr).unwrap();
    assert!(why.contains("Mount a volume at /logs"), "{why}");
    app["tmpfs"] = json!(["/logs"]);
    // Neither the first start nor a later one gives the image's files to this user.
    app["user"] = json!("7");
    let output = site.deploy(&app);
    let directory = site.directory("/db");
    assert_seeded(&directory);
    assert!(!output.contains("declares"), "{output}");

    fs::remove_file(directory.join("settings")).unwrap();
    site.says(&["restart", "/db", "--yes"]);
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
    assert_eq!(owners(&directory, ["."]), [999]);

    let archive = site.cluster.path("empty.tar").display().to_string();
    site.says(&["volumes", "save", "/db", &archive, "--live"]);
    site.says(&["volumes", "restore", "/db", &archive, "--yes"]);
    site.says(&["restart", "/db", "--yes"]);
    let restored = site.directory("/db");
    assert_ne!(restored, directory);
    assert_eq!(fs::read_dir(&restored).unwrap().count(), 0);
    assert_eq!(owners(&restored, ["."]), [999]);

    // The sidecar's image has another user, and no such directory.
    let container = |name: &str, image: &str, line: &str| {
        json!({
            "name": name, "resources": { "cpus": 0.1, "mem": 32 },
            "image": { "kind": "DOCKER", "id": image },
            "exec": { "command": { "shell": format!("{line}; exec sleep 600") } },
            "volumeMounts": [{ "name": "data", "mountPath": DATA }],
        })
    };
    let line = format!("busybox su postgres -c 'busybox mkdir -p {DATA}/18/docker'");
    site.deploy(&json!({
        "id": "/pod", "volumes": [{ "name": "data", "persistent": { "size": 16 } }],
        "containers": [
            container("sidecar", &image(&registry), "true"),
            container("db", &database, &line),
        ],
    }));
    let directory = site.directory("/pod");
    until_exists(&directory.join("18/docker"));
    site.says(&["restart", "/pod", "--yes"]);
    assert_seeded(&directory);
    assert_eq!(owners(&directory, ["18"]), [999]);
}

#[test]
fn docker_engine_fills_a_new_volume_too() {
    if !is_possible() || !available(&["dockerd"]) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let site = Site::of(Cluster::pair(&[], &[&socket]));
    let volumes = json!([
        { "containerPath": "data", "mode": "RW", "persistent": { "size": 16 } },
        { "containerPath": DATA, "mode": "RW", "hostPath": "data" },
    ]);
    let docker = json!({ "image": with_logs(&registry) });
    let output = site.deploy(&json!({
        "id": "/db", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600",
        "container": { "type": "DOCKER", "docker": docker, "volumes": volumes },
    }));
    assert_warns_of_logs(&output);
    let directory = site.directory("/db");
    assert_seeded(&directory);
    assert_eq!(directory.metadata().unwrap().uid(), 999, "it has no id map");
}
