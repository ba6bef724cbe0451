//! Tracks what remains after a run has ended or a job was deleted: tasks that must still be killed,
//! and task ids that a new job of the same name must avoid.

use super::{Step, spec, storage};
use crate::JobName;
use crate::api::status::UsedIds;
use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::Time;
use tepui_core::timers::Timers;

/// How long a new job avoids the task ids of a deleted job with the same name. Updates for those
/// ids may still be in flight.
const IDS_KEPT: Duration = Duration::from_secs(600);

/// A task that belongs to no open run, and has not been reported as ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Unwanted {
    pub(super) agent_id: Option<AgentId>,
    pub(super) is_reachable: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Leftovers {
    tasks: BTreeMap<TaskId, Unwanted>,
    by_job: BTreeMap<JobName, BTreeSet<TaskId>>,
    ids: BTreeMap<JobName, UsedIds>,
    ids_expiry: Timers<JobName>,
}

impl Leftovers {
    pub(super) fn put_task(&mut self, task_id: &TaskId, task: Unwanted, step: &mut Step) {
        if self.tasks.get(task_id) != Some(&task) {
            storage::put_unwanted(task_id, Some(&task), step);
            self.load_task(task_id.clone(), task);
        }
    }

    pub(super) fn load_task(&mut self, task_id: TaskId, task: Unwanted) {
        if let Some(name) = spec::job_of(&task_id) {
            self.by_job.entry(name).or_default().insert(task_id.clone());
        }
        self.tasks.insert(task_id, task);
    }

    pub(super) fn remove_task(&mut self, task_id: &TaskId, step: &mut Step) {
        if self.tasks.remove(task_id).is_none() {
            return;
        }
        storage::put_unwanted(task_id, None, step);
        if let Some(name) = spec::job_of(task_id)
            && let Some(tasks) = self.by_job.get_mut(&name)
        {
            tasks.remove(task_id);
            if tasks.is_empty() {
                self.by_job.remove(&name);
            }
        }
    }

    pub(super) fn task(&self, task_id: &TaskId) -> Option<&Unwanted> {
        self.tasks.get(task_id)
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = (TaskId, Option<AgentId>)> {
        let tasks = self.tasks.iter();
        tasks.map(|(task_id, task)| (task_id.clone(), task.agent_id.clone()))
    }

    pub(super) fn of(&self, name: &JobName) -> impl Iterator<Item = &TaskId> {
        self.by_job.get(name).into_iter().flatten()
    }

    /// Whether a job of this name must wait for a task to be killed. It does not wait for an
    /// unreachable one, which was given up on purpose.
    pub(super) fn blocks(&self, name: &JobName) -> bool {
        let mut tasks = self.of(name).filter_map(|task_id| self.tasks.get(task_id));
        tasks.any(|task| task.is_reachable)
    }

    pub(super) fn put_ids(&mut self, name: &JobName, ids: UsedIds, now: Time, step: &mut Step) {
        storage::put_used_ids(name, Some(&ids), step);
        self.load_ids(name.clone(), ids, now);
    }

    pub(super) fn load_ids(&mut self, name: JobName, ids: UsedIds, now: Time) {
        self.ids_expiry.set(name.clone(), now + IDS_KEPT);
        self.ids.insert(name, ids);
    }

    pub(super) fn take_ids(&mut self, name: &JobName, step: &mut Step) -> Option<UsedIds> {
        let ids = self.ids.remove(name)?;
        self.ids_expiry.cancel(name);
        storage::put_used_ids(name, None, step);
        Some(ids)
    }

    pub(super) fn expire(&mut self, now: Time, step: &mut Step) {
        for _ in 0..super::TIMERS_PER_TICK {
            let Some(name) = self.ids_expiry.pop_due(now) else {
                break;
            };
            self.take_ids(&name, step);
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.ids_expiry.next()
    }
}
