//! Tests what `status`, `check`, `logs` and the web UI show about apps and jobs that have problems.

use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use tepui_needs::skip;
use tepui_testkit::network::Network;

/// Posts a definition without waiting for its deployment.
pub(super) fn define(cluster: &Cluster, definition: &Value) {
    let path = cluster.path("definition.json");
    fs::write(&path, definition.to_string()).unwrap();
    let words = ["run", path.to_str().unwrap(), "--yes", "--no-wait"];
    until("the definition is accepted", || {
        cluster.run(0, &words).status.success().then_some(())
    });
}

/// Repeats a command until its output contains `wanted`. Returns its exit code and output.
pub(super) fn shows(
    cluster: &Cluster,
    master: usize,
    words: &[&str],
    wanted: &str,
) -> (i32, String) {
    until(&format!("{words:?} shows {wanted}"), || {
        let ran = cluster.run(master, words);
        let out = String::from_utf8(ran.stdout).unwrap();
        out.contains(wanted)
            .then(|| (ran.status.code().unwrap(), out))
    })
}

#[test]
fn the_output_of_an_ended_task_outlives_its_leader_and_its_agent() {
    let mut cluster = super::start();
    let _cron = cluster.cron(&[]);
    let command = "echo last night; exit 7";
    let job = json!({ "name": "export-1", "command": command, "manual": true, "retries": 0 });
    define(&cluster, &job);
    assert_eq!(
        cluster.run(0, &["run", "--job", "export-1"]).status.code(),
        Some(7)
    );
    let task = cluster.get(0, "/tepui/v1/tasks").unwrap()["items"][0].take();
    let id = task["task_id"].as_str().unwrap();
    let reason = format!("{id} failed: Command exited with status 7\n");
    for master in 0..3 {
        until("the master has stored the reason", || {
            let history = cluster.get(master, "/tepui/v1/history")?.to_string();
            history.contains("failed: Command exited").then_some(())
        });
    }
    shows(&cluster, 0, &["events"], &reason);

    let previous = cluster.leader();
    let other = (previous + 1) % 3;
    cluster.masters[previous].kill();
    cluster.agents[0].kill();
    cluster.agents[0].start();
    shows(&cluster, other, &["events"], &reason);
    shows(&cluster, other, &["logs", "export-1"], "last night");
    shows(&cluster, other, &["ls", "export-1"], "stdout");
    shows(&cluster, other, &["tasks", id], "status 7");

    // Next, restart the agent without its `meta` directory, so that it returns with another id and
    // has no record of the task.
    cluster.masters[previous].start();
    cluster.until_replicated();
    let second = cluster.leader();
    cluster.agents[0].kill();
    // Without root, the watchdog still writes to `meta/run` while it cleans up.
    let meta = cluster.work_dir("agent", 0).join("meta");
    until("meta is deleted", || fs::remove_dir_all(&meta).ok());
    cluster.agents[0].start();
    cluster.masters[second].kill();
    let other = (second + 1) % 3;
    let master = &cluster.masters[other].api;
    let log = until("the job's page has the output", || {
        let page = master.get("/ui/jobs/export-1").text();
        let task = page.split_once("data-output=\"")?.1.split_once('"')?.0;
        let log = master.get(&format!("{task}/log?path=stdout")).text();
        log.contains("last night").then_some(log)
    });
    assert!(log.contains("data-file=\"stdout\""), "it does not follow");
    shows(&cluster, other, &["logs", id], "last night");
    assert_eq!(
        cluster.run(other, &["logs", "nothing"]).status.code(),
        Some(3)
    );
}

#[test]
fn status_and_check_name_each_app_and_job_in_trouble_once() {
    let cluster = Cluster::start(1, 1);
    let (_service, _cron) = (cluster.service(&[]), cluster.cron(&[]));
    let mut app = json!({ "id": "acme/basic-0", "cmd": "sleep 600", "cpus": 0.1, "mem": 32,
                          "backoffSeconds": 0.1, "backoffFactor": 2 });
    define(&cluster, &app);
    shows(&cluster, 0, &["apps"], "running  1 of 1");
    cluster.masters[0]
        .api
        .get("/ui/apps/acme/basic-0")
        .expect(200);
    app["cmd"] = json!("exit 1");
    define(&cluster, &app);
    let (_, status) = shows(&cluster, 0, &["status"], "App /acme/basic-0 failed");
    shows(
        &cluster,
        0,
        &["status"],
        "10 min: Command exited with status 1",
    );
    let lines = status.lines().filter(|line| line.contains("basic"));
    assert_eq!(lines.count(), 1, "{status}");
    assert_eq!(
        cluster.run(0, &["check", "app_fails"]).status.code(),
        Some(2)
    );
    cluster.says(0, &["rollback", "acme/basic-0", "--yes"]);
    // The failed tasks are now only a note, not a problem, so the check passes.
    let check = ["check", "--ignore=disk"];
    assert_eq!(shows(&cluster, 0, &check, "TEPUI OK").0, 0);
    assert!(
        !cluster.masters[0]
            .api
            .get("/ui/")
            .text()
            .contains("basic-0 failed ")
    );

    let ready = cluster.path("ready");
    fs::write(&ready, "").unwrap();
    let test = json!({ "protocol": "COMMAND", "intervalSeconds": 1, "maxConsecutiveFailures": 0,
                       "command": { "value": format!("test -f {}", ready.display()) } });
    let sick = json!({ "id": "sick", "cmd": "sleep 600", "cpus": 0.1, "healthChecks": [test] });
    define(&cluster, &sick);
    shows(&cluster, 0, &["apps", "sick"], "running, 1 of 1 ready");
    fs::remove_file(&ready).unwrap();
    // No instance is ready, which is critical.
    assert_eq!(shows(&cluster, 0, &check, "App /sick is degraded").0, 2);
    assert!(cluster.says(0, &["apps"]).contains("degraded  0 of 1"));

    define(
        &cluster,
        &json!({ "name": "report", "command": "false", "manual": true, "retries": 0 }),
    );
    cluster.run(0, &["run", "--job", "report"]);
    assert_eq!(
        shows(
            &cluster,
            0,
            &["check", "job_failed"],
            "Job report has failed"
        )
        .0,
        1
    );
}

#[test]
fn hints_are_notes_and_a_drain_warns_of_volumes() {
    let cluster = Cluster::start(1, 1);
    let _service = cluster.service(&["--mesos_role=web"]);
    let ports = json!([{ "port": 10_080 }]);
    let idle = |id| json!({ "id": id, "cmd": "true", "instances": 0, "portDefinitions": ports });
    let group = json!({ "id": "shop", "dependencies": ["/db"], "apps": [idle("a"), idle("b")] });
    define(&cluster, &group);
    let (_, status) = shows(
        &cluster,
        0,
        &["status"],
        "/shop depends on /db, which does not",
    );
    let shared = "/shop/a and /shop/b have the same service port 10080";
    assert!(status.contains(shared), "{status}");
    assert_eq!(
        shows(&cluster, 0, &["check", "--ignore=disk"], "TEPUI OK").0,
        0
    );
    assert_eq!(
        cluster.run(0, &["check", "app_hint"]).status.code(),
        Some(1)
    );

    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
    let container = json!({ "type": "MESOS", "volumes": [volume] });
    define(
        &cluster,
        &json!({ "id": "db", "cmd": "sleep 600", "container": container }),
    );
    let (ip, _) = cluster.agent().rsplit_once(':').unwrap();
    let (code, _) = shows(
        &cluster,
        0,
        &["drain", ip, "--dry-run", "--must-fit"],
        "cannot move",
    );
    assert_eq!(code, 8);
    assert!(!cluster.says(0, &["status"]).contains("depends on"));
}

#[test]
fn missing_failover_capacity_is_a_note_until_a_host_is_added() {
    let mut cluster = Cluster::with_masters(1, &[]);
    let add = |cluster: &mut Cluster, host: &str, cpus: u32| {
        cluster.add_agent(&[
            &format!("--hostname={host}"),
            &format!("--attributes=rack:r-{host}"),
            &format!("--resources=cpus:{cpus};mem:1024;disk:1024"),
        ]);
    };
    add(&mut cluster, "a", 3);
    add(&mut cluster, "b", 1);
    let _service = cluster.service(&[]);
    define(
        &cluster,
        &json!({ "id": "web", "cmd": "sleep 600", "cpus": 2, "mem": 32 }),
    );
    let note = "Losing host a would leave 1 instance of /web without capacity";
    shows(&cluster, 0, &["apps"], "running  1 of 1");
    let (_, status) = shows(&cluster, 0, &["status"], note);
    for command in ["--lose=a", "--lose=rack=r-a", "--restart=/web"] {
        assert!(
            status.contains(&format!("tepui rehearse {command}")),
            "{status}"
        );
    }
    assert!(
        cluster
            .says(0, &["status", "--json"])
            .contains("\"reserve_rack\"")
    );
    let page = |path| cluster.masters[0].api.get(path).text();
    assert!(page("/ui/").contains(note));
    assert!(page("/metrics").contains("tepui_reserve{check=\"upgrade\"} 1"));
    assert_eq!(shows(&cluster, 0, &["check", "--ignore=disk"], note).0, 0);
    let strict = [
        "check",
        "--ignore=disk",
        "--also=reserve_host,reserve_rack,reserve_upgrade",
    ];
    assert_eq!(cluster.run(0, &strict).status.code(), Some(1));

    add(&mut cluster, "c", 2);
    let (_, check) = shows(&cluster, 0, &strict, "TEPUI OK");
    assert!(!check.contains("not checked"), "{check}");
}

#[test]
fn nodes_that_others_can_reach_warn_in_their_logs_and_in_the_status() {
    let network = match Network::new() {
        Ok(network) => network,
        Err(error) => return skip(format!("needs root and the program ip: {error}")),
    };
    let hub = network.hub().clone();
    let test = || {
        let mut cluster = Cluster::new(1, Some(network));
        cluster.start_masters(&[]);
        cluster.add_agent(&[]);
        let (ip, _) = cluster.agent().split_once(':').unwrap();
        let start = |kind, port, flags| {
            let namespace = cluster.agents[0].namespace.clone();
            cluster.instance(kind, &format!("{ip}:{port}"), namespace, flags)
        };
        let open = start("service", 8080, &[][..]);
        let closed = start("cron", 4400, &["--http_credentials=ana:secret"]);
        let note = "beyond loopback on 1 master, 1 agent, marathon:";
        assert!(
            !shows(&cluster, 0, &["status"], note)
                .1
                .contains("All is well")
        );
        assert!(cluster.masters[0].api.get("/ui/").text().contains(note));
        let nodes = [&cluster.masters[0], &cluster.agents[0], &open, &closed];
        let warns = nodes.map(|node| node.log_text().contains("without authentication"));
        assert_eq!(warns, [true, true, true, false]);
        Ok(())
    };
    hub.enter(test).unwrap();
}
