//! Tests `tepui queue` on real processes.

use crate::support::cluster::{Cluster, leader_of};
use crate::support::{tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// `tepui` with the words of `line`, and then `command` after `--` unless that is empty.
fn command(cluster: &Cluster, line: &str, command: &str) -> Command {
    let mut tepui = tepui();
    tepui.args(line.split(' ')).arg(cluster.master_flag());
    if !command.is_empty() {
        tepui.args(["--", command]);
    }
    tepui.env("USER", "ana").env_remove("SUDO_USER");
    tepui.env("XDG_CONFIG_HOME", cluster.directory());
    tepui
}

/// Asserts the exit code, and returns standard output followed by standard error.
#[track_caller]
fn ends(mut command: Command, code: i32) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn until_queue(cluster: &Cluster) {
    until("the leader lists the scheduler", || {
        let output = command(cluster, "queue", "").output().unwrap();
        output.status.success().then_some(())
    });
}

fn shown(cluster: &Cluster, id: &str) -> Value {
    let show = command(cluster, &format!("queue show {id} --json"), "");
    serde_json::from_str(&ends(show, 0)).unwrap()
}

#[test]
fn the_failed_members_of_an_array_run_again() {
    let cluster = Cluster::start(1, 1);
    let _cron = cluster.cron(&[]);
    until_queue(&cluster);
    let run = |line: &str, code| ends(command(&cluster, line, ""), code);
    let script = cluster.path("render.sh");
    let text = "#!/bin/sh\necho \"frame $TEPUI_ARRAY_INDEX of $1\"\n\
                [ $TEPUI_ARRAY_INDEX.$TEPUI_ATTEMPT != 2.1 ]\n";
    // As an editor on Windows saves it.
    fs::write(&script, text.replace('\n', "\r\n")).unwrap();
    let submit = format!("queue submit --array 1-3 --key film {}", script.display());
    assert_eq!(ends(command(&cluster, &submit, "a 'film'"), 0), "1\n");
    let repeated = ends(command(&cluster, &submit, "a 'film'"), 0);
    assert!(repeated.contains("already submitted, as 1"), "{repeated}");
    let other = ends(command(&cluster, &submit, "another"), 1);
    assert!(other.contains("other content"), "{other}");

    let failed = run("queue wait 1", 1);
    assert!(failed.contains("2 succeeded, 1 failed"), "{failed}");
    assert_eq!(shown(&cluster, "1")["indices"]["failed"], "2");
    assert_eq!(run("logs 1.3", 0), "frame 3 of a 'film'\n");
    assert!(run("logs q1", 3).contains("name one member"));
    run("queue retry 1", 0);
    run("queue wait 1", 0);
    let members = shown(&cluster, "1")["members"].clone();
    let attempts = [0, 1, 2].map(|index| members[index]["attempts"].as_u64().unwrap());
    assert_eq!(attempts, [1, 2, 1]);
    let list = run("queue", 0);
    assert!(list.contains("render") && list.contains("ana"), "{list}");
    assert!(run("queue retry 1", 1).contains("no member that failed"));
    assert!(run("queue cancel 1 --yes", 0).contains("had already finished"));
    run("queue show 9", 3);
    assert!(run("logs q9", 3).contains("there is no submission 9"));
    assert!(run("logs q1.9", 3).contains("there is no member 1.9"));
    assert!(run("why q9", 3).contains("there is no submission 9"));

    let huge = ends(command(&cluster, "queue submit --cpus 500", "true"), 0);
    assert!(huge.contains("and the cluster has 0"), "{huge}");
    let single = command(&cluster, "queue submit --wait", "echo out; exit 7");
    assert!(ends(single, 7).starts_with("out\n"));
}

#[test]
fn a_drain_repeats_members_and_jobs_with_retries_but_no_one_off_command() {
    let cluster = Cluster::start(1, 1);
    let cron = cluster.cron(&[]);
    until_queue(&cluster);
    // Each script adds a line to its file. Only its first start waits to be killed.
    let starts = |name: &str| fs::read_to_string(cluster.path(name)).unwrap_or_default();
    let script = |name: &str| {
        let file = cluster.path(name);
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        let file = file.display();
        format!("echo >> {file}; [ $(wc -l < {file}) -gt 1 ] || sleep 600; exit 130")
    };
    let job = json!({
        "name": "job", "command": script("job"), "manual": true, "retries": 1, "retryDelay": 0,
    });
    cron.api.post("/scheduler/iso8601", &job).expect(204);
    ends(command(&cluster, "run --job job --no-wait", ""), 0);
    ends(command(&cluster, "queue submit", &script("member")), 0);
    let mut once = command(&cluster, "run", &script("once"));
    let once = once.stderr(Stdio::piped()).spawn().unwrap();
    until("all three run", || {
        (["job", "member", "once"].map(starts) == ["\n"; 3]).then_some(())
    });

    let status = cron.api.get("/scheduler/status/job").json();
    let agent = status["runs"][0]["attempts"][0]["agentId"]
        .as_str()
        .unwrap();
    let run = |line: &str, code| ends(command(&cluster, line, ""), code);
    run(&format!("drain {agent} --yes --wait"), 0);
    let once = once.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&once.stderr);
    assert_eq!(once.status.code(), Some(143), "{errors}");
    assert!(errors.contains("was drained"), "{errors}");

    run(&format!("reactivate {agent} --yes"), 0);
    run("queue wait 1", 130);
    let status = cron
        .api
        .until("/scheduler/status/job", "it ends", |status| {
            status["runs"] == json!([])
        });
    let attempts = status["lastRun"]["attempts"].as_array().unwrap();
    let endings = Vec::from_iter(attempts.iter().map(|attempt| &attempt["ending"]));
    assert_eq!(endings, ["preempted", "failed", "failed"], "{status}");
    assert_eq!(attempts[2]["exit"], 130);
    assert_eq!(attempts[2]["message"], "Command exited with status 130");
    assert_eq!(starts("once"), "\n");
}

#[test]
fn waiting_work_says_when_it_starts_and_a_wait_outlasts_the_leaders() {
    let mut cluster = Cluster::start(3, 1);
    let mut instances = [cluster.cron(&[]), cluster.cron(&[])];
    until_queue(&cluster);
    let submit = "queue submit --cpus 8 --time 1h";
    ends(command(&cluster, submit, "sleep 600"), 0);
    until("the first runs", || {
        (shown(&cluster, "1")["status"] == "running").then_some(())
    });
    ends(command(&cluster, submit, "echo second"), 0);
    until("the second has an expected start", || {
        let why = ends(command(&cluster, "why 2", ""), 0);
        why.contains("Expected start").then_some(())
    });
    let name = shown(&cluster, "2")["name"].as_str().unwrap().to_owned();
    for verb in ["why", "logs"] {
        let advice = ends(command(&cluster, &format!("{verb} {name}"), ""), 3);
        assert!(advice.contains("`tepui why q2`"), "{advice}");
    }
    let status = ends(command(&cluster, "status", ""), 0);
    assert!(status.contains("Queue: 1 running, 1 waiting"), "{status}");
    ends(command(&cluster, "queue wait 2 --timeout 1ms", ""), 124);

    let mut wait = command(&cluster, "queue wait 2", "");
    let waiting = wait.stdout(Stdio::piped()).spawn().unwrap();
    instances[leader_of(&instances)].kill();
    let leader = cluster.leader();
    cluster.masters[leader].kill();
    until("the new leaders cancel the first", || {
        let output = command(&cluster, "queue cancel 1 --yes", "").output();
        output.unwrap().status.success().then_some(())
    });
    let output = waiting.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(output.stdout, b"second\n");
    let cancelled = ends(command(&cluster, "queue wait 1", ""), 1);
    assert!(cancelled.contains("was cancelled"), "{cancelled}");
}

#[test]
fn an_empty_image_starts_no_command_on_the_host() {
    let cluster = Cluster::start(1, 1);
    let _cron = cluster.cron(&[]);
    until_queue(&cluster);
    for line in ["run --image=", "queue submit --image="] {
        let refusal = ends(command(&cluster, line, "true"), 2);
        assert!(refusal.contains("--image"), "{refusal}");
    }
    let file = cluster.path("job.json");
    let job = json!({ "name": "j", "command": "true", "container": { "image": "" } });
    fs::write(&file, job.to_string()).unwrap();
    let refusal = ends(command(&cluster, &format!("run {}", file.display()), ""), 1);
    assert!(refusal.contains("without its container"), "{refusal}");
}

#[test]
fn missing_output_is_neither_a_success_nor_a_failure_of_the_command() {
    let cluster = Cluster::start(1, 1);
    let _cron = cluster.cron(&[]);
    until_queue(&cluster);
    // The file grows by a gigabyte at once, so rotation deletes output before it can be read.
    let script = "truncate -s 1G stdout; until test -e stdout.4; do sleep 0.02; done";
    let submit = "queue submit --env=TEPUI_OUTPUT_FILE_SIZE=4KB";
    for (id, end, expected) in [(1, "true", 123), (2, "exit 3", 3)] {
        ends(command(&cluster, submit, &format!("{script}; {end}")), 0);
        let said = ends(command(&cluster, &format!("queue wait {id}"), ""), expected);
        assert!(said.contains("no longer kept"), "{said}");
    }
    for line in ["run", "queue submit --wait"] {
        let mut to_a_full_disk = command(&cluster, line, "seq 10000; sleep 1");
        to_a_full_disk.stdout(fs::File::create("/dev/full").unwrap());
        ends(to_a_full_disk, 123);
    }
}
