//! Tests the commands that move tasks between agents: `tepui drain --start-first` and `tepui
//! rebalance`.

mod operations;
mod routed;
mod volumes;

use super::pages::{exits_with, file, run, says};
use crate::support::cluster::Cluster;
use crate::support::free_stretch;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use tepui_testkit::client::Api;

fn add_agent(site: &mut Cluster) {
    let first = free_stretch(10);
    let ports = format!("ports:[{first}-{}]", first + 9);
    site.add_agent(&[&format!("--resources=cpus:4;mem:1024;disk:99;{ports}")]);
}

fn app(id: &str, cpus: u32, instances: u32) -> Value {
    json!({ "id": id, "cmd": "sleep 600", "cpus": cpus, "mem": 32, "instances": instances })
}

/// The number of the app's tasks on each agent, in ascending order.
fn spread(api: &Api, app: &str) -> Vec<usize> {
    let mut tasks = api.get(&format!("/v2/apps/{app}?embed=tepui")).json()["app"]["tasks"].take();
    let tasks = tasks.as_array_mut().unwrap();
    tasks.sort_by_key(|task| task["slaveId"].to_string());
    let each = tasks.chunk_by(|one, other| one["slaveId"] == other["slaveId"]);
    let mut counts = Vec::from_iter(each.map(<[Value]>::len));
    counts.sort_unstable();
    counts
}

/// Runs a command, and checks throughout that the four instances of `/web` are ready.
fn without_gap(site: &Cluster, api: &Api, words: &[&str]) -> (i32, String, String) {
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            crate::support::until("the command ends", || {
                let app = api.get("/v2/apps/web?embed=tepui").json();
                assert!(app["app"]["tepui"]["serving"].as_u64() >= Some(4), "{app}");
                is_over.load(Ordering::SeqCst).then_some(())
            });
        });
        let ran = run(site, words);
        is_over.store(true, Ordering::SeqCst);
        ran
    })
}

#[test]
fn tasks_move_without_a_gap() {
    let mut site = Cluster::start(1, 0);
    add_agent(&mut site);
    let service = site.service(&["--task_min_uptime=300", "--task_drain_time=0"]);
    let api = &service.api;
    let first = site.agent_id();
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    says(&site, &["run", &file(&site, &app("web", 1, 4))]);

    // Without spare capacity, the command times out and nothing is killed.
    let drain = ["drain", &first, "--start-first", "--yes"];
    let preview = exits_with(
        8,
        &site,
        &[&drain[..], &["--dry-run", "--must-fit"]].concat(),
    );
    assert!(
        preview.contains("has capacity, so the command waits for: 4 tasks (/web)"),
        "{preview}"
    );
    let (code, _, errors) = without_gap(&site, api, &[&drain[..], &["--timeout=1s"]].concat());
    assert!(
        code == 124 && errors.contains("tepui reactivate"),
        "{errors}"
    );
    says(&site, &["reactivate", &first, "--yes"]);

    add_agent(&mut site);
    let ran = without_gap(&site, api, &[&drain[..], &["--wait"]].concat());
    assert!(ran.0 == 0 && ran.1.contains("is drained"), "{ran:?}");
    assert_eq!(spread(api, "web"), [4]);

    says(&site, &["reactivate", &first, "--yes"]);
    let preview = says(&site, &["rebalance", "--dry-run"]);
    assert!(preview.contains("2 tasks of /web from"), "{preview}");
    let ran = without_gap(&site, api, &["rebalance", "--yes"]);
    assert_eq!((ran.0, spread(api, "web")), (0, vec![2, 2]), "{ran:?}");
    assert!(says(&site, &["rebalance"]).starts_with("No move helps"));

    says(
        &site,
        &["run", "--no-wait", &file(&site, &app("large", 3, 1))],
    );
    api.until("/v2/queue", "it waits", |all| all["queue"][0]["count"] == 1);
    let ran = without_gap(&site, api, &["rebalance", "--for=large", "--yes"]);
    assert_eq!((ran.0, spread(api, "web")), (0, vec![1, 3]), "{ran:?}");
    api.until("/v2/apps/large", "it runs", |one| {
        one["app"]["tasksRunning"] == 1
    });
    assert!(says(&site, &["rebalance", "--for=large"]).contains("has no waiting instances"));
}

#[test]
fn the_containers_of_a_pod_move_together() {
    let mut site = Cluster::start(1, 0);
    add_agent(&mut site);
    let service = site.service(&["--task_min_uptime=0", "--task_drain_time=0"]);
    let api = &service.api;
    let first = site.agent_id();
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    let containers = ["one", "two"].map(|name| {
        let exec = json!({ "command": { "shell": "sleep 600" } });
        json!({ "name": name, "resources": { "cpus": 0.5, "mem": 32 }, "exec": exec })
    });
    let scaling = json!({ "kind": "fixed", "instances": 2 });
    let pod = json!({ "id": "/pod", "containers": containers, "scaling": scaling });
    says(&site, &["run", &file(&site, &pod)]);
    add_agent(&mut site);
    assert!(says(&site, &["rebalance", "--yes"]).starts_with("Moved 1 task "));
    assert_eq!(spread(api, "pod"), [1, 1]);
    let preview = says(&site, &["drain", &first, "--start-first", "--dry-run"]);
    assert!(preview.contains("then stopped: 1 task (/pod)"), "{preview}");
    says(&site, &["drain", &first, "--start-first", "--yes"]);
    assert_eq!(spread(api, "pod"), [2]);
}
