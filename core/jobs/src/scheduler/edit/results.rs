//! Records the result of a run: adds it to the job's history and counters, and passes it to the
//! jobs that depend on this job.

use super::{Edit, ParentResult};
use crate::api::run::Round;
use crate::schedule::Spent;
use crate::scheduler::storage;
use crate::{Attempt, Cause, Job, Outcome, Output, Record};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::discriminant;

/// How many durations the statistics are based on. The number is small, because all durations are
/// stored again with each change of the job.
const DURATIONS_MAX: usize = 32;

impl Edit<'_> {
    /// Removes the run `id` from the job's open runs, and records `outcome` as its result. Does
    /// nothing if that run is not open.
    pub(super) fn close(&mut self, id: u64, outcome: Outcome) {
        let state = &mut self.status.state;
        let Some(index) = state.runs.iter().position(|run| run.id == id) else {
            return;
        };
        let mut run = state.runs.remove(index);
        let duration = run.attempts.last().and_then(Attempt::duration);
        if let (Outcome::Succeeded, Some(duration)) = (&outcome, duration) {
            if state.durations.len() == DURATIONS_MAX {
                state.durations.pop_front();
            }
            state
                .durations
                .push_back(super::millis(duration).unsigned_abs());
        }
        if run.cause != Cause::Parents {
            run.round.insert(self.status.job.name.clone(), run.due);
        }
        let record = Record {
            id,
            due: run.due,
            last_due: run.due,
            count: 1,
            cause: run.cause,
            outcome,
            at: self.context.now,
            attempts: run.attempts,
        };
        self.record(record, run.round);
    }

    /// Records a successful run without launching a task.
    pub(in crate::scheduler) fn mark_success(&mut self) {
        let (id, _) = self.open_manual(alloc::string::String::new());
        self.close(id, Outcome::Succeeded);
    }

    /// Records a single result for a series of scheduled times that had no run.
    pub(super) fn record_unstarted(&mut self, spent: Spent, outcome: Outcome) {
        let record = Record {
            id: self.take_ids(spent.count),
            due: spent.first,
            last_due: spent.last,
            count: spent.count,
            cause: Cause::Schedule,
            outcome,
            at: self.context.now,
            attempts: Vec::new(),
        };
        self.record(record, Round::new());
    }

    fn record(&mut self, record: Record, round: Round) {
        let state = &mut self.status.state;
        state.totals.add(&record.outcome, record.count);
        self.metrics.results.add(&record.outcome, record.count);
        if record.cause.is_scheduled() {
            state.resolved = state.resolved.saturating_add(record.count);
        }
        let record = Arc::new(record);
        self.add_to_history(&record);
        self.step.emit(Output::Ended {
            job: Arc::clone(&self.status.job),
            record: Arc::clone(&record),
        });
        match record.outcome {
            Outcome::Succeeded => self.count(true, Some(round)),
            Outcome::Failed if self.status.has_lost_result(&record) => self.count(false, None),
            Outcome::Failed => self.count(false, Some(round)),
            Outcome::Missed(_) | Outcome::Skipped(_) => {}
        }
    }

    /// Without a `round`, the job's children do not get the result.
    fn count(&mut self, succeeded: bool, round: Option<Round>) {
        let counters = &mut self.status.state.counters;
        if succeeded {
            counters.success_count = counters.success_count.saturating_add(1);
            counters.errors_since_last_success = 0;
            counters.last_success = Some(self.context.now);
        } else {
            counters.error_count = counters.error_count.saturating_add(1);
            counters.errors_since_last_success =
                counters.errors_since_last_success.saturating_add(1);
            counters.last_error = Some(self.context.now);
        }
        let job = &self.status.job;
        if let Some(round) = round {
            self.results.push_back(ParentResult {
                parent: job.name.clone(),
                succeeded,
                is_soft: job.soft_error,
                round,
            });
        }
        let limit = self.context.config.disable_after_failures;
        if limit > 0 && counters.errors_since_last_success >= limit && !job.disabled {
            self.status.job = Arc::new(Job {
                disabled: true,
                ..Job::clone(job)
            });
            let job = Arc::clone(&self.status.job);
            self.step.emit(Output::Disabled(job));
        }
    }

    fn add_to_history(&mut self, record: &Arc<Record>) {
        let status = &mut *self.status;
        let name = &status.job.name;
        // Merge consecutive results that have the same reason, so that a long series of skipped
        // times does not push the real runs out of the history.
        if let Some(last) = status.history.back_mut()
            && continues(last, record)
        {
            *self.history_bytes -= storage::cost_of(name, last);
            *last = Arc::new(Record {
                id: last.id,
                due: last.due,
                count: last.count + record.count,
                ..Record::clone(record)
            });
            *self.history_bytes += storage::cost_of(name, last);
            storage::put_record(name, status.state.records - 1, last, self.step);
            return;
        }
        storage::put_record(name, status.state.records, record, self.step);
        *self.history_bytes += storage::cost_of(name, record);
        status.state.records += 1;
        status.history.push_back(Arc::clone(record));
        while status.history.len() > self.context.history {
            let oldest = status.state.records - status.history.len() as u64;
            storage::delete_record(name, oldest, self.step);
            let removed = status.history.pop_front();
            *self.history_bytes -= removed.map_or(0, |one| storage::cost_of(name, &one));
        }
    }
}

/// Whether `next` covers the scheduled times right after those of `last`, with the same reason for
/// not running.
fn continues(last: &Record, next: &Record) -> bool {
    let is_same = match (&last.outcome, &next.outcome) {
        (Outcome::Missed(one), Outcome::Missed(other)) => discriminant(one) == discriminant(other),
        (Outcome::Skipped(one), Outcome::Skipped(other)) => one == other,
        _ => false,
    };
    let are_due_times = last.cause.is_scheduled() && next.cause.is_scheduled();
    let is_next = last.id.checked_add(last.count) == Some(next.id) && last.last_due < next.due;
    is_same && are_due_times && is_next
}
