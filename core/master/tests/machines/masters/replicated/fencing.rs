//! Tests how a master treats connections of scheduler instances that are not the leader of the
//! current term.

use crate::masters::cluster::Cluster;
use crate::masters::script::subscribe;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{FrameworkId, MasterId, Peer};
use tepui_core::message::Reject;
use tepui_core::message::replicated::{
    PART_BYTES_MAX, PARTS_IN_FLIGHT_MAX, Part, ToInstance, ToMaster,
};
use tepui_core::message::scheduler::{self, Call, CallId, ToScheduler};
use tepui_core::wire;
use tepui_core_master::Input;

const MASTER: MasterId = MasterId(1);

fn send(cluster: &mut Cluster, peer: Peer, message: ToMaster) {
    let message = scheduler::ToMaster {
        id: CallId(7),
        framework_id: None,
        call: Call::Replicated(Box::new(message)),
    };
    cluster.scheduler_says(MASTER, peer, message);
}

fn join(cluster: &mut Cluster, instance: u64, term: Option<u64>) -> Peer {
    join_with_version(cluster, instance, term, wire::VERSION)
}

fn join_with_version(
    cluster: &mut Cluster,
    instance: u64,
    term: Option<u64>,
    version: u16,
) -> Peer {
    let peer = cluster.connect();
    let join = ToMaster::Join {
        name: "table".into(),
        instance,
        address: format!("instance-{instance}"),
        term,
        version,
        directives: None,
    };
    send(cluster, peer, join);
    cluster.run_for(Duration::from_millis(50));
    peer
}

/// Returns the term and the framework id from the first `Lead` message that was sent to the
/// scheduler on the connection `peer`, if any.
fn lead(cluster: &Cluster, peer: Peer) -> Option<(u64, FrameworkId)> {
    let mut messages = cluster.to_scheduler(peer).into_iter();
    messages.find_map(|message| match message {
        ToScheduler::Replicated(message) => match &**message {
            ToInstance::Lead {
                term, framework_id, ..
            } => Some((*term, framework_id.clone())),
            _ => None,
        },
        _ => None,
    })
}

fn last_reply(cluster: &Cluster, peer: Peer) -> Result<(), Reject> {
    let mut messages = cluster.to_scheduler(peer).into_iter().rev();
    let reply = messages.find_map(|message| match message {
        ToScheduler::Reply { result, .. } => Some(result.clone()),
        _ => None,
    });
    reply.expect("the call has a reply")
}

fn subscribe_as(cluster: &mut Cluster, peer: Peer, id: &FrameworkId) -> Result<(), Reject> {
    let mut message = subscribe(9);
    if let Call::Subscribe { framework, .. } = &mut message.call {
        Arc::make_mut(framework).id = Some(id.clone());
    }
    cluster.scheduler_says(MASTER, peer, message);
    last_reply(cluster, peer)
}

fn part(term: u64, number: u64) -> ToMaster {
    ToMaster::Write(Part {
        term,
        number,
        bytes: vec![0; PART_BYTES_MAX].into(),
        is_last: false,
    })
}

fn stored(cluster: &Cluster) -> u64 {
    cluster.node(MASTER).registry().schedulers()["table"].stored()
}

#[test]
fn only_the_current_term_subscribes_and_writes() {
    let mut cluster = Cluster::start(1, 1);
    cluster.elect();
    let first = join(&mut cluster, 1, None);
    let (term, id) = lead(&cluster, first).unwrap();
    assert_eq!((term, subscribe_as(&mut cluster, first, &id)), (1, Ok(())));
    // Let time pass without any message from the first instance, so that the master closes its
    // connection and elects the second one.
    cluster.run_for(Duration::from_secs(3));
    let second = join(&mut cluster, 2, None);
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.closed(first));
    assert_eq!(lead(&cluster, second), Some((2, id.clone())));

    let returned = join(&mut cluster, 1, Some(1));
    assert_eq!(lead(&cluster, returned), None);
    let stranger = cluster.connect();
    for peer in [first, returned, stranger] {
        let refused = subscribe_as(&mut cluster, peer, &id);
        assert!(
            matches!(refused, Err(Reject::NotSubscribed(_))),
            "{refused:?}"
        );
        send(&mut cluster, peer, part(1, 1));
        send(&mut cluster, peer, part(2, 1));
    }
    cluster.run_for(Duration::from_millis(50));
    assert_eq!(stored(&cluster), 0);
    assert_eq!(subscribe_as(&mut cluster, second, &id), Ok(()));
}

#[test]
fn a_leader_that_ignores_the_window_is_dismissed() {
    let mut cluster = Cluster::start(1, 1);
    cluster.elect();
    let peer = join(&mut cluster, 1, None);
    let window = PARTS_IN_FLIGHT_MAX as u64;
    for number in 1..=2 * window {
        send(&mut cluster, peer, part(1, number));
        assert_eq!(cluster.closed(peer), number > window);
    }
    cluster.run_for(Duration::from_millis(50));
    assert_eq!(stored(&cluster), window);
}

fn term_of(cluster: &Cluster, peer: Peer) -> Option<u64> {
    lead(cluster, peer).map(|(term, _)| term)
}

#[test]
fn an_upgraded_instance_takes_over_and_keeps_the_lead_while_it_lives() {
    let mut cluster = Cluster::start(1, 1);
    cluster.elect();
    let old = join_with_version(&mut cluster, 1, None, wire::PREVIOUS);
    let old_standby = join_with_version(&mut cluster, 2, None, wire::PREVIOUS);
    let (_, framework) = lead(&cluster, old).unwrap();
    assert!(!cluster.closed(old));

    let upgraded = join(&mut cluster, 3, None);
    assert!(cluster.closed(old));
    assert_eq!(lead(&cluster, upgraded), Some((2, framework)));
    let returned = join_with_version(&mut cluster, 1, Some(1), wire::PREVIOUS);

    // The upgraded instance abdicates: it closes its connection, and opens another one.
    cluster.input(MASTER, Input::Disconnected { peer: upgraded });
    cluster.run_for(Duration::from_millis(200));
    let upgraded = join(&mut cluster, 3, None);
    assert_eq!(term_of(&cluster, upgraded), Some(3));
    assert_eq!(term_of(&cluster, old_standby), None);
    assert_eq!(term_of(&cluster, returned), None);

    // Once it is gone, an outdated scheduler is better than none.
    cluster.input(MASTER, Input::Disconnected { peer: upgraded });
    for peer in [old_standby, returned] {
        send(&mut cluster, peer, ToMaster::Ping { number: 1 });
    }
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(term_of(&cluster, old_standby), Some(4));
}
