//! Tests the metrics and the history of what apps use.

use super::{Load, Proxy, app, has_programs};
use crate::support::cluster::{Cluster, leader_of};
use crate::support::needs::available;
use crate::support::secure::SecureCluster;
use crate::support::{tepui, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::io::Write;
use std::process::{Command, Stdio};
use tepui_testkit::client::Api;
use tepui_testkit::identity::Identity;

const MIB: f64 = (1 << 20) as f64;

/// Writes 5 MiB to its volume, and keeps 45 MiB in memory.
fn database() -> Value {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 20 } });
    let cmd = "head -c 5M /dev/zero > data/file; \
               exec /usr/bin/python3 -IS -c 'import time; kept = b\"x\" * (45 << 20); \
               time.sleep(1000)'";
    let container = json!({ "type": "MESOS", "volumes": [volume] });
    json!({ "cmd": cmd, "cpus": 0.1, "mem": 128, "container": container })
}

/// The first sample of the metric `name` that has the label `app`.
fn metric(text: &str, name: &str, app: &str) -> Option<f64> {
    let start = format!("{name}{{app=\"{app}\"");
    let line = text.lines().find(|line| line.starts_with(&start))?;
    line.rsplit(' ').next()?.parse().ok()
}

/// Has Prometheus' own tool check the metrics whose names begin with `prefix`.
fn lint(text: &str, prefix: &str) {
    if !available(&["promtool"]) {
        return;
    }
    let mut check = Command::new("promtool");
    check.args(["check", "metrics"]).stdin(Stdio::piped());
    let mut child = check.spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    for line in text.lines().filter(|line| line.contains(prefix)) {
        writeln!(input, "{line}").unwrap();
    }
    drop(input);
    assert!(child.wait().unwrap().success(), "{text}");
}

fn peak(values: &Value) -> f64 {
    let values = values.as_array().into_iter().flatten();
    values.filter_map(Value::as_f64).fold(0.0, f64::max)
}

#[test]
fn usage_is_measured_and_outlives_the_leader() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 1);
    let work_dir = format!("--work_dir={}", site.path("saved").display());
    let role = "--mesos_role=services";
    let mut services = [site.service(&[role]), site.service(&[role, &work_dir])];
    assert_eq!(leader_of(&services), 0);
    let api = Api(services[0].api.0.clone());
    let proxy = Proxy::start(tepui(), &api.0, site.directory(), &[]);
    let web = app(
        "v1",
        json!({ "labels": { "HAPROXY_0_VHOST": "localhost" } }),
    );
    api.put("/v2/apps/shop/web", &web).expect(201);
    api.put("/v2/apps/db", &database()).expect(201);
    let crashing = json!({ "cmd": "exit 1", "cpus": 0.1, "mem": 32 });
    api.put("/v2/apps/crash", &crashing).expect(201);
    let load = Load::start(&Identity::default(), proxy.http);

    let master = Api(site.master().to_owned());
    let web = master.until("/tepui/v1/usage/shop/web", "requests count", |usage| {
        peak(&usage["instances"][0]["requests"]) > 0.0 && usage["current"]["cpus"].is_number()
    });
    load.finish();
    // The two clients send at most 100 requests per second.
    let rate = peak(&web["series"]["requests"]);
    assert!(0.0 < rate && rate < 120.0, "{rate}");
    assert_eq!(web["marks"][0]["replaces_tasks"], true);
    assert_eq!(web["verdicts"][0]["fit"], "too_little_data");
    let db = master.until("/tepui/v1/usage/db", "memory counts", |usage| {
        peak(&usage["series"]["rss_max"]) >= 45.0 && usage["volumes"][0]["used"].is_number()
    });
    assert_eq!(db["requested"]["mem"], 128.0);
    assert_eq!(db["volumes"][0]["size"], 20.0);
    assert_eq!(db["restarts_last_day"], 0);
    assert_eq!(master.get("/tepui/v1/usage/db?range=week").status, 400);
    assert_eq!(master.get("/tepui/v1/usage/nothing").status, 404);
    let described = site.says(0, &["apps", "/db"]);
    assert!(described.contains("memory used"), "{described}");

    let apps = api.get("/metrics/prometheus").text();
    assert!(metric(&apps, "tepui_app_restarts_total", "/crash") >= Some(1.0));
    assert!(metric(&apps, "tepui_app_memory_usage_bytes", "/db") >= Some(45.0 * MIB));
    let requested = metric(&apps, "tepui_app_memory_requested_bytes", "/db");
    assert_eq!(requested, Some(128.0 * MIB));
    lint(&apps, "tepui_app_");
    let agent = Api(site.agent().to_owned());
    let tasks = until("the agent has measured the volume", || {
        let text = agent.get("/metrics").text();
        (metric(&text, "tepui_task_volume_used_bytes", "/db")? >= 5.0 * MIB).then_some(text)
    });
    assert!(metric(&tasks, "tepui_task_memory_rss_bytes", "/db") >= Some(45.0 * MIB));
    let requested = metric(&tasks, "tepui_task_memory_requested_bytes", "/db");
    assert_eq!(requested, Some(128.0 * MIB));
    lint(&tasks, "tepui_task_");

    // A follower that starts copies at once. Only that copy can fill its file, and only the file
    // can fill the history after all instances have stopped.
    let saved = site.path("saved/usage");
    until("the follower has saved the history", || {
        services[1].signal(Signal::SIGTERM);
        assert_eq!(services[1].wait(), 0);
        let text = std::fs::read(&saved).unwrap_or_default();
        let task = web["instances"][0]["task_id"].as_str().unwrap();
        let has_task = String::from_utf8_lossy(&text).contains(task);
        if has_task {
            services[0].kill();
        }
        services[1].start();
        services[1].api.until("/v2/leader", "it starts", |_| true);
        has_task.then_some(())
    });
    let kept = (services[1].api).until("/v2/usage/crash", "the other leads", |_| true);
    assert!(kept["restarts_last_day"].as_u64() >= Some(1), "{kept}");
    let instances = kept["series"]["instances"].as_array().unwrap();
    let start = kept["start"].as_u64().unwrap();
    let oldest = start + 15 * instances.iter().position(Value::is_number).unwrap() as u64;
    assert!(oldest < web["start"].as_u64().unwrap() + 15 * 240, "{kept}");
}

#[test]
fn a_team_sees_only_the_usage_of_its_own_apps() {
    let site = SecureCluster::start(&[
        "--set=agent.task_users=root",
        "--set=service.mesos_user=root",
    ]);
    let idle = json!({ "cmd": "exec sleep 1000", "cpus": 0.1, "mem": 32 });
    let operator = site.operator();
    for id in ["shop/web", "bank/web"] {
        let path = format!("/v2/apps/{id}");
        operator
            .call(site.service(), "PUT", &path, &idle)
            .expect(201);
    }
    let client = |name, verb| {
        let permissions = json!({ "may": [verb], "apps": ["/shop/%"] });
        site.bearer(&site.principal(name, &permissions))
    };
    let (viewer, scraper) = (client("viewer", "view"), client("scraper", "metrics"));
    for (address, path, name) in [
        (site.agent(), "/metrics", "tepui_task_memory_usage_bytes"),
        (
            site.service(),
            "/metrics/prometheus",
            "tepui_app_instances_wanted",
        ),
    ] {
        until("both apps are measured", || {
            let text = operator.get(address, path).text();
            metric(&text, name, "/bank/web").and(metric(&text, name, "/shop/web"))
        });
        let text = scraper.get(address, path).expect(200).text();
        assert!(metric(&text, name, "/shop/web").is_some(), "{text}");
        assert!(!text.contains("bank"), "{text}");
    }
    for (address, prefix) in [(site.master(), "/tepui/v1"), (site.service(), "/v2")] {
        let status = |who: &Identity, id| who.get(address, &format!("{prefix}/usage/{id}")).status;
        assert_eq!(status(&viewer, "shop/web"), 200);
        assert_eq!(status(&viewer, "bank/web"), 403);
        assert_eq!(status(&scraper, "shop/web"), 403);
    }
    assert_eq!(viewer.get(site.service(), "/v2/usage").status, 403);
    // Followers copy the history with their host's certificate.
    assert_eq!(site.as_host(0).get(site.service(), "/v2/usage").status, 200);
}
