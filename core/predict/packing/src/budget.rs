//! Limits how long a search runs.
//!
//! A budget counts steps, not time, so that the same input gives the same answer on every host. A
//! step is about the work of checking one machine for one task.
//!
//! A search must not depend on its limit: it improves its answer until [`Budget::spend`] returns
//! false. So a search that a timeout stopped can be reproduced exactly, by setting the limit to the
//! number of steps that it used. To keep results reproducible, threads must not share a budget:
//! charge their steps after each parallel round has finished.

use alloc::string::String;
use alloc::sync::Arc;
use core::cell::Cell;
use core::fmt::Debug;

/// A limit on the total number of steps that all searches for one of the planner's answers may
/// take.
#[derive(Debug, Default)]
pub struct Budget {
    limit: Cell<Option<u64>>,
    used: Cell<u64>,
    ended: Cell<bool>,
    observer: Option<Arc<dyn Observer>>,
}

/// Receives the progress of a search, and can stop it.
pub trait Observer: Debug + Send + Sync {
    /// Whether the search must end at its next step.
    fn is_stopped(&self) -> bool;
    /// Receives what the search is doing, or its best result so far.
    fn report(&self, progress: String);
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
        let is_stopped = self.observer.as_ref().is_some_and(|one| one.is_stopped());
        if self.ended.get() || is_over || is_stopped {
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
        if let Some(observer) = &self.observer {
            observer.report(progress.into());
        }
    }

    /// Sends the progress of the searches to `observer`, and lets it stop them.
    #[must_use]
    pub fn observed_by(mut self, observer: Arc<dyn Observer>) -> Budget {
        self.observer = Some(observer);
        self
    }
}
