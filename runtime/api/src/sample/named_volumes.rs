//! Sample responses of a `tepui service` that has named volumes.

use crate::schedulers::{Call, Reply};
use serde_json::{Value, json};

/// Responds like [`super::reply`], but `/shop/web` mounts the volumes `/shop/data` and
/// `/shop/uploads`, and `/shop/old` is unused. A change of the group `/shop` renames `data` to
/// `files`. A new app starts with an empty volume, which is named if the app is in `/shop`.
#[must_use]
pub fn with_named_volumes(call: &Call) -> Reply {
    let mut reply = super::reply(call);
    super::volumes::add_named(call, &mut reply);
    let Ok(mut body) = serde_json::from_slice::<Value>(&reply.body) else {
        return reply;
    };
    let mut status = 200;
    let path = call.path.split('?').next().unwrap_or_default();
    match (call.method, path) {
        ("GET", "/v2/apps/shop/web") => {
            let external = json!({ "provider": "tepui", "name": "/shop/data" });
            let mount = json!({ "containerPath": "/data", "mode": "RW", "external": external });
            body["app"]["container"] = json!({ "type": "MESOS", "volumes": [mount] });
        }
        ("PUT", "/v2/groups/shop") => body["tepui"] = renaming(),
        ("PUT", "/v2/apps/shop/new") => {
            body["tepui"] = json!({ "startsEmpty": [{ "owner": "/shop/new", "named": true }] });
        }
        ("PUT", "/v2/apps/new") => {
            body["tepui"] = json!({ "startsEmpty": [{ "owner": "/new", "paths": ["/var/data"] }] });
        }
        _ => status = reply.status,
    }
    Reply {
        status,
        total: None,
        body: body.to_string().into_bytes(),
    }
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
