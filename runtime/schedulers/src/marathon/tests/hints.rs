//! Tests that definitions which Marathon 1.9 normalises are accepted, and that settings which lose
//! their effect produce a hint.

use super::definitions::contains;
use super::{Api, Reply};
use serde_json::{Value, json};

/// Each case has three lines: the keys to add to an app, a part of the definition that must be
/// stored, and a substring of the only expected hint.
const CASES: &str = r#"
{"ports": [91], "container": {"docker": {"image": "i", "network": "BRIDGE", "portMappings": [{}]}}}
{"ports": [10000]}
ports and portDefinitions are ignored
{"portDefinitions": [{}, {}], "networks": [{"mode": "container/bridge"}]}
{"ports": [10000, 10001], "container": {"portMappings": [{"hostPort": 0}, {"hostPort": 0}]}}
-
{"healthChecks": [{}], "container": {"docker": {"image": "i", "network": "bridge"}}}
{"healthChecks": [{"portIndex": 0}], "container": {"portMappings": [{"containerPort": 0}]}}
-
{"container": {"docker": {"image": "i", "portMappings": [{"servicePort": 80}]}}}
{"ports": [10000], "networks": [{"mode": "host"}], "container": {"portMappings": null}}
portMappings is ignored
{"ipAddress": {"labels": {"a": "b"}}, "container": {"docker": {"image": "i", "network": "BRIDGE"}}}
{"networks": [{"mode": "container/bridge"}], "ipAddress": null}
labels of its network are ignored
{"networks": [{"mode": "CONTAINER/BRIDGE", "labels": {"a": "b"}}]}
{"networks": [{"mode": "container/bridge"}]}
labels of its network are ignored
{"ipAddress": {"networkName": "n", "groups": ["g"]}}
{"networks": [{"name": "n"}]}
ipAddress.groups is ignored
{"ports": [0, 0], "healthChecks": [{"protocol": "tcp"}], "constraints": [["a", "unique"]]}
{"healthChecks": [{"protocol": "TCP", "portIndex": 0}], "constraints": [["a", "UNIQUE"]]}
-
{"healthChecks": [{"protocol": "MESOS_TCP"}, {"protocol": "COMMAND", "command": {"value": "x"}}]}
{"healthChecks": [{"protocol": "MESOS_TCP"}, null]}
only its first COMMAND or MESOS_* health check
{"healthChecks": [{"protocol": "COMMAND", "command": {"value": "x"}}, {"protocol": "MESOS_TCP"}]}
{"healthChecks": [{"protocol": "COMMAND"}, null]}
only its first COMMAND or MESOS_* health check
{"healthChecks": [{"protocol": "MESOS_TCP"}, {"protocol": "MESOS_TCP"}, {"protocol": "TCP"}]}
{"healthChecks": [{"protocol": "MESOS_TCP"}, {"protocol": "TCP"}, null]}
only its first COMMAND or MESOS_* health check
{"readinessChecks": [{"portName": "default", "httpStatusCodesForReady": []}]}
{"portDefinitions": [{"name": "default"}], "readinessChecks": [{"httpStatusCodesForReady": [200]}]}
-
{"readinessChecks": [{"portName": "default"}], "networks": [{"mode": "container/bridge"}]}
{"container": {"portMappings": [{"name": "default"}, null]}}
-
{"autoscale": {"min": 1, "max": 5}}
{"instances": 1}
autoscale is ignored
{"rollout": "canary"}
{"instances": 1}
rollout is ignored
{"tty": {}, "storeUrls": "", "container": {"type": "MESOS", "linuxInfo": false}}
{"tty": null, "container": {"linuxInfo": null}}
-
{"container":{"type":"MESOS","docker":{"image":"i","parameters":[{"key":"a","value":"b"}]}}}
{"container": {"docker": {"parameters": [null]}}}
parameters is ignored
{"healthChecks": [{"port": 81, "portIndex": 0}]}
{"healthChecks": [{"port": 81, "portIndex": null}]}
portIndex of a health check is ignored
{"acceptedResourceRoles": ["slave_public"]}
{"acceptedResourceRoles": ["*", null]}
role is web and not slave_public
{"acceptedResourceRoles": ["web"]}
{"acceptedResourceRoles": ["web"]}
-
{"uris": ["http://h/a.zip?token=1"], "storeUrls": ["http://h/b"]}
{"fetch": [{"extract": true}, {"uri": "http://h/b"}, null]}
-
{"residency": {"taskLostBehavior": "RELAUNCH_AFTER_TIMEOUT"}}
{"residency": null}
residency is ignored
{"executorResources": {"cpus": 1}}
{"cpus": 1}
executorResources is ignored
{"tty": true, "container": {"docker": {"image": "i"}}}
{"tty": null}
tty is ignored
{"container": {"type": "MESOS", "docker": {"image": "i", "privileged": true}}}
{"container": {"docker": {"privileged": false}}}
privileged is ignored
{"container": {"docker": {"image": "i", "parameters": [{"key": "name", "value": "n"}]}}}
{}
-
{"container": {"docker": {"image": "i", "parameters": [{"key": "pid", "value": "host"}]}}}
{"container": {"docker": {"parameters": [{"key": "pid"}]}}}
cannot start: the Docker parameter 'pid=host'
{"container": {"docker": {"image": "${IMAGE}"}}}
{}
cannot start: invalid image name
{"dependencies": ["/bd"]}
{"dependencies": ["/bd"]}
its dependency /bd does not exist
"#;

fn warnings(reply: &Reply) -> Vec<&str> {
    let all = reply.headers.get_all("warning").iter();
    all.map(|value| value.to_str().unwrap()).collect()
}

#[tokio::test]
async fn what_marathon_normalises_is_accepted_with_a_hint() {
    let lines: Vec<&str> = CASES.trim().lines().collect();
    for case in lines.chunks(3) {
        let [mut app, stored] = [0, 1].map(|at| serde_json::from_str::<Value>(case[at]).unwrap());
        (app["id"], app["cmd"]) = (json!("/a"), json!("x"));
        let group = json!({ "id": "/", "apps": [app] });
        for (line, body) in [
            ("POST /v2/apps", &app),
            ("PUT /v2/apps/a", &app),
            ("POST /v2/groups", &group),
        ] {
            let api = Api::start();
            let reply = api.send(line, body).await;
            assert_eq!(reply.status, 201, "{line} {app}: {}", reply.text);
            assert_eq!(reply.json.get("tepui"), None);
            let hints = warnings(&reply);
            assert_eq!(hints.len(), usize::from(case[2] != "-"), "{app}: {hints:?}");
            let is_right =
                |hint: &&str| hint.starts_with("299 tepui \"/a: ") && hint.contains(case[2]);
            assert!(hints.iter().all(is_right), "{app}: {hints:?}");
            let shown = api.app("a").await;
            assert!(contains(&shown, &stored), "{app}: {shown}");
            for again in [&app, &shown] {
                api.expect(200, "PUT /v2/apps/a", again).await;
                assert_eq!(api.app("a").await, shown);
            }
        }
    }
}

#[tokio::test]
async fn zeros_in_ports_add_no_mapping_to_a_stored_app() {
    let api = Api::start();
    let mut app = json!({ "id": "a", "cmd": "x", "networks": [{ "mode": "container/bridge" }] });
    api.expect(201, "POST /v2/apps", &app).await;
    let stored = api.app("a").await;
    app["ports"] = json!([0]);
    api.expect(200, "PUT /v2/apps/a", &app).await;
    assert_eq!(api.app("a").await, stored);
}

#[tokio::test]
async fn a_shared_service_port_gets_a_hint_unless_it_is_meant() {
    let api = Api::start();
    let app = |id: &str, protocol: &str, group: &str| {
        let port = json!({ "port": 80, "protocol": protocol });
        let labels = json!({ "HAPROXY_DEPLOYMENT_GROUP": group });
        json!({ "id": id, "cmd": "x", "portDefinitions": [port], "labels": labels })
    };
    let hints = async |apps: Value| {
        let line = "PUT /v2/apps?dryRun=true&embed=tepui";
        api.expect(200, line, apps).await["tepui"]["hints"].take()
    };
    let both = hints(json!([app("a", "tcp", "a"), app("b", "tcp", "b")])).await;
    assert!(
        both[0]
            .as_str()
            .unwrap()
            .starts_with("/b: /a has the same service port 80")
    );
    api.expect(201, "POST /v2/apps", app("a", "tcp", "a")).await;
    assert_eq!(hints(json!([app("b", "tcp", "b")])).await, both);
    for meant in [
        app("a", "tcp", "b"),
        app("b", "udp", "b"),
        app("b", "tcp", "a"),
    ] {
        assert_eq!(hints(json!([meant])).await, json!([]), "{meant}");
    }
}

#[tokio::test]
async fn many_hints_do_not_outgrow_the_headers_of_a_proxy() {
    let api = Api::start();
    let needed: Vec<String> = (0..500).map(|number| format!("/m{number}")).collect();
    let group = json!({ "id": "g", "dependencies": needed });
    let reply = api.send("POST /v2/groups", group).await;
    assert_eq!(reply.status, 201);
    assert!((1..=2048).contains(&warnings(&reply).concat().len()));
}

#[tokio::test]
async fn a_byte_order_mark_is_skipped_and_yaml_is_named() {
    let api = Api::start();
    let marked = "\u{feff}{\"id\": \"a\", \"cmd\": \"x\"}";
    api.expect(201, "POST /v2/apps", marked).await;
    let error = api.expect(400, "POST /v2/apps", "id: b\ncmd: x").await;
    assert!(error.to_string().contains("YAML"), "{error}");
}
