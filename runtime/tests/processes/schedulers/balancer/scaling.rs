//! Tests apps that are autoscaled by their load, including scaling to zero while idle and starting
//! again on a request.

use super::{Load, Proxy, SERVER, app, has_programs};
use crate::support::cluster::Cluster;
use crate::support::secure::SecureCluster;
use crate::support::{tepui, until};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::{Value, json};
use std::time::Instant;
use tepui_testkit::client::Api;
use tepui_testkit::identity::Identity;

fn sleeper(labels: &Value) -> Value {
    let autoscale = json!({
        "minInstances": 0, "maxInstances": 3, "requestsPerSecond": 2,
        "scaleDownAfterSeconds": 1, "sleepAfterSeconds": 1,
    });
    app("v1", json!({ "labels": labels, "autoscale": autoscale }))
}

/// A pod with the labels and `autoscale` of `app`. Its second container is the server.
fn pod(app: &Value) -> Value {
    let container = |name, line: &str| {
        let resources = json!({ "cpus": 0.1, "mem": 64 });
        json!({ "name": name, "resources": resources, "exec": { "command": { "shell": line } } })
    };
    let line = r#"PORT=$ENDPOINT_HTTP exec /usr/bin/python3 -IS -c "$SERVER" pod"#;
    let mut server = container("web", line);
    server["environment"] = json!({ "SERVER": SERVER });
    server["endpoints"] = json!([{ "name": "http", "hostPort": 0 }]);
    server["healthCheck"] =
        json!({ "tcp": { "endpoint": "http" }, "delaySeconds": 0, "intervalSeconds": 1 });
    json!({
        "id": "/pod", "containers": [container("idle", "exec sleep 600"), server],
        "labels": app["labels"], "autoscale": app["autoscale"],
    })
}

fn at_service_port(app: &Value) -> Api {
    Api(format!("127.0.0.1:{}", app["portDefinitions"][0]["port"]))
}

#[test]
fn an_app_grows_with_its_requests_sleeps_and_is_woken() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let api = &service.api;
    let proxy = Proxy::start(tepui(), &service.api.0, site.directory(), &[]);
    let mut web = sleeper(&json!({ "HAPROXY_0_VHOST": "localhost" }));
    web["publish"] = json!([{ "domain": "localhost", "path": "/wake", "tls": "none" }]);
    let tcp = sleeper(&json!({ "HAPROXY_0_MODE": "tcp" }));
    api.put("/v2/apps/web", &web).expect(201);
    api.put("/v2/apps/tcp", &tcp).expect(201);
    let mut pod = pod(&sleeper(&json!({ "HAPROXY_0_PATH": "/pod" })));
    // Delay the agent's first health check by an hour, to show that a request does not have to wait
    // for it.
    pod["containers"][1]["healthCheck"]["delaySeconds"] = json!(3600);
    api.put("/v2/pods/pod", &pod).expect(201);
    let load = Load::start(&Identity::default(), proxy.http);
    api.until("/v2/apps/web", "it has grown", |one| {
        one["app"]["tasksHealthy"] == 3
    });
    load.finish();

    let by_name = Api(format!("localhost:{}", proxy.http));
    let wake = |client: &Api| {
        let start = Instant::now();
        let answer = client.send("POST", "/wake", &[], "").expect(200);
        assert!(answer.text().contains("POST /wake"));
        println!("woken in {:?}", start.elapsed());
    };
    let until_asleep = |id: &str| {
        api.until(&format!("/v2/apps/{id}?embed=pods"), "it sleeps", |one| {
            one["app"]["instances"] == 0 && one["app"]["tasks"] == json!([])
        })
    };
    until_asleep("web");
    wake(&by_name);
    until_asleep("tcp");
    wake(&at_service_port(&tcp));
    until_asleep("pod");
    let answer = Api(format!("127.0.0.1:{}", proxy.http)).get("/pod");
    assert!(answer.expect(200).text().starts_with("pod "));
    // These requests reach the last instance before, while and after HAProxy drops it.
    api.until("/v2/apps/web", "it falls asleep", |one| {
        one["app"]["instances"] == 0
    });
    for _ in 0..20 {
        at_service_port(&web).send("POST", "/", &[], "").expect(200);
    }
}

#[test]
fn requests_wait_within_bounds_for_an_app_that_cannot_start() {
    const WAITING_MAX: usize = 1_000;
    if !has_programs() {
        return;
    }
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, most, most).unwrap();
    let site = Cluster::start(1, 0);
    let service = site.service(&[]);
    let web = sleeper(&json!({}));
    service.api.put("/v2/apps/web", &web).expect(201);
    let proxy = Proxy::start(
        tepui(),
        &service.api.0,
        site.directory(),
        &["--wake_timeout=5"],
    );
    proxy.until_logged("updated");
    let begin = |_| at_service_port(&web).begin("GET", "/", &[], "").unwrap();
    let waiting = Vec::from_iter((0..WAITING_MAX + 3).map(begin));
    let texts = waiting
        .into_iter()
        .map(|mut one| one.response().unwrap().expect(503).text());
    let (late, refused): (Vec<_>, Vec<_>) = texts.partition(|text| text.contains("not started in"));
    assert_eq!(late.len(), WAITING_MAX);
    assert!(
        refused
            .iter()
            .all(|text| text.contains("Too many requests"))
    );
}

#[test]
fn an_app_grows_and_shrinks_with_its_cpu_in_a_secure_cluster() {
    if !has_programs() {
        return;
    }
    let cluster = SecureCluster::start(&[]);
    let operator = cluster.operator();
    let service = cluster.service();
    let autoscale = json!({ "maxInstances": 2, "cpu": 0.2, "scaleDownAfterSeconds": 1 });
    let web = app("v1", json!({ "autoscale": autoscale, "labels": {} }));
    for (path, body) in [("/v2/apps/web", &web), ("/v2/pods/pod", &pod(&web))] {
        operator.call(service, "PUT", path, body).expect(201);
    }
    let until_instances = |count: u64| {
        ["web", "pod"].map(|id| {
            until(&format!("{id} has {count} instances"), || {
                let path = format!("/v2/apps/{id}?embed=pods");
                let app = operator.get(service, &path).json()["app"].take();
                (app["instances"] == count && app["tasksHealthy"] == count).then_some(app)
            })
        })
    };
    let tasks =
        until_instances(1).map(|app| Api(format!("127.0.0.1:{}", app["tasks"][0]["ports"][0])));
    for (path, count) in [("/burn", 2), ("/rest", 1)] {
        for task in &tasks {
            task.get(path).expect(200);
        }
        until_instances(count);
    }
}
