//! The types with which a log node's owner requests changes of the set of masters. See
//! [`crate::log`] for why these changes are safe.

use super::Position;
use super::life::Incarnation;
use super::membership::{MasterInfo, MembershipError};
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::time::Time;

/// A change of the set of masters. It adds or removes only one master, because otherwise a majority
/// before the change and a majority after it might have no master in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Adds a master.
    Add(MasterInfo),
    /// Removes a master.
    Remove(MasterId),
}

/// The state of a requested change to the set of masters. The caller must repeat the request until
/// the change is done, because a new leader has no record of earlier requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeState {
    /// The cluster has the requested masters, and a majority of them has learned this.
    Done,
    /// The change is not done yet.
    Waiting(Waiting),
    /// The change is invalid.
    Refused(MembershipError),
    /// This master does not lead.
    NotLeading {
        /// The current leader, if known.
        leader: Option<MasterId>,
    },
}

/// What a pending change to the set of masters is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Waiting {
    /// The new master has not answered the leader yet, or has stopped answering.
    Silent(MasterId),
    /// The new master has not joined as a new incarnation yet, or has not caught up.
    CatchingUp {
        /// The new master.
        master: MasterId,
        /// The last log position that the new master has learned, according to its last answer.
        learned_through: Position,
        /// The last position that the leader has learned.
        of: Position,
    },
    /// Too few of the masters in the new membership respond to the leader to form a quorum.
    Quorum {
        /// How many masters of the new membership answer the leader.
        alive: u32,
        /// How many masters of the new membership must answer the leader.
        needed: u32,
    },
    /// The change is being written to the log.
    Storing,
    /// The leader itself is to be removed. Another master takes over first.
    HandingOver,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Waiting::Silent(master) => write!(
                f,
                "{master} has not contacted the leader yet: it must run, with all masters in its \
                 --masters"
            ),
            Waiting::CatchingUp {
                master,
                learned_through,
                of,
            } => write!(
                f,
                "{master} is catching up: {learned_through} of {of} entries"
            ),
            Waiting::Quorum { alive, needed } => write!(
                f,
                "only {alive} of the masters that would remain answer the leader, and {needed} \
                 must: start the others first"
            ),
            Waiting::Storing => f.write_str("the change is being stored"),
            Waiting::HandingOver => {
                f.write_str("the leader is to be removed: another one takes over")
            }
        }
    }
}

/// A master that is to be added. It receives heartbeats, but its votes do not count yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Learner {
    /// When the leader gives up on adding this master, unless the addition is requested again
    /// before then.
    pub until: Time,
    /// Whether this master has asked to join as a new incarnation.
    pub joining: bool,
    /// The master's last answer to a heartbeat. It answers only once it has a vote.
    pub answer: Option<LearnerAnswer>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct LearnerAnswer {
    pub sent: Time,
    pub incarnation: Incarnation,
    pub learned_through: Position,
}
