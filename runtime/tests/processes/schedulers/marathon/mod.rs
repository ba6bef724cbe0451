//! Marathon's API with real tasks.

mod import;
mod pods;
mod samples;
mod stand_ins;

use crate::support::cluster::Cluster;
use crate::support::needs::{available, python_with};
use crate::support::until;
use serde_json::{Value, json};
use std::path::Path;
use tepui_testkit::client::Api;
use tepui_testkit::registry::run;

/// Waits until exactly `count` tasks of an app exist and run, and no deployment changes it.
fn settled(api: &Api, id: &str, count: usize) -> Value {
    let what = format!("{id} has {count} tasks and no deployment");
    let mut answer = api.until(&format!("/v2/apps/{id}"), &what, |answer| {
        let app = &answer["app"];
        app["tasksRunning"] == count && tasks(app).len() == count && app["deployments"] == json!([])
    });
    answer["app"].take()
}

fn tasks(app: &Value) -> &[Value] {
    app["tasks"].as_array().unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// `host:port` of a task's first port.
fn address(task: &Value) -> String {
    format!("{}:{}", text(&task["host"]), task["ports"][0])
}

#[test]
fn marathon_python_works_unmodified() {
    let Some(mut python) = python_with("marathon") else {
        return;
    };
    let site = Cluster::start(1, 1);
    let instances = [site.service(&[]), site.service(&[])];
    python.arg(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/schedulers/marathon/client.py"),
    );
    // Connect to the second instance, a follower, so that the client's requests and its event
    // stream are forwarded to the leader.
    let output = python.arg(&instances[1].api.0).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
}

#[test]
fn checks_over_tls_and_tcp_pass_and_readiness_holds_a_deployment() {
    if !available(&["busybox", "openssl"]) {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let api = &service.api;
    let directory = site.directory().to_str().unwrap();
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=elsewhere";
    let request = format!("req -x509 {key} -keyout {directory}/key -out {directory}/certificate");
    run("openssl", &request.split(' ').collect::<Vec<_>>());
    let tls = format!(
        "openssl s_server -www -accept $PORT1 -key {directory}/key -cert {directory}/certificate"
    );
    let check = |protocol| json!({ "protocol": protocol, "portIndex": 1, "intervalSeconds": 0.5 });
    let app = json!({
        "id": "web", "cmd": format!("busybox httpd -f -p $PORT0 -h {directory} & {tls}"),
        "portDefinitions": [{ "name": "www" }, {}],
        "healthChecks": [check("HTTPS"), check("TCP")],
        "readinessChecks": [{
            "portName": "www", "path": "/ready", "intervalSeconds": 1, "timeoutSeconds": 0.9,
            "preserveLastResponse": true,
        }],
    });
    api.post("/v2/apps", &app).expect(201);
    api.until(
        "/v2/apps/web?embed=app.readiness",
        "it is healthy and not ready",
        |answer| {
            let app = &answer["app"];
            app["tasksHealthy"] == 1
                && app["readinessCheckResults"][0]["lastResponse"]["status"] == 404
        },
    );
    let deployments = api.get("/v2/deployments").json();
    assert_eq!(
        deployments[0]["currentActions"][0]["readinessCheckResults"][0]["ready"],
        false
    );
    std::fs::write(site.path("ready"), "").unwrap();
    let app = settled(api, "web", 1);

    let task = &tasks(&app)[0];
    let table = api
        .send("GET", "/v2/tasks", &["Accept: text/plain"], "")
        .text();
    let second = format!("{}:{}", text(&task["host"]), task["ports"][1]);
    assert_eq!(
        table,
        format!("web\t10000\t{}\nweb\t10001\t{second}\n", address(task))
    );
    assert_eq!(
        api.get("/v2/tasks?status=staging").json(),
        json!({ "tasks": [] })
    );
}

#[test]
fn a_page_of_another_site_changes_nothing() {
    let site = Cluster::start(1, 0);
    let service = site.service(&[]);
    let app = json!({ "id": "a", "cmd": "true" }).to_string();
    for header in ["Origin: http://evil.example", "Sec-Fetch-Site: cross-site"] {
        service
            .api
            .send("POST", "/v2/apps", &[header], &app)
            .expect(403);
    }
    let apps = until("the leader answers", || {
        service.api.get("/v2/apps").json().get("apps").cloned()
    });
    assert_eq!(apps, json!([]));
}
