//! Apps that are scaled by their load, sleep, and wake.

use super::{Load, Proxy, app, has_programs};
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
    let (api, proxy) = (
        &service.api,
        Proxy::start(tepui(), &service.api.0, site.folder(), &[]),
    );
    let web = sleeper(&json!({ "HAPROXY_0_VHOST": "localhost" }));
    let tcp = sleeper(&json!({ "HAPROXY_0_MODE": "tcp" }));
    api.put("/v2/apps/web", &web).expect(201);
    api.put("/v2/apps/tcp", &tcp).expect(201);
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
        api.until(&format!("/v2/apps/{id}"), "it sleeps", |one| {
            one["app"]["instances"] == 0 && one["app"]["tasks"] == json!([])
        })
    };
    until_asleep("web");
    wake(&by_name);
    until_asleep("tcp");
    wake(&at_service_port(&tcp));
    // These requests meet the last instance before, while and after HAProxy drops it.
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
        site.folder(),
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
    let (operator, service) = (cluster.operator(), cluster.service());
    let autoscale = json!({ "maxInstances": 2, "cpu": 0.2, "scaleDownAfterSeconds": 1 });
    let web = app("v1", json!({ "autoscale": autoscale }));
    operator
        .call(service, "PUT", "/v2/apps/web", &web)
        .expect(201);
    let until_instances = |count: u64| {
        until(&format!("{count} instances are wanted and serve"), || {
            let app = operator.get(service, "/v2/apps/web").json()["app"].take();
            (app["instances"] == count && app["tasksHealthy"] == count).then_some(app)
        })
    };
    let port = &until_instances(1)["tasks"][0]["ports"][0];
    let task = Api(format!("127.0.0.1:{port}"));
    task.get("/burn").expect(200);
    until_instances(2);
    task.get("/rest").expect(200);
    until_instances(1);
}
