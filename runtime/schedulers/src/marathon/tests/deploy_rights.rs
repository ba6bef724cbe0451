//! Tests what the verbs `deploy` and `balance` allow.

use super::Api;
use super::rights::{app, both};
use crate::marathon::Settings;
use axum::Extension;
use serde_json::{Value, json};
use std::sync::Arc;
use tepui_core::access::{Rights, Verb};
use tepui_process::access::{Caller, How, Identity};

fn database(id: &str) -> Value {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 8 } });
    let mut database = app(id);
    database["container"] = json!({ "type": "MESOS", "volumes": [volume] });
    database
}

/// The requests that can delete the data of `/shop/data/db`, once that app exists.
async fn data_deleting_requests(admin: &Api) -> Vec<(String, Value)> {
    let web = app("/shop/data/web");
    admin.expect(201, "POST /v2/apps", &web).await;
    let without = admin.get("/v2/groups/shop/data").await["version"].take();
    let db = database("/shop/data/db");
    let created = admin.expect(201, "POST /v2/apps", db).await;
    let creation = created["deployments"][0]["id"].as_str().unwrap();
    let id = "shop_data_db.00000000-0000-0000-0000-000000000000";
    let group = "/v2/groups/shop/data?force=true";
    let none = || json!({});
    vec![
        ("DELETE /v2/apps/shop/data/db".into(), none()),
        ("DELETE /v2/apps/shop/data/db?wipe=true".into(), none()),
        (format!("DELETE {group}"), none()),
        (format!("PUT {group}"), json!({ "apps": [web] })),
        (format!("PUT {group}"), json!({ "version": without })),
        (format!("DELETE /v2/deployments/{creation}"), none()),
        (
            "DELETE /v2/apps/shop/data/db/tasks?wipe=true".into(),
            none(),
        ),
        (
            "POST /v2/tasks/delete?wipe=true".into(),
            json!({ "ids": [id] }),
        ),
        (format!("DELETE /v2/volumes/{id}"), none()),
        (format!("POST /v2/volumes/{id}/set-aside"), none()),
        ("POST /v2/volumes/attach".into(), json!({ "volumes": [id] })),
        (
            "POST /v2/volumes".into(),
            json!({ "appId": "/shop/data/db", "agentId": "a" }),
        ),
    ]
}

#[tokio::test]
async fn deploy_deletes_no_data_by_any_route() {
    let (admin, ci) = both(Verb::Deploy);
    for (line, body) in data_deleting_requests(&admin).await {
        let why = ci.expect(403, &line, body).await.to_string();
        assert!(why.contains("the verb 'run'"), "{line}: {why}");
    }
    let line = "PUT /v2/apps/shop/data/db?force=true";
    ci.expect(422, line, json!({ "container": { "type": "MESOS" } }))
        .await;
    ci.expect(200, line, json!({ "cmd": "sleep 10" })).await;
    ci.expect(200, line, json!({ "instances": 0 })).await;
    ci.expect(200, "DELETE /v2/apps/shop/data/web", "").await;
}

#[tokio::test]
async fn run_still_allows_each_request_that_deletes_data() {
    for index in 0.. {
        let (admin, team) = both(Verb::Run);
        let requests = data_deleting_requests(&admin).await;
        let Some((line, body)) = requests.get(index) else {
            break;
        };
        let reply = team.send(line, body).await;
        assert_ne!(reply.status, 403, "{line}: {}", reply.text);
    }
}

#[tokio::test]
async fn a_refused_deployment_does_not_name_another_teams_app() {
    let (admin, team) = both(Verb::Run);
    let apps = json!([app("/bank/vault"), app("/shop/shared")]);
    let started = admin.expect(200, "PUT /v2/apps", apps).await;
    let path = format!(
        "/v2/deployments/{}",
        started["deploymentId"].as_str().unwrap()
    );
    for line in [
        format!("POST {path}/pause"),
        format!("POST {path}/resume"),
        format!("POST {path}/promote"),
        format!("DELETE {path}"),
        format!("DELETE {path}?force=true"),
        String::from("POST /v2/apps/shop/shared/restart?force=true"),
    ] {
        let why = team.expect(403, &line, "").await.to_string();
        assert!(!why.contains("bank"), "{line}: {why}");
    }
}

#[tokio::test]
async fn viewers_report_as_load_balancers_only_without_the_setting() {
    for (is_required, verb, status) in [
        (false, Verb::View, 204),
        (false, Verb::Balance, 204),
        (true, Verb::View, 403),
        (true, Verb::Balance, 204),
    ] {
        let settings = Settings {
            requires_balance_permission: is_required,
            ..Settings::default()
        };
        let all = || vec![String::from("%")];
        let rights = Rights {
            may: vec![verb],
            roles: all(),
            apps: all(),
            jobs: all(),
            ..Rights::default()
        };
        let caller = Caller::of(Identity {
            name: "edge".into(),
            how: How::Token,
            rights: Arc::new(rights),
            token: None,
        });
        let router = crate::marathon::start(Api::instance(), settings);
        let api = Api(router.layer(Extension(caller)));
        api.expect(status, "POST /v2/balancers", json!({ "name": "edge" }))
            .await;
    }
}
