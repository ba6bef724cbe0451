//! Checks the lower and upper bounds of the launch backoff, which are computed from the times at
//! which processes exited. This is only valid in a run without faults.

use super::truth::Life;
use crate::operator::model::Verdict;
use std::time::Duration;
use tepui_apps::{Backoff, Version};

/// The tolerance for rounding, because the scheduler compares times in whole milliseconds.
const RESOLUTION: Duration = Duration::from_millis(2);

/// The consecutive failures of one app.
#[derive(Debug, Default)]
pub(crate) struct Streak {
    /// The configuration that the streak belongs to. A change that replaces the tasks resets the
    /// streak.
    config: Version,
    /// When a task last exited on its own, whether or not that counts as a failure.
    ended_at: Option<Duration>,
    /// When the last failure that increases the backoff was reported, and the resulting delay.
    delay: Option<(Duration, Duration)>,
    /// The configuration that tasks are launched from, and how many of its tasks have exited on
    /// their own.
    active: (Version, i32),
}

impl Streak {
    pub fn follow(&mut self, config: Version, is_held: bool) {
        if !is_held && self.active.0 != config {
            self.active = (config, 0);
        }
        if std::mem::replace(&mut self.config, config) != config {
            self.delay = None;
        }
    }

    /// Records that a task has exited without being killed, and updates the expected launch delay.
    /// Pass `None` as `backoff` if the scheduler might not count this exit as a failure. Returns
    /// whether the delay has grown.
    pub fn on_end(&mut self, life: &Life, backoff: Option<Backoff>, now: Duration) -> bool {
        self.active.1 += 1;
        // Tasks that fail together count as one failure. The delay grows only if this task was
        // launched after the previous exit.
        let previous = self.ended_at.replace(now);
        let is_retry = previous.is_none_or(|at| life.launched_at > at + RESOLUTION);
        if !is_retry || life.ended_at.is_none() {
            return false;
        }
        let Some(backoff) = backoff else {
            return false;
        };
        let recent = self.delay.filter(|(at, _)| now - *at < backoff.max);
        let grown = recent.map(|(_, delay)| delay.mul_f64(backoff.factor.to_f64()));
        self.delay = Some((now, grown.unwrap_or(backoff.first).min(backoff.max)));
        grown.is_some()
    }

    /// Stops enforcing the current delay, because a user's request may reset it at any moment.
    pub fn excuse(&mut self) {
        self.delay = None;
    }

    /// Checks a backoff reset that was sent at `sent_at`. `left` is the remaining delay after its
    /// response.
    pub fn on_reset(&mut self, sent_at: Duration, left: Duration) -> Verdict {
        self.excuse();
        if self.ended_at.is_some_and(|at| at >= sent_at) {
            return Ok(());
        }
        self.active.1 = 0;
        if !left.is_zero() {
            let found = format!("a delay of {left:?} is left after its reset");
            return Err(("services.requests-achieve-their-purpose", found));
        }
        Ok(())
    }

    /// Checks that the remaining delay `left` is no longer than if every exit had counted as a
    /// failure.
    pub fn limit(&self, backoff: Backoff, left: Duration) -> Verdict {
        let ends = self.active.1;
        let most = match ends {
            0 => 0.0,
            _ => backoff.first.as_secs_f64() * backoff.factor.to_f64().powi(ends - 1),
        };
        let most = Duration::from_secs_f64(most.min(backoff.max.as_secs_f64()));
        if left > most + RESOLUTION {
            let found = format!("the delay after {ends} failures is {left:?}, not {most:?}");
            return Err(("services.nothing-is-late", found));
        }
        Ok(())
    }

    pub fn on_launch(&self, now: Duration) -> Verdict {
        match self.delay {
            // Require only 99% of the backoff delay, because the leader's clock may drift by 1%.
            Some((at, delay)) if now - at < delay.mul_f64(0.99) => {
                let found = format!(
                    "a launch follows {:?} after a failure; its backoff is {delay:?}",
                    now - at
                );
                Err(("services.failures-delay-launches", found))
            }
            _ => Ok(()),
        }
    }
}
