//! The tasks of one app, with the counts that decisions need. A change of one task takes
//! logarithmic time.

use crate::api::{Counts, Task, Tasks};
use crate::definition::{App, KillSelection, Version};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::time::Wall;
use tepui_workload::{Agent, Census};

/// How useful a task is. The least useful ones are killed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Condition {
    /// The task is being killed. It still uses its resources, but does not count as an instance.
    Ending,
    /// The task has been unreachable for so long that it no longer counts as an instance.
    Inactive,
    Unreachable,
    Staging,
    Starting,
    /// The task runs, but has not passed its health checks, its readiness check or its minimum
    /// uptime.
    Running,
    #[serde(rename = "Serving")]
    Ready,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Class {
    pub condition: Condition,
    pub is_outdated: bool,
    pub must_move: bool,
    pub is_abandoned: bool,
}

impl Class {
    /// Classifies a task by its condition, and by whether it must be replaced. The scheduler counts
    /// tasks by class, and chooses by class which ones to kill.
    ///
    /// A task is *inactive* if it has been unreachable for so long that it is replaced, and
    /// *abandoned* if it is outdated and its version was never approved.
    pub fn of(task: &Task) -> Class {
        let condition = match task.state() {
            _ if task.kill.is_some() => Condition::Ending,
            TaskState::Killing => Condition::Ending,
            _ if task.is_inactive => Condition::Inactive,
            TaskState::Unreachable => Condition::Unreachable,
            TaskState::Staging => Condition::Staging,
            TaskState::Starting => Condition::Starting,
            _ if task.is_ready() => Condition::Ready,
            _ => Condition::Running,
        };
        Class {
            condition,
            is_outdated: task.is_outdated,
            must_move: task.is_evacuating || task.is_misplaced,
            is_abandoned: task.is_abandoned,
        }
    }

    /// Whether the task counts as one of the app's instances.
    pub fn is_instance(self) -> bool {
        self.condition > Condition::Inactive
    }
}

/// Which of an app's tasks are counted when its placement constraints are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Counted {
    /// Only up-to-date tasks, as in Marathon, so that a rolling update may start a new task beside
    /// an old one.
    Current,
    /// All tasks are counted. This is for apps that run on every agent, because their tasks are
    /// replaced in place.
    All,
    /// Placement constraints count the app's reservations instead of its tasks. This applies to
    /// apps with persistent volumes.
    Reservations,
}

impl Counted {
    /// Returns what the placement constraints of `app` count as its instances.
    fn of(app: &App) -> Counted {
        match (app.is_resident(), app.every_agent) {
            (true, _) => Counted::Reservations,
            (false, true) => Counted::All,
            (false, false) => Counted::Current,
        }
    }

    fn includes(self, task: &Task) -> bool {
        !task.is_inactive
            && (self == Counted::All || (self == Counted::Current && !task.is_outdated))
    }
}

/// What a census knows about a task.
#[derive(PartialEq)]
struct Place {
    agent: Arc<Agent>,
    is_misplaced: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TaskSet {
    all: Tasks,
    /// The tasks of each class, ordered by launch time. No set is empty.
    classes: BTreeMap<Class, BTreeSet<(Wall, TaskId)>>,
    counts: Counts,
    unreachable: usize,
    /// The counts of tasks that the app's placement constraints are checked against. They are built
    /// when first needed, so that a new leader does not have to compile the constraints of all
    /// apps.
    census: Option<Box<(Census, Counted)>>,
    /// The tasks on the cluster network that have changed since they were last published.
    #[serde(default)]
    unpublished: BTreeSet<TaskId>,
    #[serde(skip)]
    residents: Residents,
}

/// An index of the tasks that have a reservation.
#[derive(Clone, Debug, Default, PartialEq)]
struct Residents {
    /// No set is empty.
    by_reservation: BTreeMap<Arc<str>, BTreeSet<TaskId>>,
    /// Each version that has such tasks, with their number.
    versions: BTreeMap<Version, (Arc<App>, usize)>,
}

impl Residents {
    fn add(&mut self, task: &Task) {
        let Some(key) = &task.reservation else { return };
        let tasks = self.by_reservation.entry(Arc::clone(key)).or_default();
        tasks.insert(task.id.clone());
        let definition = &task.definition;
        let version = self.versions.entry(definition.version);
        let (_, count) = version.or_insert_with(|| (Arc::clone(&definition.app), 0));
        *count += 1;
    }

    fn remove(&mut self, task: &Task) {
        let Some(key) = &task.reservation else { return };
        if let Some(tasks) = self.by_reservation.get_mut(key) {
            tasks.remove(&task.id);
            if tasks.is_empty() {
                self.by_reservation.remove(key);
            }
        }
        let version = task.definition.version;
        if let Some((_, count)) = self.versions.get_mut(&version) {
            *count -= 1;
            if *count == 0 {
                self.versions.remove(&version);
            }
        }
    }
}

/// Returns a census (the counts that placement constraints are checked against) for the app's
/// constraints, in which no instance is counted yet. For an every-agent app, it also allows only
/// one instance on each agent.
pub fn empty_census(app: &App) -> Census {
    let census = Census::new(&app.constraints);
    if app.every_agent {
        census.one_per_agent()
    } else {
        census
    }
}

impl super::Service {
    /// Returns the tasks on the cluster network that were added, changed or removed since the last
    /// call.
    pub fn take_network_changes(&mut self) -> BTreeSet<TaskId> {
        core::mem::take(&mut self.tasks.unpublished)
    }

    /// Builds the indices that are not serialised.
    pub fn rebuild_indices(&mut self) {
        let TaskSet { all, residents, .. } = &mut self.tasks;
        *residents = Residents::default();
        all.values().for_each(|task| residents.add(task));
    }
}

impl TaskSet {
    pub fn all(&self) -> &Tasks {
        &self.all
    }

    pub fn get(&self, task_id: &TaskId) -> Option<&Arc<Task>> {
        self.all.get(task_id)
    }

    pub fn on_reservation(&self, key: &str) -> Option<&Arc<Task>> {
        self.get(self.residents.by_reservation.get(key)?.first()?)
    }

    /// The versions of the app from which tasks with a reservation were launched.
    pub fn resident_versions(&self) -> impl Iterator<Item = &App> {
        self.residents.versions.values().map(|(app, _)| &**app)
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    pub fn unreachable(&self) -> usize {
        self.unreachable
    }

    pub fn insert(&mut self, task: Arc<Task>) {
        self.recount(None, self.place_of(&task));
        self.put(task);
    }

    pub fn remove(&mut self, task_id: &TaskId) -> Option<Arc<Task>> {
        let task = self.take(task_id)?;
        self.recount(self.place_of(&task), None);
        Some(task)
    }

    /// Like [`Self::insert`], but without the census.
    fn put(&mut self, task: Arc<Task>) {
        self.index(&task);
        self.note_change(&task);
        Arc::make_mut(&mut self.all).insert(task.id.clone(), task);
    }

    /// Like [`Self::remove`], but without the census.
    fn take(&mut self, task_id: &TaskId) -> Option<Arc<Task>> {
        let task = Arc::make_mut(&mut self.all).remove(task_id)?;
        self.unindex(&task);
        self.note_change(&task);
        Some(task)
    }

    fn note_change(&mut self, task: &Task) {
        if task.definition.app.network.is_cluster() {
            self.unpublished.insert(task.id.clone());
        }
    }

    /// Applies `change` to the task `id`, and returns the changed task. `None` if there is no such
    /// task.
    pub fn modify(&mut self, id: &TaskId, change: impl FnOnce(&mut Task)) -> Option<Arc<Task>> {
        let mut task = self.take(id)?;
        let before = self.place_of(&task);
        change(Arc::make_mut(&mut task));
        self.recount(before, self.place_of(&task));
        self.put(Arc::clone(&task));
        Some(task)
    }

    /// `None` if the census does not count the task, or has not been built.
    fn place_of(&self, task: &Task) -> Option<Place> {
        let (_, counted) = self.census.as_deref()?;
        counted.includes(task).then(|| Place {
            agent: Arc::clone(&task.agent),
            is_misplaced: task.is_misplaced,
        })
    }

    /// Moves a task in the census. An equal place must not touch it, because each change of the
    /// census replaces the app's claim, and each probe modifies a task.
    fn recount(&mut self, before: Option<Place>, after: Option<Place>) {
        let Some((census, _)) = self.census.as_deref_mut().filter(|_| before != after) else {
            return;
        };
        if let Some(place) = before {
            census.remove_as(&place.agent, place.is_misplaced);
        }
        if let Some(place) = after {
            census.add_as(&place.agent, place.is_misplaced);
        }
    }

    /// Adds a task to the derived data: the set of its class, and the counts by state. Call this
    /// for each inserted task, so that decisions need not iterate over all tasks. A *class* groups
    /// tasks by condition and by whether they must be replaced.
    fn index(&mut self, task: &Task) {
        let class = self.classes.entry(Class::of(task)).or_default();
        class.insert((task.staged_at, task.id.clone()));
        self.tally(task, |count| *count += 1);
        self.residents.add(task);
    }

    /// The reverse of [`Self::index`]. Call this for each removed task, and before a task changes.
    /// `task` must be as it was when it was indexed, or the wrong counts are decremented.
    fn unindex(&mut self, task: &Task) {
        let class = Class::of(task);
        if let Some(members) = self.classes.get_mut(&class) {
            members.remove(&(task.staged_at, task.id.clone()));
            if members.is_empty() {
                self.classes.remove(&class);
            }
        }
        self.tally(task, |count| *count -= 1);
        self.residents.remove(task);
    }

    /// Applies `change` to each counter that includes the task. The counters are by state and
    /// health, and `change` increments or decrements one. `index` and `unindex` call this, so that
    /// the app's task counts can be reported without iterating over its tasks.
    fn tally(&mut self, task: &Task, change: impl Fn(&mut usize)) {
        let counts = &mut self.counts;
        match task.state() {
            TaskState::Staging | TaskState::Starting => change(&mut counts.staged),
            TaskState::Unreachable => change(&mut self.unreachable),
            TaskState::Running => {
                change(&mut counts.running);
                match task.is_healthy() {
                    Some(true) => change(&mut counts.healthy),
                    Some(false) => change(&mut counts.unhealthy),
                    None => {}
                }
            }
            _ => {}
        }
    }

    /// Returns the number of tasks whose class `filter` accepts.
    pub fn count(&self, filter: impl Fn(Class) -> bool) -> usize {
        let classes = self.classes.iter().filter(|(class, _)| filter(**class));
        classes.map(|(_, members)| members.len()).sum()
    }

    /// Returns the tasks whose class `filter` accepts.
    pub fn members(&self, filter: impl Fn(Class) -> bool) -> impl Iterator<Item = &Arc<Task>> {
        let classes = self
            .classes
            .iter()
            .filter(move |(class, _)| filter(**class));
        let members = classes.flat_map(|(_, members)| members);
        members.filter_map(|(_, task_id)| self.get(task_id))
    }

    /// Among the classes that `filter` accepts, finds the one whose tasks are killed first, and
    /// returns its tasks with their launch times, oldest first. The condition decides: for example,
    /// starting tasks go before ready ones.
    ///
    /// A task is *abandoned* if it is outdated and its version was never approved.
    pub fn least_useful(
        &self,
        filter: impl Fn(Class) -> bool,
    ) -> Option<&BTreeSet<(Wall, TaskId)>> {
        // Among tasks in the same condition, abandoned tasks come first, and then outdated ones.
        let classes = self.classes.iter().filter(|(class, _)| filter(**class));
        let first = classes
            .min_by_key(|(class, _)| (class.condition, !class.is_abandoned, !class.is_outdated));
        first.map(|(_, members)| members)
    }

    /// Returns the task to kill first among the classes that `filter` accepts. `order` chooses the
    /// youngest or the oldest of the least useful tasks, for example for a scale-down. Returns
    /// `None` if no task matches. The caller does the kill.
    pub fn victim(&self, filter: impl Fn(Class) -> bool, order: KillSelection) -> Option<TaskId> {
        let members = self.least_useful(filter)?;
        let (_, task_id) = match order {
            KillSelection::YoungestFirst => members.last(),
            KillSelection::OldestFirst => members.first(),
        }?;
        Some(task_id.clone())
    }

    pub fn census(&self) -> Option<&Census> {
        self.census.as_deref().map(|(census, _)| census)
    }

    pub fn census_mut(&mut self) -> Option<&mut Census> {
        self.census.as_deref_mut().map(|(census, _)| census)
    }

    /// Builds the census: the counts of tasks by agent that the placement constraints of `app` are
    /// checked against. From then on it is updated with every change of a task.
    pub fn build_census(&mut self, app: &App) -> &mut Census {
        let mut census = empty_census(app);
        let counted = Counted::of(app);
        for task in self.all.values().filter(|task| counted.includes(task)) {
            census.add_as(&task.agent, task.is_misplaced);
        }
        &mut self.census.insert(Box::new((census, counted))).0
    }

    pub fn drop_census(&mut self) {
        self.census = None;
    }

    /// Whether the cached classes and counts match the tasks. An invariant check uses this: it
    /// rebuilds them from scratch, and compares.
    pub fn is_consistent(&self) -> bool {
        let mut fresh = TaskSet::default();
        self.all.values().for_each(|task| fresh.index(task));
        let has_all = |(census, counted): &(Census, Counted)| {
            let tasks = self.all.values().filter(|task| counted.includes(task));
            *counted == Counted::Reservations || census.total() as usize == tasks.count()
        };
        (&fresh.classes, fresh.counts) == (&self.classes, self.counts)
            && fresh.residents == self.residents
            && self.census.as_deref().is_none_or(has_all)
    }
}
