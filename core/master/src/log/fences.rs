//! The leader's side of a join: a quorum of the other masters must record the joiner's new
//! incarnation.

use super::life::{Incarnation, Life, Lives, Stamp};
use super::membership::{Membership, Votes};
use super::message::{Fenced, Grant};
use super::{Ballot, Position};
use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// The leader's progress in handling one replica's request to join.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Round {
    pub life: Life,
    votes: Votes,
    lives: Lives,
    /// Whether a quorum has recorded the incarnation of the joining master.
    granted: bool,
    pub resend_at: Time,
}

/// The joins that one leader handles: one [`Round`] for each replica that asks to join.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Fences {
    rounds: BTreeMap<MasterId, Round>,
    count: u64,
}

/// The leader's next action when a replica asks to join with a [`super::Message::Join`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Joining {
    /// Ask all other masters to record this incarnation.
    Fence(Life),
    /// A quorum has already recorded the incarnation of the joining master.
    Granted,
    /// The other masters were already asked to record this incarnation, but too few of them have
    /// answered so far.
    Wait,
}

impl Fences {
    /// Handles the request of the replica `joiner` to join as a voter with the new `incarnation`.
    pub fn on_join(
        &mut self,
        membership: &Membership,
        ballot: Ballot,
        joiner: MasterId,
        incarnation: Incarnation,
        resend_at: Time,
    ) -> Joining {
        if let Some(round) = self.rounds.get(&joiner)
            && round.life.incarnation == incarnation
        {
            return match round.granted {
                true => Joining::Granted,
                false => Joining::Wait,
            };
        }
        // The joiner may also have voted in the rounds of other joiners. It has lost those records,
        // so its votes no longer count there.
        for round in self.rounds.values_mut().filter(|round| !round.granted) {
            membership.unvote(&mut round.votes, joiner);
        }
        self.count += 1;
        let life = Life {
            fenced: Stamp {
                ballot,
                count: self.count,
            },
            incarnation,
        };
        let round = Round {
            life,
            votes: Votes::default(),
            lives: Lives::default(),
            granted: false,
            resend_at,
        };
        self.rounds.insert(joiner, round);
        Joining::Fence(life)
    }

    /// Counts a voter that has recorded a joiner's new incarnation. Returns true if this completes
    /// a quorum, in which the joiner itself does not count.
    pub fn on_fenced(&mut self, membership: &Membership, from: MasterId, fenced: &Fenced) -> bool {
        let Some(round) = self.rounds.get_mut(&fenced.joiner) else {
            return false;
        };
        if round.life != fenced.life || from == fenced.joiner || round.granted {
            return false;
        }
        membership.vote(&mut round.votes, from);
        round.lives.merge(&fenced.lives);
        assert!(
            !membership.voted(round.votes, fenced.joiner),
            "a joiner does not vote for itself"
        );
        round.granted = membership.is_quorum(round.votes);
        round.granted
    }

    /// Call this when the membership has changed. Joins without a quorum start again and ask the
    /// new masters. Completed joins remain valid: the new membership lists their incarnations, so
    /// every master that counts votes under that membership has a record of them.
    pub fn restart(&mut self, now: Time) {
        for round in self.rounds.values_mut().filter(|round| !round.granted) {
            round.votes = Votes::default();
            round.resend_at = now;
        }
    }

    /// The grant that allows the master `joiner` to vote; `None` until a quorum has recorded its
    /// incarnation.
    pub fn grant(&self, joiner: MasterId, ballot: Ballot, end: Position) -> Option<Grant> {
        let round = self.rounds.get(&joiner).filter(|round| round.granted)?;
        Some(Grant {
            ballot,
            incarnation: round.life.incarnation,
            end,
            lives: round.lives.clone(),
        })
    }

    /// Returns the joins whose requests must now be sent again because no quorum has answered yet.
    /// Each comes with the masters that have already answered.
    pub fn due(
        &mut self,
        now: Time,
        next: Time,
    ) -> impl Iterator<Item = (MasterId, Life, Votes)> + '_ {
        self.rounds.iter_mut().filter_map(move |(joiner, round)| {
            if round.granted || round.resend_at > now {
                return None;
            }
            round.resend_at = next;
            Some((*joiner, round.life, round.votes))
        })
    }

    /// When the next request is due to be sent again.
    pub fn resend_at(&self) -> Option<Time> {
        let open = self.rounds.values().filter(|round| !round.granted);
        open.map(|round| round.resend_at).min()
    }
}
