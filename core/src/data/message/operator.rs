//! Requests of operators to the leading master, and its answers. Queries are not requests: they
//! read the leader's views.

use super::hosts::HostOrder;
use crate::access;
use crate::ids::{AgentId, FrameworkId, TaskId};
use crate::model::{DrainConfig, MachineId, MasterInfo, ResourceOperation, Window};
use crate::procedure::{ProcedureId, Start};
use crate::resources::Role;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;
use thiserror::Error;

/// Identifies a request, so that its answer reaches the caller. It must not be reused while an
/// answer is pending.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct RequestId(pub u64);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "request {}", self.0)
    }
}

/// A resource's name and amount, as the operator wrote them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Amount {
    /// The name of a scalar resource.
    pub name: String,
    /// The amount, in the resource's unit.
    pub value: f64,
}

/// A new quota for a role.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaConfig {
    /// The role.
    pub role: String,
    /// The amounts that the role is guaranteed.
    pub guarantees: Vec<Amount>,
    /// The maximum amounts that the role may use.
    pub limits: Vec<Amount>,
}

/// A new weight for a role.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WeightConfig {
    /// The role whose weight is set.
    pub role: String,
    /// The role's share relative to that of a role of weight 1.
    pub weight: f64,
}

/// A request of an operator. Add new variants at the end, since variants are encoded by number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Request {
    /// Sets quotas, all of them or none. An empty quota removes the role's quota.
    UpdateQuota {
        /// The new quotas.
        configs: Vec<QuotaConfig>,
        /// Set the quotas even if the cluster has less than is guaranteed, or a role uses more than
        /// its limits.
        force: bool,
    },
    /// The older form of [`Request::UpdateQuota`]: guarantee and limit are equal, and the role must
    /// not have a quota yet.
    SetQuota {
        /// The role whose quota is set.
        role: String,
        /// The resource amounts that the role is guaranteed. The same amounts are also the role's
        /// limit.
        guarantee: Vec<Amount>,
        /// Set the quota even if the cluster has less than is guaranteed.
        force: bool,
    },
    /// Removes a role's quota. This is the older form of [`Request::UpdateQuota`] with an empty
    /// quota.
    RemoveQuota {
        /// The role whose quota is removed.
        role: String,
        /// The path of the HTTP request, which error messages name.
        path: Option<String>,
    },
    /// Sets the weights of several roles atomically: either all weights are applied, or none is.
    UpdateWeights {
        /// The new weights.
        weights: Vec<WeightConfig>,
    },
    /// Replaces the whole maintenance schedule.
    UpdateMaintenanceSchedule {
        /// The new schedule.
        windows: Vec<Window>,
    },
    /// Takes scheduled machines down. Their agents are shut down and can no longer register.
    StartMaintenance {
        /// The machines to take down.
        machines: Vec<MachineId>,
    },
    /// Brings machines up again and removes them from the schedule.
    StopMaintenance {
        /// The machines whose maintenance is over.
        machines: Vec<MachineId>,
    },
    /// Marks an agent as permanently gone.
    MarkAgentGone {
        /// The agent to mark as permanently gone.
        agent_id: AgentId,
    },
    /// Kills all tasks on an agent and stops offering its resources.
    DrainAgent {
        /// The agent to drain.
        agent_id: AgentId,
        /// How to drain the agent.
        config: DrainConfig,
    },
    /// Stops offers of an agent's resources. Its tasks continue.
    DeactivateAgent {
        /// The agent.
        agent_id: AgentId,
    },
    /// Resumes offers of a drained or deactivated agent.
    ReactivateAgent {
        /// The agent whose resources are to be offered again.
        agent_id: AgentId,
    },
    /// Removes a framework permanently, with all its tasks.
    Teardown {
        /// The framework.
        framework_id: FrameworkId,
    },
    /// Changes an agent's reservations or volumes, as a framework can do with an offer.
    Operate {
        /// The agent whose reservations or volumes are to be changed.
        agent_id: AgentId,
        /// The operation.
        operation: ResourceOperation,
    },
    /// Kills a task. The answer does not wait until it has ended. If the task's agent is
    /// disconnected, the kill is sent when it returns.
    KillTask {
        /// The framework of the task to kill.
        framework_id: FrameworkId,
        /// The task to kill.
        task_id: TaskId,
        /// How long the task may take to exit. `None` uses the task's own grace period.
        grace: Option<Duration>,
    },
    /// Rescinds all offers that a framework has not answered.
    RescindOffers {
        /// The framework.
        framework_id: FrameworkId,
        /// How long the framework is not offered the same resources again, so that others receive
        /// them. Zero: it may receive them again at once.
        refuse: Duration,
    },
    /// Removes a framework's filters, so that it is offered again what it declined.
    ForgetFilters {
        /// The framework whose offer filters are removed.
        framework_id: FrameworkId,
        /// The role whose filters are removed. `None` removes the filters of all the framework's
        /// roles.
        role: Option<Role>,
    },
    /// Deletes the stored state of a replicated scheduler, and frees its name. Its instances must
    /// be stopped, and its framework torn down.
    RemoveScheduler {
        /// The scheduler's name.
        name: String,
        /// The scheduler's latest term. The request fails if an instance was elected since.
        term: u64,
    },
    /// Changes hosts, principals, tokens or secrets: all of these changes, or none.
    ChangeAccess(Vec<access::Change>),
    /// Sets whether claims may stop the tasks of a role and of its sub-roles.
    SetPreemptible {
        /// The role.
        role: String,
        /// Whether the role is preemptible.
        preemptible: bool,
    },
    /// Starts a procedure about hosts. It is answered once the procedure is stored. A repeated
    /// request starts nothing new.
    StartProcedure {
        /// The id, the author and the timeout.
        start: Start,
        /// What the procedure does.
        order: Box<HostOrder>,
    },
    /// Cancels a procedure about hosts. Tasks that have moved or stopped do not return. It is too
    /// late once a drain has asked the master to stop the remaining tasks, or a removal has
    /// finished its drain.
    CancelProcedure {
        /// The procedure.
        id: ProcedureId,
        /// Whether to reactivate the agents that the procedure has deactivated and not drained.
        /// The procedure then ends shortly after the answer.
        reactivate: bool,
    },
}

/// A successful answer. Changes that must survive a failover are stored durably.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The request took effect.
    Done,
    /// The agent has applied the operation.
    Accepted,
}

/// Why an operator's request was rejected. Nothing was changed, unless a variant states otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Refusal {
    /// This master does not lead, or lost the leadership before the request was stored. In the
    /// latter case it is unknown whether the request was stored.
    #[error("this master does not lead")]
    NotLeading {
        /// The leading master, if known.
        leader: Option<MasterInfo>,
    },
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The request names something that does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The request conflicts with the cluster's current state.
    #[error("{0}")]
    Conflict(String),
    /// Another request is in progress. Try again.
    #[error("{0}")]
    Busy(String),
    /// An agent did not answer in time. It is unknown whether the request took effect.
    #[error("{0}")]
    Unanswered(String),
    /// The cluster cannot do this now, because it has no free record for operations.
    #[error("{0}")]
    Unsupported(String),
}

impl Request {
    /// A short name, for logs.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.into()
    }
}
