//! The instances that run at the beginning, if a scenario starts from the copy of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_services::{App, PathId, Task};

/// What the program of an instance does at the beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It answers.
    Serving,
    /// It answers after its usual time to start.
    Starting,
    /// It never answers again.
    Failing,
}

impl Condition {
    /// By what the scheduler has stored about an instance whose agent answers.
    #[must_use]
    pub fn of(task: &Task) -> Condition {
        let mut checks = task.health.iter();
        if task.kill.is_some() || checks.clone().any(|one| one.alive == Some(false)) {
            Condition::Failing
        } else if task.state() == TaskState::Running
            && task.is_ready
            && checks.all(|one| one.alive.is_some())
        {
            Condition::Serving
        } else {
            Condition::Starting
        }
    }
}

/// An instance that runs at the beginning.
#[derive(Clone, Debug)]
pub struct Existing {
    /// The scheduler's record of it.
    pub task: Arc<Task>,
    /// What its program does.
    pub condition: Condition,
    /// How many of its processes run. Only a pod has more than one.
    pub processes: usize,
}

/// What makes new tasks fail at once.
#[derive(Clone, Debug, Default)]
pub struct Defects {
    /// By app, the versions of which all tasks have failed.
    pub versions: BTreeMap<PathId, Vec<Arc<App>>>,
    /// The keys of the volumes whose data is missing.
    pub missing_volumes: BTreeSet<Arc<str>>,
}

impl Defects {
    /// Whether the version of a task is one of [`Defects::versions`].
    #[must_use]
    pub fn has_version_of(&self, task: &Task) -> bool {
        let app = &task.definition.app;
        let mut versions = self.versions.get(&app.id).into_iter().flatten();
        versions.any(|version| version.same_tasks(app))
    }

    pub(super) fn concern(&self, task: &Task) -> bool {
        (task.reservation.as_ref()).is_some_and(|key| self.missing_volumes.contains(key))
            || self.has_version_of(task)
    }
}

/// By the id of the instance.
pub type ExistingInstances = BTreeMap<TaskId, Existing>;
