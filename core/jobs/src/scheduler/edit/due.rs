//! Turns scheduled times into runs and results.
//!
//! A scheduled time that cannot start yet is not stored as a run: the calendar's cursor just does
//! not move past it. So a job that is far behind needs no more memory than one that is on time.

use super::{Edit, later, millis, restored};
use crate::api::run::Round;
use crate::schedule::Spent;
use crate::{CatchUp, Cause, Job, JobStatus, Missed, Outcome, Phase, Run, Skipped};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::time::Wall;

/// The smallest effective epsilon. An epsilon of zero could never be met.
const EPSILON_MIN: Duration = Duration::from_secs(1);
/// A run that was created within the job's epsilon may be launched up to this long after epsilon
/// has passed. The guarantee allows 5 s, and the remaining time is for the agent to start the
/// command.
const LAUNCH_MARGIN: Duration = Duration::from_secs(3);

/// The shortest interval between two batches of a job's scheduled times. It limits the writes that
/// a very short period causes.
const OPEN_GAP: Duration = Duration::from_millis(100);
const SKIP_GAP: Duration = Duration::from_secs(1);

fn epsilon(job: &Job) -> Duration {
    job.epsilon.max(EPSILON_MIN)
}

/// The last time at which the run may be launched; `None` if it waits without a limit.
fn launch_deadline(status: &JobStatus, run: &Run) -> Option<Wall> {
    if !run.cause.is_scheduled() || run.is_repeated() {
        return None;
    }
    let job = &status.job;
    let due = match job.catch_up {
        CatchUp::Never if run.cause == Cause::Schedule => run.due,
        // Only the latest missed time runs late. So this run expires once the following scheduled
        // time is missed too, which then replaces it.
        CatchUp::One => {
            let from = Wall(run.due.0.saturating_add(1));
            status.calendar()?.due_times(from).next()?
        }
        CatchUp::Never | CatchUp::All => return None,
    };
    Some(later(due, job.epsilon.saturating_add(LAUNCH_MARGIN)))
}

/// Returns the runs that wait for nothing but an offer.
pub(in crate::scheduler) fn ready_runs(
    status: &JobStatus,
    now: Wall,
    is_blocked: bool,
) -> impl Iterator<Item = &Run> {
    let runs = status.runs();
    let allowed = if status.job.concurrent {
        runs.len()
    } else if !is_blocked && runs.iter().all(Run::is_queued) {
        // Runs must not overlap, so only the oldest may start.
        1
    } else {
        0
    };
    runs.iter().take(allowed).filter(move |run| {
        let is_time = matches!(run.phase, Phase::Queued { not_before } if not_before <= now);
        is_time && !status.holds(run) && launch_deadline(status, run).is_none_or(|last| now <= last)
    })
}

/// Returns the next time at which the job's state changes without any input, only because time has
/// passed. After [`Edit::advance`], that time is later than `now`.
pub(in crate::scheduler) fn next_wake(
    status: &JobStatus,
    now: Wall,
    has_spent: bool,
) -> Option<Wall> {
    let job = &status.job;
    let after = |at: Wall| Wall(at.0.saturating_add(1));
    let of_runs = status.runs().iter().flat_map(|run| match run.phase {
        Phase::Queued { not_before } => [
            Some(not_before).filter(|at| *at > now),
            launch_deadline(status, run).map(after),
        ],
        _ => [None, None],
    });
    let of_schedule = status.next_run().and_then(|next| {
        let at = match job.catch_up {
            _ if next > now => next,
            CatchUp::Never => after(later(next, epsilon(job))),
            CatchUp::One => after(later(status.next_runs().nth(1)?, epsilon(job))),
            CatchUp::All => return None,
        };
        let gap = match (has_spent, next <= now || job.disabled) {
            (false, _) => Duration::from_millis(1),
            (true, false) => OPEN_GAP,
            (true, true) => SKIP_GAP,
        };
        Some(at.max(later(now, gap)))
    });
    of_runs.flatten().chain(of_schedule).min()
}

impl Edit<'_> {
    /// Records a result for each scheduled time that is too late to run, and opens runs for the
    /// other ones while the job allows more runs.
    pub(super) fn spend_due_times(&mut self) {
        let now = self.context.now;
        if self.status.next_run().is_none_or(|next| next > now) {
            return;
        }
        if self.status.job.disabled {
            self.skip_before(Wall(now.0.saturating_add(1)), Skipped::Disabled);
            return;
        }
        self.give_up_late_times();
        while let Some(due) = self.status.next_run().filter(|next| *next <= now) {
            let is_late = due < self.late_before();
            if !self.can_open_scheduled_run(is_late) {
                break;
            }
            let status = &mut *self.status;
            if let (Some(calendar), Some(cursor)) = (&status.calendar, &mut status.state.cursor) {
                calendar.spend_one(cursor);
            }
            status.state.spent += 1;
            status.state.last_due = Some(due);
            let cause = if is_late {
                Cause::CatchUp
            } else {
                Cause::Schedule
            };
            self.open(due, cause, Round::new());
        }
    }

    /// Skips the scheduled times that were already too far in the past to run when the schedule was
    /// submitted.
    pub(super) fn skip_past(&mut self) {
        if let Some(until) = self.given_up_before() {
            self.skip_before(until, Skipped::Past);
        }
    }

    /// Skips the job's scheduled times that are already due but are still waiting for an earlier
    /// run to finish. Called when the job's schedule is replaced.
    pub(super) fn cancel_due_times(&mut self) {
        let until = Wall(self.context.now.0.saturating_add(1));
        self.skip_before(until, Skipped::Cancelled);
    }

    /// Ends the queued runs that can no longer be launched. Returns whether there were any.
    pub(super) fn close_queued_runs(&mut self) -> bool {
        let status = &*self.status;
        let now = self.context.now;
        let is_over = |run: &&Run| {
            let is_late = || launch_deadline(status, run).is_some_and(|last| last < now);
            let is_lost = status.holds(run) && status.is_one_off();
            run.is_queued() && (status.job.disabled || run.is_killed || is_lost || is_late())
        };
        let over: Vec<_> = self
            .status
            .runs()
            .iter()
            .filter(is_over)
            .map(|run| (run.id, self.why_not_launched(run)))
            .collect();
        let has_any = !over.is_empty();
        for (id, outcome) in over {
            self.close(id, outcome);
        }
        has_any
    }

    fn why_not_launched(&self, run: &Run) -> Outcome {
        let job = &self.status.job;
        if run.is_repeated() {
            Outcome::Failed
        } else if run.is_killed {
            Outcome::Skipped(Skipped::Cancelled)
        } else if job.disabled {
            Outcome::Skipped(Skipped::Disabled)
        } else if self.status.holds(run) {
            restored::lost()
        } else if run.drops > 0 {
            Outcome::Missed(Missed::LaunchLost)
        } else if run.due < self.leaderless_before() {
            Outcome::Missed(Missed::NoLeader)
        } else if job.concurrent {
            Outcome::Missed(Missed::NoOffer((self.context.why_no_offer)()))
        } else {
            self.obstacle()
        }
    }

    fn give_up_late_times(&mut self) {
        let Some(until) = self.given_up_before() else {
            return;
        };
        if let Some(spent) = self.spend_before(until.min(self.leaderless_before())) {
            self.record_unstarted(spent, Outcome::Missed(Missed::NoLeader));
        }
        if let Some(spent) = self.spend_before(until) {
            self.record_unstarted(spent, self.obstacle());
        }
    }

    /// Returns the outcome that explains why the job cannot start another run.
    fn obstacle(&self) -> Outcome {
        let runs = self.status.runs();
        let has_begun = |run: &Run| !run.is_queued() || run.is_repeated();
        if self.status.has_unreachable_run() {
            Outcome::Skipped(Skipped::Unreachable)
        } else if self.status.is_held() {
            restored::blocked()
        } else if self.context.is_blocked || runs.iter().any(has_begun) {
            Outcome::Skipped(Skipped::StillRunning)
        } else if runs.is_empty() {
            // No run was waiting for an offer, so the scheduled time was missed because the
            // scheduler's process was paused or its clock jumped.
            Outcome::Missed(Missed::NoLeader)
        } else {
            Outcome::Missed(Missed::NoOffer((self.context.why_no_offer)()))
        }
    }

    /// Returns the cutoff for lateness: scheduled times before it lie more than the job's epsilon
    /// in the past.
    fn late_before(&self) -> Wall {
        let epsilon = millis(epsilon(&self.status.job));
        Wall(self.context.now.0.saturating_sub(epsilon))
    }

    /// Returns a cutoff: scheduled times before it were already too late to run when the scheduler
    /// subscribed to the current master.
    fn leaderless_before(&self) -> Wall {
        let epsilon = millis(epsilon(&self.status.job));
        let since = self.context.subscribed;
        Wall(since.map_or(i64::MAX, |since| since.0.saturating_sub(epsilon)))
    }

    /// Returns the cutoff before which scheduled times never run, according to the job's catch-up
    /// policy. `None` if the policy gives up none of them.
    fn given_up_before(&self) -> Option<Wall> {
        match self.status.job.catch_up {
            CatchUp::Never => Some(self.late_before()),
            CatchUp::One => {
                let (calendar, cursor) = self.status.position()?;
                let late = calendar.spend_before(&mut cursor.clone(), self.late_before())?;
                Some(late.last)
            }
            CatchUp::All => None,
        }
    }

    pub(super) fn skip_before(&mut self, until: Wall, why: Skipped) {
        if let Some(spent) = self.spend_before(until) {
            self.record_unstarted(spent, Outcome::Skipped(why));
        }
    }

    fn spend_before(&mut self, until: Wall) -> Option<Spent> {
        let state = &mut self.status.state;
        let calendar = self.status.calendar.as_ref()?;
        let spent = calendar.spend_before(state.cursor.as_mut()?, until)?;
        state.spent = state.spent.saturating_add(spent.count);
        state.last_due = Some(spent.last);
        Some(spent)
    }
}
