//! Tests leadership handover: a follower takes over when the agents that it redirects to the leader
//! keep returning, because they cannot reach that leader.

use crate::masters::cluster::Cluster;
use crate::masters::script::register;
use std::cell::Cell;
use std::time::Duration;
use tepui_core::ids::MasterId;
use tepui_core_master::log::Message;

/// Returns a cluster, its leader and a follower.
fn start() -> (Cluster, MasterId, MasterId) {
    let mut cluster = Cluster::start(3, 1);
    let leader = cluster.elect();
    cluster.run_for(Duration::from_secs(5));
    let follower = cluster.ids().into_iter().find(|id| *id != leader);
    (cluster, leader, follower.unwrap())
}

/// For half a minute, one agent sends its registration to these masters repeatedly.
fn search(cluster: &mut Cluster, masters: &[MasterId]) {
    for _ in 0..15 {
        for master in masters {
            let peer = cluster.connect();
            cluster.agent_says(*master, peer, register(99));
        }
        cluster.run_for(Duration::from_secs(2));
    }
}

#[test]
fn a_follower_takes_over_for_an_agent_that_reaches_only_it() {
    let (mut cluster, _, follower) = start();
    search(&mut cluster, &[follower]);
    assert_eq!(cluster.serving(), [follower]);
}

/// An agent that reaches the leader but fails to register must not cause an election. Such an agent
/// was rejected, or gave up before a busy leader answered.
#[test]
fn an_agent_that_reaches_the_leader_in_vain_causes_no_election() {
    let (mut cluster, leader, follower) = start();
    search(&mut cluster, &[follower, leader]);
    assert_eq!(cluster.serving(), [leader]);
}

#[test]
fn a_follower_without_a_quorum_leaves_the_leader_alone() {
    let mut cluster = Cluster::start(5, 1);
    let leader = cluster.elect();
    cluster.run_for(Duration::from_secs(5));
    let ballot = cluster.node(leader).log().promised();
    let follower = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.lose(move |from, to, _| from == follower && to != leader);
    search(&mut cluster, &[follower]);
    assert_eq!(cluster.node(leader).log().promised(), ballot);
}

#[test]
fn the_hand_over_survives_the_loss_of_its_prepare() {
    let (mut cluster, leader, follower) = start();
    let is_first = Cell::new(true);
    cluster.lose(move |_, to, message| {
        to == leader && matches!(message, Message::Prepare { .. }) && is_first.replace(false)
    });
    search(&mut cluster, &[follower]);
    assert_eq!(cluster.serving(), [follower]);
}
