//! Finds the live tasks of one executor without a search through all tasks of its framework.

use super::checkpoint::{Checkpoint, Launched, TaskRecord};
use super::write::Write;
use crate::ids::{ExecutorId, FrameworkId, TaskId};
use crate::model::TaskInfo;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// A task's framework, its executor, and its place in the order of launches.
type Key = (FrameworkId, ExecutorId, u64);

/// An index of the live tasks in a [`Checkpoint`], by executor. Command tasks need no entry,
/// because each has the id of its executor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LiveTasks {
    entries: BTreeMap<Key, TaskId>,
}

impl LiveTasks {
    pub(super) fn build(checkpoint: &Checkpoint) -> LiveTasks {
        let mut entries = BTreeMap::new();
        for (framework_id, task_id, task) in checkpoint.tasks() {
            if let Some(launched) = &task.launched
                && task.is_live()
                && !is_command(&launched.info, &launched.executor_id)
            {
                entries.insert(key(framework_id, launched), task_id.clone());
            }
        }
        LiveTasks { entries }
    }

    /// Updates the index for `write`. Call this before the write is applied to `checkpoint`.
    pub(super) fn apply(&mut self, write: &Write, checkpoint: &Checkpoint) {
        match write {
            Write::TaskLaunched {
                framework_id,
                task,
                executor_id,
                ..
            } if !is_command(task, executor_id) => {
                let order = checkpoint.launches + 1;
                let key = (framework_id.clone(), executor_id.clone(), order);
                self.entries.insert(key, task.task_id.clone());
            }
            Write::UpdateReceived {
                framework_id,
                status,
            } if status.state.is_terminal() && !self.entries.is_empty() => {
                if let Some(task) = checkpoint.task(framework_id, &status.task_id) {
                    self.remove(framework_id, task);
                }
            }
            Write::FrameworkTornDown { framework_id } => {
                if let Some(framework) = checkpoint.frameworks.get(framework_id) {
                    for task in framework.tasks.values() {
                        self.remove(framework_id, task);
                    }
                }
            }
            Write::Retired => self.entries.clear(),
            _ => {}
        }
    }

    fn remove(&mut self, framework_id: &FrameworkId, task: &TaskRecord) {
        if let Some(launched) = &task.launched {
            self.entries.remove(&key(framework_id, launched));
        }
    }

    /// The live tasks of one executor, in the order of their launch.
    pub(super) fn of<'a>(
        &'a self,
        checkpoint: &'a Checkpoint,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> impl Iterator<Item = &'a TaskId> + use<'a> {
        let at = |order| (framework_id.clone(), executor_id.clone(), order);
        let listed = self.entries.range(at(0)..=at(u64::MAX));
        let command = command_task(checkpoint, framework_id, executor_id);
        listed.map(|(_, task_id)| task_id).chain(command)
    }

    /// The other live tasks in the group of a task, in the order of their ids.
    pub(super) fn rest_of_group(
        &self,
        checkpoint: &Checkpoint,
        framework_id: &FrameworkId,
        task_id: &TaskId,
    ) -> Vec<TaskId> {
        let launch_of = |id: &TaskId| checkpoint.task(framework_id, id)?.launched.as_ref();
        let Some(own) = launch_of(task_id).filter(|own| own.group.is_some()) else {
            return Vec::new();
        };
        let is_member = |id: &&TaskId| launch_of(id).is_some_and(|other| other.group == own.group);
        // The tasks of a group are launched together, so their entries are adjacent.
        let at = |order| (framework_id.clone(), own.executor_id.clone(), order);
        let earlier = self.entries.range(at(0)..at(own.order)).rev();
        let later = self.entries.range(at(own.order + 1)..=at(u64::MAX));
        let earlier = earlier.map(|(_, id)| id).take_while(is_member);
        let later = later.map(|(_, id)| id).take_while(is_member);
        let mut members: Vec<TaskId> = earlier.chain(later).cloned().collect();
        members.sort();
        members
    }
}

fn key(framework_id: &FrameworkId, launched: &Launched) -> Key {
    let executor_id = launched.executor_id.clone();
    (framework_id.clone(), executor_id, launched.order)
}

fn is_command(task: &TaskInfo, executor_id: &ExecutorId) -> bool {
    task.executor.is_none() && task.task_id.as_str() == executor_id.as_str()
}

/// The live command task that has this executor, if there is one.
fn command_task<'a>(
    checkpoint: &'a Checkpoint,
    framework_id: &FrameworkId,
    executor_id: &ExecutorId,
) -> Option<&'a TaskId> {
    let task_id = TaskId::new(executor_id.as_str()).ok()?;
    let task = checkpoint.task(framework_id, &task_id)?;
    let launched = task.launched.as_ref()?;
    let is_found = task.is_live() && is_command(&launched.info, &launched.executor_id);
    is_found.then_some(&launched.info.task_id)
}
