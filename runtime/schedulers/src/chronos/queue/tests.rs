use crate::chronos::tests::Client;
use axum::Router;
use serde_json::{Value, json};
use std::sync::Arc;
use tepui_core::access::{Rights, Verb};
use tepui_process::access::{Caller, Identity};

const SUBMIT: &str = "POST /scheduler/queue";

/// A valid submission with the keys of `more` added.
fn work(more: &Value) -> String {
    let mut work = json!({ "name": "shop-a", "command": "true", "runAsUser": "www" });
    for (key, value) in more.as_object().unwrap() {
        work[key] = value.clone();
    }
    work.to_string()
}

fn principal(router: &Router, name: &str, verb: Verb, jobs: &str) -> Client {
    let rights = Rights {
        may: vec![verb],
        jobs: vec![jobs.into()],
        users: vec!["www".into()],
        secrets: vec!["shop/%".into()],
        ..Rights::default()
    };
    let caller = Caller::of(Identity {
        name: name.into(),
        rights: Arc::new(rights),
        ..Identity::anonymous()
    });
    Client(router.clone().layer(axum::Extension(caller)))
}

#[tokio::test]
async fn a_repeated_submission_is_stored_once() {
    let client = Client::new();
    let body = work(&json!({ "key": "k", "array": "1-100000", "mem": "1Gi" }));
    let dry_run = client.send(&format!("{SUBMIT}?dryRun=true"), &body).await;
    assert!(dry_run.1.contains(r#""members":100000"#), "{dry_run:?}");
    assert_eq!(client.send(SUBMIT, &body).await.0, 201);
    let (status, text) = client.send(SUBMIT, &body).await;
    assert!(
        status == 200 && text.contains(r#""repeated":true"#),
        "{text}"
    );
    let other = work(&json!({ "key": "k" }));
    assert_eq!(client.send(SUBMIT, &other).await.0, 409);
    assert_eq!(client.get("queue").await["total"], 1);
    let shown = client.get("queue/1?from=99999").await;
    assert_eq!(shown["counts"]["waiting"], 100_000);
    assert_eq!(shown["submitter"], "anonymous");
    assert_eq!(shown["definition"]["mem"], 1024.0);
    assert_eq!(shown["definition"]["retries"], 0);
    assert_eq!(shown["members"].as_array().unwrap().len(), 2);
    let (_, metrics) = client.send("GET /metrics/prometheus", "").await;
    assert!(metrics.contains("tepui_queue_waiting 100000"), "{metrics}");

    assert_eq!(client.send("DELETE /scheduler/queue/1", "").await.0, 409);
    client.send("POST /scheduler/queue/1/cancel", "").await;
    let shown = client.get("queue/1").await;
    assert_eq!(shown["indices"]["cancelled"], "1-100000");
    assert_eq!(client.get("queue?status=waiting").await["total"], 0);
    assert_eq!(client.send("DELETE /scheduler/queue/1", "").await.0, 204);
    assert_eq!(client.send(SUBMIT, &other).await.0, 201);
}

#[tokio::test]
async fn invalid_submissions_are_refused_with_the_reason() {
    let client = Client::new();
    let variables = json!([{ "name": "KEY", "secret": "undeclared" }]);
    let both = json!([{ "name": "KEY", "value": "v", "secret": "key" }]);
    let docker = json!({ "type": "DOCKER", "image": "trainer" });
    for (more, reason) in [
        (json!({ "environmentVariables": variables }), "undeclared"),
        (json!({ "environmentVariables": both }), "no value"),
        (json!({ "gpus": 1, "container": docker }), "without GPUs"),
        (json!({ "arry": "1-3" }), "arry"),
        (json!({ "array": "3-1" }), "ascending"),
        (json!({ "array": 3 }), "'array' must be"),
        (json!({ "array": "1-999999" }), "999999 members"),
        (json!({ "hosts": 0 }), "hosts"),
        (json!({ "hosts": -1 }), "'hosts' must be"),
        (json!({ "runningMax": 0 }), "running members"),
        (json!({ "retries": 1000 }), "retries"),
        (json!({ "key": "" }), "key"),
        (json!({ "name": "a:b" }), "name"),
        (json!({ "schedule": "* * * * *" }), "'schedule'"),
        (json!({ "highPriority": true }), "'highPriority'"),
        (json!({ "executor": "/own" }), "executor"),
    ] {
        let (status, text) = client.send(SUBMIT, &work(&more)).await;
        assert!(status == 400 && text.contains(reason), "{more}: {text}");
    }
    for (line, status) in [
        (SUBMIT, 400),
        ("GET /scheduler/queue?status=done", 400),
        ("GET /scheduler/queue/1", 404),
        ("POST /scheduler/queue/x/retry", 404),
    ] {
        assert_eq!(client.send(line, "[]").await.0, status, "{line}");
    }
    assert_eq!(client.get("queue").await["total"], 0);
}

#[tokio::test]
async fn only_the_submitter_and_operators_change_a_submission() {
    let router = Client::router();
    let ana = principal(&router, "ana", Verb::Deploy, "shop-%");
    for more in [
        json!({ "name": "bank-a" }),
        json!({ "runAsUser": "root" }),
        json!({ "env": { "KEY": { "secret": "bank/key" } } }),
        json!({ "submitter": "bob" }),
    ] {
        assert_eq!(ana.send(SUBMIT, &work(&more)).await.0, 403, "{more}");
    }
    let own = work(&json!({ "key": "k", "env": { "KEY": { "secret": "shop/key" } } }));
    assert_eq!(ana.send(SUBMIT, &own).await.0, 201);
    assert_eq!(ana.get("queue/1").await["submitter"], "ana");
    let listed = ana.get("queue").await;
    assert_eq!(listed["submissions"][0]["secrets"], json!(["shop/key"]));
    let once = work(&json!({ "onPreempted": "fail" }));
    assert_eq!(ana.send(SUBMIT, &once).await.0, 400);

    let stranger = principal(&router, "eve", Verb::Operate, "bank-%");
    let hidden = stranger.get("queue").await;
    assert_eq!(
        (&hidden["total"], &hidden["users"]),
        (&json!(0), &json!([]))
    );
    let colleague = principal(&router, "bob", Verb::Run, "shop-%");
    let operator = principal(&router, "oncall", Verb::Operate, "%");
    for (client, status) in [
        (&stranger, 404),
        (&colleague, 403),
        (&operator, 200),
        (&ana, 200),
    ] {
        for verb in ["cancel", "retry"] {
            let line = format!("POST /scheduler/queue/1/{verb}");
            assert_eq!(client.send(&line, "").await.0, status, "{verb}");
        }
    }
    assert_eq!(operator.send(SUBMIT, &own).await.0, 403);
    // Each user has their own keys.
    assert_eq!(colleague.send(SUBMIT, &own).await.0, 201);
}
