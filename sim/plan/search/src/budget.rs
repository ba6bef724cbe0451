//! Limits how long a search runs, and lets another thread watch it.

pub use tepui_packing::budget::Budget;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use tepui_packing::budget::Observer;

/// Lets another thread read the progress of a search, and stop it.
#[derive(Debug, Default)]
pub struct Watch {
    stop: AtomicBool,
    progress: Mutex<String>,
}

impl Observer for Watch {
    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn report(&self, progress: String) {
        self.tell(progress);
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
    use std::sync::Arc;

    #[test]
    fn the_steps_of_a_stopped_search_end_it_at_the_same_call() {
        let steps = [5, 0, 7, 0, 100, 1];
        for stop in 0..steps.len() {
            let watch = Arc::new(Watch::default());
            let timed = Budget::of(u64::MAX).observed_by(watch.clone());
            timed.by_default(1);
            let granted: Vec<bool> = steps
                .iter()
                .enumerate()
                .map(|(call, steps)| {
                    if call == stop {
                        watch.stop();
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
