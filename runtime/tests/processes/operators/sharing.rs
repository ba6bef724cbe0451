//! Services and batch work on one cluster: preemption, held capacity and hoarded offers, as an
//! operator sees them.

use super::trouble::{define, shows};
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, amount, task};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;

const TWO_CPUS: &str = "--resources=cpus:2;mem:1024;disk:1024";

fn app(id: &str, cpus: f64) -> Value {
    json!({ "id": id, "cmd": "sleep 1000", "cpus": cpus, "mem": 32 })
}

fn subscribe(cluster: &Cluster, name: &str, role: &str) -> Framework {
    let info = json!({ "user": "root", "name": name, "role": role });
    Framework::subscribe(cluster.leading(), &info)
}

fn until_metric(cluster: &Cluster, name: &str, value: f64) {
    let leader = &cluster.masters[cluster.leader()].api;
    let what = format!("{name} is {value}");
    leader.until("/metrics/snapshot", &what, |metrics| metrics[name] == value);
}

#[test]
fn an_app_preempts_a_job_under_a_new_leader_and_the_job_runs_again() {
    let mut cluster = super::start();
    let service = cluster.service(&["--mesos_role=services"]);
    let cron = cluster.cron(&["--mesos_role=batch"]);
    let starts = cluster.path("starts");
    let gate = cluster.path("gate");
    let command = format!(
        "echo >>{}; until [ -e {} ]; do sleep 0.2; done",
        starts.display(),
        gate.display()
    );
    let job =
        json!({ "name": "crunch", "command": command, "cpus": 3, "manual": true, "retries": 0 });
    define(&cluster, &job);
    cron.api
        .put("/scheduler/job/crunch", &json!({}))
        .expect(204);
    let until_starts = |count: usize| {
        until(&format!("the job has started {count} times"), || {
            (fs::read(&starts).ok()?.len() == count).then_some(())
        });
    };
    until_starts(1);

    let mark = ["quota", "preemptible", "batch"];
    let dry_run = [&mark[..], &["--dry-run"]].concat();
    let (_, preview) = shows(&cluster, 0, &dry_run, "Up to 1 task with 3 CPUs");
    assert!(!preview.contains("Warning"), "{preview}");
    assert!(!cluster.says(0, &["quota"]).contains("yes"));
    let of_apps = ["quota", "preemptible", "services", "--dry-run"];
    shows(&cluster, 0, &of_apps, "Warning: apps use this role");
    cluster.says(0, &[&mark[..], &["--yes"]].concat());
    assert!(cluster.says(0, &["quota"]).contains("yes"));
    let child = cluster.run(0, &["quota", "preemptible", "batch/x", "--off", "--yes"]);
    let refusal = String::from_utf8_lossy(&child.stderr);
    assert!(refusal.contains("its parent role 'batch'"), "{child:?}");

    let leader = cluster.leader();
    let other = (leader + 1) % 3;
    cluster.masters[leader].kill();
    until("the app is accepted", || {
        let answer = service.api.put("/v2/apps/web", &app("/web", 2.0));
        (answer.status < 300).then_some(())
    });
    shows(&cluster, other, &["apps"], "running  1 of 1");
    shows(
        &cluster,
        other,
        &["events"],
        "is preempted: /web needs its capacity",
    );
    until_metric(&cluster, "master/tasks_preempted", 1.0);
    shows(
        &cluster,
        other,
        &["why", "crunch"],
        "job crunch (chronos) waits for 3 CPUs",
    );

    // The job has no retries, so it runs again only because the preemption did not use one.
    cluster.says(other, &["destroy", "/web", "--yes"]);
    until_starts(2);
    fs::write(gate, "").unwrap();
    shows(&cluster, other, &["jobs"], "succeeded");
}

#[test]
fn held_capacity_and_victims_are_named_and_the_framework_sees_a_kill() {
    let cluster = Cluster::pair(&["--hold_timeout=5mins"], &[TWO_CPUS]);
    let mut etl = subscribe(&cluster, "etl", "batch");
    let gate = cluster.path("gate");
    // The task outlasts SIGTERM until the test has seen it as a victim.
    let line = format!(
        "trap '' TERM; until [ -e {} ]; do sleep 0.2; done",
        gate.display()
    );
    let mut sort = task("sort.1", &line, &[amount("cpus", 1.5), amount("mem", 32.0)]);
    sort["kill_policy"] = json!({ "grace_period": { "nanoseconds": 600_000_000_000_u64 } });
    etl.launch(&[sort]);
    etl.until("sort.1", "TASK_RUNNING");

    let _service = cluster.service(&["--mesos_role=services"]);
    define(&cluster, &app("/huge", 64.0));
    shows(&cluster, 0, &["status"], "/huge (marathon) can never fit");
    assert_eq!(
        cluster.run(0, &["check", "claim_impossible"]).status.code(),
        Some(1)
    );
    until_metric(&cluster, "master/cpus_held", 0.0);

    define(&cluster, &app("/web", 2.0));
    let (_, why) = shows(&cluster, 0, &["why", "/web"], "so far 0.5 CPUs");
    assert!(why.contains("tasks of etl run there"), "{why}");
    until_metric(&cluster, "master/cpus_held", 0.5);
    until_metric(&cluster, "master/cpus_used", 1.5);
    until_metric(&cluster, "master/cpus_unmet", 1.5);
    until("held capacity is neither used nor idle", || {
        let resources = cluster.get(0, "/tepui/v1/capacity")?;
        let cpus = ["used", "held", "idle"].map(|part| resources[part]["cpus"].as_f64());
        (cpus == [Some(1.5), Some(0.5), Some(0.0)]).then_some(())
    });
    shows(
        &cluster,
        0,
        &["why", "--shape", "cpus=0.5"],
        "is held for work",
    );

    cluster.says(0, &["quota", "preemptible", "batch", "--yes"]);
    let stopping = "1 task of etl is being stopped for it";
    shows(&cluster, 0, &["offers", "--claims", "--json"], stopping);
    assert!(
        cluster.masters[0]
            .api
            .get("/ui/claims")
            .text()
            .contains("sort.1")
    );
    fs::write(gate, "").unwrap();
    let status = etl.until("sort.1", "TASK_KILLED");
    assert_eq!(status["reason"], "REASON_CONTAINER_PREEMPTED", "{status}");
    shows(&cluster, 0, &["apps"], "running  1 of 1");
}

#[test]
fn a_framework_whose_offers_time_out_is_named_and_others_get_the_capacity() {
    let cluster = Cluster::pair(&["--offer_timeout=1secs"], &[TWO_CPUS]);
    let mut silent = subscribe(&cluster, "silent", "batch");
    silent.offer();
    shows(
        &cluster,
        0,
        &["status"],
        "silent does not answer its offers",
    );
    let _service = cluster.service(&[]);
    define(&cluster, &app("/web", 1.0));
    shows(&cluster, 0, &["apps"], "running  1 of 1");
}

#[test]
fn a_request_is_a_claim_only_if_the_framework_opts_in() {
    let cluster = Cluster::pair(&[], &[TWO_CPUS]);
    let mut etl = subscribe(&cluster, "etl", "batch");
    // All of the memory, because `launch` takes the first offer that has enough of that.
    let resources = [amount("cpus", 2.0), amount("mem", 1024.0)];
    etl.launch(&[task("sort.1", "sleep 1000", &resources)]);
    etl.until("sort.1", "TASK_RUNNING");
    cluster.says(0, &["quota", "preemptible", "batch", "--yes"]);
    let request = json!({ "requests": [{ "resources": resources }] });

    let plain = subscribe(&cluster, "plain", "web");
    assert_eq!(plain.call("REQUEST", request.clone()), 202);
    let metrics = cluster.get(0, "/metrics/snapshot").unwrap();
    assert_eq!(metrics["master/cpus_unmet"], 0.0);
    assert_eq!(metrics["master/tasks_preempted"], 0.0);

    let labels = json!({ "labels": [{ "key": "tepui.claims", "value": "true" }] });
    let info = json!({ "user": "root", "name": "urgent", "role": "web", "labels": labels });
    let mut urgent = Framework::subscribe(cluster.leading(), &info);
    assert_eq!(urgent.call("REQUEST", request), 202);
    etl.until("sort.1", "TASK_KILLED");
    urgent.launch(&[task("fix.1", "sleep 1000", &resources)]);
    urgent.until("fix.1", "TASK_RUNNING");
}
