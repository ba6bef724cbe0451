//! Crashes, pauses, secrets and finished containers in deployments of real tasks.

use super::super::pages::{file, run, says};
use super::super::sandbox_file;
use crate::support::cluster::Cluster;
use crate::support::until;
use serde_json::{Value, json};

fn checked(command: &str) -> Value {
    json!({
        "id": "/web", "cmd": command, "cpus": 0.1, "mem": 32,
        "healthChecks": [{
            "protocol": "COMMAND", "command": { "value": "true" },
            "intervalSeconds": 1, "delaySeconds": 0,
        }],
    })
}

fn find_scheduler(site: &Cluster) {
    let master = &site.masters[0].api;
    master.until("/tepui/v1/apps", "the scheduler is found", |_| true);
}

#[test]
fn a_healthy_version_that_crashes_soon_is_reverted_and_the_good_file_ends_the_warning() {
    let site = Cluster::start(1, 1);
    let _service = site.service(&["--task_min_uptime=3000"]);
    find_scheduler(&site);
    let good = checked("sleep 600");
    says(&site, &["run", &file(&site, &good), "--yes"]);
    let mut bad = checked("sleep 1.5; exit 1");
    bad["rollout"] = json!({ "deadlineSeconds": 2 });
    let (code, _, errors) = run(&site, &["run", &file(&site, &bad), "--yes"]);
    assert_eq!(code, 6, "{errors}");
    assert!(says(&site, &["status"]).contains("deployment of /web failed"));
    let again = says(&site, &["run", &file(&site, &good), "--yes"]);
    assert!(again.contains("App /web is unchanged."), "{again}");
    until("the warning has ended", || {
        (!says(&site, &["status"]).contains("deployment of /web")).then_some(())
    });
}

#[test]
fn scaling_keeps_a_pause_and_adds_the_version_that_served() {
    let site = Cluster::start(1, 1);
    let service = site.service(&["--task_min_uptime=0"]);
    find_scheduler(&site);
    let mut web = json!({ "id": "/web", "cmd": "sleep 600", "cpus": 0.1, "mem": 32 });
    says(&site, &["run", &file(&site, &web), "--yes"]);
    // Request more CPUs than any agent has, so that the deployment cannot succeed.
    web["cpus"] = json!(640);
    says(&site, &["run", &file(&site, &web), "--yes", "--no-wait"]);
    says(&site, &["pause", "web", "--yes"]);
    let words = ["scale", "web", "2", "--force", "--yes", "--timeout=20s"];
    assert!(says(&site, &words).contains("stays paused"));
    (service.api).until("/v2/apps/web", "two old tasks run", |answer| {
        answer["app"]["tasksRunning"] == 2
    });
    assert!(says(&site, &["why", "web"]).contains("tepui resume /web"));
}

#[test]
fn an_app_returns_to_the_secret_that_worked() {
    let site = Cluster::pair(&[], &[]);
    let service = site.service(&["--task_min_uptime=1000", "--task_drain_time=0"]);
    find_scheduler(&site);
    let set = |value: &str| {
        let path = site.path("value");
        std::fs::write(&path, value).unwrap();
        site.says(
            0,
            &["secret", "set", "db", "--file", path.to_str().unwrap()],
        );
    };
    let task_with = |value: &str, other_than: &str| {
        until("one task runs with the value", || {
            let app = service.api.get("/v2/apps/web").json()["app"].take();
            let task_id = app["tasks"][0]["id"].as_str()?.to_string();
            let has_value = sandbox_file(&site, &task_id, "stdout").contains(value);
            let is_settled = app["deployments"] == json!([]) && app["tasksRunning"] == 1;
            (has_value && is_settled && task_id != other_than).then_some(task_id)
        })
    };
    set("first");
    let web = json!({
        "id": "/web", "cmd": "echo $V; test $V != bad && exec sleep 600", "cpus": 0.1, "mem": 32,
        "secrets": { "s": { "source": "db" } }, "env": { "V": { "secret": "s" } },
        "labels": { "TEPUI_RESTART_ON_SECRET_CHANGE": "true" },
        "rollout": { "deadlineSeconds": 3 },
    });
    says(&site, &["run", &file(&site, &web), "--yes"]);
    let first = task_with("first", "");
    set("bad");
    until("the status warns", || {
        let status = says(&site, &["status"]);
        status
            .contains("its tasks get the previous value")
            .then_some(())
    });
    (service.api.delete(&format!("/v2/apps/web/tasks/{first}"))).expect(200);
    let second = task_with("first", &first);
    set("corrected");
    task_with("corrected", &second);
    until("the warning has ended", || {
        (!says(&site, &["status"]).contains("secret db")).then_some(())
    });
}

#[test]
fn a_pod_is_replaced_when_its_checked_container_exits_with_zero() {
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    find_scheduler(&site);
    let member = |name: &str, shell: &str| {
        let resources = json!({ "cpus": 0.1, "mem": 32 });
        json!({ "name": name, "exec": { "command": { "shell": shell } }, "resources": resources })
    };
    let mut server = member("server", "sleep 1");
    server["healthCheck"] =
        json!({ "exec": { "command": { "shell": "true" } }, "delaySeconds": 0 });
    let pod = json!({ "id": "/pod", "containers": [server, member("logs", "sleep 600")] });
    says(&site, &["run", &file(&site, &pod), "--no-wait"]);
    (service.api).until("/v2/pods/pod::status", "the instance has ended", |status| {
        let message = status["terminationHistory"][0]["message"].as_str();
        message.is_some_and(|text| text.contains("the container server has exited"))
    });
}
