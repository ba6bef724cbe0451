//! Tests the keys of jobs that Chronos does not have.

use serde_json::{Value, json};
use tepui_core::time::Wall;

fn job_with(key: &str, value: Value) -> Value {
    let mut posted = json!({ "name": "a", "command": "true", "manual": true });
    posted[key] = value;
    posted
}

#[test]
fn the_keys_for_sharing_are_read_back_and_shown_only_if_set() {
    for (key, value) in [
        ("gpus", json!(2)),
        ("revocable", json!(true)),
        ("onPreempted", json!("fail")),
    ] {
        let (job, _) = crate::job(&job_with(key, value.clone()), Wall(0)).unwrap();
        assert_eq!(crate::write_job(&job)[key], value);
        let (plain, _) = crate::job(&job_with(key, Value::Null), Wall(0)).unwrap();
        assert_eq!(crate::write_job(&plain).get(key), None);
    }
}

#[test]
fn gpus_that_a_job_cannot_get_are_no_error() {
    let mut in_docker = job_with("gpus", json!(1));
    in_docker["container"] = json!({ "type": "DOCKER", "image": "alpine" });
    for posted in [job_with("gpus", json!(0.5)), in_docker] {
        let (job, hints) = crate::job(&posted, Wall(0)).unwrap();
        assert_eq!(job.gpus, 0);
        assert!(hints.concat().contains("it runs without GPUs"));
    }
}

#[test]
fn a_named_volume_is_read_in_both_forms() {
    let short = json!([{ "volume": "/shop/data", "path": "/data", "readOnly": true }]);
    let (job, hints) = crate::job(&job_with("volumes", short), Wall(0)).unwrap();
    assert_eq!(hints.concat(), "");
    let mount = tepui_workload::Mount {
        volume: "/shop/data".into(),
        container_path: "/data".into(),
        read_only: true,
        is_concurrent: false,
    };
    assert_eq!(job.mounts(), [mount]);
    let volumes = crate::write_job(&job)["container"]["volumes"].take();
    assert_eq!(volumes[0]["external"]["name"], "/shop/data");
    // Without a type and an image, such a container is otherwise ignored.
    let long = job_with("container", json!({ "volumes": volumes }));
    let (same, hints) = crate::job(&long, Wall(0)).unwrap();
    assert_eq!(same, job);
    assert_eq!(hints.concat(), "");
}

#[test]
fn a_misspelled_key_never_makes_a_named_volume_writable() {
    let short = json!([{ "volume": "/shop/data", "path": "/data", "readonly": true }]);
    let external = json!({ "provider": "tepui", "name": "/shop/data" });
    let long =
        json!({ "volumes": [{ "containerPath": "/d", "Mode": "RO", "external": external }] });
    for posted in [job_with("volumes", short), job_with("container", long)] {
        assert!(crate::job(&posted, Wall(0)).is_err(), "{posted}");
    }
}
