//! Tests the requests of Marathon's API for lists, deployments, groups and events.

use super::Api;
use axum::body::Bytes;
use futures_util::StreamExt;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

fn ids(list: &Value) -> Vec<&str> {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item["id"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_deployment_locks_its_app_until_it_is_forced_or_undone() {
    let api = Api::start();
    let web = json!({ "id": "a/web", "cmd": "x" });
    let created = api.send("POST /v2/apps", &web).await;
    let first = created.json["deployments"][0]["id"].as_str().unwrap();
    assert_eq!(created.headers["marathon-deployment-id"], first);
    assert_eq!(
        created.headers["location"],
        "http://leader:8080/v2/apps/a/web"
    );
    assert_eq!(created.headers["x-marathon-leader"], "http://leader:8080");
    assert_eq!(created.headers["content-type"], "application/json");
    let exists = api.expect(409, "POST /v2/apps", &web).await;
    assert_eq!(
        exists,
        json!({ "message": "An app with id [/a/web] already exists." })
    );
    let scale = json!({ "instances": 2 });
    let locked = api.expect(409, "PUT /v2/apps//a/web", &scale).await;
    assert_eq!(ids(&locked["deployments"]), [first]);

    let running = api
        .get(&format!("/v2/deployments/{first}?embed=tepui"))
        .await;
    assert_eq!(
        (&running["currentStep"], &running["totalSteps"]),
        (&json!(2), &json!(2))
    );
    assert_eq!(running["currentActions"][0]["action"], "ScaleApplication");
    assert_eq!(running["tepui"]["apps"][0]["status"], "waiting");
    let queued = api.get("/v2/queue?embed=tepui").await["queue"][0].take();
    assert_eq!(queued["app"].get("acceptedResourceRoles"), None);
    assert_eq!(
        queued["delay"],
        json!({ "timeLeftSeconds": 0, "overdue": true })
    );
    assert!(queued["tepui"]["why"].is_string());

    let forced = api
        .expect(200, "PUT /v2/apps/a/web?force=True", &scale)
        .await;
    let undo = format!(
        "DELETE /v2/deployments/{}",
        forced["deploymentId"].as_str().unwrap()
    );
    let undone = api.expect(200, &undo, "").await;
    assert_eq!(api.app("a/web").await["instances"], 1);
    let stop = format!(
        "DELETE /v2/deployments/{}?force=true",
        undone["deploymentId"].as_str().unwrap()
    );
    assert_eq!(api.expect(202, &stop, "").await, Value::Null);
    assert_eq!(api.get("/v2/deployments").await, json!([]));
}

#[tokio::test]
async fn lists_are_filtered_and_paged() {
    let api = Api::start();
    let app = |id, cmd, tier| json!({ "id": id, "cmd": cmd, "labels": { "tier": tier } });
    let apps = json!([
        app("a/db", "Store", "1"),
        app("a/b/web", "run", "2"),
        app("web", "run", "3")
    ]);
    api.expect(200, "PUT /v2/apps", apps).await;
    let cases: [(&str, &[&str]); 4] = [
        ("id=WEB", &["/a/b/web", "/web"]),
        ("cmd=sto", &["/a/db"]),
        ("label=tier+in+(1,3)&cmd=run", &["/web"]),
        ("offset=1&limit=1", &["/a/db"]),
    ];
    for (query, expected) in cases {
        assert_eq!(
            ids(&api.get(&format!("/v2/apps?{query}")).await["apps"]),
            expected
        );
    }
    assert_eq!(
        api.send("GET /v2/apps?limit=0", "").await.headers["x-total-count"],
        "3"
    );
    assert_eq!(
        ids(&api.get("/v2/apps/a/*").await["*"]),
        ["/a/b/web", "/a/db"]
    );
    let plain = api.get("/v2/apps").await["apps"][0].take();
    assert!(plain.get("tasks").is_none() && plain.get("tepui").is_none());
    let group = api
        .get("/v2/groups/a?embed=group.apps&embed=group.apps.counts")
        .await;
    assert_eq!(group["apps"][0]["tasksRunning"], 0);
    assert!(group.get("groups").is_none());
}

#[tokio::test]
async fn a_group_is_planned_scaled_and_reverted() {
    let api = Api::start();
    let group = json!({ "id": "g", "apps": [{ "id": "a", "cmd": "x", "instances": 3 }] });
    let plan = api
        .expect(200, "PUT /v2/groups/g?dryRun=true", &group)
        .await;
    assert_eq!(
        plan["steps"][0]["actions"],
        json!([{ "action": "StartApplication", "app": "/g/a" }])
    );
    api.expect(404, "GET /v2/groups/g", "").await;
    api.expect(201, "POST /v2/apps", json!({ "id": "outside", "cmd": "x" }))
        .await;
    let version = api.expect(200, "PUT /v2/groups", &group).await["version"].take();
    api.expect(409, "POST /v2/groups", &group).await;
    api.expect(
        200,
        "PUT /v2/groups/g?force=true",
        json!({ "scaleBy": 1.5 }),
    )
    .await;
    assert_eq!(api.app("g/a").await["instances"], 5);
    assert_eq!(api.get("/v2/groups/g/versions").await[1], version);
    api.expect(
        200,
        "PUT /v2/groups/g?force=true",
        json!({ "version": version }),
    )
    .await;
    assert_eq!(api.app("g/a").await["instances"], 3);
    api.expect(200, "DELETE /v2/groups/g?force=true", "").await;
    assert_eq!(ids(&api.get("/v2/apps").await["apps"]), ["/outside"]);
}

#[tokio::test]
async fn accepted_ids_can_be_addressed() {
    let api = Api::start();
    for id in ["tasks/a", "a/tasks/b/c", "prod/apps/a", "apps/a"] {
        let app = json!({ "id": id, "cmd": "x" });
        api.expect(201, "POST /v2/apps", app).await;
        assert_eq!(api.app(id).await["id"], format!("/{id}"));
    }
    for group in ["prod/apps", "apps"] {
        let path = format!("/v2/groups/{group}?force=true");
        api.expect(200, &format!("PUT {path}"), json!({ "scaleBy": 2 }))
            .await;
        assert_eq!(api.app(&format!("{group}/a")).await["instances"], 2);
        api.expect(200, &format!("DELETE {path}"), "").await;
    }
    let left = api.get("/v2/groups/apps").await;
    assert_eq!(ids(&left["*"]), ["/a/tasks/b/c", "/tasks/a"]);
    api.expect(422, "POST /v2/groups", json!({ "id": "a/versions" }))
        .await;
}

#[tokio::test]
async fn a_stream_has_the_chosen_events_and_ends_with_the_term() {
    let api = Api::start();
    let line = "GET /v2/events?event_type=deployment_success&event_type=event_stream_attached";
    let mut stream = api
        .open(line, String::new())
        .await
        .into_body()
        .into_data_stream();
    api.expect(
        201,
        "POST /v2/apps",
        json!({ "id": "a", "cmd": "x", "instances": 0 }),
    )
    .await;
    let mut text = String::new();
    while !text.contains("deployment_success") {
        text.push_str(str::from_utf8(&stream.next().await.unwrap().unwrap()).unwrap());
    }
    let events: Vec<Value> = text
        .lines()
        .filter_map(|line| line.strip_prefix("data: "))
        .map(|json| serde_json::from_str(json).unwrap())
        .collect();
    assert_eq!(events.len(), 2, "{text}");
    assert_eq!(events[0]["eventType"], "event_stream_attached");
    assert_eq!(ids(&events[1]["plan"]["target"]["apps"]), ["/a"]);

    api.expect(200, "DELETE /v2/leader", "").await;
    assert!(stream.next().await.is_none());
    api.expect(404, "GET /v2/leader", "").await;
    api.expect(503, "GET /v2/leader/self", "").await;
    assert_eq!(api.send("GET /ping", "").await.text, "pong");
    assert_eq!(
        api.get("/metrics").await["gauges"]["marathon.leader.gauge"]["value"],
        0
    );
}

#[tokio::test]
async fn a_callback_receives_an_event_again_after_its_failure() {
    let (sender, mut received) = mpsc::unbounded_channel();
    let failed = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
    let receiver = axum::Router::new().fallback(move |body: Bytes| async move {
        sender
            .send(serde_json::from_slice::<Value>(&body).unwrap())
            .unwrap();
        match failed.swap(true, std::sync::atomic::Ordering::Relaxed) {
            false => axum::http::StatusCode::BAD_GATEWAY,
            true => axum::http::StatusCode::OK,
        }
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, receiver).into_future());

    let api = Api::start();
    let path = format!("/v2/eventSubscriptions?callbackUrl={url}");
    let subscribed = api.expect(200, &format!("POST {path}"), "").await;
    assert_eq!(subscribed["eventType"], "subscribe_event");
    assert_eq!(api.get(&path).await, json!({ "callbackUrls": [url] }));
    api.expect(201, "POST /v2/apps", json!({ "id": "a", "cmd": "x" }))
        .await;
    for _ in 0..2 {
        assert_eq!(received.recv().await.unwrap(), subscribed);
    }
    while received.recv().await.unwrap()["appDefinition"]["id"] != "/a" {}
    api.expect(200, &format!("DELETE {path}"), "").await;
    assert_eq!(api.get(&path).await, json!({ "callbackUrls": [] }));
}

#[tokio::test]
async fn a_load_balancer_registers_by_its_name() {
    let api = Api::start();
    api.expect(422, "POST /v2/balancers", "{}").await;
    let without_rate = json!({ "name": "edge", "traffic": { "/web": { "open": 4 } } });
    api.expect(422, "POST /v2/balancers", without_rate).await;
    let report = json!({ "name": "edge", "removed": ["web.ended"] });
    api.expect(204, "POST /v2/balancers", report).await;
    assert_eq!(
        api.get("/v2/balancers").await,
        json!({ "balancers": [{ "name": "edge", "unconfirmedTasks": 0 }], "hosts": [] })
    );
}

#[tokio::test]
async fn changes_by_a_group_and_by_a_rollback_have_an_event_for_each_app() {
    let api = Api::start();
    let group = |x| json!({ "apps": [{ "id": "a", "cmd": "x", "labels": { "x": x } }] });
    let opened = api.open("GET /v2/events?event_type=api_post_event", String::new());
    let mut stream = opened.await.into_body().into_data_stream();
    api.expect(200, "PUT /v2/groups/g", group("1")).await;
    let second = api
        .expect(200, "PUT /v2/groups/g?force=true", group("2"))
        .await;
    let id = second["deploymentId"].as_str().unwrap();
    api.expect(200, &format!("DELETE /v2/deployments/{id}"), "")
        .await;
    // Events are queued on the stream before the change's response is sent, so they are already
    // available.
    let chunk = stream.next().await.unwrap().unwrap();
    let lines = str::from_utf8(&chunk).unwrap().lines();
    let labels: Vec<Value> = lines
        .filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok())
        .map(|event| event["appDefinition"]["labels"]["x"].clone())
        .collect();
    assert_eq!(labels, ["1", "2", "1"]);
}
