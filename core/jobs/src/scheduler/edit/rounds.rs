//! Starts a job once all its parents have finished with the required outcome.
//!
//! When a parent finishes, the child stores a mark for it. There is only one mark per parent, so
//! extra successes do not accumulate. Parents with a common ancestor must also have reached the
//! same round, that is, the same run of that ancestor. Without this rule, a parent that failed once
//! would stay a round behind forever, and the child would start while the other parent is still
//! running.

use super::Edit;
use crate::api::run::Round;
use crate::api::status::Mark;
use crate::{After, Cause, JobName};
use alloc::collections::BTreeMap;
use serde::{Deserialize, Serialize};

/// The maximum number of ancestor jobs that one round of dependent runs records. Ancestors beyond
/// this number are ignored when rounds are compared.
const ANCESTORS_MAX: usize = 16;

/// The end of a run, as the job's children receive it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::scheduler) struct ParentResult {
    pub(in crate::scheduler) parent: JobName,
    pub(super) succeeded: bool,
    pub(super) is_soft: bool,
    pub(super) round: Round,
}

impl Edit<'_> {
    pub(in crate::scheduler) fn mark(&mut self, result: &ParentResult) {
        let is_required = match self.status.job.after {
            After::Success => result.succeeded || result.is_soft,
            After::Failure => !result.succeeded,
            After::Any => true,
        };
        if !is_required {
            return;
        }
        let mark = self.status.state.marks.entry(result.parent.clone());
        let mark = mark.or_insert_with(|| Mark {
            first: result.round.clone(),
            last: Round::new(),
        });
        // The runs of a concurrent parent can finish in any order, so keep the latest time for each
        // ancestor.
        let mut last = result.round.clone();
        for (ancestor, due) in &mut last {
            let earlier = [&mark.first, &mark.last].map(|round| round.get(ancestor));
            *due = earlier.into_iter().flatten().copied().fold(*due, Ord::max);
        }
        mark.last = last;
    }

    /// Opens a run of this job if every parent job has left a mark, which records that the parent
    /// has run. The marks are removed in the same step, so each round of parent runs starts the job
    /// only once.
    pub(super) fn start_round(&mut self) {
        let status = &*self.status;
        if status.state.marks.is_empty() || status.missing_parents().next().is_some() {
            return;
        }
        // While an earlier run is unfinished, keep the marks that record the parent jobs' runs, so
        // that the new run can start afterwards.
        if !self.can_open_run() {
            return;
        }
        let mut round = Round::new();
        for (ancestor, due) in status.state.marks.values().flat_map(|mark| &mark.last) {
            let reached = round.entry(ancestor.clone()).or_insert(*due);
            *reached = (*reached).min(*due);
        }
        let round = round.into_iter().take(ANCESTORS_MAX).collect();
        self.status.state.marks.clear();
        self.open(self.free_due_time(), Cause::Parents, round);
        // If the job is disabled, this records the new run as skipped at once.
        self.close_queued_runs();
    }
}

impl crate::JobStatus {
    /// The parents that the job's next round waits for.
    pub fn missing_parents(&self) -> impl Iterator<Item = &JobName> {
        let marks = &self.state.marks;
        // For each ancestor, find the round that all parents must reach: the latest round among the
        // parents' first marks. Later marks do not advance this target, so a slow parent can always
        // catch up.
        let mut target = BTreeMap::new();
        for (ancestor, due) in marks.values().flat_map(|mark| &mark.first) {
            let latest = target.entry(ancestor).or_insert(due);
            *latest = due.max(latest);
        }
        self.job.trigger.parents().filter(move |parent| {
            let is_behind = |(ancestor, due)| target.get(ancestor).is_some_and(|at| due < *at);
            let mark = marks.get(*parent);
            mark.is_none_or(|mark| mark.last.iter().any(is_behind))
        })
    }
}
