//! The status of a log replica, which determines whether it may vote.

use serde::{Deserialize, Serialize};

/// Whether a replica votes, and if not, why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Status {
    /// The disk is new, or was replaced after a loss. The replica cannot tell which, so it does not
    /// vote.
    #[default]
    Empty,
    /// All other masters have answered, and none of them has ever been allowed to vote. This
    /// replica may start to vote once the others have reached the same conclusion.
    Starting,
    /// The replica is a full member of the log: it votes, by making promises and accepting values.
    Voting,
    /// The replica has lost its stored votes. It rejoins the cluster as a new incarnation, and does
    /// not vote until it has rejoined.
    Recovering,
}
