//! The combined resources of an executor and its live tasks. Every new task needs this sum, so it
//! is maintained incrementally.

use super::{ExecutorEntry, TaskEntry};
use crate::container::kind;
use crate::container::share::{Share, ShareSum};
use std::collections::BTreeMap;
use tepui_core::ids::TaskId;
use tepui_mesos::v1;

/// The resources that an executor's container needs: the sum of those of the executor and of its
/// live tasks.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    sum: ShareSum,
    /// Tasks with invalid descriptions, which are never started, and the reasons.
    invalid: BTreeMap<TaskId, String>,
}

impl Needs {
    /// The total resources that the executor's container needs.
    #[must_use]
    pub fn share(&self) -> Share {
        self.sum.total()
    }

    /// If any of the executor's tasks has an invalid description, returns the error message for one
    /// such task.
    #[must_use]
    pub fn invalid(&self) -> Option<&String> {
        self.invalid.values().next()
    }

    fn add(&mut self, task: &TaskEntry) {
        match task.share() {
            Ok(share) => self.sum.add(share),
            Err(why) => drop(self.invalid.insert(task.info.task_id.clone(), why.clone())),
        }
    }

    fn remove(&mut self, task: &TaskEntry) {
        match task.share() {
            Ok(share) => self.sum.remove(share),
            Err(_) => drop(self.invalid.remove(&task.info.task_id)),
        }
    }
}

impl TaskEntry {
    /// The resources that the task adds to its executor's container, or why the task's description
    /// is invalid.
    pub(crate) fn share(&self) -> &Result<Share, String> {
        self.share.get_or_init(|| {
            let described: v1::TaskInfo = kind::decode(&self.info.verbatim)?;
            Ok(Share::new(self.info.resources.clone(), &described.limits))
        })
    }
}

impl ExecutorEntry {
    /// The combined resources of the executor and its live tasks. Only the first call iterates over
    /// all tasks; the result is then kept up to date.
    pub fn needs(&self) -> &Needs {
        self.needs.get_or_init(|| {
            let mut needs = Needs::default();
            needs.sum.add(&self.info.resources.clone().into());
            for task in self.tasks.values() {
                if !task.state().is_terminal() {
                    needs.add(task);
                }
            }
            needs
        })
    }

    /// Calls `change` to modify, add or replace the task `task_id`, and updates the cached sum of
    /// the resources that the executor and its live tasks need.
    pub(super) fn change_task(
        &mut self,
        task_id: &TaskId,
        change: impl FnOnce(&mut BTreeMap<TaskId, TaskEntry>),
    ) {
        let is_live = |task: &&TaskEntry| !task.state().is_terminal();
        let mut needs = self.needs.get_mut();
        if let (Some(needs), Some(task)) = (&mut needs, self.tasks.get(task_id).filter(is_live)) {
            needs.remove(task);
        }
        change(&mut self.tasks);
        if let (Some(needs), Some(task)) = (needs, self.tasks.get(task_id).filter(is_live)) {
            needs.add(task);
        }
    }
}
