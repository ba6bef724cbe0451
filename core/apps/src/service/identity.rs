//! The numbers of instances.
//!
//! An app with an *identity* and `n` instances has one task for each of the first `n` numbers of
//! its [`NumberOrder`]. A number is free only once its task has stopped. With persistent volumes,
//! the number belongs to the reservation, and each task gets that of its reservation.
//!
//! The reservations of other apps have numbers too, but only for their host
//! names. Those numbers decide nothing.

mod order;

pub(super) use order::NumberOrder;

use super::tasks::{Class, Condition};
use super::{Context, Service};
use crate::api::{KillCause, Task};
use crate::definition::{App, Definition};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_workload::Agent;

/// The numbers that are not in `used`, in ascending order.
fn unused(used: &BTreeSet<u32>) -> impl Iterator<Item = u32> {
    (0..u32::MAX).filter(|number| !used.contains(number))
}

fn was_ever_ready(task: &Task) -> bool {
    let mut checks = task.health.iter();
    task.passed_readiness_check && checks.all(|health| health.first_success.is_some())
}

fn is_unhealthy(task: &Task) -> bool {
    task.health.iter().any(|health| health.alive == Some(false))
}

/// The numbers of one app that outlive its tasks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Numbers {
    /// The number of the instance that each reservation belongs to. It may still list reservations
    /// that were detached, so read it with [`Service::number_of`].
    of_volumes: BTreeMap<Arc<str>, u32>,
    order: NumberOrder,
}

impl Numbers {
    pub fn restore(of_volumes: BTreeMap<Arc<str>, u32>, order: NumberOrder) -> Numbers {
        Numbers { of_volumes, order }
    }

    pub fn of_volumes(&self) -> &BTreeMap<Arc<str>, u32> {
        &self.of_volumes
    }

    pub fn order(&self) -> &NumberOrder {
        &self.order
    }

    /// Numbers a new reservation. The caller stores the app.
    pub fn assign(&mut self, key: &Arc<str>, number: u32) {
        self.of_volumes.insert(Arc::clone(key), number);
    }
}

impl Service {
    pub(super) fn has_identity(&self) -> bool {
        let active = self.active.as_ref();
        active.is_some_and(|definition| definition.app.naming.has_identity)
    }

    /// Whether new tasks get a number. They also do while the removal of the identity waits for
    /// approval, because lost tasks then start in the previous version.
    pub(super) fn numbers_tasks(&self) -> bool {
        let has_identity = |definition: &Arc<Definition>| definition.app.naming.has_identity;
        self.has_identity() || self.fallback().is_some_and(has_identity)
    }

    /// The number of an attached reservation.
    pub fn number_of(&self, key: &str) -> Option<u32> {
        self.agent_of(key)?;
        self.numbers.of_volumes.get(key).copied()
    }

    fn numbers_of_volumes(&self) -> impl Iterator<Item = u32> {
        self.reservations()
            .filter_map(|(key, _)| self.number_of(key))
    }

    /// The numbers that no new task can get: those of all tasks, and of the volumes that they use.
    fn held_numbers(&self) -> BTreeSet<u32> {
        let mut held = BTreeSet::new();
        for task in self.tasks.all().values() {
            held.extend(task.number);
            held.extend(
                task.reservation
                    .as_ref()
                    .and_then(|key| self.number_of(key)),
            );
        }
        held
    }

    /// Whether a scale-down has removed this task, but cannot reach it. It may still be running, so
    /// it keeps its number until it returns or a user kills it. A volume would keep the number too.
    pub(super) fn holds_number_in_absence(&self, task: &Task) -> bool {
        self.has_identity()
            && task.kill == Some(KillCause::Scaled)
            && task.unreachable_since.is_some()
            && task.reservation.is_none()
    }

    /// Whether the app has an identity, and no instance with this number.
    pub(super) fn is_surplus_number(&self, number: Option<u32>) -> bool {
        let is_surplus = |number| self.numbers.order.position(number) >= self.wanted();
        self.has_identity() && number.is_some_and(is_surplus)
    }

    /// Adapts the order of the numbers to a definition that was just activated. The caller stores
    /// the result.
    pub(super) fn review_number_order(&mut self) {
        if self.has_identity() {
            self.numbers.order.sort_first(self.wanted());
        } else {
            self.numbers.order = NumberOrder::default();
        }
    }

    /// Makes the number of `task` the one that the next scale-down removes. Call this when the task
    /// is killed for a scale-down, which a user can request before the lower count is activated.
    pub(super) fn give_up_number(&mut self, task: &Task, cx: &mut Context<'_>) {
        if let Some(number) = task.number
            && self.has_identity()
            && !self.is_surplus_number(task.number)
        {
            self.numbers.order.move_to(number, self.wanted() - 1);
            self.store(cx);
        }
    }

    /// Gives a reservation that was just attached to `app` its previous number, unless another one
    /// has it. It otherwise gets the lowest unused number before its next launch.
    pub fn restore_number(
        &mut self,
        key: &Arc<str>,
        number: Option<u32>,
        app: &App,
        cx: &mut Context<'_>,
    ) {
        let mut is_changed = self.numbers.of_volumes.remove(key).is_some();
        if let Some(number) = number
            && !self.numbers_of_volumes().any(|used| used == number)
        {
            self.numbers.of_volumes.insert(Arc::clone(key), number);
            is_changed = true;
        }
        if app.naming.has_identity {
            self.prefer_current_volumes(app.most_instances() as usize);
            is_changed = true;
        }
        if is_changed {
            self.store(cx);
        }
    }

    /// Changes the order of the numbers so that no instance starts on an empty or a stopped volume
    /// while a volume that was in use stays idle. The order is lost when an app is deleted.
    fn prefer_current_volumes(&mut self, instances: usize) {
        let keys = self.reservations().map(|(key, _)| key);
        let current = keys.filter(|key| self.rank_of(key).is_none());
        let mut used: BTreeSet<u32> = current.filter_map(|key| self.number_of(key)).collect();
        let order = &mut self.numbers.order;
        let mut left_out = Vec::from_iter(used.iter().copied());
        left_out.retain(|number| order.position(*number) >= instances);
        let instance_tasks = self.tasks.members(Class::is_instance);
        used.extend(instance_tasks.filter_map(|task| task.number));
        for number in left_out {
            let vacant = order.first(instances).filter(|own| !used.contains(own));
            let Some(vacant) = vacant.last() else {
                return;
            };
            order.move_to(vacant, instances - 1);
            order.move_to(number, instances - 1);
        }
    }

    /// Gives each reservation without a number the lowest unused one, in the order of their use.
    /// Drops the numbers of detached reservations.
    pub(super) fn number_volumes(&mut self, cx: &mut Context<'_>) {
        let mut numbers = core::mem::take(&mut self.numbers.of_volumes);
        let listed = numbers.len();
        numbers.retain(|key, _| self.agent_of(key).is_some());
        let mut is_changed = numbers.len() < listed;
        if numbers.len() < self.reservations().count() {
            let used: BTreeSet<u32> = numbers.values().copied().collect();
            let all = self.reservations().map(|(key, _)| key);
            let mut keys: Vec<&Arc<str>> = all.filter(|key| !numbers.contains_key(*key)).collect();
            keys.sort_by_key(|key| (self.task_on(key).is_none(), self.rank_of(key)));
            numbers.extend(keys.into_iter().cloned().zip(unused(&used)));
            is_changed = true;
        }
        self.numbers.of_volumes = numbers;
        if is_changed {
            self.store(cx);
        }
    }

    /// Numbers the tasks that were launched before the app had an identity, the most useful first.
    /// Each then stops before the new task with its number starts.
    fn number_tasks(&mut self, cx: &mut Context<'_>) {
        let instances = self.tasks.members(Class::is_instance);
        let unnumbered = instances.filter(|task| task.number.is_none());
        let mut tasks: Vec<Arc<Task>> = unnumbered.cloned().collect();
        tasks.sort_by_key(|task| Reverse(Class::of(task).condition));
        let all = self.tasks.all().values();
        let mut used: BTreeSet<u32> = all.filter_map(|task| task.number).collect();
        for task in tasks {
            let number = match &task.reservation {
                Some(key) => self.number_of(key),
                None => unused(&used).next(),
            };
            if let Some(number) = number
                && used.insert(number)
            {
                self.update(&task.id, cx, |task| task.number = Some(number));
            }
        }
    }

    /// For an app with an identity: numbers all volumes and tasks, and stops the instances whose
    /// numbers a scale-down has removed. Call this before the tasks are counted.
    pub(super) fn converge_numbers(&mut self, cx: &mut Context<'_>) {
        self.number_volumes(cx);
        self.number_tasks(cx);
        if cx.shared.is_reconciled {
            let instances = self.tasks.members(Class::is_instance);
            let surplus = instances.filter(|task| self.is_surplus_number(task.number));
            for task_id in highest_first(surplus).iter().take(*cx.budget) {
                self.kill(task_id, KillCause::Scaled, cx);
            }
        }
        // Sort the volumes of the wanted numbers before the others, whenever they were last used.
        let idle: Vec<Arc<str>> = self.idle_on(None);
        for key in &idle {
            let is_stopped = self.rank_of(key).is_some();
            match (self.is_surplus_number(self.number_of(key)), is_stopped) {
                (true, false) => self.stop_reservation(key, cx),
                (false, true) => self.resume_reservation(key, cx),
                (true, true) | (false, false) => {}
            }
        }
    }

    /// How many of the wanted numbers have no task, not even one that is stopping.
    pub(super) fn free_number_count(&self) -> usize {
        let held = self.held_numbers();
        let wanted = self.numbers.order.first(self.wanted());
        wanted.filter(|number| !held.contains(number)).count()
    }

    /// The idle reservations on which the missing tasks are launched. These are those of
    /// [`Self::next_idle`] whose numbers are wanted and free.
    pub(super) fn next_volumes(&self) -> Vec<(Arc<str>, Arc<Agent>)> {
        let mut idle = self.next_idle();
        if !idle.is_empty() && self.numbers_tasks() {
            let held = self.held_numbers();
            idle.retain(|(key, _)| {
                let number = self.number_of(key);
                !self.is_surplus_number(number) && !number.is_some_and(|own| held.contains(&own))
            });
        }
        idle
    }

    /// The numbers for up to `count` instances that have neither a task nor a volume. `None` if
    /// the app's instances have no numbers.
    pub(super) fn new_numbers(&self, count: usize) -> Option<Vec<u32>> {
        let mut used = if self.numbers_tasks() {
            self.held_numbers()
        } else if self.is_resident() {
            BTreeSet::new()
        } else {
            return None;
        };
        used.extend(self.numbers_of_volumes());
        if !self.has_identity() {
            return Some(unused(&used).take(count).collect());
        }
        let wanted = self.numbers.order.first(self.wanted());
        Some(
            wanted
                .filter(|number| !used.contains(number))
                .take(count)
                .collect(),
        )
    }

    /// The task with the highest number among the least useful ones that `filter` accepts.
    pub(super) fn numbered_victim(&self, filter: impl Fn(Class) -> bool) -> Option<TaskId> {
        let members = self.tasks.least_useful(filter)?.iter();
        let tasks = members.filter_map(|(_, task_id)| self.tasks.get(task_id));
        highest_first(tasks).into_iter().next()
    }

    /// For an app with an identity: kills up to `limit` of the old tasks that may be waiting for a
    /// quorum, and returns their number. A single new task could not form one either.
    ///
    /// These are the tasks that have never been ready, or all tasks if each one is unhealthy before
    /// the first is replaced. Later, the others may fail their checks just during an election.
    pub(super) fn kill_without_quorum(
        &mut self,
        is_old: impl Fn(Class) -> bool,
        limit: usize,
        cx: &mut Context<'_>,
    ) -> usize {
        if !self.has_identity() {
            return 0;
        }
        let is_running = |c: Class| is_old(c) && c.condition == Condition::Running;
        let is_down = self.tasks.count(is_running) == self.tasks.all().len()
            && self
                .tasks
                .members(is_running)
                .all(|task| is_unhealthy(task));
        let running = self.tasks.members(is_running);
        let mut victims = highest_first(running.filter(|task| is_down || !was_ever_ready(task)));
        victims.truncate(limit.min(*cx.budget));
        for task_id in &victims {
            self.kill(task_id, KillCause::Replaced, cx);
        }
        victims.len()
    }

    /// The fewest instances with which the app can gain an identity. With fewer, a volume would be
    /// unused, or have a higher number in its host name than any instance.
    pub fn instances_for_identity(&self) -> u32 {
        let counts = self.numbers_of_volumes().map(|number| number + 1);
        counts.fold(self.reservations().count() as u32, u32::max)
    }

    /// Checks that no two tasks and no two volumes have the same number, and that each task has
    /// the number of its volume.
    pub(crate) fn check_numbers(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        if let Some(number) = self.numbers_of_volumes().find(|own| !seen.insert(*own)) {
            return Err(format!(
                "two volumes of {} have the number {number}",
                self.id
            ));
        }
        seen.clear();
        for task in self.tasks.all().values() {
            let Some(number) = task.number else {
                if task.definition.app.naming.has_identity {
                    return Err(format!("{} has no number", task.id));
                }
                continue;
            };
            if !seen.insert(number) {
                return Err(format!("two tasks of {} have the number {number}", self.id));
            }
            // The volume of a stopping task may have been attached again, in another one's place.
            let of_volume = task
                .reservation
                .as_ref()
                .and_then(|key| self.number_of(key));
            if task.kill.is_none() && of_volume.is_some_and(|own| own != number) {
                return Err(format!(
                    "{} does not have the number of its volume",
                    task.id
                ));
            }
        }
        Ok(())
    }
}

fn highest_first<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> Vec<TaskId> {
    let mut tasks: Vec<&Arc<Task>> = tasks.collect();
    tasks.sort_by_key(|task| Reverse(task.number));
    tasks.iter().map(|task| task.id.clone()).collect()
}
