//! How jobs arrive, start and end.

use super::record::{self, Launch, Outcome, Record, Snapshot};
use super::{Batch, Outstanding, Run, Timer};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::frameworks::Context;
use tepui_core::frameworks::Room;
use tepui_core::frameworks::{accept, filters};
use tepui_core::model::{Offer, TaskInfo, TaskState};
use tepui_core::resources::Resources;
use tepui_core::scheduler::KillCause;
use tepui_core::time::Now;
use tepui_core::timers::Timers;

impl Batch {
    /// Handles the arrival time of the next job. The job is added, unless the maximum number of
    /// outstanding jobs is reached.
    pub(super) fn on_arrival(&mut self, cx: &mut Context<'_>) {
        self.held = self.outstanding.len() >= self.config.outstanding_max;
        if self.held {
            return;
        }
        self.arrive(cx.now);
        cx.persist(&Record::Arrived);
        self.expect_next(cx.now);
    }

    pub(super) fn arrive(&mut self, now: Now) {
        let job = self.totals.arrived;
        self.totals.arrived += 1;
        self.waiting.insert(job);
        let outstanding = Outstanding {
            since: now.mono,
            attempts: 0,
            failures: 0,
            ran: false,
            run: None,
        };
        let before = self.outstanding.insert(job, outstanding);
        assert!(before.is_none(), "a job arrives once");
    }

    /// Records the job's newest attempt. The task of an earlier attempt, if any, is abandoned.
    pub(super) fn set_run(&mut self, launch: Launch) {
        let Some(outstanding) = self.outstanding.get_mut(&launch.job) else {
            return;
        };
        outstanding.attempts = outstanding.attempts.max(launch.attempt);
        outstanding.run = Some(Run {
            attempt: launch.attempt,
            agent_id: launch.agent_id,
            state: TaskState::Staging,
            started: false,
        });
        self.waiting.remove(&launch.job);
        self.timers.cancel(&Timer::Retry(launch.job));
        self.timers.cancel(&Timer::Replace(launch.job));
    }

    /// Records the end of one attempt of the job. If `how` is final, the job is complete too.
    /// Otherwise the caller schedules the next attempt.
    pub(super) fn end_run(&mut self, job: u64, attempt: u64, how: Outcome) {
        let Some(outstanding) = self.outstanding.get_mut(&job) else {
            return;
        };
        if outstanding
            .run
            .as_ref()
            .is_some_and(|run| run.attempt == attempt)
        {
            outstanding.run = None;
            self.timers.cancel(&Timer::Replace(job));
        }
        match how {
            Outcome::Dropped => {}
            Outcome::Retry => {
                outstanding.failures = outstanding.failures.saturating_add(1);
                self.totals.retried += 1;
            }
            Outcome::Finished | Outcome::Failed => {
                self.totals.done += u64::from(how == Outcome::Finished);
                self.totals.failed += u64::from(how == Outcome::Failed);
                // The job has ended. If the task of another attempt is still running, mark that
                // task to be killed.
                if let Some(run) = outstanding.run.take() {
                    let task_id = self.config.task.task_id(job, run.attempt);
                    let agent_id = Some(run.agent_id);
                    self.unwanted.add(task_id, agent_id, KillCause::Replaced);
                }
                self.outstanding.remove(&job);
                self.waiting.remove(&job);
                self.timers.cancel(&Timer::Retry(job));
                self.timers.cancel(&Timer::Replace(job));
                if core::mem::take(&mut self.held) {
                    self.timers.set(Timer::Arrive, tepui_core::time::Time::ZERO);
                }
            }
        }
    }

    /// Starts waiting jobs in the order of their arrival, and keeps or declines unused offers.
    pub(super) fn on_offers(&mut self, offers: &[Arc<Offer>], cx: &mut Context<'_>) {
        let unused = self.place(offers.to_vec(), cx);
        self.keep_or_decline(unused, cx);
    }

    /// Starts waiting jobs on offers. Returns the unused offers.
    pub(super) fn place(
        &mut self,
        mut offers: Vec<Arc<Offer>>,
        cx: &mut Context<'_>,
    ) -> Vec<Arc<Offer>> {
        let mut launches = Vec::new();
        let mut used = Vec::new();
        offers.retain(|offer| {
            if self.waiting.is_empty() {
                return true;
            }
            let tasks = self.fill(offer, &mut launches, cx);
            if tasks.is_empty() {
                return true;
            }
            used.push((offer.id.clone(), tasks));
            false
        });
        if !launches.is_empty() {
            cx.persist(&Record::Launched(launches));
        }
        let filters = filters(self.waiting.is_empty(), self.config.refuse);
        for (offer_id, tasks) in used {
            cx.push(accept(offer_id, tasks, filters));
        }
        offers
    }

    /// Starts the waiting jobs that fit on an offer, and adds them to `launches`. Returns their
    /// tasks.
    fn fill(
        &mut self,
        offer: &Offer,
        launches: &mut Vec<Launch>,
        cx: &mut Context<'_>,
    ) -> Vec<Arc<TaskInfo>> {
        let mut tasks = Vec::new();
        let mut room = Room::new(&offer.resources);
        // Sizes that did not fit this offer are not tried again on it.
        let mut too_large: Vec<Resources> = Vec::new();
        let mut next = self.waiting.first().copied();
        while let Some(job) = next {
            let own = self.config.arrivals.resources(job);
            let wanted = own.unwrap_or(&self.config.task.resources);
            let is_known = too_large.contains(wanted);
            let taken = if is_known { None } else { room.take(wanted) };
            if let Some(resources) = taken {
                let (launch, task) = self.start(job, offer, resources, cx);
                tasks.push(task);
                launches.push(launch);
            } else if self.are_alike {
                break;
            } else if !is_known {
                too_large.push(wanted.clone());
            }
            next = self.waiting.range(job + 1..).next().copied();
        }
        tasks
    }

    /// Starts a job on an offer, with resources taken from it.
    fn start(
        &mut self,
        job: u64,
        offer: &Offer,
        resources: Resources,
        cx: &mut Context<'_>,
    ) -> (Launch, Arc<TaskInfo>) {
        let launch = Launch {
            job,
            attempt: self.outstanding[&job].attempts + 1,
            agent_id: offer.agent_id.clone(),
        };
        let task_id = self.task_id(job, launch.attempt);
        cx.launching(&task_id, offer);
        let arrivals = &self.config.arrivals;
        let command = arrivals.command(job, launch.attempt, &self.rng);
        let task = self.config.task.task(task_id, command, offer, resources);
        self.set_run(launch.clone());
        (launch, task)
    }

    pub(super) fn to_snapshot(&self) -> Snapshot {
        let outstanding = self.outstanding.iter().map(|(job, outstanding)| {
            let run = outstanding.run.as_ref().map(|run| Launch {
                job: *job,
                attempt: run.attempt,
                agent_id: run.agent_id.clone(),
            });
            record::Outstanding {
                job: *job,
                attempts: outstanding.attempts,
                failures: outstanding.failures,
                run,
            }
        });
        Snapshot {
            totals: self.totals,
            outstanding: outstanding.collect(),
            unwanted: self.unwanted.tasks(),
        }
    }

    pub(super) fn become_snapshot(&mut self, now: Now, snapshot: Snapshot) {
        self.outstanding.clear();
        self.waiting.clear();
        self.unwanted.clear();
        self.timers = Timers::default();
        self.kept.clear();
        self.totals = snapshot.totals;
        for read in snapshot.outstanding {
            let outstanding = Outstanding {
                since: now.mono,
                attempts: read.attempts,
                failures: read.failures,
                ran: false,
                run: None,
            };
            self.outstanding.insert(read.job, outstanding);
            self.waiting.insert(read.job);
            if let Some(launch) = read.run {
                self.set_run(launch);
            }
        }
        for (task_id, agent_id) in snapshot.unwanted {
            self.unwanted.add(task_id, agent_id, KillCause::Replaced);
        }
    }
}
