//! Describes the app instances that are already running when a scenario starts from a cluster
//! snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{App, PathId, Services, Task};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;

/// The state of an instance's program at the start of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The program is ready.
    Serving,
    /// The program becomes ready after its usual startup time.
    Starting,
    /// The program never becomes ready again.
    Failing,
}

impl Condition {
    /// Derives the condition from what the scheduler has stored about an instance on a responsive
    /// agent.
    #[must_use]
    pub fn of(task: &Task) -> Condition {
        let mut checks = task.health.iter();
        if task.kill.is_some() || checks.clone().any(|one| one.alive == Some(false)) {
            Condition::Failing
        } else if task.state() == TaskState::Running
            && task.passed_readiness_check
            && checks.all(|one| one.alive.is_some())
        {
            Condition::Serving
        } else {
            Condition::Starting
        }
    }
}

/// An instance that is already running at the start of the run.
#[derive(Clone, Debug)]
pub struct Existing {
    /// The scheduler's record of the instance.
    pub task: Arc<Task>,
    /// What the instance's program does.
    pub condition: Condition,
    /// How many of the instance's processes are running. Only a pod has more than one.
    pub processes: usize,
}

/// Conditions that make new tasks fail immediately.
#[derive(Clone, Debug, Default)]
pub struct Defects {
    /// For each app, the versions whose tasks have all failed.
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

    pub(super) fn concern(&self, task: &Task, leader: Option<&Services>) -> bool {
        (task.reservation.as_ref()).is_some_and(|key| self.missing_volumes.contains(key))
            || self.has_version_of(task)
            || leader.is_some_and(|leader| self.mounts_missing_volume(task, leader))
    }

    fn mounts_missing_volume(&self, task: &Task, leader: &Services) -> bool {
        if self.missing_volumes.is_empty() {
            return false;
        }
        let mounted = task.definition.app.mounted_volumes();
        let views = leader.named_volumes().into_iter();
        let mut keys = views.filter_map(|view| view.key.filter(|_| mounted.contains(&view.id)));
        keys.any(|key| self.missing_volumes.contains(&key))
    }
}

/// The existing instances, by instance id.
pub type ExistingInstances = BTreeMap<TaskId, Existing>;
