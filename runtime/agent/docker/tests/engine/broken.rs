//! Tests with an engine that hangs, sends false information, or closes connections early.

use crate::fake::{Answer, Fake};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_docker::{
    Container, Engine, Error, Logins, Resources, Rules, Running, Sandbox, Task, Timeouts,
};
use tepui_mesos::json;

const VERSION: &str = "HTTP/1.1 200 OK\r\nContent-Length: 22\r\n\r\n{\"ApiVersion\": \"1.41\"}";
const NO_IMAGE: &str = "HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}";

macro_rules! ok {
    ($body:literal) => {
        concat!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n", $body)
    };
}

const EXITED: &str = ok!(r#"{"Id": "1", "State": {"Status": "exited", "ExitCode": 7}}"#);

fn sandbox(directory: &Path) -> Sandbox {
    Sandbox {
        directory: directory.to_owned(),
        record: directory.join("record"),
        rotated: None,
    }
}

fn container() -> Container {
    let task = Task {
        container_id: "a",
        framework_id: "f",
        task_id: "t",
        container: &json::decode(br#"{"type": "DOCKER", "docker": {"image": "a"}}"#).unwrap(),
        command: &json::decode(br#"{"value": "true"}"#).unwrap(),
        environment: &BTreeMap::new(),
        role: "*",
        resources: &Resources::default(),
        sandbox: Path::new("/nowhere"),
    };
    Container::new(&task, &Rules::default()).unwrap()
}

/// Compiles only if every request can be made from any thread.
const _: fn(&Engine, &Running, Container, Sandbox) = |engine, running, container, sandbox| {
    fn check(_: impl Send) {}
    check(engine.info());
    check(engine.recover());
    check(engine.resume("a", sandbox.clone()));
    check(engine.start(container, sandbox));
    check(engine.remove_orphans(BTreeSet::new));
    check(running.wait());
    check(running.stop(Duration::ZERO));
    check(running.kill());
    check(running.exec(&[], Duration::ZERO));
    check(running.statistics());
    check(running.remove());
};

#[tokio::test]
async fn a_missing_engine_is_explained() {
    let engine = Engine::connect(Path::new("/no/such.sock"), "me");
    let missing = engine.info().await.unwrap_err().to_string();
    assert!(
        missing.contains("no socket /no/such.sock: install and start"),
        "{missing}"
    );
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket");
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let stopped = Engine::connect(&socket, "me")
        .info()
        .await
        .unwrap_err()
        .to_string();
    assert!(
        stopped.contains("Docker Engine is not running: start it"),
        "{stopped}"
    );
}

#[tokio::test]
async fn a_hanging_engine_delays_nothing_for_long() {
    let fake = Fake::start(|_| Answer::Hang(""));
    let engine = fake.connect();
    let mut health = engine.health();
    let hangs = health.wait_for(|health| {
        health
            .as_ref()
            .is_err_and(|reason| reason.contains("does not answer"))
    });
    hangs.await.unwrap();
    // Requests beyond the concurrency limit wait for a slot, but that wait counts towards their
    // timeout.
    let start = Instant::now();
    let all = (0..200).map(|_| {
        let engine = engine.clone();
        tokio::spawn(async move { engine.recover().await })
    });
    for request in all.collect::<Vec<_>>() {
        let failed = request.await.unwrap().unwrap_err();
        assert!(matches!(failed, Error::Timeout { .. }), "{failed}");
    }
    assert!(
        start.elapsed() < Duration::from_secs(60),
        "one after the other"
    );
    let pull = engine.pull(&container(), &Logins::default()).done().await;
    assert!(matches!(pull, Err(Error::Timeout { .. })));
    let directory = tempfile::tempdir().unwrap();
    let sandbox = sandbox(directory.path());
    let start = engine.start(container(), sandbox).await;
    assert!(matches!(start, Err(Error::Timeout { .. })));
}

#[tokio::test]
async fn invalid_answers_are_errors() {
    let answers = [
        "",
        "hello",
        "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}",
        "HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n[{\"Id\": ",
        "HTTP/1.1 200 OK\r\nContent-Length: 12\r\n\r\n[{\"Id\": 12}]",
        "HTTP/1.1 500 Oops\r\nContent-Length: 5\r\n\r\nhello",
    ];
    for answer in answers {
        let fake = Fake::start(move |line| match line.contains("/version") {
            true => Answer::Bytes(VERSION),
            false => Answer::Bytes(answer),
        });
        let engine = fake.connect();
        let failed = engine.recover().await;
        assert!(failed.is_err(), "{answer}: {failed:?}");
        assert!(
            engine.info().await.is_err() || answer.ends_with("{}"),
            "{answer}"
        );
    }
}

#[tokio::test]
async fn a_pull_that_breaks_off_or_stalls_fails_and_a_dropped_one_is_cancelled() {
    const LAYER: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                         2c\r\n{\"id\": \"a\", \"status\": \"Pulling fs layer\"}  \n\r\n";
    fn answer(line: &str, last: Answer) -> Answer {
        match line {
            line if line.contains("/version") => Answer::Bytes(VERSION),
            line if line.contains("/images/create") => last,
            _ => Answer::Bytes(NO_IMAGE),
        }
    }
    let fake = Fake::start(|line| answer(line, Answer::Bytes(LAYER)));
    let broken = Engine::connect(&fake.socket(), "me")
        .pull(&container(), &Logins::default())
        .done()
        .await;
    assert!(
        matches!(broken, Err(Error::Unavailable { .. })),
        "{broken:?}"
    );

    let mut fake = Fake::start(|line| answer(line, Answer::Hang(LAYER)));
    let impatient = Timeouts {
        pull: Duration::from_secs(2),
        ..Timeouts::default()
    };
    let engine = Engine::connect_with(&fake.socket(), "me", impatient);
    let stalled = engine.pull(&container(), &Logins::default()).done().await;
    assert!(matches!(stalled, Err(Error::Timeout { .. })), "{stalled:?}");
    let given_up = tokio::time::timeout(Duration::from_secs(60), fake.given_up.recv());
    assert!(given_up.await.unwrap().unwrap().contains("/images/create"));

    let engine = Engine::connect(&fake.socket(), "me");
    let pull = engine.pull(&container(), &Logins::default());
    let mut progress = pull.progress();
    progress
        .wait_for(|progress| progress.layers.len() == 1)
        .await
        .unwrap();
    drop(pull);
    // Dropping the pull must close its request well before the pull would time out.
    let given_up = tokio::time::timeout(Duration::from_secs(60), fake.given_up.recv());
    assert!(given_up.await.unwrap().unwrap().contains("/images/create"));
}

#[tokio::test]
async fn a_status_that_a_restarted_engine_has_made_up_is_no_success() {
    let exited = ok!(
        r#"{"Id": "1", "State": {"Status": "exited", "Running": false,
        "ExitCode": 0, "FinishedAt": "2020-01-01T00:00:00.123456789Z"}}"#
    );
    let died = ok!("{\"Actor\": {\"Attributes\": {\"exitCode\": \"0\"}}}\n");
    for (events, status) in [(ok!(""), None), (died, Some(0))] {
        let fake = Fake::start(move |line| match line {
            line if line.contains("/version") => Answer::Bytes(ok!(r#"{"ApiVersion": "1.41"}"#)),
            line if line.contains("/mesos-a/json") => Answer::Bytes(exited),
            line if line.contains("/events") => Answer::Bytes(events),
            _ => Answer::Bytes(ok!("")),
        });
        let directory = tempfile::tempdir().unwrap();
        let sandbox = sandbox(directory.path());
        let engine = Engine::connect(&fake.socket(), "me");
        let end = engine.resume("a", sandbox).await.unwrap().wait().await;
        assert_eq!(end.status, status, "{end:?}");
    }
}

#[tokio::test]
async fn requests_name_the_agreed_version() {
    let fake = Fake::start(|line| match line {
        line if line.starts_with("GET /version ") => Answer::Bytes(VERSION),
        line if line.starts_with("GET /v1.41/containers/json?") => {
            Answer::Bytes("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]")
        }
        _ => Answer::Bytes(NO_IMAGE),
    });
    let found = Engine::connect(&fake.socket(), "me").recover().await;
    assert!(found.unwrap().is_empty());
}

#[tokio::test]
async fn an_upgraded_engine_that_rejects_the_version_is_asked_again() {
    const NEWER: &str = "HTTP/1.1 200 OK\r\nContent-Length: 22\r\n\r\n\
        {\"ApiVersion\": \"1.52\"}";
    const TOO_OLD: &str = "HTTP/1.1 400 Bad Request\r\nContent-Length: 46\r\n\r\n\
        {\"message\": \"client version 1.41 is too old.\"}";
    const NONE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]";
    static IS_UPGRADED: AtomicBool = AtomicBool::new(false);
    let fake = Fake::start(|line| {
        let asks_for_version = line.starts_with("GET /version ");
        // Simulate an engine upgrade at the first container listing that is not a health check.
        // Health checks use `limit=1`.
        if line.contains("/containers/json") && !line.contains("limit=1") {
            IS_UPGRADED.store(true, Ordering::SeqCst);
        }
        Answer::Bytes(match IS_UPGRADED.load(Ordering::SeqCst) {
            true if asks_for_version => NEWER,
            true if line.starts_with("GET /v1.41/") => TOO_OLD,
            false if asks_for_version => VERSION,
            _ => NONE,
        })
    });
    let engine = Engine::connect(&fake.socket(), "me");
    let error = engine.recover().await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    let start = Instant::now();
    while let Err(error) = engine.recover().await {
        assert!(start.elapsed() < Duration::from_secs(60), "{error}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_damaged_log_does_not_delay_the_end() {
    let log = ok!("\x01\0\0\0\0\0\0\x232020-01-01T00:00:00.000000000Z one\n\
         \x03\0\0\0\0\0\0\x05Error");
    let fake = Fake::start(move |line| match line {
        line if line.contains("/version") => Answer::Bytes(ok!(r#"{"ApiVersion": "1.41"}"#)),
        line if line.contains("/mesos-a/json") => Answer::Bytes(EXITED),
        line if line.contains("/logs") => Answer::Bytes(log),
        _ => Answer::Bytes(ok!("")),
    });
    let directory = tempfile::tempdir().unwrap();
    let timeouts = Timeouts {
        end: Duration::from_hours(1),
        ..Timeouts::default()
    };
    let engine = Engine::connect_with(&fake.socket(), "me", timeouts);
    let running = engine.resume("a", sandbox(directory.path())).await.unwrap();
    let end = tokio::time::timeout(Duration::from_secs(60), running.wait()).await;
    assert_eq!(end.unwrap().status, Some(7));
    let stdout = std::fs::read_to_string(directory.path().join("stdout"));
    assert_eq!(stdout.unwrap(), "one\n");
}

#[tokio::test]
async fn a_container_starts_although_podman_calls_it_initialized() {
    static IS_STARTED: AtomicBool = AtomicBool::new(false);
    let created = "HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: 27\r\n\r\n\
                   {\"Id\": \"1\", \"Warnings\": []}";
    let upgraded = "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\
                    Content-Type: application/vnd.docker.raw-stream\r\n\r\n";
    let log = ok!("\x01\0\0\0\0\0\0\x232020-01-01T00:00:00.000000000Z one\n");
    let fake = Fake::start(move |line| match line {
        line if line.contains("/version") => Answer::Bytes(ok!(r#"{"ApiVersion": "1.40"}"#)),
        line if line.contains("/create") => Answer::Hang(created),
        line if line.contains("/attach") => Answer::Hang(upgraded),
        line if line.contains("/start") => {
            IS_STARTED.store(true, Ordering::SeqCst);
            Answer::Bytes(ok!(""))
        }
        line if line.contains("/mesos-a/json") => match IS_STARTED.load(Ordering::SeqCst) {
            true => Answer::Bytes(EXITED),
            false => Answer::Bytes(ok!(r#"{"State": {"Status": "initialized"}}"#)),
        },
        line if line.contains("/logs") => Answer::Bytes(log),
        _ => Answer::Bytes(ok!("{}")),
    });
    let directory = tempfile::tempdir().unwrap();
    let engine = Engine::connect(&fake.socket(), "me");
    let running = engine.start(container(), sandbox(directory.path())).await;
    assert_eq!(running.unwrap().wait().await.status, Some(7));
    let stdout = std::fs::read_to_string(directory.path().join("stdout"));
    assert_eq!(stdout.unwrap(), "one\n");
}
