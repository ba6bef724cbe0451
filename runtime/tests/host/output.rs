//! Tests that the output files of tasks are rotated, and that readers can follow the output across
//! rotations.

use super::disk::{replace, restart};
use super::docker::docker;
use super::images::image;
use super::installed::Registry;
use super::{Host, RESOURCES, sandboxes};
use crate::support::framework::{Framework, amount, default_executor, little, task};
use crate::support::needs::{available, has_node, is_root};
use crate::support::{http_get, http_json, tepui, until};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_testkit::docker::Engine;
use tepui_testkit::node::Running;

const FILE_BYTES: usize = 64 << 10;

/// A task that writes numbered lines on request.
struct Writer {
    sandbox: PathBuf,
    requests: usize,
    /// Everything that the task has written so far.
    written: String,
}

/// Builds the task that a [`Writer`] controls. When the task's output is rotated, three old files
/// are retained.
fn writer(seq: &str) -> Value {
    let line = format!(
        "cd $MESOS_SANDBOX; touch ready; i=1; while :; do until test -e $i; do sleep 0.02; done; \
         {seq} $(cat $i); i=$((i+1)); done"
    );
    let mut task = task("t", &line, &[little(), vec![amount("disk", 1.0)]].concat());
    task["command"]["environment"] = json!({ "variables": [
        { "name": "CONTAINER_LOGGER_MAX_STDOUT_SIZE", "value": "64KB" },
        { "name": "TEPUI_OUTPUT_OLD_FILES", "value": "3" },
    ] });
    task
}

impl Writer {
    fn launch(host: &Host, framework: &mut Framework, task: Value) -> Writer {
        framework.launch(&[task]);
        framework.until("t", "TASK_RUNNING");
        Writer::at(sandboxes(&host.path("agent")).remove(0))
    }

    fn at(sandbox: PathBuf) -> Writer {
        until("the task runs", || {
            sandbox.join("ready").exists().then_some(())
        });
        Writer {
            sandbox,
            requests: 0,
            written: String::new(),
        }
    }

    fn write(&mut self, lines: RangeInclusive<u32>) {
        self.requests += 1;
        let new = self.sandbox.join("new");
        fs::write(&new, format!("{} {}", lines.start(), lines.end())).unwrap();
        fs::rename(new, self.sandbox.join(self.requests.to_string())).unwrap();
        self.written.extend(lines.map(|line| format!("{line}\n")));
    }

    /// The offset of the oldest byte of output that rotation has not deleted yet.
    fn first(&self) -> usize {
        ((self.written.len() - 1) / FILE_BYTES).saturating_sub(3) * FILE_BYTES
    }

    fn until_rotated(&self) {
        let end = (self.written.len() - 1) / FILE_BYTES * FILE_BYTES;
        let newest = &self.written[end - FILE_BYTES..end];
        until("the output is rotated", || {
            let old = fs::read_to_string(self.sandbox.join("stdout.1")).ok()?;
            let blocks = fs::metadata(self.sandbox.join("stdout")).ok()?.blocks();
            (old == newest && blocks * 512 <= 2 * FILE_BYTES as u64).then_some(())
        });
        assert!(!self.sandbox.join("stdout.4").exists());
    }

    fn url(&self, what: &str, query: &str) -> String {
        let sandbox = self.sandbox.display();
        format!("/files/{what}?path={sandbox}/stdout{query}")
    }

    /// Waits until the agent returns exactly the output that rotation has kept.
    fn until_served(&self, host: &Host) {
        let first = self.first();
        let all = &self.written;
        let kept = match first {
            0 => all.clone(),
            _ => format!(
                "[{first} bytes of output are no longer kept]\n{}",
                &all[first..]
            ),
        };
        until("the download has all that is kept", || {
            (http_get(host.agent(), &self.url("download", ""))? == kept.as_bytes()).then_some(())
        });
        let size = http_json(host.agent(), &self.url("read", "&offset=-1")).unwrap();
        assert_eq!(size["offset"], all.len());
    }
}

fn until_ends_with(path: &Path, end: &str) -> String {
    until("the follower has the last line", || {
        fs::read_to_string(path)
            .ok()
            .filter(|text| text.ends_with(end))
    })
}

#[test]
fn a_follower_gets_every_line_once_or_is_told_what_it_has_missed() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let mut writer = Writer::launch(&host, &mut framework, writer("seq"));
    let shown = host.path("shown");
    let mut logs = tepui();
    logs.args(["logs", "-f", "t"])
        .env("TEPUI_MASTER", host.master());
    logs.stdout(File::create(&shown).unwrap());
    let follower = Running::start(&mut logs, &host.path("follower.log"));
    for lines in [1..=10, 11..=30_000, 30_001..=60_000, 60_001..=85_000] {
        let last = format!("\n{}\n", lines.end());
        writer.write(lines);
        assert!(until_ends_with(&shown, &last) == writer.written);
    }
    assert_eq!(follower.log_text(), "");

    host.agents[0].kill();
    writer.write(85_001..=300_000);
    writer.until_rotated();
    replace(&mut host, &[RESOURCES]);
    let shown = until_ends_with(&shown, "\n300000\n");
    let (before, after) = shown.split_once("\n85000\n").unwrap();
    assert!(writer.written.starts_with(before));
    assert!(writer.written.ends_with(&format!("\n{after}")));
    let missed = writer.written.len() - shown.len();
    let told = follower.log_text();
    assert!(
        told.contains(&format!("t: missed {missed} bytes")),
        "{told}"
    );
    writer.until_served(&host);
    readers_are_told(&host, &framework, &writer);

    // The new agent's watchdog continues the rotation.
    writer.write(300_001..=400_000);
    writer.until_rotated();
}

fn readers_are_told(host: &Host, framework: &Framework, writer: &Writer) {
    let first = writer.first();
    let read = |query: &str| http_json(host.agent(), &writer.url("read", query)).unwrap();
    let exact = read("&offset=5&length=100&exact=true");
    assert_eq!(
        (&exact["offset"], &exact["missed"]),
        (&json!(first), &json!(first - 5))
    );
    assert_eq!(exact["data"], writer.written[first..first + 100]);
    // This client computes offsets only by adding lengths, as Mesos' web UI does.
    let mut text = String::new();
    while text.len() < writer.written.len() {
        let part = read(&format!("&offset={}", text.len()));
        assert!(part["offset"].as_u64().unwrap() >= text.len() as u64);
        text += part["data"].as_str().unwrap();
    }
    assert!(text.starts_with(&format!("\n[{first} bytes of output are no longer kept]")));
    assert!(text[first..] == writer.written[first..]);
    let page = format!("/ui/tasks/{}/t/log?offset=0", framework.id);
    let page = String::from_utf8(http_get(host.master(), &page).unwrap()).unwrap();
    assert!(page.contains(&format!("The {first} bytes of output before")));
    let last = host.run(0, &["logs", "t", "-n", "1000000"]);
    let (_, kept) = writer.written[first..].split_once('\n').unwrap();
    assert!(last.stdout == kept.as_bytes());
    assert!(String::from_utf8_lossy(&last.stderr).contains("no longer kept"));
}

#[test]
fn the_web_ui_follows_and_shows_what_it_has_missed() {
    if !has_node() {
        return;
    }
    let mut host = Host::start(&[]);
    let mut framework = host.framework(true);
    let mut writer = Writer::launch(&host, &mut framework, writer("seq"));
    let shown = host.path("shown");
    let mut node = Command::new("node");
    let task = format!("http://{}/tepui/v1/tasks/{}/t", host.master(), framework.id);
    node.current_dir(env!("CARGO_MANIFEST_DIR"));
    node.args(["tests/host/tail.mjs", "ui/assets/tail.js", &task]);
    let _page = Running::start(node.arg(&shown), &host.path("page.log"));
    for lines in [1..=10, 11..=30_000] {
        let last = format!("\n{}\n", lines.end());
        writer.write(lines);
        assert!(until_ends_with(&shown, &last) == writer.written);
    }
    let before = writer.written.clone();
    host.agents[0].kill();
    writer.write(30_001..=100_000);
    writer.until_rotated();
    replace(&mut host, &[RESOURCES]);
    let missed = writer.first() - before.len();
    let kept = &writer.written[writer.first()..];
    let all = format!("{before}\n[{missed} bytes of output are no longer kept]\n{kept}");
    assert!(until_ends_with(&shown, "\n100000\n") == all);
}

#[test]
fn kept_output_does_not_count_for_the_disk_of_a_task() {
    let host = Host::start(&[
        "--container_disk_watch_interval=50ms",
        "--output_file_size=1MB",
    ]);
    let mut framework = host.framework(false);
    let resources = [little(), vec![amount("disk", 1.0)]].concat();
    let write = "head -c 9000000 /dev/zero; head -c 9000000 /dev/zero >&2";
    let line = format!("{write}; until test -e stderr.4 -a -e ../end; do sleep 0.02; done");
    framework.launch(&[task("single", &line, &resources)]);
    framework.launch_group(
        &default_executor("group"),
        &[task("inner", &line, &resources)],
    );
    // Without rotation, the same output gets a task killed.
    let mut whole = task("whole", &format!("{write}; sleep 1000"), &resources);
    whole["command"]["environment"] =
        json!({ "variables": [{ "name": "TEPUI_OUTPUT_FILE_SIZE", "value": "0" }] });
    framework.launch(&[whole]);
    let failed = framework.until("whole", "TASK_FAILED");
    assert_eq!(failed["reason"], "REASON_CONTAINER_LIMITATION_DISK");
    for (id, end) in [("single", "../end"), ("group", "containers/end")] {
        let part = format!("/executors/{id}/");
        until("the task has its sandbox", || {
            let mut all = sandboxes(&host.path("agent")).into_iter();
            let sandbox = all.find(|path| path.to_str().unwrap().contains(&part))?;
            fs::write(sandbox.join(end), "").ok()
        });
        framework.until(&id.replace("group", "inner"), "TASK_FINISHED");
    }
}

#[test]
fn a_task_from_before_the_rotation_keeps_all_its_output() {
    let mut host = Host::start(&["--output_file_size=0"]);
    let mut framework = host.framework(true);
    let mut plain = writer("seq");
    plain["command"]["environment"] = json!({});
    let mut writer = Writer::launch(&host, &mut framework, plain);
    restart(&mut host, "--output_file_size=4KB");
    writer.write(1..=20_000);
    writer.until_served(&host);
    let line = "seq 20000; until test -e stdout.1; do sleep 0.02; done";
    framework.launch(&[task("new", line, &little())]);
    framework.until("new", "TASK_FINISHED");
    assert!(fs::read_to_string(writer.sandbox.join("stdout")).unwrap() == writer.written);
}

#[test]
fn execute_delivers_all_output_unless_rotation_is_requested() {
    let host = Host::start(&["--output_file_size=4KB"]);
    let line = "head -c 20000000 /dev/zero";
    let arguments = ["execute", "--master", host.master(), "--command", line];
    let done = tepui().args(arguments).output().unwrap();
    assert_eq!(done.stdout.len(), 20_000_000);
}

#[test]
fn execute_reports_the_output_that_it_has_missed() {
    let host = Host::start(&["--output_file_size=4KB"]);
    let mut execute = tepui();
    // Grow the file by a gigabyte at once, so that rotation deletes output before the reader can
    // get it.
    let line = "truncate -s 1G stdout; until test -e stdout.4; do sleep 0.02; done; echo; echo end";
    execute.args(["execute", "--master", host.master(), "--command", line]);
    let done = execute
        .arg("--env=TEPUI_OUTPUT_FILE_SIZE=4KB")
        .output()
        .unwrap();
    assert!(done.status.success() && done.stdout.ends_with(b"\nend\n"));
    let told = String::from_utf8_lossy(&done.stderr);
    assert!(
        told.contains("bytes of stdout that are no longer kept"),
        "{told}"
    );
}

#[test]
fn the_output_of_docker_engine_is_rotated_and_continues_after_a_restart() {
    if !is_root() || !available(&["dockerd", "docker-registry", "umoci", "skopeo", "curl"]) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let mut host = Host::start(&[&socket, "--task_users=ordinary"]);
    let mut framework = host.framework(true);
    let mut task = writer("busybox seq");
    task["container"] = docker(&image(&registry));
    let mut writer = Writer::launch(&host, &mut framework, task);
    writer.write(1..=60_000);
    writer.until_rotated();
    writer.until_served(&host);
    host.agents[0].kill();
    writer.write(60_001..=70_000);
    restart(&mut host, &socket);
    writer.until_served(&host);
    framework.call("KILL", json!({ "task_id": { "value": "t" } }));
    framework.until("t", "TASK_KILLED");
}

#[test]
fn the_sandbox_of_a_job_has_a_path_that_works_in_shell_lines() {
    let mut host = Host::start(&[]);
    let mut framework = host.framework(false);
    let id = "ct:1:0:a b:$c";
    let line = "mkdir bin && cp /bin/echo bin/tool && test $(pwd -P) = $MESOS_SANDBOX && \
                PATH=$MESOS_SANDBOX/bin:$PATH tool $MESOS_SANDBOX";
    framework.launch(&[task(id, line, &little())]);
    framework.until(id, "TASK_FINISHED");
    let sandbox = host.says(0, &["logs", id]);
    let by_path = format!("/files/download?path={}/stdout", sandbox.trim());
    assert_eq!(
        http_get(host.agent(), &by_path).unwrap(),
        sandbox.as_bytes()
    );
    let usual = sandboxes(&host.path("agent")).remove(0);
    assert!(
        usual
            .to_str()
            .unwrap()
            .contains(&format!("/executors/{id}/"))
    );
    restart(&mut host, "--gc_delay=0secs");
    until("the directory and the link are gone", || {
        let mut left = fs::read_dir(host.path("agent/slaves")).ok()?;
        left.next().is_none().then_some(())
    });
}
