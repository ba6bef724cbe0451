//! The current attempts of all runs, by their task ids, and their timeouts.
//!
//! Timeouts use this leader's monotonic clock. After a failover they start again, which delays them
//! but never makes them early.

use super::edit::later;
use crate::{Job, JobName, Phase, Run};
use alloc::collections::BTreeMap;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::Time;
use tepui_core::timers::Timers;
use tepui_workload::attempts::{Attempts, Launch};

/// An agent that has sent no status for a task this long after its launch counts as slow, and is
/// used last. The time is short because a false alarm costs nothing, while each launch on an
/// unresponsive agent delays a job.
const SLOW_AFTER: Duration = Duration::from_millis(500);
/// How long after a task's time limit the scheduler sends a kill. Normally the agent enforces the
/// limit, so the kill only matters for executors that do not.
const KILL_MARGIN: Duration = Duration::from_secs(2);
/// This long after its time limit, a task on an unreachable agent is assumed to have stopped.
const END_MARGIN: Duration = Duration::from_secs(10);
/// The longest time that an agent is assumed to need for fetching a task's files and images. A
/// task's time limit counts from the start of its command, so this is used to estimate that start
/// if none was reported.
const START_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) name: JobName,
    pub(super) agent_id: AgentId,
    pub(super) phase: Phase,
    is_slow: bool,
    since: Time,
    running_since: Option<Time>,
    unreachable_since: Option<Time>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Tasks {
    tasks: BTreeMap<TaskId, Task>,
    pub(super) attempts: Attempts<TaskId>,
    starts: Timers<TaskId>,
    /// For each agent, how many tasks have had no status for [`SLOW_AFTER`]. Agents without such
    /// tasks have no entry.
    slow_agents: BTreeMap<AgentId, usize>,
}

impl Tasks {
    /// Starts tracking the task of the run's current attempt, or updates its entry. Returns the ids
    /// of the task and its agent if the task must be killed.
    pub(super) fn track(&mut self, job: &Job, run: &Run, now: Time) -> Option<(TaskId, AgentId)> {
        let attempt = run.current()?;
        let task_id = &attempt.task_id;
        let task = self.tasks.entry(task_id.clone()).or_insert_with(|| Task {
            name: job.name.clone(),
            agent_id: attempt.agent_id.clone(),
            phase: run.phase,
            is_slow: false,
            since: now,
            running_since: None,
            unreachable_since: None,
        });
        task.phase = run.phase;
        if attempt.started.is_some() {
            task.running_since.get_or_insert(now);
        }
        if run.phase == Phase::Unreachable {
            task.unreachable_since.get_or_insert(now);
        } else {
            task.unreachable_since = None;
        }
        let limit_ends = match (attempt.started, job.time_limit) {
            (Some(started), Some(limit)) => Some(later(started, limit)),
            _ => None,
        };
        let launch = Launch {
            task_id: task_id.clone(),
            agent_id: attempt.agent_id.clone(),
            framework_id: run.framework_id.clone(),
            is_confirmed: run.reached_agent,
            is_awaited: run.phase == Phase::Launched,
            // The id names the job and the scheduled time, so such a task belongs to this run.
            adopts_same_id: true,
            limit_ends,
        };
        self.attempts.track(task_id.clone(), launch);
        let is_overdue = self.attempts.is_overdue(task_id);
        let limit = task.limit_end(job, run, is_overdue);
        self.attempts.set_limit(task_id, limit);
        let is_reachable = matches!(run.phase, Phase::Launched | Phase::Running);
        let must_end = is_reachable && (run.is_killed || is_overdue);
        if run.phase != Phase::Launched || run.reached_agent {
            self.end_start(task_id);
        } else if !task.is_slow {
            self.starts.set(task_id.clone(), task.since + SLOW_AFTER);
        }
        must_end.then(|| (task_id.clone(), attempt.agent_id.clone()))
    }

    pub(super) fn forget(&mut self, task_id: &TaskId) {
        self.end_start(task_id);
        self.attempts.forget(task_id);
        self.tasks.remove(task_id);
    }

    fn end_start(&mut self, task_id: &TaskId) {
        self.starts.cancel(task_id);
        if let Some(task) = self.tasks.get_mut(task_id)
            && core::mem::take(&mut task.is_slow)
            && let Some(count) = self.slow_agents.get_mut(&task.agent_id)
        {
            *count -= 1;
            if *count == 0 {
                self.slow_agents.remove(&task.agent_id);
            }
        }
    }

    /// Returns the next task that has exceeded its time limit, and marks it as overdue. Also marks
    /// the tasks that have not started in time as slow.
    pub(super) fn pop_overdue(&mut self, now: Time) -> Option<TaskId> {
        while let Some(task_id) = self.starts.pop_due(now) {
            if let Some(task) = self.tasks.get_mut(&task_id) {
                task.is_slow = true;
                *self.slow_agents.entry(task.agent_id.clone()).or_default() += 1;
            }
        }
        self.attempts.pop_overdue(now)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let deadlines = self.attempts.deadline().into_iter();
        deadlines.chain(self.starts.next()).min()
    }

    pub(super) fn get(&self, task_id: &TaskId) -> Option<&Task> {
        self.tasks.get(task_id)
    }

    pub(super) fn len(&self) -> usize {
        self.tasks.len()
    }

    fn iter(&self) -> impl Iterator<Item = (&TaskId, &Task)> {
        self.tasks.iter()
    }

    /// The tasks that may be running.
    pub(super) fn live(&self) -> impl Iterator<Item = (TaskId, Option<AgentId>)> {
        self.iter()
            .filter(|(_, task)| task.phase != Phase::AwaitingReport)
            .map(|(task_id, task)| (task_id.clone(), Some(task.agent_id.clone())))
    }

    pub(super) fn is_slow(&self, agent_id: &AgentId) -> bool {
        self.slow_agents.contains_key(agent_id)
    }

    pub(super) fn has_slow_agents(&self) -> bool {
        !self.slow_agents.is_empty()
    }
}

impl Task {
    fn limit_end(&self, job: &Job, run: &Run, is_overdue: bool) -> Option<Time> {
        match self.phase {
            // An aborted run is being killed already, and its end must not count as a timeout.
            Phase::Running if !is_overdue && !run.is_killed => {
                Some(self.running_since? + job.time_limit? + KILL_MARGIN)
            }
            // Use the time limit that the task was launched with. The unreachable agent enforces
            // that limit, even if the job's limit has changed since.
            Phase::Unreachable => {
                let latest_start = self.unreachable_since? + START_MAX;
                Some(self.running_since.unwrap_or(latest_start) + run.agent_limit? + END_MARGIN)
            }
            Phase::AwaitingReport => {
                Some(self.running_since.unwrap_or(self.since) + job.time_limit?)
            }
            Phase::Queued { .. } | Phase::Launched | Phase::Running => None,
        }
    }
}
