//! Calls every operation of the served OpenAPI description, and validates each response.

mod validate;

use crate::support::client::Exchange;
use crate::support::secure::SecureCluster;
use crate::support::{WAIT_TIMEOUT, until};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tepui_api::encoded;
use tepui_testkit::http::Connection;
use tepui_testkit::identity::Identity;
use validate::{resolved, validate};

const JSON: &str = "application/json";

struct Client {
    document: Value,
    master: String,
    identity: Identity,
    /// An object with the values of the path parameters.
    names: Value,
    /// The operations that have succeeded.
    covered: BTreeSet<String>,
}

/// Returns the method, path and description of each operation.
fn operations(document: &Value) -> Vec<(String, String, &Value)> {
    let mut all = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            all.push((method.to_uppercase(), path.clone(), operation));
        }
    }
    all
}

impl Client {
    /// Calls `ID` or `ID?QUERY`, validates the response, and returns its status and JSON. A string
    /// as the body is sent as a form.
    fn send(&mut self, call: &str, body: &Value) -> (u16, Value) {
        let (id, query) = call.split_once('?').unwrap_or((call, ""));
        let mut operations = operations(&self.document).into_iter();
        let (method, mut path, operation) =
            operations.find(|one| one.2["operationId"] == id).expect(id);
        for (name, value) in self.names.as_object().unwrap() {
            let value = encoded(value.as_str().unwrap()).to_string();
            path = path.replace(&format!("{{{name}}}"), &value);
        }
        for (name, _) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            let mut parameters = operation["parameters"].as_array().unwrap().iter();
            assert!(parameters.any(|one| one["name"] == name), "{call}: {name}");
        }
        let (media_type, text) = match body {
            Value::Null => (JSON, String::new()),
            Value::String(form) => ("application/x-www-form-urlencoded", form.clone()),
            _ => (JSON, body.to_string()),
        };
        let headers = [("Accept", JSON), ("Content-Type", media_type)];
        let path = format!("{path}?{query}");
        let mut exchange = Exchange::begin_as(
            &self.identity,
            &self.master,
            &method,
            &path,
            &headers,
            text.as_bytes(),
        );
        let status = exchange.status;
        let described = &operation["responses"][status.to_string()];
        assert!(described.is_object(), "{call}: {status} is not described");
        let described = resolved(&self.document, described);
        let received = exchange.header("content-type").unwrap_or_default();
        let received = received.split(';').next().unwrap().to_string();
        let schema = &described["content"][&received]["schema"];
        let is_empty = described["content"].is_null();
        assert!(
            is_empty || schema.is_object(),
            "{call}: {status} in {received}"
        );
        let mut answer = Value::Null;
        if received == JSON {
            answer = serde_json::from_slice(&exchange.rest()).unwrap();
            assert_eq!(validate(&self.document, schema, &answer), Ok(()), "{call}");
        }
        if status >= 400 {
            let codes = described["x-codes"].as_array().unwrap();
            assert!(codes.contains(&answer["code"]), "{call}: {status} {answer}");
            return (status, answer);
        }
        if body.is_object() {
            let schema = &operation["requestBody"]["content"][JSON]["schema"];
            assert_eq!(validate(&self.document, schema, body), Ok(()), "{call}");
        }
        self.covered.insert(id.to_string());
        (status, answer)
    }

    fn succeeds(&mut self, call: &str, body: &Value) -> Value {
        let (status, answer) = self.send(call, body);
        assert!(status < 300, "{call} {body}: {status} {answer}");
        answer
    }

    fn get(&mut self, call: &str) -> Value {
        self.succeeds(call, &Value::Null)
    }

    fn fails(&mut self, call: &str, body: &Value, code: &str) {
        let (_, answer) = self.send(call, body);
        assert_eq!(answer["code"], code, "{call} {body}: {answer}");
    }
}

/// Creates an app with a volume and a secret, a pod, a job, a submission and a maintenance window.
fn populate(cluster: &SecureCluster, client: &mut Client) {
    for list in ["list_apps", "list_jobs"] {
        until("the scheduler is found", || {
            (client.send(list, &Value::Null).0 == 200).then_some(())
        });
    }
    let value = cluster.path("value");
    std::fs::write(&value, "open").unwrap();
    cluster.says(&["secret", "set", "key", "--file", value.to_str().unwrap()]);
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 8 } });
    let app = json!({
        "id": "/shop/db", "cmd": "mkdir logs; echo Hello; exec sleep 600", "cpus": 0.1,
        "container": { "type": "MESOS", "volumes": [volume] },
        "env": { "KEY": { "secret": "key" } }, "secrets": { "key": { "source": "key" } },
        "healthChecks": [{ "protocol": "COMMAND", "command": { "value": "true" } }],
    });
    let pod = json!({ "id": "/pod", "containers": [{
        "name": "main", "resources": { "cpus": 0.1, "mem": 32 },
        "exec": { "command": { "shell": "exec sleep 600" } },
    }]});
    // This app never fits, so its deployment and its claim stay.
    let huge = json!({ "id": "/huge", "cmd": "true", "cpus": 1000 });
    let job =
        json!({ "name": "report", "command": "true", "schedule": "R/2099-01-01T00:00:00Z/P1D" });
    let child = json!({ "name": "mail", "command": "true", "parents": ["report"] });
    for mut change in [
        json!({ "do": "put-app", "definition": app }),
        json!({ "do": "put-pod", "definition": pod }),
        json!({ "do": "put-app", "definition": huge }),
        json!({ "do": "put-job", "definition": job }),
        json!({ "do": "put-job", "definition": child }),
        json!({ "do": "run-job", "job": "report" }),
        json!({ "do": "submit", "definition": { "name": "once", "command": "true" } }),
    ] {
        for dry_run in [true, false] {
            change["dry_run"] = dry_run.into();
            client.succeeds("apply_change", &change);
        }
    }
    let window = json!({ "from": "2099-01-01T00:00:00Z", "machines": [{ "hostname": "other" }] });
    for mut act in [
        json!({ "do": "schedule", "windows": [window] }),
        json!({ "do": "quota", "role": "team", "limit": { "cpus": 1 } }),
    ] {
        for dry_run in [true, false] {
            act["dry_run"] = dry_run.into();
            client.succeeds("apply_act", &act);
        }
    }
    client.names = json!({ "app": "shop/db", "job": "report", "submission": "1", "role": "team" });
    until("the work has run", || {
        let has_run = client.get("get_job")["history"][0].is_object()
            && client.get("get_submission")["status"] == "succeeded"
            && client.get("list_tasks?q=state:running")["total"] == 2
            && client.get("read_app_log?app=/shop/db")["lines"][0].is_object();
        has_run.then_some(())
    });
    let tasks = client.get("list_tasks?q=state:running");
    let mut tasks = tasks["items"].as_array().unwrap().iter();
    let task = tasks.find(|task| task["app_id"] == "/shop/db").unwrap();
    for name in ["framework_id", "task_id", "agent_id"] {
        client.names[name] = task[name].clone();
    }
}

/// Starts a restore that waits for its upload, and cancels it.
fn cancel_a_restore(cluster: &SecureCluster, client: &mut Client) {
    let order = json!({ "id": "restore", "kind": "restore", "appId": "/shop/db", "upload": true });
    let path = "/v2/operations?force=true";
    cluster
        .operator()
        .post(cluster.service(), path, &order)
        .expect(201);
    client.names["operation"] = "restore".into();
    assert_eq!(client.get("list_operations?q=state:running")["total"], 1);
    client.get("get_operation_data");
    let preview = client.get("preview_cancellation");
    client.succeeds("cancel_operation", &json!({ "expect": preview["expect"] }));
    assert_eq!(client.get("get_operation")["state"], "cancelled");
}

fn assert_errors(client: &mut Client) {
    for (call, code) in [
        ("list_tasks?q=cpus%3Emany", "invalid_filter"),
        ("list_apps?framework=none", "no_scheduler"),
        ("wait_for_change?after=soon", "invalid_request"),
        // A client's mistakes are no errors of the server.
        ("read_task_file?path=none", "file_not_found"),
        ("list_task_files?path=none", "file_not_found"),
        ("download_task_file?path=none", "not_found"),
        ("read_task_file?path=logs", "invalid_request"),
        (
            &format!("list_task_files?path={}", "a".repeat(256)),
            "invalid_request",
        ),
    ] {
        client.fails(call, &Value::Null, code);
    }
    // Marathon's API would read these ids as the paths of other routes.
    for id in [
        "/",
        "*",
        "shop/db/tasks",
        "shop/db/restart",
        "shop/db/tasks/1",
    ] {
        let call = format!("get_app_editor?app={id}");
        client.fails(&call, &Value::Null, "not_found");
        let scale = json!({ "do": "scale", "app": id, "instances": 1 });
        let code = match id {
            "/" => "invalid_request",
            _ => "not_found",
        };
        client.fails("apply_change", &scale, code);
    }
    let call = "get_app_editor?app=/shop/db&version=restart";
    client.fails(call, &Value::Null, "not_found");
    let restart = json!({ "do": "restart", "app": "/pod", "force": true, "expect": "0" });
    client.fails("apply_change", &restart, "preview_outdated");
    client.fails("apply_act", &json!({ "do": "fly" }), "unsupported");
    client.fails("remove_image", &json!({ "image": "a:b" }), "not_found");
    // Only agents that run as root keep images, so the tests of the host remove one.
    client.covered.insert("remove_image".into());
}

#[test]
fn every_operation_responds_as_described() {
    let cluster = SecureCluster::start(&[]);
    let served = cluster
        .operator()
        .get(cluster.master(), "/tepui/v1/openapi.json");
    let client = &mut Client {
        document: served.expect(200).json(),
        master: cluster.master().to_string(),
        identity: cluster.operator(),
        names: json!({}),
        covered: BTreeSet::new(),
    };
    populate(&cluster, client);
    let rule = json!({ "action": "run_tasks", "objects": ["ana"], "allows": true });
    cluster.principal(
        "old",
        &json!({ "acls": { "rules": [rule], "permissive": false } }),
    );
    let viewer = cluster.principal("viewer", &json!({ "may": ["view"] }));
    for call in [
        "search?q=db",
        "search_sandboxes?name=report",
        "explain_waiting?framework=marathon",
        "get_capacity?shape=cpus%3D100",
        "list_apps?status=waiting&balancers=true",
        "list_apps?definitions=true",
        "list_jobs?definitions=true",
        "get_app?changes=true",
        "get_app?notices=true",
        "get_app_editor?app=/shop/db",
        "download_task_file?path=stdout",
        "download_task_file?path=stdout&from=1",
        "preview_change?do=destroy&app=/shop/db",
        "preview_act?do=weight&role=team&weight=2",
        "wait_for_change?after=0&millis=1",
        "get_map_agent?index=0",
    ] {
        client.get(call);
    }
    client.succeeds("check_app_form", &json!("definition=id:+/new%0Acmd:+ls"));
    client.succeeds("check_job_form", &json!("definition=%7B%7D"));
    client.succeeds("open_terminal", &json!({ "rows": 24, "columns": 80 }));
    cancel_a_restore(&cluster, client);
    assert_errors(client);

    let operations = operations(&client.document);
    let ids = operations
        .iter()
        .map(|one| one.2["operationId"].as_str().unwrap());
    let ids = BTreeSet::from_iter(ids.map(str::to_string));
    for identity in [
        cluster.operator(),
        cluster.bearer(&viewer),
        cluster.anonymous(),
    ] {
        client.identity = identity;
        for id in &ids {
            let (status, answer) = client.send(id, &Value::Null);
            assert!(status < 500, "{id}: {answer}");
        }
    }
    client.identity = cluster.operator();
    for app in ["pod", "huge"] {
        client.names["app"] = app.into();
        client.get("get_app?changes=true");
    }
    let uncovered = Vec::from_iter(ids.difference(&client.covered));
    assert!(uncovered.is_empty(), "these never succeeded: {uncovered:?}");

    // A request that is refused before its body is read ends its connection.
    let master = cluster.master();
    let mut connection = Connection::open_as(&cluster.anonymous(), master, WAIT_TIMEOUT).unwrap();
    let head = "POST /tepui/v1/act HTTP/1.1\r\nContent-Length: 2";
    let head = format!("{head}\r\nHost: {master}\r\n\r\n");
    connection.write_all(head.as_bytes()).unwrap();
    let refusal = Exchange::answered(connection);
    assert_eq!(refusal.status, 401);
    assert_eq!(refusal.header("connection"), Some("close"));

    let disk = json!({ "$ref": "#/components/schemas/Disk" });
    let longer = json!({ "used": null, "sync_p99_ms": 1, "new": 1 });
    assert!(validate(&client.document, &disk, &longer).is_err());
}
