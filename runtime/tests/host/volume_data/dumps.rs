//! Commands load and check a backup in a task that cannot reach the running instance.

use super::{DATA, Site, database_image};
use crate::images::is_possible;
use crate::installed::Registry;
use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::until;
use serde_json::{Value, json};

/// Like PostgreSQL, it refuses a directory with a dump. It writes one row at its first start.
fn shop(image: &str, is_named: bool, load: &str) -> Value {
    let mut app = json!({
        "id": "db", "image": image, "user": "postgres", "cpus": 0.1, "mem": 32,
        "cmd": format!(
            "cd {DATA}; test ! -e dump || exit 1; test -e rows || echo first >rows; \
             trap exit TERM; sleep 600 & wait"
        ),
        "health": { "cmd": format!("test -s {DATA}/rows") },
        "volumes": [{ "path": DATA, "size": 16 }],
    });
    let mut backup = json!({
        "every": "daily",
        "command": format!("umask 077; cat {DATA}/rows >$TEPUI_BACKUP_DIR/dump"),
        "restoreCommand": format!("{load} $TEPUI_BACKUP_DIR/dump >{DATA}/rows"),
        "test": {
            "command": format!(
                "busybox grep first {DATA}/rows; test $(busybox grep -c : /proc/net/dev) = $(\
                 busybox grep -cE '^ *(lo|sit0|tunl0|ip6tnl0):' /proc/net/dev)"
            ),
        },
    });
    if !is_named {
        app["backup"] = backup;
        return json!({ "id": "/own", "apps": [app] });
    }
    app["volumes"] = json!([{ "volume": "data", "path": DATA }]);
    backup["app"] = json!("db");
    json!({ "id": "/named", "volumes": { "data": { "backup": backup } }, "apps": [app] })
}

#[test]
fn a_dump_is_tested_and_loaded_and_a_failed_load_changes_nothing() {
    if is_possible() {
        test_and_load_dumps(false);
    }
}

#[test]
fn dumps_in_a_place_are_tested_and_loaded_too() {
    if is_possible() && available(&["restic"]) {
        test_and_load_dumps(true);
    }
}

fn test_and_load_dumps(has_place: bool) {
    let registry = Registry::start();
    let image = database_image(&registry);
    let mut cluster = Cluster::start(1, 0);
    for host in ["localhost", "127.0.0.1"] {
        cluster.add_agent(&[&format!("--hostname={host}"), "--containerizers=mesos"]);
    }
    let site = Site::of(cluster);
    if has_place {
        let place = site.cluster.path("place").display().to_string();
        std::fs::create_dir(&place).unwrap();
        let key = format!("--recovery-key-file={place}.key");
        site.says(&["backups", "enable", &place, &key, "--yes"]);
    }
    let output = |words: &[&str]| {
        let ran = site.cluster.run(0, words);
        String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned()
    };
    for (is_named, app, name) in [
        (false, "/own/db", "/own/db"),
        (true, "/named/db", "/named/data"),
    ] {
        site.deploy(&shop(&image, is_named, "cat"));
        let passed = format!("{name}: Its last restore test passed");
        until("the scheduled test passes", || {
            let operations = output(&["operations", "--json"]);
            let mut own = operations.lines().filter(|line| line.contains(name));
            assert!(!own.any(|line| line.contains("\"failed\"")), "{operations}");
            output(&["status", "--json"])
                .contains(&passed)
                .then_some(())
        });
        let in_app = |line: &str| site.says(&["exec", app, "--", "sh", "-c", line]);
        in_app(&format!("echo second >>{DATA}/rows"));
        site.says(&["volumes", "backup", name]);
        assert!(site.says(&["backups", "test", app]).contains("has passed"));
        in_app(&format!("echo third >>{DATA}/rows"));

        site.deploy(&shop(&image, is_named, "echo no such table >&2; false"));
        let said = output(&["volumes", "restore", name, "--yes"]);
        assert!(
            said.contains("no such table") && said.contains("not changed"),
            "{said}"
        );
        assert!(in_app(&format!("cat {DATA}/rows")).contains("third"));

        site.deploy(&shop(&image, is_named, "cat"));
        site.says(&["volumes", "restore", name, "--yes"]);
        let rows = in_app(&format!("cat {DATA}/rows"));
        assert!(rows.contains("second") && !rows.contains("third"), "{rows}");
    }
}
