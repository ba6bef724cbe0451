//! Delays launches after failures.

use super::crash_loop::CrashLoop;
use super::{Context, Service, Shared, Timer};
use crate::api::{Failure, Task};
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Time, Wall};

/// The maximum number of characters of a status message that are stored.
const MESSAGE_MAX: usize = 2_000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Delay {
    length: Duration,
    failed_at: Wall,
    /// When the delay expires. This is not stored: a new leader computes it from `length` and
    /// `failed_at`.
    #[serde(skip)]
    end: Time,
    #[serde(default)]
    crash_loop: Option<CrashLoop>,
}

impl Delay {
    /// Returns the stored fields: the length of the delay, and the time of the failure.
    pub(super) fn stored(self) -> (Duration, Wall) {
        (self.length, self.failed_at)
    }
}

/// For `#[serde(with)]`: serializes a delay together with the time at which it expires, which a
/// flight recording needs.
pub(super) mod with_end {
    use super::Delay;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(delay: &Option<Delay>, to: S) -> Result<S::Ok, S::Error> {
        delay.map(|delay| (delay, delay.end)).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Delay>, D::Error> {
        let read = Option::deserialize(from)?;
        Ok(read.map(|(delay, end)| Delay { end, ..delay }))
    }
}

/// The time since `then`; zero if the clock was set back.
pub(super) fn elapsed(then: Wall, now: Now) -> Duration {
    Duration::from_millis(now.wall.0.saturating_sub(then.0).max(0).unsigned_abs())
}

impl Service {
    /// Returns how long the next launch must still wait because earlier tasks failed (the backoff).
    ///
    /// Zero means that the app may launch now.
    pub(super) fn delay_left(&self, now: Now) -> Duration {
        // The next launch is a canary of the new version, which need not wait for a backoff that
        // the previous version caused.
        if self.awaits_approval() && !self.is_refilling && self.is_previous_delayed(now) {
            return Duration::ZERO;
        }
        self.whole_delay_left(now)
    }

    /// Whether a backoff is running that was caused by a task of an earlier configuration.
    pub(super) fn is_previous_delayed(&self, now: Now) -> bool {
        let Some((failure, config)) = self.last_failure.as_ref().zip(self.config()) else {
            return false;
        };
        failure.version < config && !self.whole_delay_left(now).is_zero()
    }

    pub(super) fn crash_loop(&self) -> Option<CrashLoop> {
        self.delay?.crash_loop
    }

    /// Like [`Self::delay_left`], but also for a backoff that canaries need not wait for.
    pub(super) fn whole_delay_left(&self, now: Now) -> Duration {
        let left = self.delay.map(|delay| delay.end.since(now.mono));
        left.unwrap_or_default()
    }

    /// Whether launches were delayed at `time` or later.
    pub(super) fn was_delayed_since(&self, time: Time) -> bool {
        self.delay.is_some_and(|delay| delay.end >= time)
    }

    /// Continues a stored launch backoff under a new leader, and sets a timer for the time that is
    /// left of it. The end is recomputed from the wall clock, because monotonic times do not carry
    /// over between leaders.
    pub(super) fn restore_delay(&mut self, delay: Option<Delay>, now: Now, shared: &mut Shared) {
        let Some(mut delay) = delay else { return };
        let left = delay.length.saturating_sub(elapsed(delay.failed_at, now));
        delay.end = now.mono + left;
        self.delay = Some(delay);
        if !left.is_zero() {
            shared.timers.set(Timer::Delay(self.id.clone()), delay.end);
        }
    }

    /// Ends the backoff, so that the next launch can happen immediately.
    pub fn reset_delay(&mut self, cx: &mut Context<'_>) {
        if self.delay.take().is_some() {
            self.wake();
            self.store(cx);
        }
    }

    /// Requests offers again, because ones that were declined earlier may fit now.
    pub fn wake(&mut self) {
        self.is_woken = true;
    }

    /// Delays the app's next launch after `task` exited unexpectedly, so that a crashing app is not
    /// relaunched in a tight loop. Each failed retry lengthens the delay. The caller must store the
    /// service.
    pub(super) fn back_off(&mut self, task: &Task, cx: &mut Context<'_>) {
        let Some(backoff) = self.active.as_ref().map(|active| active.app.backoff) else {
            return;
        };
        let now = cx.now;
        // After a long time without failures, the backoff starts from its first value again.
        let is_recent = |delay: &Delay| {
            elapsed(delay.failed_at, now) <= delay.length.saturating_add(backoff.max)
        };
        let length = match self.delay.filter(is_recent) {
            // The task was launched before the last failure, so it was not a retry and does not
            // lengthen the delay. Otherwise the loss of one rack would delay a large app for
            // minutes.
            Some(delay) if task.staged_at < delay.failed_at => {
                // If the current launch delay has not expired yet, leave it unchanged: it already
                // covers this failure.
                if now.mono < delay.end {
                    return;
                }
                delay.length.min(backoff.max)
            }
            previous => backoff.next(previous.map(|delay| delay.length)),
        };
        self.delay = Some(Delay {
            length,
            failed_at: now.wall,
            end: now.mono + length,
            crash_loop: self.crash_loop_after(task, now),
        });
        cx.set_timer(Timer::Delay(self.id.clone()), length);
    }

    /// Records `task` as the app's last failure. The caller must store the service.
    ///
    /// Users see the record, with `message` as the cause, after the task itself is gone.
    pub(super) fn record_failure(&mut self, task: &Task, message: &str, now: Now) {
        self.last_failure = Some(Arc::new(Failure {
            task_id: task.id.clone(),
            state: task.reported,
            message: shortened(message),
            host: task.agent.hostname.clone(),
            agent_id: task.agent.id.clone(),
            version: task.definition.version,
            at: now.wall,
            started_at: Some(task.started_at.unwrap_or(task.staged_at)),
        }));
    }
}

/// Truncates `message` to `MESSAGE_MAX` characters, because a task could make it arbitrarily long.
pub(super) fn shortened(message: &str) -> String {
    message.chars().take(MESSAGE_MAX).collect()
}
