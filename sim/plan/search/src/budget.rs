//! Limits how long a search runs.
//!
//! A budget counts steps, not time, so that the same input gives the same answer on every host. A
//! step is about the work of checking one machine for one task.
//!
//! A search must not depend on its limit: it improves its answer until [`Budget::spend`] returns
//! false. So a search that a timeout stopped can be reproduced exactly, by setting the limit to the
//! number of steps that it used. To keep results reproducible, threads must not share a budget:
//! charge their steps after each parallel round has finished.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// A limit on the total number of steps that all searches for one of the planner's answers may
/// take.
#[derive(Debug, Default)]
pub struct Budget {
    limit: Cell<Option<u64>>,
    used: Cell<u64>,
    ended: Cell<bool>,
    watch: Arc<Watch>,
}

/// Lets another thread read the progress of a search, and stop it.
#[derive(Debug, Default)]
pub struct Watch {
    stop: AtomicBool,
    progress: Mutex<String>,
}

impl Budget {
    /// A budget with a limit of `steps`. In contrast, the default budget has no limit until
    /// [`Budget::by_default`] sets one.
    #[must_use]
    pub fn of(steps: u64) -> Budget {
        Budget {
            limit: Cell::new(Some(steps)),
            ..Budget::default()
        }
    }

    /// Sets the limit to `steps`, unless a limit is already set.
    pub fn by_default(&self, steps: u64) {
        self.limit.set(self.limit.get().or(Some(steps)));
    }

    /// Counts steps, and returns whether the search may continue. Once it returns false, it always
    /// does.
    #[must_use]
    pub fn spend(&self, steps: u64) -> bool {
        // Charge at least one step, so that each value of `used` identifies exactly one call, and a
        // search can be reproduced up to that call.
        let used = self.used.get().saturating_add(steps.max(1));
        let is_over = self.limit.get().is_some_and(|limit| used > limit);
        if self.ended.get() || is_over || self.watch.stop.load(Ordering::Relaxed) {
            self.ended.set(true);
            return false;
        }
        self.used.set(used);
        true
    }

    /// The number of steps spent so far. A budget with this limit stops the same search at the same
    /// point.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used.get()
    }

    /// Whether [`Budget::spend`] has returned false.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Reports what the search is doing, or its best result so far with its bound.
    pub fn tell(&self, progress: impl Into<String>) {
        self.watch.tell(progress);
    }

    /// A handle with which other threads can read the progress and stop the search.
    #[must_use]
    pub fn watch(&self) -> Arc<Watch> {
        Arc::clone(&self.watch)
    }
}

impl Watch {
    /// Ends the search at its next step.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Replaces the search's progress message, as [`Budget::tell`] does.
    pub fn tell(&self, progress: impl Into<String>) {
        *self.progress.lock().unwrap_or_else(PoisonError::into_inner) = progress.into();
    }

    /// The last progress message of the search.
    #[must_use]
    pub fn progress(&self) -> String {
        let progress = self.progress.lock();
        progress.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_a_stopped_search_end_it_at_the_same_call() {
        let steps = [5, 0, 7, 0, 100, 1];
        for stop in 0..steps.len() {
            let timed = Budget::of(u64::MAX);
            timed.by_default(1);
            let granted: Vec<bool> = steps
                .iter()
                .enumerate()
                .map(|(call, steps)| {
                    if call == stop {
                        timed.watch().stop();
                    }
                    timed.spend(*steps)
                })
                .collect();
            assert_eq!(granted.iter().filter(|yes| **yes).count(), stop);
            let again = Budget::of(timed.used());
            assert_eq!(granted, steps.map(|steps| again.spend(steps)));
            assert!(again.has_ended());
        }
    }
}
