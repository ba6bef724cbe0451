//! Tests invalid input. Each error must identify the invalid field, and nothing may change.

use super::Api;
use serde_json::{Value, json};

/// Invalid apps, one per line: the keys to add to a valid app, and the expected error path.
const INVALID: &str = r#"
/id                      {"id": "Web"}
/id                      {"id": "/"}
/id                      {"id": "a/tasks"}
/id                      {"id": "a/tasks/b"}
/id                      {"id": "a/versions/b"}
/id                      {"id": "versions/a/b"}
/id                      {"id": "/a/."}
/                        {"cmd": null}
/                        {"args": ["x"]}
/cmd                     {"cmd": ""}
/instances               {"instances": -1}
/cpus                    {"cpus": 0.0005}
/mem                     {"mem": -1}
/disk                    {"disk": 1e300}
/executor                {"executor": "//other"}
/ports(0)                {"ports": [65536]}
/ports                   {"ports": [80, 80]}
/ports                   {"ports": [80], "portDefinitions": [{"port": 81}]}
/portDefinitions         {"portDefinitions": [{"name": "a"}, {"name": "a"}]}
/portDefinitions(0)/protocol {"portDefinitions": [{"protocol": "sctp"}]}
/networks                {"networks": [{"mode": "container/bridge", "name": "n"}]}
/container/linuxInfo/ipcInfo/shmSize {"container": {"linuxInfo": {"ipcInfo": {"shmSize": 1}}}}
/networks                {"networks": [{"mode": "host"}, {"mode": "container/bridge"}]}
/networks                {"networks": [{"mode": "host", "name": "n"}]}
/networks                {"networks": [{"mode": "container"}]}
/networks                {"networks": [{"name": "n"}, {"name": "n"}]}
/networks                {"networks": [{"mode": "host"}], "ipAddress": {"networkName": "n"}}
/uris                    {"uris": ["/a"], "fetch": [{"uri": "/b"}]}
/fetch(0)/uri            {"fetch": [{"uri": "not a uri"}]}
/healthChecks(0)/portIndex {"healthChecks": [{"portIndex": 1}]}
/healthChecks(0)         {"healthChecks": [{}], "ports": []}
/healthChecks(0)/command {"healthChecks": [{"protocol": "COMMAND"}]}
/healthChecks(0)/protocol {"healthChecks": [{"protocol": "UDP"}]}
/healthChecks            {"healthChecks": [{"protocol": "MESOS_TCP"}, {"protocol": "MESOS_HTTP"}]}
/readinessChecks         {"readinessChecks": [{}, {}]}
/readinessChecks(0)/portName {"readinessChecks": [{}]}
/constraints(0)          {"constraints": [["hostname"]]}
/constraints(1)          {"constraints": [["a", "UNIQUE"], ["a", "NEAR"]]}
/constraints(0)          {"constraints": [["a", "LIKE", "("]]}
/constraints(0)          {"constraints": [["a", "MAX_PER", "x"]]}
/upgradeStrategy/minimumHealthCapacity {"upgradeStrategy": {"minimumHealthCapacity": 1.1}}
/upgradeStrategy         {"labels": {"MARATHON_SINGLE_INSTANCE_APP": "true"}}
/unreachableStrategy {"unreachableStrategy": {"inactiveAfterSeconds": 2, "expungeAfterSeconds": 1}}
/backoffFactor           {"backoffFactor": 0.5}
/backoffSeconds          {"backoffSeconds": 1e30}
/env/A/secret            {"env": {"A": {"secret": "s"}}, "secrets": {"t": {"source": "t"}}}
/secrets/s/source        {"secrets": {"s": {"source": "a/../p"}}}
/container/volumes       {"container": {"volumes": [{"containerPath": "d", "secret": "s"}]}}
/container/docker/pullConfig {"container": {"docker": {"image":"i", "pullConfig": {"secret":"s"}}}}
/dependencies            {"dependencies": ["/web"]}
/container/docker        {"container": {"type": "DOCKER"}}
/container/volumes(0)    {"container": {"volumes": [{"containerPath": "d"}]}}
/container/volumes(0)    {"container": {"volumes": [{"containerPath": "d", "external": {}}]}}
/labels/TEPUI_EVERY_AGENT {"labels": {"TEPUI_EVERY_AGENT": "yes"}}
/check                   {"check": {"tcp": {}, "http": {}}}
/check                   {"check": {"http": {"scheme": "HTTPS"}}}
/check/portIndex         {"check": {"tcp": {"portIndex": 1}}}
/resourceLimits/mem      {"resourceLimits": {"mem": 1}}
/healthChecks(0)/ipProtocol {"healthChecks": [{"ipProtocol": "IPv6"}]}
/role                    {"role": "other"}
"#;

const WRONG_SHAPE: &str = r#"
/cpus                    {"cpus": "one"}
/instances               {"instances": 1.5}
/args(1)                 {"args": ["a", 1]}
/env/A                   {"env": {"A": 1}}
/labels                  {"labels": []}
/constraints(0)          {"constraints": ["hostname:UNIQUE"]}
/container/docker/image  {"container": {"docker": {}}}
/healthChecks(0)         {"healthChecks": [null]}
/requirePorts            {"requirePorts": "true"}
"#;

#[tokio::test]
async fn an_error_names_its_place_and_nothing_is_stored() {
    let api = Api::start();
    let before = api.get("/v2/groups").await;
    for (message, cases) in [
        ("Object is not valid", INVALID),
        ("Invalid JSON", WRONG_SHAPE),
    ] {
        for (path, keys) in cases.lines().filter_map(|line| line.split_once(' ')) {
            let mut app: Value = serde_json::from_str(keys).unwrap();
            let keys = app.as_object_mut().unwrap();
            keys.entry("cmd").or_insert(json!("x"));
            let put = format!(
                "PUT /v2/apps/{}",
                keys.entry("id").or_insert(json!("web")).as_str().unwrap()
            );
            let lines = ["POST /v2/apps", &put];
            for line in &lines[..if path == "/id" { 1 } else { 2 }] {
                let error = api.expect(422, line, &app).await;
                let found = (&error["message"], &error["details"][0]["path"]);
                assert_eq!(found, (&json!(message), &json!(path)), "{app}: {error}");
                assert!(error["details"][0]["errors"][0].is_string());
            }
        }
    }
    assert_eq!(api.get("/v2/groups").await, before);
}

#[tokio::test]
async fn one_bad_app_refuses_the_whole_request() {
    let api = Api::start();
    let apps = json!([{ "id": "a", "cmd": "x" }, { "id": "b", "cmd": "x", "mem": -1 }]);
    let error = api.expect(422, "PUT /v2/apps", &apps).await;
    assert_eq!(error["details"][0]["path"], "/(1)/mem");
    // Both errors must be reported, although the parser finds the one in the second app, and the
    // scheduler the one in the first.
    let both = json!([{ "id": "a" }, apps[1]]);
    let error = api.expect(422, "PUT /v2/apps", both).await;
    assert_eq!(error["details"][0]["path"], "/(0)");
    assert_eq!(error["details"][1]["path"], "/(1)/mem");
    let group = json!({ "id": "g", "groups": [{ "id": "h", "apps": apps }] });
    let error = api.expect(422, "POST /v2/groups", group).await;
    assert_eq!(error["details"][0]["path"], "/groups(0)/apps(1)/mem");
    let needs = |id, other| json!({ "id": id, "cmd": "x", "dependencies": [other] });
    let error = api
        .expect(
            422,
            "PUT /v2/apps",
            json!([needs("a", "b"), needs("b", "a")]),
        )
        .await;
    assert!(error.to_string().contains("cyclic dependencies"), "{error}");
    assert_eq!(api.get("/v2/apps").await, json!({ "apps": [] }));
}

#[tokio::test]
async fn a_malformed_body_is_never_a_server_error() {
    let api = Api::start();
    let deep = "[".repeat(100_000);
    let changes = [
        "POST /v2/apps",
        "PUT /v2/apps",
        "PUT /v2/apps/a",
        "POST /v2/tasks/delete",
    ];
    for line in changes
        .into_iter()
        .chain(["POST /v2/groups", "PUT /v2/groups/g"])
    {
        for body in ["", "{", &deep] {
            let error = api.expect(400, line, body).await;
            assert_eq!(error["message"], "Invalid JSON");
            assert!(error["details"].is_array());
        }
        for body in ["null", "1", "\"a\"", "[1]"] {
            api.expect(422, line, body).await;
        }
    }
}

#[tokio::test]
async fn other_errors_have_marathons_statuses_and_messages() {
    let api = Api::start();
    let cases = [
        (404, "GET /v2/nothing", "URI not found"),
        (404, "GET /v2/apps/x", "App '/x' does not exist"),
        (404, "DELETE /v2/apps/X_", "App '/X_' does not exist"),
        (404, "PATCH /v2/apps/x", "App '/x' does not exist"),
        (
            404,
            "GET /v2/apps/x/versions/v",
            "App '/x' does not exist in version v",
        ),
        (404, "GET /v2/apps/x/*", "Group '/x' does not exist"),
        (404, "DELETE /v2/groups/x", "Group '/x' does not exist"),
        (
            404,
            "DELETE /v2/deployments/d",
            "DeploymentPlan d does not exist",
        ),
        (404, "GET /v2/pods/p::status", "Pod '/p' does not exist"),
        (405, "DELETE /v2/apps", "DELETE is not allowed here."),
        (422, "GET /v2/apps?label=a%3Db", "Object is not valid"),
        (422, "POST /v2/pods", "Invalid JSON"),
        (
            422,
            "POST /v2/eventSubscriptions?callbackUrl=ftp://h",
            "Object is not valid",
        ),
        (
            400,
            "DELETE /v2/apps/x/tasks?scale=true&wipe=true",
            "You cannot use scale and wipe",
        ),
        (
            400,
            "DELETE /v2/apps/x/tasks?dryRun=true",
            "This request has no dry run.",
        ),
        (400, "POST /v2/tasks/delete", "Invalid task id 'x'."),
    ];
    for (status, line, message) in cases {
        let error = api.expect(status, line, json!({ "ids": ["x"] })).await;
        assert!(
            error["message"].as_str().unwrap().starts_with(message),
            "{line}: {error}"
        );
    }
}
