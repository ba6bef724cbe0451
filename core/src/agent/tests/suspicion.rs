//! Tests how an agent reacts to a master that stops sending while its connection stays open.

use super::bench::*;
use crate::agent::{Effect, LostMaster, Notice};
use crate::ids::{MasterId, Peer};
use crate::message::agent::{ToAgent, ToMaster};
use crate::model::MasterInfo;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec;
use core::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

fn master(id: u32) -> MasterInfo {
    MasterInfo {
        id: MasterId(id),
        address: format!("m{id}:5050"),
    }
}

/// The leader's heartbeat. The leader is the master that the agent's ballot identifies.
fn alive() -> ToAgent {
    let leader = ballot(5).proposer.0;
    let masters = [leader, leader + 1, leader + 2].map(master);
    ToAgent::Alive {
        interval: INTERVAL,
        masters: Arc::from(masters),
        assignment: None,
    }
}

/// Returns an agent that is asking another master for the leader, its connection to the
/// unresponsive leader, and its connection to the other master.
fn asking() -> (Bench, Peer, Peer) {
    let (mut bench, leader) = Bench::registered();
    assert_eq!(bench.master(leader, alive()), []);
    let (said, waited) = bench.until_connect();
    assert!(waited > INTERVAL + Duration::from_millis(500) && waited < 2 * INTERVAL);
    assert_eq!(
        said.len(),
        1,
        "the connection to the leader stays: {said:?}"
    );
    let (question, said) = bench.connect();
    let message = ToMaster::Pong;
    assert_eq!(
        said,
        [Effect::ToMaster {
            peer: question,
            message
        }]
    );
    (bench, leader, question)
}

#[test]
fn it_goes_to_the_leader_that_another_master_names() {
    let (mut bench, leader, question) = asking();
    let next = master(ballot(5).proposer.0 + 2);
    let answer = ToAgent::NotLeading {
        leader: Some(next.clone()),
    };
    let said = bench.master(question, answer);
    assert_eq!(said, [question, leader].map(|peer| Effect::Close { peer }));
    let lost = Notice::LostMaster(LostMaster::Silent);
    assert!(bench.notices.contains(&lost));
    let (said, waited) = bench.until_connect();
    assert!(matches!(&said[..], [Effect::Connect { address, .. }] if *address == next.address));
    assert_eq!(waited, Duration::ZERO);
}

#[test]
fn it_registers_at_once_with_a_leader_that_it_asked() {
    let (mut bench, leader, question) = asking();
    let said = bench.master(question, ToAgent::Ping { registered: false });
    assert_eq!(said[0], Effect::Close { peer: leader });
    assert!(matches!(
        &said[1..],
        [Effect::ToMaster { peer, message: ToMaster::Reregister(_) }] if *peer == question
    ));
    bench.master(question, reregistered(6, vec![]));
    assert_eq!(bench.node.registered_with(), Some(ballot(6)));
}

#[test]
fn it_stays_while_others_name_nobody_else() {
    let (mut bench, leader, question) = asking();
    let same = Some(master(ballot(5).proposer.0));
    for named in [None, same] {
        let answer = ToAgent::NotLeading { leader: named };
        assert_eq!(bench.master(question, answer), []);
        let said = bench.advance(Duration::from_millis(400));
        assert!(matches!(&said[..], [Effect::ToMaster { peer, .. }] if *peer == question));
        assert_eq!(bench.node.registered_with(), Some(ballot(5)));
    }
    // The leader was only slow: the agent closes the connection to the other master and stays.
    assert_eq!(
        bench.master(leader, alive()),
        [Effect::Close { peer: question }]
    );
    assert_eq!(bench.node.registered_with(), Some(ballot(5)));
}
