//! Takes a reservation away from its app, or gives one to it.

use super::{Context, Detached, Past, Reservation, Service};
use crate::api::KillCause;
use crate::definition::Version;
use crate::keys::{RESERVATION, key};
use alloc::sync::Arc;

impl Service {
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
            is_blank: reservation.is_blank,
            requested_at: reservation.requested_at,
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
            is_blank: past.is_blank,
            // The tasks so far have mounted another copy, so they do not prove that it exists.
            requested_at: past.requested_at.map(|at| at.max(cx.now.wall)),
        };
        self.mounting.offered_since = None;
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
}
