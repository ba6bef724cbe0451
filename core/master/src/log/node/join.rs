//! Handles how a replica that cannot vote yet obtains its vote: either by starting a new cluster
//! automatically, or by joining an existing one as a new incarnation.

use super::Node;
use crate::log::effect::{Demotion, Notice};
use crate::log::life::Incarnation;
use crate::log::membership::Votes;
use crate::log::message::{Grant, Message};
use crate::log::out::Out;
use crate::log::status::Status;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// The state of a log replica that is still joining the other masters, and may not vote yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::log) struct Joiner {
    retry_at: Time,
    /// The durable status of each peer that has answered this replica during the replica's current
    /// incarnation.
    statuses: BTreeMap<MasterId, Status>,
    granted: Option<Grant>,
    /// The journal was damaged, and lost values are still being fetched from peers.
    pub repairing: bool,
    /// Whether this replica is still waiting to become a voter again after its process started.
    pub returning: bool,
    /// How many journal records of this replica's current incarnation were on the disk when the
    /// node started.
    pub found: u64,
    /// The voters that have confirmed that this disk lost no records: they have seen no more
    /// records of this incarnation than the disk contained at the start.
    pub asked: Votes,
    /// Replicas outside the known membership that requested this one's status. They may have been
    /// added by a change that this disk has lost, and may be the only ones that still have that
    /// change.
    callers: BTreeSet<MasterId>,
    /// Whether the `TooFewVotes` notice was already emitted.
    has_warned: bool,
}

/// The maximum number of replicas outside the known membership that a joining replica asks for
/// their status.
const CALLERS_MAX: usize = 8;

impl Joiner {
    pub fn new(now: Time, repairing: bool, found: u64) -> Joiner {
        Joiner {
            retry_at: now,
            statuses: BTreeMap::new(),
            granted: None,
            repairing,
            returning: true,
            found,
            asked: Votes::default(),
            callers: BTreeSet::new(),
            has_warned: false,
        }
    }
}

impl Node {
    pub(super) fn tick_joining(&mut self, out: &mut Out<'_>) {
        if self.joining_deadline().is_none_or(|at| out.now < at) {
            return;
        }
        let low = self.config.recovery_retry / 2;
        let high = self.config.recovery_retry;
        self.joiner.retry_at = out.now + self.rng.between(low, high);
        let incarnation = self.replica.incarnation;
        let request = Message::StatusRequest { incarnation };
        out.send_others(&self.replica.membership, &request);
        for caller in &self.joiner.callers {
            if !self.replica.membership.contains(*caller) {
                out.send(*caller, request.clone());
            }
        }
        // A grant allows this replica to vote once it has learned the log up to a certain position.
        // If the leader has changed since, the log may never reach that position. So ask the
        // current leader again.
        let granted = self.joiner.granted.as_ref();
        let stale = granted.is_none_or(|grant| grant.ballot < self.election.following());
        if self.replica.status == Status::Recovering && stale {
            let join = Message::Join { incarnation };
            out.send_others(&self.replica.membership, &join);
        }
        self.consider_status(out);
    }

    pub(super) fn joining_deadline(&self) -> Option<Time> {
        let joins = !self.replica.votes() && self.retirement.is_none();
        joins.then_some(self.joiner.retry_at)
    }

    pub(super) fn on_status_request(
        &mut self,
        from: MasterId,
        incarnation: Incarnation,
        out: &mut Out<'_>,
    ) {
        let reply = Message::StatusReply {
            incarnation,
            status: self.replica.status,
            leader: self.election.leader(),
            learned_through: self.replica.learned_through,
            seen: self.replica.seen.count(from, incarnation),
        };
        if self.replica.membership.contains(from) {
            out.send(from, reply);
        } else {
            if !self.replica.votes() && self.joiner.callers.len() < CALLERS_MAX {
                self.joiner.callers.insert(from);
            }
            // A removed master may stop after this answer, so its removal must be durable here
            // first.
            self.replica.flush_learned(out);
            self.replica.send_when_durable(from, reply, out);
        }
    }

    pub(super) fn on_status_reply(&mut self, from: MasterId, message: &Message, out: &mut Out<'_>) {
        let Message::StatusReply {
            incarnation,
            status,
            leader,
            learned_through,
            seen,
        } = *message
        else {
            return;
        };
        self.consider_retired(from, learned_through, out);
        if self.is_outside() {
            if leader.is_some() && !self.election.hears_leader(out.now, &self.config) {
                self.set_leader(leader, out);
            }
            self.fetch.want(from, learned_through);
            return self.drive_fetch(out);
        }
        // Ignore the answer if this replica already votes, or if it answers a request of an earlier
        // incarnation. Such a request was sent before this disk lost its votes.
        if self.replica.votes() || incarnation != self.replica.incarnation {
            return;
        }
        if !self.replica.membership.contains(from) {
            // The sender is not a member of the known membership, but may have entries that this
            // replica lacks.
            self.fetch.want(from, learned_through);
            return self.drive_fetch(out);
        }
        self.on_seen(from, status, seen, out);
        if incarnation != self.replica.incarnation {
            return;
        }
        self.joiner.statuses.insert(from, status);
        self.look_for_votes(out);
        if leader.is_some() && !self.election.hears_leader(out.now, &self.config) {
            self.set_leader(leader, out);
        }
        if learned_through > self.replica.learned_through {
            self.fetch.want(from, learned_through);
            self.drive_fetch(out);
        }
        self.consider_status(out);
    }

    /// While this replica is recovering, warns once if all other masters have reported their status
    /// and too few of them are able to vote.
    fn look_for_votes(&mut self, out: &mut Out<'_>) {
        let membership = &self.replica.membership;
        let statuses = &self.joiner.statuses;
        let all_known = statuses.len() == membership.count() - 1;
        if self.replica.status != Status::Recovering || !all_known || self.joiner.has_warned {
            return;
        }
        let votes = statuses
            .values()
            .filter(|status| **status == Status::Voting)
            .count() as u32;
        let needed = membership.quorum() as u32;
        if votes < needed {
            self.joiner.has_warned = true;
            out.notice(Notice::TooFewVotes { votes, needed });
        }
    }

    /// Decides whether this master belongs to a new cluster, and so may vote without being asked to
    /// join. The status changes from `Empty` to `Starting` once all other masters have answered and
    /// none of them has ever had a vote, which proves that this master has never voted either. It
    /// changes from `Starting` to `Voting` as soon as no other master is `Empty`.
    fn consider_status(&mut self, out: &mut Out<'_>) {
        if self.replica.next_status.is_some() {
            return;
        }
        // If the log contains a membership, the cluster is not new, whatever the peers report. This
        // master may not even be in that membership yet, in which case `others` below is wrong.
        let founded = self.replica.membership.epoch() > 0;
        let others = self.replica.membership.count() - 1;
        let statuses = || self.joiner.statuses.values().copied();
        let any = |status: Status| statuses().any(|other| other == status);
        let all_known = !founded && self.joiner.statuses.len() == others;
        let next = match self.replica.status {
            Status::Empty if founded || any(Status::Voting) || any(Status::Recovering) => {
                Status::Recovering
            }
            Status::Empty if all_known => Status::Starting,
            Status::Starting if any(Status::Voting) => Status::Voting,
            Status::Starting if all_known && !any(Status::Empty) => Status::Voting,
            _ => return,
        };
        if next == Status::Recovering {
            out.notice(Notice::Joining {
                incarnation: self.replica.incarnation,
                why: String::from("others have voted, and this disk is new"),
            });
        }
        self.replica.set_status(next, None, out);
    }

    pub(super) fn on_status_changed(&mut self, out: &mut Out<'_>) {
        match self.replica.status {
            Status::Voting => {
                self.joiner.statuses.clear();
                self.joiner.granted = None;
                self.joiner.returning = false;
                if self.joiner.repairing {
                    self.joiner.repairing = false;
                    let through = self.replica.learned_through;
                    out.notice(Notice::CorruptRecordRepaired { through });
                }
                if !self.election.hears_leader(out.now, &self.config) {
                    self.election.retry_soon(out.now, &self.config);
                }
                if self.replica.membership.count() == 1 {
                    self.election.retry_now(out.now);
                }
            }
            Status::Empty | Status::Starting | Status::Recovering => {
                self.joiner.retry_at = out.now;
                self.consider_status(out);
            }
        }
    }

    /// A quorum has recorded this incarnation. The replica votes again once it has learned every
    /// entry that its earlier incarnation may have helped to choose.
    pub(super) fn on_grant(&mut self, grant: Grant, out: &mut Out<'_>) {
        let wanted = self.replica.status == Status::Recovering
            && self.replica.next_status.is_none()
            && grant.incarnation == self.replica.incarnation;
        if !wanted {
            return;
        }
        let better = match &self.joiner.granted {
            None => true,
            Some(known) => grant.ballot > known.ballot,
        };
        if better {
            self.election.meet(grant.ballot);
            self.joiner.granted = Some(grant);
        }
        self.consider_voting(out);
    }

    /// Starts to vote if everything up to the grant's end position is learned.
    pub(super) fn consider_voting(&mut self, out: &mut Out<'_>) {
        if self.replica.status != Status::Recovering || self.replica.next_status.is_some() {
            return;
        }
        let Some(grant) = &self.joiner.granted else {
            return;
        };
        if self.replica.learned_through < grant.end {
            return;
        }
        assert_eq!(
            grant.incarnation, self.replica.incarnation,
            "a grant contains the joiner's incarnation"
        );
        self.replica.join(grant.ballot, &grant.lives, out);
    }

    /// Handles a report from the master `from` that it received a vote from this replica's
    /// `incarnation`, and that this incarnation is superseded. If the replica still votes as that
    /// incarnation, it gives up its votes. Does nothing if it already has a newer incarnation.
    pub(super) fn on_superseded(
        &mut self,
        from: MasterId,
        incarnation: Incarnation,
        out: &mut Out<'_>,
    ) {
        let mine = incarnation == self.replica.incarnation;
        if mine && self.replica.status == Status::Voting && self.replica.next_status.is_none() {
            self.lose_votes(
                &format!("{from} reports that its incarnation was superseded"),
                out,
            );
        }
    }

    /// Discards this replica's current incarnation, so that its votes no longer count, and joins
    /// the cluster again as a new incarnation.
    pub(super) fn lose_votes(&mut self, why: &str, out: &mut Out<'_>) {
        if self.replica.next_status.is_some() {
            return;
        }
        self.demote(Demotion::LostVotes, out);
        // Late answers to an open pre-vote must not start a campaign.
        self.election.close();
        let incarnation = Incarnation(self.rng.next_u64());
        if incarnation == self.replica.incarnation {
            return;
        }
        let why = String::from(why);
        out.notice(Notice::Joining { incarnation, why });
        self.joiner = Joiner::new(out.now, false, 0);
        self.replica.start_from_scratch(incarnation, out);
    }
}
