//! Checks that scheduled times, retries, time limits and kills are handled on time, according to
//! the leader's clocks.

use super::model::{Model, read_id, time_limit_of};
use super::words::time;
use super::{Broken, Context, millis, require};
use crate::tenure::Tenure;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::{Now, Time};
use tepui_jobs::{CatchUp, JobStatus, Jobs, OnLost, Phase, Run, Waiting};

const LATE: &str = "jobs.nothing-is-late";

/// The tolerance for lateness. The scheduler reads the wall clock, and records skipped scheduled
/// times, once per second.
const SLACK: Duration = Duration::from_millis(1_200);
/// The scheduler kills a task this long after its time limit, if the agent has not.
const KILLED_AFTER: Duration = Duration::from_secs(2);
/// An attempt on an unreachable agent ends this long after its time limit.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(10);
/// A task that belongs to no run must be killed within this time, once its agent and the leader are
/// connected.
const RECONCILED_AFTER: Duration = Duration::from_secs(20);

/// The times at which events were observed during the current leader's term. Reset this to the
/// default for each new leader.
#[derive(Debug, Default)]
pub(super) struct Timeouts {
    pub(super) tenure: Tenure,
    /// When each task was first seen to have started.
    started_at: BTreeMap<TaskId, Time>,
    /// For each process that belongs to no run of a job: since when it has been running that way on
    /// an agent that the leader can use.
    unwanted_since: BTreeMap<TaskId, Time>,
    signalled: BTreeSet<TaskId>,
}

fn has_task(jobs: &Jobs, status: &JobStatus) -> bool {
    let is_own = |id: &TaskId| read_id(id).is_some_and(|(_, n)| n == status.job().name.as_str());
    jobs.tasks().iter().any(|(id, _)| is_own(id))
}

impl Timeouts {
    /// Records and checks a kill that the leader sends for `task_id`. `model` is the model of the
    /// job to which that task belongs, according to its id.
    pub(super) fn on_kill(
        &mut self,
        cx: &Context<'_>,
        task_id: &TaskId,
        model: &Model,
    ) -> Result<(), Broken> {
        self.signalled.insert(task_id.clone());
        let is_open = cx.leader().and_then(|jobs| jobs.job_of_task(task_id));
        let (Some(_), Some(process)) = (is_open, cx.processes().get(task_id)) else {
            return Ok(());
        };
        let age = cx.now() - process.started;
        let is_overdue = model.least_time_limit.is_some_and(|limit| age >= limit);
        require(
            is_overdue || model.kills.0 > 0,
            "jobs.nothing-is-early",
            || format!("{task_id} is killed after {age:?}, without a request"),
        )
    }

    /// Checks that no timeout is overdue. Call this only when [`Tenure::on_step`] returns `true`.
    pub(super) fn none_is_late(
        &mut self,
        cx: &Context<'_>,
        jobs: &Jobs,
        now: Now,
    ) -> Result<(), Broken> {
        let has_jumped = self.tenure.jumped_at;
        let is_clock_read = has_jumped.is_none_or(|at| now.mono.since(at) > SLACK);
        for status in jobs.jobs() {
            if is_clock_read {
                due_times_are_handled(jobs, status, now)?;
            }
            for run in status.runs() {
                self.attempt_ends(cx, status, run, now)?;
            }
        }
        self.unwanted_tasks_are_killed(cx, jobs, now)
    }

    fn attempt_ends(
        &mut self,
        cx: &Context<'_>,
        status: &JobStatus,
        run: &Run,
        now: Now,
    ) -> Result<(), Broken> {
        let Some(attempt) = run.current() else {
            let is_wanted = !run.is_killed && !status.job().disabled;
            return require(is_wanted, "jobs.requests-achieve-their-purpose", || {
                let name = &status.job().name;
                let due = time(run.due.0);
                format!("{name} is killed or disabled, but its run of {due} is queued")
            });
        };
        let id = &attempt.task_id;
        let mut age = Duration::ZERO;
        if attempt.started.is_some() {
            let started_at = self.started_at.entry(id.clone()).or_insert(now.mono);
            age = now.mono.since(*started_at);
        }
        if run.phase == Phase::Unreachable {
            let process = cx.processes().get(id);
            let limit = process.and_then(|one| time_limit_of(&one.task));
            let is_over = limit.is_some_and(|it| millis(age) > it + millis(GIVEN_UP_AFTER + SLACK));
            let may_wait = status.job().on_lost == OnLost::Wait;
            return require(may_wait && !is_over, LATE, || {
                format!("{id} is awaited after {age:?}")
            });
        }
        let limit = status.job().time_limit;
        let is_overdue = limit.is_some_and(|limit| age > limit + KILLED_AFTER);
        let must_end = run.is_killed || is_overdue;
        require(!must_end || self.signalled.contains(id), LATE, || {
            format!("{id} is not killed after {age:?}; its time limit is {limit:?}")
        })
    }

    /// Checks that tasks that belong to no run are killed. Commands eventually exit on their own,
    /// so a missing kill would otherwise go unnoticed.
    fn unwanted_tasks_are_killed(
        &mut self,
        cx: &Context<'_>,
        jobs: &Jobs,
        now: Now,
    ) -> Result<(), Broken> {
        let earlier = std::mem::take(&mut self.unwanted_since);
        for (id, process) in cx.processes() {
            if jobs.job_of_task(id).is_some()
                || self.signalled.contains(id)
                || !cx.usable_agents().contains_key(&process.task.agent_id)
            {
                continue;
            }
            let since = earlier.get(id).copied().unwrap_or(now.mono);
            self.unwanted_since.insert(id.clone(), since);
            let waited = now.mono.since(since).min(self.tenure.subscribed_for(now));
            require(waited < RECONCILED_AFTER, LATE, || {
                format!("{id} has had no run for {waited:?}, and is not killed")
            })?;
        }
        Ok(())
    }
}

fn due_times_are_handled(jobs: &Jobs, status: &JobStatus, now: Now) -> Result<(), Broken> {
    let job = status.job();
    let passed = now.wall.0 - millis(SLACK);
    let name = &job.name;
    if let Some(due) = status.next_run().filter(|due| due.0 < passed) {
        let is_busy = !status.runs().is_empty() || has_task(jobs, status);
        let is_lost = job.catch_up == CatchUp::Never && due.0 + millis(job.epsilon) < passed;
        require(is_busy && !is_lost && !job.disabled, LATE, || {
            format!("{name} has neither a run nor a result for {}", time(due.0))
        })?;
    }
    if let [run] = status.runs()
        && let Phase::Queued { not_before } = run.phase
        && not_before.0 < passed
    {
        let waits = jobs.why_waiting(name.as_str());
        let seeks_offer = matches!(waits.first(), Some(Waiting::Offer(_) | Waiting::Master));
        require(seeks_offer || has_task(jobs, status), LATE, || {
            format!("{name} seeks no offer for the run of {}", time(run.due.0))
        })?;
    }
    Ok(())
}
