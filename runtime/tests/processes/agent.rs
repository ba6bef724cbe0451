//! A real agent with real tasks. The test acts as its master.

use crate::support;
use crate::support::cluster::{Cluster, free_address};
use crate::support::fake_master::{FakeMaster, framework_id, task};
use crate::support::{http_get, http_json, nothing_left, processes_with, until};
use nix::sys::signal::Signal;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::message::agent::ToAgent;
use tepui_core::model::TaskState;

/// Starts or restarts the cluster's agent, with `master` as its master's address and `more` as
/// additional flags.
fn start(cluster: &mut Cluster, master: &str, more: &[&str]) {
    let master = format!("--master={master}");
    let flags = [
        &master,
        "--resources=cpus:4;mem:1024;disk:1024",
        "--logging_level=DEBUG",
    ];
    cluster.start_agent(0, &[&flags, more].concat());
}

fn only_the_agent_is_left(directory: &Path) {
    let text = directory.to_str().unwrap();
    until("only the agent is left", || {
        (processes_with(text).len() == 1).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_runs_in_its_sandbox_and_its_end_is_told() {
    let mut cluster = Cluster::new(0, None);
    let (mut master, address) = FakeMaster::start().await;
    start(&mut cluster, &address, &[]);
    let mut connection = master.registered().await;
    connection
        .run(vec![
            task("good", "echo $((6*7)); echo warn >&2; pwd"),
            task("bad", "exit 3"),
            task("none", "kill -9 $$"),
        ])
        .await;
    connection.until("good", TaskState::Finished).await;
    let status = connection.until("bad", TaskState::Failed).await;
    assert!(
        status.message.contains("exited with status 3"),
        "{status:?}"
    );
    let status = connection.until("none", TaskState::Failed).await;
    assert!(status.message.contains("signal Killed"), "{status:?}");

    let read = |name: &str| {
        let path = format!("/files/download?path=/frameworks/f1/executors/good/runs/latest/{name}");
        String::from_utf8(http_get(cluster.agent(), &path).unwrap()).unwrap()
    };
    let stdout = read("stdout");
    let (first, sandbox) = stdout.split_once('\n').unwrap();
    assert_eq!(first, "42");
    assert!(
        sandbox.contains("/slaves/agent-1/frameworks/f1/executors/good/runs/"),
        "{sandbox}"
    );
    assert_eq!(read("stderr"), "warn\n");

    let containers = cluster.path("agent/meta/run/containers");
    until("no pid file is left", || {
        (fs::read_dir(&containers).unwrap().count() == 0).then_some(())
    });
    let pid = cluster.agents[0].pid().unwrap();
    until("no zombie is left", || {
        support::zombies_of(pid).is_empty().then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_outlives_its_agent_and_runs_once() {
    let mut cluster = Cluster::new(0, None);

    let (mut master, address) = FakeMaster::start().await;
    start(&mut cluster, &address, &[]);
    let mut connection = master.registered().await;
    let runs = cluster.path("runs");
    let go = cluster.path("go");
    let line = format!(
        "echo run >> {}; while [ ! -e {} ]; do sleep 0.05; done",
        runs.display(),
        go.display()
    );
    connection.run(vec![task("long", &line)]).await;
    connection.until("long", TaskState::Running).await;
    until("the task has begun", || runs.exists().then_some(()));

    for _ in 0..2 {
        cluster.agents[0].kill();
        start(&mut cluster, &address, &[]);
        connection = master.registered().await;
        let report = connection.reported.clone().expect("it was here before");
        assert_eq!(report.tasks.len(), 1);
        assert_eq!(report.tasks[0].latest_state, TaskState::Running);
    }
    fs::write(&go, "").unwrap();
    connection.until("long", TaskState::Finished).await;
    assert_eq!(fs::read_to_string(&runs).unwrap(), "run\n");
    only_the_agent_is_left(cluster.directory());
    cluster.agents[0].kill();
    nothing_left(cluster.directory());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_task_leaves_no_process_however_it_hides() {
    let mut cluster = Cluster::new(0, None);
    let (mut master, address) = FakeMaster::start().await;
    start(&mut cluster, &address, &[]);
    let mut connection = master.registered().await;
    // The task ignores SIGTERM, and starts a daemon that has a session of its own and no parent.
    let marker = format!("{}/marker", cluster.directory().display());
    let line = format!(
        "trap '' TERM; (setsid sh -c 'exec sleep 1000' {marker} &) ; \
         while true; do sleep 0.1; done"
    );
    connection.run(vec![task("stubborn", &line)]).await;
    connection.until("stubborn", TaskState::Running).await;
    until("the daemon runs", || {
        let all = processes_with(cluster.directory().to_str().unwrap());
        all.iter()
            .any(|(_, line)| line.starts_with("sleep 1000"))
            .then_some(())
    });
    connection
        .say(ToAgent::Kill {
            framework_id: framework_id(),
            task_id: TaskId::new("stubborn").unwrap(),
            grace: Some(Duration::from_millis(200)),
        })
        .await;
    connection.until("stubborn", TaskState::Killed).await;
    only_the_agent_is_left(cluster.directory());
    cluster.agents[0].kill();
    nothing_left(cluster.directory());
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_leaves_tasks_to_the_next_run_unless_told_otherwise() {
    let mut cluster = Cluster::new(0, None);

    let (mut master, address) = FakeMaster::start().await;
    start(&mut cluster, &address, &[]);
    let mut connection = master.registered().await;
    connection.run(vec![task("long", "sleep 1000")]).await;
    connection.until("long", TaskState::Running).await;
    cluster.agents[0].signal(Signal::SIGTERM);
    assert_eq!(cluster.agents[0].wait(), 0);
    assert!(!processes_with(cluster.directory().to_str().unwrap()).is_empty());

    start(&mut cluster, &address, &["--kill_on_exit"]);
    let connection = master.registered().await;
    assert_eq!(connection.reported.as_ref().unwrap().tasks.len(), 1);
    let state = until("the agent answers", || http_json(cluster.agent(), "/state"));
    let executor = &state["frameworks"][0]["executors"][0];
    assert_eq!(executor["tasks"][0]["id"], "long");
    cluster.agents[0].signal(Signal::SIGTERM);
    assert_eq!(cluster.agents[0].wait(), 0);
    nothing_left(cluster.directory());
}

#[tokio::test(flavor = "multi_thread")]
async fn two_agents_do_not_share_a_work_directory() {
    let mut cluster = Cluster::new(0, None);
    let (mut master, address) = FakeMaster::start().await;
    start(&mut cluster, &address, &[]);
    master.registered().await;
    let mut second = cluster.agent_node(&free_address(), 0, &[&format!("--master={address}")]);
    second.start();
    assert_eq!(second.wait(), 2);
    assert!(second.log_text().contains("in use by another process"));
}
