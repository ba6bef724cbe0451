//! Tests Java frameworks under leader failures, in secure clusters, and with user errors.

use super::puppet::{Java, Puppet};
use super::{addresses, cluster, count, until_framework};
use crate::support::cluster::{Cluster, free_address};
use crate::support::secure::SecureCluster;
use crate::support::{Directory, until};
use nix::sys::signal::Signal;
use serde_json::json;
use tepui_security::api;

/// Waits until the scheduler has switched from the previous leader to the current one.
fn follows(puppet: &mut Puppet, previous: &str) {
    puppet.expect_callback("disconnected");
    let port = puppet.expect_callback("reregistered ");
    assert!(!previous.ends_with(&format!(":{port}")));
}

#[test]
fn a_driver_follows_a_leader_that_is_killed_or_frozen() {
    let Some(java) = Java::get() else { return };
    let mut cluster = cluster(3, &[]);
    let (mut puppet, id) = java.registered(cluster.directory(), &addresses(&cluster), &[]);
    puppet.does("launch t sleep 600");
    puppet.expect_callback("update t TASK_RUNNING");
    puppet.does("suppress");
    let first = cluster.leader();
    cluster.masters[first].kill();
    follows(&mut puppet, cluster.address(first));
    until_framework(
        &cluster,
        &id,
        "it keeps the task, and wants no offers",
        |own| own["tasks"][0]["id"] == "t" && own["offers"][0].is_null(),
    );
    puppet.does("revive");
    puppet.does("launch u true");
    puppet.expect_callback("update u TASK_FINISHED");

    cluster.masters[first].start();
    cluster.until_replicated();
    let second = cluster.leader();
    let agent = cluster.agent_id();
    cluster.masters[second].signal(Signal::SIGSTOP);
    puppet.does(&format!("blind swallowed {agent}"));
    follows(&mut puppet, cluster.address(second));
    puppet.expect_callback("update swallowed TASK_LOST REASON_RECONCILIATION");
    cluster.masters[second].signal(Signal::SIGCONT);
    puppet.does("kill t");
    puppet.expect_callback("update t TASK_KILLED");
}

#[test]
#[cfg(feature = "zookeeper")]
fn a_driver_finds_the_leader_in_zookeeper() {
    use crate::zookeeper::{JARS, ZooKeeper};
    let jar = format!("{JARS}/zookeeper.jar");
    let java = Java::get().filter(|_| crate::support::needs::available(&[&jar]));
    let Some(java) = java else { return };
    let mut cluster = Cluster::new(3, None);
    let zookeeper = ZooKeeper::start(
        cluster.directory(),
        &format!("/etc/zookeeper/conf:{JARS}/*"),
    );
    let url = format!("zk://127.0.0.1:{}/mesos", zookeeper.port);
    cluster.start_masters(&[&format!("--zk={url}")]);
    let patient = [("TEPUI_LIBMESOS_PATIENCE", "10mins")];
    let (mut puppet, _) = java.registered(cluster.directory(), &url, &patient);
    let first = cluster.leader();
    cluster.masters[first].kill();
    follows(&mut puppet, cluster.address(first));
}

#[test]
fn launches_that_cannot_start_end_with_their_reason() {
    let Some(java) = Java::get() else { return };
    let mut cluster = cluster(1, &[]);
    let (mut puppet, _) = java.registered(cluster.directory(), cluster.master(), &[]);
    puppet.does("as stranger no-such-user");
    puppet.expect_callback("update stranger TASK_");
    until("the library says why", || {
        let logged = puppet.logged();
        let line = logged
            .lines()
            .find(|line| line.contains("task stranger has not started"));
        line.map(|line| assert!(line.contains("no-such-user"), "{line}"))
    });
    puppet.does("launch a/b true");
    puppet.expect_callback("update a/b TASK_ERROR");
    // The resources of the refused launch are offered again, so the next launch succeeds.
    puppet.does("launch t true");
    puppet.expect_callback("update t TASK_FINISHED");
    assert!(puppet.logged().contains("a/b"));

    cluster.masters[0].kill();
    puppet.expect_callback("disconnected");
    puppet.does("blind alone some-agent");
    puppet.expect_callback("update alone TASK_LOST REASON_MASTER_DISCONNECTED");
    cluster.masters[0].start();
    puppet.expect_callback("reregistered");
    assert_eq!(count(&cluster, "master/frameworks_connected"), 1.0);
}

/// Returns the error message that the scheduler receives. It must be a single line, which also
/// appears in the log.
fn error_of(mut puppet: Puppet) -> String {
    puppet.asks("start");
    let error = puppet.expect_callback("error DRIVER_ABORTED ");
    assert_eq!(puppet.asks("join"), "DRIVER_ABORTED");
    assert!(
        puppet
            .logged()
            .ends_with(&format!("libmesos (Tepui): {error}\n"))
    );
    error
}

#[test]
fn a_wrong_address_is_one_line() {
    let Some(java) = Java::get() else { return };
    let cluster = cluster(1, &[]);
    let nobody = free_address();
    for (address, why) in [
        ("localhost", "must be HOST:PORT"),
        (&nobody, "Connection refused"),
        (cluster.agent(), "it is not a master"),
    ] {
        let hasty = [("TEPUI_LIBMESOS_PATIENCE", "0secs")];
        let error = error_of(java.puppet(cluster.directory(), address, &hasty));
        assert!(error.contains(address) && error.contains(why), "{error}");
    }
    let with_a_dead_one = format!("{nobody},{}", cluster.master());
    let (puppet, _) = java.registered(
        cluster.directory(),
        &with_a_dead_one,
        &[("secret", "unused")],
    );
    assert_eq!(puppet.logged(), "");
}

#[test]
fn a_secure_cluster_takes_a_token_or_a_password() {
    let Some(java) = Java::get() else { return };
    let cluster = SecureCluster::start(&[]);
    let permissions = json!({ "may": ["run"], "roles": ["*"], "users": ["%"] });
    let token = cluster.principal("ana", &permissions);
    let ana = json!([{ "name": "ana", "rights": permissions, "password": "right" }]);
    cluster.post(api::PRINCIPALS, &ana);
    let directory = cluster.directory();
    let master = cluster.master();
    let file = cluster.authority_file();
    let authority = ("LIBPROCESS_SSL_CA_FILE", file.to_str().unwrap());
    for login in [
        &[("secret", &*token)][..],
        &[("TEPUI_TOKEN", &token)],
        &[("secret", "right"), authority],
    ] {
        let (mut puppet, _) = java.registered(directory, master, login);
        puppet.expect_callback("offers");
        assert_eq!(puppet.asks("stop"), "DRIVER_STOPPED");
        assert_eq!(puppet.logged(), "");
    }
    let forged = format!("{}{}", &token[..token.len() - 8], "00000000");
    for (login, why) in [
        (&[("secret", "right")][..], "A password is only sent if"),
        (&[("secret", "wrong"), authority], "password"),
        (&[("secret", &forged)], "token"),
        (&[("secret", &token[..30])], "invalid or incomplete"),
    ] {
        let error = error_of(java.puppet(directory, master, login));
        assert!(
            error.contains(why) && !error.contains(&token[..30]),
            "{error}"
        );
    }
}

#[test]
fn misuse_and_missing_classes_throw() {
    let Some(java) = Java::get() else { return };
    let directory = Directory::new();
    let mut puppet = java.puppet(directory.path(), &free_address(), &[("heap", "200m")]);
    for order in ["revive", "stop", "abort", "join"] {
        assert_eq!(puppet.asks(order), "DRIVER_NOT_STARTED");
    }
    for (order, thrown) in [
        ("huge", "IllegalArgumentException: a call has"),
        ("null", "NullPointerException: the TaskId is null"),
        (
            "acknowledge",
            "IllegalStateException: this driver acknowledges updates automatically",
        ),
        (
            "state",
            "UnsupportedOperationException: Tepui's libmesos has no ZooKeeperState. Keep",
        ),
        (
            "log",
            "UnsupportedOperationException: Tepui's libmesos has no replicated Log. Keep",
        ),
    ] {
        let answer = puppet.asks(order);
        assert!(answer.contains(thrown), "{answer}");
    }
}

#[test]
fn an_aborted_driver_does_not_subscribe_again() {
    let Some(java) = Java::get() else { return };
    let mut cluster = Cluster::with_masters(1, &[]);
    let (mut puppet, _) = java.registered(cluster.directory(), cluster.master(), &[]);
    assert_eq!(puppet.asks("abort"), "DRIVER_ABORTED");
    until("the session has taken the order", || {
        (count(&cluster, "master/messages_suppress_offers") == 1.0).then_some(())
    });
    assert!(puppet.has_session());
    cluster.masters[0].kill();
    until("the session ends", || (!puppet.has_session()).then_some(()));
}
