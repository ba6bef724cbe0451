//! Tests that a plain `tepui drain` lets the scheduler take published apps off the agent first.

use super::{add_agent, app, file, run, says, spread, without_gap};
use crate::support::cluster::Cluster;
use serde_json::{Value, json};
use tepui_testkit::client::Api;

fn published(id: &str, instances: u32) -> Value {
    let mut app = app(id, 1, instances);
    app["cpus"] = json!(0.5);
    app["portDefinitions"] = json!([{ "port": 0 }]);
    app["publish"] = json!([{ "domain": format!("{id}.example"), "tls": "none" }]);
    app
}

/// Confirms, as a load balancer, that these tasks receive no more requests.
fn confirm(api: &Api, removed: &[&Value]) {
    let report = json!({ "name": "edge", "removed": removed });
    api.post("/v2/balancers", &report).expect(204);
}

#[test]
fn a_plain_drain_moves_published_apps_first() {
    let mut site = Cluster::start(1, 0);
    add_agent(&mut site);
    let service = site.service(&["--task_min_uptime=300", "--task_drain_time=0"]);
    let api = &service.api;
    let first = site.agent_id();
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    says(&site, &["run", &file(&site, &published("web", 4))]);
    says(&site, &["run", &file(&site, &app("worker", 1, 1))]);
    add_agent(&mut site);

    let preview = says(&site, &["drain", &first, "--dry-run"]);
    assert!(preview.contains("instances of /web are moved"), "{preview}");
    // All four instances are on this agent, so a drain that only stops them would go wrong.
    let rehearse = ["rehearse", "--drain", &first, "--healthy-after=0s"];
    says(
        &site,
        &[&rehearse[..], &["--runs=1", "--at-least=/worker=0"]].concat(),
    );

    let (code, out, errors) = without_gap(&site, api, &["drain", &first, "--yes", "--wait"]);
    assert!(code == 0 && out.contains("is drained"), "{out}{errors}");
    assert!(errors.contains("Moving 4 tasks."), "{errors}");
    assert_eq!(spread(api, "web"), [4]);
}

#[test]
fn a_task_that_cannot_move_stops_after_the_load_balancer_has_removed_it() {
    let mut site = Cluster::start(1, 0);
    add_agent(&mut site);
    let service = site.service(&[
        "--mesos_role=services",
        "--task_min_uptime=0",
        "--task_drain_time=0",
    ]);
    let api = &service.api;
    let agent = site.agent_id();
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let mut web = published("web", 1);
    web["container"] = json!({ "type": "MESOS", "volumes": [
        { "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } },
    ] });
    says(&site, &["run", &file(&site, &web)]);
    let task = api.get("/v2/apps/web").json()["app"]["tasks"][0]["id"].take();
    confirm(api, &[]);

    std::thread::scope(|scope| {
        let drain = scope.spawn(|| says(&site, &["drain", &agent, "--yes", "--wait"]));
        api.until("/v2/balancers", "the kill waits", |all| {
            all["balancers"][0]["unconfirmedTasks"] == 1
        });
        let agents = says(&site, &["agents", "--state=deactivated", "--json"]);
        assert!(agents.contains(&agent), "{agents}");
        confirm(api, &[&task]);
        assert!(drain.join().unwrap().contains("is drained"));
    });
}

#[test]
fn a_drain_without_the_scheduler_warns_and_continues() {
    let mut site = Cluster::start(1, 0);
    add_agent(&mut site);
    let service = site.service(&["--task_min_uptime=0"]);
    let agent = site.agent_id();
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    says(&site, &["run", &file(&site, &published("web", 1))]);
    drop(service);

    crate::support::until("the masters miss the scheduler", || {
        let (code, _, errors) = run(&site, &["drain", &agent, "--start-first", "--dry-run"]);
        (code == 1 && errors.contains("is disconnected")).then_some(())
    });
    assert_eq!(
        run(&site, &["drain", &agent, "--start-first", "--yes"]).0,
        1
    );
    assert_eq!(
        says(&site, &["agents", "--state=deactivated", "--json"]),
        ""
    );

    let (code, _, errors) = run(&site, &["drain", &agent, "--yes"]);
    assert!(code == 0 && errors.contains("can fail"), "{errors}");
}
