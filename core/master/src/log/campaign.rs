//! Phase one: a candidate collects the values that the acceptors have already accepted.
//!
//! One implicit prepare covers every position from the candidate's first unlearned one. Each
//! acceptor answers in chunks; a promise counts once its last chunk has arrived.

use super::action::Action;
use super::config::Config;
use super::election::Lease;
use super::life::{Incarnation, Lives};
use super::membership::{Membership, Votes};
use super::message::Promise;
use super::{Ballot, Position};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// How much of one acceptor's promise has arrived.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Progress {
    /// The log position at which the next expected chunk of the acceptor's promise starts.
    awaited: Position,
    /// When the awaited chunk was first requested. Once the promise is complete: when its last
    /// chunk was first requested.
    asked: Time,
    /// Whether the last chunk of the acceptor's promise has arrived.
    complete: bool,
    incarnation: Incarnation,
    end: Position,
}

/// The best value found for a position. The fields are in the order of preference: a learned value,
/// else the value with the highest ballot.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Adopted {
    learned: bool,
    ballot: Ballot,
    action: Action,
}

/// What the candidate does after it has received one chunk of a promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Drop the chunk: it answers no open request, or no correct acceptor would send it.
    Ignored,
    /// The candidate must ask the same acceptor for the next chunk of its promise, which starts at
    /// this position.
    More(Position),
    /// Wait for the promises of other acceptors.
    Wait,
    /// The acceptor has truncated positions that the candidate has not learned, or has learned far
    /// more than the candidate. So the candidate must catch up first.
    Behind,
    /// A quorum of acceptors has sent its promises in full.
    Ready,
}

/// The state of a candidate during phase one of Paxos, in which it collects promises from a quorum.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Campaign {
    ballot: Ballot,
    first: Position,
    began: Time,
    pub retry_at: Time,
    pub give_up_at: Time,
    progress: BTreeMap<MasterId, Progress>,
    adopted: BTreeMap<Position, Adopted>,
    /// The latest incarnation of each master, as recorded by the acceptors that have answered.
    pub lives: Lives,
    /// The leader that this campaign replaces although it is still alive, if any.
    replaces: Option<MasterId>,
}

impl Campaign {
    /// Starts a campaign, whose first prepare is sent at `now`.
    pub fn new(ballot: Ballot, first: Position, now: Time, config: &Config) -> Campaign {
        Campaign {
            ballot,
            first,
            began: now,
            retry_at: now + config.resend_min,
            give_up_at: now + config.campaign_timeout,
            progress: BTreeMap::new(),
            adopted: BTreeMap::new(),
            lives: Lives::default(),
            replaces: None,
        }
    }

    /// Marks this campaign as a takeover from `leader`, which is still alive.
    pub fn replace(&mut self, leader: MasterId) {
        self.replaces = Some(leader);
    }

    /// Whether `master` may receive the prepare. In a takeover, the current leader must promise
    /// before any other master is asked: its lease is still valid, so only its promise shows that
    /// it has stopped acting.
    pub fn may_ask(&self, master: MasterId) -> bool {
        self.replaces
            .is_none_or(|leader| leader == master || self.progress.contains_key(&leader))
    }

    /// The first log position whose value the candidate had not learned when the campaign began.
    pub fn first(&self) -> Position {
        self.first
    }

    /// The log position at which the next chunk of the promise from `master` must begin; `None`
    /// once that promise has been received completely.
    pub fn awaited(&self, master: MasterId) -> Option<Position> {
        match self.progress.get(&master) {
            None => Some(self.first),
            Some(progress) if progress.complete => None,
            Some(progress) => Some(progress.awaited),
        }
    }

    /// The time at which the candidate first requested the next chunk of the promise of `master`.
    fn asked(&self, master: MasterId) -> Time {
        let progress = self.progress.get(&master);
        progress.map_or(self.began, |progress| progress.asked)
    }

    /// Handles one chunk of the Paxos promise with which the master `from` answers this campaign.
    pub fn on_promise(
        &mut self,
        membership: &Membership,
        config: &Config,
        now: Time,
        from: MasterId,
        promise: Promise,
    ) -> Step {
        if promise.ballot != self.ballot || self.awaited(from) != Some(promise.first) {
            return Step::Ignored;
        }
        let forward = promise.next.is_none_or(|next| next > promise.first);
        if !forward || promise.end.beyond(promise.learned_through) > config.gap_max {
            // No correct acceptor sends such a chunk.
            return Step::Ignored;
        }
        if promise.begin > self.first || promise.learned_through.beyond(self.first) > config.gap_max
        {
            return Step::Behind;
        }
        self.lives.merge(&promise.lives);
        for entry in promise.entries {
            let learned = entry.position <= promise.learned_through;
            // Ignore entries outside the expected range. A correct acceptor sends none beyond
            // `promise.end`.
            if (self.first..=promise.end).contains(&entry.position) {
                self.adopt(entry.position, learned, entry.ballot, entry.action);
            }
        }
        let asked = match promise.next {
            Some(_) => now,
            None => self.asked(from),
        };
        let progress = Progress {
            awaited: promise.next.unwrap_or(promise.first),
            asked,
            complete: promise.next.is_none(),
            incarnation: promise.incarnation,
            end: promise.end,
        };
        self.progress.insert(from, progress);
        if let Some(next) = promise.next {
            return Step::More(next);
        }
        if self.is_ready(membership, config.me) {
            Step::Ready
        } else {
            Step::Wait
        }
    }

    /// Replaces the value that was found for this position if the new one is better: a learned
    /// value is best, then the value with the highest ballot. Values from an incarnation that turns
    /// out to be superseded may be used too: they were accepted at that ballot.
    fn adopt(&mut self, position: Position, learned: bool, ballot: Ballot, action: Action) {
        let better = match self.adopted.get(&position) {
            None => true,
            Some(known) => (learned, ballot) > (known.learned, known.ballot),
        };
        if better {
            let adopted = Adopted {
                learned,
                ballot,
                action,
            };
            self.adopted.insert(position, adopted);
        }
    }

    /// Whether a quorum has promised completely. Superseded incarnations do not count. The
    /// candidate's own promise is required, because it keeps the candidate from using this ballot
    /// again after a restart.
    fn is_ready(&self, membership: &Membership, me: MasterId) -> bool {
        let mut votes = Votes::default();
        for (master, progress) in &self.progress {
            if progress.complete && !self.lives.supersede(*master, progress.incarnation) {
                membership.vote(&mut votes, *master);
            }
        }
        membership.is_quorum(votes) && membership.voted(votes, me)
    }

    /// Builds the candidate's lease from the promises that it has received. The lease starts when
    /// the promises were requested, not when they arrived: in between, an acceptor may have
    /// promised a higher ballot to another candidate, which may already act as the leader.
    pub fn lease(&self, now: Time, membership: &Membership, config: &Config) -> Lease {
        let mut lease = Lease::new(config.lease_timeout);
        for (master, progress) in &self.progress {
            if progress.complete && !self.lives.supersede(*master, progress.incarnation) {
                lease.on_answer(now, membership, *master, progress.asked);
            }
        }
        lease
    }

    /// The values to propose again, one for each position from [`Self::first`] on. `None` where no
    /// acceptor has a value: the new leader proposes a NOP there.
    pub fn plan(&self) -> Vec<Option<Action>> {
        let ends = self.progress.values().map(|progress| progress.end);
        let last = self.adopted.keys().next_back().copied();
        let end = ends.max().max(last).unwrap_or(Position::ZERO);
        let mut plan = Vec::new();
        let mut position = self.first;
        while position <= end {
            let adopted = self.adopted.get(&position);
            plan.push(adopted.map(|adopted| adopted.action.clone()));
            position = position.next();
        }
        plan
    }
}
