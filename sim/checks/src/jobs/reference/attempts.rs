//! The reference model of attempts: launches, updates, reports, time limits and retries.

use super::job::{JobModel, OpenRun};
use super::{Shared, Unwanted};
use crate::jobs::millis;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::{Time, Wall};
use tepui_jobs::{Attempt, AttemptEnd, Ending, Job, OnLost, OnPreempted, Outcome, Output, Phase};

const ATTEMPTS_LISTED: usize = 10;
/// How often a run may be drained without using a retry.
const FREE_DRAINS: u32 = 20;
/// The scheduler kills a task this long after its time limit.
const KILLED_AFTER: Duration = Duration::from_secs(2);
/// An attempt on an unreachable agent ends this long after its time limit.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(10);
/// If an agent becomes unreachable before it reports the start of a task, the task is assumed to
/// have started this long afterwards. The time limit counts from then.
const STARTED_WITHIN: Duration = Duration::from_secs(600);

/// What a status update says about a task.
#[derive(Clone, Debug)]
pub(in crate::jobs) enum News {
    /// The master has accepted the task, but the agent has not reported it yet.
    Staging,
    /// The agent has received the task.
    OnAgent,
    Running(Wall),
    Unreachable,
    /// The master or the agent has no record of the task.
    NotDelivered(String),
    /// The agent dropped the task before its command ran.
    NotStarted,
    /// The scheduler's launch call was dropped before it was sent.
    Dropped,
    Ended(AttemptEnd),
    /// A drain has killed the task. The agent may add that no executor ever received it.
    Drained {
        end: AttemptEnd,
        is_unstarted: bool,
    },
}

/// The current attempt of a run.
#[derive(Debug)]
pub(in crate::jobs) struct Launch {
    pub task_id: TaskId,
    pub agent_id: AgentId,
    pub hostname: String,
    pub has_reached_agent: bool,
    /// Whether the attempt was launched under a constraint that counts the job's tasks.
    pub is_counted: bool,
    pub timers: Timers,
    framework: u32,
    report: Option<i32>,
    /// The time limit for this attempt's task that the agent enforces, if there is one.
    agent_limit: Option<Duration>,
}

/// Timestamps that only the current leader has. After a failover, the timeouts that are based on
/// them restart.
#[derive(Debug, Default)]
pub(in crate::jobs) struct Timers {
    pub launched: Time,
    /// Set once the scheduler kills the task for its time limit: when that limit ended, by the
    /// agent's clock.
    pub exceeded_limit: Option<Wall>,
    started: Time,
    unreachable: Time,
}

impl Timers {
    pub(super) fn new(now: Time) -> Timers {
        Timers {
            launched: now,
            exceeded_limit: None,
            started: now,
            unreachable: now,
        }
    }

    fn is_timeout(&self, end: &AttemptEnd) -> bool {
        self.exceeded_limit.is_some_and(|limit| end.at >= limit)
    }
}

impl OpenRun {
    /// When the scheduler must enforce the time limit of the current attempt, by killing its task
    /// or giving it up.
    pub(super) fn limit_at(&self, job: &Job) -> Option<Time> {
        let launch = self.launch.as_ref()?;
        let timers = &launch.timers;
        let started = self.attempts.last()?.started.map(|_| timers.started);
        match self.phase {
            Phase::Running if timers.exceeded_limit.is_none() && !self.is_killed => {
                Some(started? + job.time_limit? + KILLED_AFTER)
            }
            Phase::Unreachable => {
                let started = started.unwrap_or(timers.unreachable + STARTED_WITHIN);
                Some(started + launch.agent_limit? + GIVEN_UP_AFTER)
            }
            Phase::AwaitingReport => Some(started.unwrap_or(timers.launched) + job.time_limit?),
            _ => None,
        }
    }

    /// Whether an earlier attempt of the run has ended.
    pub(super) fn is_repeated(&self) -> bool {
        self.failures + self.drains > 0
    }

    fn current(&mut self) -> (&mut Launch, &mut Attempt) {
        let both = self.launch.as_mut().zip(self.attempts.last_mut());
        both.expect("the run is launched")
    }

    /// Queues the run again after a drain or a preemption, without using a retry.
    fn requeue(&mut self, end: AttemptEnd) {
        self.current().1.end = Some(end);
        self.drains += 1;
        self.lost_launches = 0;
        self.queue(0);
    }

    fn queue(&mut self, at: i64) {
        let mut not_before = Wall(at);
        // If the clock was set back, a scheduled run must still not start before its time.
        if self.cause.is_scheduled() {
            not_before = not_before.max(self.due);
        }
        self.phase = Phase::Queued { not_before };
        self.launch = None;
    }
}

/// Builds the end of an attempt that the scheduler decides itself, without a report from an agent.
fn own_end(how: Ending, message: &str, shared: &Shared) -> AttemptEnd {
    AttemptEnd {
        at: shared.now.wall,
        how,
        exit: None,
        message: message.to_owned(),
    }
}

impl JobModel {
    pub(super) fn index_of(&self, task_id: &TaskId) -> Option<usize> {
        let mut launches = self.runs.iter().map(|run| run.launch.as_ref());
        launches.position(|launch| launch.is_some_and(|one| one.task_id == *task_id))
    }

    pub fn launch(&mut self, index: usize, attempt: Attempt, counts: bool, shared: &mut Shared) {
        let run = &mut self.runs[index];
        let job = &self.job;
        run.phase = Phase::Launched;
        run.launch = Some(Launch {
            task_id: attempt.task_id.clone(),
            agent_id: attempt.agent_id.clone(),
            hostname: attempt.hostname.clone(),
            has_reached_agent: false,
            is_counted: counts,
            timers: Timers::new(shared.now.mono),
            framework: shared.framework,
            report: None,
            // A custom executor may ignore the time limit, so the agent is not assumed to enforce
            // it.
            agent_limit: if job.executor.is_empty() {
                job.time_limit
            } else {
                None
            },
        });
        run.task_ids.push(attempt.task_id.clone());
        self.task_ids.insert(attempt.task_id.clone());
        run.attempts.push(attempt);
        if run.attempts.len() > ATTEMPTS_LISTED {
            run.attempts.remove(0);
        }
        shared.metrics.launches += 1;
    }

    pub(super) fn on_news(&mut self, index: usize, news: News, shared: &mut Shared) {
        let may_double = self.job.on_lost == OnLost::Retry;
        let run = &mut self.runs[index];
        let was_unreachable = run.phase == Phase::Unreachable;
        let (launch, _) = run.current();
        match news {
            News::Staging => self.on_alive(index, None, shared),
            News::OnAgent => {
                launch.has_reached_agent = true;
                self.on_alive(index, None, shared);
            }
            News::Running(at) => {
                launch.has_reached_agent = true;
                self.on_alive(index, Some(at), shared);
            }
            News::Unreachable if may_double => {
                self.give_up_task(index, Ending::Lost, "The agent is unreachable", shared);
            }
            News::Unreachable => {
                if !was_unreachable {
                    launch.timers.unreachable = shared.now.mono;
                }
                run.phase = Phase::Unreachable;
            }
            News::Dropped => self.on_undelivered(index, "The launch was dropped", shared),
            // A run that was ended by the teardown of its framework is not retried.
            _ if launch.framework != shared.framework => {
                run.is_killed |= !may_double;
                let end = own_end(Ending::Lost, "The task's framework was removed", shared);
                self.end_attempt(index, end, shared);
            }
            News::NotDelivered(message) => self.on_undelivered(index, &message, shared),
            News::NotStarted => self.repeat_launch(index, shared),
            News::Ended(end) => self.on_task_end(index, end, shared),
            News::Drained { end, is_unstarted } => self.on_drain(index, end, is_unstarted, shared),
        }
    }

    fn on_drain(
        &mut self,
        index: usize,
        mut end: AttemptEnd,
        is_unstarted: bool,
        shared: &mut Shared,
    ) {
        let run = &mut self.runs[index];
        let is_killed = run.is_killed;
        let (launch, _) = run.current();
        // The scheduler was killing the task anyway.
        if is_killed || launch.timers.is_timeout(&end) {
            return self.on_task_end(index, end, shared);
        }
        if let Some(status) = launch.report {
            return self.end_as_reported(index, status, shared);
        }
        let may_repeat = self.job.retries > 0 || (is_unstarted && !launch.has_reached_agent);
        let consequence = match may_repeat {
            true => "",
            false => ", and a job without retries is not repeated",
        };
        end.message = format!("The task's agent was drained{consequence}: {}", end.message);
        if may_repeat && !self.job.disabled && run.drains < FREE_DRAINS {
            end.how = Ending::Preempted;
            run.requeue(end);
        } else {
            self.end_attempt(index, end, shared);
        }
    }

    fn on_preemption(&mut self, index: usize, end: AttemptEnd, shared: &mut Shared) {
        let run = &mut self.runs[index];
        if self.job.on_preempted == OnPreempted::Fail || self.job.disabled || run.is_killed {
            self.end_attempt(index, end, shared);
        } else {
            run.requeue(end);
        }
    }

    fn on_alive(&mut self, index: usize, started: Option<Wall>, shared: &mut Shared) {
        let run = &mut self.runs[index];
        let due = run.due;
        let is_retry = run.is_repeated();
        let (launch, attempt) = run.current();
        if attempt.started.is_none() && started.is_some() {
            attempt.started = started;
            launch.timers.started = shared.now.mono;
            let job = Arc::clone(&self.job);
            let attempt = attempt.clone();
            shared.outputs.push(Output::Started { job, due, attempt });
            if !is_retry {
                let late = Duration::from_millis((shared.wall() - due.0).max(0).unsigned_abs());
                shared.metrics.starts += 1;
                shared.metrics.lateness_sum += late;
                shared.metrics.lateness_max = shared.metrics.lateness_max.max(late);
            }
        }
        run.phase = match attempt.started {
            Some(_) => Phase::Running,
            None => Phase::Launched,
        };
    }

    fn on_undelivered(&mut self, index: usize, message: &str, shared: &mut Shared) {
        let (launch, _) = self.runs[index].current();
        if launch.has_reached_agent {
            self.end_attempt(index, own_end(Ending::Lost, message, shared), shared);
        } else {
            self.repeat_launch(index, shared);
        }
    }

    /// Repeats a launch whose command never ran. Such a launch does not count as an attempt.
    fn repeat_launch(&mut self, index: usize, shared: &mut Shared) {
        const WAITS: [i64; 7] = [0, 100, 200, 400, 800, 1_600, 3_200];
        let run = &mut self.runs[index];
        let wait = WAITS.get(run.lost_launches as usize).unwrap_or(&5_000);
        run.attempts.pop();
        run.lost_launches += 1;
        run.queue(shared.wall() + wait);
        shared.metrics.dropped_launches += 1;
    }

    fn on_task_end(&mut self, index: usize, mut end: AttemptEnd, shared: &mut Shared) {
        let run = &mut self.runs[index];
        let (launch, _) = run.current();
        if matches!(end.how, Ending::Killed | Ending::Preempted) && launch.timers.is_timeout(&end) {
            end.how = Ending::TimedOut;
        }
        if !matches!(end.how, Ending::Succeeded | Ending::Preempted) {
            self.end_attempt(index, end, shared);
        } else if let Some(status) = launch.report {
            self.end_as_reported(index, status, shared);
        } else if end.how == Ending::Preempted {
            self.on_preemption(index, end, shared);
        } else if self.job.is_async && !run.is_killed {
            run.phase = Phase::AwaitingReport;
        } else {
            self.end_attempt(index, end, shared);
        }
    }

    pub(super) fn on_report(&mut self, index: usize, status: i32, shared: &mut Shared) {
        let run = &mut self.runs[index];
        if run.phase == Phase::AwaitingReport {
            self.end_as_reported(index, status, shared);
        } else {
            run.current().0.report = Some(status);
        }
    }

    pub(super) fn on_progress(&mut self, index: usize, elements: u64) {
        let (_, attempt) = self.runs[index].current();
        attempt.elements = attempt.elements.saturating_add(elements);
    }

    fn end_as_reported(&mut self, index: usize, status: i32, shared: &mut Shared) {
        let how = match status {
            0 => Ending::Succeeded,
            _ => Ending::Failed,
        };
        let mut end = own_end(how, &format!("The job reported status {status}"), shared);
        end.exit = Some(status);
        self.end_attempt(index, end, shared);
    }

    /// Handles an expired time limit of an attempt that has no reachable task.
    pub(super) fn time_out(&mut self, index: usize, shared: &mut Shared) {
        if self.runs[index].phase == Phase::Unreachable {
            let message = "The time limit passed while the agent was unreachable";
            self.give_up_task(index, Ending::TimedOut, message, shared);
        } else {
            let message = "The time limit passed before the result was reported";
            self.end_attempt(index, own_end(Ending::TimedOut, message, shared), shared);
        }
    }

    /// Abandons the current attempt of the run `index`, whose task may still be running on an
    /// unreachable agent. Records that task as unwanted.
    fn give_up_task(&mut self, index: usize, how: Ending, message: &str, shared: &mut Shared) {
        let (launch, _) = self.runs[index].current();
        let task = Unwanted {
            name: self.job.name.clone(),
            agent_id: Some(launch.agent_id.clone()),
            is_reachable: false,
        };
        shared.unwanted.insert(launch.task_id.clone(), task);
        self.end_attempt(index, own_end(how, message, shared), shared);
    }

    /// Kills the job's open runs, and returns their number.
    pub(super) fn kill(&mut self, shared: &mut Shared) -> usize {
        let count = self.runs.len();
        for run in &mut self.runs {
            run.is_killed = true;
        }
        let is_awaited = |run: &OpenRun| run.phase == Phase::AwaitingReport;
        while let Some(index) = self.runs.iter().position(is_awaited) {
            let message = "Killed before the result was reported";
            self.end_attempt(index, own_end(Ending::Killed, message, shared), shared);
        }
        count
    }

    fn end_attempt(&mut self, index: usize, end: AttemptEnd, shared: &mut Shared) {
        let job = Arc::clone(&self.job);
        let how = end.how;
        let run = &mut self.runs[index];
        let (_, attempt) = run.current();
        attempt.end = Some(end);
        let attempt = attempt.clone();
        if how == Ending::Succeeded {
            return self.close(index, Outcome::Succeeded, shared);
        }
        if run.failures >= job.retries || run.is_killed || job.disabled {
            return self.close(index, Outcome::Failed, shared);
        }
        let mut at = shared.now.wall;
        if how != Ending::Lost || job.on_lost == OnLost::Wait {
            at.0 += millis(job.retry_delay.unwrap_or(shared.config.retry_delay));
        }
        run.failures += 1;
        run.lost_launches = 0;
        run.queue(at.0);
        shared.metrics.retries += 1;
        shared.outputs.push(Output::Retrying { job, attempt, at });
    }
}
