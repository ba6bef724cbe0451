use super::leading;
use crate::log::{self, Ballot};
use crate::registry::Ending;
use alloc::format;
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::words::counted;

/// Events for timelines, log files and test coverage. They have no effect, so the driver may drop
/// them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Notice {
    /// A notice that comes from the replicated log.
    Log(log::Notice),
    /// An event of the leader, about agents, frameworks, offers and tasks.
    Cluster(leading::Notice),
    /// The leader that this master follows has changed.
    LeaderChanged {
        /// The new leader; `None` while no leader is known.
        leader: Option<MasterId>,
    },
    /// This master was elected. It now records itself as the leader in the registry.
    Elected {
        /// The ballot of this leadership.
        ballot: Ballot,
    },
    /// The registry has recorded this master as the leader, and the master is now ready for
    /// requests.
    Leading {
        /// The ballot of this leadership.
        ballot: Ballot,
        /// The registry's version.
        version: u64,
        /// How many admitted agents have yet to connect to this leader.
        agents: u64,
    },
    /// This master no longer leads, and has dropped the state of its leadership.
    Demoted {
        /// The ballot of this leadership.
        ballot: Ballot,
        /// The reason.
        why: log::Demotion,
    },
    /// The registrar, which stores the leader's changes to the registry, has stopped working, so
    /// this master gives up its leadership.
    RegistrarEnded {
        /// The reason.
        why: Ending,
    },
    /// The leader gives up its leadership.
    SteppingDown {
        /// The reason, for operators to read.
        why: String,
    },
    /// A batch of operations was stored durably and applied to the registry.
    Stored {
        /// The number of operations in the batch.
        operations: u64,
        /// The registry's version now.
        version: u64,
    },
    /// The registry rejected an operation when it was applied.
    OperationRejected {
        /// The operation and the reason, for operators to read.
        why: String,
    },
    /// This follower campaigns against a living leader, because many agents reach only it.
    TakingOver {
        /// The leader that is being replaced.
        leader: MasterId,
        /// How many agents can reach this master, but cannot reach the leader.
        stranded: u32,
    },
    /// This master's leadership ends, because many agents reach only another master.
    HandedOver {
        /// The master that takes over.
        to: MasterId,
        /// How many agents can reach the master that takes over, but cannot reach this master.
        stranded: u32,
    },
}

/// Formats "1 agent reaches" or "N agents reach", for messages about stranded agents.
fn agents_reach(count: u32) -> String {
    match count {
        1 => String::from("1 agent reaches"),
        _ => format!("{count} agents reach"),
    }
}

/// Formats the notice as one line of a timeline, without a timestamp.
impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Log(notice) => notice.fmt(f),
            Notice::Cluster(notice) => notice.fmt(f),
            Notice::LeaderChanged {
                leader: Some(leader),
            } => write!(f, "follows {leader}"),
            Notice::LeaderChanged { leader: None } => write!(f, "knows of no leader"),
            Notice::Elected { ballot } => write!(f, "elected under ballot {ballot}"),
            Notice::Leading {
                ballot,
                version,
                agents,
            } => write!(
                f,
                "leads under ballot {ballot}; registry version {version}, {}",
                counted(agents, "agent")
            ),
            Notice::Demoted { ballot, why } => {
                write!(f, "no longer leads under ballot {ballot}: {why}")
            }
            Notice::RegistrarEnded { why } => write!(f, "the registrar ended: {why}"),
            Notice::SteppingDown { why } => write!(f, "steps down: {why}"),
            Notice::Stored {
                operations,
                version,
            } => write!(
                f,
                "{operations} operations stored; registry version {version}"
            ),
            Notice::OperationRejected { why } => write!(f, "the registry rejected {why}"),
            Notice::TakingOver { leader, stranded } => write!(
                f,
                "takes over from {leader}: {} this master but not {leader}. Check the network \
                 between {leader} and the agents",
                agents_reach(*stranded)
            ),
            Notice::HandedOver { to, stranded } => write!(
                f,
                "hands over to {to}: {} {to} but not this master. Check the network between this \
                 master and the agents",
                agents_reach(*stranded)
            ),
        }
    }
}
