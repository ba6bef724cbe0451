//! The duties of every master: follow a leader, answer candidates, suspect an unresponsive leader,
//! catch up, and send entries to others.

use super::Node;
use crate::log::action::Action;
use crate::log::effect::{Effect, Notice};
use crate::log::election::{PreVoteStep, Voter};
use crate::log::life::Life;
use crate::log::message::Message;
use crate::log::out::Out;
use crate::log::replica::Contradiction;
use crate::log::status::Status;
use crate::log::{Ballot, Position};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::MasterId;
use tepui_core::time::{Time, earliest};

impl Node {
    pub(super) fn set_leader(&mut self, leader: Option<MasterId>, out: &mut Out<'_>) {
        if self.election.set_leader(leader) {
            out.fx.push(Effect::LeaderChanged { leader });
        }
    }

    /// Whether to handle a message that only the leader of `ballot` sends. A leader whose ballot is
    /// too low receives a [`Message::Nack`].
    fn accept_leader(&mut self, from: MasterId, ballot: Ballot, out: &mut Out<'_>) -> bool {
        if ballot.proposer != from {
            return false;
        }
        if from == out.me {
            return self.proposing() == Some(ballot);
        }
        let mut floor = self.election.following();
        if self.replica.status == Status::Voting {
            floor = floor.max(self.replica.promised);
        }
        if ballot < floor {
            let promised = floor;
            out.send(from, Message::Nack { ballot, promised });
            return false;
        }
        self.yield_to(ballot, out);
        if self.election.hear(out.now, &self.config, ballot) {
            out.notice(Notice::FollowingLeader { ballot });
        }
        self.set_leader(Some(from), out);
        true
    }

    pub(super) fn on_heartbeat(&mut self, from: MasterId, message: &Message, out: &mut Out<'_>) {
        let Message::Heartbeat {
            ballot,
            sent,
            learned_through,
            digest,
            incarnation,
            written,
        } = *message
        else {
            return;
        };
        if self.replica.diverged {
            // Request a mutual comparison, so that the leader also detects the difference.
            self.compare(from, true, out);
            return;
        }
        if !self.accept_leader(from, ballot, out) {
            return;
        }
        // The heartbeat comes from the leader's latest incarnation: an earlier incarnation would
        // have a lower ballot, which `accept_leader` rejects.
        let seen = &mut self.replica.seen;
        seen.record(from, incarnation, written, true);
        self.learn(from, ballot, (learned_through, digest), out);
        // A replica without a vote does not answer: its answer would extend the leader's lease.
        if self.replica.votes() {
            let ack = Message::HeartbeatAck {
                ballot,
                sent,
                learned_through: self.replica.learned_through,
                digest: self.replica.history.last(),
                incarnation: self.replica.incarnation,
            };
            out.send(from, ack);
        }
    }

    pub(super) fn on_learned(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        learned: (Position, u64),
        out: &mut Out<'_>,
    ) {
        if self.accept_leader(from, ballot, out) {
            self.learn(from, ballot, learned, out);
        }
    }

    /// Learns everything up to the leader's last learned position. Values that this replica
    /// accepted at `ballot` are the chosen ones; others are fetched. `learned` is that position,
    /// and the digest there.
    fn learn(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        learned: (Position, u64),
        out: &mut Out<'_>,
    ) {
        let (through, digest) = learned;
        if !self.shares_history(from, ballot, through, digest, out) {
            return;
        }
        if through <= self.replica.learned_through {
            return;
        }
        if !self.replica.learn(ballot, through, out) {
            self.fetch.want(from, through);
            self.drive_fetch(out);
        }
        self.after_apply(out);
        self.consider_voting(out);
        self.consider_return(out);
    }

    pub(super) fn on_accept(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        first: Position,
        actions: &Arc<[Action]>,
        learned: (Position, u64),
        out: &mut Out<'_>,
    ) {
        if !self.accept_leader(from, ballot, out) {
            return;
        }
        match self
            .replica
            .on_accept(from, ballot, first, actions, &self.config, out)
        {
            Ok(raised) => {
                if raised {
                    self.yield_to(ballot, out);
                }
            }
            Err(Contradiction) => {
                self.compare(from, true, out);
                return;
            }
        }
        if from != out.me {
            self.learn(from, ballot, learned, out);
        }
    }

    pub(super) fn on_prepare(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        first: Position,
        out: &mut Out<'_>,
    ) {
        if ballot.proposer != from {
            return;
        }
        self.election.meet(ballot);
        let raised = self
            .replica
            .on_prepare(from, ballot, first, &self.config, out);
        if raised && from != out.me {
            self.yield_to(ballot, out);
            // This master does not campaign for a while, so that the candidate can complete its
            // election.
            let wait = self.config.election_timeout_min;
            self.election.close();
            self.election.yield_to_other(out.now, &self.config, wait);
            self.election.on_promised(out.now, from);
        }
    }

    pub(super) fn on_fence(
        &mut self,
        from: MasterId,
        ballot: Ballot,
        joiner: MasterId,
        life: Life,
        out: &mut Out<'_>,
    ) {
        if !self.accept_leader(from, ballot, out) {
            return;
        }
        if self.replica.on_fence(from, ballot, joiner, life, out) {
            self.yield_to(ballot, out);
        }
    }

    /// Grants no pre-vote while this master receives heartbeats from a leader, or leads or
    /// campaigns itself, or if it recently gave its promise to another candidate, which may lead by
    /// now. So a master that only lost its connection to the leader, or that restarts, does not
    /// disturb the cluster. The answer names the leader, if there is one.
    pub(super) fn on_pre_vote(
        &mut self,
        from: MasterId,
        attempt: u64,
        learned_through: Position,
        out: &mut Out<'_>,
    ) {
        // A candidate that is not in the known membership was either removed, or added by a change
        // that this master has not learned yet. In the second case it has learned more than this
        // master.
        let may_lead = self.replica.membership.contains(from)
            || learned_through > self.replica.learned_through;
        let granted = may_lead
            && self.replica.votes()
            && self.coordinator.is_none()
            && !self.election.hears_leader(out.now, &self.config)
            && !self.election.promised_another(out.now, &self.config, from);
        let highest = self.election.highest().max(self.replica.promised);
        let leading = self
            .coordinator
            .as_ref()
            .is_some_and(|c| c.leading().is_some());
        let hears = self.election.hears_leader(out.now, &self.config);
        let leader = match (leading, hears) {
            (true, _) => Some(out.me),
            (false, true) => self.election.leader(),
            (false, false) => None,
        };
        let reply = Message::PreVoteReply {
            attempt,
            granted,
            leader,
            highest,
            begin: self.replica.entries.begin(),
            learned_through: self.replica.learned_through,
        };
        out.send(from, reply);
        if !self.replica.votes() && learned_through > self.replica.learned_through {
            // This replica may not vote yet, and the sender has learned more. Catch up first: the
            // replica must ask the current members whether its disk has lost records, and it may
            // have missed a change of the membership.
            self.fetch.want(from, learned_through);
            self.drive_fetch(out);
        }
        if granted && !self.election.is_asking() {
            let wait = self.config.campaign_retry / 2;
            self.election.yield_to_other(out.now, &self.config, wait);
        }
    }

    pub(super) fn on_pre_vote_reply(
        &mut self,
        from: MasterId,
        message: &Message,
        out: &mut Out<'_>,
    ) {
        let Message::PreVoteReply {
            attempt,
            granted,
            leader,
            highest,
            begin,
            learned_through,
        } = *message
        else {
            return;
        };
        self.fetch_known(from, learned_through);
        if !granted {
            self.election.meet(highest);
            if leader.is_some() && !self.election.hears_leader(out.now, &self.config) {
                self.set_leader(leader, out);
            }
            if learned_through > self.replica.learned_through {
                self.fetch.want(from, learned_through);
                self.drive_fetch(out);
            }
            return;
        }
        let voter = Voter {
            from,
            attempt,
            highest,
            begin,
            learned_through,
        };
        self.on_voter(voter, out);
    }

    /// Records that `voter` has granted this master's pre-vote. Once a quorum has granted it, this
    /// master starts its campaign, or first catches up on the log if it is behind.
    fn on_voter(&mut self, voter: Voter, out: &mut Out<'_>) {
        let membership = &self.replica.membership;
        let learned = self.replica.learned_through;
        match self
            .election
            .on_granted(membership, &self.config, learned, voter)
        {
            PreVoteStep::Ignored | PreVoteStep::Wait => {}
            PreVoteStep::Campaign => {
                // A quorum has granted the pre-vote. So even if some master has named a leader in
                // its answer, no quorum follows that leader.
                self.set_leader(None, out);
                self.campaign(out);
            }
            PreVoteStep::CatchUp(peer, through) => {
                self.election.retry_soon(out.now, &self.config);
                self.fetch.want(peer, through);
                self.drive_fetch(out);
            }
        }
    }

    /// Starts a pre-vote: asks the other masters whether they would vote for this master. They
    /// promise no ballot by answering.
    fn ask_pre_vote(&mut self, out: &mut Out<'_>) {
        let leader = self.election.leader();
        if self.election.suspect() {
            out.notice(Notice::Suspecting { leader });
            self.set_leader(None, out);
        }
        let attempt = self.election.ask(out.now, &self.config);
        let learned_through = self.replica.learned_through;
        let message = Message::PreVote {
            attempt,
            learned_through,
        };
        out.send_others(&self.replica.membership, &message);
        let myself = Voter {
            from: out.me,
            attempt,
            highest: self.replica.promised,
            begin: self.replica.entries.begin(),
            learned_through,
        };
        self.on_voter(myself, out);
    }

    /// Asks the masters that this master knows which log entries they have learned. Call this when
    /// this master is not a member and receives nothing from a leader: if it was removed, no leader
    /// will ever contact it.
    fn ask_masters(&mut self, out: &mut Out<'_>) {
        if self.election.suspect() {
            self.set_leader(None, out);
        }
        let wait = self.config.recovery_retry;
        self.election.yield_to_other(out.now, &self.config, wait);
        let incarnation = self.replica.incarnation;
        let request = Message::StatusRequest { incarnation };
        out.send_others(&self.replica.membership, &request);
    }

    pub(super) fn tick_following(&mut self, out: &mut Out<'_>) {
        if self.fetch.retry_at().is_some_and(|at| out.now >= at) {
            self.drive_fetch(out);
        }
        if out.now < self.election.deadline() {
            return;
        }
        if self.is_outside() {
            return self.ask_masters(out);
        }
        if !self.may_campaign() {
            return;
        }
        // If no quorum grants the pre-vote, it is repeated after a random time, so that two
        // candidates do not block each other again.
        self.ask_pre_vote(out);
    }

    pub(super) fn following_deadline(&self) -> Option<Time> {
        let acts = self.may_campaign() || self.is_outside();
        let election = acts.then(|| self.election.deadline());
        earliest(&[election, self.fetch.retry_at()])
    }

    /// Records how far a peer has learned, without fetching anything.
    pub(super) fn fetch_known(&mut self, from: MasterId, learned_through: Position) {
        self.fetch.know(from, learned_through);
    }

    /// Fetches the next missing piece, unless a snapshot is being installed.
    pub(super) fn drive_fetch(&mut self, out: &mut Out<'_>) {
        let learned_through = self.replica.learned_through;
        if !self.compaction.is_installing(learned_through) && !self.replica.diverged {
            self.fetch.drive(learned_through, &self.config, out);
        }
    }

    pub(super) fn on_fetch(&mut self, from: MasterId, first: Position, out: &mut Out<'_>) {
        let learned_through = self.replica.learned_through;
        if first < self.replica.entries.begin() {
            // Never send a NOP for a truncated position: the receiver would take it for the chosen
            // value (MESOS-7973).
            let through = self.compaction.through();
            let reply = Message::Truncated {
                first,
                through,
                learned_through,
            };
            out.send(from, reply);
            return;
        }
        let mut actions = Vec::new();
        let mut bytes = 0;
        for (position, entry) in self.replica.entries.from(first) {
            bytes += entry.action.weight_bytes();
            let full = actions.len() >= self.config.chunk_entries_max
                || (bytes > self.config.chunk_bytes_max && !actions.is_empty());
            if full || position > learned_through || position != first.after(actions.len() as u64) {
                break;
            }
            actions.push(entry.action.clone());
        }
        let reply = Message::Fetched {
            first,
            digest: self.replica.history.at(first.previous()).unwrap_or(0),
            learned_through,
            actions: Arc::from(actions),
        };
        out.send(from, reply);
    }

    pub(super) fn on_fetched(
        &mut self,
        from: MasterId,
        first: Position,
        digest: u64,
        learned_through: Position,
        actions: &Arc<[Action]>,
        out: &mut Out<'_>,
    ) {
        let before = first.previous();
        if self.replica.diverged || (digest != 0 && !self.agrees(from, before, digest, out)) {
            return;
        }
        let awaited = self.fetch.on_answer(from, learned_through);
        if !actions.is_empty() {
            self.replica.learn_fetched(first, actions, out);
        }
        if awaited {
            self.drive_fetch(out);
        }
        self.after_apply(out);
        self.consider_voting(out);
        self.consider_return(out);
        if !self.fetch.is_active() && awaited && !self.election.hears_leader(out.now, &self.config)
        {
            self.election.retry_now(out.now);
        }
    }

    pub(super) fn on_truncated(
        &mut self,
        from: MasterId,
        through: Position,
        learned_through: Position,
        out: &mut Out<'_>,
    ) {
        let awaited = self.fetch.on_answer(from, learned_through);
        if awaited && through > self.replica.learned_through {
            self.fetch.on_truncated(from, through, &self.config, out);
        }
    }
}
