//! Tests that the cluster finishes a drain without its client.

use super::{add_agent, app, file, run, says, spread};
use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::{tepui, until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::process::{Child, Stdio};

fn spawn(site: &Cluster, words: &[&str]) -> Child {
    let mut command = tepui();
    command.args(words).arg(site.master_flag());
    let command = command.stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().unwrap()
}

/// Waits until the newest of `count` operations satisfies `is_reached`.
fn newest(site: &Cluster, count: usize, is_reached: fn(&Value) -> bool) -> Value {
    until("the operation advances", || {
        let all = site.ask_masters("/tepui/v1/operations")?["items"].take();
        (all.as_array()?.len() == count && is_reached(&all[0])).then(|| all[0].clone())
    })
}

fn is_moving(operation: &Value) -> bool {
    operation["notes"][0]["text"] == "Moving 4 tasks."
}

/// Posts a form of the web UI.
fn post_form(site: &Cluster, body: &str) -> Exchange {
    let form = ("Content-Type", "application/x-www-form-urlencoded");
    Exchange::begin(site.leading(), "POST", "/ui/act", &[form], body.as_bytes())
}

#[test]
fn a_drain_outlives_its_client_and_its_leader() {
    let mut site = Cluster::start(3, 0);
    add_agent(&mut site);
    let service = site.service(&["--task_min_uptime=0", "--task_drain_time=0"]);
    let first = site.agent_id();
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    says(&site, &["run", &file(&site, &app("web", 1, 4))]);

    // There is no other agent, so the drains wait. Ctrl-C cancels one, and `kill -9` does not.
    let drain = ["drain", &first, "--start-first", "--yes"];
    let mut client = spawn(&site, &drain);
    newest(&site, 1, is_moving);
    kill(Pid::from_raw(client.id() as i32), Signal::SIGINT).unwrap();
    assert_eq!(client.wait().unwrap().code(), Some(130));
    newest(&site, 1, |one| one["state"] == "cancelled");
    assert!(says(&site, &["agents", "--state=deactivated"]).contains("127.0.0.1"));
    let mut client = spawn(&site, &drain);
    let id = newest(&site, 2, is_moving)["id"].take();
    let id = id.as_str().unwrap();
    client.kill().unwrap();
    client.wait().unwrap();

    // The same request continues with that operation, and a different one is refused.
    let (code, _, errors) = run(&site, &[&drain[..], &["--timeout=1s"]].concat());
    assert!(code == 124 && errors.contains(id), "{errors}");
    let form = format!("do=start-drain&agent={first}&start_first=yes&confirmed=yes");
    let page = format!("/ui/operations/{id}");
    assert_eq!(post_form(&site, &form).header("location"), Some(&*page));
    let (code, _, errors) = run(&site, &["drain", &first, "--yes"]);
    assert!(code == 1 && errors.contains(id), "{errors}");

    let leader = site.leader();
    site.masters[leader].kill();
    add_agent(&mut site);
    newest(&site, 2, |one| one["state"] == "succeeded");
    assert_eq!(spread(&service.api, "web"), [4]);
    let events = says(&site, &["events"]);
    assert!(events.contains(&format!("{id} has succeeded")), "{events}");
}
