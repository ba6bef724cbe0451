use super::*;
use serde_json::{Value, json};
use tepui_mesos::media::Codec;

fn apply(cluster: &mut Cluster, event: &Value) -> Vec<String> {
    cluster.apply(Codec::Json.decode(event.to_string().as_bytes()).unwrap());
    let catalog = cluster.catalog(Endpoint::default());
    let tasks = catalog.apps.iter().flat_map(|app| &app.tasks);
    let line = |task: &crate::catalog::Task| {
        format!("{}:{} {}", task.host, task.ports[0].number, task.is_healthy)
    };
    tasks.map(line).collect()
}

fn agent() -> Value {
    let info = json!({ "id": { "value": "a" }, "hostname": "node" });
    json!({ "agent_info": info, "active": true, "version": "1", "pid": "slave(1)@10.0.0.1:5051" })
}

fn subscribed() -> Value {
    let info = json!({ "id": { "value": "f" }, "name": "marathon", "user": "u" });
    let framework =
        json!({ "framework_info": info, "active": true, "connected": true, "recovered": false });
    let task = json!({
        "name": "web", "task_id": { "value": "t" }, "framework_id": { "value": "f" },
        "agent_id": { "value": "a" }, "state": "TASK_RUNNING", "health_check": {},
        "resources": [{ "name": "ports", "type": "RANGES",
                        "ranges": { "range": [{ "begin": 31000, "end": 31001 }] } }],
    });
    json!({ "type": "SUBSCRIBED", "subscribed": { "get_state": {
        "get_agents": { "agents": [agent()] },
        "get_frameworks": { "frameworks": [framework] },
        "get_tasks": { "tasks": [task] },
    } } })
}

fn updated(state: &str, healthy: Option<bool>) -> Value {
    let status = json!({ "task_id": { "value": "t" }, "state": state, "healthy": healthy });
    let update = json!({ "framework_id": { "value": "f" }, "state": state, "status": status });
    json!({ "type": "TASK_UPDATED", "task_updated": update })
}

#[test]
fn a_task_is_listed_until_it_is_being_killed() {
    let cluster = &mut Cluster::default();
    assert_eq!(apply(cluster, &subscribed()), ["10.0.0.1:31000 false"]);
    for healthy in [Some(true), None] {
        let tasks = apply(cluster, &updated("TASK_RUNNING", healthy));
        assert_eq!(tasks, ["10.0.0.1:31000 true"]);
    }
    assert_eq!(apply(cluster, &updated("TASK_KILLING", None)), [""; 0]);
}

#[test]
fn a_task_that_returns_causes_a_new_subscription() {
    let cluster = &mut Cluster::default();
    apply(cluster, &subscribed());
    assert_eq!(apply(cluster, &updated("TASK_UNREACHABLE", None)), [""; 0]);
    assert!(!cluster.is_incomplete());
    apply(cluster, &updated("TASK_RUNNING", None));
    assert!(cluster.is_incomplete());
}

#[test]
fn a_new_leader_does_not_remove_tasks_before_their_agents_are_back() {
    let cluster = &mut Cluster::default();
    apply(cluster, &subscribed());
    let state = |state| json!({ "type": "SUBSCRIBED", "subscribed": { "get_state": state } });
    let recovered = json!({ "get_agents": { "recovered_agents": [agent()["agent_info"]] } });
    assert_eq!(apply(cluster, &state(recovered)).len(), 1);
    let added = json!({ "type": "AGENT_ADDED", "agent_added": { "agent": agent() } });
    assert_eq!(apply(cluster, &added).len(), 1);
    assert!(cluster.is_incomplete());
    let back = json!({ "get_agents": { "agents": [agent()] } });
    assert_eq!(apply(cluster, &state(back)), [""; 0]);
    assert!(!cluster.is_incomplete());
}
