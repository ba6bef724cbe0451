//! The messages of the log's notices and errors, for timelines and log files.

use super::effect::{Demotion, Fatal, Notice};
use super::status::Status;
use core::fmt;

/// The warning shown when the masters have two conflicting histories of the log. It says which data
/// is lost if one history is discarded.
const DISCARDED: &str = "Agents, quotas, apps and jobs that only the discarded history has are \
                         lost: first save it with 'tepui masters save --work_dir'";

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Status::Empty => "empty",
            Status::Starting => "starting",
            Status::Voting => "voting",
            Status::Recovering => "recovering",
        })
    }
}

impl fmt::Display for Demotion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Demotion::Superseded { by } => write!(f, "ballot {by} was promised"),
            Demotion::LeaseExpired => f.write_str("no quorum answered in time"),
            Demotion::StoreTimeout => f.write_str("a write was not chosen in time"),
            Demotion::CampaignTimeout => f.write_str("no quorum promised in time"),
            Demotion::Behind => f.write_str("a peer has truncated what is yet to be learned"),
            Demotion::LostVotes => f.write_str("this replica's votes are void"),
            Demotion::MastersChanged => f.write_str("other masters vote now"),
            Demotion::SteppedDown => f.write_str("its registry asked for it"),
        }
    }
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fatal::Unrepairable { at_bytes, why } => write!(
                f,
                "the journal is damaged at byte {at_bytes} ({why}) and no other master can repair \
                 it: save what can be read with 'tepui masters rescue --from=WORK_DIR'"
            ),
            Fatal::Unreadable { position, why } => write!(
                f,
                "the entry at position {position} cannot be read ({why}): run the version that \
                 wrote it"
            ),
            Fatal::Removed => f.write_str(
                "this master was removed from the cluster: to return, start it with an empty work \
                 directory and a new number, and add that",
            ),
            Fatal::Diverged { position, from } => write!(
                f,
                "{from} has learned another value at position {position}: disks lost acknowledged \
                 writes, and two histories of the registry exist. Stop all masters, choose the one \
                 to keep, and start each master that has the other one with an empty --work_dir. \
                 {DISCARDED}"
            ),
        }
    }
}

/// Formats the notice as one line of text, without a timestamp.
impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::StatusChanged { status } => write!(f, "log replica is {status}"),
            Notice::Suspecting {
                leader: Some(leader),
            } => write!(f, "suspects that {leader} is dead, asks for votes"),
            Notice::Suspecting { leader: None } => f.write_str("has no leader, asks for votes"),
            Notice::Campaigning { ballot } => write!(f, "campaigns with ballot {ballot}"),
            Notice::CampaignFailed { ballot, why } => {
                write!(f, "gives up ballot {ballot}: {why}")
            }
            Notice::Filling { first, last } => {
                write!(
                    f,
                    "has a quorum, proposes positions {first} to {last} again"
                )
            }
            Notice::HoleFilled { position } => write!(f, "fills the hole at position {position}"),
            Notice::FollowingLeader { ballot } => {
                write!(f, "follows {} with ballot {ballot}", ballot.proposer)
            }
            Notice::LateWriteIgnored { position } => {
                write!(
                    f,
                    "a late write at learned position {position} changes nothing"
                )
            }
            Notice::CaughtUp { through } => write!(f, "has caught up through {through}"),
            Notice::SnapshotInstalled { through } => {
                write!(f, "takes over a peer's snapshot through {through}")
            }
            Notice::Truncated { begin } => write!(f, "log now begins at {begin}"),
            Notice::TooFewVotes { votes, needed } => write!(
                f,
                "only {votes} of the masters can still vote, and {needed} must: the others lost \
                 records or their disks, and no leader can be elected. Restore one of their \
                 disks, or create a new cluster from the remaining data: 'tepui masters rescue \
                 --help'"
            ),
            Notice::Joining { why, .. } => write!(f, "joins as a new incarnation: {why}"),
            Notice::Fenced { joiner, .. } => {
                write!(f, "a quorum has recorded the new incarnation of {joiner}")
            }
            Notice::VoidVoteIgnored { from } => {
                write!(f, "ignores a vote of an earlier incarnation of {from}")
            }
            Notice::MastersChanged { epoch, count } => {
                write!(f, "the masters changed: now {count} (change {epoch})")
            }
            Notice::Removed => f.write_str(
                "was removed from the cluster, and exits when a majority of the others has \
                 learned it",
            ),
            Notice::Diverged { position, from } => write!(
                f,
                "does not vote any more: {from} has learned another value at position {position}. \
                 Keep one history; start the other master with an empty --work_dir. {DISCARDED}"
            ),
            Notice::BallotRefused { from, met } => write!(
                f,
                "ignores a message from {from} whose ballot is far beyond {met}, the highest met: \
                 a program that is not a master of this cluster may have sent it"
            ),
            Notice::CorruptRecordRepaired { through } => {
                write!(
                    f,
                    "its damaged journal is repaired from peers through {through}"
                )
            }
        }
    }
}
