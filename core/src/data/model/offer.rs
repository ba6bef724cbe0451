use super::{Domain, ExecutorInfo, ResourceOperation, TaskInfo, Unavailability};
use crate::ids::{AgentId, ExecutorId, FrameworkId, OfferId, OperationId, TaskId};
use crate::resources::{Attributes, Resources, Role};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// An offer of the resources that were free on one agent, made to one framework for one of its
/// roles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Offer {
    /// The offer's id, which is never reused.
    pub id: OfferId,
    /// The framework that receives the offer.
    pub framework_id: FrameworkId,
    /// The agent that has the resources.
    pub agent_id: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// The port on which the agent serves executors and operators.
    pub port: u16,
    /// The framework's role to which the resources are offered.
    pub role: Role,
    /// The offered resources.
    pub resources: Resources,
    /// The agent's attributes.
    pub attributes: Attributes,
    /// The agent's failure domain.
    pub domain: Option<Domain>,
    /// The framework's executors that already run on the agent.
    pub executor_ids: Vec<ExecutorId>,
    /// When the agent will be unavailable, if maintenance is scheduled.
    pub unavailability: Option<Unavailability>,
}

/// Asks a framework to leave an agent before its maintenance. The framework may decline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InverseOffer {
    /// The inverse offer's id. It is never reused, and differs from the ids of all offers.
    pub id: OfferId,
    /// The framework that receives the inverse offer.
    pub framework_id: FrameworkId,
    /// The agent that the framework is asked to vacate.
    pub agent_id: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// The port on which the agent serves executors and operators.
    pub port: u16,
    /// When the agent will be unavailable.
    pub unavailability: Unavailability,
    /// Always empty, as in Mesos: all of the machine will be unavailable.
    pub resources: Resources,
}

/// A task with an invalid id or invalid resources. The ids are kept as text, so that the status
/// update for the scheduler can contain them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MalformedTask {
    /// The id as the scheduler wrote it. It may not be a valid [`TaskId`].
    pub task_id: String,
    /// The id of the task's agent, as the scheduler wrote it.
    pub agent_id: String,
    /// Why the task's description is invalid.
    pub why: String,
}

impl MalformedTask {
    /// The task's id, if it is valid.
    #[must_use]
    pub fn id(&self) -> Option<TaskId> {
        TaskId::new(&self.task_id).ok()
    }
}

/// An operation that a framework performs on the resources of the offers that it accepts, such as
/// launching tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum OfferOperation {
    /// Launches tasks, each with its own resources.
    Launch(Vec<Arc<TaskInfo>>),
    /// Launches a task group on one executor. If one task of the group fails or is killed, the
    /// executor kills the others.
    LaunchGroup {
        /// The default executor that runs the group.
        executor: Arc<ExecutorInfo>,
        /// The tasks of the group.
        tasks: Vec<Arc<TaskInfo>>,
    },
    /// Changes resources without launching a task.
    Resources {
        /// The framework's id for the operation. Without an id, no status updates are sent.
        id: Option<OperationId>,
        /// The change to apply to the offered resources, such as a reservation or the creation of a
        /// volume.
        operation: ResourceOperation,
    },
    /// Tasks that cannot be launched because their descriptions are invalid.
    Malformed {
        /// The tasks. If one member of a group is malformed, all members are listed.
        tasks: Vec<MalformedTask>,
        /// Whether the scheduler tried to launch these tasks as a task group.
        group: bool,
    },
    /// Like [`OfferOperation::Resources`], but with invalid resources.
    MalformedResources {
        /// The framework's id for the operation. Without an id, no status updates are sent.
        id: Option<OperationId>,
        /// A description of the problem.
        why: String,
    },
}

impl OfferOperation {
    /// The tasks that the operation launches.
    #[must_use]
    pub fn tasks(&self) -> &[Arc<TaskInfo>] {
        match self {
            OfferOperation::Launch(tasks) | OfferOperation::LaunchGroup { tasks, .. } => tasks,
            OfferOperation::Resources { .. }
            | OfferOperation::Malformed { .. }
            | OfferOperation::MalformedResources { .. } => &[],
        }
    }
}

/// For how long a framework that declined resources, or did not use them, is not offered them
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// How long the resources are not offered to the framework again. Mesos' default is 5 s; the
    /// master limits it to 365 days.
    pub refuse: Duration,
}

impl Filters {
    /// Mesos' default filter: declined resources are not offered to the framework again for 5
    /// seconds.
    pub const DEFAULT: Filters = Filters {
        refuse: Duration::from_secs(5),
    };
    /// No filter: the resources may be offered again at once.
    pub const NONE: Filters = Filters {
        refuse: Duration::ZERO,
    };
}

impl Default for Filters {
    fn default() -> Self {
        Filters::DEFAULT
    }
}
