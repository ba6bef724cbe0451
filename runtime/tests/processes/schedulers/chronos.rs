//! Chronos' API with real tasks, as curl and chronos-python use it.

use crate::schedulers::{curl, sandbox_file};
use crate::support::cluster::Cluster;
use crate::support::needs::{available, is_root, python_with};
use crate::support::{shared, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use tepui_core::time::Wall;
use tepui_testkit::client::Api;
use tepui_testkit::docker::Engine;
use tepui_testkit::registry::{Builder, Registry};

/// The time `seconds` from now, in the format used in schedules.
fn from_now(seconds: i64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    tepui_jobs::format_utc(Wall(now.as_millis() as i64 + seconds * 1000))
}

/// Waits until a job has `count` results and no open run, and returns its status.
fn ended(api: &Api, name: &str, count: usize) -> Value {
    api.until(
        &format!("/scheduler/status/{name}"),
        "the runs end",
        |status| {
            status["history"].as_array().unwrap().len() >= count && status["runs"] == json!([])
        },
    )
}

fn output(site: &Cluster, record: &Value) -> String {
    sandbox_file(
        site,
        record["attempts"][0]["taskId"].as_str().unwrap(),
        "stdout",
    )
}

fn post_with_curl(api: &Api, definition: &str) {
    let json = "Content-Type: application/json";
    let arguments = ["-L", "-H", json, "-X", "POST", "-d", definition];
    assert_eq!(
        curl(api, &arguments, "/scheduler/iso8601")
            .expect(204)
            .text(),
        ""
    );
}

#[test]
fn the_jobs_that_users_post_first_run() {
    let Some(samples) = shared("seeds").filter(|_| available(&["curl"])) else {
        return;
    };
    let read = |name: &str| fs::read_to_string(samples.join(name)).unwrap();
    let site = Cluster::start(1, 1);
    let cron = site.cron(&[]);
    let service = site.service(&[&format!("--cron={}", cron.api.0)]);
    // Run the script with its dates, paths and waiting times replaced.
    let script = site.path("hello-chronos.sh");
    fs::write(
        &script,
        read("hello-chronos.sh").replace("sleep 10", "sleep 0.1"),
    )
    .unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let start = from_now(0);
    for name in ["hello-form", "script-now", "script-repeating"] {
        let definition = read(&format!("chronos-job-{name}.json"))
            .replace(
                "/usr/local/mesos/chronos",
                site.directory().to_str().unwrap(),
            )
            .replace("2016-05-22T08:50:41Z", &start)
            .replace("2016-05-23T09:30:00.000Z/PT5M", &format!("{start}/PT1S"));
        post_with_curl(&service.api, &definition);
    }
    let form = ended(&cron.api, "hello-chronos", 1);
    assert!(output(&site, &form["history"][0]).ends_with("Hello Chronos\n"));
    let shown = form["job"]["schedule"].as_str().unwrap();
    assert!(
        shown.starts_with("R0/") && !shown.contains(&start[..10]),
        "{shown}"
    );
    let graph = curl(&cron.api, &[], "/scheduler/graph/csv").text();
    assert!(
        graph.contains("node,hello-chronos,success,idle\n"),
        "{graph}"
    );
    for (name, runs) in [
        ("hello-chronos-script", 1),
        ("hello-chronos-script-cron", 3),
    ] {
        let status = ended(&cron.api, name, runs);
        assert_eq!(status["job"]["successCount"], runs, "{status}");
        assert_eq!(status["nextRuns"], json!([]));
        for record in status["history"].as_array().unwrap() {
            assert!(output(&site, record).ends_with("script\nMission complete\n"));
        }
    }
}

#[test]
fn a_schedule_is_used_up_by_its_runs() {
    let site = Cluster::start(1, 1);
    let cron = site.cron(&[]);
    let service = site.service(&[&format!("--cron={}", cron.api.0)]);
    let schedule = format!("R3/{}/PT1S", from_now(0));
    // Pass `cpus` as a string, because web forms send numbers as text.
    let job =
        json!({ "name": "tick", "command": "echo tock", "schedule": schedule, "cpus": "0.2" });
    service.api.post("/scheduler/iso8601", &job).expect(204);
    let status = ended(&cron.api, "tick", 3);
    assert_eq!(status["job"]["successCount"], 3, "{status}");
    assert_eq!(status["job"]["cpus"], 0.2);
    assert!(
        status["job"]["schedule"]
            .as_str()
            .unwrap()
            .starts_with("R0/")
    );
    assert_eq!(status["nextRuns"], json!([]));
    for record in status["history"].as_array().unwrap() {
        assert!(output(&site, record).ends_with("tock\n"));
    }
    let graph = cron.api.get("/scheduler/graph/csv").text();
    assert!(graph.contains("node,tick,success,idle\n"), "{graph}");
}

#[test]
fn a_job_without_a_command_runs_that_of_its_image() {
    let job = json!({
        "name": "hello-chronos-docker", "cpus": 0.5, "mem": 512,
        "container": { "type": "DOCKER", "image": IMAGE },
    });
    runs_its_image("#!/bin/sh\necho Mission complete\n", &job.to_string());
}

#[test]
fn the_documents_job_without_a_command_runs() {
    if let Some(samples) = shared("seeds") {
        let read = |name: &str| fs::read_to_string(samples.join(name)).unwrap();
        let script = read("hello-chronos.sh").replace("sleep 10", "");
        runs_its_image(&script, &read("chronos-job-docker.json"));
    }
}

const IMAGE: &str = "mesos-in-action/hello-chronos:v1";

/// Tests that a Chronos job runs in the Docker image [`IMAGE`], by posting a job with that image
/// and the command `script`.
fn runs_its_image(script: &str, job: &str) {
    let programs = [
        "dockerd",
        "docker-registry",
        "umoci",
        "skopeo",
        "busybox",
        "curl",
    ];
    if !is_root() || !available(&programs) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(false).unwrap();
    let mut site = Cluster::start(1, 0);
    let files = site.path("bin");
    fs::create_dir(&files).unwrap();
    fs::copy("/usr/bin/busybox", files.join("sh")).unwrap();
    fs::write(files.join("hello"), script).unwrap();
    fs::set_permissions(files.join("hello"), fs::Permissions::from_mode(0o755)).unwrap();
    let builder = Builder::new();
    let image = IMAGE;
    builder
        .insert(&files, "/bin")
        .configure(&["--config.cmd", "/bin/hello"]);
    registry.push(&builder, image, &[]);
    site.add_agent(&[
        &format!("--docker_socket={}", engine.socket()),
        "--host_path_volumes=/",
    ]);
    let cron = site.cron(&[]);
    let here = format!("{}/{image}", registry.address);
    post_with_curl(&cron.api, &job.replace(image, &here));
    let status = ended(&cron.api, "hello-chronos-docker", 1);
    assert_eq!(status["job"]["cpus"], 0.5);
    assert_eq!(status["job"]["mem"], 512.0);
    assert_eq!(status["history"][0]["outcome"], "succeeded", "{status}");
    until("the output is in the sandbox", || {
        output(&site, &status["history"][0])
            .ends_with("Mission complete\n")
            .then_some(())
    });
}

#[test]
fn chronos_python_works_unmodified() {
    let Some(mut python) = python_with("chronos") else {
        return;
    };
    let site = Cluster::start(1, 1);
    let instances = [site.cron(&[]), site.cron(&[])];
    python.arg(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/schedulers/chronos_python.py"),
    );
    python.args(instances.iter().map(|instance| &instance.api.0));
    let output = python.output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Answers one request, and returns its JSON.
fn receive(listener: &TcpListener) -> Value {
    listener.set_nonblocking(true).unwrap();
    let (stream, _) = until("a notification arrives", || listener.accept().ok());
    let mut reader = BufReader::new(stream);
    let lines = reader
        .by_ref()
        .lines()
        .map(|line| line.unwrap().to_lowercase());
    let head = lines.take_while(|line| !line.is_empty());
    let lengths =
        head.filter_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    let mut body = vec![0; lengths.sum()];
    reader.read_exact(&mut body).unwrap();
    reader
        .get_mut()
        .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
        .unwrap();
    serde_json::from_slice(&body).unwrap()
}

#[test]
fn failures_are_retried_and_notified_and_waiting_is_explained() {
    let site = Cluster::start(1, 1);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "--http_notification_url=http://{}",
        listener.local_addr().unwrap()
    );
    let cron = site.cron(&["--failure_retry=50", &url]);
    let post = |job: Value| cron.api.post("/v1/scheduler/iso8601", &job).expect(204);

    post(json!({ "name": "fails", "command": "exit 3", "retries": 1, "owner": "a@example.com" }));
    let notification = receive(&listener);
    assert_eq!(notification["job"], "fails");
    assert_eq!(notification["to"], "a@example.com");
    let status = ended(&cron.api, "fails", 1);
    let attempts = status["history"][0]["attempts"].as_array().unwrap();
    let exits: Vec<&Value> = attempts.iter().map(|attempt| &attempt["exit"]).collect();
    assert_eq!(exits, [3, 3]);
    assert_eq!(status["job"]["errorCount"], 1);

    post(json!({ "name": "large", "command": "true", "cpus": 64, "epsilon": "PT1H" }));
    cron.api.until(
        "/scheduler/status/large",
        "the wait is explained",
        |status| {
            status["waiting"][0]["reason"] == "offer"
                && status["waiting"][0]["text"]
                    .to_string()
                    .to_lowercase()
                    .contains("cpu")
        },
    );

    post(
        json!({ "name": "says", "command": "echo \"'$A'\"", "manual": true,
                 "environmentVariables": [{ "name": "A", "value": "b" }] }),
    );
    cron.api
        .send("PUT", "/scheduler/job/says?arguments=c+d", &[], "")
        .expect(204);
    let status = ended(&cron.api, "says", 1);
    assert!(output(&site, &status["history"][0]).ends_with("'b' c d\n"));

    post(json!({ "name": "async", "command": "true", "async": true }));
    let status = cron
        .api
        .until("/scheduler/status/async", "the task has ended", |status| {
            status["runs"][0]["phase"] == "awaitingReport"
        });
    let task = status["runs"][0]["attempts"][0]["taskId"].as_str().unwrap();
    cron.api
        .put(
            &format!("/scheduler/task/{task}"),
            &json!({ "statusCode": 0 }),
        )
        .expect(204);
    assert_eq!(ended(&cron.api, "async", 1)["job"]["successCount"], 1);
    cron.api.get("/debug/invariants").expect(200);
}
