mod jobs;
mod naming;
mod network;
mod options;
mod routing;
mod short;
mod volumes;

use crate::marathon::read::{AppUpdate, Problems, app_update};
use crate::marathon::{Error, Mismatch, WrongType};
use crate::{Hints, TaskIdParts, app_or_group, apps, job, marathon, write_app, write_job};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use serde_json::{Value, json};
use tepui_apps::{App, Definition, Version};
use tepui_core::time::Wall;

#[test]
fn a_written_app_or_pod_is_read_back() {
    let volume = json!({ "containerPath": "data", "persistent": { "size": 10 } });
    let app = json!({
        "id": "/shop/db", "cmd": "db", "instances": 3, "role": "shop",
        "constraints": [["rack", "GROUP_BY", "2"]], "acceptedResourceRoles": ["shop"],
        "portDefinitions": [{ "port": 5432, "name": "sql" }], "requirePorts": true,
        "container": { "type": "MESOS", "volumes": [volume] },
        "healthChecks": [{ "protocol": "TCP" }], "rollout": { "deadlineSeconds": 30 },
    });
    let pod = json!({
        "id": "/shop/web", "scaling": { "instances": 2 },
        "autoscale": { "maxInstances": 5, "cpu": 0.5 },
        "containers": [
            { "name": "a", "resources": { "cpus": 2 }, "endpoints": [{ "name": "http" }] },
            { "name": "b", "exec": { "command": { "shell": "b" } } },
        ],
    });
    let mut read = apps(&json!({ "id": "/shop", "apps": [app], "pods": [pod] })).unwrap();
    assert_eq!(read.len(), 2);
    let written = json!({ "apps": [write_app(&read[0]), write_app(&read[1])] });
    assert_eq!(apps(&written).unwrap(), read);

    read[0].every_agent = true;
    assert!(apps(&write_app(&read[0])).unwrap()[0].every_agent);
}

#[test]
fn a_written_job_is_read_back() {
    for definition in [
        json!({ "name": "a", "command": "x", "schedule": "R/2026-01-01T00:00:00Z/PT15M" }),
        json!({ "name": "b", "parents": ["a"], "on": "any", "container": { "image": "i" } }),
        json!({ "name": "c", "command": "x", "manual": true, "retryDelay": "PT2M" }),
    ] {
        let (read, _) = job(&definition, Wall(0)).unwrap();
        assert_eq!(job(&write_job(&read), Wall(0)).unwrap().0, read);
    }
}

#[test]
fn an_error_has_paths_and_a_text_for_people() {
    let error = app_or_group(&json!({ "cpus": "x" })).unwrap_err();
    let wrong = |path: &str, mismatch| WrongType {
        path: path.into(),
        mismatch,
    };
    let both = vec![
        wrong("/id", Mismatch::Missing),
        wrong("/cpus", Mismatch::NotNumber),
    ];
    assert_eq!(error, Error::WrongTypes(both));
    assert_eq!(
        error.to_string(),
        "/id: is missing; /cpus: expected a JSON number"
    );
}

#[test]
fn only_what_agents_refuse_is_an_obstacle() {
    let hints = |image: &str| {
        let app = json!({ "id": "a", "tty": true, "container": { "docker": { "image": image } } });
        marathon::read::definition(&app).unwrap().1
    };
    assert_eq!(hints("nginx").obstacle(), None);
    assert_eq!(hints("nginx").into_list().len(), 1);
    assert!(
        hints("a b")
            .obstacle()
            .unwrap()
            .contains("invalid image name")
    );
}

#[test]
fn lenient_reading_takes_what_the_api_refuses() {
    let definition = json!({
        "id": "Web", "cpus": "0.5", "mem": "much", "constraints": [["rack", "GROUP_BY", 2]],
        "ports": [80], "portDefinitions": [{ "port": 81 }, { "port": 82 }],
        "container": { "volumes": [{ "containerPath": "a", "external": { "name": "a" } }] },
    });
    assert!(apps(&definition).is_err());
    let read = marathon::read::lenient(&definition);
    assert_eq!(read.app.cpus.milli(), 500);
    assert_eq!(read.app.constraints[0].value.as_deref(), Some("2"));
    assert!(read.app.service_ports().eq([81, 82]));
    assert!(read.has_external_volumes);
    assert_eq!(read.problems[0].path, "/mem");
}

#[test]
fn task_ids_of_tepui_and_marathon_are_split() {
    let with_uuid = |text: &str| text.replace("UUID", "0a1b2c3d-0000-4000-8000-00000000ffff");
    for (id, app, instance, container) in [
        ("shop_web.UUID", "/shop/web", "shop_web.UUID", None),
        ("shop_web.UUID_db", "/shop/web", "shop_web.UUID", Some("db")),
        (
            "a.instance-1_v1.2.UUID",
            "/a.instance-1/v1.2",
            "a.instance-1_v1.2.UUID",
            None,
        ),
        ("db.UUID.2", "/db", "db.UUID", None),
        (
            "web.instance-UUID._app.1",
            "/web",
            "web.instance-UUID",
            None,
        ),
        (
            "web.instance-UUID.db.1",
            "/web",
            "web.instance-UUID",
            Some("db"),
        ),
        ("web.7", "/web", "web.7", None),
    ] {
        let id = with_uuid(id);
        let parts = TaskIdParts::parse(&id).unwrap();
        assert_eq!(parts.app_id().unwrap().as_str(), app);
        assert_eq!(parts.instance_id, with_uuid(instance));
        assert_eq!(parts.container, container, "{id}");
    }
    assert_eq!(TaskIdParts::parse("17"), None);
}

/// Reads `keys` as the app `/shop/web`.
fn read(keys: &Value) -> Result<App, Error> {
    let mut definition = keys.clone();
    definition["id"] = json!("/shop/web");
    Ok(apps(&definition)?.remove(0))
}

/// An app as `GET /v2/apps` shows it without `embed=tepui`.
fn shown(app: &App) -> Value {
    let version = Version(Wall(0));
    let definition = Definition {
        app: Arc::new(app.clone()),
        version,
        last_scaling_at: version,
        last_config_change_at: version,
        restarted_at: version,
        assigned_ports: vec![],
        run_order: None,
    };
    let bytes = marathon::write::object(|json| match app.pod {
        Some(_) => marathon::write::pod::definition(json, &definition),
        None => marathon::write::app::definition(json, &definition),
    });
    serde_json::from_slice(&bytes).unwrap()
}

/// The result of `PUT /v2/apps/ID`.
fn updated(current: &App, body: &Value, is_partial: bool) -> App {
    let problems = Problems::default();
    let id = Some(current.id.clone());
    let update = app_update(&problems.root(body), id, is_partial);
    let (_, AppUpdate::Patch(patch)) = problems.or(update).unwrap() else {
        panic!("{body} was read as a rollback");
    };
    patch.apply(Some(current), &mut Hints::default()).unwrap()
}
