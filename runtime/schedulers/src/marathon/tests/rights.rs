//! Tests what a caller with permissions on only one group of apps may do.

use super::Api;
use crate::marathon::{PATHS, Settings, request::Route};
use axum::Extension;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use std::sync::Arc;
use tepui_core::access::{Rights, Verb};
use tepui_process::access::{Caller, How, Identity};

/// Two clients of the same scheduler: an administrator, and a team with permissions on `/shop`
/// only.
pub(super) fn both(verb: Verb) -> (Api, Api) {
    let settings = Settings {
        framework_name: "marathon".into(),
        ..Settings::default()
    };
    let router = crate::marathon::start(Api::instance(), settings);
    let rights = Rights {
        may: vec![verb],
        apps: vec!["/shop/%".into()],
        users: vec!["www".into()],
        secrets: vec!["shop/%".into()],
        ..Rights::default()
    };
    let team = Identity {
        name: "shop".into(),
        how: How::Token,
        rights: Arc::new(rights),
        token: None,
    };
    let of = |known| Api(router.clone().layer(Extension(Caller::of(known))));
    (of(Identity::open()), of(team))
}

pub(super) fn app(id: &str) -> Value {
    json!({ "id": id, "cmd": "sleep 9", "user": "www" })
}

#[tokio::test]
async fn a_team_sees_only_its_own_apps() {
    let (admin, team) = both(Verb::View);
    let mut events = team.open("GET /v2/events", String::new()).await.into_body();
    for id in ["/bank/vault", "/shop/web"] {
        admin.expect(201, "POST /v2/apps", app(id)).await;
    }
    for path in [
        "apps",
        "groups",
        "deployments",
        "queue",
        "apps?embed=tepui&status=deploying",
    ] {
        let text = team.get(&format!("/v2/{path}")).await.to_string();
        assert!(!text.contains("bank"), "{path}: {text}");
        assert!(
            text.contains("/shop/web") || path.contains("status"),
            "{path}: {text}"
        );
    }
    for path in [
        "apps/bank/vault",
        "apps/bank/vault/tasks",
        "apps/bank/vault/versions",
        "groups/bank",
        "groups/bank/versions",
    ] {
        team.expect(403, &format!("GET /v2/{path}"), "").await;
    }
    let mut seen = String::new();
    while !seen.contains("deployment_info") {
        let frame = events.frame().await.unwrap().unwrap().into_data().unwrap();
        seen.push_str(str::from_utf8(&frame).unwrap());
    }
    assert!(
        seen.contains("/shop/web") && !seen.contains("bank"),
        "{seen}"
    );
    team.expect(403, "DELETE /v2/apps/shop/web", "").await;
}

#[tokio::test]
async fn a_team_changes_only_its_own_apps_and_gains_no_right_by_them() {
    let (admin, team) = both(Verb::Run);
    let both = json!([app("/bank/vault"), app("/shop/shared")]);
    let shared = admin.expect(200, "PUT /v2/apps", both).await["deploymentId"].take();
    team.expect(201, "POST /v2/apps", app("/shop/web")).await;
    let shared = format!("DELETE /v2/deployments/{}", shared.as_str().unwrap());
    for (line, body) in [
        ("POST /v2/apps", app("/bank/other")),
        ("PUT /v2/apps", json!([app("/shop/a"), app("/bank/a")])),
        ("PUT /v2/groups", json!({ "id": "/", "apps": [] })),
        ("DELETE /v2/groups/bank", json!({})),
        ("DELETE /v2/apps/bank/vault/tasks", json!({})),
        (
            "POST /v2/tasks/delete",
            json!({ "ids": ["bank_vault.00000000-0000-0000-0000-000000000000"] }),
        ),
        ("DELETE /v2/queue/bank/vault/delay", json!({})),
        (
            "POST /v2/eventSubscriptions?callbackUrl=http://127.0.0.1:1/",
            json!({}),
        ),
        ("DELETE /v2/leader", json!({})),
        // These requests would cancel or override a deployment that includes another team's app.
        (&shared, json!({})),
        (&format!("{shared}?force=true"), json!({})),
        (
            "PUT /v2/apps/shop/shared?force=true",
            json!({ "instances": 2 }),
        ),
    ] {
        team.expect(403, line, body).await;
    }
    let volume = json!({ "containerPath": "/host", "hostPath": "/etc", "mode": "RO" });
    for (change, word) in [
        (json!({ "user": "root" }), "root"),
        (
            json!({ "fetch": [{ "uri": "file:///etc/shadow" }] }),
            "/etc/shadow",
        ),
        (
            json!({ "container": { "type": "MESOS", "volumes": [volume] } }),
            "/etc",
        ),
        (
            json!({ "container": { "docker": { "image": "a", "privileged": true } } }),
            "privileged",
        ),
        (
            json!({
                "env": { "A": { "secret": "a" } }, "secrets": { "a": { "source": "bank/key" } },
            }),
            "bank/key",
        ),
    ] {
        let answer = team
            .expect(403, "PUT /v2/apps/shop/web?force=true", change)
            .await;
        assert!(answer.to_string().contains(word), "{answer}");
    }
    // If an administrator lets an app run as root, the team can still scale it, but cannot change
    // its command.
    let line = "PUT /v2/apps/shop/web?force=true";
    admin.expect(200, line, json!({ "user": "root" })).await;
    team.expect(200, line, json!({ "instances": 3 })).await;
    team.expect(403, line, json!({ "cmd": "id" })).await;
}

#[tokio::test]
async fn hints_and_settings_tell_a_team_nothing_of_others() {
    let (admin, team) = both(Verb::Run);
    let on_port = |id| {
        let mut app = app(id);
        app["portDefinitions"] = json!([{ "port": 10_080 }]);
        app
    };
    let post = "POST /v2/apps?embed=tepui";
    admin.expect(201, post, on_port("/bank/vault")).await;
    let hints = team.expect(201, post, on_port("/shop/web")).await["tepui"].to_string();
    assert!(hints.contains("another app has the same"), "{hints}");
    let subscribe = "POST /v2/eventSubscriptions?callbackUrl=http://127.0.0.1:1/key";
    admin.expect(200, subscribe, "").await;
    for (who, sees) in [(&admin, true), (&team, false)] {
        assert_eq!(who.get("/v2/info").await.to_string().contains("/key"), sees);
    }
}

#[tokio::test]
async fn a_docker_image_gives_a_custom_executor_no_user() {
    let (_, team) = both(Verb::Run);
    let container = json!({ "type": "DOCKER", "docker": { "image": "a" } });
    let mut app = json!({ "id": "/shop/a", "cmd": "id", "container": container });
    team.expect(200, "POST /v2/apps?dryRun=true", app.clone())
        .await;
    app["executor"] = json!("/bin/sh");
    team.expect(403, "POST /v2/apps", app).await;
}

#[test]
fn each_listed_path_is_a_route_of_its_own() {
    let kind = |path: &str| match Route::of(path).unwrap() {
        ref route @ (Route::Control(_, ref verb) | Route::OperationControl(_, ref verb)) => {
            (std::mem::discriminant(route), verb.clone())
        }
        route => (std::mem::discriminant(&route), String::new()),
    };
    let kinds: std::collections::HashSet<_> = PATHS.into_iter().map(kind).collect();
    assert_eq!(kinds.len(), PATHS.len());
}

#[tokio::test]
async fn a_team_uses_neither_the_certificate_nor_the_host_name_of_another() {
    let (admin, team) = both(Verb::Run);
    let put = async |api: &Api, status, id: &str, host: &str, secret: Option<&str>| {
        let mut app = app(id);
        app["labels"] = json!({ "HAPROXY_0_VHOST": host });
        if let Some(secret) = secret {
            app["labels"]["HAPROXY_0_TLS_SECRET"] = json!(secret);
        }
        let line = format!("PUT /v2/apps{id}?force=true");
        api.expect(status, &line, app).await.to_string()
    };
    put(&admin, 201, "/bank/web", "bank.example", Some("bank/tls")).await;
    let why = put(&team, 403, "/shop/web", "shop.example", Some("/bank/tls")).await;
    assert!(why.contains("use the secret 'bank/tls'"), "{why}");
    let why = put(&team, 403, "/shop/web", "a,Bank.example", Some("shop/tls")).await;
    assert!(why.contains("the certificate of bank.example"), "{why}");
    put(&team, 201, "/shop/web", "shop.example", Some("shop/tls")).await;
    // If another team claims the same host name later, that must not block updates of the first
    // app.
    put(&admin, 201, "/bank/late", "shop.example", None).await;
    put(&team, 200, "/shop/web", "shop.example", Some("shop/new")).await;
}
