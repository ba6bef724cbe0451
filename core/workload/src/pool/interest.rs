//! Decides when offers are requested, suppressed, and for how long they are refused.
//!
//! Unused offers are declined in the step in which they arrive. The master then offers an agent
//! again as soon as it has more free resources. New work needs the declined resources too, so it
//! causes a `REVIVE`.

use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::message::scheduler::Call;
use tepui_core::model::Filters;
use tepui_core::time::Time;

/// The base interval between two `REVIVE` calls. Each `REVIVE` briefly makes the resources of all
/// agents unavailable to other frameworks, so the interval grows with the cluster.
const REVIVE_GAP: Duration = Duration::from_millis(5);
const REVIVE_GAP_PER_AGENT: Duration = Duration::from_micros(10);
const REFUSE_MIN: Duration = Duration::from_secs(5);
const REFUSE_MAX: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Interest {
    is_subscribed: bool,
    /// Whether offers are suppressed. `None` after a subscription, when that is unknown.
    is_suppressed: Option<bool>,
    /// Whether a `REVIVE` must be sent as soon as `gap_end` has passed.
    is_woken: bool,
    wake_at: Option<Time>,
    revived_at: Time,
    /// The earliest time at which the scheduler may send its next `REVIVE` call to the master.
    gap_end: Time,
}

impl Interest {
    pub(super) fn is_subscribed(&self) -> bool {
        self.is_subscribed
    }

    pub(super) fn set_subscribed(&mut self, is_subscribed: bool) {
        *self = Interest {
            is_subscribed,
            ..Interest::default()
        };
    }

    pub(super) fn wake(&mut self) {
        self.is_woken = true;
    }

    pub(super) fn wake_at(&mut self, at: Time) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Returns the filter for declined offers. The longer work has waited, the less often the same
    /// resources are offered again.
    pub(super) fn filters(&self, now: Time) -> Filters {
        Filters {
            refuse: now.since(self.revived_at).clamp(REFUSE_MIN, REFUSE_MAX),
        }
    }

    /// Returns the `REVIVE` or `SUPPRESS` call that is needed now, if any. It must be sent after
    /// the step's `DECLINE` calls.
    pub(super) fn call(&mut self, now: Time, wants_offers: bool, agents: usize) -> Option<Call> {
        if !self.is_subscribed {
            return None;
        }
        let roles = Vec::new();
        if !wants_offers {
            self.is_woken = false;
            self.wake_at = None;
            let was_suppressed = self.is_suppressed.replace(true) == Some(true);
            return (!was_suppressed).then_some(Call::Suppress { roles });
        }
        let is_due = self.wake_at.take_if(|at| *at <= now).is_some();
        self.is_woken |= is_due || self.is_suppressed != Some(false);
        if !self.is_woken || now < self.gap_end {
            return None;
        }
        let agents = u32::try_from(agents).unwrap_or(u32::MAX);
        self.gap_end = now + REVIVE_GAP + REVIVE_GAP_PER_AGENT * agents;
        self.is_woken = false;
        self.is_suppressed = Some(false);
        self.revived_at = now;
        Some(Call::Revive { roles })
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let woken = self.is_woken.then_some(self.gap_end);
        let next = woken.into_iter().chain(self.wake_at).min();
        if self.is_subscribed { next } else { None }
    }
}
