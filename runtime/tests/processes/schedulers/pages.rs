//! Tests the CLI commands and web UI pages for apps and jobs, which reach the schedulers through a
//! master.

use crate::support::cluster::Cluster;
use crate::support::{tepui, until};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tepui_testkit::client::Api;
use tepui_testkit::identity::Identity;
use tepui_testkit::node::Node;

/// Runs a `tepui` command against the cluster. Returns its exit code, standard output, and standard
/// error.
pub(super) fn run(site: &Cluster, words: &[&str]) -> (i32, String, String) {
    let mut command = tepui();
    command.arg(words[0]).arg(site.master_flag());
    let ran = command.args(&words[1..]).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (
        ran.status.code().unwrap(),
        text(&ran.stdout),
        text(&ran.stderr),
    )
}

#[track_caller]
pub(super) fn says(site: &Cluster, words: &[&str]) -> String {
    exits_with(0, site, words)
}

#[track_caller]
pub(super) fn exits_with(wanted: i32, site: &Cluster, words: &[&str]) -> String {
    let (code, out, errors) = run(site, words);
    assert_eq!(code, wanted, "{words:?}: {out}{errors}");
    out
}

pub(super) fn file(site: &Cluster, definition: &Value) -> String {
    let path = site.path("definition.json");
    std::fs::write(&path, definition.to_string()).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn an_app_is_created_changed_rolled_back_and_destroyed() {
    let site = Cluster::start(1, 1);
    let master = &site.masters[0].api;
    assert!(run(&site, &["apps"]).2.contains("tepui service --master="));
    let service = site.service(&[]);
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let app = json!({ "id": "shop/web", "cmd": "sleep 600", "cpus": 0.1, "mem": 32 });
    says(&site, &["run", &file(&site, &app)]);
    says(&site, &["scale", "shop/web", "2", "--yes"]);
    let shown = || master.get("/tepui/v1/apps/shop%2Fweb").expect(200).json();
    assert_eq!(shown()["app"]["progress"]["serving"], 2);
    assert!(
        master
            .get("/ui/apps/shop%2Fweb")
            .text()
            .contains("/ui/log?app=")
    );

    // Deploying the definition that the API returns for the app must be a no-op: no instance starts
    // or stops.
    let mut app = shown()["definition"].take();
    let (_, same, warnings) = run(&site, &["run", &file(&site, &app), "--dry-run"]);
    assert!(same.contains("No instance starts or stops"), "{same}");
    assert_eq!(warnings, "");
    says(&site, &["logs", "/shop/web"]);
    assert!(says(&site, &["apps", "/shop/web"]).contains("instances from 1 to 2"));

    app["cpus"] = json!(64);
    says(&site, &["run", &file(&site, &app), "--yes", "--no-wait"]);
    master.until("/tepui/v1/apps?status=waiting", "the app waits", |list| {
        list["total"] == 1
    });
    let running = master.get("/tepui/v1/apps?status=running,suspended").json();
    assert_eq!(running["total"], 0);
    assert_eq!(running["counts"], json!({ "waiting": 1 }));
    until("the status names the app", || {
        let status = says(&site, &["status"]);
        status.contains("App /shop/web is waiting").then_some(())
    });
    let why = shown()["app"]["progress"]["why"].take();
    assert!(why.is_string());
    assert!(says(&site, &["why", "shop/web"]).contains("is waiting"));
    assert!(
        run(&site, &["restart", "shop/web", "--yes"])
            .2
            .contains("--force")
    );
    says(&site, &["rollback", "shop/web", "--yes"]);
    assert_eq!(shown()["app"]["cpus"], 0.1);
    says(&site, &["rollback", "shop/web", "--dry-run"]);

    says(&site, &["destroy", "shop/web", "--yes"]);
    service.api.get("/v2/apps/shop/web").expect(404);
    let events = says(&site, &["events", "--kind", "operator"]);
    assert!(
        events.contains("Scaled app /shop/web from 1 to 2 instances."),
        "{events}"
    );
    assert_eq!(events.matches("Changed app").count(), 1, "{events}");
}

#[test]
fn a_version_that_dies_at_once_replaces_nothing_and_is_never_returned_to() {
    let site = Cluster::start(1, 1);
    // Use a very long minimum uptime, so that a crashing task never counts as ready, even if its
    // exit is reported late.
    let service = site.service(&["--task_min_uptime=3600000"]);
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let mut app = json!({ "id": "web", "cmd": "sleep 600", "cpus": 0.1, "instances": 2 });
    says(&site, &["run", &file(&site, &app)]);
    let tasks = || service.api.get("/v2/apps/web/tasks").json()["tasks"].take();
    let good = tasks();
    app["cmd"] = json!("exit 1");
    says(&site, &["run", &file(&site, &app), "--yes", "--no-wait"]);
    master.until("/tepui/v1/apps/web", "a new task fails", |view| {
        !view["last_failure"].is_null()
    });
    says(&site, &["rollback", "web", "--yes"]);
    assert_eq!(tasks(), good);
    assert!(says(&site, &["apps", "web"]).contains("cmd (never ready)"));
    let (code, _, errors) = run(&site, &["rollback", "web", "--yes"]);
    assert!(code == 1 && errors.contains("--to"), "{code}: {errors}");

    let huge = json!({ "id": "huge", "cmd": "sleep 600", "cpus": 640 });
    says(&site, &["run", &file(&site, &huge), "--no-wait"]);
    says(&site, &["destroy", "huge", "--yes"]);
    service.api.get("/v2/apps/huge").expect(404);
}

#[test]
fn jobs_are_created_run_and_shown() {
    let site = Cluster::start(1, 1);
    let master = &site.masters[0].api;
    let mut cron = site.cron(&[]);
    master.until("/tepui/v1/jobs", "the scheduler is found", |_| true);
    let (code, out, errors) = run(&site, &["run", "--", "sh", "-c", "echo 'a b'; exit 3"]);
    assert!(code == 3 && out.contains("a b\n"), "{code}: {out}{errors}");
    assert_eq!(cron.api.get("/scheduler/jobs").json(), json!([]));

    for job in [
        json!({ "name": "export", "command": "echo done", "schedule": "R/2100-01-01T02:30:00/P1D",
                "scheduleTimeZone": "Europe/Berlin" }),
        json!({ "name": "report", "command": "false", "parents": ["export"], "retries": 0 }),
        json!({ "name": "alarm", "command": "true", "parents": ["export"], "on": "failure" }),
        json!({ "name": "big", "command": "true", "cpus": 64, "epsilon": "PT8S" }),
    ] {
        says(&site, &["run", &file(&site, &job)]);
    }
    assert!(says(&site, &["run", "--job", "export"]).contains("done\n"));
    let failed = "/tepui/v1/jobs?status=failure";
    let failed = master.until(failed, "the child fails", |list| list["total"] == 1);
    assert_eq!(failed["items"][0]["name"], "report");
    assert!(says(&site, &["logs", "export"]).contains("done\n"));
    let troubled = "/tepui/v1/jobs?status=failure,missed";
    let troubled = master.until(troubled, "a run is missed", |list| list["total"] == 2);
    let counts = json!({ "failure": 1, "fresh": 1, "missed": 1, "success": 1 });
    assert_eq!(troubled["counts"], counts);
    let graph = master.get("/ui/graph").text();
    assert!(graph.contains("report Failed, after export"));
    assert!(graph.contains("alarm Not run yet, after a failure of export"));
    let calendar = master
        .get("/tepui/v1/calendar?from=2100-01-01")
        .expect(200)
        .json();
    assert_eq!(calendar["jobs"][0]["due"], json!(["2100-01-01T01:30:00Z"]));

    let definition = || master.get("/tepui/v1/jobs/export").json()["definition"].take();
    let mut before = definition();
    says(&site, &["disable", "export", "--yes"]);
    before["disabled"] = json!(true);
    assert_eq!(definition(), before);
    let (_, _, warnings) = run(&site, &["run", &file(&site, &before), "--dry-run"]);
    assert_eq!(warnings, "");

    cron.kill();
    master.get("/ui/").expect(200);
    let page = master.get("/ui/jobs").expect(502);
    assert!(page.text().contains("chronos does not answer"));
}

#[test]
fn a_read_waits_for_the_next_instance_of_a_scheduler() {
    let site = Cluster::start(1, 1);
    let master = &site.masters[0].api;
    let [mut leader, _follower] = [site.service(&[]), site.service(&[])];
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    leader.kill();
    let began = Instant::now();
    let answer = master.get("/tepui/v1/apps");
    // On a loaded machine the master may time out waiting for the scheduler, so allow a failure
    // after that timeout.
    let has_waited = began.elapsed() >= Duration::from_secs(2);
    assert!(answer.status == 200 || has_waited, "{}", answer.text());
}

/// Enters a line into the editor's field for volumes. Returns the editor's state.
fn enter_volume(master: &Api, path: &str, definition: &str, line: &str) -> Value {
    let encoded = String::from_iter(definition.bytes().map(|byte| format!("%{byte:02x}")));
    let form = ("Content-Type", "application/x-www-form-urlencoded");
    let body = format!("definition={encoded}&volumes={line}");
    let answer = Identity::default().send(&master.0, "POST", path, &[form], body.as_bytes());
    answer.expect(200).json()
}

/// Returns a cluster with the app `/web`, and its scheduler.
fn with_stopped_app() -> (Cluster, Node) {
    let site = Cluster::start(1, 0);
    let service = site.service(&["--mesos_role=services"]);
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let app = json!({ "id": "/web", "cmd": "x", "instances": 0 });
    says(&site, &["run", &file(&site, &app)]);
    (site, service)
}

#[test]
fn a_volume_from_the_editor_is_deployed_as_a_persistent_one() {
    let (site, service) = with_stopped_app();
    let new = r#"{ "id": "/db", "image": "db:1", "instances": 0 }"#;
    let path = "/tepui/v1/define/app";
    let editor = enter_volume(&site.masters[0].api, path, new, "1GiB:/data");
    let definition = editor["text"].as_str().unwrap().parse().unwrap();
    says(&site, &["run", &file(&site, &definition)]);
    let stored = service.api.get("/v2/apps/db").json();
    let volume = &stored["app"]["container"]["volumes"][0];
    assert_eq!(volume["persistent"]["size"], 1024, "{volume}");
}

#[test]
fn the_editor_can_add_a_volume_to_a_deployed_app() {
    let (site, _service) = with_stopped_app();
    let master = &site.masters[0].api;
    let path = "/tepui/v1/define/app?app=/web";
    let opened = master.get(path).json();
    let definition = opened["text"].as_str().unwrap();
    let editor = enter_volume(master, path, definition, "100MiB:data");
    assert_eq!(editor["problem"], "");
    let effects = editor["effects"].to_string();
    assert!(effects.contains("volume of /web at data"), "{effects}");
}
