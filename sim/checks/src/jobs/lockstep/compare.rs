//! Compares all user-visible state of the scheduler with the reference model.

use super::{Lockstep, RULES};
use crate::jobs::reference::{JobModel, NO_OFFER, OpenRun, Plan};
use crate::jobs::words::time;
use crate::jobs::{Broken, require};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Wall;
use tepui_jobs::{
    Activity, Ending, JobName, JobStatus, LastResult, Metrics, Missed, Outcome, Output, Phase,
    Record, Skipped, Statistics, Trigger, Waiting,
};

/// How many of the latest durations the statistics cover.
const DURATIONS: usize = 32;

pub(super) fn same<T: PartialEq + Debug>(
    owner: &dyn Display,
    what: &str,
    shown: &T,
    right: &T,
) -> Result<(), Broken> {
    require(shown == right, RULES, || {
        format!("{what} of {owner}: found {shown:?}, but expected {right:?}")
    })
}

/// Whether the model and the status have the same open runs and the same next scheduled time.
pub(super) fn is_in_step(model: &JobModel, status: &JobStatus) -> bool {
    let ids = status.runs().iter().map(|run| run.id);
    status.next_run() == model.next_due().map(Wall) && ids.eq(model.runs.iter().map(|run| run.id))
}

/// Returns the record without the text that explains a missing offer, because the reference does
/// not model that text. An empty text is replaced by a marker, so that the comparison fails if the
/// scheduler gave no explanation.
fn plain(record: &Record) -> Record {
    let mut record = record.clone();
    if let Outcome::Missed(Missed::NoOffer(text)) = &record.outcome {
        record.outcome = match text.is_empty() {
            true => Outcome::Missed(Missed::NoOffer("(no explanation)".into())),
            false => NO_OFFER,
        };
    }
    record
}

fn job_of(output: &Output) -> Option<JobName> {
    match output {
        Output::Posted(job)
        | Output::Deleted(job)
        | Output::Disabled(job)
        | Output::Started { job, .. }
        | Output::Retrying { job, .. }
        | Output::Ended { job, .. } => Some(job.name.clone()),
        Output::OlderZoneRules { .. } | Output::Queue(_) | Output::Handovers => None,
    }
}

fn probe(output: &Output) -> Option<&'static str> {
    let record = match output {
        Output::Ended { record, .. } => record,
        Output::Disabled(_) => return Some("jobs.lockstep-disabled-by-failures"),
        _ => return None,
    };
    let mut ends = record.attempts.iter().filter_map(|one| one.end.as_ref());
    if ends.any(|end| end.how == Ending::Preempted) {
        return Some("jobs.lockstep-drained");
    }
    let end = record.attempts.last().and_then(|last| last.end.as_ref());
    Some(match (&record.outcome, end.map(|end| end.how)) {
        (Outcome::Missed(Missed::LaunchLost), _) => "jobs.lockstep-launch-lost",
        (Outcome::Skipped(Skipped::Unreachable), _) => "jobs.lockstep-held-up-by-agent",
        (_, Some(Ending::TimedOut)) => "jobs.lockstep-timed-out",
        _ => return None,
    })
}

fn statistics(model: &JobModel) -> Statistics {
    let latest = model.durations.iter().rev().take(DURATIONS);
    let mut sorted: Vec<Duration> = latest.copied().collect();
    sorted.sort_unstable();
    let count = sorted.len();
    if count == 0 {
        return Statistics::default();
    }
    let percentile = |percent: usize| sorted[(count * percent).div_ceil(100) - 1];
    let sum: Duration = sorted.iter().sum();
    Statistics {
        count,
        mean: Duration::from_millis(sum.as_millis() as u64 / count as u64),
        median: percentile(50),
        p75: percentile(75),
        p95: percentile(95),
        p98: percentile(98),
        p99: percentile(99),
    }
}

fn is_used_up(model: &JobModel) -> bool {
    let is_open = model.runs.iter().any(|run| run.cause.is_scheduled());
    model.timetable.is_some() && model.next_due().is_none() && !is_open
}

fn compare_runs(model: &JobModel, status: &JobStatus) -> Result<(), Broken> {
    let name = &model.job.name;
    for (shown, run) in status.runs().iter().zip(&model.runs) {
        let origins = [
            (shown.due, shown.cause, &shown.arguments),
            (run.due, run.cause, &run.arguments),
        ];
        same(name, "the origin of a run", &origins[0], &origins[1])?;
        let states = [
            (
                shown.phase,
                shown.failures,
                shown.preemptions,
                shown.is_killed,
            ),
            (run.phase, run.failures, run.drains, run.is_killed),
        ];
        same(name, "the state of a run", &states[0], &states[1])?;
        same(name, "the attempts", &shown.attempts, &run.attempts)?;
    }
    let activity = match model.runs.iter().filter(|run| run.launch.is_some()).count() {
        _ if model.runs.is_empty() => Activity::Idle,
        0 => Activity::Queued,
        launched => Activity::Running(launched),
    };
    same(name, "the activity", &status.activity(), &activity)
}

fn compare_results(model: &JobModel, status: &JobStatus) -> Result<(), Broken> {
    let name = &model.job.name;
    let counters = model.counters;
    let lengths = [status.history().len(), model.history.len()];
    same(name, "the number of results", &lengths[0], &lengths[1])?;
    for (shown, record) in status.history().rev().zip(&model.history) {
        if **shown != *record || record.outcome == NO_OFFER {
            same(name, "a result", &plain(shown), record)?;
        }
    }
    same(name, "the counters", &status.counters(), &counters)?;
    same(name, "the totals", &status.totals(), &model.totals)?;
    let last = match (counters.errors_since_last_success, counters.success_count) {
        (0, 0) => LastResult::Fresh,
        (0, _) => LastResult::Success,
        _ => LastResult::Failure,
    };
    same(name, "the last result", &status.last_result(), &last)?;
    let shown = status.statistics();
    same(name, "the statistics", &shown, &statistics(model))
}

fn compare_schedule(model: &JobModel, status: &JobStatus) -> Result<(), Broken> {
    let name = &model.job.name;
    let left = model.timetable.map(|all| all.shown(all.spent));
    let text = left.map(Plan::text);
    same(name, "the schedule", &status.schedule_text(), &text)?;
    let count = left.and_then(|plan| plan.count);
    same(name, "the runs left", &status.runs_left(), &count)?;
    same(name, "`used up`", &status.is_used_up(), &is_used_up(model))
}

/// Checks that a run that was missed because of a missing secret is stored with the same message
/// that was shown while it waited.
pub(super) fn check_sentences(
    shown: &BTreeMap<JobName, String>,
    outputs: &[Output],
) -> Result<(), Broken> {
    for output in outputs {
        if let Output::Ended { job, record } = output
            && let Outcome::Missed(Missed::NoOffer(stored)) = &record.outcome
            && let Some(sentence) = shown.get(&job.name)
        {
            same(&job.name, "the reason of a missed run", stored, sentence)?;
        }
    }
    Ok(())
}

impl Lockstep {
    /// The message of each job that waits for a secret.
    pub(super) fn missing_secrets(&self) -> BTreeMap<JobName, String> {
        let mut sentences = BTreeMap::new();
        for (name, model) in &self.reference.jobs {
            if self.reference.has_secrets(&model.job) {
                continue;
            }
            for reason in self.jobs.why_waiting(name.as_str()) {
                if let Waiting::Secret(sentence) = reason {
                    sentences.insert(name.clone(), sentence);
                }
            }
        }
        sentences
    }

    /// Compares the state that can change through the passage of time alone.
    pub(super) fn compare_progress(&mut self) -> Result<(), Broken> {
        let at = self.now().wall.0;
        let mut shown = std::mem::take(&mut self.outputs);
        for output in &mut shown {
            self.probes.extend(probe(output));
            if let Output::Ended { record, .. } = output {
                *record = Arc::new(plain(record));
            }
        }
        // The order of outputs is defined only within each job, so sort both lists by job.
        let mut right = std::mem::take(&mut self.reference.shared.outputs);
        shown.sort_by_key(job_of);
        right.sort_by_key(job_of);
        for index in 0..shown.len().max(right.len()) {
            let shown = shown.get(index);
            let right = right.get(index);
            require(shown == right, RULES, || {
                let at = time(at);
                format!("at {at}, the output is {shown:?}, but should be {right:?}")
            })?;
        }
        for (name, model) in &self.reference.jobs {
            let status = self.jobs.job(name.as_str());
            let is_right = status.is_some_and(|status| is_in_step(model, status));
            require(is_right, RULES, || {
                let shown = status.map(|status| (status.next_run(), status.runs()));
                let right = (model.next_due(), &model.runs);
                format!("at {}, {name} has {shown:?}, not {right:?}", time(at))
            })?;
        }
        self.compare_metrics()
    }

    fn compare_metrics(&self) -> Result<(), Broken> {
        let reference = &self.reference;
        let shown = self.jobs.metrics();
        let mut right = Metrics {
            jobs: reference.jobs.len(),
            ..reference.shared.metrics
        };
        for (model, run) in reference.runs() {
            if run.launch.is_some() {
                right.running += 1;
            } else if model.is_ready(run, &reference.shared) {
                right.queued += 1;
            }
        }
        if self.was_set_back {
            right.queued = shown.queued;
        }
        same(&"the scheduler", "the metrics", &shown, &right)
    }

    /// Compares the full state of all jobs. Call this after [`Self::compare_progress`].
    pub(super) fn compare_jobs(&self) -> Result<(), Broken> {
        for (status, model) in self.jobs.jobs().zip(self.reference.jobs.values()) {
            let name = &model.job.name;
            same(name, "the definition", status.job(), &model.job)?;
            compare_runs(model, status)?;
            compare_results(model, status)?;
            compare_schedule(model, status)?;
            let children: Vec<JobName> = self.jobs.children(name).cloned().collect();
            let right = self.reference.children(name);
            same(name, "the children", &children, &right)?;
            // Compare the reasons why the job waits only if no time has passed since the latest
            // step, because they were computed in that step.
            if self.stepped_at == self.now() && !self.was_set_back {
                self.compare_reasons(model)?;
            }
        }
        let mut shown = self.jobs.tasks();
        shown.sort();
        let right = self
            .reference
            .tasks()
            .into_iter()
            .map(|(task_id, (agent_id, _))| (task_id.clone(), agent_id.cloned()));
        same(&"the scheduler", "the tasks", &shown, &right.collect())
    }

    fn compare_reasons(&self, model: &JobModel) -> Result<(), Broken> {
        let name = &model.job.name;
        let mut shown = self.jobs.why_waiting(name.as_str());
        for reason in &mut shown {
            if let Waiting::Offer(text) | Waiting::Secret(text) = reason {
                require(!text.is_empty(), RULES, || {
                    format!("{name} waits without an explanation")
                })?;
                text.clear();
            }
        }
        let runs = model.runs.iter();
        let mut right: Vec<_> = runs.filter_map(|run| self.why(model, run)).collect();
        right.extend(self.why_next(model));
        right.dedup();
        same(name, "the reasons to wait", &shown, &right)
    }

    fn why(&self, model: &JobModel, run: &OpenRun) -> Option<Waiting> {
        let shared = &self.reference.shared;
        if let Some(launch) = &run.launch {
            let task_id = launch.task_id.clone();
            let hostname = launch.hostname.clone();
            return match run.phase {
                Phase::Launched => Some(Waiting::Start { task_id, hostname }),
                Phase::Unreachable => Some(Waiting::Agent { task_id, hostname }),
                Phase::AwaitingReport => Some(Waiting::Report { task_id }),
                Phase::Running | Phase::Queued { .. } => None,
            };
        }
        if let Phase::Queued { not_before: at } = run.phase
            && at > shared.now.wall
        {
            let end = run.attempts.last().and_then(|last| last.end.as_ref());
            let message = end.map(|end| end.message.clone());
            let failure = message.filter(|message| !message.is_empty());
            return Some(Waiting::Retry { at, failure });
        }
        Some(if !model.is_ready(run, shared) {
            Waiting::EarlierRun(run.due)
        } else if shared.subscribed_at.is_none() {
            Waiting::Master
        } else if self.reference.has_secrets(&model.job) {
            Waiting::Offer(String::new())
        } else {
            Waiting::Secret(String::new())
        })
    }

    fn why_next(&self, model: &JobModel) -> Option<Waiting> {
        let missing = model.missing_parents();
        match model.next_due().map(Wall) {
            _ if model.job.disabled => Some(Waiting::Disabled),
            Some(due) if due > self.now().wall => Some(Waiting::DueTime(due)),
            Some(due) => Some(Waiting::EarlierRun(due)),
            None if is_used_up(model) => Some(Waiting::UsedUp),
            None if !missing.is_empty() => Some(Waiting::Parents(missing)),
            None if model.job.trigger == Trigger::Manual && model.runs.is_empty() => {
                Some(Waiting::Request)
            }
            None => None,
        }
    }
}
