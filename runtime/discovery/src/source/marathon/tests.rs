use super::*;
use crate::catalog::App;
use serde_json::json;
use std::sync::Arc;

fn read(apps: &mut Apps, app: &Value) -> Arc<App> {
    apps.replace(serde_json::from_value(json!({ "apps": [app] })).unwrap());
    apps.catalog().apps.remove(0)
}

fn healthy(apps: &mut Apps, tasks: &[(&str, &str, &str, Value)]) -> Vec<String> {
    let task = |(id, state, version, results): &(_, _, _, Value)| {
        let mut task = json!({ "id": id, "state": state, "version": version });
        task["healthCheckResults"] = results.clone();
        task
    };
    let app = json!({
        "id": "/web", "container": null, "healthChecks": [{ "protocol": "HTTP" }],
        "versionInfo": { "lastConfigChangeAt": "2" },
        "tasks": tasks.iter().map(task).collect::<Vec<_>>(),
    });
    let tasks = read(apps, &app).tasks.clone().into_iter();
    tasks
        .filter(|task| task.is_healthy)
        .map(|task| task.id)
        .collect()
}

#[test]
fn only_running_tasks_that_passed_their_checks_serve() {
    let alive = json!([{ "alive": true }]);
    let failed = json!([{ "alive": false, "lastFailure": "3" }]);
    let apps = &mut Apps::default();
    let tasks = [
        ("draining", "TASK_KILLING", "2", alive.clone()),
        ("failed", "TASK_RUNNING", "1", failed.clone()),
        ("good", "TASK_RUNNING", "2", alive),
        ("new", "TASK_RUNNING", "2", json!([])),
        ("without-checks", "TASK_RUNNING", "1", json!(null)),
    ];
    assert_eq!(healthy(apps, &tasks), ["good", "without-checks"]);
    let draining = apps.catalog().apps[0].draining.clone();
    assert!(matches!(&draining[..], [task] if task.id == "draining"));
    // A newly elected Marathon leader has no health check results yet. A task that was healthy
    // before must still count as healthy.
    assert_eq!(
        healthy(apps, &[("good", "TASK_RUNNING", "2", json!([]))]),
        ["good"]
    );
    assert_eq!(
        healthy(apps, &[("good", "TASK_RUNNING", "2", failed)]),
        [""; 0]
    );
}

#[test]
fn mappings_without_a_host_port_use_the_container() {
    let mappings = json!([
        { "containerPort": 53, "servicePort": 10001, "protocol": "udp" },
        { "containerPort": 80, "hostPort": 0, "servicePort": 10002, "name": "http" },
    ]);
    for container in [
        json!({ "portMappings": mappings }),
        json!({ "docker": { "portMappings": mappings }, "portMappings": null }),
    ] {
        let task = json!({ "id": "t", "startedAt": "1", "ports": [31000] });
        let app = json!({ "id": "/shop/web", "container": container, "tasks": [task] });
        let app = read(&mut Apps::default(), &app);
        assert_eq!((&*app.name, app.ports[1].number), ("web.shop", 10002));
        let ports = app.tasks[0]
            .ports
            .iter()
            .map(|port| (port.number, port.is_in_container, port.is_tcp));
        assert_eq!(
            ports.collect::<Vec<_>>(),
            [(53, true, false), (31000, false, true)]
        );
    }
}

#[test]
fn what_only_marathon_accepts_is_served() {
    let volume = json!({ "containerPath": "a", "external": { "name": "a" } });
    let command = json!({ "protocol": "COMMAND", "command": { "value": "true" } });
    let app = json!({
        "id": "/web", "networks": [{ "mode": "container/bridge" }],
        "container": { "volumes": [volume], "appc": { "image": "i" } },
        "portDefinitions": [{ "port": 10001 }], "healthChecks": [command, command],
        "tasks": [{
            "id": "t", "startedAt": "1", "ports": [31000],
            "healthCheckResults": [{ "alive": true }],
        }],
    });
    let app = read(&mut Apps::default(), &app);
    assert_eq!(app.ports[0].number, 10001);
    assert_eq!(app.tasks[0].ports[0].number, 31000);
    assert!(!app.tasks[0].is_healthy, "its second check has no result");
}

#[test]
fn events_name_their_applications_however_the_stream_is_cut() {
    let stream = "event: x\r\n\
        data: {\"eventType\":\"status_update_event\",\"appId\":\"/a\"}\r\n\r\n\
        data: {\"eventType\":\"deployment_info\"}\n\n\
        data: {\"eventType\":\"api_post_event\",\"appDefinition\":{\"id\":\"/b\"}}\n\n";
    for size in [1, 7, 999] {
        let mut lines = events::Lines::default();
        let mut changes = Changes::default();
        for piece in stream.as_bytes().chunks(size) {
            lines.read(piece, &mut changes);
        }
        assert_eq!(changes, Changes::Apps(["/a".into(), "/b".into()].into()));
        assert!(lines.read(b"data: {\"appId\":\"/a?x\"}\n", &mut changes));
        assert_eq!(changes, Changes::All);
    }
}

#[test]
fn a_large_cluster_is_not_read_whole_for_a_few_applications() {
    let changed = || Changes::Apps((0..100).map(|number| format!("/{number}")).collect());
    assert_eq!(changed().few_of(200), None);
    assert_eq!(changed().few_of(10_000).map(|ids| ids.len()), Some(100));
}

#[test]
fn an_application_that_sleeps_is_told_from_a_suspended_one() {
    let least = |instances, autoscale: &str| {
        let labels = json!({ "TEPUI_AUTOSCALE": autoscale });
        let app = json!({ "id": "/web", "instances": instances, "labels": labels });
        read(&mut Apps::default(), &app).instances_min
    };
    assert_eq!(
        least(
            0,
            r#"{"minInstances":0,"maxInstances":3,"currentInstances":0}"#
        ),
        Some(0)
    );
    assert_eq!(least(0, r#"{"minInstances":0,"maxInstances":3}"#), None);
    assert_eq!(least(2, r#"{"maxInstances":3}"#), Some(1));
}

#[test]
fn a_task_serves_once_it_is_ready_and_through_a_change_of_leader() {
    let serves = |apps: &mut Apps, not_ready: &[&str], accepts: bool, results: Value| {
        let server = json!({ "task": "t", "host": "h", "port": 1, "acceptsTraffic": accepts });
        let route = json!({ "domain": "a.example", "http2": null, "servers": [server] });
        let app = json!({
            "id": "/web", "healthChecks": [{ "protocol": "HTTP" }],
            "tasks": [{ "id": "t", "state": "TASK_RUNNING", "healthCheckResults": results }],
            "routing": { "routes": [route], "notReady": not_ready, "drainSeconds": 1.5 },
        });
        let app = read(apps, &app);
        assert_eq!(app.routing.drain_timeout, Some(Duration::from_millis(1500)));
        let upstream = &app.routing.published[0].upstreams[0];
        (app.tasks[0].is_healthy, upstream.accepts_traffic)
    };
    let apps = &mut Apps::default();
    let alive = json!([{ "alive": true }]);
    assert_eq!(serves(apps, &["t"], false, alive.clone()), (false, false));
    assert_eq!(serves(apps, &[], true, alive), (true, true));
    assert_eq!(serves(apps, &[], false, json!([])), (true, true));
    let failed = json!([{ "alive": false, "lastFailure": "3" }]);
    assert_eq!(serves(apps, &[], false, failed), (false, false));
}
