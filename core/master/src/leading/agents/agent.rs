//! An agent: its record, its executors, and the state of its pings.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::ids::{AgentId, ExecutorId, Peer};
use tepui_core::message::agent::AgentRun;
use tepui_core::model::{AgentInfo, ExecutorInfo};
use tepui_core::resources::Resources;
use tepui_core::time::Wall;

/// An agent that has registered with this leader since its election.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Agent {
    pub id: AgentId,
    /// The agent's description, as stored in the registry.
    pub info: Arc<AgentInfo>,
    pub run: AgentRun,
    /// The connection of its last registration; `None` while it is disconnected.
    pub peer: Option<Peer>,
    /// The newest connection through which the agent ever registered. Drivers number connections in
    /// the order in which they open, so a message that arrives late through an older one is stale.
    pub newest: Option<Peer>,
    pub ping: Ping,
    /// The executors on this agent, except for those that the agent itself creates for command
    /// tasks.
    pub executors: BTreeMap<(FrameworkIndex, ExecutorId), Executor>,
    /// The resources that count for offers, with their reservations and volumes: all of the
    /// agent's, or none if their sum overflows.
    pub total: Resources,
    /// Whether the agent re-registered with fewer resources than before, some of which may have
    /// been in use.
    pub shrank: bool,
    pub registered_at: Wall,
    pub reregistered_at: Option<Wall>,
    /// When this leader started to drain the agent.
    pub drain_started_at: Option<Wall>,
    /// Whether the agent has reported, since its last registration, that its disk is too full for
    /// new tasks.
    pub full: bool,
    /// Whether the agent has reported, since the last request to drain it, that nothing runs on it.
    pub empty: bool,
    /// Whether tasks of which the leader has no record may mount named volumes on the agent, such
    /// as those of a framework that was just torn down.
    #[serde(default)]
    pub has_unlisted_mounts: bool,
}

impl Agent {
    /// Whether `resources` contain a volume that this agent does not have, or has with another
    /// size.
    pub fn lacks_volume_of(&self, resources: &Resources) -> bool {
        let volumes = resources.filter(|item| item.kind.volume().is_some() && !item.kind.shared);
        !self.total.contains(&volumes.unallocated())
    }

    /// Whether the agent is connected, and has missed no ping since its last answer.
    pub const fn is_answering(&self) -> bool {
        self.peer.is_some() && self.ping.missed == 0
    }
}

/// An executor that runs on an agent, with or without tasks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Executor {
    /// The executor's description. Its resources are marked as allocated to a role.
    pub info: Arc<ExecutorInfo>,
    /// Whether the allocator counts the executor's resources as used.
    pub charged: bool,
    /// Whether the executor is kept although its agent did not report it, because its launch may
    /// still be in flight.
    pub is_presumed: bool,
}

/// The state of an agent's pings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ping {
    /// A ping was sent and is not answered yet.
    pub waits: bool,
    /// How many pings in a row were not answered.
    pub missed: u32,
    /// The agent's place in the queue of agents to be marked unreachable, if it is queued.
    pub removal: Option<u64>,
    /// When the agent missed the first of the unanswered pings, or lost its connection.
    pub silent_since: Option<Wall>,
}
