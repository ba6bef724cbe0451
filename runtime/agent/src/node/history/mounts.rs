//! Which tasks mount named volumes. This follows from Mesos' message, which a journal keeps even if
//! an earlier release has rewritten it.

use super::{AgentHistory, ExecutorEntry, TaskEntry};
use crate::container::kind::decode;
use std::sync::Arc;
use tepui_core::agent::{Checkpoint, Write};
use tepui_core::model::{TaskInfo, TaskState, VolumeRef};
use tepui_core::resources::Role;
use tepui_mesos::v1::{self, NamedVolumeMount};

fn described_mounts(task: &TaskInfo) -> Vec<NamedVolumeMount> {
    // A task with an invalid description is never started.
    let described: v1::TaskInfo = decode(&task.verbatim).unwrap_or_default();
    described.container.unwrap_or_default().named_volumes
}

fn reference(mount: NamedVolumeMount) -> Option<VolumeRef> {
    Some(VolumeRef {
        name: mount.name?,
        role: Role::new(&mount.role?).ok()?,
        persistence_id: mount.persistence_id?,
        read_only: mount.read_only == Some(true),
    })
}

/// Restores the references to named volumes that release 0.3.0 drops when it rewrites the journal.
/// The master finds the users of a volume by them.
#[must_use]
pub fn with_restored_mounts(mut writes: Vec<Write>) -> Vec<Write> {
    let mut checkpoint = Checkpoint::replay(&writes);
    let mut has_changed = false;
    let frameworks = checkpoint.frameworks.values_mut();
    for task in frameworks.flat_map(|framework| framework.tasks.values_mut()) {
        // References also authorize a launch, so a task that has yet to start must not gain any.
        let has_started = matches!(
            task.updates.latest(),
            TaskState::Running | TaskState::Killing
        );
        if let Some(launched) = &mut task.launched
            && has_started
            && launched.info.mounts.is_empty()
        {
            let described = described_mounts(&launched.info);
            if !described.is_empty() {
                let references = described.into_iter().filter_map(reference);
                Arc::make_mut(&mut launched.info).mounts = references.collect();
                has_changed = true;
            }
        }
    }
    if has_changed {
        writes.push(Write::Snapshot(Arc::new(checkpoint)));
    }
    writes
}

impl TaskEntry {
    /// The named volumes in the task's description.
    pub(crate) fn mounts(&self) -> &[NamedVolumeMount] {
        self.mounts.get_or_init(|| described_mounts(&self.info))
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
