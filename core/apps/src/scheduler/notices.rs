//! Keeps what agents report about an app's tasks for users, although it is no failure.

use super::Services;
use crate::api::{ForcedStop, Notices, Task};
use crate::plain_text;
use alloc::sync::Arc;
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::time::Wall;
use tepui_workload::{needed_sigkill, uncovered_volumes};

/// The maximum number of uncovered volumes that are kept for an app.
const UNCOVERED_MAX: usize = 16;

impl Services {
    /// Updates the notices of a task's app from a status of the task or of one of its containers.
    pub(super) fn take_notice(&mut self, task: &Task, status: &TaskStatus, now: Wall) {
        let app = &task.definition.app;
        if status.state.is_terminal() && needed_sigkill(status) {
            let deployment = self.deployments.plan_locking(&app.id);
            let stop = ForcedStop {
                task_id: status.task_id.clone(),
                host: task.agent.hostname.clone(),
                at: now,
                deployment: deployment.map(|plan| plan.id.clone()),
            };
            self.notices_of(task).forced_stop = Some(stop);
        }
        let may_have_image = app.image().is_some() || app.pod.is_some();
        if status.state != TaskState::Running || task.is_outdated || !may_have_image {
            return;
        }
        let config = task.definition.last_config_change_at;
        for path in uncovered_volumes(status) {
            let notices = self.notices_of(task);
            if notices.config != config {
                notices.config = config;
                notices.uncovered_volumes.clear();
            }
            if notices.uncovered_volumes.len() < UNCOVERED_MAX {
                notices.uncovered_volumes.insert(plain_text(&path));
            }
        }
    }

    fn notices_of(&mut self, task: &Task) -> &mut Notices {
        Arc::make_mut(self.notices.entry(task.app_id().clone()).or_default())
    }
}
