//! The short forms of apps and jobs.

use crate::marathon::read::{AppUpdate, Problems, app_update};
use crate::short::{Kind, expand};
use crate::{Hints, app_or_group, apps, job, write_app, write_job};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::{Value, json};
use tepui_apps::App;
use tepui_core::time::Wall;
use tepui_workload::{ContainerKind, Network};

fn app(definition: &Value) -> App {
    apps(definition).unwrap().remove(0)
}

/// Each mistake of a definition, as `path: message`.
pub(super) fn mistakes(kind: Kind, definition: &Value) -> String {
    let long = expand(kind, definition);
    let mut all: Vec<_> = long.errors().cloned().collect();
    if all.is_empty() {
        all = long.problems(Wall(0));
    }
    let lines = all
        .iter()
        .map(|one| format!("{}: {}", one.path, one.message));
    lines.collect::<Vec<_>>().join("\n")
}

fn database() -> Value {
    json!({
        "id": "/db", "image": "postgres:17", "cmd": ["postgres", "-c", "it's", 5], "port": 5432,
        "cpus": "500m", "mem": "0.5Gi", "health": { "cmd": "pg_isready" }, "pullSecret": "hub",
        "env": { "A": "1", "PASSWORD": { "secret": "shop/db" } },
        "volumes": [
            { "path": "/var/lib/postgresql/data", "size": "1G" },
            "/srv/wal:/wal:ro",
            { "path": "/key", "secret": "shop/key", "owner": "postgres", "mode": "600" },
        ],
    })
}

#[test]
fn a_short_app_is_its_long_form() {
    let long = json!({
        "id": "/db", "cmd": r"exec postgres -c 'it'\''s' 5", "cpus": 0.5, "mem": 512,
        "env": { "A": "1", "PASSWORD": { "secret": "shop/db" } },
        "secrets": {
            "hub": { "source": "hub" },
            "shop/db": { "source": "shop/db" },
            "shop/key": { "source": "shop/key" },
        },
        "networks": [{ "mode": "container/bridge" }], "conventions": "inherit",
        "healthChecks": [{
            "protocol": "COMMAND", "command": { "value": "pg_isready" }, "delaySeconds": 0,
            "intervalSeconds": 3, "timeoutSeconds": 5, "maxConsecutiveFailures": 10,
        }],
        "container": {
            "type": "MESOS", "portMappings": [{ "containerPort": 5432, "internal": true }],
            "docker": { "image": "postgres:17", "pullConfig": { "secret": "hub" } },
            "volumes": [
                { "containerPath": "data", "mode": "RW", "persistent": { "size": 1024 } },
                { "containerPath": "/var/lib/postgresql/data", "hostPath": "data", "mode": "RW" },
                { "containerPath": "/wal", "hostPath": "/srv/wal", "mode": "RO" },
                {
                    "containerPath": "/key", "secret": "shop/key",
                    "owner": "postgres", "fileMode": "0600",
                },
            ],
        },
    });
    assert_eq!(expand(Kind::App, &database()).definition, long);
    assert_eq!(expand(Kind::App, &long).definition, long);
    let read = app(&database());
    assert_eq!(read.secrets.file_access["/key"].mode, Some(0o600));
    assert_eq!(app(&json!({ "id": "/", "apps": [database()] })), read);
    assert_eq!(app(&write_app(&read)), read);
    assert_eq!(mistakes(Kind::App, &database()), "");
}

#[test]
fn a_job_gets_what_it_names_in_the_spelling_of_an_app() {
    let short = json!({
        "name": "j", "manual": true, "image": "postgres:17", "cmd": ["psql", "-l"], "user": "pg",
        "mem": "1Gi", "env": { "A": "1", "PASSWORD": { "secret": "shop/db" } },
        "volumes": { "path": "/key", "secret": "shop/key", "mode": "0440" },
    });
    let (read, hints) = job(&short, Wall(0)).unwrap();
    assert_eq!(hints, [""; 0]);
    let container = read.container.as_ref().unwrap();
    assert_eq!(container.kind, ContainerKind::Mesos);
    assert_eq!(container.image.as_deref(), Some("postgres:17"));
    assert_eq!(
        (&*read.command, read.user.as_deref()),
        ("exec psql -l", Some("pg"))
    );
    assert_eq!(read.environment, [("A".into(), "1".into())]);
    assert_eq!(read.secrets.names(), ["shop/db", "shop/key"].into());
    assert_eq!(read.secrets.file_access["/key"].mode, Some(0o440));
    assert_eq!(read.mem.to_f64(), 1024.0);
    assert_eq!(job(&write_job(&read), Wall(0)).unwrap().0, read);

    let container = json!({ "type": "MESOS", "docker": { "image": "i", "forcePullImage": true } });
    let like_an_app = json!({ "name": "j", "container": container, "env": ["A=b=c"] });
    let (read, _) = job(&like_an_app, Wall(0)).unwrap();
    let container = read.container.unwrap();
    assert_eq!(
        (container.image.as_deref(), container.force_pull),
        (Some("i"), true)
    );
    assert_eq!(read.environment, [("A".into(), "b=c".into())]);

    let (read, _) = job(&json!({ "name": "j", "args": ["sleep", "1"] }), Wall(0)).unwrap();
    assert_eq!(
        (&*read.command, read.shell, read.arguments.len()),
        ("sleep", false, 2)
    );
}

#[test]
fn the_agent_checks_only_a_container_with_its_own_network() {
    let cluster = json!([{ "mode": "container" }]);
    for (port, networks, is_by_agent) in [
        (Value::Null, Value::Null, false),
        (json!(80.0), Value::Null, true),
        (json!("80"), cluster, true),
    ] {
        let read = app(&json!({
            "id": "a", "image": "i", "health": "/", "port": port, "networks": networks,
            "publish": "a.example",
        }));
        assert_eq!(read.health_checks[0].protocol.is_by_agent(), is_by_agent);
        assert_eq!(read.own_problems(), []);
    }
}

#[test]
fn every_spelling_of_a_size_gives_the_same_result() {
    for mem in [
        "512", " 512 ", "512M", "512m", "512MB", "512Mi", "512 MiB", "0.5Gi", ".5g",
    ] {
        let read = app(&json!({ "id": "a", "mem": mem, "resourceLimits": { "mem": mem } }));
        assert_eq!(read.mem.to_f64(), 512.0, "{mem}");
        let pod =
            json!({ "id": "a", "containers": [{ "name": "c", "resources": { "mem": mem } }] });
        assert_eq!(app(&pod).pod.unwrap().containers[0].amounts.mem, read.mem);
    }
}

#[test]
fn a_mistake_is_named_in_the_terms_of_the_file() {
    let volume = |entry: Value| json!({ "volumes": [{ "path": "/a/data", "size": 1 }, entry] });
    for (keys, wanted) in [
        (json!({ "cpus": "0,5" }), "/cpus: \"0,5\" has a comma"),
        (
            json!({ "cpus": "1Gi" }),
            "/cpus: \"1Gi\" is invalid: write a number of CPUs",
        ),
        (
            json!({ "mem": "1é" }),
            "/mem: \"1é\" is invalid: write a size",
        ),
        (json!({ "mem": "inf" }), "/mem: \"inf\" is invalid"),
        (
            json!({ "mem": "${MEM}" }),
            "/mem: \"${MEM}\" is a placeholder",
        ),
        (
            json!({ "env": ["A=1", "B"] }),
            "/env(1): must be NAME=VALUE",
        ),
        (
            json!({ "env": { "A": 1.10 } }),
            "/env/A: must be a string: put it in quotes",
        ),
        (json!({ "cmd": [["a"]] }), "/cmd: must be a command line"),
        (
            json!({ "image": "a b" }),
            "/image: must not be empty or contain spaces",
        ),
        (json!({ "image": null }), "/: the app runs nothing"),
        (
            json!({ "health": "/a b", "port": 80 }),
            "/health: must not contain spaces",
        ),
        (
            volume(json!("db:/data")),
            "/volumes(1): must start with an absolute path",
        ),
        (
            volume(json!({ "path": "/b/data", "size": 1 })),
            "/volumes(1): has the name \"data\"",
        ),
        (
            volume(json!({ "path": "/b", "size": 0 })),
            "/volumes(1): must be above 0",
        ),
        (
            volume(json!({ "path": "/b" })),
            "/volumes(1): needs one of size, volume, host and secret",
        ),
        (
            volume(json!({ "path": "/b", "host": "/b", "ro": true })),
            "/volumes(1)/ro: is unknown",
        ),
        (
            volume(json!({ "path": "/b", "secret": "s", "mode": 288 })),
            "/volumes(1)/mode: 288 is",
        ),
        (
            volume(json!({ "path": "/b", "secret": "s", "mode": "4755" })),
            "/volumes(1)/mode: ",
        ),
    ] {
        let mut definition = json!({ "id": "a", "image": "i" });
        for (key, value) in keys.as_object().unwrap() {
            definition[key] = value.clone();
        }
        let found = mistakes(Kind::App, &definition);
        assert!(found.starts_with(wanted), "{wanted}\n{found}");
        let found = mistakes(Kind::Group, &json!({ "id": "g", "apps": [definition] }));
        assert!(found.starts_with(&format!("/apps(0){wanted}")), "{found}");
    }
    let owned = json!({ "path": "key", "secret": "s", "owner": "root" });
    let definition = json!({ "name": "j", "cmd": "x", "volumes": owned });
    let error = job(&definition, Wall(0)).unwrap_err().to_string();
    assert!(error.contains("only in an image"), "{error}");
    for (key, value, wanted) in [
        ("schedule", json!("daily"), "/schedule: "),
        ("image", json!("alpine 3.20"), "/image: must not contain"),
        (
            "volumes",
            json!({ "path": "/a", "size": 1 }),
            "/volumes(0)/size: a job cannot",
        ),
    ] {
        let definition = json!({ "name": "j", "cmd": "x", key: value });
        let found = mistakes(Kind::Job, &definition);
        assert!(found.contains(wanted), "{found}");
        assert!(job(&definition, Wall(0)).is_err());
    }
}

#[test]
fn memory_that_looks_like_bytes_gets_a_warning() {
    for (mem, is_unlikely) in [
        (json!(536_870_912), true),
        (json!("536870912"), true),
        (json!(1_048_576), false),
        (json!("32Ti"), false),
    ] {
        for kind in [Kind::App, Kind::Job] {
            let unlikely = expand(kind, &json!({ "cmd": "x", "mem": mem })).unlikely;
            let is_named = |one: &_| crate::short::describe(one).ends_with("mean 512Mi?");
            assert_eq!(
                unlikely.iter().any(is_named),
                is_unlikely,
                "{mem}: {unlikely:?}"
            );
        }
    }
}

#[test]
fn a_short_key_that_cannot_apply_changes_nothing_but_gets_a_hint() {
    let plain = json!({ "id": "a", "container": { "docker": { "image": "long" } } });
    for (key, value) in [
        ("image", json!("short")),
        ("image", json!({ "name": "i" })),
        ("port", json!(8080)),
        ("port", json!("8080:80")),
        ("health", json!(true)),
        (
            "volumes",
            json!([{ "containerPath": "/a", "hostPath": "/a" }]),
        ),
        ("volumes", json!(["data"])),
    ] {
        let mut definition = plain.clone();
        definition[key] = value;
        assert_eq!(app(&definition), app(&plain), "{definition}");
        let (_, hints) = app_or_group(&definition).unwrap();
        assert!(
            hints[0].starts_with(&format!("/a: {key} is ignored: ")),
            "{hints:?}"
        );
    }
}

#[test]
fn a_short_key_in_a_partial_update_changes_only_its_own_part() {
    let current = app(&database());
    let patched = |body: Value| {
        let problems = Problems::default();
        let (_, update) = app_update(&problems.root(&body), Some(current.id.clone()), true);
        let AppUpdate::Patch(patch) = update else {
            panic!("{body} is not a patch");
        };
        patch.apply(Some(&current), &mut Hints::default()).unwrap()
    };
    let mut wanted = current.clone();
    wanted.container.as_mut().unwrap().image = Some("postgres:18".into());
    assert_eq!(patched(json!({ "image": "postgres:18" })), wanted);
    assert_eq!(
        patched(json!({ "port": "http", "volumes": ["data"] })),
        current
    );

    let moved = patched(json!({ "port": 5433, "env": { "B": { "secret": "other" } } }));
    assert_eq!(
        (moved.ports[0].container_port, moved.network),
        (5433, Network::Bridge)
    );
    assert_eq!(moved.secrets.names(), ["hub", "other", "shop/key"].into());
}
