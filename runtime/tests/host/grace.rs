//! Tests that in every kind of container, all processes get the grace period, and none of their
//! output is lost.

use super::docker::docker;
use super::images::{container, image, is_possible};
use super::installed::Registry;
use super::{Host, sandboxes, through};
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::needs::{available, is_root};
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_testkit::docker::Engine;

/// A shell that exits immediately on SIGTERM, with two children: a program that takes a while to
/// exit, and a daemon outside the shell's process group. Both sleep in short steps, because a
/// `sleep` that starts just after the signal does not receive it.
const SLOW: &str = "cd $MESOS_SANDBOX; \
    (busybox setsid sh -c 'trap \"echo daemon; exit\" TERM; touch a; \
        while :; do sleep 0.1; done' &); \
    sh -c 'trap \"sleep 0.3; echo saved; exit\" TERM; touch b; while :; do sleep 0.1; done'; \
    echo continued";

const REOPENING: &str = "echo one; echo two > /dev/stdout; echo three | cat > /proc/self/fd/1; \
    echo four; echo e1 >&2; echo e2 > /dev/stderr; echo e3 >&2";

/// One container configuration that these tests run a task in.
struct Kind {
    name: &'static str,
    container: Option<Value>,
    user: Option<&'static str>,
    is_in_group: bool,
}

impl Kind {
    fn new(name: &'static str, container: Option<Value>) -> Kind {
        Kind {
            name,
            container,
            user: None,
            is_in_group: false,
        }
    }

    /// Launches a task of this kind that runs the shell command `line`, and returns the path of its
    /// sandbox. The task is named after the kind.
    fn launch(&self, host: &Host, framework: &mut Framework, line: &str) -> PathBuf {
        let mut task = task(self.name, line, &little());
        // Use a grace period far longer than the test's timeout, so that the test cannot pass by
        // waiting it out.
        task["kill_policy"] = json!({ "grace_period": { "nanoseconds": 900_000_000_000_u64 } });
        if let Some(container) = &self.container {
            task["container"] = container.clone();
        }
        if let Some(user) = self.user {
            task["command"]["user"] = json!(user);
        }
        match self.is_in_group {
            true => framework.launch_group(&default_executor(self.name), &[task]),
            false => framework.launch(&[task]),
        }
        let part = format!("/executors/{}/", self.name);
        let sandbox = until("the task has a sandbox", || {
            let mut all = sandboxes(&host.path("agent")).into_iter();
            all.find(|path| path.to_str().unwrap().contains(&part))
        });
        match self.is_in_group {
            true => sandbox.join("tasks").join(self.name),
            false => sandbox,
        }
    }
}

/// Runs an agent as a non-root user. That user may read all files, because the binary may be in
/// root's home directory.
fn as_ordinary_user(agent: &Command) -> Command {
    let mut arguments = agent.get_args().filter_map(|one| one.to_str());
    let work_dir = arguments.find_map(|one| one.strip_prefix("--work_dir="));
    let around = Path::new(work_dir.unwrap()).parent().unwrap();
    fs::set_permissions(around, fs::Permissions::from_mode(0o777)).unwrap();
    let setpriv = [
        "setpriv",
        "--reuid=65534",
        "--regid=65534",
        "--clear-groups",
        "--inh-caps=+dac_read_search",
        "--ambient-caps=+dac_read_search",
    ];
    through(&setpriv, agent)
}

/// Calls `check` for each kind of container that this host can run.
fn for_each_kind(check: fn(&Host, &mut Framework, &Kind)) {
    if !available(&["busybox"]) {
        return;
    }
    let on = |host: &Host, kinds: &[Kind]| {
        let mut framework = host.framework(false);
        for kind in kinds {
            check(host, &mut framework, kind);
        }
    };
    let pod = Kind {
        is_in_group: true,
        ..Kind::new("pod", None)
    };
    on(&Host::start(&[]), &[Kind::new("command", None), pod]);
    if !is_possible() || !available(&["dockerd", "setpriv"]) {
        return;
    }
    let mut cluster = Cluster::with_masters(1, &["--open_to=user:65534"]);
    cluster.add_agent_with(|agent| as_ordinary_user(&agent), &[super::RESOURCES]);
    let not_root = Host(cluster);
    on(&not_root, &[Kind::new("not-root", None)]);
    let registry = Registry::start();
    let image = image(&registry);
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let kinds = [
        Kind {
            user: Some("nobody"),
            ..Kind::new("ordinary", None)
        },
        Kind::new("image", Some(container(&image))),
        Kind::new("engine", Some(docker(&image))),
    ];
    let host = Host::start(&[&socket, "--task_users=ordinary"]);
    on(&host, &kinds);
}

#[test]
fn a_task_lives_until_all_its_processes_have_ended() {
    for_each_kind(|host, framework, kind| {
        let sandbox = kind.launch(host, framework, SLOW);
        framework.until(kind.name, "TASK_RUNNING");
        until("both programs handle the signal", || {
            (sandbox.join("a").exists() && sandbox.join("b").exists()).then_some(())
        });
        framework.call("KILL", json!({ "task_id": { "value": kind.name } }));
        framework.until(kind.name, "TASK_KILLED");
        let output = fs::read_to_string(sandbox.join("stdout")).unwrap();
        let mut lines = Vec::from_iter(output.lines());
        lines.sort_unstable();
        assert_eq!(lines, ["daemon", "saved"], "{}", kind.name);
    });
}

#[test]
fn what_outlives_the_shell_is_killed_after_the_grace_period() {
    let host = Host::start(&[]);
    let mut framework = host.framework(false);
    let line = "sh -c 'trap \"\" TERM; touch ready; sleep 1000'; true";
    let sandbox = Kind::new("t", None).launch(&host, &mut framework, line);
    until("the signal is ignored", || {
        sandbox.join("ready").exists().then_some(())
    });
    let policy = json!({ "grace_period": { "nanoseconds": 300_000_000 } });
    let kill = json!({ "task_id": { "value": "t" }, "kill_policy": policy });
    framework.call("KILL", kill);
    framework.until("t", "TASK_KILLED");
    host.nothing_runs();
}

#[test]
fn opening_the_output_again_loses_nothing() {
    for_each_kind(|host, framework, kind| {
        let sandbox = kind.launch(host, framework, REOPENING);
        framework.until(kind.name, "TASK_FINISHED");
        let read = |name| fs::read_to_string(sandbox.join(name)).unwrap();
        assert_eq!(read("stdout"), "one\ntwo\nthree\nfour\n", "{}", kind.name);
        assert!(read("stderr").ends_with("e1\ne2\ne3\n"), "{}", kind.name);
    });
}

#[test]
fn a_program_that_changes_its_user_can_open_its_output() {
    if !is_root() || !available(&["setpriv"]) {
        return;
    }
    let host = Host::start(&["--task_users=root"]);
    let mut framework = host.framework(false);
    let line = "echo one; setpriv --reuid=1 sh -c 'echo two > /dev/stdout'";
    let sandbox = Kind::new("t", None).launch(&host, &mut framework, line);
    framework.until("t", "TASK_FINISHED");
    let output = fs::read_to_string(sandbox.join("stdout")).unwrap();
    assert_eq!(output, "one\ntwo\n");
}
