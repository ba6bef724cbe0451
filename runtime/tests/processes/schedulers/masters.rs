//! Tests what masters do for schedulers: forwarding a password, finding their APIs, and deleting
//! their stored state.

use crate::support::cluster::Cluster;
use crate::support::{tepui, until};
use serde_json::json;

/// Runs a command, and returns its exit code, stdout and stderr.
fn run(site: &Cluster, login: &str, words: &[&str]) -> (i32, String) {
    let mut command = tepui();
    command.args(words).arg(site.master_flag());
    let ran = command
        .env("TEPUI_HTTP_CREDENTIALS", login)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
    (ran.status.code().unwrap(), text)
}

#[test]
fn pages_and_commands_need_the_password_of_the_scheduler() {
    let site = Cluster::start(3, 0);
    let cron = site.cron(&["--http_credentials=me:secret"]);
    let login = ["Authorization: Basic bWU6c2VjcmV0"];
    let job = json!({ "name": "nightly", "command": "true" }).to_string();
    until("the job is stored", || {
        let reply = cron.api.send("POST", "/scheduler/iso8601", &login, &job);
        (reply.status == 204).then_some(())
    });
    for master in &site.masters {
        until("the page shows the job", || {
            let page = master.api.send("GET", "/ui/jobs", &login, "");
            page.text().contains("nightly").then_some(())
        });
        let page = master.api.get("/ui/jobs").expect(401);
        assert!(page.header("www-authenticate").is_some());
    }
    until("the overview has not passed the password on", || {
        let page = site.masters[0].api.send("GET", "/ui/", &login, "");
        page.text().contains("requires a password").then_some(())
    });
    let disable = ["disable", "nightly", "--yes"];
    let (code, text) = run(&site, "me:wrong", &disable);
    assert!(
        code != 0 && text.contains("TEPUI_HTTP_CREDENTIALS"),
        "{text}"
    );
    let (code, text) = run(&site, "me:secret", &disable);
    assert_eq!(code, 0, "{text}");
}

#[test]
fn only_an_elected_framework_has_pages() {
    let site = Cluster::start(1, 0);
    let master = &site.masters[0].api;
    let info = json!({
        "name": "marathon", "user": "me", "webui_url": "http://127.0.0.1:1",
        "labels": { "labels": [{ "key": "tepui.api", "value": "marathon" }] },
    });
    let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
    master.until("/tepui/v1/frameworks", "the master leads", |_| true);
    let _stream = master.begin("POST", "/api/v1/scheduler", &[], &call.to_string());
    master.until("/tepui/v1/frameworks", "it is listed", |list| {
        list["total"] == 1
    });
    master.get("/tepui/v1/apps").expect(404);
}

#[test]
fn a_scheduler_is_forgotten_only_after_it_has_ended() {
    let site = Cluster::start(1, 0);
    let master = &site.masters[0].api;
    let mut cron = site.cron(&[]);
    let job = json!({ "name": "nightly", "command": "true" });
    cron.api.post("/scheduler/iso8601", &job).expect(204);
    master.until("/tepui/v1/jobs", "the scheduler is found", |_| true);
    let forget_says = |name: &str, wanted: &str| {
        until(wanted, || {
            let (code, text) = run(&site, "", &["forget-scheduler", name, "--yes"]);
            text.contains(wanted).then_some(code)
        })
    };
    assert_ne!(forget_says("chronos", "[cron/chronos]"), 0);
    assert_ne!(forget_says("cron/chronos", "stop all its instances"), 0);
    cron.kill();
    assert_ne!(forget_says("cron/chronos", "tepui teardown"), 0);
    assert_eq!(run(&site, "", &["teardown", "chronos", "--yes"]).0, 0);
    assert_eq!(forget_says("cron/chronos", "Deleted the state"), 0);
    let cron = site.cron(&[]);
    cron.api.until("/scheduler/jobs", "it has no jobs", |jobs| {
        *jobs == json!([])
    });
}
