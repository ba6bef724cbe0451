//! What became of the tasks of the agent's previous process.

use crate::container::nested::Name;
use crate::container::own::name_of;
use crate::container::recover::RecoveredContainer;
use crate::container::sandbox::inner_path;
use crate::container::settings::Settings;
use crate::container::{proc_fs, tombstone, version_1};
use std::collections::BTreeMap;
use tepui_core::agent::{Checkpoint, ContainerLaunch, KillRecord};
use tepui_core::executor::ResumedTask;
use tepui_core::model::TaskState;

/// What is left of a task's container.
#[derive(Debug)]
pub(super) enum Previous {
    /// The container was started, and may have exited since.
    Container(Box<RecoveredContainer>),
    /// Nothing shows that the task's program has run, and it is still wanted.
    NotStarted,
    /// The task must not be started. The text says why.
    Gone(&'static str),
}

/// Where a restarted agent looks for the containers of tasks.
pub(super) struct Search<'a> {
    /// The containers that no task has claimed yet.
    pub(super) found: &'a mut BTreeMap<Name, RecoveredContainer>,
    pub(super) settings: &'a Settings,
    /// The agent's journal, as the previous process left it.
    pub(super) journal: &'a Checkpoint,
}

impl Search<'_> {
    /// Takes the task's container, if it has one. Also restores the task's pending kill: the
    /// journal lacks those that the executor itself started, as after failed health checks.
    pub(super) fn claim(
        &mut self,
        launch: &ContainerLaunch,
        task: &mut ResumedTask,
        in_group: bool,
    ) -> Previous {
        let name = name_of(launch, &task.info.task_id, in_group);
        if let Some(container) = self.found.remove(&name) {
            if self.settings.run_dir.is_killed(&container.id) {
                task.kill.get_or_insert(KillRecord { grace: None });
            }
            return Previous::Container(Box::new(container));
        }
        if proc_fs::boot_id().is_ok_and(|id| id != self.journal.boot_id) {
            return Previous::Gone("its host was rebooted");
        }
        if !matches!(task.reported, TaskState::Staging | TaskState::Starting) {
            return Previous::Gone(match version_1::has_ended_tasks() {
                true => {
                    "it ran, but its container is gone, as happens after an upgrade from a \
                     release before 0.2.0"
                }
                false => "it ran, but its container was removed before the agent restarted",
            });
        }
        if task.kill.is_some() && task.reported == TaskState::Starting {
            return Previous::Gone("it was killed as it started");
        }
        let executor = self
            .journal
            .executor(&launch.framework_id, &launch.executor_id);
        if executor.is_some_and(|executor| executor.terminating) {
            return Previous::Gone("its executor was shut down");
        }
        if !self.has_tombstone(launch, &name) {
            return Previous::NotStarted;
        }
        if in_group {
            // The usual cause is that another task of the group has ended, which kills this one.
            task.kill.get_or_insert(KillRecord { grace: None });
        }
        Previous::Gone("it may have run, but its container was killed before the agent restarted")
    }

    /// Whether the sandbox of the container `name` has a tombstone.
    fn has_tombstone(&self, launch: &ContainerLaunch, name: &Name) -> bool {
        let work_dir = &self.settings.work_dir;
        let outer = work_dir.sandbox(launch);
        let inner = name.get(1).map(|id| inner_path(&outer, id));
        tombstone::may_be_in(work_dir, &inner.unwrap_or(outer))
    }
}
