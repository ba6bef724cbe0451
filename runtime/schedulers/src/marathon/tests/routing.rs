//! Tests published domains, the hosts of load balancers, and their reports.

use super::Api;
use super::network::Scheduler;
use super::rights::both;
use crate::marathon::Settings;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tepui_core::access::{HostId, Verb};
use tepui_process::access::Identity;

const MARK: &str = "PUT /v2/balancers/hosts";

fn site(id: &str, publish: &Value) -> Value {
    json!({ "id": id, "cmd": "sleep 9", "user": "www", "publish": [publish] })
}

async fn create(api: &Api, id: &str, publish: Value) {
    api.expect(201, "POST /v2/apps", site(id, &publish)).await;
}

#[tokio::test]
async fn a_host_is_marked_by_its_agent_or_by_its_certificate() {
    let scheduler = Scheduler::start(Settings::default());
    let open = scheduler.api(Identity::open());
    let secure = scheduler.api(Identity::host(HostId(1), true));
    let by_agent = json!({ "name": "edge", "agentId": "agent-1" });
    let by_certificate = json!({
        "name": "edge", "hostId": "00000000000000ab", "agentId": null, "ip": "192.0.2.1",
        "httpPort": 8000, "httpsPort": 8443, "trustedProxies": ["10.0.0.0/24"],
    });
    open.expect(422, MARK, &by_certificate).await;
    secure.expect(422, MARK, &by_agent).await;
    for (key, value) in [
        ("name", json!("")),
        ("ip", json!("all")),
        ("httpPort", json!(443)),
        ("trustedProxies", json!(["a b"])),
    ] {
        let mut invalid = by_agent.clone();
        invalid[key] = value;
        let answer = open.expect(422, MARK, invalid).await;
        assert_eq!(answer["details"][0]["path"], format!("/{key}"));
    }

    open.expect(200, MARK, &by_agent).await;
    let listed = secure.expect(200, MARK, &by_certificate).await;
    assert_eq!(listed["hosts"][0], by_certificate);
    assert_eq!(listed["hosts"][1]["httpsPort"], 443);

    let line = |host: &str| format!("DELETE /v2/balancers/hosts/{host}");
    let answer = open.expect(409, &line("edge"), "").await.to_string();
    assert!(answer.contains("00000000000000ab, agent-1"), "{answer}");
    open.expect(400, &line("agent-1?dryRun=true"), "").await;
    open.expect(200, &line("agent-1"), "").await;
    assert_eq!(
        open.expect(200, &line("edge"), "").await["hosts"],
        json!([])
    );
    open.expect(404, &line("edge"), "").await;
}

#[tokio::test]
async fn a_host_is_not_marked_if_its_balancer_could_not_log_in() {
    let settings = Settings {
        has_password: true,
        ..Settings::default()
    };
    let api = Scheduler::start(settings).api(Identity::open());
    let host = json!({ "name": "edge", "agentId": "agent-1" });
    let answer = api.expect(422, MARK, host).await.to_string();
    assert!(answer.contains("--http_credentials"), "{answer}");
}

#[tokio::test]
async fn a_certificate_needs_permission_even_if_nothing_else_changes() {
    let (_, team) = both(Verb::Run);
    create(&team, "/shop/web", json!("shop.example")).await;
    let line = "PUT /v2/apps/shop/web?force=true";
    let with = |secret: &str| {
        let entry = json!({ "domain": "shop.example", "tls": { "secret": secret } });
        json!({ "publish": [entry] })
    };
    for secret in ["bank/tls", "/bank/tls", "tepui-acme/bank.example"] {
        let answer = team.expect(403, line, with(secret)).await.to_string();
        assert!(answer.contains("use the secret"), "{answer}");
    }
    team.expect(200, line, with("shop/tls")).await;
    let app = team.get("/v2/apps/shop/web?embed=tepui").await;
    assert_eq!(
        app["app"]["tepui"]["certificateSecrets"],
        json!(["shop/tls"])
    );
}

#[tokio::test]
async fn a_shared_domain_reveals_nothing_of_its_owner() {
    let (admin, team) = both(Verb::Run);
    let owned = json!({
        "domain": "www.example", "tls": { "secret": "bank/tls" }, "shareWith": ["/shop"],
    });
    create(&admin, "/bank/web", owned).await;
    let shared = json!({ "domain": "www.example", "path": "/shop", "protocol": "h2c" });
    let mut app = site("/shop/web", &shared);
    app["timeouts"] = json!({ "drainSeconds": 90 });
    team.expect(201, "POST /v2/apps", app).await;

    assert!(admin.app("shop/web").await.get("routing").is_none());
    let listed = admin.get("/v2/apps?embed=routes").await;
    let route = json!({
        "domain": "www.example", "path": "/shop", "tcpPort": null, "http2": true,
        "allowHttp": false, "certificateSecret": "bank/tls", "acmeThumbprint": null, "servers": [],
    });
    let expected = json!({ "routes": [route], "notReady": [], "drainSeconds": 90, "realIp": true });
    assert_eq!(listed["apps"][1]["routing"], expected);

    for path in [
        "/v2/domains",
        "/v2/apps?embed=routes&embed=tepui&status=waiting",
        "/v2/apps/shop/web?embed=routes&embed=tepui",
    ] {
        let text = team.get(path).await.to_string();
        assert!(text.contains("/shop/web"), "{path}: {text}");
        assert!(!text.contains("bank"), "{path}: {text}");
    }
    let domain = json!({
        "address": "www.example/shop", "domain": "www.example", "path": "/shop", "tcpPort": null,
        "app": "/shop/web", "served": false, "tls": "secret", "secret": null, "certificate": null,
        "lacksBalancer": true,
    });
    assert_eq!(team.get("/v2/domains").await["domains"], json!([domain]));
}

#[tokio::test]
async fn a_report_reaches_the_author_the_status_and_the_metrics() {
    let (admin, team) = both(Verb::Run);
    let own = json!({ "domain": "shop.example", "tls": { "secret": "shop/tls" } });
    create(&team, "/shop/web", own).await;
    create(&admin, "/bank/web", json!("bank.example")).await;
    let report = json!({
        "name": "edge/1",
        "problems": [
            { "app": "/shop/web", "text": "its path is invalid" },
            { "app": "/bank/web", "text": "bank.example is invalid" },
            { "app": "not an id", "text": "skipped" },
            { "text": "port 80 is taken" },
        ],
        "certificates": [{ "app": "/shop/web", "domain": "shop.example", "from": 0, "until": 60 }],
    });
    admin.expect(204, "POST /v2/balancers", report).await;
    // A confirmation without `problems` leaves the report in place.
    let confirmation = json!({ "name": "edge/1" });
    admin.expect(204, "POST /v2/balancers", confirmation).await;

    let status = "/v2/apps?embed=tepui&status=waiting";
    let alerts = team.get(status).await["tepui"]["routingAlerts"].take();
    let brief = |alert: &Value| json!([alert["kind"], alert["app"]]);
    let found: Vec<Value> = alerts.as_array().unwrap().iter().map(brief).collect();
    let expected = [
        json!(["route", null]),
        json!(["route", "/shop/web"]),
        json!(["certificate", "/shop/web"]),
    ];
    assert_eq!(found, expected);
    assert_eq!(alerts[0]["balancer"], "edge");
    let app = team.get("/v2/apps/shop/web?embed=tepui").await["app"]["tepui"].take();
    let not_reachable = app["notReachable"].as_str().unwrap();
    assert!(not_reachable.contains("port 80 is taken"), "{app}");
    assert!(app["why"].as_str().unwrap().ends_with(not_reachable));
    let domain = team.get("/v2/domains").await["domains"][0].take();
    assert_eq!(domain["served"], true);
    assert_eq!(domain["certificate"]["until"], "1970-01-01T00:01:00.000Z");

    let metrics = admin.send("GET /metrics/prometheus", "").await.text;
    for line in [
        "marathon_alerts_network_gauge 0",
        "marathon_alerts_route_gauge 3",
        "marathon_alerts_certificate_gauge 1",
        "marathon_certificates_earliest_expiry_gauge_seconds 60",
    ] {
        assert!(metrics.lines().any(|own| own == line), "{line}: {metrics}");
    }

    let solved = json!({ "name": "edge/1", "problems": [] });
    admin.expect(204, "POST /v2/balancers", solved).await;
    assert_eq!(admin.get(status).await["tepui"]["routingAlerts"], json!([]));
}

#[tokio::test]
async fn an_earlier_load_balancer_finds_no_server_for_a_route_that_it_cannot_serve() {
    let (admin, _) = both(Verb::Run);
    let www = json!({ "domain": "www.example", "redirect": "shop.example" });
    let api = json!({ "domain": "shop.example", "path": "/api", "stripPrefix": true });
    create(&admin, "/api", api).await;
    create(&admin, "/www", www).await;
    let listed = admin.get("/v2/apps?embed=routes").await;
    let [api, www] = [0, 1].map(|index| &listed["apps"][index]["routing"]["routes"][0]);
    assert_eq!(api["stripPrefix"], true);
    assert!(api["servers"] == json!([]) && api["strippedServers"].is_array());
    assert_eq!(www["redirect"], "shop.example");
    let domains = admin.get("/v2/domains").await["domains"].take();
    assert_eq!(domains[0]["stripPrefix"], true);
    assert_eq!(domains[1]["redirect"], "shop.example");
}

#[tokio::test]
async fn only_streams_that_ask_get_changes_of_routes() {
    let (admin, team) = both(Verb::Run);
    let line = "GET /v2/events?event_type=routes_changed_event";
    let asking = team.open(line, String::new()).await.into_body();
    let plain = admin.open("GET /v2/events", String::new()).await;
    create(&admin, "/bank/web", json!("bank.example")).await;
    create(&admin, "/shop/web", json!("shop.example")).await;
    // This app's event comes after all events of the others.
    create(&admin, "/last", json!("last.example")).await;
    let until = async |mut body: axum::body::Body, words: [&str; 2]| {
        let mut seen = String::new();
        let is_wanted = |line: &str| words.iter().all(|word| line.contains(word));
        while !seen.lines().any(is_wanted) {
            let frame = body.frame().await.unwrap().unwrap().into_data().unwrap();
            seen.push_str(str::from_utf8(&frame).unwrap());
        }
        seen
    };
    let seen = until(asking, ["eventType", "routes_changed_event"]).await;
    assert!(!seen.contains("bank"), "{seen}");
    let seen = until(plain.into_body(), ["deployment_info", "/last"]).await;
    assert!(!seen.contains("routes_changed_event"), "{seen}");
}
