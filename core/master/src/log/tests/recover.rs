use super::*;
use crate::log::effect::{Fatal, Input};
use crate::log::node::Node;
use crate::log::write::{Before, Damage, Recovered, Seen, Snapshot, Write};
use alloc::boxed::Box;
use tepui_core::machine::Machine as _;
use tepui_core::rng::Rng;
use tepui_core::time::Now;

fn restart(count: u32, recovered: Recovered) -> (Node, Vec<Effect>) {
    let mut fx = Outbox::new(1000);
    let rng = Rng::from_seed(3, "restart");
    let node = Node::recover(config(count), rng, recovered, Now::default(), &mut fx);
    let effects = fx.drain().collect();
    (node, effects)
}

fn voting(more: Vec<Write>) -> Vec<Write> {
    let mut writes = alloc::vec![Write::Standing {
        incarnation: Incarnation(5),
        status: Status::Voting,
    }];
    writes.extend(more);
    writes
}

fn accept(first: u64, learned: u64, texts: &[&str]) -> Write {
    Write::Accept {
        ballot: ballot(2, PEER),
        first: Position(first),
        learned_through: Position(learned),
        before: Box::default(),
        actions: values(texts),
    }
}

fn learned(through: u64) -> Write {
    Write::Learned {
        through: Position(through),
        before: Box::default(),
        seen: Seen::default(),
    }
}

fn snapshot(through: u64) -> Snapshot {
    Snapshot {
        through: Position(through),
        membership: membership(3),
        digest: 77,
        state: Arc::from(&b"state"[..]),
    }
}

#[test]
fn an_empty_disk_gets_a_life_before_anything_else() {
    let (node, effects) = restart(3, Recovered::default());
    assert_eq!(node.status(), Status::Empty);
    assert_ne!(node.incarnation(), Incarnation::default());
    let standing = Write::Standing {
        incarnation: node.incarnation(),
        status: Status::Empty,
    };
    assert!(matches!(&effects[..], [Effect::Persist { write, .. }] if *write == standing));
}

#[test]
fn promises_votes_and_what_was_learned_come_back() {
    let writes = voting(alloc::vec![
        accept(1, 0, &["a", "b"]),
        Write::Promise {
            ballot: ballot(4, OTHER),
        },
        learned(1),
        accept(5, 1, &["e"]),
        Write::Fence {
            ballot: ballot(3, PEER),
            joiner: OTHER,
            life: life(3, 1, 33),
        },
    ]);
    let (node, effects) = restart(
        3,
        Recovered {
            writes,
            ..Recovered::default()
        },
    );
    assert_eq!(
        (node.status(), node.incarnation()),
        (Status::Voting, Incarnation(5))
    );
    assert_eq!(node.promised(), ballot(4, OTHER));
    assert_eq!(
        (node.learned_through(), node.end()),
        (Position(1), Position(5))
    );
    assert_eq!(node.entry(Position(5)).unwrap().action, value("e"));
    assert_eq!(node.entry(Position(3)), None);
    assert_eq!(node.lives().life(OTHER), Some(life(3, 1, 33)));
    let applied = Effect::Apply {
        position: Position(1),
        action: value("a"),
    };
    assert_eq!(effects, [applied]);
}

#[test]
fn a_snapshot_beyond_the_journal_replaces_what_it_covers() {
    let writes = voting(alloc::vec![accept(1, 0, &["a", "b", "c", "d"])]);
    let (node, effects) = restart(
        3,
        Recovered {
            writes,
            snapshot: Some(snapshot(3)),
            ..Recovered::default()
        },
    );
    assert_eq!(
        (node.begin(), node.learned_through()),
        (Position(4), Position(3))
    );
    assert_eq!(node.entry(Position(4)).unwrap().action, value("d"));
    let installed = Effect::InstallSnapshot {
        through: Position(3),
        state: Arc::from(&b"state"[..]),
    };
    assert_eq!(effects[0], installed);
    // The first write is a checkpoint that builds on the snapshot, so a second restart finds no
    // hole.
    let Effect::Persist { write, .. } = &effects[1] else {
        panic!("a checkpoint comes first: {effects:?}");
    };
    let writes = alloc::vec![write.clone(), accept(6, 3, &["f"])];
    let again = Recovered {
        writes,
        snapshot: Some(snapshot(3)),
        ..Recovered::default()
    };
    let (node, effects) = restart(3, again);
    assert_eq!(
        (node.status(), node.incarnation()),
        (Status::Voting, Incarnation(5))
    );
    assert_eq!((node.begin(), node.end()), (Position(4), Position(6)));
    assert_eq!(effects.len(), 1);
}

fn joins_from_scratch(node: &Node, effects: &[Effect]) {
    assert_eq!(node.status(), Status::Recovering);
    assert_ne!(node.incarnation(), Incarnation(5));
    assert_eq!(node.promised(), Ballot::NONE);
    let checkpoints = effects.iter().filter(|effect| match effect {
        Effect::Persist { write, .. } => write.is_checkpoint(),
        _ => false,
    });
    assert_eq!(checkpoints.count(), 1, "the damaged file is given up");
}

#[test]
fn damage_costs_the_votes_and_nothing_that_is_learned() {
    let writes = voting(alloc::vec![accept(1, 0, &["a", "b"]), accept(3, 1, &["c"])]);
    let damage = Some(Damage {
        at_bytes: 77,
        why: String::from("rot"),
    });
    let recovered = Recovered {
        writes,
        damage,
        ..Recovered::default()
    };
    let (node, effects) = restart(3, recovered.clone());
    joins_from_scratch(&node, &effects);
    assert_eq!(
        (node.learned_through(), node.end()),
        (Position(1), Position(1))
    );
    let (node, effects) = restart(1, recovered);
    assert!(node.is_halted());
    let why = String::from("rot");
    let fatal = Fatal::Unrepairable { at_bytes: 77, why };
    assert_eq!(effects.last(), Some(&Effect::Halt(fatal)));
}

#[test]
fn a_journal_that_contradicts_itself_is_damage() {
    let hole = voting(alloc::vec![accept(5, 3, &["e"])]);
    let (node, effects) = restart(
        3,
        Recovered {
            writes: hole,
            ..Recovered::default()
        },
    );
    joins_from_scratch(&node, &effects);
    let strange = voting(alloc::vec![Write::Snapshot(Box::new(snapshot(3)))]);
    let (node, effects) = restart(
        3,
        Recovered {
            writes: strange,
            ..Recovered::default()
        },
    );
    joins_from_scratch(&node, &effects);
}

#[test]
fn a_truncated_journal_without_its_snapshot_rests_until_it_has_one() {
    let checkpoint = Write::Checkpoint(Box::new(crate::log::Checkpoint {
        incarnation: Incarnation(5),
        status: Status::Voting,
        promised: ballot(4, OTHER),
        lives: Default::default(),
        count: 7,
        seen: Seen::default(),
        learned_before_restart: Position::ZERO,
        begin: Position(10),
        learned_through: Position(10),
        entries: alloc::vec![Some((ballot(2, PEER), value("j")))],
    }));
    let recovered = Recovered {
        writes: alloc::vec![checkpoint],
        snapshot: Some(snapshot(9)),
        ..Recovered::default()
    };
    let (node, _) = restart(3, recovered.clone());
    assert_eq!(
        (node.status(), node.learned_through()),
        (Status::Voting, Position(10))
    );
    for snapshot in [None, Some(snapshot(8))] {
        let (node, effects) = restart(
            3,
            Recovered {
                snapshot: snapshot.clone(),
                ..recovered.clone()
            },
        );
        assert_eq!(
            (node.status(), node.incarnation(), node.votes()),
            (Status::Voting, Incarnation(5), false)
        );
        assert_eq!(node.promised(), ballot(4, OTHER), "{effects:?}");
        let kept = snapshot.map_or(Position::ZERO, |snapshot| snapshot.through);
        assert_eq!(node.learned_through(), kept);
    }
}

/// A voter's journal with four appends. The records whose indices are in `lost` cannot be read.
fn damaged(lost: &[usize], lives_known: u64) -> Recovered {
    let before = |promised, end, count| {
        Box::new(Before {
            incarnation: Incarnation(5),
            status: Status::Voting,
            promised,
            lives: lives_known,
            end: Position(end),
            count,
        })
    };
    let mut all = voting(Vec::new());
    all.push(Write::Promise {
        ballot: ballot(2, PEER),
    });
    for (count, text) in (2..).zip(["a", "b", "c", "d"]) {
        let position = count - 1;
        all.push(Write::Accept {
            ballot: ballot(2, PEER),
            first: Position(position),
            learned_through: Position(position - 1),
            before: before(ballot(2, PEER), position - 1, count),
            actions: values(&[text]),
        });
    }
    all.push(Write::Learned {
        through: Position(3),
        before: before(ballot(2, PEER), 4, 6),
        seen: Seen::default(),
    });
    let mut recovered = Recovered::default();
    for (index, write) in all.into_iter().enumerate() {
        match lost.contains(&index) {
            true => recovered.gaps.push(recovered.writes.len()),
            false => recovered.writes.push(write),
        }
    }
    recovered
}

#[test]
fn a_lost_record_without_a_vote_that_is_needed_costs_its_value_only() {
    for (lost, learned) in [(0, 3), (1, 3), (2, 0), (3, 0), (4, 1)] {
        let (node, effects) = restart(3, damaged(&[lost], 0));
        assert_eq!(
            (node.status(), node.incarnation(), node.promised()),
            (Status::Voting, Incarnation(5), ballot(2, PEER)),
            "record {lost}: {effects:?}"
        );
        assert!(!node.votes(), "peers are asked first");
        // The lost record may have replaced values that were accepted, but not yet learned, before
        // it. So the replica must not count those values as learned.
        assert_eq!(node.learned_through(), Position(learned), "record {lost}");
        assert_eq!(node.end(), Position(4), "the vote for the last one is kept");
    }
}

#[test]
fn a_lost_record_that_may_have_held_a_vote_costs_the_life() {
    // With record 5 lost, the vote for position 4 may be lost. With record 6 lost, no later record
    // shows what it contained. In both cases the replica must join as a new incarnation.
    for lost in [5, 6] {
        let mut recovered = damaged(&[lost], 0);
        if lost == 6 {
            assert_eq!(recovered.gaps, [6]);
            recovered.gaps.clear();
            let why = String::from("rot");
            recovered.damage = Some(Damage { at_bytes: 9, why });
        }
        let (node, effects) = restart(3, recovered);
        joins_from_scratch(&node, &effects);
    }
    // The summary after the gap shows that the recorded incarnations have changed. So the lost
    // record contained another replica's new incarnation.
    let (node, effects) = restart(3, damaged(&[3], 12));
    joins_from_scratch(&node, &effects);
    // A single master has no peer that could have the value.
    let (node, _) = restart(1, damaged(&[3], 0));
    assert!(node.is_halted());
}

#[test]
fn a_value_lost_under_a_snapshot_is_neither_missed_nor_served() {
    let mut recovered = damaged(&[3], 0);
    recovered.snapshot = Some(snapshot(3));
    let (node, _) = restart(3, recovered);
    assert_eq!(
        (node.begin(), node.learned_through()),
        (Position(3), Position(3))
    );
    assert!(node.entry(Position(3)).is_some());
}

/// A damaged disk may have lost the log record that added a new master, and the new master may be
/// the only replica that still has that record. So the damaged replica must also query masters that
/// contact it but are not in its membership.
#[test]
fn a_damaged_replica_asks_also_those_who_ask_it_and_are_no_masters_for_it() {
    let (mut node, _) = restart(3, damaged(&[3], 0));
    let caller = MasterId(9);
    let mut now = Now::default();
    let mut hear = |node: &mut Node, input: Input| -> Vec<Message> {
        let mut fx = Outbox::new(1000);
        now.mono = now.mono + config(3).recovery_retry;
        node.handle(now, input, &mut fx);
        let sent = fx.drain().filter_map(|effect| match effect {
            Effect::Send { to, message } if to == caller => Some(message),
            _ => None,
        });
        sent.collect()
    };
    let incarnation = Incarnation(7);
    let message = Message::StatusRequest { incarnation };
    hear(
        &mut node,
        Input::Received {
            from: caller,
            message,
        },
    );
    let asked = hear(&mut node, Input::Tick);
    let incarnation = node.incarnation();
    assert_eq!(asked, [Message::StatusRequest { incarnation }]);
    let message = Message::StatusReply {
        incarnation,
        status: Status::Voting,
        leader: None,
        learned_through: Position(4),
        seen: 0,
    };
    let asked = hear(
        &mut node,
        Input::Received {
            from: caller,
            message,
        },
    );
    let first = node.learned_through().next();
    assert_eq!(asked, [Message::Fetch { first }]);
}
