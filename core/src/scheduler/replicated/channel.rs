//! An instance's side of the [directives and reports](crate::message::directives).

use crate::message::directives::{Directives, SchedulerReport};
use crate::time::Time;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How often the logic is asked for its report. A report per step would be too expensive.
const REPORT_EVERY: Duration = Duration::from_millis(250);

/// The master's directives for the current term, and the last report to it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Channel {
    directives: Directives,
    /// Whether the logic has yet to receive `directives`.
    is_new: bool,
    /// The last report on the current connection.
    sent: SchedulerReport,
    report_at: Time,
}

impl Channel {
    pub(super) const fn directives(&self) -> &Directives {
        &self.directives
    }

    /// Call this when a master confirms the term. The directives of the previous master stay until
    /// the new one replaces them, so that a failover interrupts no move.
    pub(super) fn on_lead(&mut self) {
        self.sent = SchedulerReport::default();
        self.report_at = Time::ZERO;
    }

    pub(super) fn on_directives(&mut self, directives: Directives) {
        self.is_new |= directives != self.directives;
        self.directives = directives;
    }

    /// Returns the directives if the logic does not have them yet.
    pub(super) fn take_new(&mut self) -> Option<Directives> {
        if !core::mem::take(&mut self.is_new) {
            return None;
        }
        self.report_at = Time::ZERO;
        Some(self.directives.clone())
    }

    /// When the next report needs a tick. Without directives, the ticks for pings are enough.
    pub(super) fn deadline(&self) -> Option<Time> {
        (!self.directives.evacuations.is_empty()).then_some(self.report_at)
    }

    pub(super) fn is_report_due(&self, now: Time) -> bool {
        !self.is_new && self.report_at <= now
    }

    /// Returns the report if the master does not have it yet.
    pub(super) fn on_report(
        &mut self,
        mut report: SchedulerReport,
        now: Time,
    ) -> Option<SchedulerReport> {
        self.report_at = now + REPORT_EVERY;
        report.truncate();
        if report == self.sent {
            return None;
        }
        self.sent.clone_from(&report);
        Some(report)
    }
}
