//! What an operator orders when starting a [procedure](crate::procedure) about hosts.

use crate::access::HostId;
use crate::ids::{AgentId, FrameworkId, MasterId};
use crate::model::DrainConfig;
use crate::procedure::Kind;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The maximum number of agents in a drain or a removal.
pub const AGENTS_MAX: usize = 1_000;

/// The maximum number of moves in a rebalance.
pub const MOVES_MAX: usize = 1_000;

/// The maximum number of tasks that a rebalance moves at a time.
pub const AT_ONCE_MAX: u16 = 100;

/// How many hosts or apps a procedure lists as its subjects.
pub const SUBJECTS_MAX: usize = 100;

/// A procedure that the leading master runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostOrder {
    /// Takes all tasks off agents. It succeeds when the agents are drained.
    Drain(DrainOrder),
    /// Moves tasks of apps, following a plan.
    Rebalance(RebalanceOrder),
    /// Drains a host, removes its master, revokes it, and marks its agents gone.
    Remove(RemovalOrder),
}

/// Which agents are drained, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainOrder {
    /// The agents. Each must be admitted or unreachable.
    pub agents: Vec<AgentId>,
    /// What happens before the master's drain.
    pub method: DrainMethod,
    /// The master's drain, which stops the remaining tasks.
    pub config: DrainConfig,
}

/// What happens to the tasks of apps before the master's drain. An app is *routed* if it is on the
/// cluster network or has `publish`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainMethod {
    /// Nothing: the master's drain stops all tasks.
    Immediate,
    /// `tepui drain`. The tasks of routed apps are replaced, for up to two minutes or half of the
    /// timeout. Their schedulers then stop the remaining ones. No failure prevents the drain.
    RoutedFirst {
        /// The apps whose replacements are predicted not to fit. They get only 10 s.
        without_capacity: Vec<(FrameworkId, String)>,
    },
    /// `tepui drain --start-first`. All tasks that can move are replaced, and schedulers then stop
    /// the remaining tasks of routed apps. If the moves time out, nothing more is stopped.
    StartFirst {
        /// How long the moves may take. The procedure's deadline limits them too.
        moves_timeout: Duration,
    },
}

/// The plan of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebalanceOrder {
    /// The moves, in the order in which they begin.
    pub moves: Vec<PlannedMove>,
    /// How many independent moves form one batch at most.
    pub at_once: u16,
    /// How long each batch may take.
    pub batch_timeout: Duration,
}

/// The move of any one task of an app. It names no task, because a plan may move a task twice, and
/// the first move changes its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    /// The framework of the app's scheduler.
    pub framework_id: FrameworkId,
    /// The app's id.
    pub app: String,
    /// The agent that the task leaves.
    pub from: AgentId,
    /// The agent of its replacement.
    pub to: AgentId,
    /// Whether the app has constraints. Its tasks then move one at a time.
    pub is_constrained: bool,
}

/// The removal of a host, as its preview has described it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovalOrder {
    /// The host's name, for messages.
    pub name: String,
    /// Whether another host will replace it. This changes only the procedure's kind.
    pub is_replaced: bool,
    /// How the host is known.
    pub host: RemovedHost,
    /// The drain of the host's running agents, of which there may be none. It must not mark them
    /// gone.
    pub drain: DrainOrder,
    /// The host's agents that do not answer. They are marked gone without a drain.
    pub lost: Vec<AgentId>,
    /// Whether volumes stay on a running agent. The removal then fails if that agent becomes
    /// unreachable, because an instance could restart on an empty volume.
    pub leaves_volumes: bool,
}

/// Identifies a host that is to be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemovedHost {
    /// A host that has joined a secure cluster. The registry records its master.
    Joined(HostId),
    /// A host without an identity, so nothing is revoked. It runs this master, if any.
    Anonymous(Option<MasterId>),
}

impl HostOrder {
    /// The kind of the procedure.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        match self {
            HostOrder::Drain(_) => Kind::Drain,
            HostOrder::Rebalance(_) => Kind::Rebalance,
            HostOrder::Remove(removal) if removal.is_replaced => Kind::ReplaceHost,
            HostOrder::Remove(_) => Kind::RemoveHost,
        }
    }

    /// All agents that the order names.
    #[must_use]
    pub fn agents(&self) -> BTreeSet<&AgentId> {
        match self {
            HostOrder::Drain(drain) => drain.agents.iter().collect(),
            HostOrder::Rebalance(plan) => {
                let ends = plan.moves.iter().flat_map(|one| [&one.from, &one.to]);
                ends.collect()
            }
            HostOrder::Remove(removal) => {
                removal.drain.agents.iter().chain(&removal.lost).collect()
            }
        }
    }
}
