//! The rules for a state that was restored from a backup of the masters.
//!
//! A run that was due before the restore may have been made or killed since the backup. So it is
//! *held*: it gets no attempt until a user releases the job. That includes the scheduled times
//! between the backup and the restore. A held run still expires with its window.

use super::Edit;
use crate::{Ending, JobStatus, Missed, OnPreempted, Outcome, Record, Run, Skipped, Trigger};
use tepui_core::time::Wall;

impl JobStatus {
    /// Whether a run waits for a [`crate::Intent::Release`].
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.runs().iter().any(|run| self.holds(run))
    }

    pub(in crate::scheduler) fn holds(&self, run: &Run) -> bool {
        run.is_queued() && self.may_have_run(run.due)
    }

    fn may_have_run(&self, due: Wall) -> bool {
        self.held_through.is_some_and(|through| due <= through)
    }

    /// Whether the restore has lost the real result of this run. The job's children may already
    /// have run for that result.
    pub(super) fn has_lost_result(&self, record: &Record) -> bool {
        let end = record.attempts.last().and_then(|last| last.end.as_ref());
        self.may_have_run(record.due) && end.is_some_and(|end| end.how == Ending::Lost)
    }

    /// Whether this is the temporary job of `tepui run -- COMMAND`. Its command must never start
    /// twice, and its caller has given up, so a held run ends at once.
    pub(super) fn is_one_off(&self) -> bool {
        let job = &self.job;
        job.trigger == Trigger::Manual && job.retries == 0 && job.on_preempted == OnPreempted::Fail
    }
}

/// A result with a message of its own. This uses no new variant, because the previous release must
/// be able to read it during an upgrade.
fn missed(why: &str) -> Outcome {
    Outcome::Missed(Missed::NoOffer(why.into()))
}

/// The result of a held run that ends without a release.
pub(super) fn lost() -> Outcome {
    missed("lost in a restore of the masters: it may have run since their backup")
}

/// The result of a scheduled time that expires behind a held run.
pub(super) fn blocked() -> Outcome {
    missed("an earlier run was held after a restore of the masters")
}

impl Edit<'_> {
    pub(in crate::scheduler) fn release(&mut self) {
        self.status.state.released = self.status.held_through.take();
    }

    /// Skips the scheduled times that would be held next, once the held run has been killed.
    pub(super) fn cancel_held_times(&mut self) {
        if let Some(through) = self.status.held_through {
            self.skip_before(Wall(through.0.saturating_add(1)), Skipped::Cancelled);
        }
    }
}
