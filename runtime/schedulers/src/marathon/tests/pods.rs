//! Tests Marathon's API for pods, including the fields that pods and apps have in common.

use super::Api;
use super::rights::both;
use serde_json::{Value, json};
use tepui_core::access::Verb;

/// A pod with every supported key, in the form that the API returns.
const FULL: &str = r#"{
  "id": "/shop/p", "labels": {"a": "b"}, "user": "www", "role": "shop",
  "environment": {"A": "1", "B": {"secret": "s"}}, "secrets": {"s": {"source": "shop/s"}},
  "containers": [
    {"name": "web", "exec": {"command": {"argv": ["run", "it"]}, "overrideEntrypoint": true},
     "image": {"kind": "DOCKER", "id": "i", "forcePull": true, "pullConfig": {"secret": "s"}},
     "resources": {"cpus": 0.5, "mem": 64, "disk": 5, "gpus": 1},
     "resourceLimits": {"cpus": "unlimited", "mem": 100},
     "environment": {"C": {"secret": "s"}}, "user": "other", "labels": {"c": "d"},
     "volumeMounts": [{"name": "data", "mountPath": "/data", "readOnly": true}],
     "artifacts": [{"uri": "http://h/a", "extract": false, "executable": true, "cache": true}],
     "lifecycle": {"killGracePeriodSeconds": 7}, "tty": true,
     "linuxInfo": {"ipcInfo": {"mode": "PRIVATE", "shmSize": 8}},
     "endpoints": [{"name": "dns", "containerPort": 53, "protocol": ["udp", "tcp"], "labels": {}}],
     "check": {"exec": {"command": {"argv": ["true"]}},
               "intervalSeconds": 1, "timeoutSeconds": 2, "delaySeconds": 3}},
    {"name": "side", "exec": {"command": {"shell": "sleep 9"}},
     "resources": {"cpus": 1, "mem": 128, "disk": 0, "gpus": 0},
     "environment": {}, "labels": {}, "volumeMounts": [], "artifacts": [],
     "endpoints": [{"name": "www", "containerPort": 80, "hostPort": 0, "servicePort": 81,
                    "protocol": ["tcp"], "labels": {"e": "f"}, "networkNames": ["two"]}],
     "healthCheck": {"http": {"endpoint": "www", "path": "/up", "scheme": "HTTPS"},
                     "intervalSeconds": 1, "timeoutSeconds": 2, "delaySeconds": 3,
                     "gracePeriodSeconds": 4, "maxConsecutiveFailures": 5}}
  ],
  "volumes": [{"name": "tmp"}, {"name": "etc", "host": "/etc"}, {"name": "key", "secret": "s"},
    {"name": "data",
     "persistent": {"type": "path", "size": 9, "constraints": [["path", "LIKE", "/ssd.*"]]}}],
  "networks": [{"mode": "container", "name": "one", "labels": {}},
               {"mode": "container", "name": "two", "labels": {}}],
  "scaling": {"kind": "fixed", "instances": 2},
  "scheduling": {"backoff": {"backoff": 2, "backoffFactor": 1.5, "maxLaunchDelay": 60},
    "placement": {"constraints": [{"fieldName": "rack", "operator": "MAX_PER", "value": "2"}],
                  "acceptedResourceRoles": ["*"]},
    "upgrade": {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0},
    "killSelection": "OLDEST_FIRST", "unreachableStrategy": "disabled"},
  "executorResources": {"cpus": 0.25, "mem": 64, "disk": 20}
}"#;

/// Invalid pods. Each case has the expected error path, and the keys to add to the second
/// container.
const INVALID: &str = r#"
/containers                       {"name": "a"}
/containers(1)/name               {"name": "a_b"}
/containers(1)                    {"exec": null}
/containers(1)/exec               {"exec": {"command": {"shell": "a", "argv": ["b"]}}}
/containers(1)/resources/cpus     {"resources": {"cpus": 0}}
/containers(1)/resourceLimits/mem {"resourceLimits": {"mem": 1}}
/containers(1)/environment        {"environment": {"A": {"secret": "none"}}}
/containers(1)/check/tcp/endpoint {"check": {"tcp": {"endpoint": "none"}}}
/containers(1)/volumeMounts(0)/name {"volumeMounts": [{"name": "none", "mountPath": "m"}]}
/containers {"endpoints": [{"name": "a", "hostPort": 9}, {"name": "b", "hostPort": 9}]}
"#;

fn small(second: &Value) -> Value {
    let container = |name| json!({ "name": name, "exec": { "command": { "shell": "sleep 9" } } });
    let mut pod = json!({
        "id": "/shop/p", "user": "www", "containers": [container("a"), container("b")],
        "volumes": [{ "name": "etc", "host": "/etc" }], "secrets": { "s": { "source": "bank/s" } },
    });
    for (key, value) in second.as_object().unwrap() {
        pod["containers"][1][key] = value.clone();
    }
    pod
}

#[tokio::test]
async fn a_pod_is_written_as_it_was_read() {
    let api = Api::start();
    let created = api.send("POST /v2/pods", FULL).await;
    assert_eq!(created.status, 201, "{}", created.text);
    assert!(created.headers.contains_key("marathon-deployment-id"));
    let mut expected: Value = serde_json::from_str(FULL).unwrap();
    expected["version"] = created.json["version"].clone();
    assert_eq!(created.json, expected);
    assert_eq!(
        api.expect(200, "PUT /v2/pods/shop/p", &expected).await,
        expected
    );
    let group = api.get("/v2/groups/shop").await;
    assert_eq!((&group["pods"][0], &group["apps"]), (&expected, &json!([])));
    api.expect(200, "PUT /v2/groups/shop", group).await;
    api.expect(200, "PUT /v2/groups/shop", json!({ "pods": [] }))
        .await;
    let versions = api.get("/v2/pods/shop/p::versions").await;
    assert_eq!(versions, json!([expected["version"]]));
    let path = format!(
        "/v2/pods/shop/p::versions/{}",
        versions[0].as_str().unwrap()
    );
    assert_eq!(api.get(&path).await, expected);
    assert_eq!(api.get("/v2/pods/::status").await[0]["status"], "DEGRADED");
    api.expect(409, "POST /v2/pods", FULL).await;
    api.expect(422, "PUT /v2/pods/other", FULL).await;
    api.expect(404, "DELETE /v2/pods/shop/p::instances", json!(["x"]))
        .await;
    api.expect(202, "DELETE /v2/pods/shop/p", "").await;
    assert_eq!(api.get("/v2/pods").await, json!([]));
}

#[tokio::test]
async fn only_clients_that_ask_for_it_see_a_pod_as_an_app() {
    let api = Api::start();
    let mut pod = small(&json!({}));
    pod["rollout"] = json!({ "canaries": 1 });
    api.expect(201, "POST /v2/pods", pod).await;
    assert_eq!(api.get("/v2/apps").await["apps"], json!([]));
    api.expect(404, "GET /v2/apps/shop/p", "").await;
    assert_eq!(api.app("shop/p?embed=pods").await["ports"], json!([]));
    let deployment = &api.get("/v2/deployments").await[0];
    assert_eq!(deployment["affectedPods"], json!(["/shop/p"]));
    assert_eq!(deployment["currentActions"][0]["action"], "ScalePod");
    assert_eq!(
        api.get("/v2/queue").await["queue"][0]["pod"]["id"],
        "/shop/p"
    );
    let line = "PUT /v2/apps/shop/p?force=true";
    api.expect(200, line, json!({ "instances": 3 })).await;
    api.expect(422, line, json!({ "cmd": "true" })).await;
    let app = api.app("shop/p?embed=tepui").await;
    assert_eq!(
        (&app["tepui"]["pod"], &app["cpus"]),
        (&json!(true), &json!(2.1))
    );
    assert_eq!(app["tepui"]["spec"]["scaling"]["instances"], 3);
    assert_eq!(app["tepui"]["spec"]["rollout"]["canaries"], 1);
}

#[tokio::test]
async fn an_error_names_the_container() {
    let api = Api::start();
    for line in INVALID.trim().lines() {
        let (path, keys) = line.split_once(' ').unwrap();
        let pod = small(&serde_json::from_str(keys).unwrap());
        let error = api.expect(422, "POST /v2/pods", pod).await;
        assert_eq!(error["details"][0]["path"], path, "{error}");
    }
}

#[tokio::test]
async fn rights_cover_every_container_and_the_choice_of_roles() {
    let (admin, team) = both(Verb::Run);
    for second in [
        json!({ "user": "root" }),
        json!({ "volumeMounts": [{ "name": "etc", "mountPath": "etc" }] }),
        json!({ "environment": { "A": { "secret": "s" } } }),
        json!({ "linuxInfo": { "seccomp": { "unconfined": true } } }),
        json!({ "artifacts": [{ "uri": "/etc/shadow" }] }),
    ] {
        team.expect(403, "POST /v2/pods", small(&second)).await;
    }
    let mut pod = small(&json!({}));
    pod["role"] = json!("shop");
    team.expect(403, "POST /v2/pods", &pod).await;
    admin
        .expect(200, "PUT /v2/groups/shop", json!({ "enforceRole": true }))
        .await;
    team.expect(201, "POST /v2/pods", &pod).await;
    team.expect(
        403,
        "PATCH /v2/groups/shop",
        json!({ "enforceRole": false }),
    )
    .await;
    team.expect(403, "DELETE /v2/groups/shop?force=true", "")
        .await;
    assert_eq!(team.get("/v2/groups/shop").await["enforceRole"], true);
    (pod["id"], pod["role"]) = (json!("/bank/p"), Value::Null);
    admin.expect(201, "POST /v2/pods", &pod).await;
    assert!(
        !team
            .get("/v2/pods/::status")
            .await
            .to_string()
            .contains("/bank/p")
    );
    for line in ["GET /v2/pods/bank/p", "DELETE /v2/pods/bank/p::instances/i"] {
        team.expect(403, line, "").await;
    }
}

#[tokio::test]
async fn an_app_has_a_check_and_limits_until_they_are_emptied() {
    let api = Api::start();
    let check = json!({
        "tcp": { "portIndex": 0 }, "intervalSeconds": 1, "timeoutSeconds": 2, "delaySeconds": 3,
    });
    let limits = json!({ "cpus": "unlimited", "mem": 200 });
    let app = json!({ "id": "a", "cmd": "true", "check": check, "resourceLimits": limits });
    let app = api.expect(201, "POST /v2/apps", app).await;
    assert_eq!((&app["check"], &app["resourceLimits"]), (&check, &limits));
    let emptied = json!({ "check": {}, "resourceLimits": {} });
    api.expect(200, "PUT /v2/apps/a?force=true", emptied).await;
    let app = api.app("a").await;
    assert_eq!((app.get("check"), app.get("resourceLimits")), (None, None));
}
