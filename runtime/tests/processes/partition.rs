//! Masters whose packets are silently dropped, in network namespaces. These tests need root.
//! Without it, they print a message and do nothing.

use crate::support::until;
use std::fs;
use std::path::Path;
use std::time::Duration;
use tepui_testkit::cluster::{Cluster, Plan};

/// The longest wait for anything in these tests.
const PATIENCE: Duration = Duration::from_secs(60);

const MASTERS: usize = 3;

/// Masters with a network namespace each. If that is not possible, prints the reason.
fn cluster(folder: &Path) -> Option<Cluster> {
    if !nix::unistd::geteuid().is_root() {
        println!("skipped: network namespaces need root");
        return None;
    }
    let cluster = Cluster::start_apart(Plan {
        binary: env!("CARGO_BIN_EXE_tepui").into(),
        folder: folder.to_owned(),
        masters: MASTERS,
        agents: 0,
        resources: String::new(),
        master_flags: Vec::new(),
        agent_flags: Vec::new(),
    });
    match cluster {
        Ok(cluster) => Some(cluster),
        Err(error) => {
            println!("skipped: this host has no network namespaces: {error}");
            None
        }
    }
}

/// How many connections to other masters are established on a master's host.
fn links(cluster: &Cluster, master: usize) -> usize {
    const ESTABLISHED: &str = "01";
    let pid = cluster.pid(master).unwrap();
    let table = fs::read_to_string(format!("/proc/{pid}/net/tcp")).unwrap();
    let address = cluster.address(master);
    let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let to_a_master = format!(":{port:04X}");
    let lines = table.lines().skip(1);
    let words = lines.map(|line| line.split_whitespace().collect::<Vec<_>>());
    let open = words.filter(|words| words[3] == ESTABLISHED && words[2].ends_with(&to_a_master));
    open.count()
}

/// Drops the packets in these directions until the masters have given up the dead links.
async fn cut_and_heal(ways: &[(usize, usize)]) {
    let folder = tempfile::tempdir().unwrap();
    let Some(mut cluster) = cluster(folder.path()) else {
        return;
    };
    cluster.wait_for_leader(PATIENCE).await.unwrap();
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    let all_linked = |cluster: &Cluster| {
        let linked = (0..MASTERS).all(|master| links(cluster, master) == MASTERS - 1);
        linked.then_some(())
    };
    until("all masters are linked", || all_linked(&cluster));
    for (from, to) in ways {
        cluster.cut(*from, *to).unwrap();
    }
    // Without our timeouts the host would retransmit for 15 minutes, at longer and longer
    // intervals, and need as long again to notice that packets arrive.
    until("the dead links of master 1 are given up", || {
        (links(&cluster, 0) == 0).then_some(())
    });
    for (from, to) in ways {
        cluster.heal(*from, *to).unwrap();
    }
    until("all masters are linked again", || all_linked(&cluster));
    let (leader, _) = cluster.wait_for_leader(PATIENCE).await.unwrap();
    cluster.wait_for_replicas(PATIENCE).await.unwrap();
    cluster.kill(leader).unwrap();
    cluster.wait_for_leader(PATIENCE).await.unwrap();
}

#[tokio::test]
async fn masters_that_were_cut_off_from_each_other_link_again() {
    let all = (0..MASTERS).flat_map(|from| (0..MASTERS).map(move |to| (from, to)));
    let ways: Vec<_> = all.filter(|(from, to)| from != to).collect();
    cut_and_heal(&ways).await;
}

#[tokio::test]
async fn links_that_are_dead_in_one_direction_are_given_up_as_well() {
    cut_and_heal(&[(0, 1), (0, 2)]).await;
}
