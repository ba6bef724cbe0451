//! One master's log, composed of several smaller state machines.
//!
//! This file receives the inputs and dispatches them. [`elect`] and [`lead`] contain what a
//! candidate and a leader do, and [`follow`] what every master does. [`join`] is for replicas
//! without a vote, [`fence`] is how the leader lets them vote again, and [`restart`] is for voters
//! that restart. [`change`] changes the masters, [`compact`] keeps the log short, and [`compare`]
//! detects histories that differ.

mod change;
mod compact;
mod compare;
mod elect;
mod fence;
mod follow;
mod join;
mod lead;
mod restart;

use super::config::Config;
use super::coordinator::Coordinator;
use super::credible::is_credible;
use super::effect::{Effect, Fatal, Input, Notice, Reject};
use super::entries::Entry;
use super::fetch::Fetch;
use super::life::{Incarnation, Lives};
use super::membership::Membership;
use super::message::Message;
use super::out::Out;
use super::recover;
use super::replica::Replica;
use super::status::Status;
use super::write::{Lane, Recovered};
use super::{Ballot, Position};
use crate::log::election::Election;
use crate::log::invariants::INVARIANTS;
use alloc::collections::VecDeque;
use change::Retirement;
use compact::Compaction;
use compare::Comparison;
use join::Joiner;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::invariant::{self, Cost};
use tepui_core::machine::Machine;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, earliest};

/// The maximum number of messages to itself that a node handles within one input.
const LOOPBACK_MAX: usize = 1 << 16;

/// One master's copy of the log, with everything that keeps it up to date: election, replica,
/// coordinator, catch-up and recovery.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Node {
    pub(super) config: Config,
    pub(super) replica: Replica,
    pub(super) election: Election,
    pub(super) coordinator: Option<Coordinator>,
    pub(super) fetch: Fetch,
    pub(super) joiner: Joiner,
    pub(super) compaction: Compaction,
    pub(super) retirement: Option<Retirement>,
    /// The epoch of the latest membership that this node has acted on.
    epoch: u64,
    /// The last learned position when the membership last changed. The change is at this position
    /// or before it.
    changed_at: Position,
    comparison: Comparison,
    rng: Rng,
    /// Messages of the node to itself; empty between inputs.
    loopback: VecDeque<Message>,
    /// When the last learned position must be written to disk.
    flush_at: Option<Time>,
    halted: bool,
    /// Whether a message was ignored because of its ballot. Only the first one causes a notice, so
    /// that no sender can fill the log file.
    refused: bool,
}

impl Node {
    /// Builds the node from what is on its disk. Pushes the first effects: the snapshot and all
    /// learned entries to apply, and the first writes. All randomness of the node comes from `rng`,
    /// also its new incarnations. So `rng` must produce other numbers at each start.
    ///
    /// `config` must have passed [`Config::validate`].
    #[must_use]
    pub fn recover(
        config: Config,
        mut rng: Rng,
        recovered: Recovered,
        now: Now,
        fx: &mut Outbox<Effect>,
    ) -> Node {
        assert_eq!(
            config.validate(),
            Ok(()),
            "a configuration is checked first"
        );
        let mut loopback = VecDeque::new();
        let mut out = Out {
            me: config.me,
            now: now.mono,
            fx,
            loopback: &mut loopback,
        };
        let restored = recover::restore(&config, &mut rng, recovered, &mut out);
        let membership = &restored.replica.membership;
        let election = Election::new(now.mono, &config, membership, rng.fork("election"));
        let mut node = Node {
            replica: restored.replica,
            election,
            coordinator: None,
            fetch: Fetch::default(),
            joiner: Joiner::new(now.mono, restored.repairing, restored.found),
            compaction: Compaction::new(restored.snapshot),
            retirement: None,
            epoch: 0,
            changed_at: Position::ZERO,
            comparison: Comparison::default(),
            rng,
            loopback: VecDeque::new(),
            flush_at: None,
            halted: restored.halted,
            refused: false,
            config,
        };
        node.after_apply(&mut out);
        node.consider_return(&mut out);
        assert!(
            out.loopback.is_empty(),
            "recovery sends no messages to the node itself"
        );
        node
    }

    /// The id of this master.
    #[must_use]
    pub fn me(&self) -> MasterId {
        self.config.me
    }

    /// The configuration of this master's log node.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The durable status of this replica.
    #[must_use]
    pub fn status(&self) -> Status {
        self.replica.status
    }

    /// Whether this replica promises and accepts values now. A voter that has just started does
    /// not: it first asks its peers whether its disk has lost records, and fetches lost values.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.replica.votes()
    }

    /// This replica's incarnation.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.replica.incarnation
    }

    /// The latest incarnation of each master, as this replica has recorded it.
    #[must_use]
    pub fn lives(&self) -> &Lives {
        &self.replica.lives
    }

    /// The latest learned membership, or the configured one if the log contains none yet.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.replica.membership
    }

    /// The highest promised ballot. This replica rejects all lower ones.
    #[must_use]
    pub fn promised(&self) -> Ballot {
        self.replica.promised
    }

    /// The first position that is not truncated.
    #[must_use]
    pub fn begin(&self) -> Position {
        self.replica.entries.begin()
    }

    /// The highest accepted or learned position.
    #[must_use]
    pub fn end(&self) -> Position {
        self.replica.end()
    }

    /// The log position up to which this master has learned and applied every entry.
    #[must_use]
    pub fn learned_through(&self) -> Position {
        self.replica.learned_through
    }

    /// The last position that another master is known to have learned; zero if that master has not
    /// reported one yet. A leader updates this with each acceptance; other masters only when they
    /// need entries.
    #[must_use]
    pub fn learned_by(&self, master: MasterId) -> Position {
        self.fetch.has(master)
    }

    /// The entry at `position`, if there is one and it is not truncated. It is learned if
    /// `position` is not beyond [`Node::learned_through`].
    #[must_use]
    pub fn entry(&self, position: Position) -> Option<&Entry> {
        self.replica.entries.at(position)
    }

    /// The ballot with which this master acts as leader, and since when.
    #[must_use]
    pub fn acting(&self) -> Option<(Ballot, Time)> {
        let coordinator = self.coordinator.as_ref()?;
        let since = coordinator.leading()?.acting_since?;
        Some((coordinator.ballot, since))
    }

    /// The ballot that this master campaigns or leads with.
    #[must_use]
    pub fn proposing(&self) -> Option<Ballot> {
        self.coordinator
            .as_ref()
            .map(|coordinator| coordinator.ballot)
    }

    /// The current leader, if this master knows one.
    #[must_use]
    pub fn leader(&self) -> Option<MasterId> {
        self.election.leader()
    }

    /// Whether this replica leads, or follows a leader and has caught up with it as far as the
    /// leader's messages show.
    #[must_use]
    pub fn is_current(&self) -> bool {
        let leads = self.acting().is_some();
        let follows = self
            .election
            .leader()
            .is_some_and(|leader| leader != self.config.me);
        self.replica.status == Status::Voting && !self.fetch.is_active() && (leads || follows)
    }

    /// Whether `master` has answered this leader recently. Always false if this master does not
    /// lead.
    #[must_use]
    pub fn answers(&self, master: MasterId) -> bool {
        let leading = self.coordinator.as_ref().and_then(Coordinator::leading);
        leading.is_some_and(|leading| {
            let length = self.config.lease_timeout + self.config.heartbeat_interval;
            let now = leading.heartbeat_at;
            leading.lease.answered_since(master, now, length)
        })
    }

    /// Whether the node has stopped permanently.
    #[must_use]
    pub fn is_halted(&self) -> bool {
        self.halted
    }

    /// How many messages this leader has in flight, and how many appends are queued behind them.
    /// Both are zero on other masters.
    #[must_use]
    pub fn window(&self) -> (usize, usize) {
        let leading = self.coordinator.as_ref().and_then(Coordinator::leading);
        leading.map_or((0, 0), |leading| {
            let pipeline = &leading.pipeline;
            (pipeline.in_flight_count(), pipeline.queued_count())
        })
    }

    pub(super) fn halt(&mut self, fatal: Fatal, out: &mut Out<'_>) {
        self.halted = true;
        out.fx.push(Effect::Halt(fatal));
    }

    fn dispatch(&mut self, input: Input, out: &mut Out<'_>) {
        match input {
            Input::Tick => self.on_tick(out),
            Input::Received { from, message } => {
                if from == out.me || !self.should_handle(from, &message) {
                    return;
                }
                let met = self.election.highest().max(self.replica.promised);
                if is_credible(&message, met, self.replica.status) {
                    self.on_message(from, message, out);
                } else if !core::mem::replace(&mut self.refused, true) {
                    out.notice(Notice::BallotRefused { from, met });
                }
            }
            Input::LinkBroken { with } => {
                self.election.on_link_broken(out.now, &self.config, with);
            }
            Input::Persisted { lane, up_to } => match lane {
                Lane::Log => {
                    if self.replica.on_persisted(up_to, out) {
                        self.on_status_changed(out);
                    }
                }
                Lane::Snapshot => self.on_snapshot_persisted(up_to, out),
            },
            Input::Append { token, value } => self.on_append(token, value, out),
            Input::Change { token, change } => self.on_change(token, &change, out),
            Input::StepDown => self.step_down(out),
            Input::TakeOver => self.take_over(out),
            Input::SnapshotTaken { through, state } => {
                self.on_snapshot_taken(through, state, out);
            }
        }
    }

    pub(super) fn on_message(&mut self, from: MasterId, message: Message, out: &mut Out<'_>) {
        match message {
            Message::Heartbeat { .. } => self.on_heartbeat(from, &message, out),
            Message::HeartbeatAck { .. } => self.on_heartbeat_ack(from, &message, out),
            Message::PreVote {
                attempt,
                learned_through,
            } => self.on_pre_vote(from, attempt, learned_through, out),
            Message::PreVoteReply { .. } => self.on_pre_vote_reply(from, &message, out),
            Message::Prepare { ballot, first } => self.on_prepare(from, ballot, first, out),
            Message::Promise(promise) => self.on_promise(from, *promise, out),
            Message::Accept {
                ballot,
                first,
                learned_through,
                digest,
                actions,
            } => {
                let learned = (learned_through, digest);
                self.on_accept(from, ballot, first, &actions, learned, out);
            }
            Message::Accepted { .. } => self.on_accepted(from, &message, out),
            Message::Nack { ballot, promised } => self.on_nack(ballot, promised, out),
            Message::Learned {
                ballot,
                through,
                digest,
            } => self.on_learned(from, ballot, (through, digest), out),
            Message::Fetch { first } => self.on_fetch(from, first, out),
            Message::Fetched {
                first,
                digest,
                learned_through,
                actions,
            } => self.on_fetched(from, first, digest, learned_through, &actions, out),
            Message::Truncated {
                through,
                learned_through,
                ..
            } => self.on_truncated(from, through, learned_through, out),
            Message::FetchSnapshot { through, offset } => {
                self.on_fetch_snapshot(from, through, offset, out);
            }
            Message::SnapshotChunk(chunk) => self.on_snapshot_chunk(from, &chunk, out),
            Message::StatusRequest { incarnation } => {
                self.on_status_request(from, incarnation, out);
            }
            Message::Compare { number, mutual } => self.on_compare(from, number, mutual, out),
            Message::Compared {
                number,
                through,
                digests,
            } => self.on_compared(from, number, through, &digests, out),
            Message::StatusReply { .. } => self.on_status_reply(from, &message, out),
            Message::Join { incarnation } => self.on_join(from, incarnation, out),
            Message::Fence {
                ballot,
                joiner,
                life,
            } => self.on_fence(from, ballot, joiner, life, out),
            Message::Fenced(fenced) => self.on_fenced(from, &fenced, out),
            Message::Grant(grant) => self.on_grant(*grant, out),
            Message::Superseded { incarnation } => self.on_superseded(from, incarnation, out),
        }
    }

    fn on_tick(&mut self, out: &mut Out<'_>) {
        self.tick_leading(out);
        self.tick_following(out);
        self.tick_joining(out);
        self.tick_retiring(out);
        if self.flush_at.is_some_and(|at| out.now >= at) {
            self.flush_at = None;
            self.replica.flush_learned(out);
        }
    }

    /// Called after entries were applied: handles a change of the masters, requests a snapshot if
    /// one is due, and plans when to write the last learned position to disk.
    pub(super) fn after_apply(&mut self, out: &mut Out<'_>) {
        self.consider_masters(out);
        if self.replica.learned_written < self.replica.learned_through {
            self.flush_at = self.flush_at.or(Some(out.now + self.config.learned_flush));
        } else {
            self.flush_at = None;
        }
        self.consider_snapshot(out);
    }

    /// Handles the messages that the node has sent to itself.
    fn settle(&mut self, out: &mut Out<'_>) {
        for _ in 0..LOOPBACK_MAX {
            let Some(message) = out.loopback.pop_front() else {
                return;
            };
            if self.halted {
                out.loopback.clear();
                return;
            }
            let me = out.me;
            self.on_message(me, message, out);
        }
        panic!("a node sent messages to itself in an endless loop");
    }

    fn assert_invariants(&self) {
        let broken = invariant::check(INVARIANTS, self, Cost::Constant);
        assert!(broken.is_empty(), "{}: {broken:?}", self.config.me);
    }
}

impl Machine for Node {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        if self.halted {
            if let Input::Append { token, .. } = input {
                let why = Reject::NotLeading { leader: None };
                fx.push(Effect::Rejected { token, why });
            }
            return;
        }
        let mut loopback = core::mem::take(&mut self.loopback);
        let mut out = Out {
            me: self.config.me,
            now: now.mono,
            fx,
            loopback: &mut loopback,
        };
        // The process may have been suspended for longer than its lease. Then the leader must step
        // down before it handles the input.
        self.check_lease(&mut out);
        self.dispatch(input, &mut out);
        self.settle(&mut out);
        self.loopback = loopback;
        self.assert_invariants();
    }

    fn deadline(&self) -> Option<Time> {
        if self.halted {
            return None;
        }
        let deadlines = [
            self.leading_deadline(),
            self.following_deadline(),
            self.joining_deadline(),
            self.retiring_deadline(),
            self.flush_at,
        ];
        earliest(&deadlines)
    }
}
