use crate::ids::{AgentId, OperationId, UpdateId};
use crate::resources::{Resources, Scalar};
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// A change of an agent's resources, such as a reservation or a new volume, which a framework or an
/// operator requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE")]
pub enum ResourceOperation {
    /// Reserves resources, or refines their reservation.
    Reserve {
        /// The resources before the operation. An empty list stands for `resources` without their
        /// innermost reservation.
        source: Resources,
        /// The resources after the operation.
        resources: Resources,
    },
    /// Removes the innermost reservation.
    Unreserve {
        /// The resources before the operation.
        resources: Resources,
    },
    /// Creates persistent volumes.
    Create {
        /// The new volumes.
        volumes: Resources,
    },
    /// Destroys persistent volumes with all their data.
    Destroy {
        /// The volumes to destroy.
        volumes: Resources,
    },
    /// Enlarges a volume.
    #[strum(to_string = "GROW_VOLUME")]
    Grow {
        /// The volume before the operation; exactly one.
        volume: Resources,
        /// The disk space to add.
        addition: Resources,
    },
    /// Shrinks a volume.
    #[strum(to_string = "SHRINK_VOLUME")]
    Shrink {
        /// The volume as it is before the operation. This must contain exactly one volume.
        volume: Resources,
        /// By how much the volume shrinks.
        subtract: Scalar,
    },
}

/// The state of an operation on resources, with Mesos' names (`OPERATION_` and the variant).
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[strum(serialize_all = "SCREAMING_SNAKE_CASE", prefix = "OPERATION_")]
pub enum OperationState {
    /// The operation is on its way to the agent.
    Pending,
    /// The agent applied the operation.
    Finished,
    /// The agent could not apply the operation.
    Failed,
    /// The operation was invalid.
    Error,
    /// The operation did not reach the agent, or the agent rejected it.
    Dropped,
    /// The agent that the operation applies to is unreachable.
    Unreachable,
    /// An operator marked the agent as permanently gone.
    GoneByOperator,
    /// The agent is in the registry but has not reregistered yet.
    Recovering,
    /// The master has no record of the operation. Only used in answers to reconciliation.
    Unknown,
}

impl OperationState {
    /// Whether this state is final.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        use OperationState as S;
        matches!(
            self,
            S::Finished | S::Failed | S::Error | S::Dropped | S::GoneByOperator
        )
    }

    /// Mesos' name, such as `OPERATION_FINISHED`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl fmt::Display for OperationState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A status update of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OperationStatus {
    /// The operation's id, if the framework gave it one.
    pub operation_id: Option<OperationId>,
    /// The operation's state.
    pub state: OperationState,
    /// A message about the operation's status, which is only for display.
    pub message: String,
    /// The resources that the operation produced, once it has finished.
    pub converted: Resources,
    /// Identifies the update for its acknowledgement; `None` if no acknowledgement is needed.
    pub update_id: Option<UpdateId>,
    /// The operation's agent.
    pub agent_id: Option<AgentId>,
}
