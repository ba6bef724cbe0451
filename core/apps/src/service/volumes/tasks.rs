//! Chooses the reservation for an app's next task, and follows that task from its launch to its
//! end.

use super::{Context, Reservation, Reservations, Service, Timer};
use crate::api::{KillCause, Task};
use crate::definition::Version;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::resources::{Resource, Resources, Scalar};
use tepui_core::time::Wall;
use tepui_workload::{Agent, Needs, Pool};

impl Service {
    /// Returns the key and agent of the idle reservations on which the missing tasks will be
    /// launched, at most one for each. While a rolling update waits for approval, each version
    /// prefers the reservations on which it has run.
    pub(in crate::service) fn next_idle(&self) -> Vec<(Arc<str>, Arc<Agent>)> {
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
    pub(in crate::service) fn upgraded_idle_count(&self) -> usize {
        let surplus = self.surplus_reservations(self.wanted());
        let idle = self.reservations.idle();
        idle.filter(|(key, _)| self.is_upgraded(key) && !surplus.contains(key))
            .count()
    }

    /// The number of reservations on which the new version has run, and whose task is being killed.
    pub(in crate::service) fn upgraded_ending_count(&self) -> usize {
        let is_ending = |key| self.task_on(key).is_some_and(|task| task.kill.is_some());
        let keys = self.reservations.all.keys();
        keys.filter(|key| is_ending(key) && self.is_upgraded(key))
            .count()
    }

    /// Whether enough of the idle reservation `key` is offered on the agent `on` to launch a task
    /// on it. Volumes that are known to exist must all be in the offer: the containers of a pod are
    /// freed before its executor, which has the volumes. Otherwise any part of the reservation is
    /// enough, because the launch can create the volumes.
    pub(in crate::service) fn is_offered(
        &self,
        key: &str,
        on: &AgentId,
        needs: &Needs,
        pool: &Pool,
    ) -> bool {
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

    /// Records that `task` is being launched on the reservation `key`, which is either new or idle.
    /// Marks the reservation as occupied, and stores it with the task's version and the actual
    /// sizes of the volumes in `resources`. A reservation holds the persistent volumes of one
    /// instance. It is stored so that the instance's later tasks return to the same agent and data,
    /// even after a failover.
    pub(in crate::service) fn use_reservation(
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
            is_blank: false,
            requested_at: None,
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

    /// Records that a task has started on a reservation, so its volumes exist. Later launches then
    /// wait until those volumes are offered, and never create empty ones in their place.
    pub(in crate::service) fn record_task_started(
        &mut self,
        key: &str,
        task: &Task,
        cx: &mut Context<'_>,
    ) {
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

    /// Marks the reservation of a task that has just ended as idle, so that the app's next task is
    /// launched on the same volumes.
    pub(in crate::service) fn vacate_reservation(&mut self, task: &Task, cx: &mut Context<'_>) {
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
}
