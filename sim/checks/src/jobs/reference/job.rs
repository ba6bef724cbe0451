//! The reference model of one job: its definition, its results, and the completed runs of its
//! parent jobs.

use super::attempts::Launch;
use super::timetable::{Plan, Start, Timetable};
use super::{ParentResult, Round, Shared};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;
use tepui_jobs::{
    After, Attempt, Cause, Counters, Job, JobName, Outcome, Output, Phase, Record, Skipped, Totals,
};

/// A run of a job that has no result yet. The public fields mean the same as those of
/// [`tepui_jobs::Run`].
#[derive(Debug)]
pub(in crate::jobs) struct OpenRun {
    pub id: u64,
    pub due: Wall,
    pub cause: Cause,
    pub arguments: String,
    pub phase: Phase,
    pub attempts: Vec<Attempt>,
    pub failures: u32,
    pub is_killed: bool,
    /// How many attempts were drained without using a retry.
    pub drains: u32,
    /// The current launch, or `None` while the run is queued.
    pub launch: Option<Launch>,
    /// The ids of all tasks that were launched for this run.
    pub task_ids: Vec<TaskId>,
    /// How many launches in a row never reached an agent.
    pub(super) lost_launches: u32,
    round: Round,
}

#[derive(Debug)]
pub(in crate::jobs) struct JobModel {
    pub job: Arc<Job>,
    pub timetable: Option<Timetable>,
    pub runs: Vec<OpenRun>,
    /// The recorded results, oldest first.
    pub history: Vec<Record>,
    pub counters: Counters,
    pub totals: Totals,
    /// The durations of all successful runs, oldest first.
    pub durations: Vec<Duration>,
    /// To limit its writes, the scheduler may postpone the job's next scheduled times until this
    /// time.
    pub rests_until: i64,
    pub task_ids: BTreeSet<TaskId>,
    /// The task ids of deleted jobs with this name.
    pub previous_ids: BTreeSet<TaskId>,
    /// The latest scheduled time that was consumed, across all schedules that the job has had.
    pub(super) last_due: Option<i64>,
    next_id: u64,
    /// For each parent, the rounds in which it finished with the required result since this job's
    /// last round.
    parent_ends: BTreeMap<JobName, Vec<Round>>,
}

fn count_result(totals: &mut Totals, record: &Record) {
    match record.outcome {
        Outcome::Succeeded => totals.succeeded += record.count,
        Outcome::Failed => totals.failed += record.count,
        Outcome::Missed(_) => totals.missed += record.count,
        Outcome::Skipped(_) => totals.skipped += record.count,
    }
}

impl JobModel {
    pub(super) fn new(job: Arc<Job>, counters: Counters) -> JobModel {
        JobModel {
            job,
            timetable: None,
            runs: Vec::new(),
            history: Vec::new(),
            counters,
            totals: Totals::default(),
            durations: Vec::new(),
            rests_until: 0,
            task_ids: BTreeSet::new(),
            previous_ids: BTreeSet::new(),
            last_due: None,
            next_id: 0,
            parent_ends: BTreeMap::new(),
        }
    }

    /// Replaces the job's definition. `plan` describes the schedule of `job`.
    pub(super) fn replace(&mut self, mut job: Job, plan: Option<Plan>, shared: &mut Shared) {
        let both = self.timetable.zip(plan);
        if both.is_some_and(|(own, posted)| own.is_continued_by(posted)) {
            job.trigger = self.job.trigger.clone();
            if job != *self.job {
                self.define(job, shared);
            }
        } else if job != *self.job {
            let now = shared.wall();
            self.give_up_before(now + 1, Outcome::Skipped(Skipped::Cancelled), shared);
            self.define(job, shared);
            self.begin_schedule(plan, shared);
            // Changing a schedule starts no run, unless the new schedule starts now. So skip the
            // scheduled times that lie in the past.
            if plan.is_some_and(|plan| matches!(plan.start, Start::At(_) | Start::Cron)) {
                self.give_up_before(now, Outcome::Skipped(Skipped::Past), shared);
            }
        }
    }

    pub(super) fn define(&mut self, job: Job, shared: &mut Shared) {
        if job.after != self.job.after && job.after != After::Any {
            self.parent_ends.clear();
        }
        self.parent_ends
            .retain(|name, _| job.trigger.parents().any(|parent| parent == name));
        self.job = Arc::new(job);
        shared.outputs.push(Output::Posted(Arc::clone(&self.job)));
    }

    pub(super) fn has_room(&self, shared: &Shared) -> bool {
        if self.job.concurrent {
            return self.runs.len() < shared.config.open_runs_max;
        }
        self.runs.is_empty() && !shared.has_unwanted_task(&self.job.name)
    }

    pub(super) fn take_ids(&mut self, count: u64) -> u64 {
        self.next_id += count;
        self.next_id - count
    }

    pub(super) fn open(&mut self, due: Wall, cause: Cause) -> &mut OpenRun {
        let not_before = if cause.is_scheduled() { due } else { Wall(0) };
        let id = self.take_ids(1);
        self.runs.push(OpenRun {
            id,
            due,
            cause,
            arguments: String::new(),
            phase: Phase::Queued { not_before },
            attempts: Vec::new(),
            failures: 0,
            drains: 0,
            is_killed: false,
            launch: None,
            task_ids: Vec::new(),
            lost_launches: 0,
            round: Round::from([(self.job.name.clone(), due)]),
        });
        self.runs.last_mut().expect("a run was just added")
    }

    /// Opens a run that is due now. If another run of the job has the same scheduled time, the next
    /// free millisecond is used.
    pub(super) fn open_now(&mut self, cause: Cause, shared: &Shared) -> &mut OpenRun {
        let mut due = shared.wall();
        while self.runs.iter().any(|run| run.due.0 == due)
            || self.history.iter().any(|record| record.due.0 == due)
            || self.timetable.and_then(|all| all.first_from(due)) == Some(due)
        {
            due += 1;
        }
        self.open(Wall(due), cause)
    }

    pub(super) fn close(&mut self, index: usize, outcome: Outcome, shared: &mut Shared) {
        let run = self.runs.remove(index);
        let succeeded = outcome == Outcome::Succeeded;
        let failed = outcome == Outcome::Failed;
        if succeeded
            && let Some(last) = run.attempts.last()
            && let Some((started, end)) = last.started.zip(last.end.as_ref())
        {
            let millis = (end.at.0 - started.0).max(0).unsigned_abs();
            self.durations.push(Duration::from_millis(millis));
        }
        let record = Record {
            id: run.id,
            due: run.due,
            last_due: run.due,
            count: 1,
            cause: run.cause,
            outcome,
            at: shared.now.wall,
            attempts: run.attempts,
        };
        self.record(record, shared);
        if succeeded {
            self.counters.success_count += 1;
            self.counters.errors_since_last_success = 0;
            self.counters.last_success = Some(shared.now.wall);
        } else if failed {
            self.counters.error_count += 1;
            self.counters.errors_since_last_success += 1;
            self.counters.last_error = Some(shared.now.wall);
            self.disable_if_hopeless(shared);
        } else {
            return;
        }
        shared.results.push_back(ParentResult {
            parent: self.job.name.clone(),
            is_success: succeeded || self.job.soft_error,
            is_failure: failed,
            round: run.round,
        });
    }

    fn disable_if_hopeless(&mut self, shared: &mut Shared) {
        let limit = shared.config.disable_after_failures;
        if limit != 0 && self.counters.errors_since_last_success >= limit && !self.job.disabled {
            Arc::make_mut(&mut self.job).disabled = true;
            shared.outputs.push(Output::Disabled(Arc::clone(&self.job)));
        }
    }

    pub(super) fn record(&mut self, record: Record, shared: &mut Shared) {
        count_result(&mut self.totals, &record);
        count_result(&mut shared.metrics.results, &record);
        shared.outputs.push(Output::Ended {
            job: Arc::clone(&self.job),
            record: Arc::new(record.clone()),
        });
        // Consecutive scheduled times that did not run for the same reason share one record.
        if let Some(last) = self.history.last_mut()
            && matches!(record.outcome, Outcome::Missed(_) | Outcome::Skipped(_))
            && last.outcome == record.outcome
            && last.cause.is_scheduled()
            && record.cause.is_scheduled()
            && last.id + last.count == record.id
            && last.last_due < record.due
        {
            *last = Record {
                id: last.id,
                due: last.due,
                count: last.count + record.count,
                ..record
            };
            return;
        }
        self.history.push(record);
        let excess = self.history.len().saturating_sub(shared.results_kept);
        self.history.drain(..excess);
    }

    pub(super) fn on_parent_result(&mut self, result: &ParentResult) {
        let counts = match self.job.after {
            After::Success => result.is_success,
            After::Failure => result.is_failure,
            After::Any => true,
        };
        if counts {
            let ends = self.parent_ends.entry(result.parent.clone()).or_default();
            ends.push(result.round.clone());
        }
    }

    /// How far `parent` has progressed: for each ancestor in the parent's latest round, the latest
    /// run of that ancestor after which the parent has finished. The search through earlier rounds
    /// stops at a round without that ancestor, because the dependency graph has changed there.
    fn reached_by(&self, parent: &JobName) -> Option<Round> {
        let ends = self.parent_ends.get(parent)?;
        let mut reached = ends.last()?.clone();
        for (ancestor, due) in &mut reached {
            let series = ends.iter().rev().map_while(|round| round.get(ancestor));
            *due = *series.chain(ends[0].get(ancestor)).max()?;
        }
        Some(reached)
    }

    /// The parent jobs for which this job is still waiting. A parent is listed if it has not
    /// finished, or if it lags behind another parent: its result stems from an older run of an
    /// ancestor that the two share.
    pub fn missing_parents(&self) -> Vec<JobName> {
        let is_behind = |(ancestor, due): (&JobName, &Wall)| {
            let mut first_ends = self.parent_ends.values().map(|ends| &ends[0]);
            first_ends.any(|round| round.get(ancestor) > Some(due))
        };
        let is_missing = |parent: &&JobName| match self.reached_by(parent) {
            Some(round) => round.iter().any(is_behind),
            None => true,
        };
        let parents = self.job.trigger.parents();
        parents.filter(is_missing).cloned().collect()
    }

    pub(super) fn start_round(&mut self, shared: &mut Shared) {
        if self.parent_ends.is_empty()
            || !self.has_room(shared)
            || !self.missing_parents().is_empty()
        {
            return;
        }
        // For each ancestor job, take the earliest scheduled time that any parent has reached. This
        // job counts as having reached an ancestor's run only if all its parents have.
        let mut round = Round::new();
        for parent in self.parent_ends.keys() {
            for (ancestor, due) in self.reached_by(parent).unwrap_or_default() {
                let least = round.entry(ancestor).or_insert(due);
                *least = due.min(*least);
            }
        }
        self.parent_ends.clear();
        self.open_now(Cause::Parents, shared).round = round;
        self.end_hopeless_runs(shared);
    }
}
