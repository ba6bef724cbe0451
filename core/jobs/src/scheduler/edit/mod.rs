//! The rules for one job: scheduled times (`due`), attempts (`attempts`), parents (`rounds`),
//! results (`results`) and held runs (`restored`). Nothing here accesses another job or an index.

mod attempts;
mod due;
mod restored;
mod results;
mod rounds;

pub(super) use due::{next_wake, ready_runs};
pub(super) use rounds::ParentResult;

use super::{Metrics, Step};
use crate::api::run::Round;
use crate::schedule::{Calendar, Zones};
use crate::{After, Cause, Config, Job, JobStatus, Output, Phase, Run, Skipped, Trigger};
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::FrameworkId;
use tepui_core::time::Wall;

/// How many consecutive milliseconds are tried to find an unused scheduled time for a manual or
/// dependent run.
const DUE_TRIES_MAX: i64 = 256;

/// The settings and scheduler state that are needed to change the state of one job.
pub(super) struct EditContext<'a> {
    pub(super) config: &'a Config,
    pub(super) now: Wall,
    /// When the current subscription began.
    pub(super) subscribed: Option<Wall>,
    pub(super) framework_id: Option<&'a FrameworkId>,
    /// Whether a task of this job that belongs to no open run is still running.
    pub(super) is_blocked: bool,
    /// How many results the job keeps.
    pub(super) history: usize,
    pub(super) why_no_offer: &'a dyn Fn() -> String,
    pub(super) volumes: &'a tepui_workload::KnownVolumes,
}

/// Mutable access to one job during a step.
pub(super) struct Edit<'a> {
    pub(super) status: &'a mut JobStatus,
    pub(super) context: EditContext<'a>,
    pub(super) step: &'a mut Step,
    pub(super) metrics: &'a mut Metrics,
    pub(super) results: &'a mut VecDeque<ParentResult>,
    pub(super) history_bytes: &'a mut u64,
}

impl Edit<'_> {
    /// Opens, skips and closes runs as the current time and the job's state require.
    pub(super) fn advance(&mut self) {
        // Handle the scheduled times before closing queued runs. A time that expired while a queued
        // run blocked it is recorded with the reason why that run could not start, so the run must
        // still be open.
        self.spend_due_times();
        // Repeat until no more runs are closed: a run that is closed as failed may disable the job,
        // and the job's other queued runs must then be closed too.
        while self.close_queued_runs() {
            self.spend_due_times();
        }
        self.start_round();
    }

    /// Replaces the job's definition with `job`. If the new schedule continues the old one, the job
    /// keeps its position in the schedule.
    pub(super) fn redefine(&mut self, mut job: Arc<Job>, zones: &mut Zones) {
        let old = Arc::clone(&self.status.job);
        let schedules = old.trigger.schedule().zip(job.trigger.schedule());
        let is_continued = schedules.zip(self.status.position()).is_some_and(
            |((own, posted), (calendar, cursor))| calendar.is_continued_by(own, cursor, posted),
        );
        if is_continued && job.trigger != old.trigger {
            Arc::make_mut(&mut job).trigger = old.trigger.clone();
        }
        if job == old {
            return;
        }
        if !is_continued {
            self.cancel_due_times();
        }
        self.set_job(job);
        if !is_continued {
            self.begin_schedule(zones);
            // Editing a schedule must not start a run for a time that has just passed, because the
            // job may already have run for this period under its previous schedule. The exception
            // is a schedule without a start, whose first run is meant to start when it is posted.
            let schedule = self.status.job.trigger.schedule();
            if !schedule.is_some_and(crate::Schedule::starts_at_post) {
                self.skip_before(self.context.now, Skipped::Past);
            }
        }
    }

    /// Replaces this job's trigger with that of its parent job, which is being deleted. The job
    /// then either depends on the parent's own parents, or continues the parent's schedule from
    /// where the parent stopped.
    pub(super) fn inherit(&mut self, parent: &JobStatus) {
        self.set_trigger(parent.job.trigger.clone());
        self.status.calendar = parent.calendar.clone();
        self.status.state.cursor = parent.state.cursor.clone();
    }

    pub(super) fn set_trigger(&mut self, trigger: Trigger) {
        let job = Job::clone(&self.status.job);
        self.set_job(Arc::new(Job { trigger, ..job }));
    }

    pub(super) fn set_disabled(&mut self, disabled: bool) {
        if self.status.job.disabled != disabled {
            let job = Job::clone(&self.status.job);
            self.set_job(Arc::new(Job { disabled, ..job }));
        }
    }

    fn set_job(&mut self, job: Arc<Job>) {
        // Drop the recorded results of the parents if the job now requires a different result. A
        // parent's success must not start a job that now waits for failures, nor the reverse.
        let is_still_required = job.after == self.status.job.after || job.after == After::Any;
        let marks = &mut self.status.state.marks;
        marks.retain(|parent, _| is_still_required && job.trigger.has_parent(parent));
        self.step.emit(Output::Posted(Arc::clone(&job)));
        self.status.job = job;
    }

    /// Starts the job's schedule from its beginning. If the job's definition has no schedule,
    /// clears the state of the previous one.
    pub(super) fn begin_schedule(&mut self, zones: &mut Zones) {
        let now = self.context.now;
        let schedule = self.status.job.trigger.schedule();
        let calendar = schedule.map(|schedule| Calendar::load(schedule, now, 0, zones));
        let state = &mut self.status.state;
        state.cursor = calendar.as_ref().map(|calendar| {
            let mut cursor = calendar.begin();
            // Skip the times that the previous schedule has covered, so that they do not run again.
            if let Some(last) = state.last_due {
                calendar.spend_before(&mut cursor, Wall(last.0.saturating_add(1).min(now.0)));
            }
            cursor
        });
        self.status.calendar = calendar;
        self.skip_past();
    }

    /// Opens a run that a user has requested. Returns its id and its scheduled time.
    pub(super) fn open_manual(&mut self, arguments: String) -> (u64, Wall) {
        let due = self.free_due_time();
        let run = self.open(due, Cause::Manual, Round::new());
        run.arguments = arguments;
        (run.id, due)
    }

    fn open(&mut self, due: Wall, cause: Cause, round: Round) -> &mut Run {
        let id = self.take_ids(1);
        let state = &mut self.status.state;
        let inherited = state.inherited_ids;
        // A scheduled run must not start before its scheduled time, even if the clock is set back
        // or the next leader's clock is behind.
        let not_before = if cause.is_scheduled() { due } else { Wall(0) };
        state.runs.push(Run {
            id,
            due,
            cause,
            arguments: String::new(),
            phase: Phase::Queued { not_before },
            attempts: Vec::new(),
            failures: 0,
            is_killed: false,
            next_task: if due <= inherited.due {
                inherited.numbers
            } else {
                0
            },
            drops: 0,
            reported: None,
            agent_limit: None,
            framework_id: None,
            reached_agent: false,
            counted_agent: None,
            round,
            preemptions: 0,
        });
        state.runs.last_mut().expect("a run was just added")
    }

    fn take_ids(&mut self, count: u64) -> u64 {
        let first = self.status.state.next_run;
        self.status.state.next_run = first.saturating_add(count);
        first
    }

    /// Returns the scheduled time for a manual or dependent run: the current time, or a slightly
    /// later one if another run already uses it. The time must be unique, because task ids contain
    /// it.
    fn free_due_time(&self) -> Wall {
        let status = &*self.status;
        let is_taken = |due: Wall| {
            let is_due = |calendar: &Calendar| calendar.due_times(due).next() == Some(due);
            status.runs().iter().any(|run| run.due == due)
                || status.history().any(|record| record.due == due)
                || status.calendar().is_some_and(is_due)
        };
        let now = self.context.now;
        let mut times = (0..DUE_TRIES_MAX).map(|later| Wall(now.0.saturating_add(later)));
        times.find(|due| !is_taken(*due)).unwrap_or(now)
    }

    /// Whether a run may be opened for a scheduled time. Late runs start one at a time, even for a
    /// concurrent job. A late run of a concurrent job does not wait for the job's other runs,
    /// because that would also delay all later scheduled times.
    fn can_open_scheduled_run(&self, is_late: bool) -> bool {
        let mut runs = self.status.runs().iter();
        self.can_open_run() && !(is_late && runs.any(|run| run.cause == Cause::CatchUp))
    }

    /// Whether another run may be opened.
    fn can_open_run(&self) -> bool {
        let open = self.status.state.runs.len();
        if self.status.job.concurrent {
            open < self.context.config.open_runs_max
        } else {
            open == 0 && !self.context.is_blocked
        }
    }
}

pub(super) fn later(at: Wall, by: Duration) -> Wall {
    Wall(at.0.saturating_add(millis(by)))
}

fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}
