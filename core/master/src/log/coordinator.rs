//! The state that a master has only while it campaigns or leads.

use super::campaign::Campaign;
use super::change::Learner;
use super::effect::Notice;
use super::election::Lease;
use super::fences::Fences;
use super::life::{Incarnation, Lives};
use super::membership::Membership;
use super::message::Message;
use super::out::Out;
use super::pipeline::Pipeline;
use super::{Ballot, Position};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// The Paxos proposer: the state of a master that campaigns for one ballot, and then proposes
/// values under that ballot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Coordinator {
    pub ballot: Ballot,
    pub phase: Phase,
    /// The membership whose majority has promised the ballot, or is being asked to promise it. Only
    /// a change that this coordinator proposed itself replaces it: see [`crate::log`], "Changing
    /// the masters".
    pub under: Membership,
    /// The recorded incarnations of the masters' replicas. A vote from an incarnation that a later
    /// one has superseded is not counted.
    pub lives: Lives,
}

/// Whether a coordinator is still collecting promises for its ballot, or already leads and proposes
/// values.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Phase {
    /// Collecting promises.
    Preparing(Campaign),
    /// A quorum has promised to follow the coordinator's ballot, so the coordinator can now propose
    /// values.
    Leading(Leading),
}

/// The state of a coordinator that proposes values, because a quorum has promised its ballot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Leading {
    pub pipeline: Pipeline,
    pub lease: Lease,
    /// The deadline for this coordinator's election. Until then, a coordinator that is not elected
    /// yet may continue without a lease instead of stepping down.
    pub elected_by: Time,
    pub fences: Fences,
    /// For each master, when the latest heartbeat that it answered was sent, and the incarnation
    /// that answered.
    pub latest: BTreeMap<MasterId, (Time, Incarnation)>,
    /// Masters that are to be added.
    pub learners: BTreeMap<MasterId, Learner>,
    /// The membership that this coordinator has proposed but not learned yet.
    pub changing: Option<Arc<Membership>>,
    pub heartbeat_at: Time,
    /// Positions up to this one may hold values that were accepted under earlier leaders. These
    /// values are proposed again, and must be chosen before this coordinator is elected.
    pub fill_through: Position,
    /// When this coordinator was elected; `None` before.
    pub acting_since: Option<Time>,
}

impl Leading {
    /// When this coordinator steps down if no quorum answers. Before its election it needs no
    /// lease, because it does not act yet, and phase one may take longer than a lease lasts.
    pub fn stops_at(&self) -> Time {
        match self.acting_since {
            Some(_) => self.lease.until(),
            None => self.lease.until().max(self.elected_by),
        }
    }
}

impl Coordinator {
    /// The state for proposing; `None` before a quorum has promised.
    pub fn leading(&self) -> Option<&Leading> {
        match &self.phase {
            Phase::Preparing(_) => None,
            Phase::Leading(leading) => Some(leading),
        }
    }

    /// Decides whether a vote from the master `from` counts. Returns the coordinator's leading
    /// state if it leads, `ballot` is its ballot, and the sender's `incarnation` is not superseded.
    /// A superseded sender is sent a `Superseded` message.
    pub fn leading_for(
        &mut self,
        ballot: Ballot,
        from: MasterId,
        incarnation: Incarnation,
        out: &mut Out<'_>,
    ) -> Option<&mut Leading> {
        if self.ballot != ballot {
            return None;
        }
        if self.lives.supersede(from, incarnation) {
            out.notice(Notice::VoidVoteIgnored { from });
            out.send(from, Message::Superseded { incarnation });
            return None;
        }
        self.leading_mut()
    }

    /// Like [`Coordinator::leading`], but mutable.
    pub fn leading_mut(&mut self) -> Option<&mut Leading> {
        match &mut self.phase {
            Phase::Preparing(_) => None,
            Phase::Leading(leading) => Some(leading),
        }
    }
}
