//! Sample responses of a `tepui service` that has named volumes.

use crate::schedulers::{Call, Reply};
use serde_json::{Value, json};

/// Responds like [`super::reply`], but `/shop/web` mounts the volumes `/shop/data` and
/// `/shop/uploads`, and `/shop/old` is unused. A change of the group `/shop` renames `data` to
/// `files`. A new app starts with an empty volume, which is named if the app is in `/shop`.
#[must_use]
pub fn with_named_volumes(call: &Call) -> Reply {
    let reply = super::reply(call);
    let Ok(mut body) = serde_json::from_slice::<Value>(&reply.body) else {
        return reply;
    };
    let mut status = 200;
    let path = call.path.split('?').next().unwrap_or_default();
    match (call.method, path) {
        ("GET", "/v2/volumes") => {
            body["namedVolumes"] = json!([
                volume("data", "used"),
                volume("old", "unused"),
                volume("uploads", "used"),
            ]);
        }
        ("GET", "/v2/apps/shop/web") => {
            let external = json!({ "provider": "tepui", "name": "/shop/data" });
            let mount = json!({ "containerPath": "/data", "mode": "RW", "external": external });
            body["app"]["container"] = json!({ "type": "MESOS", "volumes": [mount] });
        }
        ("GET", "/v2/usage/shop/data") => {
            let series = json!({ "volume_used": vec![39; 1000] });
            body = json!({ "app": "/shop/data", "range": "hour", "series": series });
        }
        ("PUT", "/v2/groups/shop") => body["tepui"] = renaming(),
        ("PUT", "/v2/apps/shop/new") => {
            body["tepui"] = json!({ "startsEmpty": [{ "owner": "/shop/new", "named": true }] });
        }
        ("PUT", "/v2/apps/new") => {
            body["tepui"] = json!({ "startsEmpty": [{ "owner": "/new", "paths": ["/var/data"] }] });
        }
        ("POST", "/v2/operations") if call.path.contains("dryRun=true") => {
            let copy =
                |name: &str| json!({ "volume": name, "replaces": { "id": name, "host": "one" } });
            body = json!({
                "agentId": "a-2", "agentName": "two", "apps": ["/shop/web"],
                "volumes": [copy("/shop/data"), copy("/shop/uploads")],
            });
        }
        _ => status = reply.status,
    }
    Reply {
        status,
        total: None,
        body: body.to_string().into_bytes(),
    }
}

fn volume(name: &str, state: &str) -> Value {
    let mut named = json!({ "current": true, "sizeMiB": (name == "data").then_some(1024) });
    if state == "used" {
        named["apps"] = json!([{ "id": "/shop/web", "path": format!("/{name}") }]);
        named["otherTasks"] = json!([{ "taskId": "ct:1:0:export:" }]);
    }
    json!({
        "id": format!("shop_versions_{name}.1"), "name": format!("/shop/{name}"), "state": state,
        "host": "agent-0001", "paths": [{ "containerPath": "named-volume", "usedMiB": 39 }],
        "named": named,
    })
}

fn renaming() -> Value {
    json!({
        "hints": ["/shop/files: first run `tepui volumes rename /shop/data /shop/files`."],
        "volumes": [
            { "name": "/shop/data", "action": "remove" },
            { "name": "/shop/files", "action": "add", "sizeMiB": 1024 },
        ],
        "leftBehind": [{
            "owner": "/shop/data", "named": true, "paths": ["/data"], "fate": "kept",
            "copies": [{ "id": "shop_versions_data.1", "host": "agent-0001" }],
        }],
        "startsEmpty": [{
            "owner": "/shop/files", "named": true, "paths": ["/data"], "needsOrder": true,
            "renamedFrom": "/shop/data",
        }],
    })
}
