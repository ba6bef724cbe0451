//! Rehearsals of a live cluster, which are then carried out on it.

use super::pages::{file, run, says};
use crate::support::cluster::Cluster;
use serde_json::json;

/// The scheduler waits for no uptime, so only a program that serves at once causes no outage.
const AT_ONCE: &str = "--healthy-after=0s";

#[test]
fn a_rehearsal_changes_nothing_and_its_verdicts_come_true() {
    let site = Cluster::start(1, 1);
    let master = &site.masters[0].api;
    let service = site.service(&["--task_min_uptime=0", "--task_drain_time=0"]);
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    // The agent has 8 CPUs: room for both instances, but not for a third one.
    let mut app = json!({
        "id": "shop", "cmd": "sleep 600", "cpus": 3, "mem": 32, "instances": 2,
        "env": { "PASSWORD": "first-password" },
    });
    says(&site, &["run", &file(&site, &app)]);
    let tasks = || service.api.get("/v2/apps/shop/tasks").json()["tasks"].take();
    let before = tasks();

    let same = says(&site, &["rehearse", &file(&site, &app), "--runs=2"]);
    assert!(
        same.starts_with("Fits. At least 2 of 2 instances"),
        "{same}"
    );
    let (code, _, errors) = run(&site, &["rehearse", &file(&site, &app), "--never-healthy"]);
    assert!(
        code == 2 && errors.contains("the file has none"),
        "{errors}"
    );

    app["env"]["PASSWORD"] = json!("second-password");
    let path = file(&site, &app);
    let dry = says(&site, &["run", &path, "--dry-run"]);
    assert!(
        dry.contains("Does not fit: no old instance may end"),
        "{dry}"
    );
    assert!(
        dry.contains(&format!("tepui rehearse {path} --master=")),
        "{dry}"
    );
    let copy = site.path("copy.json");
    let save = format!("--save={}", copy.display());
    let (code, out, errors) = run(&site, &["rehearse", &path, &save, "--runs=2", AT_ONCE]);
    assert_eq!(code, 1, "{out}{errors}");
    assert!(out.contains("minimumHealthCapacity to 0.5"), "{out}");
    assert!(!std::fs::read_to_string(copy).unwrap().contains("password"));
    assert_eq!(tasks(), before);
    says(&site, &["run", &path, "--yes", "--no-wait"]);
    master.until("/tepui/v1/apps?status=waiting", "the app waits", |list| {
        list["total"] == 1
    });
    says(&site, &["rollback", "shop", "--yes"]);

    app["upgradeStrategy"] = json!({ "minimumHealthCapacity": 0.5 });
    let good = says(
        &site,
        &["rehearse", &file(&site, &app), "--runs=2", AT_ONCE],
    );
    assert!(
        good.starts_with("Fits. At least 1 of 2 instances"),
        "{good}"
    );
    says(&site, &["run", &file(&site, &app), "--yes"]);
    assert_ne!(tasks(), before);
}

#[test]
fn a_program_that_has_just_crashed_leaves_no_verdict() {
    let site = Cluster::start(1, 1);
    let service = site.service(&["--task_min_uptime=0"]);
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let app = json!({ "id": "once", "cmd": "sleep 3; exit 1", "cpus": 0.1, "mem": 32 });
    service.api.post("/v2/apps", &app).expect(201);
    service.api.until("/v2/apps/once", "it runs again", |all| {
        let app = &all["app"];
        app["lastTaskFailure"].is_object() && app["tasksRunning"] == 1
    });
    let words = ["rehearse", "--scale=/once=2", "--force", "--runs=1"];
    let (code, out, errors) = run(&site, &words);
    assert_eq!(code, 7, "{out}{errors}");
}
