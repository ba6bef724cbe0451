//! Mesos' v1 scheduler API as data types: calls to the master and events from it.

use super::{Reject, replicated};
use crate::ballot::Ballot;
use crate::ids::{AgentId, ExecutorId, FrameworkId, OfferId, OperationId, TaskId, UpdateId};
use crate::model::{
    Claim, ClaimStatus, Filters, FrameworkInfo, InverseOffer, MalformedTask, MasterInfo, Offer,
    OfferOperation, OperationStatus, Reason, ResourceRequest, TaskState, TaskStatus,
};
use crate::resources::Role;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use strum::EnumDiscriminants;

/// The maximum number of offers, tasks and operations in one call. Each causes a few effects, and
/// the number of effects per input is limited.
pub const CALL_ENTRIES_MAX: usize = 1 << 19;

/// A call from a scheduler to the master.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, EnumDiscriminants)]
#[strum_discriminants(
    name(CallKind),
    derive(PartialOrd, Ord, Serialize, Deserialize),
    doc = "The type of a call."
)]
pub enum Call {
    /// Makes this connection the framework's event stream. With a framework id this is a failover:
    /// an older connection of the same framework receives an error event and is closed.
    Subscribe {
        /// The framework's description.
        framework: Arc<FrameworkInfo>,
        /// Roles in which the framework receives no offers for now.
        suppressed_roles: Vec<Role>,
    },
    /// Removes the framework permanently, with all its tasks.
    Teardown,
    /// Uses offers, all of one agent. Resources that are left over are declined with `filters`.
    Accept {
        /// The offers.
        offer_ids: Vec<OfferId>,
        /// The operations to apply, in order.
        operations: Vec<OfferOperation>,
        /// How long the resources that are left over are not offered to the framework again.
        filters: Filters,
    },
    /// Declines offers.
    Decline {
        /// The offers to decline.
        offer_ids: Vec<OfferId>,
        /// How long the declined resources are not offered to the framework again.
        filters: Filters,
    },
    /// Removes the filters of these roles and resumes offers. An empty list stands for all roles.
    Revive {
        /// The roles for which offers are resumed.
        roles: Vec<Role>,
    },
    /// Stops offers in these roles. An empty list stands for all roles.
    Suppress {
        /// The roles for which offers stop. An empty list means all of the framework's roles.
        roles: Vec<Role>,
    },
    /// Kills a task.
    Kill {
        /// The task to kill.
        task_id: TaskId,
        /// The task's agent, if the scheduler provides it.
        agent_id: Option<AgentId>,
        /// Overrides the task's own grace period.
        grace: Option<Duration>,
    },
    /// Shuts down an executor.
    Shutdown {
        /// The executor to shut down.
        executor_id: ExecutorId,
        /// The executor's agent.
        agent_id: AgentId,
    },
    /// Acknowledges a status update.
    Acknowledge {
        /// The agent that runs the task.
        agent_id: AgentId,
        /// The task whose status update is acknowledged.
        task_id: TaskId,
        /// The id of the status update that is acknowledged.
        update_id: UpdateId,
    },
    /// Requests the state of these tasks. An empty list stands for all tasks (implicit
    /// reconciliation).
    Reconcile {
        /// The tasks, each with its agent if the scheduler provides it.
        tasks: Vec<(TaskId, Option<AgentId>)>,
    },
    /// An opaque message to an executor.
    Message {
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor that receives the message.
        executor_id: ExecutorId,
        /// The bytes of the message that the scheduler sends to the executor.
        #[serde(with = "crate::wire::bytes")]
        data: Arc<[u8]>,
    },
    /// Replaces the framework's description without a new subscription.
    UpdateFramework {
        /// The new description. Its id, user, checkpoint and principal must not change.
        framework: Arc<FrameworkInfo>,
        /// Roles in which the framework receives no offers for now.
        suppressed_roles: Vec<Role>,
    },
    /// The framework will leave the agents of these inverse offers in time.
    AcceptInverseOffers {
        /// The ids of the inverse offers that the framework accepts.
        offer_ids: Vec<OfferId>,
        /// How long the inverse offers are not sent again.
        filters: Filters,
    },
    /// The framework will not leave the agents of these inverse offers.
    DeclineInverseOffers {
        /// The ids of the inverse offers to decline.
        offer_ids: Vec<OfferId>,
        /// How long the inverse offers are not sent again.
        filters: Filters,
    },
    /// Acknowledges a status update of an operation.
    AcknowledgeOperationStatus {
        /// The operation's agent.
        agent_id: AgentId,
        /// The operation whose status update is acknowledged.
        operation_id: OperationId,
        /// The id of the status update that is acknowledged.
        update_id: UpdateId,
    },
    /// Requests the state of these operations. An empty list stands for all operations.
    ReconcileOperations {
        /// The operations, each with its agent if the scheduler provides it.
        operations: Vec<(OperationId, Option<AgentId>)>,
    },
    /// Requests resources. The content is ignored, as in Mesos' own allocator.
    Request,
    /// A message of an instance of a replicated scheduler. It needs no subscription, and is
    /// answered with a reply only if it is rejected.
    Replicated(Box<replicated::ToMaster>),
    /// Replaces the framework's claims. They end with its subscription.
    Claims(Vec<Claim>),
    /// Like [`Call::Request`], with its content. If the framework has the capability
    /// `requests_are_claims`, the call replaces its claims, and each claim ends with its launch.
    RequestResources(Vec<ResourceRequest>),
}

impl Call {
    /// The number of offers, tasks and operations that the call names. Each may cause effects.
    #[must_use]
    pub fn entries(&self) -> usize {
        match self {
            Call::Accept {
                offer_ids,
                operations,
                ..
            } => {
                let tasks = operations.iter().map(|operation| match operation {
                    OfferOperation::Malformed { tasks, .. } => 1 + tasks.len(),
                    operation => 1 + operation.tasks().len(),
                });
                offer_ids.len() + tasks.sum::<usize>()
            }
            Call::Decline { offer_ids, .. }
            | Call::AcceptInverseOffers { offer_ids, .. }
            | Call::DeclineInverseOffers { offer_ids, .. } => offer_ids.len(),
            Call::Reconcile { tasks } => tasks.len(),
            Call::ReconcileOperations { operations } => operations.len(),
            _ => 0,
        }
    }
}

/// An event that the master sends to a scheduler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The first event of every stream.
    Subscribed {
        /// The framework's permanent id.
        framework_id: FrameworkId,
        /// The longest time between two heartbeats.
        heartbeat_interval: Duration,
        /// The leading master.
        master: MasterInfo,
        /// The leader's ballot. A connection never outlives the leadership, so this ballot applies
        /// to all later events of the stream.
        ballot: Ballot,
    },
    /// New offers, to accept or decline.
    Offers(Vec<Arc<Offer>>),
    /// This offer is no longer valid.
    Rescind {
        /// The id of the offer that the master rescinds.
        offer_id: OfferId,
    },
    /// A status update of a task. The scheduler must acknowledge it if it carries an update id.
    Update {
        /// The task's new status.
        status: Arc<TaskStatus>,
    },
    /// An opaque message from an executor.
    Message {
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor that sent the message.
        executor_id: ExecutorId,
        /// The payload.
        #[serde(with = "crate::wire::bytes")]
        data: Arc<[u8]>,
    },
    /// An agent was lost or, if `executor_id` is set, only that executor.
    Failure {
        /// The agent that was lost, or on which the lost executor ran.
        agent_id: AgentId,
        /// The executor that was lost, or `None` if the whole agent was lost.
        executor_id: Option<ExecutorId>,
        /// The executor's exit code, or 128 plus the signal that ended it; -1 if unknown.
        status: Option<i32>,
    },
    /// The subscription ends, because of a failover, a teardown or a rejection.
    Error {
        /// Why the subscription was closed or rejected.
        message: String,
    },
    /// Shows that the master is alive.
    Heartbeat,
    /// Asks the framework to leave agents that are scheduled for maintenance.
    InverseOffers(Vec<Arc<InverseOffer>>),
    /// This inverse offer is no longer valid.
    RescindInverseOffer {
        /// The inverse offer that is rescinded.
        offer_id: OfferId,
    },
    /// A status update of an operation. The scheduler must acknowledge it if it carries an update
    /// id.
    UpdateOperationStatus {
        /// The operation's new status.
        status: Arc<OperationStatus>,
    },
    /// A status update for a task with an invalid id, which was never launched. It carries the id
    /// as the scheduler wrote it. The master generates the update, which needs no acknowledgement.
    Malformed {
        /// The rejected task, with the explanation of why it is invalid.
        task: MalformedTask,
        /// The task state to report: `Error`, or the state that indicates that the launch used an
        /// invalid offer.
        state: TaskState,
        /// The reason code that the status update reports to the scheduler.
        reason: Reason,
    },
}

/// Identifies a call, so that its answer reaches the caller. 0 if no answer is needed.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct CallId(pub u64);

/// What a scheduler sends over tepui's own protocol. Calls of HTTP clients are decoded into the
/// same types.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ToMaster {
    /// Identifies the call in its answer.
    pub id: CallId,
    /// The calling framework. `None` only in the first subscription.
    pub framework_id: Option<FrameworkId>,
    /// The call that the scheduler sends to the master.
    pub call: Call,
}

/// What a scheduler receives over tepui's own protocol.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ToScheduler {
    /// An event of the stream.
    Event(Event),
    /// The answer to a call.
    Reply {
        /// The call that is answered.
        id: CallId,
        /// Whether the call was accepted.
        result: Result<(), Reject>,
    },
    /// The leader is alive. The next such message follows within `interval`. After a longer silence
    /// the driver asks another master for the leader. Not sent to HTTP clients, which receive
    /// heartbeats.
    Alive {
        /// The longest time until the next such message.
        interval: Duration,
        /// The list of all masters of the cluster.
        masters: Arc<[MasterInfo]>,
    },
    /// A message to an instance of a replicated scheduler. Other schedulers never receive it.
    Replicated(Box<replicated::ToInstance>),
    /// The states of all claims of the framework, after one has changed. Sent only to frameworks
    /// that use [`Call::Claims`], and before the offers that result from the change.
    Claims(Vec<ClaimStatus>),
}
