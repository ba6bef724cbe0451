//! Stateless sample responses of `tepui service` and `tepui cron`.

use super::NOW;
use crate::answer::{Parameters, SandboxSearch};
use crate::model::{AgentState, Cluster, Sandbox};
use crate::schedulers::{Api, Call, Reply};
use crate::time::{DAY, HOUR, Moment};
use serde_json::{Value, json};

const VERSION: &str = "2026-12-17T13:58:00.000Z";
const EARLIER: &str = "2026-12-09T09:30:00.000Z";
const WHY: &str = "No agent has 2 CPUs free: 24 of 24 have too few.";

/// Each part responds to the questions and orders of one noun, and returns `None` for other calls.
const PARTS: &[fn(&Call) -> Option<Reply>] = &[
    // One line for each noun.
    super::apps::reply,
    super::changes::reply,
    super::jobs::reply,
    super::setup::reply,
    super::volumes::reply,
];

/// Responds as a scheduler with the apps `/shop/web` and `/shop/search` (which is being deployed),
/// and the jobs `export`, `report` and `poll`. Its lists omit `/shop/db`, which has a volume and a
/// failed deployment, and `/shop/admin`, which is sleeping.
#[must_use]
pub fn reply(call: &Call) -> Reply {
    if let Some(reply) = PARTS.iter().find_map(|part| part(call)) {
        return reply;
    }
    let (path, query) = call.path.split_once('?').unwrap_or((&call.path, ""));
    let parts: Vec<&str> = path.split('/').skip(2).collect();
    let (status, mut body) = match (call.method, path.starts_with("/v2")) {
        ("GET", true) => found(of_apps(&parts)),
        (_, true) => change(call, &parts, query),
        (_, false) => found(None),
    };
    filter(&mut body, query);
    let text = body.as_str().map(str::to_string);
    Reply {
        status,
        total: None,
        body: text.unwrap_or_else(|| body.to_string()).into_bytes(),
    }
}

/// Simulates a sandbox search. The agents have sandboxes only for the tasks of the sample
/// schedulers.
pub fn recall(cluster: &mut Cluster, search: &SandboxSearch) -> usize {
    let mut frameworks = cluster.frameworks().values();
    let of_jobs = frameworks.find(|one| one.api == Some(Api::Chronos));
    let framework_id = search
        .framework_id
        .as_deref()
        .or(of_jobs.map(|one| &*one.id));
    let mut agents = cluster.agents().values();
    let agent = agents.find(|one| one.state == AgentState::InUse);
    let is_own = ["ct:", "shop_", "cart.25"]
        .iter()
        .any(|start| search.name.starts_with(start));
    if !is_own {
        return 0;
    }
    let Some((framework_id, agent)) = framework_id.zip(agent) else {
        return 0;
    };
    let sandbox = Sandbox {
        found_by: agent.id.clone(),
        agent_id: agent.id.clone(),
        framework_id: framework_id.into(),
        task_id: search.name.as_str().into(),
        ended_millis: NOW.0 - HOUR,
        ..Sandbox::default()
    };
    usize::from(cluster.recall(sandbox))
}

/// Applies the parameters `id`, `name` and `status` to a list.
fn filter(body: &mut Value, query: &str) {
    let asked = Parameters::parse(query);
    for (list, key, status) in [("apps", "id", "/tepui/status"), ("jobs", "name", "/status")] {
        let Some(items) = body.get_mut(list).and_then(Value::as_array_mut) else {
            continue;
        };
        items.retain(|item| {
            let own = item.pointer(status).and_then(Value::as_str);
            let name = item[key].as_str().unwrap_or_default();
            let wanted = asked.get("status");
            name.contains(asked.get(key))
                && (wanted.is_empty() || own.is_some_and(|own| wanted.contains(own)))
        });
        let total = items.len();
        body["total"] = json!(total);
    }
}

fn found(body: Option<Value>) -> (u16, Value) {
    let missing = || (404, json!({ "message": "It does not exist" }));
    body.map_or_else(missing, |body| (200, body))
}

fn change(call: &Call, parts: &[&str], query: &str) -> (u16, Value) {
    let body: Value = serde_json::from_str(&call.body).unwrap_or_default();
    if body["cpus"].is_string() {
        let details = json!([{ "path": "/cpus", "errors": ["must be a number"] }]);
        return (
            422,
            json!({ "message": "Invalid JSON", "details": details }),
        );
    }
    if !query.contains("dryRun=true") {
        return (200, json!({ "version": VERSION, "deploymentId": "d-2" }));
    }
    let app = match parts {
        ["apps", id @ .., "restart"] | ["apps" | "groups", id @ ..] => format!("/{}", id.join("/")),
        _ => "/shop/search".to_string(),
    };
    let action = match (call.method, parts) {
        ("DELETE", ["apps", ..]) => "StopApplication",
        ("PUT", _) if body["cmd"].is_null() || of_apps(parts).is_none() => "ScaleApplication",
        _ => "RestartApplication",
    };
    let actions = json!([{ "action": action, "app": app }]);
    (200, json!({ "steps": [{ "actions": actions }] }))
}

fn of_apps(parts: &[&str]) -> Option<Value> {
    let search = json!({ "id": "/shop/search", "instances": 4, "serving": 1, "why": WHY });
    let deployment = json!({
        "id": "d-1", "version": VERSION, "affectedApps": ["/shop/search"],
        "steps": [{ "actions": [{ "action": "RestartApplication", "app": "/shop/search" }] }],
        "currentStep": 1, "totalSteps": 2, "tepui": { "apps": [search] },
    });
    Some(match parts {
        ["apps"] => json!({
            "apps": [app("search")?, app("web")?],
            "tepui": { "counts": { "running": 1, "waiting": 1 } },
        }),
        ["groups", "shop"] => json!({ "id": "/shop", "version": VERSION }),
        ["apps", "shop", name] => json!({ "app": app(name)? }),
        ["apps", "shop", _, "versions"] => json!({
            "versions": [VERSION, EARLIER], "tepui": { "rollbackTo": EARLIER },
        }),
        ["apps", "shop", name, "versions", at] if at.starts_with("2026-12-17") => app(name)?,
        ["apps", "shop", name, "versions", _] => {
            let mut earlier = app(name)?;
            (earlier["instances"], earlier["env"]) = (json!(3), Value::Null);
            earlier["labels"] = json!({ "team": "shop" });
            earlier
        }
        ["deployments"] => json!([deployment]),
        ["deployments", _] => deployment,
        _ => return None,
    })
}

fn app(name: &str) -> Option<Value> {
    let mut app = plain_app(name)?;
    if name == "db" {
        let volume = json!({ "containerPath": "data", "persistent": { "size": 100 } });
        app["container"] = json!({ "volumes": [volume] });
        app["upgradeStrategy"]["maximumOverCapacity"] = json!(0);
        app["rollout"] = json!({ "deadlineSeconds": 120 });
        app["tepui"]["setback"] = json!({
            "deploymentId": "d-0", "version": "2026-12-17T13:56:00.000Z", "outcome": "reverted",
            "reason": "no new instance became ready for 120 s", "at": VERSION,
            "revertedTo": EARLIER, "isCurrent": true,
        });
    } else if name == "admin" {
        (app["instances"], app["tasks"]) = (json!(0), json!([]));
        app["autoscale"] = json!({ "minInstances": 0, "maxInstances": 4, "requestsPerSecond": 50 });
        let autoscale = json!({ "sleeping": true, "definedInstances": 1, "requestsPerSecond": 0 });
        app["tepui"] = json!({ "status": "suspended", "autoscale": autoscale });
    }
    Some(app)
}

fn plain_app(name: &str) -> Option<Value> {
    let (instances, status, why) = match name {
        "web" | "db" | "admin" => (2, "running", None),
        "search" => (4, "waiting", Some(WHY)),
        _ => return None,
    };
    let serving = 1 + u32::from(why.is_none());
    let task = |number: u32| {
        let healthy = number < serving;
        let host = format!("agent-000{number}");
        json!({
            "id": format!("shop_{name}.{number}"), "host": host, "state": "TASK_RUNNING",
            "stagedAt": VERSION, "version": VERSION,
            "healthCheckResults": [{ "alive": healthy, "lastFailureCause": "status 500" }],
            "tepui": { "ready": true, "healthy": healthy, "endpoints": [format!("{host}:31007")] },
        })
    };
    let failure = json!({
        "taskId": "cart.25", "host": "agent-0003", "state": "TASK_FAILED",
        "message": "Command exited with status 1", "timestamp": VERSION,
    });
    Some(json!({
        "id": format!("/shop/{name}"), "cmd": "./serve $PORT0", "args": null, "uris": [],
        "instances": instances, "cpus": 2, "mem": 512, "env": { "MODE": "live" },
        "ports": [10_000], "portDefinitions": [{ "port": 10_000, "name": "http" }],
        "healthChecks": [{ "protocol": "HTTP", "path": "/health", "intervalSeconds": 5 }],
        "upgradeStrategy": { "minimumHealthCapacity": 0.5, "maximumOverCapacity": 0.5 },
        "version": VERSION, "tasks": [task(0), task(1)], "lastTaskFailure": why.map(|_| failure),
        "tasksRunning": 2, "tasksHealthy": serving, "tasksUnhealthy": 2 - serving,
        "tepui": { "status": status, "why": why, "serving": serving },
    }))
}
