//! Tests logs, one-off commands and the first command on a joined host, as an operator types them.

use super::commands::{ends, holder, says};
use super::init::{contains, run_app};
use crate::support::secure::SecureCluster;
use crate::support::{Running, processes_with, tepui, until};
use nix::sys::signal::Signal;
use serde_json::json;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::SystemTime;
use tepui_api::schedulers::instant;

/// Starts two instances of `/shop/api`, which have a secret.
fn shop(cmd: &str) -> SecureCluster {
    let cluster = SecureCluster::start(&["--set=service.task_min_uptime=0"]);
    for list in ["apps", "jobs"] {
        until("the scheduler is found", || {
            cluster.run(&[list]).status.success().then_some(())
        });
    }
    let value = cluster.path("value");
    fs::write(&value, "sesame").unwrap();
    cluster.says(&[
        "secret",
        "set",
        "shop/db",
        "--file",
        value.to_str().unwrap(),
    ]);
    let app = json!({
        "id": "/shop/api", "instances": 2, "cmd": cmd, "cpus": 0.1, "mem": 32,
        "env": { "MODE": "live", "PASSWORD": { "secret": "db" } },
        "secrets": { "db": { "source": "shop/db" } },
    });
    run_app(&cluster, &app);
    cluster
}

#[test]
fn lines_have_the_times_at_which_they_were_written() {
    // The task prints its own clock, and waits for a file before it crashes.
    let cluster = shop(
        "date +%s%3N; until [ -e crash ]; do sleep 0.1; done; \
         date +%s%3N >&2; printf 'out of luck' >&2; exit 7",
    );
    let operator = || cluster.command();
    // The exit code is ignored, because the task may end before `touch` does.
    let touched = cluster.run(&["exec", "/shop/api", "--", "touch", "crash"]);
    let chosen = String::from_utf8(touched.stderr).unwrap();
    contains(&chosen, "one of 2 tasks of /shop/api");
    let line = "logs /shop/api --previous --both --timestamps";
    let output = until("the instance has ended", || {
        let output = operator().args(line.split(' ')).output().unwrap();
        output.status.success().then_some(output)
    });
    let text = String::from_utf8(output.stdout).unwrap();
    contains(&text, "Z out of luck");
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let clocks = lines.filter_map(|(time, text)| Some((time, text.parse::<u64>().ok()?)));
    let clocks = Vec::from_iter(clocks);
    assert!(clocks.len() == 2 && clocks[0].1 < clocks[1].1, "{text}");
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    for (time, own) in clocks {
        let shown = instant(time).expect(&text).0;
        assert!(shown.abs_diff(own) < 2_000, "{text}");
        assert!(u128::from(shown) <= now, "{text}");
    }
    let ended = String::from_utf8(output.stderr).unwrap();
    let id = ended.split(' ').next().unwrap();
    contains(&chosen, id);
    assert!(!says(operator(), &format!("ls {id}")).contains(".times"));
}

#[test]
fn a_migration_needs_only_the_permissions_for_its_app() {
    let cluster = shop("exec sleep 600");
    let principal = |name: &str, permissions: &str| {
        let add = format!("principal add {name} --may deploy {permissions}");
        says(cluster.command(), &add)
    };
    let ci = principal("ci", "--apps /shop/api --secrets shop/%");
    let migrate = |token: &str, line: &str| {
        let mut command = holder(&cluster, token);
        command.args(["run", "--app", "/shop/api", "--", line]);
        command
    };
    let line = r"echo $MODE $PASSWORD; printf '\377end'; echo warning >&2; exit 3";
    let output = migrate(&ci, line).output().unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert_eq!(output.stdout, b"live sesame\n\xffend", "{output:?}");
    contains(&String::from_utf8_lossy(&output.stderr), "\nwarning\n");
    fs::write(cluster.path("dump"), "select 1;").unwrap();
    let dump = fs::File::open(cluster.path("dump")).unwrap();
    let output = migrate(&ci, "true").stdin(dump).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    contains(&errors, "does not get your standard input");
    for token in [
        principal("no-secret", "--apps /shop/api"),
        principal("no-app", "--apps /bank/% --jobs % --secrets %"),
    ] {
        let output = migrate(&token, "true").output().unwrap();
        assert_eq!(output.status.code(), Some(5), "{output:?}");
    }

    let seconds = format!("1000.{}", std::process::id());
    let mut endless = migrate(&ci, &format!("echo begun; exec sleep {seconds}"));
    let mut running = Running::start(endless.stdout(Stdio::piped()), &cluster.path("run.log"));
    let mut lines = BufReader::new(running.child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "begun");
    running.signal(Signal::SIGINT);
    assert_eq!(running.wait(), 130);
    until("the command is gone", || {
        processes_with(&seconds).is_empty().then_some(())
    });
    assert_eq!(cluster.says(&["jobs", "--json"]).trim(), "");
    let tasks = cluster.says(&["tasks", "task:tepui-run", "-o", "name"]);
    assert_eq!(tasks.lines().count(), 3, "each ran once: {tasks}");
}

#[test]
fn a_host_that_has_joined_prints_the_login() {
    let cluster = SecureCluster::start(&[]);
    let newcomer = || {
        let mut command = tepui();
        command.env("XDG_CONFIG_HOME", cluster.path("newcomer"));
        command.env("TEPUI_WORK_DIR", &cluster.hosts[0].node.work_dir);
        command
    };
    let status = format!("status --master {}", cluster.master());
    let (_, errors) = ends(newcomer(), &status, 5);
    let (_, login) = errors.split_once("Run once: tepui ").expect(&errors);
    says(newcomer(), login);
    says(newcomer(), "tasks");
}
