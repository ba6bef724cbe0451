//! Decides when a follower suspects that its leader has failed, and runs the pre-vote, in which the
//! follower asks the other masters for support before it campaigns.

use crate::log::{Ballot, Config, Membership, Position, Votes};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::rng::Rng;
use tepui_core::time::Time;

/// What the candidate does after an answer to a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreVoteStep {
    /// The message does not answer the open pre-vote.
    Ignored,
    /// Wait for the answers of other masters.
    Wait,
    /// A quorum would vote, and the candidate's log is recent enough: campaign.
    Campaign,
    /// A quorum would vote for the candidate, but the candidate must first fetch the log from this
    /// peer, up to this position.
    CatchUp(MasterId, Position),
}

/// The state of a pre-vote in progress, in which this master asks its peers whether they would vote
/// for it before it campaigns.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct PreVote {
    votes: Votes,
    give_up_at: Time,
    /// The highest learned log position that any voter has reported, and that voter's id.
    ahead: Option<(Position, MasterId)>,
    /// Whether a voter has truncated positions that the candidate lacks, or is far ahead of it.
    must_catch_up: bool,
}

/// One master's view of who leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Election {
    rng: Rng,
    /// The current leader, for redirects. This master may know it only from other masters.
    leader: Option<MasterId>,
    /// The ballot of the last leader that sent messages to this master.
    following: Ballot,
    heard: Option<Time>,
    timeout: Duration,
    suspect_at: Time,
    /// The highest ballot ever seen.
    highest: Ballot,
    attempt: u64,
    pre_vote: Option<PreVote>,
    /// The leader is suspected to be dead, and no leader has sent anything since.
    suspected: bool,
    /// The candidate that last received a promise from this master, and when. It may still hold a
    /// lease because of that promise.
    promised: Option<(MasterId, Time)>,
}

impl Election {
    /// Starts without a leader. The only master of a cluster campaigns at once, because it has no
    /// leader to wait for.
    #[must_use]
    pub fn new(now: Time, config: &Config, membership: &Membership, mut rng: Rng) -> Election {
        let timeout = rng.between(config.election_timeout_min, config.election_timeout_max);
        let lone = membership.count() == 1;
        Election {
            leader: None,
            following: Ballot::NONE,
            heard: None,
            timeout,
            suspect_at: if lone { now } else { now + timeout },
            highest: Ballot::NONE,
            attempt: rng.next_u64() >> 1,
            pre_vote: None,
            suspected: false,
            promised: None,
            rng,
        }
    }

    /// The current leader, as far as this master knows.
    #[must_use]
    pub fn leader(&self) -> Option<MasterId> {
        self.leader
    }

    /// Sets the current leader. Returns whether it changed.
    pub fn set_leader(&mut self, leader: Option<MasterId>) -> bool {
        let news = self.leader != leader;
        self.leader = leader;
        news
    }

    /// The ballot of the last leader that sent messages to this master.
    #[must_use]
    pub fn following(&self) -> Ballot {
        self.following
    }

    /// The highest ballot ever seen.
    #[must_use]
    pub fn highest(&self) -> Ballot {
        self.highest
    }

    /// Records a ballot, so that the next campaign uses a higher one.
    pub fn meet(&mut self, ballot: Ballot) {
        self.highest = self.highest.max(ballot);
    }

    /// Call this when a leader that is not outdated sends a message. Returns whether it is a new
    /// leader.
    pub fn hear(&mut self, now: Time, config: &Config, ballot: Ballot) -> bool {
        assert!(
            ballot >= self.following,
            "messages of a stale leader are rejected earlier"
        );
        let news = ballot > self.following || self.heard.is_none();
        if news {
            self.meet(ballot);
            self.following = ballot;
            let low = config.election_timeout_min;
            let high = config.election_timeout_max;
            self.timeout = self.rng.between(low, high);
        }
        self.heard = Some(now);
        self.suspect_at = now + self.timeout;
        self.pre_vote = None;
        self.suspected = false;
        news
    }

    /// Whether a leader sent a message so recently that no other master should campaign.
    #[must_use]
    pub fn hears_leader(&self, now: Time, config: &Config) -> bool {
        self.heard
            .is_some_and(|heard| now.since(heard) < config.election_timeout_min)
    }

    /// Handles a broken connection to the master `with`. If that is the leader, this master will
    /// suspect it of having failed after a short random delay.
    pub fn on_link_broken(&mut self, now: Time, config: &Config, with: MasterId) {
        self.promised = self.promised.filter(|(to, _)| *to != with);
        if self.heard.is_none() || self.following.proposer != with {
            return;
        }
        self.heard = None;
        let delay = self
            .rng
            .between(Duration::ZERO, config.link_broken_delay_max);
        self.suspect_at = self.suspect_at.min(now + delay);
    }

    /// Records that this master has promised its vote to `candidate`.
    pub fn on_promised(&mut self, now: Time, candidate: MasterId) {
        self.promised = Some((candidate, now));
    }

    /// Whether a master other than `candidate` may lead by now, because this master gave it a
    /// promise.
    #[must_use]
    pub fn promised_another(&self, now: Time, config: &Config, candidate: MasterId) -> bool {
        self.promised
            .is_some_and(|(to, at)| to != candidate && now.since(at) < config.lease_timeout)
    }

    /// Call this after this master gave another master its promise or pre-vote. This master then
    /// does not campaign for at least `wait`, so that the other master can be elected.
    pub fn yield_to_other(&mut self, now: Time, config: &Config, wait: Duration) {
        let spread = self.rng.between(Duration::ZERO, config.campaign_retry);
        self.suspect_at = self.suspect_at.max(now + wait + spread);
    }

    /// Ends the open pre-vote, and starts another one after a random time.
    pub fn retry_soon(&mut self, now: Time, config: &Config) {
        let low = config.campaign_retry / 2;
        let high = config.campaign_retry;
        self.suspect_at = now + self.rng.between(low, high);
        self.pre_vote = None;
    }

    /// Starts a pre-vote at once, unless one is open. Call this when this master has caught up on
    /// the entries that it had to learn before it could campaign.
    pub fn retry_now(&mut self, now: Time) {
        if self.pre_vote.is_none() {
            self.suspect_at = now;
        }
    }

    /// When this master next suspects its leader, or gives up the open pre-vote.
    #[must_use]
    pub fn deadline(&self) -> Time {
        match self.pre_vote {
            Some(pre_vote) => pre_vote.give_up_at,
            None => self.suspect_at,
        }
    }

    /// Whether this master has started a pre-vote and is still collecting the answers.
    #[must_use]
    pub fn is_asking(&self) -> bool {
        self.pre_vote.is_some()
    }

    /// Marks the leader as suspected. Returns false if it was suspected already.
    pub fn suspect(&mut self) -> bool {
        self.heard = None;
        !core::mem::replace(&mut self.suspected, true)
    }

    /// Opens a new pre-vote and returns its number.
    pub fn ask(&mut self, now: Time, config: &Config) -> u64 {
        self.attempt += 1;
        let low = config.campaign_retry / 2;
        let high = config.campaign_retry;
        self.pre_vote = Some(PreVote {
            votes: Votes::default(),
            give_up_at: now + self.rng.between(low, high),
            ahead: None,
            must_catch_up: false,
        });
        self.attempt
    }

    /// Closes the open pre-vote, whatever its result.
    pub fn close(&mut self) {
        self.pre_vote = None;
    }

    /// Handles a pre-vote that `voter` has granted, and returns what to do next. The voter may be a
    /// peer or this master itself.
    pub fn on_granted(
        &mut self,
        membership: &Membership,
        config: &Config,
        learned_through: Position,
        voter: Voter,
    ) -> PreVoteStep {
        self.meet(voter.highest);
        if voter.attempt != self.attempt {
            // Ignore a vote that answers a different pre-vote attempt than the current one.
            return PreVoteStep::Ignored;
        }
        let Some(pre_vote) = self.pre_vote.as_mut() else {
            return PreVoteStep::Ignored;
        };
        membership.vote(&mut pre_vote.votes, voter.from);
        let truncated = voter.begin > learned_through.next();
        let far = voter.learned_through.beyond(learned_through) > config.chunk_entries_max as u64;
        pre_vote.must_catch_up |= truncated || far;
        let ahead = (voter.learned_through, voter.from);
        pre_vote.ahead = pre_vote.ahead.max(Some(ahead));
        if !membership.is_quorum(pre_vote.votes) {
            return PreVoteStep::Wait;
        }
        match pre_vote.ahead {
            Some((through, peer)) if pre_vote.must_catch_up && through > learned_through => {
                PreVoteStep::CatchUp(peer, through)
            }
            _ => PreVoteStep::Campaign,
        }
    }
}

/// What a master reports about itself when it grants a pre-vote.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    /// The master that grants the pre-vote.
    pub from: MasterId,
    /// The number of the pre-vote attempt that this vote answers.
    pub attempt: u64,
    /// The highest ballot that the voter has seen.
    pub highest: Ballot,
    /// The voter's first position that is not truncated.
    pub begin: Position,
    /// The last position that the voter has learned.
    pub learned_through: Position,
}
