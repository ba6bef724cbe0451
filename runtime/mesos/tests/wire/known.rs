//! Handwritten messages in the format that Mesos produces. They check the names, the order and the
//! spelling of fields that no recorded message covers. A round-trip test would not notice a change
//! in these.

use tepui_mesos::json;
use tepui_mesos::reflect::Message;
use tepui_mesos::v1::{agent, executor, master, scheduler};

/// Checks that a message is written as it was read, apart from white space.
#[track_caller]
fn assert_kept<M: Message>(text: &str) {
    let compact: String = text.split_whitespace().collect();
    let message: M = json::decode(compact.as_bytes()).unwrap();
    assert_eq!(String::from_utf8(json::encode(&message)).unwrap(), compact);
}

const STATUS: &str = r#"{
    "task_id": {"value": "t"}, "state": "TASK_RUNNING", "source": "SOURCE_EXECUTOR",
    "agent_id": {"value": "a"}, "executor_id": {"value": "e"}, "timestamp": 1000.25,
    "uuid": "AAECAwQFBgcICQoLDA0ODw==",
    "container_status": {
        "container_id": {"value": "c"},
        "network_infos": [{"ip_addresses": [{"protocol": "IPv4", "ip_address": "192.0.2.1"}]}],
        "executor_pid": 7
    }
}"#;

const RESOURCES: &str = r#"[
    {"name": "cpus", "type": "SCALAR", "scalar": {"value": 2.0}, "allocation_info": {"role": "r"}},
    {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 80, "end": 81}]}}
]"#;

fn filled(text: &str) -> String {
    text.replace("$status", STATUS)
        .replace("$resources", RESOURCES)
}

#[test]
fn events_are_written_byte_for_byte() {
    for text in [
        r#"{"type": "UPDATE", "update": {"status": $status}}"#,
        r#"{"type": "OFFERS", "offers": {"offers": [{"id": {"value": "o"},
            "framework_id": {"value": "f"}, "agent_id": {"value": "a"}, "hostname": "h",
            "resources": $resources, "allocation_info": {"role": "r"}}]}}"#,
        r#"{"type": "UPDATE_OPERATION_STATUS", "update_operation_status": {"status":
            {"operation_id": {"value": "p"}, "state": "OPERATION_ERROR", "message": "m"}}}"#,
        r#"{"type": "ERROR", "error": {"message": "m"}}"#,
        r#"{"type": "HEARTBEAT"}"#,
    ] {
        assert_kept::<scheduler::Event>(&filled(text));
    }
    assert_kept::<master::Event>(&filled(
        r#"{"type": "TASK_UPDATED", "task_updated":
            {"framework_id": {"value": "f"}, "status": $status, "state": "TASK_RUNNING"}}"#,
    ));
}

#[test]
fn answers_to_operators_keep_their_keys_and_values() {
    for text in [
        r#"{"type": "GET_TASKS", "get_tasks": {"tasks": [{"name": "n", "task_id": {"value": "t"},
            "framework_id": {"value": "f"}, "agent_id": {"value": "a"}, "state": "TASK_RUNNING",
            "resources": $resources, "statuses": [$status]}],
            "unreachable_tasks": [], "completed_tasks": []}}"#,
        r#"{"type": "GET_WEIGHTS",
            "get_weights": {"weight_infos": [{"weight": 0.5, "role": "r"}]}}"#,
        r#"{"type": "GET_METRICS", "get_metrics": {"metrics": [{"name": "m", "value": 3.0}]}}"#,
    ] {
        assert_kept::<master::Response>(&filled(text));
    }
    for text in [
        r#"{"type": "READ_FILE", "read_file": {"size": 2, "data": "aGk="}}"#,
        r#"{"type": "LIST_FILES", "list_files": {"file_infos": [{"path": "/p", "nlink": 1,
            "size": 2, "mtime": {"nanoseconds": 9007199254740993}, "mode": 420, "uid": "u"}]}}"#,
    ] {
        assert_kept::<agent::Response>(text);
    }
}

#[test]
fn calls_of_operators_and_executors_are_read_whole() {
    assert_kept::<master::Call>(&filled(
        r#"{"type": "RESERVE_RESOURCES",
            "reserve_resources": {"agent_id": {"value": "a"}, "resources": $resources}}"#,
    ));
    assert_kept::<agent::Call>(
        r#"{"type": "READ_FILE", "read_file": {"path": "/p", "offset": 1}}"#,
    );
    assert_kept::<executor::Call>(&filled(
        r#"{"executor_id": {"value": "e"}, "framework_id": {"value": "f"}, "type": "UPDATE",
            "update": {"status": $status}}"#,
    ));
}
