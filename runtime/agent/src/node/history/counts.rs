//! The counters from which an agent's metrics are built.

use std::collections::BTreeMap;
use tepui_core::agent::Write;
use tepui_core::model::TaskState;

/// Counters of events on this agent, such as finished tasks and status updates, since the agent's
/// process started.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// The number of tasks that have reached each terminal state.
    pub ended: BTreeMap<TaskState, u64>,
    /// The number of executors that have exited.
    pub executors_terminated: u64,
    /// Status updates that were accepted.
    pub valid_updates: u64,
    /// Status updates that were rejected.
    pub invalid_updates: u64,
    /// Framework messages that were delivered to their executor.
    pub valid_messages: u64,
    /// Executors that were ended because their revocable resources were needed.
    pub preempted: u64,
    /// Containers that could not be started.
    pub launch_errors: u64,
    /// Tasks and executors whose files were all fetched.
    pub fetches_succeeded: u64,
    /// Tasks and executors for which a file could not be fetched.
    pub fetches_failed: u64,
}

impl Counts {
    /// Counts the event that a journal record describes.
    pub(super) fn apply(&mut self, write: &Write) {
        match write {
            Write::UpdateReceived { status, .. } => {
                self.valid_updates += 1;
                if status.state.is_terminal() {
                    *self.ended.entry(status.state).or_default() += 1;
                }
            }
            Write::ExecutorExited { .. } => self.executors_terminated += 1,
            _ => {}
        }
    }

    /// Counts the fetch of the files of one executor or task.
    pub fn count_fetch(&mut self, succeeded: bool) {
        match succeeded {
            true => self.fetches_succeeded += 1,
            false => self.fetches_failed += 1,
        }
    }

    /// How many tasks ended in this state.
    #[must_use]
    pub fn ended(&self, state: TaskState) -> u64 {
        self.ended.get(&state).copied().unwrap_or_default()
    }
}
