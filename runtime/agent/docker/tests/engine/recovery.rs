//! Tests restarts of the agent and of the Docker engine, and what happens when the engine hangs.

use crate::case::{Case, connect};
use crate::until;
use bollard::query_parameters::CreateContainerOptions;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;
use tepui_docker::{Engine, Timeouts};

/// Prints some lines, waits for the file `go` in the sandbox, prints a line every few milliseconds,
/// and waits for the file `end`.
const COUNT: &str = "cd $MESOS_SANDBOX; seq 1 100; until [ -e go ]; do usleep 10000; done; \
                     i=100; while [ $i -lt 500 ]; do i=$((i+1)); echo $i; usleep 5000; done; \
                     until [ -e end ]; do usleep 10000; done; echo end; exit 5";

fn counted() -> String {
    let lines: String = (1..=500).map(|i| format!("{i}\n")).collect();
    format!("{lines}end\n")
}

fn lines(case: &Case, id: &str) -> usize {
    case.read(id, "stdout").lines().count()
}

/// Starts the containers in `work` from a first agent. Once container `a` has printed more than 150
/// lines, stops that agent as abruptly as if its process were killed.
async fn abandon(case: &Case, work: [(&str, &str, Value); 3]) {
    let first = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap();
    let host = case.host;
    let name = case.name;
    let work = work.map(|(id, script, docker)| {
        let container = case.container(id, script, docker, json!({}));
        (container, case.sandbox(id))
    });
    let starting = first.spawn(async move {
        let engine = connect(host, name);
        for (container, sandbox) in work {
            engine.start(container, sandbox).await.unwrap();
        }
    });
    starting.await.unwrap();
    // While the container writes nothing, the agent records its position in the output.
    let record = case.sandbox("a").record;
    let position = || fs::read_to_string(&record).unwrap_or_default();
    until("the first lines", || lines(case, "a") == 100).await;
    until("a record", || position().contains("[292,0]")).await;
    fs::write(case.path("a", "go"), "").unwrap();
    until("more lines", || {
        lines(case, "a") > 150 && lines(case, "c") > 1
    })
    .await;
    // Shut down the first agent's runtime. Like a killed process, it then writes no more output.
    let ending = move || first.shutdown_timeout(Duration::from_secs(60));
    tokio::task::spawn_blocking(ending).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_agent_continues_its_containers() {
    let Some(case) = Case::new("agent").await else {
        return;
    };
    let unlogged = "cd $MESOS_SANDBOX; until [ -e end ]; do echo a; usleep 10000; done";
    let driver = json!({"parameters": [{"key": "log-driver", "value": "none"}]});
    let short = ("b", "echo short; exit 6", json!({}));
    abandon(
        &case,
        [("a", COUNT, json!({})), short, ("c", unlogged, driver)],
    )
    .await;

    let mut found = case.engine.recover().await.unwrap();
    found.sort_by(|a, b| a.task_id.cmp(&b.task_id));
    let ids: Vec<_> = found
        .iter()
        .map(|found| found.container_id.as_str())
        .collect();
    assert_eq!(ids, ["agent-a", "agent-b", "agent-c"]);
    assert!(found[0].is_running && found[0].framework_id == "framework");

    let resume = async |id: &str| {
        let container_id = format!("agent-{id}");
        case.engine
            .resume(&container_id, case.sandbox(id))
            .await
            .unwrap()
    };
    let short = resume("b").await;
    assert_eq!(short.wait().await.status, Some(6));
    assert_eq!(case.read("b", "stdout"), "short\n");
    let long = resume("a").await;
    fs::write(case.path("a", "end"), "").unwrap();
    assert_eq!(long.wait().await.status, Some(5));
    assert_eq!(case.read("a", "stdout"), counted());
    let before = lines(&case, "c");
    let unlogged = resume("c").await;
    until("live output", || lines(&case, "c") > before).await;
    fs::write(case.path("c", "end"), "").unwrap();
    assert_eq!(unlogged.wait().await.status, Some(0));

    let known = || ["agent-a", "agent-c"].map(String::from).into();
    assert_eq!(connect(case.host, "other").recover().await.unwrap(), []);
    let removed = case.engine.remove_orphans(known).await;
    assert_eq!(removed.unwrap(), ["agent-b"]);
    for running in [long, short, unlogged] {
        running.remove().await.unwrap();
    }
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_survive_a_restart_of_the_engine() {
    let Some(case) = Case::alone("engine").await else {
        return;
    };
    let running = case.start("a", COUNT).await;
    fs::write(case.path("a", "go"), "").unwrap();
    let mut health = case.engine.health();
    health.wait_for(Result::is_ok).await.unwrap();
    until("some output", || lines(&case, "a") > 150).await;
    case.host.stop();
    health.wait_for(Result::is_err).await.unwrap();
    let is_healthy = case.engine.is_healthy();
    case.host.start_again();
    assert!(!is_healthy);
    health.wait_for(Result::is_ok).await.unwrap();
    fs::write(case.path("a", "end"), "").unwrap();
    assert_eq!(running.wait().await.status, Some(5));
    assert_eq!(case.read("a", "stdout"), counted());
    running.remove().await.unwrap();
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_can_be_killed_while_the_engine_hangs() {
    let Some(mut case) = Case::alone("hang").await else {
        return;
    };
    let impatient = Timeouts {
        request: Duration::from_secs(5),
        end: Duration::from_secs(1),
        health: Duration::from_millis(200),
        ..Timeouts::default()
    };
    case.engine = Engine::connect_with(&case.host.socket(), "hang", impatient);
    let running = case.start("a", "sleep 1000").await;
    let line = "until [ -e $MESOS_SANDBOX/end ]; do usleep 10000; done";
    let ending = case.start("b", line).await;
    case.host.signal(Signal::STOP);
    let mut health = case.engine.health();
    let hangs = |health: &Result<(), String>| {
        health
            .as_ref()
            .is_err_and(|reason| reason.contains("does not answer"))
    };
    health.wait_for(hangs).await.unwrap();
    let stopped = running.stop(Duration::from_secs(100)).await;
    let end = running.wait().await;
    // The agent must also notice a container that exits on its own while the engine hangs.
    fs::write(case.path("b", "end"), "").unwrap();
    let own_end = ending.wait().await;
    case.host.signal(Signal::CONT);
    assert_eq!(own_end.status, None);
    assert_eq!((stopped, end.status), (Ok(()), None));
    assert!(
        end.message
            .starts_with("Failed to get exit status of container: "),
        "{end:?}"
    );
    health.wait_for(Result::is_ok).await.unwrap();
    running.remove().await.unwrap();
    ending.remove().await.unwrap();
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_a_previous_agent_has_started_does_not_run_again() {
    let Some(mut case) = Case::alone("again").await else {
        return;
    };
    let script = "echo once >>$MESOS_SANDBOX/runs";
    assert_eq!(case.start("a", script).await.wait().await.status, Some(0));
    case.engine = connect(case.host, case.name);
    assert_eq!(case.run("a", script).await.status, Some(0));
    assert_eq!(case.read("a", "runs"), "once\n");
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_is_repeated_only_if_the_same_engine_has_not_begun_it() {
    let Some(case) = Case::alone("created").await else {
        return;
    };
    for is_restarted in [false, true] {
        // Create the container but do not start it, as if the agent had died between these two
        // requests to the engine.
        let labels = json!({ "tepui.agent": "created", "tepui.container": "created-a",
                             "tepui.framework": "f", "tepui.task": "a" });
        let body = json!({ "Image": crate::host::IMAGE, "Cmd": ["true"], "Labels": labels });
        let options = CreateContainerOptions {
            name: Some(String::from("mesos-created-a")),
            ..CreateContainerOptions::default()
        };
        let client = case.host.client();
        let created = client.create_container(Some(options), serde_json::from_value(body).unwrap());
        created.await.unwrap();
        if is_restarted {
            let mut health = case.engine.health();
            health.wait_for(Result::is_ok).await.unwrap();
            case.host.stop();
            health.wait_for(Result::is_err).await.unwrap();
            case.host.start_again();
            health.wait_for(Result::is_ok).await.unwrap();
        }
        let container = case.container("a", "true", json!({}), json!({}));
        match case.engine.start(container, case.sandbox("a")).await {
            Ok(running) if !is_restarted => {
                running.wait().await;
                running.remove().await.unwrap();
            }
            Err(error) if is_restarted => assert!(error.to_string().contains("may have run")),
            other => panic!("{other:?}"),
        }
    }
    case.finish().await;
}
