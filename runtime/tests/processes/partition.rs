//! Masters whose packets are silently dropped, in network namespaces. These tests need root.

use crate::support::cluster::Cluster;
use crate::support::until;
use std::fs;
use tepui_needs::skip;
use tepui_testkit::network::Network;
use tepui_testkit::node::Node;

const MASTERS: usize = 3;

/// Runs `test` on masters with a network namespace each.
fn in_namespaces(test: impl FnOnce(Cluster) -> std::io::Result<()>) {
    let network = match Network::new() {
        Ok(network) => network,
        Err(error) => return skip(format!("needs root and the program ip: {error}")),
    };
    let hub = network.hub().clone();
    let test = || test(Cluster::new(MASTERS, Some(network)));
    hub.enter(test).unwrap();
}

/// How many connections to other masters are established on a master's host.
fn links(cluster: &Cluster, master: usize) -> usize {
    const ESTABLISHED: &str = "01";
    let pid = cluster.masters[master].pid().unwrap();
    let table = fs::read_to_string(format!("/proc/{pid}/net/tcp")).unwrap();
    let port = |node: &Node| {
        node.api
            .0
            .rsplit_once(':')
            .unwrap()
            .1
            .parse::<u16>()
            .unwrap()
    };
    let ports = cluster
        .masters
        .iter()
        .map(|node| format!(":{:04X}", port(node)));
    let to_a_master = |remote: &str| ports.clone().any(|port| remote.ends_with(&port));
    let lines = table.lines().skip(1);
    let words = lines.map(|line| line.split_whitespace().collect::<Vec<_>>());
    let open = words.filter(|words| words[3] == ESTABLISHED && to_a_master(words[2]));
    open.count()
}

/// Drops packets in the given directions until the masters have closed the dead connections, and
/// then restores the network.
fn cut_and_heal(mut cluster: Cluster, ways: &[(usize, usize)]) -> std::io::Result<()> {
    cluster.start_masters(&[]);
    cluster.leader();
    cluster.until_replicated();
    let all_linked = |cluster: &Cluster| {
        let linked = (0..MASTERS).all(|master| links(cluster, master) == MASTERS - 1);
        linked.then_some(())
    };
    until("all masters are linked", || all_linked(&cluster));
    cluster.builder.network.as_mut().unwrap().cut(ways)?;
    // Without Tepui's TCP timeouts, the kernel would retransmit for 15 minutes at growing
    // intervals, and could take as long again to notice that the network is back.
    until("the dead links of master 1 are given up", || {
        (links(&cluster, 0) == 0).then_some(())
    });
    cluster.builder.network.as_mut().unwrap().heal(ways)?;
    until("all masters are linked again", || all_linked(&cluster));
    let leader = cluster.leader();
    cluster.until_replicated();
    cluster.masters[leader].kill();
    cluster.leader();
    Ok(())
}

#[test]
fn masters_that_were_cut_off_from_each_other_link_again() {
    let all = (0..MASTERS).flat_map(|from| (0..MASTERS).map(move |to| (from, to)));
    let ways: Vec<_> = all.filter(|(from, to)| from != to).collect();
    in_namespaces(|cluster| cut_and_heal(cluster, &ways));
}

#[test]
fn links_that_are_dead_in_one_direction_are_given_up_as_well() {
    in_namespaces(|cluster| cut_and_heal(cluster, &[(0, 1), (0, 2)]));
}

/// Cuts the only agent off from the leader, which would mark it unreachable after 15 s.
fn strand(mut cluster: Cluster) -> std::io::Result<()> {
    cluster.start_masters(&["--agent_ping_timeout=3secs"]);
    cluster.add_agent(&[]);
    let first = cluster.until_agents();
    let ways = [(first, MASTERS), (MASTERS, first)];
    cluster.builder.network.as_mut().unwrap().cut(&ways)?;
    until("another master leads", || {
        (cluster.leader() != first).then_some(())
    });
    cluster.until_agents();
    let logs = cluster.logs();
    assert!(!logs.contains("unreachable"), "{logs}");
    Ok(())
}

#[test]
fn a_leader_that_no_agent_reaches_hands_over() {
    in_namespaces(strand);
}
