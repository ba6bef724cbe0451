use super::schedulers::{SchedulerChange, SchedulerReject};
use crate::log::Ballot;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;
use tepui_core::access::{self, AccessReject};
use tepui_core::ids::{AgentId, FrameworkId, MasterId};
use tepui_core::model::{AgentInfo, DrainConfig, MachineId, MasterInfo, Quota, Window};
use tepui_core::resources::{Role, Scalar};
use tepui_core::time::Wall;
use thiserror::Error;

/// One change of the registry, as stored in the log. Add new variants at the end, since records
/// encode them by number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Operation {
    /// A new leader records itself as the leader, before it serves requests.
    SetLeader {
        /// The new leader.
        master: MasterInfo,
        /// The ballot at which it was elected. It is always higher than the previous leader's.
        ballot: Ballot,
    },
    /// Admits a new agent under the id in `info`.
    AdmitAgent {
        /// The agent's description, including its id.
        info: Arc<AgentInfo>,
        /// A random number that the agent sends with its first registration. If that message is
        /// duplicated, the agent still receives only one id, even from the next leader.
        nonce: u64,
    },
    /// Marks an admitted agent as unreachable, because it has not answered for too long.
    MarkUnreachable {
        /// The agent to mark as unreachable.
        agent_id: AgentId,
        /// When the agent was marked.
        at: Wall,
    },
    /// An unreachable agent has returned, possibly after its entry was pruned.
    MarkReachable {
        /// The agent's current description, including its id.
        info: Arc<AgentInfo>,
    },
    /// An operator marks an agent as permanently gone.
    MarkGone {
        /// The agent, which must be admitted or unreachable.
        agent_id: AgentId,
        /// When the agent was marked.
        at: Wall,
    },
    /// Removes an agent that was shut down, or whose machine was taken down. Its id can never be
    /// used again.
    RemoveAgent {
        /// The agent, which must be admitted or unreachable.
        agent_id: AgentId,
    },
    /// The description of an admitted agent changed.
    UpdateAgent {
        /// The new description, including the id.
        info: Arc<AgentInfo>,
    },
    /// Removes the entries of unreachable and gone agents. Agents that are no longer in that state
    /// are skipped.
    Prune {
        /// The unreachable agents to remove.
        unreachable: Vec<AgentId>,
        /// The gone agents to remove.
        gone: Vec<AgentId>,
    },
    /// Sets quotas of top-level roles. An empty quota removes the role's quota.
    UpdateQuota {
        /// The new quotas.
        quotas: Vec<(Role, Quota)>,
    },
    /// Sets weights of roles.
    UpdateWeights {
        /// The new weights.
        weights: Vec<(Role, Scalar)>,
    },
    /// Replaces the maintenance schedule. Machines that are new in it are draining at first.
    UpdateSchedule {
        /// The new schedule.
        windows: Vec<Window>,
    },
    /// Takes scheduled machines down.
    StartMaintenance {
        /// The machines to take down for maintenance.
        machines: Vec<MachineId>,
    },
    /// Brings machines up again and removes them from the schedule.
    StopMaintenance {
        /// The machines whose maintenance is over.
        machines: Vec<MachineId>,
    },
    /// Marks an agent as draining.
    DrainAgent {
        /// The agent, which must be admitted or unreachable.
        agent_id: AgentId,
        /// How the agent is drained.
        config: DrainConfig,
    },
    /// Marks a draining agent as drained, because no tasks are left on it.
    MarkDrained {
        /// The agent, which must be admitted or unreachable.
        agent_id: AgentId,
    },
    /// Marks an agent as deactivated: its resources are not offered.
    DeactivateAgent {
        /// The agent, which must be admitted or unreachable.
        agent_id: AgentId,
    },
    /// Removes the draining, drained or deactivated mark from an agent.
    ReactivateAgent {
        /// The agent, which must be admitted or unreachable.
        agent_id: AgentId,
    },
    /// Records that a framework's scheduler is disconnected, together with the time at which the
    /// framework ends unless the scheduler reconnects.
    MarkFrameworkAbsent {
        /// The framework to mark as absent.
        framework_id: FrameworkId,
        /// When the framework is removed unless its scheduler reconnects. This is measured as the
        /// total time for which masters have led; see
        /// [`FrameworkRecords::led`](super::FrameworkRecords::led).
        ends_at: Duration,
    },
    /// The scheduler of an absent framework has reconnected.
    MarkFrameworkPresent {
        /// The framework to mark as present.
        framework_id: FrameworkId,
    },
    /// A framework was torn down, or its scheduler stayed disconnected for too long. Final.
    RemoveFramework {
        /// The framework.
        framework_id: FrameworkId,
    },
    /// Records how long masters have led in total.
    RecordLedTime {
        /// The total time for which the cluster's masters have led.
        led: Duration,
    },
    /// Changes the record of a replicated scheduler.
    ChangeScheduler {
        /// The scheduler's name.
        name: String,
        /// The change.
        change: SchedulerChange,
    },
    /// Changes hosts, principals, tokens or secrets: all of these changes, or none.
    ChangeAccess(Vec<access::Change>),
    /// Records the only principal that may subscribe under a framework's id.
    SetFrameworkOwner {
        /// The framework whose owner is recorded.
        framework_id: FrameworkId,
        /// The principal that owns the framework.
        principal: String,
    },
    /// Sets whether claims may stop the tasks of a role and of its sub-roles.
    SetPreemptible {
        /// The role.
        role: Role,
        /// Whether the role is preemptible.
        preemptible: bool,
    },
}

/// Why an operation was rejected. The result is the same on every replica, and the registry was not
/// changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Reject {
    /// The agent's description has no id.
    #[error("the agent's description carries no id")]
    NoId,
    /// An agent with this id or with the same nonce is already admitted.
    #[error("agent {0} is admitted already")]
    AlreadyAdmitted(AgentId),
    /// The agent is not admitted.
    #[error("agent {0} is not admitted")]
    NotAdmitted(AgentId),
    /// The agent is marked unreachable. So it cannot be marked again, and cannot be admitted as a
    /// new agent.
    #[error("agent {0} is marked unreachable")]
    Unreachable(AgentId),
    /// The agent is permanently gone.
    #[error("agent {0} was marked gone, which cannot be undone")]
    Gone(AgentId),
    /// The registry already records a leader with this ballot or a higher one.
    #[error("a leader was recorded under ballot {current}, which is not below {ballot}")]
    StaleLeader {
        /// The operation's ballot.
        ballot: Ballot,
        /// The ballot of the recorded leader.
        current: Ballot,
    },
    /// The ballot belongs to another master than the one that is to be recorded.
    #[error("ballot {ballot} is not one of {master}")]
    ForeignBallot {
        /// The operation's ballot.
        ballot: Ballot,
        /// The master that the operation names.
        master: MasterId,
    },
    /// The agent is not being drained.
    #[error("agent {0} is not being drained")]
    NotDraining(AgentId),
    /// The agent is neither draining, drained nor deactivated.
    #[error("agent {0} is neither drained nor deactivated")]
    NotDeactivated(AgentId),
    /// The machine is not in the maintenance schedule, or not in the required mode.
    #[error("machine {0} is not in the required maintenance mode")]
    MachineMode(MachineId),
    /// A machine is named twice, or has neither a host name nor an IP address.
    #[error("machine {0} is named twice, or has no name")]
    MachineTwice(MachineId),
    /// The quota or weight is invalid for the role.
    #[error("role {0} cannot have that quota or weight")]
    RoleSetting(Role),
    /// The agent was removed and may not return under this id.
    #[error("agent {0} was removed permanently")]
    Removed(AgentId),
    /// The framework was removed.
    #[error("framework {0} was removed permanently")]
    FrameworkRemoved(FrameworkId),
    /// The registry already records the maximum number of absent frameworks.
    #[error("too many frameworks are absent: the timeout of this one is not stored")]
    TooManyAbsent,
    /// A change to the record of a replicated scheduler was rejected.
    #[error(transparent)]
    Scheduler(#[from] SchedulerReject),
    /// The change of hosts, principals, tokens or secrets is not allowed.
    #[error(transparent)]
    Access(#[from] AccessReject),
}

impl Operation {
    /// The agent that the operation concerns, if there is exactly one.
    #[must_use]
    pub fn agent_id(&self) -> Option<&AgentId> {
        match self {
            Operation::AdmitAgent { info, .. }
            | Operation::MarkReachable { info }
            | Operation::UpdateAgent { info } => info.id.as_ref(),
            Operation::MarkUnreachable { agent_id, .. }
            | Operation::MarkGone { agent_id, .. }
            | Operation::RemoveAgent { agent_id }
            | Operation::DrainAgent { agent_id, .. }
            | Operation::MarkDrained { agent_id }
            | Operation::DeactivateAgent { agent_id }
            | Operation::ReactivateAgent { agent_id } => Some(agent_id),
            Operation::SetLeader { .. }
            | Operation::Prune { .. }
            | Operation::UpdateQuota { .. }
            | Operation::UpdateWeights { .. }
            | Operation::SetPreemptible { .. }
            | Operation::UpdateSchedule { .. }
            | Operation::StartMaintenance { .. }
            | Operation::StopMaintenance { .. }
            | Operation::MarkFrameworkAbsent { .. }
            | Operation::MarkFrameworkPresent { .. }
            | Operation::SetFrameworkOwner { .. }
            | Operation::RemoveFramework { .. }
            | Operation::RecordLedTime { .. }
            | Operation::ChangeAccess(_)
            | Operation::ChangeScheduler { .. } => None,
        }
    }

    /// The framework that the operation concerns, if there is one.
    #[must_use]
    pub const fn framework_id(&self) -> Option<&FrameworkId> {
        match self {
            Operation::MarkFrameworkAbsent { framework_id, .. }
            | Operation::MarkFrameworkPresent { framework_id }
            | Operation::SetFrameworkOwner { framework_id, .. }
            | Operation::RemoveFramework { framework_id } => Some(framework_id),
            _ => None,
        }
    }

    /// The ballot under which the operation records a leader, if it is a valid
    /// [`Operation::SetLeader`].
    pub(super) fn recorded_leader(&self) -> Option<Ballot> {
        match self {
            Operation::SetLeader { master, ballot } if ballot.proposer == master.id => {
                Some(*ballot)
            }
            _ => None,
        }
    }

    /// A short name, for notices and logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.into()
    }
}
