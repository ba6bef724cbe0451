//! Tasks get their grace period however their framework or their agent ends.

use super::{Host, sandboxes};
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::until;
use nix::sys::signal::Signal;
use serde_json::json;

/// Needs longer to exit than the agent's `--executor_shutdown_grace_period`.
const SLOW: &str = "trap 'sleep 2; touch saved; exit' TERM; touch ready; \
    while :; do sleep 0.1; done";

/// Starts a command task and a task in a group, calls `end`, and waits until both have saved their
/// data and exited.
fn tasks_save_their_data(flags: &[&str], end: fn(&mut Host, &Framework)) {
    let mut host = Host::start(&[&["--executor_shutdown_grace_period=500ms"], flags].concat());
    let mut framework = host.framework(true);
    let [single, member] = ["single", "member"].map(|name| {
        let mut task = task(name, SLOW, &little());
        task["kill_policy"] = json!({ "grace_period": { "nanoseconds": 900_000_000_000_u64 } });
        task
    });
    framework.launch(&[single]);
    framework.until("single", "TASK_RUNNING");
    framework.launch_group(&default_executor("group"), &[member]);
    framework.until("member", "TASK_RUNNING");
    let all = sandboxes(&host.path("agent"));
    let count = |name: &str| {
        let paths = [name.to_owned(), format!("tasks/member/{name}")];
        let files = all
            .iter()
            .flat_map(|one| paths.iter().map(|path| one.join(path)));
        files.filter(|file| file.exists()).count()
    };
    until("both handle SIGTERM", || {
        (count("ready") == 2).then_some(())
    });
    end(&mut host, &framework);
    host.nothing_runs();
    assert_eq!(count("saved"), 2);
}

#[test]
fn a_teardown_waits_for_the_grace_period() {
    tasks_save_their_data(&[], |_, framework| {
        assert_eq!(framework.call("TEARDOWN", json!({})), 202);
    });
}

#[test]
fn an_agent_that_leaves_waits_for_the_grace_period() {
    tasks_save_their_data(&[], |host, _| {
        host.agents[0].signal(Signal::SIGUSR1);
        assert_eq!(host.agents[0].wait(), 0);
    });
}

#[test]
fn an_agent_of_a_local_cluster_waits_for_the_grace_period() {
    tasks_save_their_data(&["--kill_on_exit"], |host, _| {
        host.agents[0].signal(Signal::SIGTERM);
        assert_eq!(host.agents[0].wait(), 0);
    });
}

#[test]
fn the_watchdog_waits_for_the_grace_period() {
    tasks_save_their_data(&["--recovery_timeout=1secs"], |host, _| {
        host.agents[0].kill();
    });
}
