//! The rows of things that `tepui service` and `tepui cron` manage.

use super::Row;
use super::site::{Api, Batch, Daemon, Layout, Site, Workload, expect, wait_for};
use crate::commands::Error;
use serde_json::{Value, json};
use std::fs;
use tepui_measure::simulated_agent::FINISHES;

/// The cluster of most rows.
pub(super) const SERVICE: Layout = Layout {
    real_agents: 0,
    simulated_agents: 100,
    daemons: &[Daemon::Service],
    is_secure: false,
    keeps_all_versions: false,
    bystander: None,
};

/// The default of `tepui service --max_versions`.
const VERSIONS_KEPT: usize = 50;

pub(super) fn rows() -> Vec<Row> {
    let on = |layout, work| Workload { layout, work };
    let balancer = Layout {
        daemons: &[Daemon::Service, Daemon::Balancer],
        ..SERVICE
    };
    let real_agents = Layout {
        real_agents: 5,
        simulated_agents: 0,
        ..SERVICE
    };
    let all_versions = Layout {
        keeps_all_versions: true,
        ..SERVICE
    };
    let cron = Layout {
        daemons: &[Daemon::Cron],
        ..SERVICE
    };
    let small_queue = Layout {
        simulated_agents: 4,
        ..cron
    };
    vec![
        on(SERVICE, apps).row(
            "apps",
            300,
            "N apps with one instance each are posted, start, and are listed.",
        ),
        on(SERVICE, instances).row(
            "instances",
            1_000,
            "One app starts N instances, replaces them in a rolling update, and is deleted.",
        ),
        on(SERVICE, versions).row(
            "versions",
            300,
            "One app is changed N times, and its latest versions are listed.",
        ),
        on(all_versions, versions).row(
            "versions-all-kept",
            300,
            "The same with `--max_versions=10000`.",
        ),
        on(real_agents, volumes).row(
            "volumes",
            50,
            "An app starts N instances with a persistent volume each, on five real agents.",
        ),
        on(balancer, domains).row(
            "domains",
            300,
            "N apps start and publish a domain each, while `tepui haproxy` follows them.",
        ),
        on(cron, jobs).row(
            "jobs",
            300,
            "N scheduled jobs are posted, run once, and are listed.",
        ),
        on(small_queue, array_members).row(
            "array-members",
            1_000,
            "`tepui queue submit --wait` runs an array of N members, 128 at a time.",
        ),
    ]
}

pub(super) fn app(id: &str, instances: usize) -> Value {
    json!({ "id": id, "cmd": "exec sleep 3600", "cpus": 0.01, "mem": 32, "instances": instances })
}

pub(super) fn wait_for_deployments(service: &mut Api) -> Result<(), Error> {
    service.until("/v2/deployments", |all| *all == json!([]))
}

/// Deletes a group, and waits until its `tasks` tasks on simulated agents are killed.
pub(super) fn delete_group(
    site: &Site,
    service: &mut Api,
    name: &str,
    tasks: usize,
) -> Result<(), Error> {
    let path = format!("/v2/groups/{name}?force=true");
    service.call("DELETE", &path, &Value::Null)?;
    site.wait_for_updates(tasks)?;
    wait_for_deployments(service)
}

fn apps(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut service = site.connect("service")?;
    for name in batch.names() {
        service.post("/v2/apps", &app(&name, 1))?;
    }
    site.wait_for_updates(batch.count)?;
    batch.expect_in(&service.get("/v2/apps")?["apps"], "id")
}

fn instances(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut service = site.connect("service")?;
    let id = format!("/{}/web", batch.name);
    service.post("/v2/apps", &app(&id, batch.count))?;
    site.wait_for_updates(batch.count)?;
    wait_for_deployments(&mut service)?;
    let change = json!({ "cmd": "exec sleep 3601" });
    service.call("PUT", &format!("/v2/apps{id}"), &change)?;
    // One update for each new task, and one for each task that it replaces.
    site.wait_for_updates(2 * batch.count)?;
    wait_for_deployments(&mut service)?;
    delete_group(site, &mut service, batch.name, batch.count)
}

fn versions(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut service = site.connect("service")?;
    let path = format!("/v2/apps/{}", batch.name);
    for release in batch.names() {
        let mut app = app(batch.name, 0);
        app["env"] = json!({ "RELEASE": release });
        service.call("PUT", &format!("{path}?force=true"), &app)?;
    }
    let list = service.get(&format!("{path}/versions"))?;
    let found = list["versions"].as_array().map_or(0, Vec::len);
    if site.layout.keeps_all_versions {
        expect("versions", found, batch.count)
    } else {
        expect("versions", found, batch.count.min(VERSIONS_KEPT))
    }
}

fn volumes(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut master = site.connect("master")?;
    let running = |metrics: &Value| metrics["master/tasks_running"].as_f64().unwrap_or_default();
    let expected = running(&master.get("/metrics/snapshot")?) + batch.count as f64;
    let mut app = app(&format!("{}-db", batch.name), batch.count);
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
    app["container"] = json!({ "type": "MESOS", "volumes": [volume] });
    app["portDefinitions"] = json!([]);
    let mut service = site.connect("service")?;
    service.post("/v2/apps", &app)?;
    master.until("/metrics/snapshot", |metrics| running(metrics) >= expected)?;
    batch.expect_in(&service.get("/v2/volumes")?["volumes"], "appId")
}

fn domains(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut service = site.connect("service")?;
    let mut domain = String::new();
    for name in batch.names() {
        domain = format!("{name}.example");
        let mut app = app(&name, 1);
        app["publish"] = json!([{ "domain": domain, "tls": "none" }]);
        service.post("/v2/apps", &app)?;
    }
    site.wait_for_updates(batch.count)?;
    batch.expect_in(&service.get("/v2/domains")?["domains"], "domain")?;
    wait_for("the last domain in HAProxy's configuration", || {
        fs::read_to_string(site.balancer_file()).is_ok_and(|text| text.contains(&domain))
    })
}

fn jobs(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let mut cron = site.connect("cron")?;
    for name in batch.names() {
        let job = json!({
            "name": name, "command": FINISHES, "cpus": 0.01, "mem": 32, "disk": 1,
            "schedule": "R/2100-01-01T00:00:00Z/P1D",
        });
        cron.post("/scheduler/iso8601", &job)?;
    }
    for name in batch.names() {
        cron.call("PUT", &format!("/scheduler/job/{name}"), &Value::Null)?;
    }
    // Each run starts and finishes.
    site.wait_for_updates(2 * batch.count)?;
    let list = cron.get("/scheduler/jobs")?;
    let jobs = list.as_array().into_iter().flatten();
    let succeeded = jobs.filter(|job| job["successCount"] == 1).cloned();
    batch.expect_in(&succeeded.collect(), "name")
}

fn array_members(site: &mut Site, batch: Batch) -> Result<(), Error> {
    let count = batch.count;
    let flags = format!("--array=1-{count} --cpus=1 --wait --timeout=3m -- {FINISHES}");
    // The command fails unless all members succeed.
    site.run("queue submit", &flags)?;
    site.wait_for_updates(2 * count)
}
