use super::Amounts;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use tepui_apps::{PathId, UNSIZED_MIB};

/// The measured usage of one agent's executors and their tasks, by framework and executor id.
pub type Measured = BTreeMap<(Arc<str>, Arc<str>), Amounts>;

/// An agent's state as shown to operators. If several apply, the last one listed wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum AgentState {
    /// Registered and connected.
    InUse,
    /// The disk of its work directory is nearly full, so it receives no new tasks.
    DiskFull,
    /// Its host is not on the leader's whitelist, so it receives no new tasks.
    Unlisted,
    /// An operator is draining the agent, and tasks are still running on it.
    Draining,
    /// Drained: nothing runs there, and it receives no tasks.
    Drained,
    /// Scheduling is disabled on the agent, so it receives no new tasks.
    Deactivated,
    /// Its machine is down for maintenance.
    Down,
    /// The connection broke, or a ping was missed. The agent can still return before the ping
    /// timeout.
    Disconnected,
    /// In the registry, but has not reregistered since the last election.
    Missing,
    /// It has not answered within the timeout, so its tasks count as unreachable.
    Unreachable,
    /// Marked gone by an operator. It can never return.
    Gone,
}

impl AgentState {
    #[must_use]
    pub const fn family(self) -> super::Family {
        match self {
            AgentState::InUse => super::Family::Running,
            AgentState::DiskFull | AgentState::Draining => super::Family::Ending,
            AgentState::Unlisted
            | AgentState::Drained
            | AgentState::Deactivated
            | AgentState::Down => super::Family::Over,
            _ => super::Family::Unseen,
        }
    }

    pub const ALL: [AgentState; 11] = [
        AgentState::InUse,
        AgentState::DiskFull,
        AgentState::Unlisted,
        AgentState::Draining,
        AgentState::Drained,
        AgentState::Deactivated,
        AgentState::Down,
        AgentState::Disconnected,
        AgentState::Missing,
        AgentState::Unreachable,
        AgentState::Gone,
    ];

    /// The state's display name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            AgentState::InUse => "In use",
            AgentState::DiskFull => "Disk full",
            AgentState::Unlisted => "Not on the whitelist",
            AgentState::Draining => "Draining",
            AgentState::Drained => "Drained",
            AgentState::Deactivated => "Deactivated",
            AgentState::Down => "Down",
            AgentState::Disconnected => "Disconnected",
            AgentState::Missing => "Missing",
            AgentState::Unreachable => "Unreachable",
            AgentState::Gone => "Gone",
        }
    }

    /// The state's names in filters.
    #[must_use]
    pub const fn names(self) -> &'static [&'static str] {
        match self {
            AgentState::InUse => &["in-use", "up"],
            AgentState::DiskFull => &["disk-full", "up", "aside"],
            AgentState::Unlisted => &["unlisted", "up", "aside"],
            AgentState::Draining => &["draining", "up", "aside"],
            AgentState::Drained => &["drained", "up", "aside"],
            AgentState::Deactivated => &["deactivated", "up", "aside"],
            AgentState::Down => &["down", "aside"],
            AgentState::Disconnected => &["disconnected", "away"],
            AgentState::Missing => &["missing", "away"],
            AgentState::Unreachable => &["unreachable", "away"],
            AgentState::Gone => &["gone"],
        }
    }

    /// Whether the agent belongs to the cluster but cannot be reached.
    #[must_use]
    pub const fn is_away(self) -> bool {
        matches!(
            self,
            AgentState::Disconnected | AgentState::Missing | AgentState::Unreachable
        )
    }

    /// Whether the agent is out of contact but schedulers have not been notified yet. The state of
    /// its tasks is then unknown.
    #[must_use]
    pub const fn is_silent(self) -> bool {
        matches!(self, AgentState::Disconnected | AgentState::Missing)
    }

    /// Whether the agent's resources are included in the cluster's totals of used and free
    /// resources.
    #[must_use]
    pub const fn has_capacity(self) -> bool {
        !matches!(
            self,
            AgentState::Missing | AgentState::Unreachable | AgentState::Gone
        )
    }
}

/// An agent, including unreachable and gone ones.
#[derive(Clone, Debug)]
pub struct Agent {
    pub id: Arc<str>,
    pub hostname: Arc<str>,
    /// The agent's network address, such as `10.0.1.7:5051`.
    pub address: Arc<str>,
    /// The id of the host's key in a secure cluster.
    pub host_id: Option<u64>,
    pub version: Arc<str>,
    pub region: Arc<str>,
    pub zone: Arc<str>,
    pub attributes: Arc<[(Arc<str>, Arc<str>)]>,
    pub state: AgentState,
    /// When the agent entered this state.
    pub since: Moment,
    pub registered_at: Moment,
    /// When the agent last registered again, for example after its upgrade.
    pub reregistered_at: Option<Moment>,
    pub total: Amounts,
    /// The agent's resources that are neither in use nor offered.
    pub free: Amounts,
    /// Reserved amounts of each role.
    pub reserved: Arc<[(Arc<str>, Amounts)]>,
    /// All other resources, as in `ports:[31000-32000]`.
    pub others: Arc<str>,
    pub executors: Arc<[Executor]>,
    pub volumes: Arc<[Volume]>,
    /// The number of consecutive unanswered pings.
    pub pings_missed: u32,
    /// The deadline of the drain, if the operator set one.
    pub drain_ends_at: Option<Moment>,
}

/// An agent's host, without the port that is appended for display when it has no host name.
#[must_use]
pub fn host_alone(shown: &str) -> &str {
    let parts = shown.rsplit_once(':');
    let host = parts.map(|(host, _)| host);
    host.filter(|host| host.parse::<IpAddr>().is_ok())
        .unwrap_or(shown)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Executor {
    pub id: Arc<str>,
    pub framework_id: Arc<str>,
    pub name: Arc<str>,
    pub resources: Amounts,
}

/// A persistent volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "AgentVolume"))]
pub struct Volume {
    pub id: Arc<str>,
    pub role: Arc<str>,
    /// The path at which tasks see the volume.
    pub path: Arc<str>,
    /// The size of the volume, in MiB.
    pub size: u64,
}

impl Volume {
    /// The full name, if this is a copy of a named volume.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let (key, _index) = self.id.rsplit_once('.')?;
        let owner = PathId::of_volume(key)?;
        owner.is_named_volume().then(|| owner.shown())
    }

    /// The name of a named volume, and otherwise the id.
    #[must_use]
    pub fn label(&self) -> String {
        self.name().unwrap_or_else(|| self.id.to_string())
    }

    /// Whether this is a named volume that only the disk limits.
    #[must_use]
    pub fn is_unsized(&self) -> bool {
        self.size == UNSIZED_MIB && self.name().is_some()
    }
}

/// A period in which the leader waits for agents before it marks them unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgentWait {
    pub reason: WaitReason,
    pub until: Moment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    Election,
    /// The leader waits because this was the first election since the masters started.
    ColdStart,
    /// The leader waits because more than half of the agents are out of contact.
    MassFailure,
}

/// A host that has, or may have, a clone of an agent's work directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicate {
    pub agent_id: Arc<str>,
    /// A message with both addresses and what to do.
    pub text: String,
    pub since: Moment,
    /// If the leader accepted the duplicate host, the time at which that host's volumes were last
    /// used before it was accepted. `None` otherwise.
    pub accepted_with_data_of: Option<Moment>,
}
