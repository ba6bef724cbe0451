//! Runs jobs. Each job arrives, runs once to completion, and is retried a limited number of times
//! if it fails or is lost.
//!
//! A *job* is a number in the order of arrival. A *start* is one of its tasks. It is numbered
//! within the job, and stored before its launch is sent, so that no task id is ever used twice. A
//! finished job is never started again: its completion is durable before the corresponding update
//! is acknowledged. A start that certainly never ran does not count as a retry: its launch was
//! dropped, or its agent is registered and never received it.
//!
//! An abandoned task may be reported again. If it has finished, so has its job. If it is still
//! running, the job adopts it unless the job has another task; otherwise the task is killed.

mod arrivals;
mod config;
mod invariants;
mod kept;
mod lifecycle;
pub(crate) mod record;
mod updates;

pub use arrivals::{Arrivals, Job, Random};
pub use config::Config;
pub use record::Totals;

use crate::unwanted::Unwanted;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use record::{Record, Snapshot};
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::Context;
use tepui_core::frameworks::Interest;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::Invariant;
use tepui_core::model::{Offer, TaskState};
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::scheduler::{Action, ConfigError, Event, Exit, KillCause, Logic, Notice};
use tepui_core::time::{Now, Time, earliest};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};

/// The maximum number of timers handled in one tick. If more are due, the next tick follows at
/// once.
const TIMERS_PER_TICK: usize = 1_000;

/// A job that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Outstanding {
    /// When this scheduler process first recorded the job.
    since: Time,
    /// The number of attempts so far, which is also the number of the newest attempt.
    attempts: u64,
    /// How many attempts failed or were lost.
    failures: u32,
    /// Whether any task of the job was reported as running, in which case the job's waiting time is
    /// already in the statistics.
    ran: bool,
    run: Option<Run>,
}

/// The newest attempt to run a job.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Run {
    attempt: u64,
    agent_id: AgentId,
    state: TaskState,
    /// Whether the current scheduler process has received a status update saying that the task has
    /// started.
    started: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The next job is due.
    Arrive,
    /// The job may be started again.
    Retry(u64),
    /// The job's task was unreachable for too long.
    Replace(u64),
    /// Decline the unused offers that were held back for upcoming jobs.
    Decline,
}

/// How long jobs waited from their arrival until they ran, in this run of the scheduler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// The number of jobs that have started to run.
    pub jobs: u64,
    /// The total time that the jobs that ran had to wait.
    pub sum: Duration,
    /// The longest time that any of the jobs that ran had to wait.
    pub max: Duration,
}

/// The logic of a batch scheduler.
#[derive(Clone, Debug)]
pub struct Batch {
    config: Config,
    /// Whether all jobs need the same resources.
    are_alike: bool,
    rng: Rng,
    outstanding: BTreeMap<u64, Outstanding>,
    /// Jobs without a task that may be started now, in order of arrival.
    waiting: BTreeSet<u64>,
    /// Unused offers that the scheduler has not declined, so that it can start the next jobs on
    /// them.
    kept: Vec<Arc<Offer>>,
    unwanted: Unwanted,
    timers: Timers<Timer>,
    totals: Totals,
    waits: Waiting,
    /// Whether the next job is due but has to wait because too many jobs are outstanding.
    held: bool,
    begun: bool,
    subscribed: bool,
    interest: Interest,
    settled: bool,
}

impl Batch {
    /// A scheduler that has never run. `rng` is the random stream for the jobs and must be the same
    /// after each restart.
    ///
    /// # Errors
    /// If a setting is invalid. The error identifies it.
    pub fn new(config: Config, rng: &Rng) -> Result<Batch, ConfigError> {
        config.validate()?;
        Ok(Batch {
            are_alike: config.arrivals.are_alike(),
            rng: rng.fork("jobs"),
            outstanding: BTreeMap::new(),
            waiting: BTreeSet::new(),
            kept: Vec::new(),
            unwanted: Unwanted::new(config.kill_retry_interval, config.task.kill_grace),
            timers: Timers::default(),
            totals: Totals::default(),
            waits: Waiting::default(),
            held: false,
            begun: false,
            subscribed: false,
            interest: Interest::default(),
            settled: false,
            config,
        })
    }

    /// The number of jobs by their outcome.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// How long jobs waited until they ran.
    #[must_use]
    pub fn waits(&self) -> Waiting {
        self.waits
    }

    /// How many jobs have not ended.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.outstanding.len()
    }

    /// Whether all jobs have arrived and ended.
    #[must_use]
    pub fn is_done(&self) -> bool {
        let all = self.config.arrivals.total();
        self.outstanding.is_empty() && all.is_some_and(|all| self.totals.arrived >= all)
    }

    /// The job that a task belongs to, for inspection.
    #[must_use]
    pub fn job_of(&self, task_id: &TaskId) -> Option<u64> {
        self.config.task.parse(task_id).map(|(job, _)| job)
    }

    fn task_id(&self, job: u64, attempt: u64) -> TaskId {
        self.config.task.task_id(job, attempt)
    }

    /// Sets the timer for the arrival of the next job.
    fn expect_next(&mut self, now: Now) {
        if let Some(gap) = self.config.arrivals.gap(self.totals.arrived, &self.rng) {
            self.timers.set(Timer::Arrive, now.mono + gap);
        }
    }

    fn on_subscribed(&mut self, now: Now) {
        self.subscribed = true;
        self.unwanted.hurry();
        if !self.begun {
            self.begun = true;
            self.expect_next(now);
        }
    }

    /// Requests offers only while a job is waiting for one. Reports when all jobs have ended, and
    /// stops if so configured.
    fn update_interest(&mut self, cx: &mut Context<'_>) {
        // Without a subscription, the driver drops the resulting `REVIVE` or `SUPPRESS` call, but
        // applies it with the next subscription.
        let wants = !self.waiting.is_empty();
        self.interest.update(wants, cx.fx);
        if !self.subscribed {
            return;
        }
        let settled = self.is_done() && self.unwanted.is_empty();
        if settled && !self.settled {
            cx.notice(Notice::Settled);
            if self.config.exit_when_done {
                cx.push(Action::Stop {
                    teardown: true,
                    exit: Exit::SUCCESS,
                });
            }
        }
        self.settled = settled;
    }
}

impl Logic for Batch {
    fn on_event(&mut self, now: Now, event: &Event, out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        match event {
            Event::Subscribed { .. } => self.on_subscribed(cx.now),
            Event::Disconnected => {
                self.subscribed = false;
                // Forget the unused offers, because the master withdraws all offers of a
                // disconnected scheduler.
                self.kept.clear();
            }
            Event::Offers(offers) => self.on_offers(offers, cx),
            Event::Update { status } => self.on_update(status, cx),
            Event::LaunchDropped { task_ids } => {
                for task_id in task_ids {
                    self.on_dropped(task_id, cx);
                }
            }
            Event::Rescind { offer_id } => self.forget_offer(offer_id),
            Event::Message { .. }
            | Event::Failure { .. }
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. }
            | Event::Reconciled => {}
        }
        self.use_kept(cx);
        self.update_interest(cx);
    }

    fn on_tick(&mut self, now: Now, out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        for _ in 0..TIMERS_PER_TICK {
            let Some(timer) = self.timers.pop_due(cx.now.mono) else {
                break;
            };
            match timer {
                Timer::Arrive => self.on_arrival(cx),
                Timer::Retry(job) => {
                    self.waiting.insert(job);
                }
                Timer::Replace(job) => self.replace(job, cx),
                Timer::Decline => self.decline_kept(cx),
            }
        }
        self.unwanted.on_tick(self.subscribed, cx);
        self.use_kept(cx);
        self.update_interest(cx);
    }

    fn deadline(&self) -> Option<Time> {
        let deadlines = [self.timers.next(), self.unwanted.deadline()];
        earliest(&deadlines)
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let runs = self.outstanding.iter().filter_map(|(job, outstanding)| {
            let run = outstanding.run.as_ref()?;
            let agent_id = Some(run.agent_id.clone());
            Some((self.task_id(*job, run.attempt), agent_id))
        });
        runs.chain(self.unwanted.tasks()).collect()
    }

    fn snapshot(&self) -> Vec<u8> {
        wire::encode(&self.to_snapshot())
    }

    fn restore(&mut self, now: Now, snapshot: &[u8]) -> Result<(), DecodeError> {
        let snapshot: Snapshot = wire::decode(snapshot)?;
        self.become_snapshot(now, snapshot);
        Ok(())
    }

    fn replay(&mut self, now: Now, record: &[u8]) -> Result<(), DecodeError> {
        match wire::decode(record)? {
            Record::Arrived => self.arrive(now),
            Record::Launched(launches) => {
                for launch in launches {
                    self.set_run(launch);
                }
            }
            Record::Adopted(launch) => {
                // An earlier record may have listed this task as one to kill, but the job now uses
                // it again.
                let task_id = self.config.task.task_id(launch.job, launch.attempt);
                self.unwanted.remove(&task_id);
                self.set_run(launch);
            }
            Record::UnwantedEnded { task_id } => {
                self.unwanted.remove(&task_id);
            }
            Record::UnwantedFound { task_id, agent_id } => {
                self.unwanted.add(task_id, agent_id, KillCause::Replaced);
            }
            Record::Ended { job, attempt, how } => {
                self.end_run(job, attempt, how);
                if self.outstanding.contains_key(&job) {
                    self.waiting.insert(job);
                }
            }
        }
        Ok(())
    }

    const INVARIANTS: &'static [Invariant<Batch>] = invariants::INVARIANTS;
}

#[cfg(test)]
mod tests;
