//! Determines the moments at which the leader's timeouts can be checked, even in runs with faults.
//!
//! All times come from the leader's own clocks, so the checks need no tolerance for clock drift.

use std::time::Duration;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::{Now, Time};
use tepui_sim::replicated::Context;

/// The minimum time between two checks of the leading scheduler's timeouts.
const EXAMINED_EVERY: Duration = Duration::from_millis(250);
/// If the wall clock and the monotonic clock diverge by more than this in one step, the wall clock
/// has jumped.
const JUMP_MIN_MILLIS: i64 = 50;

/// The state of one leader's term. Reset it to the default for each new leader.
#[derive(Debug, Default)]
pub(crate) struct Tenure {
    /// Since when the leader has been subscribed without an interruption.
    pub subscribed_at: Option<Time>,
    /// When the leader's wall clock last jumped.
    pub jumped_at: Option<Time>,
    previous: Option<Now>,
    examined_at: Time,
}

impl Tenure {
    /// Returns whether timeouts should be checked now, which requires that the leader reports
    /// nothing as due, and has released all its calls and outputs. Call this after each step.
    pub fn on_step<L: Replicated>(&mut self, cx: &Context<'_, L>, leader: &L, now: Now) -> bool {
        if let Some(previous) = self.previous.replace(now) {
            let passed = now.mono.since(previous.mono).as_millis() as i64;
            if (now.wall.0 - previous.wall.0 - passed).abs() > JUMP_MIN_MILLIS {
                self.jumped_at = Some(now.mono);
            }
        }
        if !cx.is_subscribed() {
            self.subscribed_at = None;
            return false;
        }
        self.subscribed_at.get_or_insert(now.mono);
        if now.mono.since(self.examined_at) < EXAMINED_EVERY || !cx.is_stored() {
            return false;
        }
        if leader.deadline().is_some_and(|at| at <= now.mono) {
            return false;
        }
        self.examined_at = now.mono;
        true
    }

    /// For how long the leader has been subscribed.
    pub fn subscribed_for(&self, now: Now) -> Duration {
        match self.subscribed_at {
            Some(at) => now.mono.since(at),
            None => Duration::ZERO,
        }
    }
}
