//! A lower bound for the back-off, from the ends of processes. It needs a run without faults.

use super::Verdict;
use super::truth::Life;
use std::time::Duration;
use tepui_services::{Backoff, Version};

/// The scheduler compares times in whole milliseconds.
const RESOLUTION: Duration = Duration::from_millis(2);

/// The failures of one app.
#[derive(Debug, Default)]
pub(super) struct Streak {
    /// A change that replaces the tasks ends the streak.
    config: Version,
    /// When a task last ended by itself, whether that counts or not.
    ended_at: Option<Duration>,
    /// When the last failure that counts was reported, and the delay after it.
    delay: Option<(Duration, Duration)>,
}

impl Streak {
    pub fn follow(&mut self, config: Version) {
        if std::mem::replace(&mut self.config, config) != config {
            self.delay = None;
        }
    }

    /// A task has ended by itself. `backoff` is `None` if its end may not count. Returns whether
    /// the delay has grown.
    pub fn on_end(&mut self, life: &Life, backoff: Option<Backoff>, now: Duration) -> bool {
        // Tasks that fail together count once.
        let previous = self.ended_at.replace(now);
        let is_retry = previous.is_none_or(|at| life.launched_at > at + RESOLUTION);
        let Some(backoff) = backoff.filter(|_| is_retry && life.ended_at.is_some()) else {
            return false;
        };
        let recent = self.delay.filter(|(at, _)| now - *at < backoff.max);
        let grown = recent.map(|(_, delay)| delay.mul_f64(backoff.factor.to_f64()));
        self.delay = Some((now, grown.unwrap_or(backoff.first).min(backoff.max)));
        grown.is_some()
    }

    pub fn on_launch(&self, now: Duration) -> Verdict {
        match self.delay {
            // The leader's clock may drift.
            Some((at, delay)) if now - at < delay.mul_f64(0.99) => {
                let found = format!(
                    "a launch follows {:?} after a failure; its back-off is {delay:?}",
                    now - at
                );
                Err(("services.failures-delay-launches", found))
            }
            _ => Ok(()),
        }
    }
}
