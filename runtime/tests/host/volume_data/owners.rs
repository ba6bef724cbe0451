//! The owners in a volume change only when its task's user changes to one other than root.

use super::{DATA, Site, app, database_image, owners, until_exists};
use crate::images::is_possible;
use crate::installed::Registry;
use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::json;
use std::os::unix::fs::MetadataExt;

#[test]
fn owners_survive_restarts_restores_and_moves() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let mut cluster = Cluster::start(1, 0);
    for name in ["--hostname=localhost", "--hostname=127.0.0.1"] {
        cluster.add_agent(&[name, "--containerizers=mesos"]);
    }
    let site = Site::of(cluster);
    let line = format!(
        "cd {DATA}; test -e ready || {{ touch file; busybox ln file link; \
         busybox chown -R 33:33 .; touch ready; }}"
    );
    let mut app = app("/site", &database_image(&registry), &line);
    site.deploy(&app);
    let first = site.directory("/site");
    until_exists(&first.join("ready"));
    let found = || owners(&site.directory("/site"), [".", "file", "ready"]);

    site.says(&["restart", "/site", "--yes"]);
    assert_eq!(found(), [33, 33, 0]);

    let archive = site.cluster.path("site.tar").display().to_string();
    site.says(&["volumes", "save", "/site", &archive, "--live"]);
    let is_on_first = first.starts_with(site.cluster.work_dir("agent", 0));
    let agents = site.cluster.ask_masters("/slaves").unwrap();
    let mut agents = agents["slaves"].as_array().unwrap().iter();
    let other = agents.find(|agent| (agent["hostname"] == "localhost") != is_on_first);
    let other = other.unwrap()["id"].as_str().unwrap();
    let until_running = || {
        until("the app runs", || {
            let view = site.cluster.ask_masters("/tepui/v1/apps/site")?;
            let is_alone = view["instance_count"] == 1 && view["deployment"].is_null();
            (is_alone && view["app"]["progress"]["serving"] == 1).then_some(())
        });
    };
    site.says(&["volumes", "move", "/site", "--to", other, "--yes"]);
    until_running();
    assert_ne!(site.directory("/site"), first);
    assert_eq!(found(), [33, 33, 0]);

    // The directory already belongs to the new user, but the change still applies to all files.
    app["user"] = json!("33");
    site.deploy(&app);
    assert_eq!(found(), [33, 33, 33]);

    // The archive is from the time when the task ran as root.
    site.says(&["volumes", "restore", "/site", &archive, "--yes"]);
    until_running();
    assert_eq!(found(), [33, 33, 33]);

    for user in ["7", "root"] {
        app["user"] = json!(user);
        site.deploy(&app);
        assert_eq!(found(), [7, 7, 7], "{user}");
    }
}

#[test]
fn a_backup_by_a_command_keeps_the_owner_of_its_volume() {
    if !is_possible() {
        return;
    }
    let registry = Registry::start();
    let mut cluster = Cluster::start(1, 0);
    for name in ["--hostname=localhost", "--hostname=127.0.0.1"] {
        cluster.add_agent(&[name, "--containerizers=mesos"]);
    }
    let site = Site::of(cluster);
    let line = format!("cd {DATA}; test -e dump || {{ busybox chown -R 33:33 .; touch ready; }}");
    let mut app = app("/site", &database_image(&registry), &line);
    app["backup"] = json!({ "every": "daily", "command": "echo rows > $TEPUI_BACKUP_DIR/dump" });
    site.deploy(&app);
    until_exists(&site.directory("/site").join("ready"));
    site.says(&["volumes", "backup", "/site"]);
    site.says(&["volumes", "restore", "/site", "--yes"]);
    let restored = site.directory("/site");
    assert_eq!(owners(&restored, [".", "dump"]), [33, 33]);
    assert_eq!(restored.metadata().unwrap().mode() & 0o7777, 0o1777);
}

#[test]
fn a_command_backs_up_a_named_volume_with_the_owners_that_its_task_sees() {
    if !is_possible() {
        return;
    }
    let mut cluster = Cluster::start(1, 0);
    for name in ["--hostname=localhost", "--hostname=127.0.0.1"] {
        cluster.add_agent(&[name, "--containerizers=mesos"]);
    }
    let site = Site::of(cluster);
    // Without an image, the task writes its copy with plain ids.
    let line = "cd data; test -e rows || { echo 1 >rows; chown 33 rows; }; \
                stat -c %u rows >seen; exec sleep 600";
    let app = json!({
        "id": "db", "cpus": 0.1, "mem": 32, "cmd": line, "user": "root",
        "volumes": [{ "volume": "data", "path": "data" }],
    });
    let command = "cp -p data/rows $TEPUI_BACKUP_DIR";
    let data = json!({ "backup": { "every": "daily", "app": "db", "command": command } });
    site.deploy(&json!({ "id": "/shop", "volumes": { "data": data }, "apps": [app] }));
    until_exists(&site.directory("/shop/data").join("seen"));
    site.says(&["volumes", "backup", "/shop/data"]);
    site.says(&["volumes", "restore", "/shop/data", "--yes"]);
    let seen = site.directory("/shop/data").join("seen");
    let read = || {
        std::fs::read_to_string(&seen)
            .ok()
            .filter(|text| !text.is_empty())
    };
    assert_eq!(until("the task reads the restored file", read), "33\n");
}
