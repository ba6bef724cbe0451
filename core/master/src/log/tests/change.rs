use super::{ME, OTHER, PEER, config, value};
use crate::log::change::{Change, ChangeState, Waiting};
use crate::log::effect::{Demotion, Effect, Input, Notice};
use crate::log::life::{Incarnation, Lives};
use crate::log::membership::{MasterInfo, Membership, MembershipError};
use crate::log::message::{Message, Promise, PromisedEntry};
use crate::log::write::Recovered;
use crate::log::{Action, Ballot, Node, Position, Status};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::MasterId;
use tepui_core::machine::Machine;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, Wall};

/// One node. All its writes are made durable before it receives the next input.
struct Alone {
    node: Node,
    now: Time,
    fx: Outbox<Effect>,
    done: Vec<Effect>,
}

impl Alone {
    fn new(masters: u32) -> Alone {
        let mut fx = Outbox::new(1 << 20);
        let rng = Rng::from_seed(7, "alone");
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(0),
        };
        let node = Node::recover(config(masters), rng, Recovered::default(), now, &mut fx);
        let mut alone = Alone {
            node,
            now: Time::ZERO,
            fx,
            done: Vec::new(),
        };
        alone.sync();
        alone
    }

    fn input(&mut self, input: Input) {
        let now = Now {
            mono: self.now,
            wall: Wall(0),
        };
        self.node.handle(now, input, &mut self.fx);
        self.sync();
    }

    fn sync(&mut self) {
        while !self.fx.is_empty() {
            let effects: Vec<Effect> = self.fx.drain().collect();
            for effect in effects {
                if let Effect::Persist { lane, sequence, .. } = &effect {
                    let lane = *lane;
                    let up_to = *sequence;
                    let now = Now {
                        mono: self.now,
                        wall: Wall(0),
                    };
                    let durable = Input::Persisted { lane, up_to };
                    self.node.handle(now, durable, &mut self.fx);
                }
                self.done.push(effect);
            }
        }
    }

    fn wait(&mut self, time: Duration) {
        self.now = self.now + time;
        self.input(Input::Tick);
    }

    fn hear(&mut self, from: MasterId, message: Message) {
        self.input(Input::Received { from, message });
    }

    /// The messages sent to `to` since the last call, in order.
    fn sent(&mut self, to: MasterId) -> Vec<Message> {
        let effects = core::mem::take(&mut self.done).into_iter();
        let sent = effects.filter_map(|effect| match effect {
            Effect::Send { to: whom, message } if whom == to => Some(message),
            _ => None,
        });
        sent.collect()
    }

    fn change(&mut self, change: Change) -> ChangeState {
        self.input(Input::Change { token: 1, change });
        let mut answers = self.done.iter().rev().filter_map(|effect| match effect {
            Effect::Changed { state, .. } => Some(state.clone()),
            _ => None,
        });
        answers.next().expect("a change is answered at once")
    }
}

fn info(id: MasterId) -> MasterInfo {
    MasterInfo {
        id,
        address: String::new(),
    }
}

#[test]
fn a_lone_master_grows_only_by_one_that_was_fenced_in_and_answers() {
    let mut alone = Alone::new(1);
    alone.wait(Duration::ZERO);
    assert!(alone.node.acting().is_some());
    let add = || Change::Add(info(PEER));
    let silent = ChangeState::Waiting(Waiting::Silent(PEER));
    assert_eq!(alone.change(add()), silent);

    let answer = |alone: &Alone, incarnation, learned_through| Message::HeartbeatAck {
        ballot: alone.node.acting().unwrap().0,
        sent: alone.now,
        learned_through,
        digest: alone.node.replica.history.last(),
        incarnation,
    };
    let incarnation = Incarnation(5);
    let join = |alone: &mut Alone, incarnation| {
        alone.done.clear();
        alone.hear(PEER, Message::Join { incarnation });
        let sent = alone.sent(PEER);
        sent.iter()
            .any(|message| matches!(message, Message::Grant(_)))
    };
    let learned = alone.node.learned_through();
    let message = answer(&alone, incarnation, learned);
    alone.hear(PEER, message);
    // A delayed request of an earlier incarnation changes nothing.
    assert!(!join(&mut alone, Incarnation(4)));
    assert!(join(&mut alone, incarnation));
    let other_life = answer(&alone, Incarnation(6), learned);
    alone.hear(PEER, other_life);
    assert_eq!(alone.node.membership().count(), 1);
    assert_eq!(alone.change(add()), ChangeState::Waiting(Waiting::Storing));
    // The change is not done until the new master has learned that it is a member. Otherwise it
    // might never find out if this master failed now.
    assert_eq!(alone.change(add()), ChangeState::Waiting(Waiting::Storing));
    let message = answer(&alone, incarnation, alone.node.learned_through());
    alone.hear(PEER, message);
    assert_eq!(alone.change(add()), ChangeState::Done);
    assert_eq!(alone.node.membership().quorum(), 2);
    let life = alone.node.membership().lives().life(PEER).unwrap();
    assert_eq!(life.incarnation, incarnation, "the entry names the life");
    assert!(alone.node.acting().is_some(), "it still leads");

    let appended = Input::Append {
        token: 9,
        value: Arc::from(&b"x"[..]),
    };
    let before = alone.node.learned_through();
    alone.input(appended);
    assert_eq!(alone.node.learned_through(), before, "two must have it now");
}

#[test]
fn a_lone_master_sleeps_until_it_has_a_learner() {
    let mut alone = Alone::new(1);
    alone.wait(Duration::ZERO);
    alone.wait(Duration::from_secs(60));
    assert!(alone.node.acting().is_some());
    assert_eq!(alone.node.deadline(), None);
    alone.now = alone.now + Duration::from_secs(60);
    alone.change(Change::Add(info(PEER)));
    assert!(alone.node.deadline().is_some_and(|due| due <= alone.now));
    alone.wait(Duration::ZERO);
    let is_heartbeat = |message: &Message| matches!(message, Message::Heartbeat { .. });
    assert!(alone.sent(PEER).iter().any(is_heartbeat));
    assert!(alone.node.deadline().is_some_and(|due| due > alone.now));
}

#[test]
fn the_last_master_and_used_numbers_are_refused() {
    let mut alone = Alone::new(1);
    alone.wait(Duration::ZERO);
    assert_eq!(
        alone.change(Change::Remove(ME)),
        ChangeState::Refused(MembershipError::Empty)
    );
    assert_eq!(alone.change(Change::Remove(PEER)), ChangeState::Done);
    assert_eq!(alone.change(Change::Add(info(ME))), ChangeState::Done);
}

/// A peer's answer to a request for its status.
fn status_reply(alone: &Alone, status: Status, learned_through: Position) -> Message {
    Message::StatusReply {
        incarnation: alone.node.incarnation(),
        status,
        leader: None,
        learned_through,
        seen: 0,
    }
}

/// Returns one master of a new three-master cluster, after it has exchanged enough status messages
/// with the other two to be allowed to vote.
fn voter() -> Alone {
    let mut alone = Alone::new(3);
    for status in [Status::Empty, Status::Starting] {
        for from in [PEER, OTHER] {
            let reply = status_reply(&alone, status, Position::ZERO);
            alone.hear(from, reply);
        }
    }
    assert_eq!(alone.node.status(), Status::Voting);
    alone
}

/// A candidate in a cluster of three masters. A peer has granted its pre-vote, so it requests
/// promises.
fn candidate() -> (Alone, Ballot) {
    let mut alone = voter();
    alone.wait(Duration::from_secs(1));
    let asked = alone.sent(PEER).into_iter().rev().find_map(|m| match m {
        Message::PreVote { attempt, .. } => Some(attempt),
        _ => None,
    });
    let reply = Message::PreVoteReply {
        attempt: asked.expect("it asks for votes"),
        granted: true,
        leader: None,
        highest: Ballot::NONE,
        begin: Position::FIRST,
        learned_through: Position::ZERO,
    };
    alone.hear(PEER, reply);
    let ballot = alone.node.proposing().expect("it campaigns");
    (alone, ballot)
}

#[test]
fn who_finds_other_masters_in_the_log_asks_these_before_it_goes_on() {
    let (mut alone, ballot) = candidate();
    let founded = config(3).bootstrap.founded(1);
    let grown = founded.with(info(MasterId(4)), Lives::default()).unwrap();
    let old = Ballot {
        round: 1,
        proposer: PEER,
    };
    let actions = [
        Action::Membership(Arc::new(founded)),
        Action::Membership(Arc::new(grown)),
        value("behind"),
    ];
    let entries = (1..).map(Position).zip(actions);
    let promise = Promise {
        ballot,
        first: Position::FIRST,
        next: None,
        begin: Position::FIRST,
        learned_through: Position::ZERO,
        digest: 0,
        end: Position(3),
        incarnation: Incarnation(2),
        written: 1,
        lives: Lives::default(),
        entries: entries
            .map(|(position, action)| PromisedEntry {
                position,
                ballot: old,
                action,
            })
            .collect(),
    };
    alone.hear(PEER, Message::Promise(alloc::boxed::Box::new(promise)));
    for first in [1, 2] {
        let accepted = Message::Accepted {
            ballot,
            first: Position(first),
            count: 1,
            incarnation: Incarnation(2),
            written: 1,
        };
        alone.hear(PEER, accepted);
    }
    assert_eq!(alone.node.learned_through(), Position(2));
    assert_eq!(alone.node.membership().count(), 4);
    let given_up = |effect: &Effect| {
        let why = Demotion::MastersChanged;
        *effect == Effect::Notice(Notice::CampaignFailed { ballot, why })
    };
    assert!(alone.done.iter().any(given_up));
    assert!(alone.node.proposing().unwrap() > ballot);
    let asked = alone.sent(MasterId(4));
    assert!(
        matches!(asked[..], [Message::Prepare { first, .. }] if first == Position(3)),
        "{asked:?}"
    );
}

/// A removed master must find out about its removal by itself, because the leader's last messages
/// to it may be lost, and the leader sends no more afterwards.
#[test]
fn a_master_that_hears_no_leader_finds_out_that_it_was_added_and_removed() {
    let mut alone = voter();
    let before = Membership::new(0, [PEER, OTHER].map(info).into()).unwrap();
    let before = before.founded(1);
    let with_me = before.with(info(ME), Lives::default()).unwrap();
    let without_me = with_me.without(ME, Lives::default()).unwrap();
    let fetched = |first, memberships: &[&Membership]| Message::Fetched {
        first,
        digest: 0,
        learned_through: first,
        actions: memberships
            .iter()
            .map(|membership| Action::Membership(Arc::new((*membership).clone())))
            .collect(),
    };
    alone.hear(PEER, fetched(Position::FIRST, &[&before]));
    alone.done.clear();
    alone.wait(Duration::from_secs(5));
    let incarnation = alone.node.incarnation();
    let request = Message::StatusRequest { incarnation };
    assert!(
        alone.sent(PEER).contains(&request),
        "it asks what it missed"
    );

    let reply = status_reply(&alone, Status::Voting, Position(3));
    alone.hear(PEER, reply);
    let first = Position(2);
    assert!(alone.sent(PEER).contains(&Message::Fetch { first }));
    alone.hear(PEER, fetched(first, &[&with_me, &without_me]));
    let removed = Effect::Notice(Notice::Removed);
    assert!(alone.done.contains(&removed), "{:?}", alone.done);
}

/// A candidate requests promises for all positions from the first one that it has not learned.
/// Values that it learns while it waits for the promises are already chosen. So it must not propose
/// anything at their positions: replicas that have also learned them would reject any other value.
#[test]
fn a_leader_proposes_nothing_where_it_has_learned_during_its_campaign() {
    let (mut alone, ballot) = candidate();
    let founded = Action::Membership(Arc::new(config(3).bootstrap.founded(1)));
    let actions = [founded.clone(), value("a"), value("b")];
    let fetched = Message::Fetched {
        first: Position::FIRST,
        digest: 0,
        learned_through: Position(3),
        actions: Arc::from(&actions[..]),
    };
    alone.hear(OTHER, fetched);
    assert_eq!(alone.node.learned_through(), Position(3));
    assert_eq!(
        alone.node.proposing(),
        Some(ballot),
        "the voters are the same"
    );
    let entry = PromisedEntry {
        position: Position::FIRST,
        ballot: Ballot {
            round: 1,
            proposer: PEER,
        },
        action: founded,
    };
    let promise = Promise {
        ballot,
        first: Position::FIRST,
        next: None,
        begin: Position::FIRST,
        learned_through: Position::ZERO,
        digest: 0,
        end: Position::FIRST,
        incarnation: Incarnation(2),
        written: 1,
        lives: Lives::default(),
        entries: [entry].into(),
    };
    alone.hear(PEER, Message::Promise(alloc::boxed::Box::new(promise)));
    assert!(alone.node.acting().is_some());
    alone.done.clear();
    alone.input(Input::Append {
        token: 1,
        value: Arc::from(&b"c"[..]),
    });
    let sent = alone.sent(OTHER);
    let first = sent.iter().find_map(|message| match message {
        Message::Accept { first, .. } => Some(*first),
        _ => None,
    });
    assert_eq!(first, Some(Position(4)), "{sent:?}");
}

/// A late vote of an earlier incarnation must not overwrite the count of durable records that the
/// current incarnation has reported. Otherwise a later loss of records on that disk would go
/// unnoticed.
#[test]
fn a_late_vote_of_an_earlier_incarnation_hides_nothing_of_the_current_one() {
    let (mut alone, ballot) = candidate();
    let earlier = Ballot {
        round: 0,
        proposer: ME,
    };
    for (ballot, incarnation, written) in [(ballot, 6, 9), (earlier, 6, 11), (earlier, 5, 40)] {
        let promise = Promise {
            ballot,
            first: Position::FIRST,
            next: None,
            begin: Position::FIRST,
            learned_through: Position::ZERO,
            digest: 0,
            end: Position::ZERO,
            incarnation: Incarnation(incarnation),
            written,
            lives: Lives::default(),
            entries: Vec::new(),
        };
        alone.hear(PEER, Message::Promise(alloc::boxed::Box::new(promise)));
    }
    alone.done.clear();
    let incarnation = Incarnation(6);
    alone.hear(PEER, Message::StatusRequest { incarnation });
    let sent = alone.sent(PEER);
    assert!(
        matches!(sent[..], [Message::StatusReply { seen: 11, .. }]),
        "{sent:?}"
    );
}

/// A master that starts alone with an empty disk must not promise anything to an existing cluster,
/// whose masters may rely on votes that it gave before it lost its disk.
#[test]
fn a_master_that_begins_alone_promises_nothing_to_an_older_cluster() {
    let mut alone = Alone::new(1);
    assert_eq!(alone.node.replica.status, Status::Voting);
    alone.done.clear();
    let message = Message::Prepare {
        ballot: super::ballot(2, PEER),
        first: Position(1),
    };
    alone.hear(PEER, message);
    assert_eq!(alone.sent(PEER), []);
    alone.wait(Duration::ZERO);
    assert_eq!(alone.node.replica.membership.epoch(), 1);
}
