use super::{Amounts, Failures, Task, TaskState};
use crate::time::Moment;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Counts of tasks by state, and the resources that they use.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Tally {
    states: [u32; TaskState::ALL.len()],
    pub used: Amounts,
}

impl Tally {
    #[must_use]
    pub const fn of(&self, state: TaskState) -> u32 {
        self.states[state as usize]
    }

    /// How many tasks are in a state for which `is` returns true.
    #[must_use]
    pub fn count(&self, is: impl Fn(TaskState) -> bool) -> u32 {
        let states = TaskState::ALL.into_iter().filter(|state| is(*state));
        states.map(|state| self.of(state)).sum()
    }

    /// The number of tasks that are in a live state, and so may still be running.
    #[must_use]
    pub fn live(&self) -> u32 {
        self.count(TaskState::is_live)
    }

    fn add(&mut self, task: &Task) {
        self.states[task.state as usize] += 1;
        if task.occupies {
            self.used += task.resources;
        }
    }

    fn remove(&mut self, task: &Task) {
        self.states[task.state as usize] -= 1;
        if task.occupies {
            self.used -= task.resources;
        }
    }
}

/// All tasks, by framework and id, with counts for the cluster, each framework and each agent.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    by_framework: HashMap<Arc<str>, OfFramework>,
    by_agent: HashMap<Arc<str>, Tally>,
    /// For each agent, how many tasks of each framework use resources there.
    occupants: HashMap<Arc<str>, BTreeMap<Arc<str>, u32>>,
    all: Tally,
    count: usize,
    failures: Failures,
    /// Unacknowledged statuses, as (since, framework id, task id).
    unacknowledged: BTreeSet<(Moment, Arc<str>, Arc<str>)>,
}

#[derive(Clone, Debug, Default)]
struct OfFramework {
    tasks: HashMap<Arc<str>, Task>,
    tally: Tally,
}

impl Tasks {
    #[must_use]
    pub fn get(&self, framework_id: &str, task_id: &str) -> Option<&Task> {
        self.by_framework.get(framework_id)?.tasks.get(task_id)
    }

    /// All tasks, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Task> {
        let frameworks = self.by_framework.values();
        frameworks.flat_map(|framework| framework.tasks.values())
    }

    /// The tasks of one framework, in no particular order.
    pub fn of_framework(&self, id: &str) -> impl Iterator<Item = &Task> {
        let framework = self.by_framework.get(id).into_iter();
        framework.flat_map(|framework| framework.tasks.values())
    }

    /// The ids of all agents on which any of these tasks runs or ran.
    pub fn agent_ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_agent.keys()
    }

    /// The ids of the frameworks whose tasks use resources on an agent.
    pub fn frameworks_on(&self, agent_id: &str) -> impl Iterator<Item = &Arc<str>> {
        let counts = self.occupants.get(agent_id).into_iter();
        counts.flat_map(BTreeMap::keys)
    }

    /// The ids of all frameworks that own any of these tasks.
    pub fn framework_ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_framework.keys()
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.count
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    #[must_use]
    pub const fn tally(&self) -> &Tally {
        &self.all
    }

    #[must_use]
    pub fn tally_of_framework(&self, id: &str) -> Tally {
        self.by_framework
            .get(id)
            .map(|framework| framework.tally)
            .unwrap_or_default()
    }

    #[must_use]
    pub fn tally_of_agent(&self, id: &str) -> Tally {
        self.by_agent.get(id).copied().unwrap_or_default()
    }

    /// The apps whose tasks failed recently.
    #[must_use]
    pub const fn failures(&self) -> &Failures {
        &self.failures
    }

    pub(super) const fn failures_mut(&mut self) -> &mut Failures {
        &mut self.failures
    }

    /// Returns how many statuses have been unacknowledged since `before` or earlier, and the time
    /// of the oldest.
    #[must_use]
    pub fn unacknowledged(&self, before: Moment) -> (usize, Option<Moment>) {
        let old = self
            .unacknowledged
            .iter()
            .take_while(|(since, ..)| *since <= before);
        (
            old.count(),
            self.unacknowledged.first().map(|(since, ..)| *since),
        )
    }

    /// Adds a task, or replaces the task with the same id. If a framework reuses the id of a
    /// finished task, only the newer task is kept.
    pub fn put(&mut self, task: Task) {
        let before = self.remove(&task.framework_id, &task.id);
        let was_bad = before.is_some_and(|before| before.state == task.state);
        if was_bad {
            self.failures.explain(&task);
        } else {
            self.failures.add(&task);
        }
        if let Some(since) = task.unacknowledged_since {
            let key = (since, task.framework_id.clone(), task.id.clone());
            self.unacknowledged.insert(key);
        }
        self.all.add(&task);
        self.count += 1;
        if task.occupies {
            let counts = self.occupants.entry(task.agent_id.clone()).or_default();
            *counts.entry(task.framework_id.clone()).or_default() += 1;
        }
        self.by_agent
            .entry(task.agent_id.clone())
            .or_default()
            .add(&task);
        let framework = self
            .by_framework
            .entry(task.framework_id.clone())
            .or_default();
        framework.tally.add(&task);
        framework.tasks.insert(task.id.clone(), task);
    }

    pub fn remove(&mut self, framework_id: &str, task_id: &str) -> Option<Task> {
        let framework = self.by_framework.get_mut(framework_id)?;
        let task = framework.tasks.remove(task_id)?;
        framework.tally.remove(&task);
        if framework.tasks.is_empty() {
            self.by_framework.remove(framework_id);
        }
        self.all.remove(&task);
        self.count -= 1;
        if task.occupies
            && let Some(counts) = self.occupants.get_mut(&task.agent_id)
            && let Some(count) = counts.get_mut(framework_id)
        {
            *count -= 1;
            if *count == 0 {
                counts.remove(framework_id);
            }
            if counts.is_empty() {
                self.occupants.remove(&task.agent_id);
            }
        }
        if let Some(tally) = self.by_agent.get_mut(&task.agent_id) {
            tally.remove(&task);
            if *tally == Tally::default() {
                self.by_agent.remove(&task.agent_id);
            }
        }
        if let Some(since) = task.unacknowledged_since {
            let key = (since, task.framework_id.clone(), task.id.clone());
            self.unacknowledged.remove(&key);
        }
        Some(task)
    }
}
