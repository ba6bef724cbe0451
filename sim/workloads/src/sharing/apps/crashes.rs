//! An app whose instance always crashes at once. Batch work refills its capacity after each crash,
//! so the app must stop preempting.

use super::Context;
use crate::sharing::{Verdict, require};
use std::time::Duration;

/// For how long each process of the app runs.
pub(super) const CRASHES_AFTER: Duration = Duration::from_millis(200);

/// From this crash on, the app preempts nothing for [`PAUSE`] after each crash.
const CRASHES_MAX: u32 = 3;
const PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct CrashLoop {
    crashes: u32,
    last_crash_at: Duration,
    /// How often tasks had been preempted for the app at its last crash.
    decisions: u64,
}

impl CrashLoop {
    pub(super) fn on_crash(&mut self, cx: &mut Context<'_>, decisions: u64) {
        if self.crashes + 1 == CRASHES_MAX && decisions > self.decisions && cx.is_calm() {
            cx.probe("sharing.crashing-app-preempted");
        }
        self.crashes += 1;
        self.last_crash_at = cx.now();
        self.decisions = decisions;
    }

    pub(super) fn check(&self, cx: &Context<'_>, decisions: u64) -> Verdict {
        let must_pause = self.crashes >= CRASHES_MAX && cx.now() < self.last_crash_at + PAUSE;
        let is_right = !must_pause || decisions == self.decisions || !cx.is_calm();
        require(is_right, "sharing.preemptions-stop", || {
            let crashes = self.crashes;
            format!("the app has crashed {crashes} times in a row, and preempts again at once")
        })
    }
}
