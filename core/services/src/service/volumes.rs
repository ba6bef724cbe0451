//! Apps with persistent volumes. Each instance has a reservation on one agent, and all its tasks
//! run there.
//!
//! A reservation is stored before it is requested. It leaves its app only through
//! [`Service::detach`], and the scheduler's `data` module decides what happens to it then.

use super::{Context, Service, Shared, Timer};
use crate::api::{KillCause, Task};
use crate::definition::Version;
use crate::keys::{RESERVATION, key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::TaskState;
use tepui_core::resources::{Resource, Resources, Scalar};
use tepui_core::time::{Now, Wall};
use tepui_core::wire;
use tepui_workload::{Agent, Needs, Pool};

mod stopped;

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

    /// Starts the timeout after which the request for a reservation counts as lost, unless an offer
    /// or a task has already shown that the reservation exists.
    fn await_confirmation(&self, key: &Arc<str>, now: Now, shared: &mut Shared) {
        if !self.reservations.all[key].is_confirmed {
            let timer = Timer::Reservation(self.id.clone(), Arc::clone(key));
            let end = now.mono + shared.config.reservation_timeout;
            shared.timers.set(timer, end);
        }
    }

    /// Records that `task` is being launched on the reservation `key`, which is either new or idle.
    /// Marks the reservation as occupied, and stores it with the task's version and the actual
    /// sizes of the volumes in `resources`. A reservation holds the persistent volumes of one
    /// instance. It is stored so that the instance's later tasks return to the same agent and data,
    /// even after a failover.
    pub(super) fn use_reservation(
        &mut self,
        key: &Arc<str>,
        task: &Task,
        resources: &Resources,
        cx: &mut Context<'_>,
    ) {
        assert_eq!(
            task.reservation.as_ref(),
            Some(key),
            "a task is launched on its own reservation"
        );
        let is_new = !self.reservations.all.contains_key(key);
        if is_new {
            cx.shared.pool.count_volume(&task.agent.id);
        }
        // The constraints of an app with volumes count its reservations, not its tasks.
        if is_new && let Some(census) = self.tasks.census_mut() {
            census.add(&task.agent);
        }
        self.reservations.occupy(key);
        let timer = Timer::Reservation(self.id.clone(), Arc::clone(key));
        cx.shared.timers.cancel(&timer);
        let new = || Reservation {
            agent: Arc::clone(&task.agent),
            is_confirmed: false,
            is_stopped: false,
            ran: Version::default(),
            sizes: Vec::new(),
            has_run: false,
            stopped_at: Wall::default(),
            is_unverified: false,
            existing: None,
        };
        let entry = self.reservations.all.entry(Arc::clone(key));
        let reservation = entry.or_insert_with(new);
        reservation.is_stopped = false;
        reservation.ran = task.definition.version;
        let size = |path: &str| {
            let is_there = |resource: &Resource| {
                resource
                    .kind
                    .volume()
                    .is_some_and(|volume| *volume.container_path == *path)
            };
            resources.filter(is_there).scalar("disk")
        };
        let volumes = task.definition.app.persistent_volumes();
        // This launch may create a volume, and that request may be lost. So the volume counts as
        // existing only once the task has started.
        if reservation.has_run {
            let count = reservation.existing_count().unwrap_or(volumes.len());
            reservation.existing = Some(count as u32);
        }
        let mut sizes: Vec<Scalar> = volumes.iter().map(|(path, _)| size(path)).collect();
        // The previous version may start on the reservation of a canary that has added a volume.
        sizes.extend(reservation.sizes.iter().skip(volumes.len()));
        reservation.sizes = sizes;
        self.store_reservation(key, cx);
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

    pub fn is_unverified(&self, key: &str) -> bool {
        self.reservations
            .all
            .get(key)
            .is_some_and(|reservation| reservation.is_unverified)
    }

    /// Sets and stores whether the record of a reservation is *unverified*: it comes from a backup
    /// of the masters, and no offer or task has confirmed it since. An unverified reservation is
    /// not given up as lost while its agent is absent, because it may have received data after the
    /// backup.
    pub fn set_unverified(&mut self, key: &str, is_unverified: bool, cx: &mut Context<'_>) {
        if let Some(reservation) = self.reservations.all.get_mut(key)
            && reservation.is_unverified != is_unverified
        {
            reservation.is_unverified = is_unverified;
            self.store_reservation(key, cx);
        }
    }

    /// Handles an offer of an attached reservation from its agent, which may have a new id.
    /// Confirms the reservation, and releases resources that it no longer needs. *Attached* means
    /// that the reservation, with its persistent volumes, belongs to this app. The offer proves
    /// that it exists.
    pub fn on_reservation_offered(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        cx: &mut Context<'_>,
    ) {
        let Some(reservation) = self.reservations.all.get(key) else {
            return;
        };
        if reservation.agent.id != *agent_id {
            self.move_to_new_agent_id(key, agent_id, cx);
        }
        self.confirm(key, cx);
        self.trim_reservation(key, agent_id, cx);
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

    /// Whether a task of the new version has already run on the reservation `key`, during a rolling
    /// update that waits for approval. It may have changed the data, so the previous version should
    /// not get those volumes.
    fn is_upgraded(&self, key: &str) -> bool {
        // The version of the last task on this reservation.
        let ran = self.reservations.all[key].ran;
        // The reservation counts as upgraded if any version newer than the fallback version has run
        // on it, such as a canary that was itself replaced later.
        self.fallback()
            .is_some_and(|fallback| ran > fallback.version)
            || self
                .active
                .as_ref()
                .is_some_and(|active| ran >= active.last_config_change_at)
    }

    /// The number of idle reservations that an instance will use, and on which the new version has
    /// already run.
    pub(super) fn upgraded_idle_count(&self) -> usize {
        let surplus = self.surplus_reservations(self.wanted());
        let idle = self.reservations.idle();
        idle.filter(|(key, _)| self.is_upgraded(key) && !surplus.contains(key))
            .count()
    }

    /// Returns the key and agent of the idle reservations on which the missing tasks will be
    /// launched, at most one for each. While a rolling update waits for approval, each version
    /// prefers the reservations on which it has run.
    pub(super) fn next_idle(&self) -> Vec<(Arc<str>, Arc<Agent>)> {
        let mut idle = Vec::new();
        if self.missing > 0 && self.awaits_approval() {
            idle.extend(self.reservations.idle());
            // Put first the reservations that belong to the version that is being launched. Their
            // sort key is `false`, which sorts before `true`.
            let launches_new_version = self.refill_version().is_none();
            let surplus = self.surplus_reservations(self.wanted());
            idle.sort_by_key(|(key, _)| {
                let is_of_other_version = self.is_upgraded(key) != launches_new_version;
                (surplus.contains(key), is_of_other_version)
            });
        } else {
            idle.extend(self.reservations.idle().take(self.missing));
        }
        let next = idle.into_iter().take(self.missing);
        next.map(|(key, on)| (Arc::clone(key), Arc::clone(on)))
            .collect()
    }

    /// Returns the reservations that stay idle while the app has this many instances. They need not
    /// be marked as stopped yet: see [`Self::stop_idle_reservations`].
    pub fn surplus_reservations(&self, instances: usize) -> BTreeSet<&Arc<str>> {
        let Reservations { all, idle } = &self.reservations;
        let count = all.len().saturating_sub(instances);
        idle.iter().rev().take(count).map(|(_, key)| key).collect()
    }

    /// Removes the reservation `name` from the app, without deleting its volumes, and returns what
    /// is needed to attach it again. The caller must record in the same step what becomes of it,
    /// such as that it is kept or deleted. Returns `None` if the app has no such reservation.
    pub fn detach(&mut self, name: &Arc<str>, cx: &mut Context<'_>) -> Option<Detached> {
        // `occupy` removes the reservation from the idle set. A reservation that has a task keeps
        // counting towards the constraints until that task has stopped.
        let is_idle = self.reservations.occupy(name);
        let reservation = self.reservations.all.remove(name)?;
        cx.shared.pool.uncount_volume(&reservation.agent.id);
        if is_idle && let Some(census) = self.tasks.census_mut() {
            census.remove(&reservation.agent);
        }
        // Offers that were declined before may fit now.
        self.is_woken = true;
        cx.step.delete(key(RESERVATION, name));
        // Request offers, so that the reservation is seen and handled in its new state.
        cx.shared.sweep(cx.now);
        // If the task on this reservation is unreachable, recompute its deadline. Now that it has
        // lost its volume, the scheduler gives up on it immediately.
        if let Some(task) = self.task_on(name)
            && task.unreachable_since.is_some()
        {
            self.set_deadline(task, cx.now, cx.shared);
        }
        // 0.2.0 does not mark a reservation as stopped while a scale-down is killing its task.
        let is_stopping = self
            .task_on(name)
            .is_some_and(|task| task.kill == Some(KillCause::Scaled));
        let stopped_at = if reservation.is_stopped {
            Some(reservation.stopped_at)
        } else if is_stopping {
            Some(cx.now.wall)
        } else {
            None
        };
        // After an attachment, a launch waits for each volume in `sizes`.
        let mut sizes = reservation.sizes;
        if let Some(count) = reservation.existing {
            sizes.truncate(count as usize);
        }
        let past = Past {
            stopped_at,
            sizes,
            has_volumes: reservation.has_run,
        };
        Some(Detached {
            agent: reservation.agent,
            is_confirmed: reservation.is_confirmed,
            past,
        })
    }

    /// Gives the app an existing reservation with its volumes, and stores it, so that a task can be
    /// launched on it. This is the opposite of [`Self::detach`].
    pub fn attach(&mut self, key: &Arc<str>, detached: Detached, cx: &mut Context<'_>) {
        let Detached {
            agent,
            is_confirmed,
            past,
        } = detached;
        // The reservation's last task may still be stopping.
        let occupied = self.task_on(key).map(|task| Arc::clone(&task.agent));
        let reservation = Reservation {
            agent: occupied.clone().unwrap_or(agent),
            is_confirmed,
            is_stopped: past.stopped_at.is_some(),
            ran: Version::default(),
            sizes: past.sizes,
            has_run: past.has_volumes,
            stopped_at: past.stopped_at.unwrap_or_default(),
            is_unverified: false,
            existing: None,
        };
        cx.shared.pool.count_volume(&reservation.agent.id);
        self.reservations.restore(Arc::clone(key), reservation);
        if occupied.is_some() {
            self.reservations.occupy(key);
        } else {
            self.await_confirmation(key, cx.now, cx.shared);
        }
        self.store_reservation(key, cx);
        // The constraints count reservations, so have their counts rebuilt.
        self.tasks.drop_census();
        // Offers that were declined before may fit now.
        self.is_woken = true;
    }

    /// Moves a reservation to the new id of its agent. An agent that was removed, for example for
    /// maintenance, registers under a new id and still has its volumes.
    ///
    /// The *census* counts the instances on each agent, for checking placement constraints.
    fn move_to_new_agent_id(&mut self, key: &Arc<str>, agent_id: &AgentId, cx: &mut Context<'_>) {
        if let Some(task) = self.task_on(key) {
            // The master will soon report the state of a reachable task. An unreachable one is gone
            // with the old agent id.
            if task.unreachable_since.is_none() {
                return;
            }
            let message = "The task's agent has registered under a new id.";
            self.give_up(&task.id.clone(), TaskState::Gone, message, cx);
        }
        let Some(reservation) = self.reservations.all.get_mut(key) else {
            return;
        };
        let Some(agent) = cx.shared.pool.agent(agent_id) else {
            return;
        };
        let before = core::mem::replace(&mut reservation.agent, Arc::clone(agent));
        if let Some(census) = self.tasks.census_mut() {
            census.remove(&before);
            census.add(agent);
        }
        cx.shared.pool.uncount_volume(&before.id);
        cx.shared.pool.count_volume(agent_id);
        self.store_reservation(key, cx);
        // Offers that were declined before may fit now.
        self.is_woken = true;
    }

    /// Records that a task has started on a reservation, so its volumes exist. Later launches then
    /// wait until those volumes are offered, and never create empty ones in their place.
    pub(super) fn record_task_started(&mut self, key: &str, task: &Task, cx: &mut Context<'_>) {
        let count = task.definition.app.persistent_volumes().len();
        if let Some(reservation) = self.reservations.all.get_mut(key)
            && (!reservation.has_run || reservation.existing_count() < Some(count))
        {
            reservation.existing = Some(count as u32);
            reservation.is_confirmed = true;
            reservation.has_run = true;
            self.store_reservation(key, cx);
        }
    }

    /// Whether enough of the idle reservation `key` is offered on the agent `on` to launch a task
    /// on it. Volumes that are known to exist must all be in the offer: the containers of a pod are
    /// freed before its executor, which has the volumes. Otherwise any part of the reservation is
    /// enough, because the launch can create the volumes.
    pub(super) fn is_offered(&self, key: &str, on: &AgentId, needs: &Needs, pool: &Pool) -> bool {
        let reservation = &self.reservations.all[key];
        if !reservation.has_run {
            return pool.offers_volume(key, on).is_some();
        }
        let mut existing = needs.clone();
        if let Some(count) = reservation.existing_count() {
            existing.volumes.truncate(count);
        }
        pool.has_volumes(key, on, &existing)
    }

    /// Marks the reservation `key` as confirmed to exist on its agent, and stores that change. The
    /// request for it can then no longer time out as lost, which would make the app abandon the
    /// reservation.
    fn confirm(&mut self, key: &str, cx: &mut Context<'_>) {
        if let Some(reservation) = self.reservations.all.get_mut(key)
            && !reservation.is_confirmed
        {
            reservation.is_confirmed = true;
            self.store_reservation(key, cx);
        }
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

    /// Marks the reservation of a task that has just ended as idle, so that the app's next task is
    /// launched on the same volumes.
    pub(super) fn vacate_reservation(&mut self, task: &Task, cx: &mut Context<'_>) {
        let Some(key) = &task.reservation else { return };
        let Some(reservation) = self.reservations.all.get_mut(key) else {
            // The reservation was detached from the app. Request offers, so that it can be shrunk
            // or deleted now that the task has stopped.
            cx.shared.sweep(cx.now);
            // The placement constraints no longer count this instance on its agent.
            if self.is_resident()
                && let Some(census) = self.tasks.census_mut()
            {
                census.remove(&task.agent);
            }
            return;
        };
        // Record whether a scale-down killed the task. If so, its reservation is reused only after
        // all other idle reservations.
        let is_scaled = task.kill == Some(KillCause::Scaled);
        if !(is_scaled && reservation.is_stopped) {
            reservation.stopped_at = cx.now.wall;
        }
        reservation.is_stopped = is_scaled;
        self.reservations
            .idle
            .insert((reservation.rank(), Arc::clone(key)));
        self.store_reservation(key, cx);
        self.await_confirmation(key, cx.now, cx.shared);
    }

    /// Handles the timeout of a reservation that was requested from the master. Returns true if no
    /// offer or task has shown it, so that the request counts as lost and the caller abandons it.
    /// Restarts the timeout instead if no offer could have shown it yet.
    pub fn on_reservation_timer(&mut self, key: &Arc<str>, cx: &mut Context<'_>) -> bool {
        let Some(reservation) = self.reservations.all.get(key) else {
            return false;
        };
        if reservation.is_confirmed {
            return false;
        }
        // A reservation that was restored from a backup may have been used after that backup. If
        // its agent is absent now, no offer can show the reservation, so do not give it up.
        let is_hidden =
            self.is_unverified(key) && cx.shared.pool.agent(&reservation.agent.id).is_none();
        if !cx.shared.is_reconciled || is_hidden {
            // The reservation could not have appeared in an offer yet, so keep waiting for its
            // confirmation.
            self.await_confirmation(key, cx.now, cx.shared);
            return false;
        }
        true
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
