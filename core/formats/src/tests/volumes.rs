//! The named volumes of groups, and the mounts of apps.

use super::short::mistakes;
use crate::marathon::write::{group_volumes, object};
use crate::short::Kind;
use crate::{app_or_group, apps, write_app};
use alloc::format;
use alloc::string::String;
use serde_json::{Value, json};
use tepui_apps::{Change, GroupUpdate, UnreachableStrategy};

fn read(definition: &Value) -> (GroupUpdate, String) {
    match app_or_group(definition).unwrap() {
        (Change::Group { group, .. }, hints) => (group, hints.join("\n")),
        other => panic!("{other:?}"),
    }
}

fn shop(volumes: &Value, mounts: &Value) -> Value {
    let db = json!({ "id": "db", "cmd": "x", "volumes": mounts });
    json!({ "id": "/shop", "volumes": volumes, "apps": [db] })
}

#[test]
fn volumes_and_mounts_are_read_back_as_they_are_written() {
    let backup = json!({ "every": "1h", "app": "db", "command": "dump" });
    let volumes = json!({ "data": { "size": "10Gi", "backup": backup }, "uploads": null });
    let mounts = json!([
        { "volume": "data", "path": "/data", "readOnly": true },
        { "volume": "uploads", "path": "/up", "concurrent": true },
    ]);
    let definition = shop(&volumes, &mounts);
    assert_eq!(mistakes(Kind::Group, &definition), "");
    let (group, hints) = read(&definition);
    assert_eq!(hints, "");
    let volumes = group.volumes.unwrap();
    assert_eq!(
        (volumes[0].size_mib, volumes[1].size_mib),
        (Some(10_240), None)
    );
    let runner = volumes[0].backup.as_ref().unwrap().app.as_ref();
    assert_eq!(runner.unwrap().as_str(), "/shop/db");
    let written = object(|json| {
        json.put("id", "/shop");
        group_volumes(json, &volumes);
    });
    let (again, _) = read(&serde_json::from_slice(&written).unwrap());
    assert_eq!((again.volumes, again.apps), (Some(volumes), None));

    let db = &group.apps.unwrap()[0];
    assert!(db.mounts()[0].read_only && db.mounts()[1].is_concurrent);
    assert_eq!(db.unreachable, UnreachableStrategy::Disabled);
    assert_eq!(&apps(&write_app(db)).unwrap()[0], db);
}

#[test]
fn common_mistakes_name_their_place_and_the_remedy() {
    let check = |volumes: Value, mounts: Value, wanted: &str| {
        let found = mistakes(Kind::Group, &shop(&volumes, &mounts));
        let (path, text) = wanted.split_once(": ").unwrap();
        let is_wanted = |line: &str| line.starts_with(path) && line.contains(text);
        assert!(found.lines().any(is_wanted), "{wanted}\n{found}");
    };
    let mount = json!([{ "volume": "data", "path": "/data" }]);
    for (data, wanted) in [
        (json!("10Gi"), "/volumes/data: write {size: 10Gi}"),
        (json!({ "size": "1,5G" }), "/volumes/data/size: comma"),
        (json!({ "size": -1 }), "/volumes/data/size: out of range"),
        (json!({ "size": 0 }), "/volumes/data/size: Leave it out"),
        (json!({ "driver": "nfs" }), "/volumes/data/driver: host"),
        (
            json!({ "external": true }),
            "/volumes/data/external: import",
        ),
        (json!({ "bakup": "daily" }), "/volumes/data/bakup: unknown"),
        (
            json!({ "backup": { "every": "1h", "command": "x" } }),
            "/volumes/data/backup/app: must name the app",
        ),
    ] {
        check(json!({ "data": data }), mount.clone(), wanted);
    }
    check(json!(["data"]), mount.clone(), "/volumes: must be a map");
    let names = json!({ "data": {}, "db_data": {} });
    check(names, mount, "/volumes/db_data: db-data");
    for (mount, wanted) in [
        (
            json!("data:/d"),
            "/apps(0)/volumes(0): {volume: data, path: /d}",
        ),
        (
            json!({ "volume": "dta", "path": "/d" }),
            "/apps(0)/volumes(0): Did you mean data?",
        ),
        (
            json!({ "volume": "uploads", "path": "/d" }),
            "/apps(0)/volumes(0): Add it",
        ),
        (
            json!({ "volume": "data", "path": "/d", "size": 5 }),
            "/apps(0)/volumes(0)/size: belongs in the group",
        ),
    ] {
        check(json!({ "data": {} }), json!([mount]), wanted);
    }
    let volumes = json!([{ "volume": "data", "path": "/d" }]);
    let pod = json!({ "id": "p", "containers": [{ "name": "a" }], "volumes": volumes });
    assert!(mistakes(Kind::Pod, &pod).starts_with("/volumes(0): a pod cannot mount"));
}

#[test]
fn a_relative_host_path_with_the_name_of_a_volume_is_refused() {
    let mut definition = shop(&json!({ "data": {} }), &Value::Null);
    let volume = json!({ "containerPath": "/d", "hostPath": "data", "mode": "RW" });
    definition["apps"][0]["container"] = json!({ "volumes": [volume] });
    let error = format!("{:?}", app_or_group(&definition).unwrap_err());
    assert!(error.contains("deleted with the task"), "{error}");
}

#[test]
fn keys_for_other_programs_pass_in_objects_with_fixed_keys() {
    let backup = json!({ "every": "1h", "x-a": 1 });
    let volumes = json!({ "data": { "size": "1Gi", "backup": backup, "x-a": 1 } });
    let mounts = json!([
        { "volume": "data", "path": "/data", "x-a": 1 },
        { "host": "/etc/ssl", "path": "/ssl", "x-a": 1 },
    ]);
    let mut definition = shop(&volumes, &mounts);
    definition["apps"][0]["rollout"] = json!({ "deadlineSeconds": 60, "x-a": 1 });
    definition["apps"][0]["timeouts"] = json!({ "x-a": 1 });
    assert_eq!(mistakes(Kind::Group, &definition), "");
    assert_eq!(read(&definition).1, "");
}

#[test]
fn a_pods_volume_with_the_name_of_the_groups_volume_is_refused() {
    let with_volume = |name: &str| {
        let container = json!({
            "name": "a",
            "resources": { "cpus": 1, "mem": 32 },
            "exec": { "command": { "shell": "x" } },
            "volumeMounts": [{ "name": name, "mountPath": "files" }],
        });
        let pod = json!({ "id": "p", "containers": [container], "volumes": [{ "name": name }] });
        app_or_group(&json!({ "id": "/shop", "volumes": { "data": {} }, "pods": [pod] }))
    };
    let error = format!("{:?}", with_volume("data").unwrap_err());
    assert!(error.contains("deleted with its instance"), "{error}");
    with_volume("scratch").unwrap();
}
