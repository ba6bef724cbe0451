//! Checks that tasks whose process succeeded are not reported as failed.

use super::Broken;
use crate::node::NodeIndex;
use std::collections::BTreeMap;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::model::TaskState;

/// Tracks the tasks whose process exited with status 0. A task is dropped from the checker if its
/// executor is killed and can no longer report that success.
#[derive(Debug, Default)]
pub struct ExitChecker {
    finished: BTreeMap<(FrameworkId, TaskId), NodeIndex>,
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
            self.finished.insert(key, executor);
        }
    }

    /// Called when a container is killed from outside. Reports that its executor had not sent yet
    /// are lost, so its tasks may be reported as failed.
    pub fn on_container_lost(&mut self, executor: NodeIndex) {
        self.finished.retain(|_, at| *at != executor);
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
            self.finished.contains_key(&key)
        };
        Broken::unless(!is_wrong, "tasks.ends-are-true", || {
            format!(
                "{framework}/{task} is reported as {state}, but its process exited with \
                     status 0"
            )
        })
    }
}
