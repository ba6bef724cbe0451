//! Tests that masters with `--zk` and `--quorum=2`, but without `--masters`, form exactly one
//! cluster.

use super::{JARS, ZooKeeper, named};
use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::{free_ports, until};
use serde_json::Value;
use std::fs;

/// Starts an empty ZooKeeper.
fn zookeeper(cluster: &Cluster, port: u16) -> ZooKeeper {
    let _ = fs::remove_dir_all(cluster.path("zookeeper"));
    let jars = format!("/etc/zookeeper/conf:{JARS}/*");
    ZooKeeper::start_at(port, cluster.directory(), &jars)
}

/// Starts a master with an empty log file.
fn start(cluster: &mut Cluster, index: usize, url: &str, quorum: usize) {
    let flags = format!("--zk={url} --quorum={quorum} --zk_session_timeout=2secs");
    cluster.master_flags = flags.split(' ').map(String::from).collect();
    cluster.masters[index].kill();
    fs::write(&cluster.masters[index].log, "").unwrap();
    cluster.start_master(index, &[], &cluster.work_dir("master", index));
}

fn wipe(cluster: &mut Cluster, index: usize) {
    cluster.masters[index].kill();
    fs::remove_dir_all(cluster.work_dir("master", index)).unwrap();
}

fn logs(cluster: &Cluster, index: usize, text: &str) {
    let log = || cluster.masters[index].log_text();
    until(text, || log().contains(text).then_some(()));
}

fn is_refused(cluster: &mut Cluster, index: usize, text: &str) {
    assert_eq!(cluster.masters[index].wait(), 2, "{}", cluster.logs());
    logs(cluster, index, text);
}

/// Waits until these masters vote and have stored the same three masters. Returns the cluster's id.
fn agreed(cluster: &Cluster, masters: &[usize]) -> u64 {
    let stored = |index: &usize| {
        let metrics = cluster.get(*index, "/metrics/snapshot")?;
        let bytes = fs::read(cluster.work_dir("master", *index).join("roster")).ok()?;
        let (_, roster): (u32, Value) = serde_json::from_slice(&bytes).unwrap();
        (metrics["registrar/log/recovered"] == 1.0 && roster["epoch"] == 1).then_some(roster)
    };
    let all: Vec<Value> = until("all vote", || masters.iter().map(stored).collect());
    assert!(all.iter().all(|one| *one == all[0]), "{all:?}");
    assert_eq!(all[0]["masters"].as_object().unwrap().len(), 3);
    all[0]["cluster"].as_u64().unwrap()
}

#[test]
fn the_cluster_survives_the_loss_of_a_disk_and_of_zookeeper() {
    if !available(&["java", &format!("{JARS}/zookeeper.jar")]) {
        return;
    }
    let mut cluster = Cluster::new(6, None);
    let port = free_ports(1)[0];
    let url = &format!("zk://me:secret@127.0.0.1:{port}/mesos");
    let first = zookeeper(&cluster, port);
    // Start six masters, which would be enough to form two clusters of three.
    (0..6).for_each(|index| start(&mut cluster, index, url, 2));
    let leader = cluster.get(cluster.leader(), "/masters").unwrap();
    let is_member = |index: &usize| {
        let mut masters = leader["masters"].as_array().unwrap().iter();
        masters.any(|one| one["address"] == cluster.address(*index))
    };
    let (members, spares): (Vec<usize>, Vec<usize>) = (0..6).partition(is_member);
    let id = agreed(&cluster, &members);
    for spare in &spares {
        is_refused(&mut cluster, *spare, "is not among them");
    }
    start(&mut cluster, spares[0], url, 1);
    is_refused(&mut cluster, spares[0], "is not among them");

    // While ZooKeeper is down, existing members still start, whatever their --quorum is. A master
    // that has lost its disk waits.
    drop(first);
    wipe(&mut cluster, members[2]);
    for (index, quorum) in members.iter().zip([1, 3, 2]) {
        start(&mut cluster, *index, url, quorum);
    }
    assert_eq!(agreed(&cluster, &members[..2]), id);
    logs(&cluster, members[2], "trying again");
    let second = zookeeper(&cluster, port);
    assert_eq!(agreed(&cluster, &members), id);
    wipe(&mut cluster, members[0]);
    start(&mut cluster, members[0], url, 1);
    assert_eq!(agreed(&cluster, &members), id);

    // The list of members (the roster) in ZooKeeper outlives the masters. If all of them lose their
    // disks, the same three create a new cluster.
    members.iter().for_each(|index| wipe(&mut cluster, *index));
    (0..6).for_each(|index| start(&mut cluster, index, url, 2));
    for spare in &spares {
        is_refused(&mut cluster, *spare, "is not among them");
    }
    assert_ne!(agreed(&cluster, &members), id);

    // ZooKeeper loses the list of members while those masters are down, and other masters form a
    // cluster at the same path.
    members.iter().for_each(|at| cluster.masters[*at].kill());
    drop(second);
    let _third = zookeeper(&cluster, port);
    for spare in &spares {
        start(&mut cluster, *spare, url, 2);
    }
    let id = agreed(&cluster, &spares);
    for member in &members {
        start(&mut cluster, *member, url, 2);
    }
    for member in &members {
        is_refused(&mut cluster, *member, "belongs to another cluster");
    }
    assert_eq!(agreed(&cluster, &spares), id);
    assert!(!cluster.logs().contains("me:secret"));
}

#[test]
fn new_masters_wait_for_one_that_ran_alone_and_for_each_other() {
    if !available(&["java", &format!("{JARS}/zookeeper.jar")]) {
        return;
    }
    let mut cluster = Cluster::new(4, None);
    let port = free_ports(1)[0];
    let url = &format!("zk://127.0.0.1:{port}/mesos");
    let first = zookeeper(&cluster, port);
    start(&mut cluster, 0, url, 1);
    named(&cluster, url);
    start(&mut cluster, 1, url, 1);
    is_refused(&mut cluster, 1, "belongs to another cluster");
    for index in 1..4 {
        start(&mut cluster, index, url, 2);
        logs(&cluster, index, "because a cluster leads");
    }
    // Kill one of the waiting masters. Since it dies before the cluster is formed, it must not
    // become a member.
    cluster.masters[3].kill();
    start(&mut cluster, 0, url, 2);
    is_refused(&mut cluster, 0, "has the log of a master that ran alone");
    logs(&cluster, 1, "a new cluster needs 3 masters");
    start(&mut cluster, 2, url, 2);
    wipe(&mut cluster, 0);
    start(&mut cluster, 0, url, 2);
    agreed(&cluster, &[0, 1, 2]);
    named(&cluster, url);

    // A single master starts while ZooKeeper is down, and stops once it finds the other masters
    // there.
    drop(first);
    start(&mut cluster, 3, url, 1);
    logs(&cluster, 3, "master serves");
    let _second = zookeeper(&cluster, port);
    is_refused(&mut cluster, 3, "belongs to another cluster");
    named(&cluster, url);
}
