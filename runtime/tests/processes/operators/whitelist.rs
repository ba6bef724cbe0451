//! Tests the flag `--whitelist` of `tepui master`.

use super::subscribe;
use crate::support::cluster::Cluster;
use crate::support::framework::{little, task};
use crate::support::until;
use std::fs;

#[track_caller]
fn until_said(cluster: &Cluster, master: usize, arguments: &[&str], text: &str) {
    until(&format!("{arguments:?} shows {text}"), || {
        let output = cluster.run(master, arguments).stdout;
        String::from_utf8_lossy(&output)
            .contains(text)
            .then_some(())
    });
}

#[test]
fn the_whitelist_is_read_again_and_outlasts_the_leader() {
    let mut cluster = Cluster::new(3, None);
    let file = cluster.path("whitelist");
    let flag = format!("--whitelist=file://{}", file.display());
    // Use long timeouts, so that a busy host does not cause an election.
    cluster.start_masters(&[
        &flag,
        "--log_lease_timeout=5secs",
        "--log_election_timeout=6secs",
    ]);
    cluster.add_agent(&["--hostname=localhost"]);
    // The file is missing, so no agent is offered.
    until_said(&cluster, 0, &["agents", "--state", "unlisted"], "localhost");
    fs::write(&file, "localhost").unwrap();
    let mut shop = subscribe(&cluster);
    shop.launch(&[task("cart", "sleep 1000", &little())]);
    shop.until("cart", "TASK_RUNNING");

    fs::write(&file, "").unwrap();
    let why = ["why", "--shape", "cpus=1"];
    until_said(&cluster, 0, &why, "1 not on the whitelist");
    until_said(&cluster, 0, &why, "tepui agents --state unlisted");
    until_said(&cluster, 0, &["agents", "--state", "unlisted"], "localhost");
    until_said(&cluster, 0, &["status"], "1 agent not on the whitelist");

    // If the file is removed, the last list stays in effect. Check that every master has its own
    // copy, so that this holds after a change of leader.
    until("all masters have read the file", || {
        (cluster.logs().matches("is empty, so no agent").count() == 3).then_some(())
    });
    fs::remove_file(&file).unwrap();
    let leader = cluster.leader();
    cluster.masters[leader].kill();
    let other = (leader + 1) % 3;
    until_said(&cluster, other, &why, "1 not on the whitelist");
    until_said(&cluster, other, &["tasks"], "running  cart");

    fs::write(&file, "other\r\nlocalhost\r\n").unwrap();
    until_said(
        &cluster,
        other,
        &["agents", "--state", "in-use"],
        "localhost",
    );
    subscribe(&cluster).offer();
}

#[test]
fn no_value_of_the_variable_stops_a_master() {
    let mut cluster = Cluster::with_masters(1, &[]);
    for value in ["", "*", "/", "zk://nowhere/list"] {
        cluster.masters[0].kill();
        cluster.masters[0].command.env("TEPUI_WHITELIST", value);
        cluster.masters[0].start();
        until("the master shows the flag", || {
            (cluster.get(0, "/flags")?["flags"]["whitelist"] == value).then_some(())
        });
    }
}

/// Earlier releases ignored Mesos' environment variable for the whitelist. It must stay ignored, so
/// that a forgotten value does not stop all offers after an upgrade.
#[test]
fn the_variable_of_mesos_is_not_read() {
    let mut cluster = Cluster::with_masters(1, &[]);
    let file = cluster.path("whitelist");
    fs::write(&file, "").unwrap();
    cluster.masters[0].kill();
    cluster.masters[0].command.env("MESOS_WHITELIST", &file);
    cluster.masters[0].start();
    let flags = until("the master shows its flags", || cluster.get(0, "/flags"));
    assert_ne!(flags["flags"]["whitelist"], file.to_str().unwrap());
}
