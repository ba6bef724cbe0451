//! The status updates of a task, kept for operators and tools.

use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::model::{Reason, TaskStatus};

/// How many statuses of one task are kept. The oldest are dropped first.
pub const STATUSES_MAX: usize = 16;

/// The latest status for each state that a task went through, oldest first. The `data` field is
/// left out, because it is private to the executor and its scheduler. Clones share the list. Most
/// tasks have one or two statuses, so the list has no spare capacity.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct History(Arc<[Arc<TaskStatus>]>);

impl History {
    /// Adds a status. If the last status has the same state, the new one replaces it. Returns
    /// whether the status should be reported as a notice, which is the case if it has a new
    /// state, contains the result of a check, or follows [`Self::note_ahead`].
    pub fn note(&mut self, status: &Arc<TaskStatus>) -> bool {
        let checked = [
            Some(Reason::TaskCheckStatusUpdated),
            Some(Reason::TaskHealthCheckStatusUpdated),
        ];
        let mut is_news = checked.contains(&status.reason);
        let mut status = status.clone();
        if !status.data.is_empty() {
            Arc::make_mut(&mut status).data = Arc::default();
        }
        let kept = match self.0.split_last() {
            Some((last, earlier)) if last.state == status.state => {
                is_news |= last.explains_end() && last.update_id != status.update_id;
                earlier
            }
            _ => {
                is_news = true;
                let dropped = (self.0.len() + 1).saturating_sub(STATUSES_MAX);
                &self.0[dropped..]
            }
        };
        self.0 = kept.iter().cloned().chain([status]).collect();
        assert!(self.0.len() <= STATUSES_MAX, "bounded");
        is_news
    }

    /// Adds a task's last status from its agent's report, before the update itself has arrived.
    pub fn note_ahead(&mut self, status: &TaskStatus) {
        if self.0.last().is_none_or(|last| last.state != status.state) {
            let mut status = status.clone();
            status.update_id = None;
            self.note(&Arc::new(status));
        }
    }

    /// Returns the `verbatim` field of the task's newest status that has one. That field holds the
    /// encoded state of the task's container and checks.
    pub fn verbatim(&self) -> Arc<[u8]> {
        let mut newest = self.0.iter().rev();
        let newest = newest.find(|status| !status.verbatim.is_empty());
        newest
            .map(|status| status.verbatim.clone())
            .unwrap_or_default()
    }

    /// All statuses, oldest first.
    pub fn statuses(&self) -> &[Arc<TaskStatus>] {
        &self.0
    }
}
