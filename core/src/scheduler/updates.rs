//! Recognizes status updates that the logic has already handled. Agents repeat an update until they
//! receive its acknowledgement, which may be lost. The logic must not receive the update again.

use crate::ids::{TaskId, UpdateId};
use crate::model::{TaskState, TaskStatus};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// How many update ids are remembered for each task. An agent sends a task's next update only after
/// the previous one was acknowledged, so the last id would almost be enough. But a deposed master
/// may deliver an update late, after the next update has already arrived through the new master.
const REMEMBERED_PER_TASK: usize = 4;

/// The ids of the last updates of each task that has not ended, and of the tasks that ended most
/// recently.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Updates {
    tasks: BTreeMap<TaskId, Task>,
    completed: VecDeque<TaskId>,
    completed_max: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Task {
    handled: Vec<UpdateId>,
    completed: bool,
}

impl Updates {
    pub(super) fn new(completed_max: usize) -> Updates {
        Updates {
            tasks: BTreeMap::new(),
            completed: VecDeque::new(),
            completed_max,
        }
    }

    /// Whether the logic has handled this update before.
    pub(super) fn was_handled(&self, status: &TaskStatus) -> bool {
        let (Some(id), Some(task)) = (status.update_id, self.tasks.get(&status.task_id)) else {
            return false;
        };
        task.handled.contains(&id)
    }

    /// Records that the logic has handled the update.
    pub(super) fn on_handled(&mut self, status: &TaskStatus) {
        let task = match status.update_id {
            Some(id) => {
                let task = self.tasks.entry(status.task_id.clone()).or_default();
                assert!(
                    !task.handled.contains(&id),
                    "an update was handed to the logic twice"
                );
                if task.handled.len() == REMEMBERED_PER_TASK {
                    task.handled.remove(0);
                }
                task.handled.push(id);
                Some(task)
            }
            None => self.tasks.get_mut(&status.task_id),
        };
        // An unreachable or unknown task may never get another update. Treat it as ended, so that
        // its record is eventually removed.
        let over = status.state.is_terminal()
            || matches!(status.state, TaskState::Unreachable | TaskState::Unknown);
        if let Some(task) = task
            && over
            && !task.completed
        {
            task.completed = true;
            self.completed.push_back(status.task_id.clone());
        }
        while self.completed.len() > self.completed_max {
            if let Some(oldest) = self.completed.pop_front() {
                self.tasks.remove(&oldest);
            }
        }
        assert!(self.completed.len() <= self.tasks.len());
    }

    /// For how many tasks updates are remembered.
    #[cfg(test)]
    pub(super) fn tasks(&self) -> usize {
        self.tasks.len()
    }

    /// The number of terminated tasks whose updates are still remembered.
    pub(super) fn completed(&self) -> usize {
        self.completed.len()
    }
}
