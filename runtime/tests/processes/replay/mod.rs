//! Tests the flight recorder: the recordings of real clusters are collected and replayed, and must
//! contain no secrets.

#![cfg(feature = "tools")]

mod simulated;

use crate::support::cluster::Cluster;
use crate::support::secure::SecureCluster;
use crate::support::{Directory, tepui, until};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tepui_recorder::format::{self, Next, frame, read_frame};
use tepui_recorder::{Listed, list};
use tepui_testkit::client::Api;

/// The prefix of every secret value planted by the test. Searching for the prefix also finds
/// truncated values.
const PLANTED: &str = "zq9Plant";

/// Runs `tepui sim`, and returns its exit status and all its output.
fn sim(mut command: Command, words: &[&str], file: &Path) -> (i32, String) {
    let output = command.arg("sim").args(words).arg(file).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

fn replay(flags: &[&str], file: &Path, code: i32, expected: &[&str]) -> String {
    let (status, text) = sim(tepui(), &[&["replay"], flags].concat(), file);
    assert_eq!(status, code, "{text}");
    for part in expected {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    text
}

fn app(id: &str, cpus: f64, version: usize) -> Value {
    json!({
        "id": id, "cpus": cpus, "mem": 16, "cmd": format!(": {PLANTED}-cmd; exec sleep 600"),
        "env": { "PASSWORD": format!("{PLANTED}-env"), "VERSION": version.to_string() },
        "labels": { "key": format!("{PLANTED}-label") },
        "portDefinitions": [{ "port": 0, "labels": { "key": format!("{PLANTED}-port") } }],
        "healthChecks": [{
            "delaySeconds": 0, "intervalSeconds": 1,
            "protocol": "COMMAND", "command": { "value": format!(": {PLANTED}-check") },
        }],
    })
}

/// Fails if a file has one of the values as text, in hex, in base64, or as a list of numbers.
fn assert_hidden(files: &[PathBuf], values: &[&str]) {
    let mut forms = Vec::new();
    for value in values.iter().map(|value| value.as_bytes()) {
        let each = |show: fn(&u8) -> String| value.iter().map(show).collect::<String>();
        forms.push(String::from_utf8_lossy(value).into_owned());
        forms.push(each(|byte| format!("{byte:02x}")));
        forms.push(each(|byte| format!("{byte:02X}")));
        forms.push(each(|byte| format!("{byte}, ")));
        // The base64 form of a value depends on its offset modulo 3, so search for all three forms.
        for whole in (0..3).map(|skip| value[skip..].as_chunks::<3>().0.as_flattened()) {
            forms.extend([STANDARD_NO_PAD.encode(whole), URL_SAFE_NO_PAD.encode(whole)]);
        }
    }
    for file in files {
        // The recorder may have dropped a segment meanwhile.
        let bytes = fs::read(file).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        for form in &forms {
            assert!(!text.contains(form), "{} has {form}", file.display());
        }
    }
}

fn segments(directory: &Path) -> Vec<PathBuf> {
    let all = list(directory).unwrap_or_default().into_iter();
    all.map(|one| Listed::path(directory, one.number)).collect()
}

/// Generates activity to record: deploys an app, runs a job, and then changes an app repeatedly
/// until the leader has deleted the first segment of its recording.
fn work(cluster: &Cluster, service: &Api, cron: &Api) {
    let runs =
        |app: &Value| app["app"]["tasksRunning"] == 1 && app["app"]["deployments"] == json!([]);
    service.post("/v2/apps", &app("/web", 0.1, 1)).expect(201);
    service.until("/v2/apps/web", "the app runs", runs);
    service
        .put("/v2/apps/web", &app("/web", 0.1, 2))
        .expect(200);
    let job = json!({
        "name": "once", "manual": true, "cpus": 0.1, "command": format!(": {PLANTED}-job"),
        "environmentVariables": [{ "name": "A", "value": format!("{PLANTED}-variable") }],
    });
    cron.post("/scheduler/iso8601", &job).expect(204);
    let run = format!("/scheduler/job/once?arguments=ftp://me:{PLANTED}@host/");
    cron.put(&run, &json!({})).expect(204);
    cron.until("/scheduler/jobs", "the job ran", |jobs| {
        jobs[0]["successCount"] == 1
    });
    service.until("/v2/apps/web", "the new version runs", runs);
    // These apps fail in ways that put the planted values into their tasks' status messages.
    let mut fetches = app("/fetches", 0.1, 0);
    fetches["fetch"] = json!([{ "uri": format!("/missing/file?token={PLANTED}") }]);
    let path = format!("/?token={PLANTED}");
    let probed = json!({
        "id": "/probed", "cpus": 0.1, "mem": 16, "cmd": "exec sleep 600", "ports": [0],
        "healthChecks": [{ "protocol": "HTTP", "path": path, "intervalSeconds": 1 }],
    });
    let starts = json!({ "id": "/starts", "cpus": 0.1, "args": [format!("/{PLANTED}")] });
    service.post("/v2/apps", &probed).expect(201);
    for failing in [fetches, starts] {
        service.post("/v2/apps", &failing).expect(201);
        let path = format!("/v2/apps{}", failing["id"].as_str().unwrap());
        service.until(&path, "its task fails", |app| {
            app["app"]["lastTaskFailure"].to_string().contains(PLANTED)
        });
        service.delete(&format!("{path}?force=true")).expect(200);
    }
    let mut invalid = app("/invalid", 0.1, 0);
    invalid["fetch"] = json!([{ "uri": format!("http://host/ {PLANTED}") }]);
    service.post("/v2/apps", &invalid).expect(422);
    // The transaction for this app is split into two parts.
    let mut large = app("/large", 1000.0, 0);
    for name in ["A", "B", "C"] {
        large["env"][name] = json!(PLANTED.repeat(12_000));
    }
    large["fetch"] = json!([{ "uri": format!("http://127.0.0.1:1/?token={PLANTED}") }]);
    service.post("/v2/apps", &large).expect(201);
    let directory = cluster
        .work_dir("master", cluster.leader())
        .join("recording");
    let first = segments(&directory)[0].clone();
    let mut version = 0;
    until("the first segment is dropped", || {
        for _ in 0..10 {
            version += 1;
            service.put("/v2/apps/idle?force=true", &app("/idle", 1000.0, version));
        }
        (!first.exists()).then_some(())
    });
}

#[test]
fn a_cluster_replays_after_a_failover_and_from_later_segments_and_shows_no_value() {
    let mut cluster = Cluster::with_masters(3, &["--recording_size=256KB"]);
    cluster.add_agent(&["--recording_size=16MB"]);
    let flags = |name| format!("--recording_dir={}", cluster.path(name).display());
    let service = cluster.service(&["--recording_size=64MB", &flags("service")]);
    let cron = cluster.cron(&["--recording_size=64MB", &flags("cron")]);
    work(&cluster, &service.api, &cron.api);
    let old = cluster.leader();
    cluster.masters[old].kill();
    cluster.until_agents();
    a_directory_stands_for_a_dead_master(&cluster, old);
    cluster.masters[old].start();
    cluster.until_replicated();

    let file = cluster.path("incident");
    let page = cluster.path("page.html");
    let master = cluster.master_flag();
    let others = [&*service.api.0, &cron.api.0];
    let mut gather = vec!["gather", &master, "--agent", cluster.agent()];
    gather.extend(others.iter().flat_map(|one| ["--scheduler", one]));
    let state = until("the recordings have the new leadership", || {
        let _ = fs::remove_file(&file);
        let (status, text) = sim(tepui(), &gather, &file);
        let is_whole = status == 0 && text.contains("1 restart");
        let flags = ["--at=end", "--task=web", "--needs=cpus:1000"];
        let state = is_whole.then(|| replay(&flags, &file, 0, &[]))?;
        (state.contains("    PASSWORD=") && state.contains("why in role")).then_some(state)
    });
    for part in [
        "leads under ballot",
        "app /large: 0 of 1 run\n    why: ",
        "job once",
    ] {
        assert!(state.contains(part), "{part} is not in {state}");
    }
    let html = format!("--html={}", page.display());
    let nodes = ["Identical", "master-3: ", "agent-", "service-", "cron-"];
    replay(&[&html], &file, 0, &nodes);
    let text = fs::read_to_string(&page).unwrap();
    for part in [
        " finished deployments",
        " of /fetches fail",
        "becomes the leader of the masters",
        "serving /web",
        "unknown from",
        "started again",
    ] {
        assert!(text.contains(part), "{part} is not in the page");
    }
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let mut directories = vec![cluster.path("service"), cluster.path("cron")];
    directories.push(cluster.work_dir("agent", 0).join("recording"));
    directories.extend((0..3).map(|index| cluster.work_dir("master", index).join("recording")));
    let mut files: Vec<PathBuf> = directories.iter().flat_map(|one| segments(one)).collect();
    files.extend([file.clone(), page]);
    assert_hidden(&files, &[PLANTED]);
    // As a control, the variable's name must be found. This proves that the search can read the
    // file's content.
    assert!(String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("PASSWORD"));
    refusals(&fs::read(&file).unwrap(), &cluster.path("changed"));
}

fn a_directory_stands_for_a_dead_master(cluster: &Cluster, dead: usize) {
    let directory = cluster.work_dir("master", dead).join("recording");
    let directory = format!("--folder={}", directory.display());
    let master = cluster.master_flag();
    let file = cluster.path("with-folder");
    let text = until("nothing is missing", || {
        let _ = fs::remove_file(&file);
        let (status, text) = sim(tepui(), &["gather", &master, &directory], &file);
        (status == 0).then_some(text)
    });
    assert!(text.contains("from its directory"), "{text}");
    let (status, text) = sim(tepui(), &["gather", &master], &cluster.path("without"));
    assert!(status == 1 && text.contains("Missing: "), "{text}");
}

/// Checks that truncated, damaged and falsified recordings are rejected.
fn refusals(bytes: &[u8], file: &Path) {
    let check = |bytes: &[u8], code, expected: &str| {
        fs::write(file, bytes).unwrap();
        let html = format!("--html={}.html", file.display());
        replay(&[&html], file, code, &[expected]);
    };
    let mut rest = bytes;
    let mut start = Vec::new();
    let mut steps = loop {
        match read_frame(&mut rest).unwrap().0 {
            Next::Frame(format::STEPS, steps) => break steps,
            Next::Frame(kind, payload) => start.extend(frame(kind, &payload)),
            other => panic!("{other:?}"),
        }
    };
    let end = bytes.len() - rest.len();
    check(&bytes[..end + 5], 0, "is truncated after");
    check(&start, 0, "no input to compare");
    replay(&[], Path::new("/dev/zero"), 2, &["not a regular file"]);
    // Encode a tick at time 0 that has no effects and made the node panic.
    let panicked = frame(format::STEPS, &[0, 0, 0, 0, 0, 2]);
    check(&[&start[..], &panicked].concat(), 1, "the replay does not");
    check(&bytes[..start.len() - 5], 2, "before its first state");
    check(b"name: a scenario\n", 2, "not a flight recording");
    check(b"", 2, "has no recording");
    let mut damaged = bytes.to_vec();
    damaged[end - 1] ^= 1;
    check(&damaged, 2, &format!("damaged after {} bytes", start.len()));
    // Encode a tick at time 0 that caused one effect with the checksum 0.
    steps.splice(..0, [0, 0, 0, 0, 4, 0, 0, 0, 0, 0]);
    start.extend(frame(format::STEPS, &steps));
    check(&start, 1, "effect 1 differs");
}

#[test]
fn a_secure_cluster_replays_its_permission_checks_and_shows_no_secret_or_token() {
    let mut cluster = SecureCluster::new(None);
    let parts = ["agent", "service"].map(|part| format!("--set={part}.recording_size=16MB"));
    cluster.init(&[&parts[0], &parts[1]]);
    let mut set = cluster.command();
    set.args(["secret", "set", "db"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null());
    let mut set = set.spawn().unwrap();
    std::io::Write::write_all(&mut set.stdin.take().unwrap(), PLANTED.as_bytes()).unwrap();
    assert!(set.wait().unwrap().success());
    let permissions = json!({ "may": ["view", "run"], "apps": ["/shop/%"], "users": ["nobody"] });
    let token = cluster.principal("shop", &permissions);
    let put = |id: &str| {
        let mut app = app(id, 0.1, 1);
        app["user"] = json!("nobody");
        let path = format!("/v2/apps{id}");
        (cluster
            .bearer(&token)
            .call(cluster.service(), "PUT", &path, &app))
        .status
    };
    until("the app is accepted", || {
        (put("/shop/web") == 201).then_some(())
    });
    assert_eq!(put("/bank"), 403);

    let file = cluster.path("incident");
    let mut stranger = cluster.command();
    stranger.env("TEPUI_TOKEN", &token);
    let (status, text) = sim(stranger, &["gather"], &file);
    assert!(
        status == 1 && text.contains("only administrators"),
        "{text}"
    );
    let gather = [
        "gather",
        "--agent",
        cluster.agent(),
        "--scheduler",
        cluster.service(),
    ];
    until("the launch is recorded", || {
        let _ = fs::remove_file(&file);
        let (status, text) = sim(cluster.command(), &gather, &file);
        assert_eq!(status, 0, "{text}");
        replay(&["--at=end", "--task=web"], &file, 0, &[])
            .contains("PASSWORD=")
            .then_some(())
    });
    replay(&[], &file, 0, &["Identical", "agent-", "service-"]);
    let key = cluster.hosts[0].certificate().1;
    let ends = [&token, &cluster.token].map(|token| &token[token.len() - 16..]);
    assert_hidden(
        &[file],
        &[PLANTED, ends[0], ends[1], key.lines().nth(2).unwrap()],
    );
}

/// The JSON in this test is what release 0.2.0 writes, plus fields that a later release might add.
#[test]
fn the_recording_of_another_release_has_a_page_and_names_that_release() {
    let header = r#"{"release":"9.1.0","commit":"abc","role":"master","node":"master-7",
        "started":1000,"at":1000,"new":1}"#;
    let stretch = r#"{"until":9000,"inputs":5,"lines":[[2000,"elected <b>\u001b"]],
        "lines_dropped":0,"gauges":[[2000,"leads",1],[3000,"agents",4]]}"#;
    let frames = [
        (b'H', header),
        (b'S', "?"),
        (b'S', ""),
        (b'N', "new"),
        (b'P', stretch),
    ];
    let directory = Directory::new();
    let file = directory.path().join("file");
    let page = directory.path().join("page");
    fs::write(
        &file,
        frames
            .map(|(kind, text)| frame(kind, text.as_bytes()))
            .concat(),
    )
    .unwrap();
    let html = format!("--html={}", page.display());
    replay(&[&html], &file, 3, &["use tepui 9.1.0 (abc)", "5 inputs"]);
    let page = fs::read_to_string(page).unwrap();
    assert!(
        page.contains("master-7") && page.contains("elected &lt;b"),
        "{page}"
    );
    assert!(page.contains("No leader of `tepui service`"), "{page}");
    replay(&[&html, "--from=5s", "--until=end"], &file, 3, &["Wrote"]);
    assert!(
        !fs::read_to_string(directory.path().join("page"))
            .unwrap()
            .contains("elected")
    );
    let save = format!("--save={}", directory.path().join("copy").display());
    let said = ["use tepui 9.1.0", "Nothing was saved"];
    replay(&["--at=end", &save], &file, 3, &said);
    replay(&["--at=1h"], &file, 2, &["outside of the recording"]);
    replay(&["--node=x"], &file, 2, &["no x, but master-7"]);
}
