use super::{Action, Effect, Incarnation, Position, Status, config, membership, value};
use crate::log::effect::Input;
use crate::log::node::Node;
use crate::log::write::{Lane, Recovered, Write};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::durable::WriteSequence;
use tepui_core::machine::Machine as _;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::time::Now;

/// A lone master that takes a snapshot after every few entries. Its log is durable at once, and its
/// snapshots only when a test reports them.
struct Lone {
    node: Node,
    fx: Outbox<Effect>,
    snapshots: Vec<WriteSequence>,
}

impl Lone {
    fn new() -> Lone {
        Lone::after(Vec::new(), 0)
    }

    fn after(writes: Vec<Write>, retain: u64) -> Lone {
        let mut config = config(1);
        (config.snapshot_every, config.retain) = (2, retain);
        let recovered = Recovered {
            writes,
            ..Recovered::default()
        };
        let mut fx = Outbox::new(1000);
        let rng = Rng::from_seed(7, "lone");
        let node = Node::recover(config, rng, recovered, Now::default(), &mut fx);
        let mut lone = Lone {
            node,
            fx,
            snapshots: Vec::new(),
        };
        // The first input makes the new disk's status durable, and the second starts the election.
        lone.input(Input::Tick);
        lone.input(Input::Tick);
        lone
    }

    fn input(&mut self, input: Input) {
        self.node.handle(Now::default(), input, &mut self.fx);
        while !self.fx.is_empty() {
            let effects: Vec<Effect> = self.fx.drain().collect();
            for effect in effects {
                if let Some(answer) = self.answer(&effect) {
                    self.node.handle(Now::default(), answer, &mut self.fx);
                }
            }
        }
    }

    fn answer(&mut self, effect: &Effect) -> Option<Input> {
        match *effect {
            Effect::Persist {
                lane: Lane::Snapshot,
                sequence,
                ..
            } => {
                self.snapshots.push(sequence);
                None
            }
            Effect::Persist { lane, sequence, .. } => {
                let up_to = sequence;
                Some(Input::Persisted { lane, up_to })
            }
            Effect::TakeSnapshot { through } => {
                let state = Arc::from(&b"state"[..]);
                Some(Input::SnapshotTaken { through, state })
            }
            _ => None,
        }
    }

    /// Appends values until the next snapshot is being written.
    fn next_snapshot(&mut self) -> WriteSequence {
        let before = self.snapshots.len();
        for token in 0..10 {
            let value = Arc::from(&b"value"[..]);
            self.input(Input::Append { token, value });
        }
        assert_eq!(self.snapshots.len(), before + 1, "one at a time");
        self.snapshots[before]
    }

    fn written(&mut self, up_to: WriteSequence) {
        let lane = Lane::Snapshot;
        self.input(Input::Persisted { lane, up_to });
    }
}

#[test]
fn a_repeated_report_of_an_earlier_snapshot_does_not_end_the_next_one() {
    let mut lone = Lone::new();
    let first = lone.next_snapshot();
    lone.written(first);
    let begin = lone.node.begin();
    let second = lone
        .snapshots
        .last()
        .copied()
        .filter(|last| *last > first)
        .unwrap_or_else(|| lone.next_snapshot());
    lone.written(first);
    assert_eq!(lone.node.begin(), begin);
    lone.written(second);
    assert!(lone.node.begin() > begin, "the second one replaces entries");
}

#[test]
fn entries_from_wire_version_1_are_not_retained_behind_a_snapshot() {
    let unfounded = Action::Membership(Arc::new(membership(1)));
    let standing = Write::Standing {
        incarnation: Incarnation(5),
        status: Status::Voting,
    };
    let old = Write::Learn {
        first: Position(1),
        actions: Arc::from([unfounded, value("a"), value("b")]),
    };
    let learned = Write::Learned {
        through: Position(3),
        before: Default::default(),
        seen: Default::default(),
    };
    let mut lone = Lone::after(alloc::vec![standing, old, learned], 100);
    lone.written(*lone.snapshots.last().expect("a snapshot is due"));
    assert_eq!(lone.node.begin(), Position(4));
}
