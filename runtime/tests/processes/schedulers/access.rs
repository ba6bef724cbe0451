//! Tests who can use the schedulers' APIs, and at which ports and paths.

use crate::support::cluster::{Cluster, local};
use crate::support::{Directory, Running, free_stretch, tepui, until};
use nix::sys::signal::Signal;
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use tepui_testkit::client::Api;

#[test]
fn foreign_pages_and_clients_without_credentials_are_refused() {
    let site = Cluster::start(1, 0);
    let flags = ["--http_credentials=me:secret", "--zk_hosts", "zk://a:2181"];
    let instances = [site.cron(&flags), site.cron(&flags)];
    let login = "Authorization: Basic bWU6c2VjcmV0";
    let job = json!({ "name": "a", "command": "true" }).to_string();
    for instance in &instances {
        let post = |headers: &[&str]| {
            instance
                .api
                .send("POST", "/scheduler/iso8601", headers, &job)
        };
        assert!(post(&[]).expect(401).header("www-authenticate").is_some());
        post(&[login, "Origin: http://evil.example"]).expect(403);
        post(&[login, "Sec-Fetch-Site: cross-site"]).expect(403);
        let read = |headers: &[&str]| instance.api.send("GET", "/scheduler/jobs", headers, "");
        read(&[login, "Host: evil.example"]).expect(421);
        let list = until("the instance answers", || {
            Some(read(&[login])).filter(|r| r.status == 200)
        });
        assert_eq!(list.header("access-control-allow-origin"), None);
        assert_eq!(list.json(), json!([]));
        until("the note is printed", || {
            instance
                .log_text()
                .contains("--zk_hosts is not needed")
                .then_some(())
        });
    }
    // A request with a follower's own `Origin` must succeed, although the leader would treat that
    // origin as foreign.
    for Api(address) in instances.iter().map(|instance| &instance.api) {
        let origin = format!("Origin: http://{address}");
        let api = Api(address.clone());
        api.send("POST", "/scheduler/iso8601", &[login, &origin], &job)
            .expect(204);
    }
}

#[test]
fn a_local_cluster_serves_both_apis_also_if_the_usual_ports_are_taken() {
    // Occupy the default ports. If that fails, another program already holds them, which works just
    // as well.
    let _taken = [8080, 4400].map(|port| std::net::TcpListener::bind(("127.0.0.1", port)));
    let directory = Directory::new();
    let flags = ["--agents=1", "--resources=cpus:2;mem:512;disk:512"];
    let (mut local, masters) = local(directory.path(), 1, &flags);
    let [service, cron] = ["service", "cron"].map(|name| {
        let text = local.log_text();
        let (_, rest) = text
            .split_once(&format!("{name} answers at http://"))
            .unwrap();
        Api(rest.split_whitespace().next().unwrap().to_owned())
    });

    let job = json!({ "name": "once", "command": "true" });
    service.post("/scheduler/iso8601", &job).expect(204);
    service.until("/v1/scheduler/job/once", "the job succeeds", |job| {
        job["successCount"] == 1
    });
    assert_eq!(cron.get("/scheduler/jobs").json()[0]["name"], "once");
    assert_eq!(service.get("/v2/apps").json(), json!({ "apps": [] }));
    assert!(
        !service
            .get("/metrics")
            .expect(200)
            .text()
            .contains("jobs.run")
    );
    assert!(
        cron.get("/metrics")
            .text()
            .contains("jobs.run.success.once")
    );
    for (api, page) in [(service, "apps"), (cron, "jobs")] {
        let location = format!("http://{}/ui/{page}", masters[0]);
        assert_eq!(api.get("/").header("location"), Some(&*location));
    }
    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(), 0);
}

#[test]
fn the_scheduler_of_jobs_runs_as_an_application() {
    // The instances are tasks. They call the master, and forward requests to each other.
    let grant = format!("--open_to=user:{}", nix::unistd::geteuid());
    let site = Cluster::pair(&[&grant], &[]);
    let service = site.service(&[]);
    let app = json!({
        "id": "chronos", "instances": 2, "cpus": 0.1, "mem": 512,
        "args": [env!("CARGO_BIN_EXE_tepui"), "cron", site.master_flag(), grant],
    });
    service.api.post("/v2/apps", &app).expect(201);
    let runs = |app: &serde_json::Value| app["app"]["tasksRunning"] == 2;
    let app = service
        .api
        .until("/v2/apps/chronos", "both instances run", runs);
    let [first, second] = [0, 1].map(|number| {
        let task = &app["app"]["tasks"][number];
        let api = Api(format!(
            "{}:{}",
            task["host"].as_str().unwrap(),
            task["ports"][0]
        ));
        api.until("/leader", "the instance names a leader", |_| true);
        api
    });
    first
        .post(
            "/scheduler/iso8601",
            &json!({ "name": "a", "command": "true" }),
        )
        .expect(204);
    second.until("/scheduler/job/a", "the job succeeds", |job| {
        job["successCount"] == 1
    });
}

#[test]
fn a_local_cluster_restarts_with_other_resources_and_runs_its_apps_again() {
    let directory = Directory::new();
    let port = free_stretch(3);
    let service = Api(format!("127.0.0.1:{}", port + 2));
    let mut tasks = Vec::new();
    for resources in ["cpus:1;mem:512;disk:512", "cpus:2;mem:256;disk:512"] {
        let mut command = tepui();
        command.args([
            "local",
            "--masters=1",
            "--agents=1",
            "--resources",
            resources,
        ]);
        command.args([
            format!("--port={port}"),
            format!("--service_port={}", port + 2),
        ]);
        command
            .arg("--work_dir")
            .arg(directory.path().join("cluster"));
        let log = directory.path().join("local.log");
        let mut local = Running::start(command.stdout(Stdio::piped()), &log);
        let mut lines = BufReader::new(local.child.stdout.take().unwrap()).lines();
        assert!(lines.next().is_some(), "{}", local.log_text());
        if tasks.is_empty() {
            let app = json!({ "id": "web", "cmd": "sleep 600", "cpus": 0.1, "mem": 32 });
            service.post("/v2/apps", &app).expect(201);
        }
        let mut list = service.until("/v2/tasks", "a new task runs", |list| {
            let task = &list["tasks"][0];
            task["state"] == "TASK_RUNNING" && !tasks.contains(&task["id"])
        });
        tasks.push(list["tasks"][0]["id"].take());
        local.signal(Signal::SIGTERM);
        assert_eq!(local.wait(), 0);
    }
}
