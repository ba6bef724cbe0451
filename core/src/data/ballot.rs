//! Ballots, which order the leaders of the masters, and the quorum that elects one.

use crate::ids::MasterId;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A proposal number. It contains the proposer, so that two coordinators never use the same one.
/// Ballots are compared by the fields in this order. No proposer uses round 0.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Ballot {
    /// The round number, which increases with every campaign for leadership.
    pub round: u64,
    /// The master that created this ballot, and the only one that may use it. Its id breaks ties
    /// between ballots of the same round.
    pub proposer: MasterId,
}

impl Ballot {
    /// Lower than every real ballot.
    pub const NONE: Ballot = Ballot {
        round: 0,
        proposer: MasterId(0),
    };
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round, self.proposer.0)
    }
}

/// How many of this many masters make a quorum: more than half.
#[must_use]
pub const fn quorum(masters: usize) -> usize {
    masters / 2 + 1
}
