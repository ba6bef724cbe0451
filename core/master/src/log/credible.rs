//! Which ballots a master considers possible.
//!
//! Rounds grow by one with every campaign, and each master campaigns above every ballot that it has
//! seen. If a master promised the highest possible round, no higher ballot would be left, and the
//! cluster could never elect a leader again, even after restarts. So a message whose ballot is far
//! above all those seen is dropped before anything is promised, written or stored.

use super::Ballot;
use super::life::Lives;
use super::message::Message;
use super::status::Status;

/// How far the round of a received ballot may exceed the highest round that this replica has seen.
/// A cluster runs fewer election campaigns than this in a century, so a master that was off for
/// years can still follow the leader. With this limit, using up all rounds takes a billion forged
/// messages.
const STEP_MAX: u64 = 1 << 32;

/// The highest ballot round that a non-voting replica accepts before it has seen any ballot. The
/// limit is large, because the replica may have lost its disk in a long-running cluster, whose
/// rounds are already high.
const FIRST_MAX: u64 = 1 << 48;

/// The highest round that ballots can reach if each of them passes this module's checks. A promise
/// with a higher round must have come from a forged message.
const ROUND_MAX: u64 = 1 << 62;

/// Whether `message` is plausible enough for this replica to handle it. `met` is the highest ballot
/// that this replica has seen.
pub(super) fn is_credible(message: &Message, met: Ballot, status: Status) -> bool {
    let most = match (met.round, status) {
        (0, Status::Empty | Status::Starting | Status::Recovering) => FIRST_MAX,
        (round, _) => round.saturating_add(STEP_MAX).min(ROUND_MAX),
    };
    highest(message).round <= most
}

/// Whether a correct master could have used `ballot`. If a journal contains a promise of any other
/// ballot, a forged message caused that promise.
pub(super) fn is_possible(ballot: Ballot) -> bool {
    ballot.round <= ROUND_MAX
}

/// The highest ballot that a message contains.
fn highest(message: &Message) -> Ballot {
    match message {
        Message::Heartbeat { ballot, .. }
        | Message::HeartbeatAck { ballot, .. }
        | Message::Prepare { ballot, .. }
        | Message::Accept { ballot, .. }
        | Message::Accepted { ballot, .. }
        | Message::Learned { ballot, .. } => *ballot,
        Message::PreVoteReply { highest, .. } => *highest,
        Message::Nack { ballot, promised } => *promised.max(ballot),
        Message::Promise(promise) => {
            let entries = promise.entries.iter().map(|entry| entry.ballot);
            let named = entries.max().max(Some(promise.ballot)).unwrap_or_default();
            named.max(of_lives(&promise.lives))
        }
        Message::Fence { ballot, life, .. } => life.fenced.ballot.max(*ballot),
        Message::Fenced(fenced) => {
            let named = fenced.ballot.max(fenced.life.fenced.ballot);
            named.max(of_lives(&fenced.lives))
        }
        Message::Grant(grant) => grant.ballot.max(of_lives(&grant.lives)),
        Message::PreVote { .. }
        | Message::Fetch { .. }
        | Message::Fetched { .. }
        | Message::Truncated { .. }
        | Message::FetchSnapshot { .. }
        | Message::SnapshotChunk(_)
        | Message::StatusRequest { .. }
        | Message::StatusReply { .. }
        | Message::Compare { .. }
        | Message::Compared { .. }
        | Message::Join { .. }
        | Message::Superseded { .. } => Ballot::NONE,
    }
}

fn of_lives(lives: &Lives) -> Ballot {
    let ballots = lives.all().map(|(_, life)| life.fenced.ballot);
    ballots.max().unwrap_or_default()
}
