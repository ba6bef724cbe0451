//! A Java scheduler and a Java executor on our library, against real masters and agents.

mod failures;
mod puppet;

use super::libmesos;
use crate::support::cluster::Cluster;
use crate::support::{nothing_left, until};
use puppet::{Java, Puppet};
use serde_json::Value;
use std::path::PathBuf;

/// Starts a cluster with `masters` masters and one agent, which provides `libmesos.so` to its
/// executors.
fn cluster(masters: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_masters(masters, &[]);
    let library = format!("--libmesos={}", libmesos().display());
    cluster.add_agent(&[flags, &[&library]].concat());
    cluster
}

fn addresses(cluster: &Cluster) -> String {
    cluster.master_flag().replace("--master=", "")
}

/// Waits until the leader's JSON of a framework satisfies `holds`. An unknown framework is null.
fn until_framework(cluster: &Cluster, id: &str, what: &str, holds: impl Fn(&Value) -> bool) {
    until(what, || {
        let all = cluster.get(cluster.leader(), "/frameworks")?;
        let own = all["frameworks"]
            .as_array()?
            .iter()
            .find(|one| one["id"] == id);
        holds(own.unwrap_or(&Value::Null)).then_some(())
    });
}

fn count(cluster: &Cluster, metric: &str) -> f64 {
    let all = cluster.get(cluster.leader(), "/metrics/snapshot").unwrap();
    all[metric].as_f64().unwrap()
}

/// The sandbox of the executor.
fn sandbox(cluster: &Cluster, id: &str) -> PathBuf {
    let agent = cluster.agent_id();
    let run = format!("agent/slaves/{agent}/frameworks/{id}/executors/e/runs/latest");
    cluster.path(run).canonicalize().unwrap()
}

fn start_worker(java: &Java, puppet: &mut Puppet, task: &str) {
    puppet.does(&format!("custom {task} {}", java.worker()));
    puppet.expect_callback(&format!("update {task} TASK_RUNNING"));
}

#[test]
fn a_scheduler_runs_tasks_and_its_own_executor() {
    let Some(java) = Java::get() else { return };
    let cluster = cluster(1, &[]);
    let (mut puppet, id) = java.registered(cluster.directory(), cluster.master(), &[]);
    assert_eq!(puppet.asks("version"), "11");
    until_framework(
        &cluster,
        &id,
        "the driver has filled in the user and the host",
        |own| {
            [&own["user"], &own["hostname"]]
                .iter()
                .all(|text| text.as_str() > Some(""))
        },
    );
    for order in ["request", "decline", "nothing", "launch short true"] {
        puppet.does(order);
    }
    puppet.expect_callback("update short TASK_FINISHED");
    puppet.does("accept long sleep 600");
    puppet.expect_callback("update long TASK_RUNNING");
    puppet.does("reconcile");
    puppet.expect_callback("update long TASK_RUNNING REASON_RECONCILIATION");
    puppet.does("kill long");
    puppet.expect_callback("update long TASK_KILLED");

    start_worker(java, &mut puppet, "first");
    puppet.does("tell hello");
    puppet.expect_callback("message e echo hello");
    assert!(puppet.printed().contains("message e registered for puppet"));
    puppet.does("kill first");
    puppet.expect_callback("update first TASK_KILLED");
    start_worker(java, &mut puppet, "second");
    let sandbox = sandbox(&cluster, &id);
    puppet.does("tell end");
    puppet.expect_callback("update second TASK_FINISHED");
    until("the executor exits with 0", || {
        puppet.printed().find("executor lost e 0\n")
    });
    for name in ["stdout", "stderr"] {
        let text = std::fs::read_to_string(sandbox.join(name)).unwrap();
        assert!(
            !text.contains("WARNING") && !text.contains("libmesos"),
            "{text}"
        );
    }

    assert_eq!(puppet.asks("stop"), "DRIVER_STOPPED");
    assert_eq!(count(&cluster, "master/messages_unregister_framework"), 1.0);
    for order in ["join", "start", "abort", "revive"] {
        assert_eq!(puppet.asks(order), "DRIVER_STOPPED", "{order}");
    }
    assert_eq!(puppet.logged(), "");
}

#[test]
fn an_update_that_is_not_acknowledged_goes_to_the_next_scheduler() {
    let Some(java) = Java::get() else { return };
    let cluster = cluster(1, &[]);
    let directory = cluster.directory();
    let master = cluster.master();
    let settings = [("explicit", ""), ("failover", "600")];
    let (mut first, id) = java.registered(directory, master, &settings);
    first.does("launch t sleep 600");
    let state = first.expect_callback("update t ");
    let settings = [settings[0], settings[1], ("id", &id)];
    let (mut second, same) = java.registered(directory, master, &settings);
    assert_eq!(same, id);
    assert_eq!(
        first.expect_callback("error "),
        "DRIVER_ABORTED Framework failed over"
    );
    assert_eq!(first.asks("join"), "DRIVER_ABORTED");
    // Stopping the first scheduler must not remove the second one's framework.
    assert_eq!(first.asks("stop"), "DRIVER_ABORTED");
    assert_eq!(
        count(&cluster, "master/messages_status_update_acknowledgement"),
        0.0
    );
    assert_eq!(second.expect_callback("update t "), state);
    second.does("acknowledge");
    assert_eq!(second.asks("stop failover"), "DRIVER_STOPPED");
    until("the master has the acknowledgement", || {
        (count(&cluster, "master/messages_status_update_acknowledgement") == 1.0).then_some(())
    });
    until_framework(&cluster, &id, "the task stays", |own| {
        own["connected"] == false && own["tasks"][0]["id"] == "t"
    });
}

#[test]
fn an_exception_aborts_the_driver_which_then_holds_no_offers() {
    let Some(java) = Java::get() else { return };
    let cluster = cluster(1, &[]);
    let (mut puppet, id) = java.registered(cluster.directory(), cluster.master(), &[]);
    puppet.asks("throw");
    puppet.does("launch t sleep 600");
    assert_eq!(puppet.asks("join"), "DRIVER_ABORTED");
    assert!(puppet.logged().contains("thrown on purpose"));
    until("the driver has suppressed its offers", || {
        (count(&cluster, "master/messages_suppress_offers") == 1.0).then_some(())
    });
    until_framework(&cluster, &id, "it has the task, and no offer", |own| {
        own["tasks"][0]["id"] == "t" && own["offers"][0].is_null()
    });
    assert_eq!(
        count(&cluster, "master/messages_status_update_acknowledgement"),
        0.0
    );
    assert_eq!(puppet.printed().matches("update t").count(), 1);
    assert_eq!(puppet.asks("stop"), "DRIVER_ABORTED");
    until_framework(&cluster, &id, "stop removes it", Value::is_null);
}

#[test]
fn an_executor_outlives_its_agent_only_for_the_recovery_timeout() {
    let Some(java) = Java::get() else { return };
    let mut cluster = cluster(1, &[]);
    let (mut puppet, _) = java.registered(cluster.directory(), cluster.master(), &[]);
    start_worker(java, &mut puppet, "t");
    cluster.agents[0].kill();
    cluster.agents[0].start();
    puppet.expect_callback("update t TASK_FINISHED");

    let flags = [
        "--recovery_timeout=1secs",
        "--executor_shutdown_grace_period=1secs",
    ];
    let mut cluster = self::cluster(1, &flags);
    let (mut puppet, id) = java.registered(cluster.directory(), cluster.master(), &[]);
    start_worker(java, &mut puppet, "t");
    let sandbox = sandbox(&cluster, &id);
    cluster.agents[0].kill();
    nothing_left(&sandbox);
    let printed = std::fs::read_to_string(sandbox.join("stdout")).unwrap();
    assert!(printed.ends_with("shutdown\n"), "{printed}");
}

#[test]
fn a_hundred_thousand_updates_leave_no_reference_and_no_memory() {
    let Some(java) = Java::get() else { return };
    let cluster = Cluster::with_masters(1, &[]);
    let (mut puppet, _) = java.registered(cluster.directory(), cluster.master(), &[]);
    let mut flood = |count: usize| -> Vec<i64> {
        let answer = puppet.asks(&format!("flood {count}"));
        answer
            .split(' ')
            .map(|number| number.parse().unwrap())
            .collect()
    };
    // The first round warms up the JVM: it loads classes and compiles methods.
    let [_, before, after] = [1_000, 30_000, 100_000].map(&mut flood);
    println!("references and kilobytes: {before:?}, then {after:?}");
    assert_eq!(after[0], before[0]);
    // Leaking even the smallest possible allocation per update would add 3,125 KB.
    assert!(after[1] - before[1] < 3_000, "{before:?}, then {after:?}");
    // A running driver does not prevent the JVM from exiting.
    puppet.exits();
}

#[test]
fn the_library_needs_only_the_c_library() {
    if !crate::support::needs::available(&["readelf"]) {
        return;
    }
    let mut readelf = std::process::Command::new("readelf");
    let output = readelf.arg("-d").arg(libmesos()).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let needed: Vec<&str> = text
        .lines()
        .filter(|line| line.contains("NEEDED"))
        .collect();
    let is_of_glibc = |line: &&str| {
        ["[libc.so", "[libm.so", "[ld-"]
            .iter()
            .any(|own| line.contains(own))
    };
    assert!(
        !needed.is_empty() && needed.iter().all(is_of_glibc),
        "{needed:?}"
    );
}
