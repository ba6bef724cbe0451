use super::*;
use crate::log::effect::Input;
use crate::log::life::Lives;
use crate::log::message::{Grant, Promise, PromisedEntry};
use crate::log::node::Node;
use crate::log::write::{Recovered, Write};
use alloc::boxed::Box;
use tepui_core::machine::Machine as _;
use tepui_core::rng::Rng;
use tepui_core::time::Now;

/// A replica that has promised `round`, or that has an empty disk.
fn node(round: Option<u64>) -> Node {
    let mut recovered = Recovered::default();
    if let Some(round) = round {
        recovered.writes = alloc::vec![
            Write::Standing {
                incarnation: Incarnation(5),
                status: Status::Voting,
            },
            Write::Promise {
                ballot: ballot(round, PEER),
            },
        ];
    }
    let mut fx = Outbox::new(1000);
    let rng = Rng::from_seed(3, "credible");
    let mut node = Node::recover(config(3), rng, recovered, Now::default(), &mut fx);
    // Skip the step that follows a real start, in which a voter asks its peers whether its disk has
    // lost records.
    node.replica.confirmed = true;
    node
}

/// Delivers `message` from a peer to `node`, and returns the resulting effects.
fn hear(node: &mut Node, message: Message) -> Vec<Effect> {
    let mut fx = Outbox::new(1000);
    let from = PEER;
    node.handle(Now::default(), Input::Received { from, message }, &mut fx);
    fx.drain().collect()
}

fn pre_vote_reply(highest: Ballot) -> Message {
    Message::PreVoteReply {
        attempt: 1,
        granted: false,
        leader: None,
        highest,
        begin: Position(1),
        learned_through: Position::ZERO,
    }
}

/// One message of each kind that carries a ballot, each with the highest possible round.
fn strange() -> Vec<Message> {
    let highest = ballot(u64::MAX, PEER);
    let mine = ballot(3, PEER);
    let mut lives = Lives::default();
    lives.record(OTHER, life(u64::MAX, 1, 8));
    let promise = |ballot, lives: &Lives, entry| Promise {
        ballot,
        first: Position(1),
        next: None,
        begin: Position(1),
        learned_through: Position::ZERO,
        digest: 0,
        end: Position(1),
        incarnation: Incarnation(6),
        written: 1,
        lives: lives.clone(),
        entries: alloc::vec![PromisedEntry {
            position: Position(1),
            ballot: entry,
            action: value("x"),
        }],
    };
    let none = Lives::default();
    alloc::vec![
        Message::Prepare {
            ballot: highest,
            first: Position(1),
        },
        Message::Nack {
            ballot: mine,
            promised: highest,
        },
        pre_vote_reply(highest),
        Message::Heartbeat {
            ballot: highest,
            sent: Time::ZERO,
            learned_through: Position::ZERO,
            digest: 0,
            incarnation: Incarnation(6),
            written: 1,
        },
        Message::Learned {
            ballot: highest,
            through: Position(1),
            digest: 0,
        },
        Message::Accept {
            ballot: highest,
            first: Position(1),
            learned_through: Position::ZERO,
            digest: 0,
            actions: values(&["x"]),
        },
        Message::Fence {
            ballot: mine,
            joiner: OTHER,
            life: life(u64::MAX, 1, 8),
        },
        Message::Grant(Box::new(Grant {
            ballot: highest,
            incarnation: Incarnation(5),
            end: Position(1),
            lives: none.clone(),
        })),
        Message::Promise(Box::new(promise(highest, &none, mine))),
        Message::Promise(Box::new(promise(mine, &lives, mine))),
        Message::Promise(Box::new(promise(mine, &none, highest))),
    ]
}

#[test]
fn the_highest_ballot_of_all_is_neither_promised_nor_written_nor_remembered() {
    for message in strange() {
        for round in [None, Some(3)] {
            let mut node = node(round);
            let before = (node.promised(), node.election.highest());
            let effects = hear(&mut node, message.clone());
            assert!(
                matches!(&effects[..], [Effect::Notice(Notice::BallotRefused { .. })]),
                "{message:?}: {effects:?}"
            );
            assert_eq!((node.promised(), node.election.highest()), before);
            assert_eq!(hear(&mut node, message.clone()), [], "told once");
        }
    }
}

#[test]
fn a_replica_that_was_away_for_long_follows_and_promises() {
    let later = ballot(30_000_000, PEER);
    let prepare = Message::Prepare {
        ballot: later,
        first: Position(1),
    };
    let mut away = node(Some(3));
    hear(&mut away, prepare);
    assert_eq!(away.promised(), later);
    let heartbeat = Message::Heartbeat {
        ballot: ballot(1 << 40, PEER),
        sent: Time::ZERO,
        learned_through: Position::ZERO,
        digest: 0,
        incarnation: Incarnation(6),
        written: 1,
    };
    let mut wiped = node(None);
    hear(&mut wiped, heartbeat);
    assert_eq!(wiped.leader(), Some(PEER));
}

#[test]
fn a_journal_that_promised_the_highest_ballot_is_given_up() {
    let node = node(Some(u64::MAX));
    assert_eq!(
        (node.status(), node.promised()),
        (Status::Recovering, Ballot::NONE)
    );
}
