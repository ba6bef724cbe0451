//! The state of the individual containers in a running instance of a pod.

use super::Task;
use crate::definition::{PathId, PodContainer};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{TaskId, UpdateId};
use tepui_core::model::TaskState;
use tepui_core::time::Wall;
use tepui_workload::CheckResult;

/// What was last reported about one container of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerStatus {
    /// The reported state. Users see [`Task::container_state`] instead.
    pub state: TaskState,
    /// When `state` last changed.
    pub since: Wall,
    /// The message of the container's terminal status.
    pub message: String,
    /// The last result of its check.
    pub check: Option<CheckResult>,
}

impl Task {
    /// Maps the Mesos task id of a pod's container to the id of its instance, and returns any other
    /// id unchanged. The container `db` of the instance `shop.UUID` has the task id `shop.UUID_db`.
    /// The master reports statuses by container, but the scheduler tracks a pod instance as one
    /// task, which it finds by this id.
    #[must_use]
    pub fn instance_of(task_id: &TaskId) -> TaskId {
        let text = task_id.as_str();
        // The ids of ordinary tasks can contain `_` too, but only before the dot.
        let instance = text
            .rsplit_once('_')
            .filter(|(_, name)| !name.contains('.'));
        let instance = instance.and_then(|(instance, _)| TaskId::new(instance).ok());
        instance.unwrap_or_else(|| task_id.clone())
    }

    /// Whether a container with this name in `pod` would get a valid task id.
    pub(crate) fn fits_container(pod: &PathId, name: &str) -> bool {
        TaskId::new(&format!("{}.{}_{name}", pod.flat(), UpdateId([0; 16]))).is_ok()
    }

    /// For a pod instance, returns the definition and the Mesos task id of each container, in the
    /// order of [`Task::containers`]. Empty for the task of an ordinary app.
    pub fn members(&self) -> impl Iterator<Item = (&PodContainer, TaskId)> {
        let containers = self
            .definition
            .app
            .pod
            .iter()
            .flat_map(|pod| &pod.containers);
        containers.map(|own| {
            let id = TaskId::new(&format!("{}_{}", self.id, own.name));
            (
                own,
                id.expect("validation has checked the container's name"),
            )
        })
    }

    /// Returns the ids of the live Mesos tasks: this task's own id, or those of a pod's containers
    /// that have not stopped. The master tracks each container as a separate task, so kills and
    /// reconciliation must use these ids.
    #[must_use]
    pub fn mesos_ids(&self) -> Vec<TaskId> {
        if self.containers.is_empty() {
            return vec![self.id.clone()];
        }
        let all = self.members().zip(&self.containers);
        let live = all.filter(|(_, status)| !status.state.is_over());
        live.map(|((_, id), _)| id).collect()
    }

    /// Returns the state that users see for one of [`Task::containers`]. While the whole instance
    /// is being killed or is unreachable, its live containers show that state too.
    #[must_use]
    pub fn container_state(&self, status: &ContainerStatus) -> TaskState {
        match self.state() {
            _ if status.state.is_over() => status.state,
            TaskState::Staging | TaskState::Starting | TaskState::Running => status.state,
            state => state,
        }
    }
}
