//! Marks the reservations of the instances that a scale-down removes. Their data grows old, so they
//! are reused after all others, in the reverse order of their removal.

use super::super::tasks::Condition;
use super::{Context, Rank, Reservation, Service};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::time::Wall;

impl Service {
    /// Marks a reservation as stopped. For one with a task, call this when the kill is ordered: a
    /// slow or unreachable task may end after one that served much longer.
    pub(in super::super) fn stop_reservation(&mut self, key: &Arc<str>, cx: &mut Context<'_>) {
        let stopped_at = self.next_stop_time(cx.now.wall);
        let is_idle = self.reservations.occupy(key);
        let Some(reservation) = self.reservations.all.get_mut(key) else {
            return;
        };
        reservation.is_stopped = true;
        reservation.stopped_at = stopped_at;
        if is_idle {
            self.reservations
                .idle
                .insert((reservation.rank(), Arc::clone(key)));
        }
        self.store_reservation(key, cx);
    }

    /// Removes the mark from an idle reservation, so that it is used before the stopped ones.
    pub(in super::super) fn resume_reservation(&mut self, key: &Arc<str>, cx: &mut Context<'_>) {
        if self.reservations.occupy(key)
            && let Some(reservation) = self.reservations.all.get_mut(key)
        {
            reservation.is_stopped = false;
            self.reservations.idle.insert((None, Arc::clone(key)));
            self.store_reservation(key, cx);
        }
    }

    /// Marks all idle reservations as stopped. Call this when the app has enough tasks without
    /// them. A scale-down kills no task on a reservation whose task has already ended, or was
    /// replaced.
    pub(in super::super) fn stop_idle_reservations(&mut self, cx: &mut Context<'_>) {
        let idle = self.reservations.idle.iter();
        let unmarked = idle.take_while(|(rank, _)| rank.is_none());
        let mut keys: Vec<Arc<str>> = unmarked.map(|(_, key)| Arc::clone(key)).collect();
        keys.reverse();
        // Mark the oldest data first, so that it is reused last. A volume without a time was
        // attached and not used since, and counts as the newest.
        keys.sort_by_key(|key| {
            let at = self.reservations.all[key].stopped_at;
            (at == Wall::default(), at)
        });
        for key in &keys {
            self.stop_reservation(key, cx);
        }
    }

    /// A time after those of the reservations that were stopped before, even in the same step.
    fn next_stop_time(&self, now: Wall) -> Wall {
        let first_stopped = (Some(Reverse(Wall(i64::MAX))), Arc::from(""));
        let latest = match self.reservations.idle.range(first_stopped..).next() {
            Some((Some(Reverse(at)), _)) => now.max(*at),
            _ => now,
        };
        // The reservations of stopping tasks are not idle yet, and may have later times. Adding a
        // millisecond for each such task avoids a search through all reservations.
        let ending = self.tasks.count(|c| c.condition == Condition::Ending);
        Wall(latest.0.saturating_add_unsigned(ending as u64 + 1))
    }

    /// The position of a reservation in the order of reuse.
    pub(in super::super) fn rank_of(&self, key: &str) -> Rank {
        self.reservations.all.get(key).and_then(Reservation::rank)
    }
}
