//! Tests the masters' questions and orders about the network, load balancers and backups.

use super::Api;
use super::network::Scheduler;
use super::rights::both;
use crate::marathon::Settings;
use serde_json::{Value, json};
use tepui_api::schedulers::protocol::Order;
use tepui_core::access::Verb;
use tepui_process::access::Identity;

const PLAN: &str = "POST /tepui/v1/plan";
const APPLY: &str = "POST /tepui/v1/apply";

fn order(change: &Value) -> Value {
    json!(Order {
        changes: vec![serde_json::from_value(change.clone()).unwrap()],
        ..Order::default()
    })
}

async fn plan(api: &Api, change: &Value) -> Value {
    api.expect(200, PLAN, order(change)).await["Routing"].take()
}

async fn network(api: &Api) -> Value {
    api.get("/tepui/v1/network?q=null").await
}

fn start() -> Api {
    Scheduler::start(Settings::default()).api(Identity::open())
}

#[tokio::test]
async fn a_stale_plan_changes_nothing_and_a_repeated_key_has_one_effect() {
    let api = start();
    let change = json!({ "do": "enable-network", "mtu": 1300 });
    let mut confirmed = order(&change);
    confirmed["basis"] = plan(&api, &change).await["basis"].take();
    confirmed["key"] = json!("first");
    assert_eq!(network(&api).await["enabled"], false);

    api.expect(200, "PUT /v2/network", json!({ "mtu": 1280 }))
        .await;
    let mut outcome = api.expect(200, APPLY, &confirmed).await;
    assert_eq!(network(&api).await["mtu"], 1280);
    confirmed["basis"] = outcome["Unconfirmed"]["Routing"]["basis"].take();
    let first = api.expect(200, APPLY, &confirmed).await;
    assert_eq!(network(&api).await["mtu"], 1300);

    api.expect(200, "DELETE /v2/network", "").await;
    let second = api.expect(200, APPLY, &confirmed).await;
    assert_eq!(second["Applied"]["repeated"], true);
    assert_eq!(second["Applied"]["done"], first["Applied"]["done"]);
    assert_eq!(network(&api).await["enabled"], false);
}

#[tokio::test]
async fn only_a_default_port_changes_with_the_tunnel() {
    let api = start();
    for (mut change, port) in [
        (json!({}), 51_871),
        (json!({ "tunnel": "vxlan" }), 4_793),
        (json!({ "port": 7_000 }), 7_000),
        (json!({ "tunnel": "wireguard" }), 7_000),
        (json!({ "port": 51_871 }), 51_871),
    ] {
        change["do"] = json!("enable-network");
        api.expect(200, APPLY, order(&change)).await;
        assert_eq!(network(&api).await["port"], port, "{change}");
    }
    let kept = api
        .expect(200, "PUT /v2/network", json!({ "tunnel": "vxlan" }))
        .await;
    assert_eq!(kept["port"], 51_871);
}

#[tokio::test]
async fn a_plan_refuses_what_applying_it_would() {
    let api = start();
    api.expect(200, "PUT /v2/network", json!({})).await;
    let app = json!({ "id": "/shop/db", "cmd": "sleep 9", "networks": [{ "mode": "container" }] });
    api.expect(201, "POST /v2/apps", app).await;
    let balancer =
        json!({ "do": "add-balancer", "host": "edge", "agent_id": "a", "only_new": true });
    api.expect(200, APPLY, order(&balancer)).await;
    let bad_ip = json!({ "do": "add-balancer", "host": "b", "agent_id": "b", "ip": "all" });
    let other_subnet = json!({ "do": "enable-network", "subnet": "10.100.0.0/16" });
    for (change, status, why) in [
        (json!({ "do": "disable-network" }), 422, "by /shop/db"),
        (other_subnet, 422, "by /shop/db"),
        (json!({ "do": "forget-host", "host": "a" }), 404, "No host"),
        (balancer, 409, "exists already"),
        (bad_ip, 422, "Invalid ip: must be"),
        (
            json!({ "do": "remove-balancer", "host": "b" }),
            404,
            "not marked",
        ),
        (
            json!({ "do": "retry-certificate", "domain": "a" }),
            422,
            "is disabled",
        ),
        (json!({ "do": "save-state" }), 422, "no place"),
        (json!({ "do": "continue-restore" }), 422, "No volumes"),
    ] {
        for line in [PLAN, APPLY] {
            let refusal = api.expect(status, line, order(&change)).await;
            assert!(
                refusal["message"].as_str().unwrap().contains(why),
                "{refusal}"
            );
        }
    }
    for (key, value, interrupts) in [("mtu", 1_300, false), ("port", 7_000, true)] {
        let plan = plan(&api, &json!({ "do": "enable-network", key: value })).await;
        assert_eq!(plan["effect"]["EnableNetwork"]["interrupts"], interrupts);
    }
}

#[tokio::test]
async fn no_answer_about_a_place_has_a_credential() {
    let api = start();
    let mut change = json!({
        "do": "enable-backups", "url": "s3:https://storage.example/bucket", "recovery_key": "hush",
        "credentials": { "accessKeyId": "hush", "secretAccessKey": "hush" },
    });
    let planned = plan(&api, &change).await.to_string();
    assert!(
        planned.contains("storage.example") && !planned.contains("hush"),
        "{planned}"
    );

    // The basis is checked before the masters store the credentials. This test has no masters.
    let mut stale = order(&change);
    stale["basis"] = json!("0".repeat(16));
    assert!(api.expect(200, APPLY, stale).await["Unconfirmed"].is_object());

    let mut in_url = change.clone();
    in_url["url"] = json!("s3:https://hush:hush@storage.example/bucket");
    change["credentials"] = json!({ "hush": "hush" });
    for change in [in_url, change] {
        let refusal = api.expect(422, PLAN, order(&change)).await.to_string();
        assert!(!refusal.contains("hush"), "{refusal}");
    }
}

#[tokio::test]
async fn a_team_changes_nothing_and_reads_only_what_is_filtered() {
    let (admin, team) = both(Verb::Run);
    for change in [
        json!({ "do": "enable-network" }),
        json!({ "do": "enable-acme", "directory": "invalid" }),
        json!({ "do": "disable-backups" }),
    ] {
        for line in [PLAN, APPLY] {
            team.expect(403, line, order(&change)).await;
        }
    }
    for (name, status) in [
        ("network", 200),
        ("domains", 200),
        ("acme", 200),
        ("balancers", 403),
        ("backup-place", 403),
    ] {
        let line = format!("GET /tepui/v1/{name}?q=null");
        team.expect(status, &line, "").await;
        admin.expect(200, &line, "").await;
    }
}
