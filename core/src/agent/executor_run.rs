//! One run of an executor, from its launch to the exit of its container.

use crate::ids::{ExecutorId, FrameworkId, Peer};
use crate::model::Termination;
use serde::{Deserialize, Serialize};

/// The state of one run of an executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExecutorState {
    /// The executor was launched, but has not subscribed to the agent yet.
    Registering,
    /// The executor survived the agent's restart and has not subscribed again yet.
    Reregistering,
    /// The executor has subscribed. Its connection may be broken for the moment.
    Running,
    /// The executor is shutting down or being destroyed. The run is removed once its container has
    /// exited.
    Terminating,
}

/// The part of an executor's run that is not persisted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ExecutorRun {
    pub(super) framework_id: FrameworkId,
    pub(super) executor_id: ExecutorId,
    pub(super) state: ExecutorState,
    pub(super) peer: Option<Peer>,
    /// Whether the run's container is known to have started.
    pub(super) started: bool,
    /// Whether a task was ever sent to the executor. After the agent's own restart, this is assumed
    /// to be true.
    pub(super) used: bool,
    /// Why the agent ends the run; becomes the reason in its tasks' terminal updates.
    pub(super) why: Option<Termination>,
}

impl ExecutorRun {
    pub(super) fn new(framework: &FrameworkId, executor: &ExecutorId, s: ExecutorState) -> Self {
        ExecutorRun {
            framework_id: framework.clone(),
            executor_id: executor.clone(),
            state: s,
            peer: None,
            started: s != ExecutorState::Registering,
            used: s != ExecutorState::Registering,
            why: None,
        }
    }
}
