//! Which tasks mount named volumes. This follows from Mesos' message, which a journal keeps even if
//! an earlier release has rewritten it.

use super::{AgentHistory, ExecutorEntry, TaskEntry};
use crate::container::kind::decode;
use tepui_mesos::v1::{self, NamedVolumeMount};

impl TaskEntry {
    /// The named volumes in the task's description.
    pub(crate) fn mounts(&self) -> &[NamedVolumeMount] {
        self.mounts.get_or_init(|| {
            // A task with an invalid description is never started.
            let described: v1::TaskInfo = decode(&self.info.verbatim).unwrap_or_default();
            described.container.unwrap_or_default().named_volumes
        })
    }
}

impl ExecutorEntry {
    /// Whether a task of this running executor may have processes. Those of a command task can
    /// outlive its last update. Other executors keep running after their tasks have finished.
    pub(crate) fn may_run(&self, task: &TaskEntry) -> bool {
        self.command || !task.state().is_terminal()
    }

    /// The tasks of this running executor that mount named volumes now.
    pub(crate) fn mounting_tasks(&self) -> Vec<&TaskEntry> {
        if self.is_custom() {
            // The agent mounts nothing for such tasks, and there may be very many.
            return Vec::new();
        }
        let tasks = self.tasks.values().chain(&self.completed_tasks);
        let mounting = tasks.filter(|task| self.may_run(task) && !task.mounts().is_empty());
        mounting.collect()
    }
}

impl AgentHistory {
    /// Whether a running container has a mount that `is_wanted` accepts.
    pub(crate) fn has_mount(&self, is_wanted: &dyn Fn(&NamedVolumeMount) -> bool) -> bool {
        let executors = self.frameworks.values().flat_map(|f| f.executors.values());
        let mut tasks = executors.flat_map(ExecutorEntry::mounting_tasks);
        tasks.any(|task| task.mounts().iter().any(is_wanted))
    }
}
