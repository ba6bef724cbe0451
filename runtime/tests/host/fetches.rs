//! Tests that files are fetched exactly once and completely, and that a failed fetch gives a clear
//! error.

use super::server::{End, Reply, Request, Server};
use super::{Host, sandboxes};
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, amount, little, task};
use crate::support::needs::{available, is_root};
use crate::support::until;
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

/// Builds a task that downloads `uris` into its sandbox and runs the shell command `line`.
fn fetching(name: &str, line: &str, uris: Value) -> Value {
    let mut task = task(name, line, &little());
    task["command"]["uris"] = uris;
    task
}

/// Builds a gzipped tar archive that contains one file, named `inside`.
fn archive() -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("inside"), "yes").unwrap();
    let mut tar = Command::new("tar");
    let packed = tar
        .args(["-czC"])
        .arg(directory.path())
        .arg("inside")
        .output();
    packed.unwrap().stdout
}

/// The sandbox of the task `name`.
fn sandbox(host: &Host, name: &str) -> PathBuf {
    let part = format!("/executors/{name}/");
    let all = sandboxes(&host.path("agent"));
    let own = all
        .into_iter()
        .find(|path| path.to_str().unwrap().contains(&part));
    own.unwrap()
}

/// A task must not be able to fetch another task's files or process data. File permissions alone do
/// not prevent that: all tasks with images run as the same host user, and so do the programs that
/// fetch their files.
#[test]
fn files_and_processes_of_other_tasks_cannot_be_fetched() {
    if !is_root() {
        return;
    }
    let disk = tempfile::tempdir().unwrap();
    let volume = disk.path().join("volumes/roles/web/data");
    fs::create_dir_all(&volume).unwrap();
    fs::write(volume.join("file"), "private").unwrap();
    let mut other = amount("disk", 64.0);
    other["disk"]["source"] = json!({ "type": "PATH", "path": { "root": disk.path() } });
    let resources = json!([amount("cpus", 8.0), amount("mem", 4096.0), other]);
    let host = Host::with_resources(&resources.to_string(), &[]);
    let mut framework = host.framework(false);
    let line = "echo private > file; echo $$ > pid; sleep 1000";
    framework.launch(&[task("victim", line, &little())]);
    framework.until("victim", "TASK_RUNNING");
    let directory = sandbox(&host, "victim");
    let file = directory.join("file");
    until("the victim has started", || {
        directory.join("pid").exists().then_some(())
    });
    let inside = host.processes();
    let sleeping = inside.iter().find(|(_, line)| line.contains("sleep 1000"));
    let environment = format!("/proc/{}/environ", sleeping.unwrap().0);
    let on_disk = volume.join("file").display().to_string();
    let paths = [file.display().to_string(), environment, on_disk];
    for (number, path) in paths.into_iter().enumerate() {
        let thief = format!("thief{number}");
        assert!(fs::exists(&path).unwrap());
        framework.launch(&[fetching(&thief, "true", json!([{ "value": path }]))]);
        let failed = framework.until(&thief, "TASK_FAILED");
        let message = failed["message"].as_str().unwrap();
        assert!(message.contains("cat exited with status 1"), "{message}");
    }
}

#[test]
fn containers_share_one_download() {
    let archive = archive();
    let bytes = archive.len();
    let server = Server::start(move |_| Reply::ok(archive.clone()));
    let host = Host::start(&["--fetcher_cache_size=1MB"]);
    let uri = |cache: bool| {
        let value = format!("http://{}/a.tar.gz", server.address);
        json!([{ "value": value, "cache": cache }])
    };
    let line = "test $(cat inside) = yes && test ! -e a.tar.gz";
    let mut framework = host.framework(false);
    let names: Vec<String> = (0..6).map(|number| format!("t{number}")).collect();
    let tasks = names.iter().map(|name| fetching(name, line, uri(true)));
    framework.launch(&tasks.collect::<Vec<_>>());
    for name in &names {
        framework.until(name, "TASK_FINISHED");
    }
    assert_eq!(server.requests().len(), 1);
    let metric = |name| host.metric(&format!("containerizer/fetcher/{name}"));
    assert_eq!(metric("cache_size_used_bytes"), bytes as f64);
    assert_eq!(metric("cache_size_total_bytes"), f64::from(1 << 20));
    assert_eq!(metric("task_fetches_succeeded"), 6.0);
    // If the cache is not used, the archive itself is also left in the sandbox.
    let line = "test $(cat inside) = yes && test -e a.tar.gz";
    framework.launch(&[fetching("other", line, uri(false))]);
    framework.until("other", "TASK_FINISHED");
    assert_eq!(server.requests().len(), 2);
}

#[test]
fn a_download_continues_without_the_container_that_started_it() {
    let server = Server::start(|request: &Request| {
        let whole = Reply::ok("yes").with("ETag", "\"1\"");
        match request.header("range") {
            "" => whole.cut(2, End::Stall),
            _ => {
                let mut rest = Reply::ok("s").with("Content-Range", "bytes 2-2/3");
                rest.status = 206;
                rest
            }
        }
    });
    let host = Host::start(&[]);
    let uri = json!([{ "value": format!("http://{}/file", server.address), "cache": true }]);
    let mut framework = host.framework(false);
    framework.launch(&[fetching("first", "true", uri.clone())]);
    until("the download has begun", || {
        (host.metric("containerizer/fetcher/cache_size_used_bytes") == 3.0).then_some(())
    });
    until("its first bytes are stored", || {
        let file = fs::read_dir(host.path("agent/fetch")).ok()?.next()?.ok()?;
        (file.metadata().ok()?.len() == 2).then_some(())
    });
    framework.launch(&[fetching("second", "test $(cat file) = yes", uri)]);
    framework.until("second", "TASK_STARTING");
    framework.call("KILL", json!({ "task_id": { "value": "first" } }));
    framework.until("first", "TASK_KILLED");
    framework.until("second", "TASK_FINISHED");
    assert_eq!(server.requests().len(), 2);
}

#[test]
fn a_file_that_does_not_fit_into_the_cache_is_fetched_without_it() {
    let server = Server::start(|_| Reply::ok(vec![b'x'; 5000]));
    for size in ["--fetcher_cache_size=4KB", "--fetcher_cache_size=0B"] {
        let host = Host::start(&[size]);
        let uri = format!("http://{}/file", server.address);
        let uri = json!([{ "value": uri, "cache": true, "executable": true }]);
        let mut framework = host.framework(false);
        let line = "test -x file && test $(wc -c < file) = 5000";
        framework.launch(&[fetching("t", line, uri)]);
        framework.until("t", "TASK_FINISHED");
        assert_eq!(
            host.metric("containerizer/fetcher/cache_size_used_bytes"),
            0.0
        );
    }
}

#[test]
fn a_task_without_its_file_fails_with_the_reason() {
    let server = Server::start(|_| Reply::status(404));
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let uri = format!("http://user:secret@{}/file", server.address);
    let uris = json!([{ "value": uri }]);
    let mut own = fetching("own", "true", json!([]));
    own["executor"] = json!({
        "executor_id": { "value": "e" },
        "framework_id": { "value": framework.id },
        "command": { "value": "true", "uris": uris },
        "resources": little(),
    });
    own.as_object_mut().unwrap().remove("command");
    framework.launch(&[fetching("command", "true", uris), own]);
    let shown = format!("Failed to fetch 'http://{}/file'", server.address);
    for name in ["command", "own"] {
        let failed = framework.until(name, "TASK_FAILED");
        assert_eq!(
            failed["reason"], "REASON_CONTAINER_LAUNCH_FAILED",
            "{failed}"
        );
        let message = failed["message"].as_str().unwrap();
        assert!(
            message.starts_with("Failed to launch container: "),
            "{message}"
        );
        assert!(
            message.contains(&shown) && message.contains("404"),
            "{message}"
        );
    }
    assert_eq!(
        host.metric("containerizer/fetcher/task_fetches_failed"),
        2.0
    );
}

/// A host whose agent has these programs first in its `PATH`.
fn with_programs(programs: &[(&str, &str)]) -> Host {
    let mut cluster = Cluster::start(1, 0);
    fs::set_permissions(cluster.directory(), Permissions::from_mode(0o755)).unwrap();
    let own = cluster.path("programs");
    fs::create_dir(&own).unwrap();
    for (name, text) in programs {
        let path = own.join(name);
        fs::write(&path, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    let others = std::env::var("PATH").unwrap();
    let paths = format!("{}:{others}", own.display());
    let adapt = |mut agent: Command| {
        agent.env("PATH", &paths).env("AWS_PROFILE", "own");
        agent.env("AWS_SECRET_ACCESS_KEY", "unlisted");
        agent.env("HADOOP_CONF_DIR", "/conf");
        agent.env("TEPUI_HADOOP_VARIABLES", "AWS_PROFILE");
        agent
    };
    cluster.add_agent_with(adapt, &[super::RESOURCES]);
    Host(cluster)
}

#[test]
fn a_program_that_extracts_writes_only_in_the_sandbox() {
    if !tepui_isolation::fence::is_available() {
        return tepui_needs::skip("the kernel has no Landlock");
    }
    let outside = tempfile::tempdir().unwrap();
    fs::set_permissions(outside.path(), Permissions::from_mode(0o777)).unwrap();
    let [archive, file] = ["a.tar", "file"].map(|name| outside.path().join(name));
    fs::write(&archive, "").unwrap();
    let write = format!("echo $0 >>{}", file.display());
    let host = with_programs(&[("tar", &format!("({write}) 2>refusal; true"))]);
    let mut framework = host.framework(false);
    // The extraction must be denied this write. The task runs as the same user but is not confined,
    // so the same write succeeds there.
    let line = format!("grep -q denied refusal && {write}");
    framework.launch(&[fetching("t", &line, json!([{ "value": archive }]))]);
    framework.until("t", "TASK_FINISHED");
    assert_eq!(fs::read_to_string(file).unwrap().lines().count(), 1);
}

#[test]
fn other_programs_fetch_what_the_agent_cannot() {
    // The fake `curl` simulates a connection that breaks after two bytes, and sends the rest when
    // the download is resumed.
    let curl = "test -z $AWS_PROFILE && grep -q 'url = \"ftp://h/f\"' && case \"$*\" in \
                *'--continue-at 0 '*) printf ab; exit 18;; *'-at 2 '*) printf c;; *) exit 1;; esac";
    let hadoop = "test \"$* $HADOOP_CONF_DIR $AWS_PROFILE$AWS_SECRET_ACCESS_KEY\" = \
                  'fs -cat hdfs://h/g /conf own' && printf def";
    let host = with_programs(&[("curl", curl), ("hadoop", hadoop)]);
    let mut framework = host.framework(false);
    let uris = json!([{ "value": "ftp://h/f" }, { "value": "hdfs://h/g", "cache": true }]);
    let line = "test $(cat f)$(cat g) = abcdef";
    framework.launch(&[fetching("t", line, uris)]);
    framework.until("t", "TASK_FINISHED");
    let stderr = fs::read_to_string(sandbox(&host, "t").join("stderr")).unwrap();
    assert!(
        stderr.contains("Fetching ftp://h/f: curl exited"),
        "{stderr}"
    );
    unsupported(&mut framework);
}

fn unsupported(framework: &mut Framework) {
    framework.launch(&[fetching("u", "true", json!([{ "value": "relative" }]))]);
    let failed = framework.until("u", "TASK_FAILED");
    let message = failed["message"].as_str().unwrap();
    assert!(message.contains("--frameworks_home"), "{message}");
}

#[test]
fn a_fetch_ends_at_the_quota_of_its_task() {
    // A fake `tar` that never finishes.
    let tar = "head -c 3000000 /dev/urandom > large; exec sleep 1000";
    let host = with_programs(&[("tar", tar)]);
    let server = Server::start(|_| Reply::ok("small"));
    let uris = json!([{ "value": format!("http://{}/a.tar", server.address) }]);
    let mut bomb = fetching("t", "true", uris);
    bomb["resources"] = json!([little(), vec![amount("disk", 1.0)]].concat());
    let mut framework = host.framework(false);
    framework.launch(&[bomb]);
    let failed = framework.until("t", "TASK_FAILED");
    let message = failed["message"].as_str().unwrap();
    assert!(message.contains("exceeds its quota (1MB)"), "{message}");
}

#[test]
fn the_contents_of_an_archive_decide_how_it_is_extracted() {
    if !available(&["python3", "unzip", "xz", "bzip2", "zstd"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    // Use backslashes in the archive's paths, as Windows tools do.
    let zip = "import zipfile; i = zipfile.ZipInfo('in\\\\7'); i.create_system = 0; \
               z = zipfile.ZipFile('7.tar', 'w'); z.writestr(i, ''); z.close()";
    let script = "mkdir in && pack() { touch in/$1 && tar -c in/$1 | $2 > $1.$3; } && \
                  pack 1 gzip tar && pack 2 cat tar.gz && pack 3 xz tgz && pack 4 bzip2 zip && \
                  pack 5 zstd txz && pack 6 'xz -Flzma' tar && python3 -c \"$0\" && rm -r in";
    let mut shell = Command::new("sh");
    let made = shell
        .args(["-c", script, zip])
        .current_dir(&directory)
        .status();
    assert!(made.unwrap().success());
    let path = directory.path().to_owned();
    let server =
        Server::start(move |request| Reply::ok(fs::read(path.join(&request.path[1..])).unwrap()));
    let uris = fs::read_dir(&directory).unwrap().map(|entry| {
        let name = entry.unwrap().file_name().into_string().unwrap();
        json!({ "value": format!("http://{}/{name}", server.address) })
    });
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "cd in && test \"$(echo *)\" = '1 2 3 4 5 6 7'";
    framework.launch(&[fetching("t", line, uris.collect())]);
    framework.until("t", "TASK_FINISHED");
}

#[test]
fn addresses_and_redirects_may_have_any_letters() {
    let server = Server::start(|request| {
        let to = |location| Reply::status(302).with("Location", location);
        match request.path.as_str() {
            "/a/gr%C3%BCn%201.txt" => to("../b/my blå"),
            "/b/my%20bl%C3%A5" => to("c?from=http://a.test/"),
            "/b/c?from=http://a.test/" => Reply::ok("yes"),
            _ => Reply::status(404),
        }
    });
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let uris = json!([{ "value": format!("http://{}/a/grün 1.txt", server.address) }]);
    framework.launch(&[fetching("t", "test $(cat 'grün 1.txt') = yes", uris)]);
    framework.until("t", "TASK_FINISHED");
}
