//! The web UI and service discovery declare an app's keys separately, with defaults for missing
//! keys. `readers.json` lists those keys. Their tests read that file, and this test compares it
//! with what the API writes, so renaming a key on one side fails a test.

use super::super::request::Embed;
use super::super::write::{object, status::Context};
use super::Api;
use serde_json::{Value, json};
use std::mem::discriminant;
use std::sync::Arc;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::time::Wall;
use tepui_services::{AppView, Failure, Health, PathId, Task};
use tepui_workload::Agent;

fn add_task_and_failure(view: &mut AppView) {
    let id = TaskId::new("web.1").unwrap();
    let agent_id = AgentId::new("a-1").unwrap();
    view.last_failure = Some(Arc::new(Failure {
        task_id: id.clone(),
        state: TaskState::Failed,
        message: String::from("exit 1"),
        host: String::from("two"),
        agent_id: agent_id.clone(),
        version: view.definition.version,
        at: Wall(1),
        started_at: Some(Wall(0)),
    }));
    let task = Task {
        id: id.clone(),
        definition: Arc::clone(&view.definition),
        agent: Arc::new(Agent {
            id: agent_id,
            hostname: String::from("one"),
            port: 5051,
            attributes: Vec::new(),
            domain: None,
            is_remote: false,
        }),
        host_ports: vec![31000],
        ip_addresses: vec![String::from("10.0.0.1")],
        reported: TaskState::Running,
        staged_at: Wall(2),
        started_at: Some(Wall(3)),
        health: vec![Health {
            alive: Some(true),
            consecutive_failures: 0,
            first_success: None,
            last_success: None,
            last_failure: Some(Wall(4)),
            last_failure_cause: Some(String::from("slow")),
        }],
        passed_readiness_check: true,
        readiness: None,
        awaits_min_uptime: false,
        is_abandoned: false,
        kill: None,
        unreachable_since: None,
        is_inactive: false,
        is_outdated: false,
        is_evacuating: false,
        is_misplaced: false,
        reservation: None,
        number: None,
        check: None,
        containers: Vec::new(),
    };
    view.tasks = Arc::new([(id, Arc::new(task))].into());
}

/// Asserts that each key of `read` is also in `written`, with a value of the same type.
fn compare(path: &str, read: &Value, written: &Value) {
    let is_same = discriminant(read) == discriminant(written);
    assert!(
        is_same,
        "{path} is read as {read}, but written as {written}"
    );
    for (key, value) in read.as_object().into_iter().flatten() {
        compare(&format!("{path}.{key}"), value, &written[key]);
    }
    if let Some(first) = read.get(0) {
        compare(&format!("{path}[0]"), first, &written[0]);
    }
}

#[tokio::test]
async fn the_keys_that_pages_and_discovery_read_are_written() {
    let instance = Api::instance();
    let api = Api::of(instance.clone());
    let mapping = json!({ "containerPort": 80, "hostPort": 0, "name": "www" });
    let app = json!({
        "id": "/web", "labels": { "a": "b" }, "networks": [{ "mode": "container/bridge" }],
        "container": { "type": "DOCKER", "docker": { "image": "a" }, "portMappings": [mapping] },
        "healthChecks": [{ "protocol": "HTTP", "portIndex": 0 }],
    });
    api.expect(201, "POST /v2/apps", app).await;
    let written = instance.read(|services, now| {
        let mut apps = services.apps(&PathId::parse("/").unwrap());
        add_task_and_failure(&mut apps[0]);
        let embed = Embed {
            tepui: true,
            ..Embed::of_one()
        };
        let context = Context::read(services, now, embed, &apps);
        object(|json| context.app(json, &apps[0]))
    });
    let written = serde_json::from_slice(&written.await.unwrap()).unwrap();
    let read = serde_json::from_str(include_str!("readers.json")).unwrap();
    compare("app", &read, &written);
}
