//! Tests how the scheduler driver reacts to a master that stops sending while its connection stays
//! open.

use super::*;

const INTERVAL: Duration = Duration::from_secs(1);

fn alive() -> ToScheduler {
    ToScheduler::Alive {
        interval: INTERVAL,
        masters: Arc::default(),
    }
}

/// Returns a driver that is asking another master for the leader, its connection to the
/// unresponsive leader, its connection to the other master, and the id of the call.
fn asking() -> (Pair, Peer, Peer, CallId) {
    let (mut pair, leader) = Pair::up();
    let message = alive();
    pair.input(Input::FromMaster {
        peer: leader,
        message,
    });
    let before = pair.now.mono;
    let (question, effects) = pair.connect();
    assert!(pair.now.mono.since(before) < 2 * INTERVAL);
    assert_eq!(calls(&effects), [Call::Request]);
    assert!(pair.node.driver().is_subscribed());
    (pair, leader, question, call_id(&effects))
}

#[test]
fn it_goes_to_the_leader_that_another_master_names() {
    let (mut pair, leader, question, call) = asking();
    let next = MasterInfo {
        id: MasterId(7),
        address: String::from("next:1"),
    };
    let reject = Reject::NotLeading { leader: Some(next) };
    let effects = pair.reply(question, call, Err(reject));
    assert_eq!(
        effects,
        [question, leader].map(|peer| Effect::Close { peer })
    );
    assert_eq!(pair.node_events(), [Event::Disconnected]);
    let effects = pair.tick();
    assert!(matches!(&effects[..], [Effect::Connect { address, .. }] if address == "next:1"));
}

#[test]
fn it_subscribes_at_once_with_a_leader_that_it_asked() {
    let (mut pair, leader, question, call) = asking();
    let reject = Reject::NotSubscribed(String::from("Framework is not subscribed"));
    let effects = pair.reply(question, call, Err(reject));
    assert_eq!(effects[0], Effect::Close { peer: leader });
    assert!(matches!(calls(&effects)[..], [Call::Subscribe { .. }]));
    pair.subscribed(question);
    assert_eq!(pair.node.driver().peer(), Some(question));
    assert!(pair.node.driver().is_subscribed());
}

#[test]
fn a_stall_disturbs_nobody() {
    let (mut pair, leader, question, call) = asking();
    let reject = Reject::NotLeading { leader: None };
    assert_eq!(pair.reply(question, call, Err(reject)), []);
    let message = alive();
    let effects = pair.input(Input::FromMaster {
        peer: leader,
        message,
    });
    assert_eq!(effects, [Effect::Close { peer: question }]);
    assert!(pair.node.driver().is_subscribed());
    assert_eq!(pair.node_events(), []);
}
