//! Tests pods, checks, resource limits and group roles on a real agent.

use super::{settled, tasks, text};
use crate::support::cluster::Cluster;
use crate::support::needs::{available, is_root};
use crate::support::until;
use serde_json::{Value, json};
use tepui_testkit::client::Api;
use tepui_testkit::http::Connection;

/// A pod with two containers. `web` serves a shared directory, into which `side` writes. `side` is
/// healthy once it can read its own text back through localhost, and fails when the file `stop`
/// appears.
fn pod(word: &str, stop: &str, volume: &Value) -> Value {
    let container = |name: &str, line: String| {
        json!({
            "name": name, "exec": { "command": { "shell": line } },
            "resources": { "cpus": 0.1, "mem": 32 },
            "volumeMounts": [{ "name": "files", "mountPath": format!("of-{name}") }],
        })
    };
    let mut web = container("web", "busybox httpd -f -p $ENDPOINT_WWW -h of-web".into());
    web["endpoints"] = json!([{ "name": "www", "hostPort": 0 }]);
    web["check"] = json!({
        "http": { "endpoint": "www", "path": "/none" }, "delaySeconds": 0, "intervalSeconds": 0.2,
    });
    let wait = format!("until [ -e {stop} ]; do sleep 0.1; done; exit 3");
    let mut side = container("side", format!("echo {word} >> of-side/words; {wait}"));
    let read = format!("busybox wget -qO- http://127.0.0.1:$ENDPOINT_WWW/words | grep {word}");
    side["healthCheck"] = json!({
        "exec": { "command": { "argv": ["sh", "-c", read] } },
        "delaySeconds": 0, "intervalSeconds": 0.2,
    });
    json!({ "id": "/p", "containers": [web, side], "volumes": [volume] })
}

/// Waits until the pod has one stable instance that is not `previous`.
fn stable(api: &Api, previous: &Value) -> Value {
    let mut status = api.until("/v2/pods/p::status", "a new instance is stable", |status| {
        let instance = &status["instances"][0];
        status["status"] == "STABLE"
            && instance["id"] != previous["id"]
            && instance["containers"][0]["checkResult"]["http"]["statusCode"] == 404
    });
    status["instances"][0].take()
}

fn words(instance: &Value) -> String {
    let port = &instance["containers"][0]["endpoints"][0]["allocatedHostPort"];
    Api(format!("127.0.0.1:{port}")).get("/words").text()
}

fn until_event(events: &mut Connection, seen: &mut String, part: &str) {
    while !seen.contains(part) {
        let mut chunk = Vec::new();
        assert!(tepui_testkit::http::append_chunk(&mut events.reader, &mut chunk).unwrap());
        seen.push_str(&String::from_utf8_lossy(&chunk));
    }
}

#[test]
fn a_pod_shares_a_volume_and_is_replaced_as_a_whole() {
    if !is_root() || !available(&["busybox"]) {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&["--task_drain_time=0"]);
    let api = &service.api;
    let volume = json!({ "name": "files" });
    let accept = ["Accept: text/event-stream"];
    let mut events = api.begin("GET", "/v2/events", &accept, "").unwrap();
    tepui_testkit::http::Response::read_head(&mut events.reader).unwrap();
    let stop = site.path("stop-$MESOS_TASK_ID");
    let pod = |word| pod(word, stop.to_str().unwrap(), &volume);
    api.post("/v2/pods", &pod("one")).expect(201);
    let first = stable(api, &Value::Null);
    assert_eq!(words(&first), "one\n");

    let side = text(&first["containers"][1]["containerId"]);
    std::fs::write(site.path(format!("stop-{side}")), "").unwrap();
    let second = stable(api, &first);
    assert_eq!(words(&second), "one\n");
    let ended = &api.get("/v2/pods/p::status").json()["terminationHistory"][0];
    assert_eq!(ended["instanceID"], first["id"]);
    assert!(text(&ended["startedAt"]) <= text(&ended["terminatedAt"]));
    assert!(!text(&first["role"]).is_empty());
    assert!(
        text(&ended["message"]).starts_with("Container side: "),
        "{ended}"
    );

    api.put("/v2/pods/p?force=true", &pod("two")).expect(200);
    let third = stable(api, &second);
    assert_eq!(words(&third), "two\n");
    let path = format!("/v2/pods/p::instances/{}", text(&third["id"]));
    assert_eq!(
        api.delete(&path).expect(200).json()["state"]["condition"],
        "Killing"
    );
    api.delete("/v2/pods/p").expect(202);
    let failed = format!(r#""taskId":"{side}","taskStatus":"TASK_FAILED""#);
    let mut seen = String::new();
    for part in [
        "pod_created",
        &failed,
        "pod_updated",
        "pod_deleted",
        "app_terminated",
    ] {
        until_event(&mut events, &mut seen, part);
    }
}

#[test]
fn the_containers_of_a_pod_share_a_persistent_volume_that_outlives_them() {
    if !is_root() || !available(&["busybox"]) {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&["--task_drain_time=0", "--mesos_role=r"]);
    let volume = json!({ "name": "files", "persistent": { "size": 10 } });
    let mut instance = Value::Null;
    for word in ["one", "two"] {
        let pod = pod(word, "stop", &volume);
        assert!(service.api.put("/v2/pods/p?force=true", &pod).status < 300);
        instance = stable(&service.api, &instance);
    }
    assert_eq!(words(&instance), "one\ntwo\n");
}

#[test]
fn the_quota_of_a_group_holds_under_a_new_leader_and_checks_and_limits_arrive() {
    let site = Cluster::start(1, 1);
    let quota = |cpus: f64| {
        let configs = [json!({ "role": "shop", "limits": { "cpus": { "value": cpus } } })];
        let call = json!({ "type": "UPDATE_QUOTA", "update_quota": { "quota_configs": configs } });
        Api(site.master().into()).post("/api/v1", &call).expect(200);
    };
    quota(0.25);
    let service = site.service(&["--new_group_enforce_role=top"]);
    let api = &service.api;
    let app = json!({
        "id": "/shop/web", "cmd": "sleep 600", "cpus": 0.1, "mem": 16, "instances": 3,
        "resourceLimits": { "cpus": "unlimited", "mem": 48 },
        "check": { "exec": { "command": { "shell": "exit 7" } }, "delaySeconds": 0 },
    });
    api.post("/v2/apps", &app).expect(201);
    api.until("/v2/apps/shop/web", "two tasks have a result", |answer| {
        let has_result = |task: &&Value| task["checkResult"]["command"]["exitCode"] == 7;
        tasks(&answer["app"]).iter().filter(has_result).count() == 2
    });
    api.delete("/v2/leader").expect(200);
    let other = json!({ "id": "/other", "cmd": "sleep 600", "cpus": 0.1, "mem": 16 });
    until("it leads again", || {
        (api.put("/v2/apps/other", &other).status < 300).then_some(())
    });
    settled(api, "other", 1);
    assert_eq!(
        api.get("/v2/apps/shop/web").json()["app"]["tasksRunning"],
        2
    );
    quota(1.0);
    settled(api, "shop/web", 3);
    let state = Api(site.agent().into()).get("/state").json();
    let executors = state["frameworks"][0]["executors"].as_array().unwrap();
    let all = executors.iter().map(|executor| &executor["tasks"][0]);
    let own = all.filter(|task| task["role"] == "shop" && task["limits"]["mem"] == 48.0);
    assert_eq!(own.count(), 3, "{state}");
}
