//! Runs a Spark job with a shuffle next to a service, while hosts fail or the service preempts it.

use super::{LOOPBACK, Spark, assert_sums, until_logged};
use crate::support::cluster::Cluster;
use crate::support::{kill_processes_with, until};
use serde_json::{Value, json};
use std::fs;

/// Waits until the running tasks of a role use `wanted` CPUs in total. Returns the CPUs that they
/// use on each agent.
fn until_cpus(cluster: &Cluster, role: &str, wanted: f64) -> Vec<f64> {
    let ids: Vec<Value> = cluster
        .agents
        .iter()
        .map(|agent| agent.api.get("/state"))
        .map(|state| state.json()["id"].clone())
        .collect();
    until(&format!("{role} has {wanted} CPUs"), || {
        let tasks = cluster.ask_masters("/tasks")?;
        let on = |id: &Value| -> f64 {
            let tasks = tasks["tasks"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|task| task["role"] == role && task["slave_id"] == *id)
                .filter(|task| task["state"] == "TASK_RUNNING");
            tasks.flat_map(|it| it["resources"]["cpus"].as_f64()).sum()
        };
        let cpus: Vec<f64> = ids.iter().map(on).collect();
        (cpus.iter().sum::<f64>() == wanted).then_some(cpus)
    })
}

#[test]
#[ignore = "starts Spark"]
fn a_shuffle_survives_the_leader_and_an_agent_and_leaves_a_service_its_quota() {
    let pings = ["--agent_ping_timeout=3secs", "--max_agent_ping_timeouts=4"];
    let mut cluster = Cluster::with_masters(3, &pings);
    let Some(spark) = Spark::find(cluster.directory()) else {
        return;
    };
    (0..3).for_each(|_| cluster.add_agent(&[LOOPBACK, "--resources=cpus:2;mem:4096"]));
    let quota = ["quota", "set", "web", "--guarantee", "cpus=2", "--yes"];
    cluster.says(cluster.leader(), &quota);
    let service = cluster.service(&["--mesos_role=web"]);
    let app = json!({ "id": "/web", "cmd": "sleep 1000", "cpus": 1, "mem": 32, "instances": 1 });
    service.api.post("/v2/apps", &app).expect(201);
    until_cpus(&cluster, "web", 1.0);

    // Spark has no limit of its own, so it takes all that it is offered.
    let flags = cluster.master_flag().replace('=', " mesos://");
    let mut submit = spark.shuffle(&flags, &["mesos.role=etl"]);
    let mut driver = spark.start("driver", submit.arg(cluster.directory()));
    let cpus = until_cpus(&cluster, "etl", 4.0);
    let executors = driver.log_text().matches("Launching Mesos task").count();
    until_logged(&mut driver, "Registered executor", executors);
    spark.open_gate("map");
    spark.until_gate("reduce");

    let leader = cluster.leader();
    cluster.masters[leader].kill();
    cluster.until_agents();
    assert_eq!(until_cpus(&cluster, "etl", 4.0), cpus);

    // Kill a host, together with its executors and their shuffle data.
    let victim = cpus.iter().position(|cpus| *cpus == 2.0).unwrap();
    let mut victim = cluster.agents.remove(victim);
    victim.kill();
    kill_processes_with(&victim.work_dir.join("slaves"));
    fs::rename(&victim.work_dir, cluster.path("lost")).unwrap();
    until_logged(&mut driver, "is now TASK_LOST", 1);
    let leader = &cluster.masters[cluster.leader()].api;
    leader.until("/metrics/snapshot", "the agent is removed", |metrics| {
        metrics["master/slaves_unreachable"] == 1.0
    });

    // Although Spark is requesting offers again, the one free CPU is still held back for the
    // service's quota.
    let scaled = service.api.put("/v2/apps/web", &json!({ "instances": 2 }));
    scaled.expect(200);
    until_cpus(&cluster, "web", 2.0);
    until_cpus(&cluster, "etl", 2.0);

    spark.open_gate("reduce");
    assert_eq!(driver.wait(), 0);
    let log = driver.log_text();
    assert_sums(&log);
    assert!(log.contains("Resubmitting ShuffleMapStage"), "{log}");
}

#[test]
#[ignore = "starts Spark"]
fn a_service_scales_up_through_a_shuffle_that_fills_the_cluster() {
    let mut cluster = Cluster::with_masters(
        3,
        &[
            "--offer_timeout=30secs",
            "--hold_timeout=5mins",
            "--agent_order=gpupacking",
        ],
    );
    let Some(spark) = Spark::find(cluster.directory()) else {
        return;
    };
    (0..3).for_each(|_| cluster.add_agent(&[LOOPBACK, "--resources=cpus:2;mem:4096"]));
    let service = cluster.service(&["--mesos_role=web"]);
    let app = json!({ "id": "/web", "cmd": "sleep 1000", "cpus": 1, "mem": 32, "instances": 1 });
    service.api.post("/v2/apps", &app).expect(201);
    until_cpus(&cluster, "web", 1.0);
    cluster.says(cluster.leader(), &["quota", "preemptible", "etl", "--yes"]);

    let flags = cluster.master_flag().replace('=', " mesos://");
    let mut submit = spark.shuffle(&flags, &["mesos.role=etl"]);
    let mut driver = spark.start("driver", submit.arg(cluster.directory()));
    until_cpus(&cluster, "etl", 5.0);
    let executors = driver.log_text().matches("Launching Mesos task").count();
    until_logged(&mut driver, "Registered executor", executors);
    spark.open_gate("map");
    spark.until_gate("reduce");

    // The executors that are stopped take their shuffle data with them.
    let scaled = service.api.put("/v2/apps/web", &json!({ "instances": 4 }));
    scaled.expect(200);
    until_cpus(&cluster, "web", 4.0);
    until_cpus(&cluster, "etl", 2.0);
    until_logged(&mut driver, "is now TASK_KILLED", 2);
    // Spark may start an executor on what is left. That one would fail if the job ended first.
    let executors = driver.log_text().matches("Launching Mesos task").count();
    until_logged(&mut driver, "Registered executor", executors);

    spark.open_gate("reduce");
    assert_eq!(driver.wait(), 0);
    let log = driver.log_text();
    assert_sums(&log);
    // Spark would stop using an agent on which its tasks fail or are lost.
    assert!(
        !log.contains("is now TASK_FAILED") && !log.contains("is now TASK_LOST"),
        "{log}"
    );
}
