//! Tests that a file with several definitions is rehearsed as `tepui run` deploys it.

use super::Directory;
use serde_json::{Value, json};
use tepui_capacity::sample::{Cluster, app, published};

/// `/a` publishes `a.example`, and `/b` publishes `b.example`.
fn saved() -> Directory {
    let mut cluster = Cluster::new(&[8]);
    cluster.start_on(&published(app("/a", 1, 1.0), "a.example"), &[0]);
    cluster.start_on(&published(app("/b", 1, 1.0), "b.example"), &[0]);
    super::troubled::saved(&cluster.export())
}

fn site(id: &str, domain: &str) -> Value {
    json!({
        "id": id, "cmd": "serve", "cpus": 1, "mem": 32,
        "portDefinitions": [{ "port": 0 }], "publish": [domain],
        "healthChecks": [{ "protocol": "MESOS_HTTP", "path": "/", "intervalSeconds": 1 }],
    })
}

/// The steps that deploy the file in its rehearsal, which must succeed.
fn steps(file: &[Value]) -> Vec<String> {
    let directory = saved();
    directory.write("apps.json", &json!(file));
    directory.expect("@apps.json --scenario @s.yaml", 0, &["Fits."]);
    let scenario = directory.read("s.yaml");
    let steps = scenario
        .lines()
        .filter(|line| line.contains(r#""deploy":"#));
    steps.map(String::from).collect()
}

#[test]
fn two_apps_swap_their_domains_in_one_deployment() {
    let steps = steps(&[site("/a", "b.example"), site("/b", "a.example")]);
    assert_eq!(steps.len(), 1);
    assert!(steps[0].contains(r#""in_order":true"#), "{steps:?}");
}

#[test]
fn a_domain_that_its_app_keeps_is_refused() {
    let directory = saved();
    let file = json!([site("/a", "a.example"), site("/b", "a.example")]);
    directory.write("apps.json", &file);
    directory.expect("@apps.json", 2, &["publish"]);
}

#[test]
fn a_second_definition_of_an_app_waits_for_the_first() {
    let steps = steps(&[site("/a", "a.example"), site("/a", "c.example")]);
    assert_eq!(steps.len(), 2);
    assert!(steps[1].contains(r#""waits":true"#), "{steps:?}");
}
