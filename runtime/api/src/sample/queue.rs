//! Sample responses of the queue. Its list has the array 1, in which a member failed. It omits the
//! gang 2, which waits.

use super::NOW;
use crate::time::{HOUR, MINUTE, Moment};
use serde_json::{Value, json};

/// `parts` are the segments of the path that follow `queue`.
pub(super) fn get(parts: &[&str]) -> Option<Value> {
    let user = json!({ "name": "ana", "cpuSeconds": 5400, "runningCpus": 0, "submissions": 0 });
    Some(match parts {
        [] => json!({
            "total": 1, "counts": { "failed": 1 }, "submissions": [array()], "users": [user],
        }),
        ["1"] => array(),
        ["2"] => gang(),
        _ => return None,
    })
}

fn array() -> Value {
    let member = |index: u32, status: &str, exit: i32| {
        json!({
            "index": index, "status": status, "attempts": 1, "ending": status, "exit": exit,
            "taskId": format!("ct:q1:1:render:{index}"), "hostnames": ["agent-0004"],
            "started": Moment(NOW.0 - HOUR), "ended": Moment(NOW.0 - 15 * MINUTE),
        })
    };
    json!({
        "id": 1, "name": "render", "submitter": "ana", "status": "failed", "isArray": true,
        "hosts": 1, "counts": { "succeeded": 1, "failed": 1 }, "indices": { "failed": "2" },
        "submitted": Moment(NOW.0 - HOUR), "finished": Moment(NOW.0 - 15 * MINUTE),
        "definition": { "command": "./render <scene", "cpus": 1.0, "array": "1-2" },
        "members": [member(1, "succeeded", 0), member(2, "failed", 3)],
    })
}

fn gang() -> Value {
    json!({
        "id": 2, "name": "solve", "submitter": "ana", "status": "waiting", "hosts": 3,
        "counts": { "waiting": 1 }, "submitted": Moment(NOW.0 - MINUTE), "position": 1,
        "why": "it is first in the queue, and waits for running members to end",
        "expectedStart": Moment(NOW.0 + HOUR),
        "definition": { "command": "mpirun ./solve", "cpus": 4.0, "maxCompletionTime": 5400.0 },
        "members": [{ "index": 0, "status": "waiting" }],
    })
}
