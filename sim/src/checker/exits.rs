//! Checks that tasks whose process succeeded are not reported as failed.

use super::Broken;
use crate::node::NodeIndex;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::model::TaskState;

/// Tracks the tasks whose process exited with status 0. A task is not checked if its
/// executor is killed and can no longer report that success.
#[derive(Debug, Default)]
pub struct ExitChecker {
    finished: FxHashMap<(FrameworkId, TaskId), Exit>,
    /// How many containers were lost in each executor's node.
    losses: BTreeMap<NodeIndex, u64>,
}

#[derive(Debug)]
struct Exit {
    executor: NodeIndex,
    /// The losses of the executor's node at the time of the exit.
    losses: u64,
}

impl ExitChecker {
    /// Called when a process exits on its own, or after a signal that was sent only to this
    /// process.
    pub fn on_exit(
        &mut self,
        executor: NodeIndex,
        framework: &FrameworkId,
        task: &TaskId,
        status: i32,
    ) {
        if status == 0 {
            let key = (framework.clone(), task.clone());
            let losses = self.losses_of(executor);
            self.finished.insert(key, Exit { executor, losses });
        }
    }

    fn losses_of(&self, executor: NodeIndex) -> u64 {
        self.losses.get(&executor).copied().unwrap_or(0)
    }

    /// Called when a container is killed from outside. Reports that its executor had not sent yet
    /// are lost, so its tasks may be reported as failed.
    pub fn on_container_lost(&mut self, executor: NodeIndex) {
        *self.losses.entry(executor).or_default() += 1;
    }

    /// Called when a scheduler receives the state of a task.
    ///
    /// # Errors
    /// If the task is reported as failed, but its process exited with status 0.
    pub fn on_told(
        &self,
        framework: &FrameworkId,
        task: &TaskId,
        state: TaskState,
    ) -> Result<(), Broken> {
        let is_wrong = state == TaskState::Failed && {
            let key = (framework.clone(), task.clone());
            let exit = self.finished.get(&key);
            exit.is_some_and(|exit| exit.losses == self.losses_of(exit.executor))
        };
        Broken::unless(!is_wrong, "tasks.ends-are-true", || {
            format!(
                "{framework}/{task} is reported as {state}, but its process exited with \
                     status 0"
            )
        })
    }
}
