//! Delays a submission whose named volumes the master has refused to mount.
//!
//! Such a launch uses no retry, and its cause can last. The member would otherwise be launched at
//! each offer. Nothing here is stored.

use super::Queue;
use crate::SubmissionId;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core::time::{Time, doubled};
use tepui_workload::attempts::short_message;

const DELAY_FIRST: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The refusals of one submission since a member has last started.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RefusedMount {
    delays: u32,
    /// The end of the current delay.
    until: Option<Time>,
    why: String,
}

impl Queue {
    /// Starts a delay if `status` says that a member could not mount its volumes.
    pub(super) fn delay_if_refused(&mut self, id: SubmissionId, status: &TaskStatus) {
        let is_refused = status.state == TaskState::Dropped
            && status.reason == Some(Reason::ResourcesUnknown)
            && !self.table[&id].submission().volume_names().is_empty();
        // Members that were launched before a delay do not extend it.
        if !is_refused || self.why_refused(id).is_some() {
            return;
        }
        let refusal = self.refusals.entry(id).or_default();
        refusal.until = Some(self.now.mono + doubled(DELAY_FIRST, refusal.delays, DELAY_MAX));
        refusal.delays = refusal.delays.saturating_add(1);
        refusal.why = short_message(status);
        self.index(id);
    }

    /// The master's message, while the submission is delayed.
    pub(super) fn why_refused(&self, id: SubmissionId) -> Option<&str> {
        let refusal = self.refusals.get(&id)?;
        refusal.until.and(Some(refusal.why.as_str()))
    }

    pub(super) fn next_end_of_delay(&self) -> Option<Time> {
        self.refusals.values().filter_map(|one| one.until).min()
    }

    pub(super) fn end_due_delays(&mut self) {
        let mut due = Vec::new();
        for (id, refusal) in &mut self.refusals {
            if refusal.until.is_some_and(|until| until <= self.now.mono) {
                refusal.until = None;
                due.push(*id);
            }
        }
        for id in due {
            self.index(id);
        }
    }
}
