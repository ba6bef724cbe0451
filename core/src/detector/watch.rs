//! Detects when the current leader stops sending, and asks the other masters who the leader is.
//!
//! A host that loses power does not close its connections, and a stopped process keeps them open. A
//! node that waits until its connection breaks may wait for a minute or more. Leaders therefore
//! send `Alive` at a fixed interval. A missing `Alive` alone changes nothing: the node drops its
//! connection only after another master has reported who the leader is. So a stalled host causes a
//! few requests, never a flood of registrations.

use crate::ids::{MasterId, Peer};
use crate::model::MasterInfo;
use crate::time::{Time, doubled};
use alloc::borrow::ToOwned;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How late the next `Alive` may be before other masters are asked. Slow disks or hypervisors can
/// stall a host for half a second.
pub const STALL_TOLERANCE: Duration = Duration::from_millis(750);

/// How long a master may take to accept a connection or to answer a registration. After that the
/// node asks the other masters who leads. Doubles with each attempt until one succeeds.
const ANSWER_TOLERANCE: Duration = Duration::from_millis(750);

/// How long a master may take to answer who leads before the next one is asked. Doubles with each
/// master that does not answer.
const QUESTION_TIMEOUT: Duration = Duration::from_millis(300);

/// If the queried master reports no new leader, an election may be in progress, so the node asks
/// that master again. The wait is the time since the leader's last message, divided by this number.
/// This adds little delay to a short outage, and causes few requests in a long one.
const AGAIN_PART: u32 = 8;

/// The shortest wait before the node asks another master again who the leader is.
const WAIT_MIN: Duration = Duration::from_millis(100);

/// The maximum wait before a master is asked again who the leader is, and also the maximum wait for
/// its answer.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// If the leader has sent nothing for this many times the tolerated delay, and another master still
/// reports it as the leader, the connection itself must be dead. The node then opens a new
/// connection.
const DEAD_AFTER: u32 = 3;

/// The state of the connection on which another master is asked who leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Connecting,
    #[serde(rename = "Asked")]
    Sent,
    Answered,
}

/// Another master's answer when it is asked who the leader is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer<'a> {
    /// The queried master is the leader.
    Leads,
    /// The queried master is a follower. It reports the leader, if there is one.
    Follows(Option<&'a MasterInfo>),
}

/// What the owner of the watch, an agent or a scheduler, must do next about the unresponsive
/// master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing for now.
    Wait,
    /// Close this connection, if any, and connect to another master to ask it who the leader is.
    Dial(Option<Peer>),
    /// Ask on this connection which master leads.
    Ask(Peer),
    /// Register on this connection, because its master leads.
    Adopt(Peer),
    /// Close this connection, and connect to the master that the queried master has named as the
    /// leader.
    Follow(Peer),
    /// Close the given connection, which was used to query another master. Also replace the node's
    /// connection to its current master, which is unresponsive.
    Replace(Peer),
}

/// The master that the node uses or tries to use.
#[derive(Clone, Copy, Debug)]
pub struct InUse<'a> {
    /// The master's id. `None` until that master has accepted this node.
    pub id: Option<MasterId>,
    /// The address at which the master was contacted.
    pub address: &'a str,
}

impl InUse<'_> {
    fn is(&self, master: &MasterInfo) -> bool {
        self.id == Some(master.id) || self.address == master.address
    }
}

/// Monitors a node's connection to a master, to detect when that master has stopped responding.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LeaderWatch {
    /// How long the master may send nothing; `None` while no master is watched.
    tolerance: Option<Duration>,
    heard: Time,
    due: Option<Time>,
    question: Option<(Peer, Stage)>,
    /// The address of the master that was queried last.
    asked_at: String,
    /// How many times the node has asked other masters who leads, since the last message from the
    /// master that it is connected to.
    asked: u32,
    /// How many times this node has abandoned an unresponsive master since a master last accepted
    /// the node. Each time doubles the wait for the next master's response, up to a limit.
    moves: u32,
}

impl LeaderWatch {
    /// Starts the timeout within which a master must accept this node. The timeout doubles, up to a
    /// limit, with each unresponsive master that the node has abandoned.
    pub fn expect_answer(&mut self, now: Time) {
        let doubled = 1_u32 << self.moves.min(8);
        self.watch(now, ANSWER_TOLERANCE.saturating_mul(doubled));
    }

    /// Starts to wait for the leader's next `Alive` message, which the leader has promised to send
    /// within `interval`.
    pub fn expect_alive(&mut self, now: Time, interval: Duration) {
        self.watch(now, interval.saturating_add(STALL_TOLERANCE));
    }

    fn watch(&mut self, now: Time, tolerance: Duration) {
        self.tolerance = Some(tolerance);
        self.heard = now;
        if self.question.is_none() {
            self.due = Some(now + tolerance);
        }
    }

    /// Call this when the leader has accepted the node. It clears the timeout, which is set again
    /// only when the leader announces its next `Alive` message.
    pub fn on_accepted(&mut self) {
        self.moves = 0;
        self.tolerance = None;
        self.due = None;
    }

    /// Handles a message from the master that the node is using. If another master was being asked
    /// who the leader is, returns the connection to that other master, which the caller must close.
    #[must_use]
    pub fn on_message(&mut self, now: Time) -> Option<Peer> {
        self.heard = now;
        self.asked = 0;
        self.due = self.tolerance.map(|tolerance| now + tolerance);
        self.question.take().map(|(peer, _)| peer)
    }

    /// Stops watching, because the node no longer uses any master. If a query to another master is
    /// in progress, returns its connection, which the caller must close.
    #[must_use]
    pub fn stop(&mut self) -> Option<Peer> {
        self.tolerance = None;
        self.due = None;
        self.asked = 0;
        self.question.take().map(|(peer, _)| peer)
    }

    /// When [`Self::on_due`] is to be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.due
    }

    /// Whether another master is being asked on the connection `peer`.
    #[must_use]
    pub fn asks(&self, peer: Peer) -> bool {
        self.question.is_some_and(|(open, _)| open == peer)
    }

    /// Handles a deadline: the current master has sent nothing for too long, or another master did
    /// not report the leader in time.
    pub fn on_due(&mut self, now: Time) -> Step {
        if self.due.is_none_or(|due| due > now) {
            return Step::Wait;
        }
        match self.question {
            Some((peer, Stage::Answered)) => {
                self.question = Some((peer, Stage::Sent));
                self.wait_for_answer(now);
                Step::Ask(peer)
            }
            unanswered => {
                self.question = None;
                // If there is no other master to ask, set no deadline. The node can only wait for a
                // message from its current master.
                self.due = None;
                Step::Dial(unanswered.map(|(peer, _)| peer))
            }
        }
    }

    fn wait_for_answer(&mut self, now: Time) {
        let wait = doubled(QUESTION_TIMEOUT, self.asked, WAIT_MAX);
        self.asked = self.asked.saturating_add(1);
        self.due = Some(now + wait);
    }

    fn ask_again(&mut self, now: Time) {
        let wait = now.since(self.heard) / AGAIN_PART;
        self.due = Some(now + wait.clamp(WAIT_MIN, WAIT_MAX));
    }

    /// Call this when the node that owns this watch opens a connection to another master, to ask it
    /// who leads.
    pub fn dialled(&mut self, now: Time, peer: Peer, address: &str) {
        assert!(self.question.is_none(), "one question at a time");
        address.clone_into(&mut self.asked_at);
        self.question = Some((peer, Stage::Connecting));
        self.wait_for_answer(now);
    }

    /// The address of the master that was queried last.
    #[must_use]
    pub fn asked_at(&self) -> &str {
        &self.asked_at
    }

    /// A connection is open. If it was opened to ask who leads, the question is sent now.
    pub fn on_connected(&mut self, peer: Peer) -> Step {
        match &mut self.question {
            Some((open, stage)) if *open == peer => {
                *stage = Stage::Sent;
                Step::Ask(peer)
            }
            _ => Step::Wait,
        }
    }

    /// Handles a broken connection to the queried master. Another master will be queried soon.
    pub fn on_disconnected(&mut self, now: Time) {
        self.question = None;
        self.ask_again(now);
    }

    /// Handles the answer of another master that was asked who the leader is, and returns what to
    /// do next.
    pub fn on_answer(&mut self, now: Time, answer: Answer<'_>, in_use: InUse<'_>) -> Step {
        let Some((peer, stage)) = &mut self.question else {
            return Step::Wait;
        };
        let peer = *peer;
        *stage = Stage::Answered;
        match answer {
            Answer::Leads => self.leave(Step::Adopt(peer)),
            Answer::Follows(None) => {
                self.ask_again(now);
                Step::Wait
            }
            Answer::Follows(Some(leader)) if !in_use.is(leader) => self.leave(Step::Follow(peer)),
            Answer::Follows(Some(_)) => {
                let tolerated = self.tolerance.unwrap_or_default();
                let is_dead = now.since(self.heard) >= tolerated.saturating_mul(DEAD_AFTER);
                if is_dead && in_use.id.is_some() {
                    return self.leave(Step::Replace(peer));
                }
                // The other masters may not have noticed the failure yet, so ask again later.
                self.ask_again(now);
                Step::Wait
            }
        }
    }

    fn leave(&mut self, step: Step) -> Step {
        self.question = None;
        self.tolerance = None;
        self.due = None;
        self.asked = 0;
        self.moves = self.moves.saturating_add(1);
        step
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1);
    const QUESTION: Peer = Peer::Outbound(7);
    const LEADER: InUse<'_> = InUse {
        id: Some(MasterId(1)),
        address: "a:1",
    };

    fn at(ms: u64) -> Time {
        Time::from_nanos(ms * 1_000_000)
    }

    fn master(id: u32) -> MasterInfo {
        MasterInfo {
            id: MasterId(id),
            address: String::from("b:1"),
        }
    }

    /// Returns a watch whose leader sent its last message at time 0, and which is now asking
    /// another master who the leader is.
    fn asking() -> (LeaderWatch, Time) {
        let mut watch = LeaderWatch::default();
        watch.expect_alive(at(0), INTERVAL);
        let due = watch.deadline().unwrap();
        assert_eq!(watch.on_due(due), Step::Dial(None));
        watch.dialled(due, QUESTION, "b:1");
        assert_eq!(watch.on_connected(QUESTION), Step::Ask(QUESTION));
        (watch, due)
    }

    #[test]
    fn a_stall_of_half_a_second_raises_no_suspicion() {
        let mut watch = LeaderWatch::default();
        watch.expect_alive(at(0), INTERVAL);
        assert_eq!(watch.on_due(at(1_500)), Step::Wait);
        assert_eq!(watch.on_message(at(1_500)), None);
        assert!(watch.deadline().unwrap() > at(3_000));
    }

    #[test]
    fn a_leader_that_speaks_again_ends_the_question() {
        let (mut watch, due) = asking();
        assert_eq!(watch.on_message(due), Some(QUESTION));
        assert!(!watch.asks(QUESTION));
        let late = Answer::Follows(None);
        assert_eq!(watch.on_answer(due, late, LEADER), Step::Wait);
    }

    #[test]
    fn another_leader_is_followed_and_the_same_one_is_not() {
        let (mut watch, due) = asking();
        let same = master(1);
        let answer = Answer::Follows(Some(&same));
        assert_eq!(watch.on_answer(due, answer, LEADER), Step::Wait);
        let again = watch.deadline().unwrap();
        assert_eq!(watch.on_due(again), Step::Ask(QUESTION));
        let other = master(2);
        let answer = Answer::Follows(Some(&other));
        assert_eq!(
            watch.on_answer(again, answer, LEADER),
            Step::Follow(QUESTION)
        );
        assert_eq!(watch.deadline(), None);
    }

    #[test]
    fn during_an_election_the_same_master_is_asked_again_soon() {
        let (mut watch, due) = asking();
        assert_eq!(
            watch.on_answer(due, Answer::Follows(None), LEADER),
            Step::Wait
        );
        let again = watch.deadline().unwrap();
        assert!(again.since(due) < Duration::from_millis(250), "{again:?}");
        assert_eq!(watch.on_due(again), Step::Ask(QUESTION));
        assert_eq!(
            watch.on_answer(again, Answer::Leads, LEADER),
            Step::Adopt(QUESTION)
        );
    }

    #[test]
    fn a_dead_connection_to_a_living_leader_is_replaced() {
        let (mut watch, mut now) = asking();
        let same = master(1);
        for _ in 0..20 {
            let step = watch.on_answer(now, Answer::Follows(Some(&same)), LEADER);
            if step == Step::Replace(QUESTION) {
                assert!(now >= at(5_250) && now <= at(8_000), "{now:?}");
                return;
            }
            now = watch.deadline().unwrap();
            assert_eq!(watch.on_due(now), Step::Ask(QUESTION));
        }
        panic!("the node stays with a dead connection");
    }

    #[test]
    fn masters_that_do_not_answer_are_asked_in_turn_and_less_often() {
        let (mut watch, mut now) = asking();
        let mut waits = alloc::vec::Vec::new();
        for n in 0..8 {
            let due = watch.deadline().unwrap();
            waits.push(due.since(now));
            now = due;
            assert!(matches!(watch.on_due(now), Step::Dial(Some(_))));
            watch.dialled(now, Peer::Outbound(10 + n), "b:1");
        }
        assert!(
            waits[0] <= QUESTION_TIMEOUT && waits[7] == WAIT_MAX,
            "{waits:?}"
        );
    }

    #[test]
    fn a_master_that_is_slow_to_answer_is_given_more_time_after_each_change() {
        let mut watch = LeaderWatch::default();
        let mut tolerated = alloc::vec::Vec::new();
        for _ in 0..3 {
            watch.expect_answer(at(0));
            let due = watch.deadline().unwrap();
            tolerated.push(due.since(at(0)));
            watch.on_due(due);
            watch.dialled(due, QUESTION, "b:1");
            let in_use = InUse {
                id: None,
                address: "a:1",
            };
            assert_eq!(
                watch.on_answer(due, Answer::Leads, in_use),
                Step::Adopt(QUESTION)
            );
        }
        assert!(tolerated[2] == tolerated[0] * 4, "{tolerated:?}");
    }
}
