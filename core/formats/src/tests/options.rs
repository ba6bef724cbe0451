use super::{read, shown, updated};
use crate::{apps, job, write_app, write_job};
use alloc::format;
use alloc::string::{String, ToString};
use serde_json::{Value, json};
use tepui_core::time::Wall;
use tepui_workload::Conventions;

/// Every option but `command`, in spellings that differ from the canonical ones.
fn options() -> Value {
    json!({
        "entrypoint": "tini --", "workdir": "/srv/", "readOnly": true,
        "tmpfs": ["/tmp:rw,size=65536k,mode=1770,exec", "/run"],
        "ulimits": { "nofile": { "soft": "1024", "hard": -1 }, "core": 0 },
        "capAdd": "cap_chown", "capDrop": ["all"], "stopSignal": "int", "hostname": "broker",
        "extraHosts": { "old": "10.0.0.5", "six": "[::1]" },
        "files": [{ "path": "/etc/a.conf", "content": "a\n", "owner": 7, "mode": "0640" }],
        "sealed": { "app": "/a", "variables": ["B", "A"], "data": "c2VhbGVk" },
    })
}

fn with(mut base: Value, more: &Value) -> Value {
    let more = more.as_object().unwrap().clone();
    base.as_object_mut().unwrap().extend(more);
    base
}

#[test]
fn options_survive_every_form_of_a_response() {
    let keys = json!({
        "image": "i", "command": "serve 'a b'", "enforceVolumeSize": true, "port": 80,
        "health": { "args": ["/check", "a b"] },
    });
    let definition = with(options(), &keys);
    let app = read(&definition).unwrap();
    assert_eq!(app.clone().own_problems(), []);
    assert!(app.ports[0].is_internal);
    let written = write_app(&app);
    assert_eq!(
        written["tmpfs"],
        json!(["/run", "/tmp:size=64m,mode=1770,exec"])
    );
    assert_eq!(written["command"], json!(["serve", "a b"]));
    assert_eq!(apps(&written).unwrap()[0], app);

    // marathon-python fails on unknown keys, so it gets labels.
    let plain = shown(&app);
    assert!(plain["workdir"].is_null() && !plain.to_string().contains("\"internal\""));
    assert_eq!(plain["healthChecks"][0]["command"]["value"], "/check 'a b'");
    assert_eq!(updated(&app, &plain, false), app);

    for key in crate::options::KEYS {
        assert!(!written[key].is_null(), "{key}");
    }
}

#[test]
fn pods_and_jobs_keep_their_options() {
    let member = json!({
        "name": "a", "image": { "kind": "DOCKER", "id": "i" }, "command": ["serve"],
        "healthCheck": { "exec": { "command": { "shell": "@image" } } },
    });
    let pod = json!({
        "id": "/pod", "containers": [with(options(), &member)], "enforceVolumeSize": true,
        "volumes": [{ "name": "data", "persistent": { "size": 10 } }],
    });
    let pod = apps(&pod).unwrap().remove(0);
    assert!(pod.health_checks[0].is_of_image);
    assert!(pod.pod.as_ref().unwrap().containers[0].options.read_only);
    assert_eq!(apps(&write_app(&pod)).unwrap()[0], pod);

    let keys = json!({ "name": "a", "manual": true, "image": "i", "command": ["report", 1] });
    let (read, _) = job(&with(options(), &keys), Wall(0)).unwrap();
    read.validate().unwrap();
    assert_eq!(
        read.container.as_ref().unwrap().options.command,
        ["report", "1"]
    );
    let written = write_job(&read);
    assert_eq!(written["command"], "");
    assert_eq!(job(&written, Wall(0)).unwrap().0, read);
}

#[test]
fn a_partial_update_changes_only_the_options_that_it_names() {
    let app = read(&json!({ "image": "i", "workdir": "/srv", "entrypoint": [] })).unwrap();
    let body = json!({ "image": "j", "hostname": "h", "workdir": null });
    let options = updated(&app, &body, true).container.unwrap().options;
    assert_eq!(options.entrypoint, Some(alloc::vec![]));
    assert_eq!(options.hostname.as_deref(), Some("h"));
    assert_eq!(options.workdir, None);
}

#[test]
fn only_a_plain_image_in_marathons_form_asks_for_the_conventions_of_mesos() {
    let long = |kind: &str| json!({ "container": { "type": kind, "docker": { "image": "i" } } });
    let mut with_option = long("MESOS");
    with_option["readOnly"] = json!(true);
    let mut nested = long("MESOS");
    nested["container"]["volumes"] = json!([
        { "containerPath": "/data/db", "hostPath": "/a", "mode": "RW" },
        { "containerPath": "/data", "hostPath": "/b", "mode": "RW" },
    ]);
    for (definition, expected) in [
        (long("MESOS"), Some(Conventions::MesosIfNew)),
        (long("DOCKER"), None),
        (with_option, None),
        (nested, None),
        (json!({ "image": "i" }), None),
        (json!({ "image": "i", "port": 80 }), None),
    ] {
        let app = read(&definition).unwrap();
        assert_eq!(app.conventions, expected, "{definition}");
        assert_eq!(read(&write_app(&app)).unwrap().conventions, expected);
    }
}

#[test]
fn conventions_are_read_back_as_they_are_written() {
    let app = read(&json!({ "image": "i", "conventions": "mesos" })).unwrap();
    assert_eq!(app.conventions, Some(Conventions::Mesos));
    assert_eq!(write_app(&app)["conventions"], "mesos");
    assert!(read(&json!({ "image": "i", "conventions": "podman" })).is_err());
}

#[test]
fn a_value_that_is_meant_for_another_program_is_refused() {
    for keys in [
        json!({ "backup": true }),
        json!({ "backup": { "keepDaily": 7 } }),
        json!({ "backup": "s3://bucket/db" }),
        json!({ "timeouts": 30 }),
        json!({ "workdir": { "of": "another program" } }),
    ] {
        let mut app = keys.clone();
        app["image"] = json!("i");
        assert!(read(&app).is_err(), "{keys}");
    }
}

#[test]
fn an_invalid_option_is_refused_by_its_key() {
    let engine = json!({ "type": "DOCKER" });
    for (keys, expected) in [
        (
            json!({ "command": "a && b" }),
            "/command: is not run by a shell",
        ),
        (
            json!({ "command": "a", "cmd": "b" }),
            "/command: cannot be combined",
        ),
        (
            json!({ "command": "a", "image": null, "args": ["b"] }),
            "/command: needs an image",
        ),
        (
            json!({ "workdir": "srv" }),
            "/workdir: must be an absolute path",
        ),
        (
            json!({ "workdir": "/a", "container": engine }),
            "/workdir: needs the built-in",
        ),
        (json!({ "tmpfs": "/a:uid=7" }), "/tmpfs: has an option"),
        (
            json!({ "tmpfs": "/a/../proc" }),
            "/tmpfs: must have absolute paths",
        ),
        (
            json!({ "tmpfs": "/a", "volumes": ["/srv:/a"] }),
            "/tmpfs: must not use the path",
        ),
        (
            json!({ "ulimits": { "files": 1 } }),
            "/ulimits: must have the names",
        ),
        (
            json!({ "ulimits": { "core": { "soft": 2, "hard": 1 } } }),
            "/ulimits: must not",
        ),
        (
            json!({ "ulimits": { "core": { "soft": 2 } } }),
            "/ulimits/core/hard: must be",
        ),
        (json!({ "capAdd": "ALL" }), "/capAdd: has 'ALL'"),
        (
            json!({ "stopSignal": "SIGSTOPP" }),
            "/stopSignal: must be a signal",
        ),
        (json!({ "hostname": "a b" }), "/hostname: must have 1 to 64"),
        (
            json!({ "extraHosts": "a:host-gateway" }),
            "/extraHosts: must give each name",
        ),
        (
            json!({ "files": [{ "path": "/a" }] }),
            "/files(0)/content: is missing",
        ),
    ] {
        let problems = match read(&with(json!({ "image": "i" }), &keys)) {
            Err(error) => error.to_string(),
            Ok(app) => {
                let problems = app.own_problems().into_iter();
                String::from_iter(problems.map(|one| format!("{}: {}", one.path, one.message)))
            }
        };
        assert!(problems.starts_with(expected), "{keys}: {problems}");
    }
}

#[test]
fn an_images_check_needs_an_image_and_has_dockers_timeout() {
    let app = read(&json!({ "image": "i", "health": "image" })).unwrap();
    assert_eq!(app.health_checks[0].timeout.as_secs(), 30);
    let plain = read(&json!({ "cmd": "x", "health": "image" })).unwrap();
    let problems = format!("{:?}", plain.own_problems());
    assert!(problems.contains("only with an image"), "{problems}");
}

#[test]
fn a_tmpfs_cannot_hide_the_volume_of_a_pod() {
    let member = json!({
        "name": "a", "image": { "kind": "DOCKER", "id": "i" }, "tmpfs": "/data",
        "volumeMounts": [{ "name": "data", "mountPath": "/data/" }],
    });
    let volumes = json!([{ "name": "data", "persistent": { "size": 10 } }]);
    let pod = json!({ "id": "/pod", "containers": [member], "volumes": volumes });
    let problems = format!("{:?}", apps(&pod).unwrap().remove(0).own_problems());
    assert!(problems.contains("a path in tmpfs"), "{problems}");
}
