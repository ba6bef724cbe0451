//! Tests app definitions in the API: old and new forms of fields, partial updates, and responses
//! that a client sends back as requests.

use super::Api;
use serde_json::{Value, json};

const DEFAULTS: &str = r#"{
    "id": "/plain", "cmd": "x", "args": null, "user": null, "env": {}, "instances": 1, "cpus": 1,
    "mem": 128, "disk": 0, "gpus": 0, "executor": "", "constraints": [], "uris": [], "fetch": [],
    "storeUrls": [], "backoffSeconds": 1, "backoffFactor": 1.15, "maxLaunchDelaySeconds": 300,
    "container": null, "healthChecks": [], "readinessChecks": [], "dependencies": [],
    "labels": {}, "ipAddress": null, "residency": null, "killSelection": "YOUNGEST_FIRST",
    "upgradeStrategy": { "minimumHealthCapacity": 1, "maximumOverCapacity": 1 },
    "unreachableStrategy": { "inactiveAfterSeconds": 0, "expungeAfterSeconds": 0 },
    "secrets": {}, "taskKillGracePeriodSeconds": null, "networks": [{ "mode": "host" }],
    "ports": [10000], "portDefinitions": [{ "port": 10000, "protocol": "tcp", "labels": {} }],
    "requirePorts": false, "acceptedResourceRoles": null, "tasks": [],
    "tasksStaged": 0, "tasksRunning": 0, "tasksHealthy": 0, "tasksUnhealthy": 0
}"#;

/// Sample apps that together use every field.
fn samples() -> Vec<Value> {
    let mapping = json!({ "containerPort": 80, "protocol": "udp,tcp", "name": "www" });
    vec![
        json!({ "id": "plain", "cmd": "x" }),
        json!({
            "id": "/a/full", "args": ["run", ""], "user": "nobody", "env": { "A": "\"é\n" },
            "instances": 0, "cpus": 0.125, "mem": 1.5, "disk": 7, "gpus": 1, "role": "web",
            "executor": "/bin/own", "constraints": [["hostname", "UNIQUE"], ["r", "MAX_PER", "2"]],
            "fetch": [{ "uri": "/a.tgz", "extract": false, "destPath": "b", "cache": true }],
            "portDefinitions": [{ "port": 80, "name": "www", "labels": { "k": "v" } }, {}],
            "requirePorts": true, "acceptedResourceRoles": ["*"], "dependencies": ["/db"],
            "labels": { "TEPUI_EVERY_AGENT": "true" }, "backoffSeconds": 1.14, "backoffFactor": 2,
            "maxLaunchDelaySeconds": 9, "taskKillGracePeriodSeconds": 30,
            "upgradeStrategy": { "minimumHealthCapacity": 0.07, "maximumOverCapacity": 0.15 },
            "killSelection": "OLDEST_FIRST",
            "unreachableStrategy": { "inactiveAfterSeconds": 5, "expungeAfterSeconds": 6 },
            "healthChecks": [
                { "protocol": "HTTPS", "path": "/up", "portIndex": 1, "ignoreHttp1xx": true },
                { "protocol": "TCP", "port": 22, "maxConsecutiveFailures": 0 },
                { "protocol": "COMMAND", "command": { "value": "true" }, "delaySeconds": 2 },
            ],
            "readinessChecks": [{ "portName": "www", "httpStatusCodesForReady": [204] }],
        }),
        json!({ "id": "old-bridge", "uris": ["/a.zip", "/b"], "container": { "docker": {
            "image": "i", "network": "BRIDGE", "portMappings": [mapping], "privileged": true,
            "parameters": [{ "key": "k", "value": "1" }, { "key": "k", "value": "2" }],
        }}}),
        json!({ "id": "new-bridge", "networks": [{ "mode": "container/bridge" }], "container": {
            "type": "MESOS", "docker": { "image": "i", "forcePullImage": true },
            "portMappings": [mapping],
        }}),
        json!({ "id": "user", "ipAddress": { "networkName": "n", "labels": { "k": "v" } },
            "container": { "docker": { "image": "i", "network": "USER",
                "portMappings": [mapping] } } }),
        json!({ "id": "address", "cmd": "x", "ipAddress": {
            "networkName": "n", "discovery": { "ports": [{ "number": 80, "name": "www" }] } } }),
        json!({ "id": "two", "cmd": "x", "networks": [{ "name": "m" }, { "name": "n" }] }),
        json!({ "id": "none", "container": { "docker": { "image": "i", "network": "NONE" } } }),
        json!({ "id": "linux", "cmd": "x", "tty": true, "container": { "linuxInfo": {
            "seccomp": { "profileName": "p.json" }, "ipcInfo": { "mode": "PRIVATE", "shmSize": 8 },
        }}, "healthChecks": [{ "protocol": "MESOS_TCP", "ipProtocol": "IPv6" }] }),
        json!({ "id": "resident", "cmd": "x", "ports": [], "container": { "volumes": [
            { "containerPath": "d", "persistent": { "type": "mount", "size": 5, "maxSize": 9 } },
            { "containerPath": "/etc", "hostPath": "/srv", "mode": "RO" },
        ]}}),
    ]
}

/// Whether every value in `part` also appears in `whole`, at the same JSON path.
pub(super) fn contains(whole: &Value, part: &Value) -> bool {
    match part {
        Value::Object(keys) => keys.iter().all(|(key, part)| contains(&whole[key], part)),
        Value::Array(items) => (0..)
            .zip(items)
            .all(|(at, part)| contains(&whole[at], part)),
        _ => whole == part,
    }
}

#[tokio::test]
async fn every_answer_is_accepted_and_changes_nothing() {
    let api = Api::start();
    for mut sample in samples() {
        let id = api.expect(201, "POST /v2/apps", &sample).await["id"].take();
        let app = api.app(id.as_str().unwrap()).await;
        sample["id"] = id.clone();
        assert!(
            id == "/address" || contains(&app, &sample),
            "{sample}\n{app}"
        );
        for query in ["", "?partialUpdate=false"] {
            let line = format!("PUT /v2/apps{}{query}", id.as_str().unwrap());
            api.expect(200, &line, &app).await;
            assert_eq!(api.app(id.as_str().unwrap()).await, app);
        }
    }
    assert_eq!(
        api.app("address").await["container"]["portMappings"][0]["containerPort"],
        80
    );
    let root = api.get("/v2/groups").await;
    api.expect(200, "PUT /v2/groups", &root).await;
    api.expect(200, "PUT /v2/apps", &api.get("/v2/apps").await["apps"])
        .await;
    assert_eq!(api.get("/v2/groups").await, root);
}

#[tokio::test]
async fn defaults_are_marathons() {
    let api = Api::start();
    let app = api.expect(201, "POST /v2/apps", &samples()[0]).await;
    let mut expected: Value = serde_json::from_str(DEFAULTS).unwrap();
    let version = &app["version"];
    expected["version"] = version.clone();
    expected["versionInfo"] = json!({ "lastScalingAt": version, "lastConfigChangeAt": version });
    expected["deployments"] = json!([{ "id": api.get("/v2/deployments").await[0]["id"] }]);
    assert_eq!(app, expected);
    let resident = api
        .expect(201, "POST /v2/apps", samples().pop().unwrap())
        .await;
    assert_eq!(resident["upgradeStrategy"]["minimumHealthCapacity"], 0.5);
    assert_eq!(resident["unreachableStrategy"], "disabled");
    let put = format!("PUT /v2/apps{}", resident["id"].as_str().unwrap());
    let change = json!({ "residency": { "taskLostBehavior": "BAD" } });
    let error = api.expect(422, &put, change).await;
    assert_eq!(error["details"][0]["path"], "/residency/taskLostBehavior");
}

#[tokio::test]
async fn a_partial_update_keeps_the_other_fields() {
    let api = Api::start();
    let put = "PUT /v2/apps/web?force=true";
    api.expect(
        201,
        put,
        json!({ "id": "other", "cmd": "x", "mem": 5, "ports": [81] }),
    )
    .await;
    api.expect(200, put, json!({ "cpus": 2, "mem": null }))
        .await;
    let kept = json!({ "id": "/web", "cmd": "x", "cpus": 2, "mem": 5, "ports": [81] });
    assert!(contains(&api.app("web").await, &kept));
    api.expect(200, put, json!({ "cmd": null, "args": ["y"] }))
        .await;
    assert!(contains(
        &api.app("web").await,
        &json!({ "cmd": null, "args": ["y"] })
    ));
    api.expect(
        200,
        &format!("{put}&partialUpdate=False"),
        json!({ "cmd": "z" }),
    )
    .await;
    assert!(contains(
        &api.app("web").await,
        &json!({ "args": null, "cpus": 1, "mem": 128 })
    ));

    let first = api.get("/v2/apps/web/versions").await["versions"][3].take();
    let path = format!("/v2/apps/web/versions/{}", first.as_str().unwrap());
    assert_eq!(api.get(&path).await["mem"], 5);
    api.expect(422, put, json!({ "version": first, "instances": 2 }))
        .await;
    let sized = json!({ "id": "web", "version": first, "instances": 2, "cpus": 1, "mem": 9 });
    api.expect(422, put, sized).await;
    let mut whole = api.app("web").await;
    whole["versionInfo"].take();
    api.expect(200, put, &whole).await;
    whole.as_object_mut().unwrap().remove("id");
    whole["mem"] = json!(7);
    api.expect(200, put, whole).await;
    assert_eq!(api.app("web").await["mem"], 7);
    api.expect(200, put, json!({ "version": first })).await;
    assert!(contains(
        &api.app("web").await,
        &json!({ "cmd": "x", "cpus": 1, "mem": 5 })
    ));
}

#[tokio::test]
async fn of_two_spellings_the_changed_one_counts() {
    let api = Api::start();
    api.expect(201, "POST /v2/apps", &samples()[2]).await;
    let edits = [
        ("/uris/1", "/fetch/1/uri", json!("/c")),
        ("/fetch/1/uri", "/uris/1", json!("/d")),
        (
            "/container/portMappings/0/servicePort",
            "/ports/0",
            json!(99),
        ),
        (
            "/container/docker/portMappings/0/hostPort",
            "/container/portMappings/0/hostPort",
            json!(8),
        ),
    ];
    for (edited, other, value) in edits {
        let mut app = api.app("old-bridge").await;
        *app.pointer_mut(edited).unwrap() = value.clone();
        api.expect(200, "PUT /v2/apps/old-bridge?force=true", app)
            .await;
        assert_eq!(api.app("old-bridge").await.pointer(other), Some(&value));
    }
    let mut app = api.app("old-bridge").await;
    app["container"]["docker"]["network"] = json!("HOST");
    api.expect(200, "PUT /v2/apps/old-bridge?force=true", app)
        .await;
    assert_eq!(
        api.app("old-bridge").await["networks"],
        json!([{ "mode": "host" }])
    );
}

#[tokio::test]
async fn relative_dependencies_name_neighbours() {
    let api = Api::start();
    let app = |id, needs: &[&str]| json!({ "id": id, "cmd": "x", "dependencies": needs });
    let group = json!({ "id": "shop", "groups": [
        { "id": "data", "apps": [app("db", &[])] },
        { "id": "front", "dependencies": ["../data"], "apps": [
            app("a", &[]), app("b", &["a"]), app("c", &["../a"]), app("d", &["../data/db"]),
        ]},
    ]});
    api.expect(201, "POST /v2/groups", group).await;
    api.expect(201, "POST /v2/apps", app("/shop/front/e", &["../a"]))
        .await;
    for id in ["b", "c", "e"] {
        let app = api.app(&format!("shop/front/{id}")).await;
        assert_eq!(app["dependencies"], json!(["/shop/front/a"]), "{id}");
    }
    assert_eq!(
        api.app("shop/front/d").await["dependencies"],
        json!(["/shop/data/db"])
    );
    assert_eq!(
        api.get("/v2/groups/shop/front").await["dependencies"],
        json!(["/shop/data"])
    );
}

#[tokio::test]
async fn secrets_are_shown_as_posted_and_survive_partial_updates() {
    let api = Api::start();
    let app = json!({
        "id": "a", "secrets": { "s": { "source": "/db/password" } },
        "env": { "A": { "secret": "s" }, "B": "b" },
        "container": {
            "type": "MESOS", "docker": { "image": "i", "pullConfig": { "secret": "s" } },
            "volumes": [{ "containerPath": "/key", "secret": "s" }],
        },
    });
    api.expect(201, "POST /v2/apps", &app).await;
    let update = "PUT /v2/apps/a?force=true";
    api.expect(200, update, api.app("a").await).await;
    api.expect(200, update, json!({ "mem": 16 })).await;
    api.expect(422, update, json!({ "secrets": {} })).await;
    let shown = api.app("a").await;
    for path in [
        "/secrets",
        "/env",
        "/container/volumes",
        "/container/docker/pullConfig",
    ] {
        assert_eq!(shown.pointer(path), app.pointer(path));
    }
}

#[tokio::test]
async fn an_earlier_version_shows_its_conventions_only_to_tepui() {
    let api = Api::start();
    let app = json!({ "id": "/web", "image": "web", "conventions": "mesos" });
    let created = api.expect(201, "POST /v2/apps", &app).await;
    let version = created["version"].as_str().unwrap();
    let path = format!("/v2/apps/web/versions/{version}");
    assert!(api.get(&path).await["conventions"].is_null());
    let shown = api.get(&format!("{path}?embed=tepui")).await;
    assert_eq!(shown["conventions"], "mesos");
}
