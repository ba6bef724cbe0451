//! Limits how often an app that keeps crashing takes capacity from other work.
//!
//! Other work refills the capacity of a crashed task, so each retry would preempt new victims. The
//! app therefore pauses its claim for as long as it has been crashing. It never stops claiming for
//! good, because the cause may be temporary, such as a database that is down.

use super::Service;
use super::backoff::elapsed;
use crate::api::Task;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Wall};

/// A task that has run for this long ends the loop.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(60);
/// The number of crashes in a row from which on the claim pauses.
const CRASHES_MIN: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_secs(30 * 60);
/// A crash that follows the previous one after this time starts a new loop.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60 * 60);

/// Crashes in a row, each soon after the launch. Tasks that ran at the same time count once.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct CrashLoop {
    count: u32,
    first: Wall,
    last: Wall,
}

fn is_stable(task: &Task, now: Now) -> bool {
    let started = task.started_at;
    started.is_some_and(|started| elapsed(started, now) >= STABLE_AFTER)
}

impl Service {
    /// Returns the app's loop after `task` has crashed.
    pub(super) fn crash_loop_after(&self, task: &Task, now: Now) -> Option<CrashLoop> {
        let known = self.crash_loop();
        if task.is_outdated {
            return known;
        }
        if is_stable(task, now) {
            return None;
        }
        Some(match known {
            // The task was not a retry. The second test fails if the clock was set back.
            Some(known) if task.staged_at < known.last && known.last <= now.wall => known,
            Some(known) if self.is_looping(known, now) => CrashLoop {
                count: known.count.saturating_add(1),
                last: now.wall,
                ..known
            },
            _ => CrashLoop {
                count: 1,
                first: now.wall,
                last: now.wall,
            },
        })
    }

    /// Whether the app's tasks have crashed several times in a row.
    pub fn keeps_crashing(&self) -> bool {
        self.crash_loop()
            .is_some_and(|known| known.count >= CRASHES_MIN)
    }

    /// For how much longer the app claims no capacity. It still uses ordinary offers.
    pub(super) fn claim_pause_left(&self, now: Now) -> Duration {
        let Some(known) = self.crash_loop() else {
            return Duration::ZERO;
        };
        let since_last = elapsed(known.last, now);
        let length = elapsed(known.first, now).saturating_sub(since_last);
        let left = length
            .clamp(PAUSE_MIN, PAUSE_MAX)
            .saturating_sub(since_last);
        if known.count < CRASHES_MIN || left.is_zero() || !self.is_looping(known, now) {
            return Duration::ZERO;
        }
        left
    }

    /// Whether the last crash is recent, and no task that was launched since has become stable.
    fn is_looping(&self, known: CrashLoop, now: Now) -> bool {
        let since_last = elapsed(known.last, now);
        if now.wall < known.last || since_last >= FORGOTTEN_AFTER {
            return false;
        }
        let mut tasks = self.tasks.all().values();
        since_last < STABLE_AFTER
            || !tasks.any(|task| task.staged_at >= known.last && is_stable(task, now))
    }
}
