//! Tests bit rot in the middle of a real master's journal. The master repairs it from its peers, or
//! stops with a clear message if it has none. Clients never receive damaged data.

use crate::support::cluster::Cluster;
use crate::support::{flip, journal_of};
use std::fs;
use tepui_core::journal::{self, Tail};

#[test]
fn a_damaged_journal_is_repaired_from_peers() {
    let mut cluster = Cluster::start(3, 1);
    let leader = cluster.until_agents();
    cluster.until_replicated();
    let before = agents(&cluster, leader);
    let victim = (leader + 1) % 3;
    let work_dir = cluster.work_dir("master", victim);
    cluster.masters[victim].kill();
    flip(&work_dir, 0, 4);
    cluster.masters[victim].start();
    cluster.until_replicated();
    assert!(cluster.logs().contains("the disk is damaged"));

    // The repaired master is a full member: it and one other master can elect a leader.
    let other = (leader + 2) % 3;
    cluster.masters[other].kill();
    cluster.masters[leader].kill();
    cluster.masters[other].start();
    let new = cluster.until_agents();
    assert_eq!(agents(&cluster, new), before);
    let (path, file) = journal_of(&work_dir);
    let scan = journal::scan(&fs::read(path).unwrap(), file);
    assert!(
        !matches!(scan.tail, Tail::Corrupt { .. }),
        "{:?}",
        scan.tail
    );
}

/// The ids and resources of the registered agents.
fn agents(cluster: &Cluster, master: usize) -> Vec<(String, String)> {
    let page = cluster.get(master, "/slaves").unwrap();
    let agents = page["slaves"].as_array().unwrap().iter();
    agents
        .map(|agent| (agent["id"].to_string(), agent["resources"].to_string()))
        .collect()
}

#[test]
fn a_damaged_journal_without_peers_stops_its_master() {
    let mut cluster = Cluster::with_masters(1, &[]);
    cluster.masters[0].start();
    cluster.leader();
    let master = &mut cluster.masters[0];
    master.kill();
    flip(&master.work_dir, 1, 4);
    for _ in 0..2 {
        master.start();
        assert_eq!(master.wait(), 1);
        let log = master.log_text();
        assert!(log.contains("the journal is damaged at byte"), "{log}");
        assert!(
            log.contains("tepui masters rescue --from=WORK_DIR"),
            "{log}"
        );
    }
}
