//! Tests basic behaviour of Docker containers, and what the agent observes of them.

use crate::case::Case;
use crate::until;
use bollard::query_parameters::{EventsOptions, RemoveContainerOptions};
use futures_util::StreamExt;
use serde_json::json;
use std::fs;
use std::time::{Duration, SystemTime};
use tepui_docker::Error;

#[tokio::test(flavor = "multi_thread")]
async fn a_task_has_its_sandbox_environment_and_exit_status() {
    let Some(case) = Case::new("basics").await else {
        return;
    };
    let info = case.engine.info().await.unwrap();
    assert!(info.live_restore && !info.version.is_empty(), "{info:?}");
    fs::write(case.sandbox("a").directory.join("stdout"), "fetched\n").unwrap();
    let script = "printf 'a\\377b'; echo err >&2; echo $MESOS_SANDBOX $MESOS_CONTAINER_NAME; \
                  echo hi >$MESOS_SANDBOX/file; exit 3";
    let end = case.run("a", script).await;
    assert_eq!((end.status, end.out_of_memory), (Some(3), false));
    assert_eq!(end.message, "Container exited with status 3");
    let output = fs::read(case.path("a", "stdout")).unwrap();
    let expected = b"fetched\na\xffb/mnt/mesos/sandbox mesos-basics-a\n";
    assert_eq!(
        String::from_utf8_lossy(&output),
        String::from_utf8_lossy(expected)
    );
    assert_eq!(case.read("a", "stderr"), "err\n");
    assert_eq!(case.read("a", "file"), "hi\n");

    let command = json!({"shell": false, "value": "id", "arguments": ["-u"], "user": "web"});
    let container = case.described("b", &command, json!({}), json!({}));
    let running = case
        .engine
        .start(container, case.sandbox("b"))
        .await
        .unwrap();
    assert_eq!(running.wait().await.status, Some(0));
    assert_eq!(case.read("b", "stdout"), "7\n");
    running.remove().await.unwrap();
    running.remove().await.unwrap();
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_init_system_is_process_1() {
    let Some(case) = Case::new("init").await else {
        return;
    };
    let command = json!({"shell": false, "value": "sh", "arguments": ["-c", "test $$ = 1"],
        "environment": {"variables": [{"name": "S6_VERBOSITY", "value": "1"}]}});
    let with_init = json!({"parameters": [{"key": "init", "value": "true"}]});
    for (id, docker, status) in [("a", json!({}), 0), ("b", with_init, 1)] {
        let container = case.described(id, &command, docker, json!({}));
        let running = case
            .engine
            .start(container, case.sandbox(id))
            .await
            .unwrap();
        assert_eq!(running.wait().await.status, Some(status), "{id}");
        running.remove().await.unwrap();
    }
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_is_limited_and_reported_only_for_a_failure() {
    let Some(case) = Case::new("memory").await else {
        return;
    };
    let much = "dd if=/dev/zero of=/dev/null bs=200M count=1";
    let killed = case.run("a", &format!("exec {much}")).await;
    assert_eq!(
        (killed.status, killed.out_of_memory),
        (Some(137), true),
        "{killed:?}"
    );
    assert!(
        killed
            .message
            .starts_with("Memory limit exceeded: Requested: 64MB")
    );
    let survived = case.run("b", &format!("{much}; true")).await;
    assert_eq!((survived.status, survived.out_of_memory), (Some(0), false));
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_can_end_in_peace_or_is_killed() {
    let Some(case) = Case::new("stop").await else {
        return;
    };
    let polite = "trap 'echo bye; exit 7' TERM; echo ready; while true; do usleep 10000; done";
    let running = case.start("polite", polite).await;
    until("the trap", || case.read("polite", "stdout") == "ready\n").await;
    running.stop(Duration::from_secs(120)).await.unwrap();
    assert_eq!(running.wait().await.status, Some(7));
    assert_eq!(case.read("polite", "stdout"), "ready\nbye\n");
    running.stop(Duration::ZERO).await.unwrap();
    running.remove().await.unwrap();
    running.kill().await.unwrap();

    let stubborn = "trap '' TERM; echo ready; while true; do usleep 10000; done";
    let running = case.start("stubborn", stubborn).await;
    until("the trap", || case.read("stubborn", "stdout") == "ready\n").await;
    // A second `stop` with a shorter grace period overrides the first.
    let patient = running.clone();
    let patient = tokio::spawn(async move { patient.stop(Duration::from_secs(1_000)).await });
    running.stop(Duration::from_millis(100)).await.unwrap();
    assert_eq!(running.wait().await.status, Some(137));
    patient.await.unwrap().unwrap();
    running.remove().await.unwrap();

    let running = case.start("removed", "sleep 1000").await;
    let forced = RemoveContainerOptions {
        force: true,
        ..RemoveContainerOptions::default()
    };
    let client = case.host.client();
    client
        .remove_container("mesos-stop-removed", Some(forced))
        .await
        .unwrap();
    // The exit status is either unknown, or 137 (killed) if the engine reported it before the
    // container was removed.
    let end = running.wait().await;
    assert!(matches!(end.status, None | Some(137)), "{end:?}");
    running.remove().await.unwrap();
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ports_of_the_host_lead_to_the_container() {
    let Some(case) = Case::new("network").await else {
        return;
    };
    let bridge = json!({"network": "BRIDGE",
        "port_mappings": [{"host_port": 31_001, "container_port": 80}]});
    let serve = "echo hello >/tmp/a; exec httpd -f -h /tmp";
    let server = case
        .start_with("server", serve, bridge, json!({"hostname": "web"}))
        .await;
    let port = &server.ports()[0];
    assert_eq!((port.host_port, port.container_port), (31_001, 80));
    assert_eq!((server.ports().len(), port.protocol.as_str()), (1, "tcp"));
    let address = server.addresses()[0];
    // The client uses the host network, which in this test is the engine's network namespace.
    let fetch = format!(
        "for url in 127.0.0.1:31001 {address}; do \
         until wget -q -O - http://$url/a; do usleep 10000; done; done"
    );
    let client = case.start("client", &fetch).await;
    assert!(client.addresses().is_empty());
    assert_eq!(client.wait().await.status, Some(0));
    assert_eq!(case.read("client", "stdout"), "hello\nhello\n");
    for running in [client, server] {
        running.remove().await.unwrap();
    }
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_are_mounted_and_links_refused() {
    let Some(case) = Case::new("volumes").await else {
        return;
    };
    let shared = case.directory.path().join("shared");
    fs::create_dir(&shared).unwrap();
    fs::write(shared.join("file"), "data").unwrap();
    std::os::unix::fs::symlink("/etc", shared.join("link")).unwrap();
    let volume = |host_path: &str, mode: &str| {
        let host_path = shared.join(host_path);
        json!({"volumes": [
            {"container_path": "/shared", "host_path": host_path, "mode": mode},
            {"container_path": "/own", "host_path": "made/here", "mode": "RW"}]})
    };
    let script = "cat /shared/file; echo >/shared/new || echo hi >/own/new";
    let running = case
        .start_with("a", script, json!({}), volume("", "RO"))
        .await;
    assert_eq!(running.wait().await.status, Some(0));
    assert_eq!(
        (case.read("a", "stdout"), case.read("a", "made/here/new")),
        ("data".into(), "hi\n".into())
    );
    running.remove().await.unwrap();

    let container = case.container("b", "true", json!({}), volume("link", "RW"));
    let refused = case
        .engine
        .start(container, case.sandbox("b"))
        .await
        .unwrap_err();
    assert!(
        refused.to_string().contains("links are not allowed"),
        "{refused}"
    );

    // Replace the directory with a symlink as soon as the agent has created it.
    let made = case.path("c", "made/here");
    let old = case.path("c", "old");
    let container = case.container("c", "cat /own/file", json!({}), volume("", "RO"));
    let swap = async {
        while fs::rename(&made, &old).is_err() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        std::os::unix::fs::symlink(&shared, &made).unwrap();
    };
    // Starting the container races with replacing the directory by a symlink. If the symlink
    // appears early enough, the start is refused. Otherwise the container must exit with status 1.
    if let (Ok(running), ()) = tokio::join!(case.engine.start(container, case.sandbox("c")), swap) {
        assert_eq!(running.wait().await.status, Some(1));
        running.remove().await.unwrap();
    }
    assert_eq!(case.read("c", "stdout"), "");
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_run_in_a_container_within_their_time() {
    let Some(case) = Case::new("exec").await else {
        return;
    };
    let running = case.start("a", "while true; do usleep 100000; done").await;
    let shell = |script: &str| ["/bin/sh", "-c", script].map(str::to_owned);
    let long = Duration::from_secs(120);
    let executed = running
        .exec(&shell("echo a; echo b >&2; exit 4"), long)
        .await
        .unwrap();
    assert_eq!((executed.status, executed.output.len()), (4, 4));
    let endless = running
        .exec(&shell("yes | head -c 1000000"), long)
        .await
        .unwrap();
    assert_eq!(endless.output.len(), 64 << 10);

    let slow = running
        .exec(&shell("sleep 987; true"), Duration::from_secs(1))
        .await;
    assert!(matches!(slow, Err(Error::Timeout { .. })), "{slow:?}");
    let count =
        shell("ps | cat | while read line; do case \"$line\" in *'sleep 987') echo x; esac; done");
    while !running.exec(&count, long).await.unwrap().output.is_empty() {}

    let statistics = running.statistics().await.unwrap();
    assert!(statistics.mem_total_bytes > Some(0) && statistics.threads > Some(0));
    assert_eq!(statistics.mem_limit_bytes, Some(64 << 20));
    running.kill().await.unwrap();
    assert_eq!(running.wait().await.status, Some(137));
    assert!(running.statistics().await.is_err());
    assert!(running.exec(&shell("true"), long).await.is_err());
    running.remove().await.unwrap();
    case.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_start_leaves_nothing() {
    let Some(case) = Case::new("failures").await else {
        return;
    };
    let start = async |id: &str, command, docker| {
        let container = case.described(id, &command, docker, json!({}));
        let started = case.engine.start(container, case.sandbox(id)).await;
        started.unwrap_err().to_string()
    };
    let missing = start("a", json!({"value": "true"}), json!({"image": "no/such"})).await;
    assert!(
        missing.contains("No such image: no/such:latest"),
        "{missing}"
    );
    let failed = start("b", json!({"value": "true", "user": "stranger"}), json!({})).await;
    assert!(failed.contains("unable to find user stranger"), "{failed}");

    let filters = [("container", "mesos-failures-c"), ("event", "destroy")];
    let filters = filters.map(|(key, value)| (key.to_owned(), vec![value.to_owned()]));
    // Ask for the events from this moment on. The request is sent only when the first event is
    // awaited, so earlier events would otherwise be missed.
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let options = EventsOptions {
        since: Some(now.unwrap().as_secs().to_string()),
        filters: Some(filters.into_iter().collect()),
        ..EventsOptions::default()
    };
    let mut removed = case.host.client().events(Some(options));
    let container = case.container("c", "sleep 1000", json!({}), json!({}));
    let mut starting = Box::pin(case.engine.start(container, case.sandbox("c")));
    // The caller gives up immediately. The start continues, and the container is then removed.
    assert!(futures_util::poll!(&mut starting).is_pending());
    drop(starting);
    removed.next().await.unwrap().unwrap();
    let record = case.sandbox("c").record;
    until("the end of the start", || !record.exists()).await;
    case.finish().await;
}
