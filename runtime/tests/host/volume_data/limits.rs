//! What happens when a volume outgrows its size, and when a task outlasts its grace period.

use super::{Site, until_exists};
use crate::support::cluster::Cluster;
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use tepui_testkit::disk::SmallDisk;

fn app(id: &str, line: &str, size: u32) -> Value {
    json!({
        "id": id, "cpus": 0.1, "mem": 32, "cmd": format!("{line}; exec sleep 600"),
        "volumes": [{ "path": "data", "size": size }],
    })
}

#[test]
fn a_volume_may_outgrow_its_size_until_the_disk_runs_short() {
    if !is_root() {
        return;
    }
    let mut cluster = Cluster::start(1, 0);
    let disk = SmallDisk::mount(&cluster.work_dir("agent", 0).join("volumes"), 64).unwrap();
    // The disk is short with less than four times this much space.
    let margin = "--min_free_disk_bytes=4000000";
    cluster.add_agent(&[margin, "--container_disk_watch_interval=300ms"]);
    let site = Site::of(cluster);
    let fill = |app: &str, mib: usize| {
        let file = site.directory(app).join(mib.to_string());
        fs::write(file, vec![1; mib << 20]).unwrap();
    };
    let why = |app| site.says(&["why", app]);
    site.deploy(&app("/large", "true", 25));
    site.deploy(&app("/far", "true", 1));
    fill("/large", 30);
    fill("/far", 2);
    for (app, warning) in [("/large", "is 120% full"), ("/far", "is 200% full")] {
        until("the warning appears", || {
            why(app).contains(warning).then_some(())
        });
    }
    let check = site.cluster.run(0, &["check", "volume_full"]);
    assert_eq!(check.status.code(), Some(1), "{check:?}");

    // A sandbox that exceeds its size is still killed, so the agent has judged the volumes too.
    let mut writer = app("/sandbox", "head -c 3000000 /dev/zero >file", 1);
    writer["disk"] = json!(1);
    let path = site.cluster.path("writer.json");
    fs::write(&path, writer.to_string()).unwrap();
    site.says(&["run", path.to_str().unwrap(), "--yes", "--no-wait"]);
    until("the sandbox is enforced", || {
        why("/sandbox")
            .contains("exceeds quota (1MB)")
            .then_some(())
    });
    assert!(!why("/far").contains("Last failure"));

    // Make the volume the furthest over its size before the disk is short.
    fill("/far", 10);
    until("it is measured", || {
        why("/far").contains("(12 of 1 MiB)").then_some(())
    });
    fill("/far", 12);
    until("the furthest is killed", || {
        why("/far")
            .contains("is furthest over its size")
            .then_some(())
    });
    assert!(!why("/large").contains("Last failure"));
    // Unmount the disk before the cluster's directory is deleted.
    drop(disk);
}

#[test]
fn a_short_disk_stops_the_writers_of_a_named_volume_and_not_its_readers() {
    if !is_root() {
        return;
    }
    let mut cluster = Cluster::start(1, 0);
    let disk = SmallDisk::mount(&cluster.work_dir("agent", 0).join("volumes"), 64).unwrap();
    cluster.add_agent(&[
        "--min_free_disk_bytes=4000000",
        "--container_disk_watch_interval=300ms",
        // The small disk need not have ID-mapped mounts.
        "--no_isolation=user_namespace",
    ]);
    let site = Site::of(cluster);
    let apps = ["one", "two", "reader"].map(|id| {
        let writes = id != "reader";
        let mount =
            json!({ "volume": "data", "path": "data", "readOnly": !writes, "concurrent": writes });
        json!({ "id": id, "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600", "volumes": [mount] })
    });
    site.deploy(&json!({ "id": "/shop", "volumes": { "data": {} }, "apps": apps }));
    fs::write(site.directory("/shop/data").join("rows"), vec![1; 54 << 20]).unwrap();
    for app in ["/shop/one", "/shop/two"] {
        until("the writer is killed", || {
            let why = site.says(&["why", app]);
            why.contains("uses the most unreserved space").then_some(())
        });
    }
    assert!(!site.says(&["why", "/shop/reader"]).contains("Last failure"));
    drop(disk);
}

#[test]
fn a_stop_that_needs_sigkill_is_reported() {
    let site = Site::of(Cluster::pair(&[], &[]));
    let mut app = app("/db", "trap '' TERM; touch data/deaf", 1);
    app["taskKillGracePeriodSeconds"] = json!(1);
    assert!(!site.deploy(&app).contains("SIGKILL"));
    let directory = site.directory("/db");
    until_exists(&directory.join("deaf"));

    app["cmd"] = json!("exec sleep 600");
    let output = site.deploy(&app);
    assert!(output.contains("was killed with SIGKILL"), "{output}");
    let why = site.says(&["why", "/db"]);
    assert!(why.contains("was killed with SIGKILL"), "{why}");
    let output = site.says(&["restart", "/db", "--yes"]);
    assert!(!output.contains("SIGKILL"), "{output}");
}

#[test]
fn an_app_with_a_volume_has_time_to_save() {
    let site = Site::of(Cluster::pair(&[], &[]));
    // This takes longer than the agent's own default allows.
    let line = "trap 'sleep 4; touch data/saved; exit' TERM; touch data/slow; sleep 600";
    site.deploy(&app("/db", line, 1));
    let directory = site.directory("/db");
    until_exists(&directory.join("slow"));
    site.says(&["restart", "/db", "--yes"]);
    assert!(directory.join("saved").exists());
}
