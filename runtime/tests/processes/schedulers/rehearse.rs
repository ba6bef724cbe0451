//! Rehearses changes on a live cluster, and then applies them to compare the results.

use super::pages::{exits_with, file, run, says};
use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::json;

/// The flag for apps that are healthy as soon as they start. The scheduler in these tests has no
/// minimum uptime, so any slower app would have an outage in the rehearsal.
const AT_ONCE: &str = "--healthy-after=0s";

#[test]
fn a_rehearsal_changes_nothing_and_its_verdicts_come_true() {
    let site = Cluster::start(1, 1);
    let master = &site.masters[0].api;
    let service = site.service(&["--task_min_uptime=0", "--task_drain_time=0"]);
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    // The agent has 8 CPUs: enough for both instances, but not for a third one.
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
    exits_with(8, &site, &["run", &path, "--dry-run", "--strict"]);
    assert!(
        dry.contains("Does not fit: no old instance may stop"),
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
    // With a `backoffFactor` of 1, the launch delay does not grow, so no crash counts as a repeated
    // one.
    let app = json!({
        "id": "once", "cmd": "sleep 3; exit 1", "cpus": 0.1, "mem": 32, "backoffFactor": 1,
    });
    service.api.post("/v2/apps", &app).expect(201);
    service.api.until("/v2/apps/once", "it runs again", |all| {
        let app = &all["app"];
        app["lastTaskFailure"].is_object() && app["tasksRunning"] == 1
    });
    let words = ["rehearse", "--scale=/once=2", "--force", "--runs=1"];
    let (code, out, errors) = run(&site, &words);
    assert_eq!(code, 7, "{out}{errors}");
}

#[test]
fn further_instances_of_a_version_that_keeps_failing_do_not_fit() {
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let app = json!({ "id": "bad", "cmd": "exit 1", "cpus": 0.1, "mem": 32 });
    service.api.post("/v2/apps", &app).expect(201);
    service.api.until("/v2/apps/bad", "it has failed", |all| {
        all["app"]["lastTaskFailure"].is_object()
    });
    let preview = exits_with(
        8,
        &site,
        &["scale", "bad", "2", "--force", "--dry-run", "--must-fit"],
    );
    assert!(
        preview.contains("no new instance would become ready"),
        "{preview}"
    );
    let words = [
        "rehearse",
        "--scale=/bad=2",
        "--force",
        "--runs=1",
        "--within=1min",
    ];
    let (code, out, errors) = run(&site, &words);
    assert_eq!(code, 1, "{out}{errors}");
}

#[test]
fn predictions_count_earlier_definitions_and_the_flags_of_schedulers() {
    let site = Cluster::start(1, 1);
    let service = site.service(&["--max_running_deployments=1"]);
    let _cron = site.cron(&["--mesos_task_cpu=5"]);
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    master.until("/tepui/v1/jobs", "the scheduler is found", |_| true);
    let verdicts = |definitions: serde_json::Value| -> Vec<bool> {
        let (code, out, _) = run(
            &site,
            &["run", &file(&site, &definitions), "--dry-run", "--must-fit"],
        );
        let lines = out
            .lines()
            .map(str::trim)
            .filter(|line| line.starts_with("Fits") || line.contains("not fit"));
        let verdicts = Vec::from_iter(lines.map(|line| line.starts_with("Fits")));
        let wanted = if verdicts.contains(&false) {
            8
        } else if out.contains("Cannot tell") {
            7
        } else {
            0
        };
        assert_eq!(code, wanted, "{out}");
        verdicts
    };
    // The agent has 8 CPUs. The sizes below are chosen so that some combinations fit on it and
    // others do not.
    let app = |id: &str, cpus: u32| json!({ "id": id, "cmd": "sleep 600", "cpus": cpus });
    let job = json!({ "name": "report", "command": "true", "disk": 1 });
    until("the masters have the flags of both schedulers", || {
        (verdicts(json!([app("/a", 4), job])) == [true, false]).then_some(())
    });
    assert_eq!(verdicts(json!([app("/a", 3), job])), [true, true]);
    assert_eq!(verdicts(json!([app("/a", 5), app("/b", 5)])), [true, false]);
    let group = |cpus| json!({ "id": "/g", "apps": [app("/g/a", cpus), app("/g/b", cpus)] });
    assert_eq!([verdicts(group(4)), verdicts(group(5))], [[true], [false]]);
    let both = file(&site, &json!([app("/a", 4), job]));
    assert_eq!(run(&site, &["rehearse", &both, "--runs=1"]).0, 1);

    service.api.post("/v2/apps", &app("/waits", 9)).expect(201);
    assert_eq!(verdicts(app("/a", 1)), [false]);
    let (code, out, _) = run(&site, &["rehearse", &file(&site, &app("/a", 1))]);
    assert!(code == 1 && out.contains("allows 1 deployment"), "{out}");
}

#[test]
fn a_file_is_rehearsed_in_order_and_a_queued_job_may_take_freed_capacity() {
    let site = Cluster::start(1, 1);
    let _service = site.service(&["--task_min_uptime=0", "--task_drain_time=0"]);
    let _cron = site.cron(&[]);
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    master.until("/tepui/v1/jobs", "the scheduler is found", |_| true);
    let app = |id: &str, cpus: u32| {
        let strategy = json!({ "minimumHealthCapacity": 0 });
        json!({ "id": id, "cmd": "sleep 600", "cpus": cpus, "upgradeStrategy": strategy })
    };
    let rehearse = |definitions: serde_json::Value| {
        let path = file(&site, &definitions);
        run(&site, &["rehearse", &path, "--runs=1", "--within=1min"])
    };
    // The agent has 8 CPUs, so two apps with 6 CPUs each cannot run at the same time.
    says(&site, &["run", &file(&site, &app("/old", 6))]);
    assert_eq!(rehearse(json!([app("/old", 1), app("/new", 6)])).0, 0);
    assert_eq!(rehearse(json!([app("/new", 6), app("/old", 1)])).0, 1);

    let orphan = json!({ "name": "child", "command": "true", "parents": ["nobody"] });
    let (code, _, errors) = rehearse(orphan.clone());
    assert!(code == 2 && errors.contains("nobody"), "{errors}");
    let path = file(&site, &orphan);
    let (code, _, errors) = run(&site, &["run", &path, "--dry-run", "--must-fit"]);
    assert!(code == 8 && errors.contains("nobody"), "{code}: {errors}");
    let path = file(&site, &json!([app("/first", 1), orphan]));
    assert_eq!(exits_with(1, &site, &["run", &path]), "");

    assert_eq!(rehearse(app("/old", 7)).0, 0);
    let job = json!({ "name": "large", "command": "sleep 600", "cpus": 5, "epsilon": "PT1H" });
    says(&site, &["run", &file(&site, &job)]);
    until("the rehearsal knows of the queued run", || {
        (rehearse(app("/old", 7)).0 == 7).then_some(())
    });
    let mut changed = app("/old", 7);
    changed["cmd"] = json!("sleep 601");
    let preview = exits_with(
        7,
        &site,
        &["run", &file(&site, &changed), "--dry-run", "--must-fit"],
    );
    assert!(preview.contains("Cannot tell"), "{preview}");
}
