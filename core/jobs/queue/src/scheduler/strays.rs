//! Keeps new tasks from getting the ids of tasks that the stored state does not contain.
//!
//! Such tasks exist after a restore from a backup. The master would refuse a new task with the same
//! id, or the kill that is meant for the old task would hit the new one.

use super::{MemberKey, Queue, storage};
use crate::TaskKey;
use tepui_core::ids::TaskId;

impl Queue {
    /// Makes sure that no later launch uses the id of a task that belongs to no running member.
    /// [`Self::on_event`] does this for updates. After [`Self::restore`], call it for each task
    /// that is still to be killed.
    pub fn on_unknown_task(&mut self, task_id: &TaskId) {
        let Some(task) = TaskKey::of(task_id) else {
            return;
        };
        if task.id >= self.next_id {
            self.next_id = task.id.saturating_add(1);
            return storage::put_next(self.next_id, &mut self.step);
        }
        let Some(entry) = self.table.get(&task.id) else {
            return;
        };
        let recorded = match entry.members.get(&task.index) {
            Some(member) => member.attempts,
            None if task.index >= entry.progress.next => 0,
            // The member has succeeded.
            None => return,
        };
        if task.attempt > recorded && self.strays.len() < self.config.tasks_max {
            let used = self.strays.entry(MemberKey::of(task)).or_default();
            *used = task.attempt.max(*used);
        }
    }
}
