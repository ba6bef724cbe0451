//! Adds to the statuses of tasks what only the host can tell, and what may mean a loss of data.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::ids::TaskId;
use tepui_core::message::executor::{Call, ToAgent};
use tepui_core::model::TaskState;
use tepui_mesos::{protobuf, v1};

/// The limits for the uncovered volumes in one status.
const PATHS_MAX: usize = 16;
const PATH_BYTES_MAX: usize = 256;

/// The notices about an executor's tasks. Each is kept until its task's last status.
#[derive(Clone, Debug, Default)]
pub(super) struct Notices(Arc<Mutex<BTreeMap<TaskId, Notice>>>);

#[derive(Clone, Debug, Default)]
struct Notice {
    needed_sigkill: bool,
    uncovered_volumes: Vec<String>,
}

impl Notices {
    pub(super) fn set_needed_sigkill(&self, task_id: &TaskId) {
        let mut all = self.0.lock();
        all.entry(task_id.clone()).or_default().needed_sigkill = true;
    }

    pub(super) fn set_uncovered_volumes(&self, task_id: &TaskId, mut paths: Vec<String>) {
        // An image can declare anything, and every status of its task would carry that.
        paths.retain(|path| path.len() <= PATH_BYTES_MAX);
        paths.truncate(PATHS_MAX);
        if !paths.is_empty() {
            let mut all = self.0.lock();
            all.entry(task_id.clone()).or_default().uncovered_volumes = paths;
        }
    }

    /// Adds the task's notice to an update that already has the status of its container.
    pub(super) fn added_to(&self, mut message: ToAgent) -> ToAgent {
        let Call::Update { status } = &mut message.call else {
            return message;
        };
        let notice = match status.state {
            TaskState::Running => self.0.lock().get(&status.task_id).cloned(),
            state if state.is_terminal() => self.0.lock().remove(&status.task_id),
            _ => None,
        };
        if let Some(notice) = notice
            && let Ok(mut described) = protobuf::decode::<v1::TaskStatus>(&status.verbatim)
        {
            let container = described.container_status.get_or_insert_default();
            if status.state == TaskState::Running {
                container.uncovered_volumes = notice.uncovered_volumes;
            } else if notice.needed_sigkill {
                container.needed_sigkill = Some(true);
            }
            Arc::make_mut(status).verbatim = protobuf::encode(&described).into();
        }
        message
    }
}
