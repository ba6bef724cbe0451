//! Apps with persistent volumes. Each instance has a reservation on one agent, and all its tasks
//! run there.
//!
//! A reservation is stored before it is requested. It leaves its app only through
//! [`Service::detach`], and [`crate::volumes`] decides what happens to it then.

mod attach;
mod confirm;
mod held;
mod named;
mod stopped;
mod tasks;

pub use named::named_needs;

use super::{Context, Service, Shared, Timer};
use crate::api::Task;
use crate::definition::Version;
use crate::keys::{RESERVATION, key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};
use tepui_core::resources::Scalar;
use tepui_core::time::{Now, Wall};
use tepui_core::wire;
use tepui_workload::Agent;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Reservation {
    agent: Arc<Agent>,
    /// Whether an offer or a task has shown that the reservation exists. Until then, the request
    /// for it may have been lost.
    is_confirmed: bool,
    /// Whether a scale-down has stopped its instance. Such a reservation is reused after all other
    /// idle ones.
    is_stopped: bool,
    /// The app version of the last task on this reservation.
    #[serde(default)]
    ran: Version,
    /// The sizes of the volumes at the last launch. After a rollback, they can be larger than in
    /// the definition.
    #[serde(default)]
    sizes: Vec<Scalar>,
    /// Whether the volumes are known to exist, for example because a task has started on them. They
    /// are then never created again.
    #[serde(default)]
    has_run: bool,
    /// When the last task stopped, or roughly when a scale-down ordered that.
    #[serde(default)]
    stopped_at: Wall,
    /// Whether this record comes from a backup, and no offer or task has confirmed it yet.
    #[serde(default)]
    is_unverified: bool,
    /// How many of the volumes are known to exist, if `has_run` is set. The app may have gained
    /// further volumes since, which the next launch creates. `None` stands for those in `sizes`.
    #[serde(default)]
    existing: Option<u32>,
    /// See [`Past::is_blank`].
    #[serde(default)]
    is_blank: bool,
    /// See [`Past::requested_at`].
    #[serde(default)]
    requested_at: Option<Wall>,
}

/// The sort key by which idle reservations are reused. Those stopped by a scale-down come last, the
/// most recently stopped first, because it has the newest data.
type Rank = Option<Reverse<Wall>>;

impl Reservation {
    fn rank(&self) -> Rank {
        self.is_stopped.then_some(Reverse(self.stopped_at))
    }

    /// How many of the first volumes must be offered before a launch, if `has_run` is set. `None`
    /// means all of them.
    fn existing_count(&self) -> Option<usize> {
        match self.existing {
            Some(count) => Some(count as usize),
            None if self.sizes.is_empty() => None,
            None => Some(self.sizes.len()),
        }
    }
}

/// The state of a reservation that is preserved while it is not attached to an app.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Past {
    /// When a scale-down stopped its task, if one did.
    pub stopped_at: Option<Wall>,
    pub sizes: Vec<Scalar>,
    /// Whether the volumes were created. They are then never created again.
    #[serde(default)]
    pub has_volumes: bool,
    /// Whether this is a named volume that was created empty, and that no task is known to have
    /// mounted for writing.
    #[serde(default)]
    pub is_blank: bool,
    /// When a new named volume was requested, for as long as that request may not have reached its
    /// agent. The master offers the volume even before that.
    #[serde(default)]
    pub requested_at: Option<Wall>,
}

/// A reservation that is being detached from an app, or attached to one.
#[derive(Clone, Debug)]
pub struct Detached {
    pub agent: Arc<Agent>,
    /// Whether an offer or a task has shown that the reservation exists.
    pub is_confirmed: bool,
    pub past: Past,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Reservations {
    all: BTreeMap<Arc<str>, Reservation>,
    /// The reservations without a task, in the order in which they are reused.
    idle: BTreeSet<(Rank, Arc<str>)>,
}

impl Reservations {
    pub fn restore(&mut self, key: Arc<str>, reservation: Reservation) {
        self.idle.insert((reservation.rank(), Arc::clone(&key)));
        self.all.insert(key, reservation);
    }

    /// The reservations without a task, in the order in which they are reused.
    pub fn idle(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Arc<Agent>)> {
        self.idle.iter().map(|(_, key)| (key, &self.all[key].agent))
    }

    /// Removes a reservation from the idle set. Returns whether it was idle.
    fn occupy(&mut self, key: &Arc<str>) -> bool {
        let rank = self.all.get(key).map(Reservation::rank);
        rank.is_some_and(|rank| self.idle.remove(&(rank, Arc::clone(key))))
    }
}

impl Service {
    /// Writes the record of each of the app's reservations.
    pub(super) fn store_reservations(&self, writes: &mut crate::Writes) {
        for (name, reservation) in &self.reservations.all {
            let record = wire::encode(&(&self.id, reservation));
            writes.put(key(RESERVATION, name), record);
        }
    }

    fn store_reservation(&self, name: &str, cx: &mut Context<'_>) {
        if let Some(reservation) = self.reservations.all.get(name) {
            let record = wire::encode(&(&self.id, reservation));
            cx.step.put(key(RESERVATION, name), record);
        }
    }

    /// Marks the restored reservations that have a task as occupied. For each idle one that no
    /// offer has confirmed yet, starts the timeout after which its request counts as lost. A new
    /// leader calls this once, after all tasks and reservations were restored.
    pub(super) fn occupy_reservations(&mut self, now: Now, shared: &mut Shared) {
        if self.reservations.all.is_empty() {
            return;
        }
        for reservation in self.reservations.all.values() {
            shared.pool.count_volume(&reservation.agent.id);
        }
        let tasks = self.tasks.all().values();
        for key in tasks.filter_map(|task| task.reservation.as_ref()) {
            self.reservations.occupy(key);
        }
        for (key, _) in self.reservations.idle() {
            self.await_confirmation(key, now, shared);
        }
    }

    /// Returns the sizes of a task's volumes. Empty if an earlier release launched the task.
    pub(super) fn sizes(&self, task: &Task) -> &[Scalar] {
        task.reservation
            .as_ref()
            .map_or(&[], |key| self.sizes_of(key))
    }

    pub fn sizes_of(&self, key: &str) -> &[Scalar] {
        self.reservations
            .all
            .get(key)
            .map_or(&[], |reservation| &reservation.sizes)
    }

    /// Returns the largest actual size of the volume `index` across all instances, or `None` if a
    /// size is unknown. The size is zero if no instance has received the volume yet.
    pub fn granted(&self, index: usize) -> Option<Scalar> {
        let mut all = self.reservations.all.values();
        all.try_fold(Scalar::ZERO, |most, reservation| {
            if reservation.sizes.is_empty() {
                return None;
            }
            let size = reservation.sizes.get(index).copied();
            Some(most.max(size.unwrap_or(Scalar::ZERO)))
        })
    }

    /// The agent of one of the app's reservations.
    pub fn agent_of(&self, key: &str) -> Option<&Arc<Agent>> {
        Some(&self.reservations.all.get(key)?.agent)
    }

    /// The keys and agents of all reservations.
    pub fn reservations(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<Agent>)> {
        self.reservations
            .all
            .iter()
            .map(|(key, reservation)| (key, &reservation.agent))
    }

    pub fn task_on(&self, key: &Arc<str>) -> Option<&Arc<Task>> {
        self.tasks.on_reservation(key)
    }

    /// Returns the agents that the placement constraints of an app with persistent volumes count as
    /// occupied, once for each instance. Such an instance keeps its place while it has no task, so
    /// reservations are counted instead of tasks. A task that is still stopping on a reservation
    /// that was detached from the app counts too. Empty for an app without volumes.
    pub(super) fn agents_of_resident_instances(&self) -> Vec<Arc<Agent>> {
        if !self.is_resident() {
            return Vec::new();
        }
        let all = &self.reservations.all;
        let mut agents = Vec::new();
        for reservation in all.values() {
            agents.push(Arc::clone(&reservation.agent));
        }
        for task in self.tasks.all().values() {
            let is_detached = task
                .reservation
                .as_ref()
                .is_some_and(|key| !all.contains_key(key));
            if is_detached {
                agents.push(Arc::clone(&task.agent));
            }
        }
        agents
    }

    pub(super) fn is_resident(&self) -> bool {
        self.active
            .as_ref()
            .is_some_and(|definition| definition.app.is_resident())
    }

    /// The reservations without a task, on one host or on all.
    pub fn idle_on(&self, host: Option<&str>) -> Vec<Arc<str>> {
        let idle = self.reservations.idle();
        let chosen = idle.filter(|(_, agent)| host.is_none_or(|host| agent.hostname == host));
        chosen.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// Whether each reservation either is idle or has exactly one task, on its own agent. An
    /// invariant check uses this.
    pub fn has_consistent_reservations(&self) -> bool {
        let all = &self.reservations.all;
        let tasks = self.tasks.all().values();
        let used = tasks.filter_map(|task| Some((task.reservation.as_ref()?, &task.agent)));
        let owned = used.filter(|(key, _)| all.contains_key(*key));
        let mut seen = BTreeSet::new();
        let is_first_there = |(key, agent): (&Arc<str>, &Arc<Agent>)| {
            seen.insert(Arc::clone(key)) && all[key].agent.id == agent.id
        };
        owned.chain(self.reservations.idle()).all(is_first_there) && seen.len() == all.len()
    }
}
