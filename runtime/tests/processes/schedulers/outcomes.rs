//! Tests the results that `tepui run` reports to a CI pipeline, and how the commands handle pods.

mod rollouts;

use super::pages::{file, run, says};
use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::json;

#[test]
fn a_broken_version_returns_and_a_good_one_is_promoted() {
    let site = Cluster::start(1, 1);
    // Shorten the minimum uptime, because the short deployment deadlines below must still be longer
    // than it.
    let service = site.service(&["--task_min_uptime=200"]);
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let path = site.path("web.yaml");
    let deploy = |settings: &str| {
        let text = format!("id: web\ncmd: sleep 600\ninstances: 2\nmem: 32\n{settings}");
        std::fs::write(&path, text).unwrap();
        let (code, _, errors) = run(&site, &["run", path.to_str().unwrap(), "--yes"]);
        (code, errors)
    };
    let app = || service.api.get("/v2/apps/web").json()["app"].take();
    assert_eq!(deploy("cpus: 0.1\nenv: {V: 1.10}").0, 0);

    // Request more CPUs than any agent has, so that the deployment cannot succeed.
    let (code, errors) = deploy("cpus: 640\nrollout: {deadlineSeconds: 1}");
    assert!(
        code == 6 && errors.contains("rolled back"),
        "{code}: {errors}"
    );
    assert_eq!(app()["env"]["V"], "1.10");
    let status = says(&site, &["status"]);
    assert!(status.contains("deployment of /web failed"), "{status}");
    let facts = says(&site, &["apps", "web"]);
    assert_eq!(facts.matches("no further task").count(), 1, "{facts}");

    let (code, errors) = deploy("cpus: 0.2\nrollout: {canaries: 1}");
    assert!(
        code == 0 && errors.contains("tepui promote /web"),
        "{errors}"
    );
    assert!(says(&site, &["status"]).contains("canaries of /web"));
    let scaling = says(&site, &["scale", "web", "3", "--force", "--dry-run"]);
    assert!(scaling.contains("tepui promote /web"), "{scaling}");
    says(&site, &["pause", "web", "--yes"]);
    assert!(says(&site, &["apps"]).contains("paused"));
    says(&site, &["resume", "web", "--yes"]);
    assert_eq!(app()["tasksRunning"], 3);
    says(&site, &["pause", "web", "--yes"]);
    // The command does not wait, since the deployment stays paused.
    assert!(says(&site, &["promote", "web", "--yes"]).contains("stays paused"));
    assert_eq!(app()["tasksRunning"], 3);
    let (code, _, errors) = run(&site, &["resume", "web", "--yes"]);
    assert!(
        code == 0 && errors.contains("Done. /web: 2 of 2"),
        "{errors}"
    );
    assert!(!says(&site, &["status"]).contains("deployment of /web"));

    // Rerunning a failed pipeline with the same definition must fail again.
    let stuck = "cpus: 640\nrollout: {deadlineSeconds: 1, autoRevert: false}";
    assert_eq!([deploy(stuck).0, deploy(stuck).0], [1, 1]);
    let (code, errors) = deploy("cpus: 0.3\nrollout: {canaries: 1}\n---\nid: later\ncmd: sleep 9");
    assert!(
        code == 1 && errors.contains("remaining definitions"),
        "{errors}"
    );
    let later = service.api.get("/v2/apps/later").expect(200).json();
    assert_eq!(later["app"]["tasks"], json!([]));
}

#[test]
fn a_group_returns_also_if_its_first_app_is_new() {
    let site = Cluster::start(1, 1);
    let (master, _service) = (
        &site.masters[0].api,
        site.service(&["--task_min_uptime=200"]),
    );
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let app =
        |id: &str, cpus: f64| json!({ "id": id, "cmd": "sleep 600", "cpus": cpus, "mem": 32 });
    let group = |apps| file(&site, &json!({ "id": "shop", "apps": apps }));
    let first = group(vec![app("db", 0.1), app("web", 0.1)]);
    says(&site, &["run", &first, "--yes"]);
    let mut broken = app("web", 640.0);
    broken["rollout"] = json!({ "deadlineSeconds": 1 });
    let path = group(vec![app("cache", 0.1), app("db", 0.2), broken]);
    let (code, _, errors) = run(&site, &["run", &path, "--yes"]);
    assert_eq!(code, 6, "{errors}");
    assert!(
        errors.contains("deployment of /shop/web failed"),
        "{errors}"
    );
}

#[test]
fn a_pod_is_changed_by_the_commands_of_apps() {
    let site = Cluster::start(1, 1);
    let master = &site.masters[0].api;
    let service = site.service(&[]);
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let member = |name: &str| {
        let command = json!({ "shell": format!("echo from-{name}; sleep 600") });
        let resources = json!({ "cpus": 0.1, "mem": 32 });
        json!({ "name": name, "exec": { "command": command }, "resources": resources })
    };
    let pod = json!({ "id": "shop/pair", "containers": [member("a"), member("b")] });
    assert!(says(&site, &["run", &file(&site, &pod)]).contains("Created pod /shop/pair"));
    assert!(says(&site, &["apps", "shop/pair"]).contains("a running, b running"));
    until("both containers have written", || {
        let logs = run(&site, &["logs", "/shop/pair"]).1;
        (logs.contains("from-a") && logs.contains("from-b")).then_some(())
    });
    // `tepui logs` must also accept the id of a pod instance, because that is the id shown in a
    // pod's last failure.
    let instances = master.get("/tepui/v1/apps/shop%2Fpair").json()["instances"].take();
    let logs = says(&site, &["logs", instances[0]["id"].as_str().unwrap()]);
    assert!(logs.contains("from-a") && logs.contains("from-b"), "{logs}");

    // Deploying the definition that the API returns for the pod must be a no-op: no instance starts
    // or stops.
    let shown = || master.get("/tepui/v1/apps/shop%2Fpair").json()["definition"].take();
    let (_, same, warnings) = run(&site, &["run", &file(&site, &shown()), "--dry-run"]);
    assert!(same.contains("No instance starts or stops"), "{same}");
    assert_eq!(warnings, "");

    says(&site, &["scale", "shop/pair", "2", "--yes"]);
    assert!(says(&site, &["why", "shop/pair"]).contains("Pod /shop/pair is running: 2 of 2"));
    let back = says(&site, &["rollback", "shop/pair", "--dry-run"]);
    assert!(back.contains("scaling.instances from 2 to 1"), "{back}");
    says(&site, &["destroy", "shop/pair", "--yes"]);
    service.api.get("/v2/pods/shop/pair").expect(404);
}
