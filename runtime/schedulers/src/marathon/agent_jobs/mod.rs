//! Drives [`AgentJobs`], which has the scheduler's work for backups, moves and restores. The data
//! itself goes directly from one agent to another.

mod calls;
pub mod place;
mod revocations;

pub use calls::filling_query;

use crate::instance::{Instance, Leader, Subscription};
use calls::Caller;
use std::time::Duration;
use tepui_apps::{
    AgentError, AgentJobs, AgentResponse, BackupRequest, CopyFailure, Event, JobEffect, Output,
    Reply, Request, Services,
};
use tepui_core::time::Time;
use tepui_spawn::SpawnBoxed;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// The longest pause between two reads of a scheduler that is busy with other things.
const INTERVAL: Duration = Duration::from_secs(1);
const EVENTS_MAX: usize = 10_000;

/// Starts a tokio task that works whenever `instance` is the leader. `scheduler` is the framework's
/// name, which marks this scheduler's backups on the agents.
pub fn start(instance: &Instance<Services>, scheduler: &str) {
    let instance = instance.clone();
    let scheduler = Caller {
        name: scheduler.into(),
    };
    tepui_spawn::spawn(revocations::save_revocations(instance.clone()));
    tepui_spawn::spawn(async move {
        let mut activity = instance.activity(INTERVAL);
        while instance.statuses().has_changed().is_ok() {
            match instance.status().leader {
                Leader::This { term } => Driver::new(&instance, term, &scheduler).lead().await,
                Leader::Unknown | Leader::Other { .. } => activity.wait().await,
            }
        }
    });
}

struct Driver {
    instance: Instance<Services>,
    term: u64,
    scheduler: Caller,
    began: Instant,
    jobs: AgentJobs,
    running: JoinSet<Result<AgentResponse, AgentError>>,
    /// The id of each running call, with its tokio task.
    calls: Vec<(u64, AbortHandle)>,
}

impl Driver {
    fn new(instance: &Instance<Services>, term: u64, scheduler: &Caller) -> Driver {
        Driver {
            instance: instance.clone(),
            term,
            scheduler: scheduler.clone(),
            began: Instant::now(),
            jobs: AgentJobs::new(&scheduler.name),
            running: JoinSet::new(),
            calls: Vec::new(),
        }
    }

    fn leads(&self) -> bool {
        self.instance.term() == Some(self.term)
    }

    fn now(&self) -> Time {
        Time::ZERO + self.began.elapsed()
    }

    fn subscribe(&self) -> Subscription<Output> {
        self.instance.subscribe(EVENTS_MAX, None, |output| {
            matches!(output, Output::Event(_, Event::TransfersChanged))
        })
    }

    /// Works until the term ends. That drops the calls in progress, and so their connections.
    async fn lead(mut self) {
        let mut changes = self.subscribe();
        let mut activity = self.instance.activity(INTERVAL);
        let mut has_changed = false;
        while self.leads() && self.instance.statuses().has_changed().is_ok() {
            let is_poll = self.jobs.take_poll(self.now());
            let mut is_idle = false;
            if is_poll || std::mem::take(&mut has_changed) {
                is_idle = !self.refresh(is_poll).await && is_poll;
            }
            self.apply_effects().await;
            let pause = self.jobs.poll_at().since(self.now());
            tokio::select! {
                Some(finished) = self.running.join_next_with_id() => match finished {
                    Ok((task, result)) => self.on_result(task, result),
                    // The call was aborted, or has panicked.
                    Err(error) => self.on_result(error.id(), Err(AgentError::no_response())),
                },
                update = changes.next() => {
                    has_changed = true;
                    if update.is_none() {
                        changes = self.subscribe();
                    }
                    while changes.try_next().is_some() {}
                }
                () = activity.wait(), if is_idle => {}
                () = sleep(pause), if !is_idle => {}
            }
        }
    }

    fn on_result(&mut self, task: tokio::task::Id, result: Result<AgentResponse, AgentError>) {
        if let Some(index) = self.calls.iter().position(|(_, own)| own.id() == task) {
            let (id, _) = self.calls.swap_remove(index);
            self.jobs.on_result(id, result, self.now());
        }
    }

    /// Reads which jobs the scheduler has. Returns false if there is nothing to do until its state
    /// or status changes.
    async fn refresh(&mut self, is_poll: bool) -> bool {
        let read = |services: &Services, _| (services.transfers(), services.has_backup_work());
        let Ok((transfers, has_backup_work)) = self.instance.read(read).await else {
            return true;
        };
        self.jobs.set_transfers(transfers);
        if !has_backup_work {
            self.jobs.set_backup_jobs(Vec::new());
            return !self.jobs.is_empty();
        }
        if is_poll {
            // An instance may be down until its transfer has started.
            self.apply_effects().await;
            let polled = self.instance.ask(Request::Backups(BackupRequest::Poll));
            if let Ok(Ok(Reply::BackupJobs(jobs))) = polled.await {
                self.jobs.set_backup_jobs(jobs);
            }
        }
        true
    }

    async fn apply_effects(&mut self) {
        for effect in self.jobs.take_effects() {
            if !self.leads() {
                return;
            }
            match effect {
                JobEffect::Call(call) => {
                    let id = call.id;
                    let scheduler = self.scheduler.clone();
                    let master = self.instance.status().master;
                    let made =
                        async move { calls::make(&call, &scheduler, master.as_deref()).await };
                    self.calls.push((id, self.running.spawn_boxed(made)));
                }
                JobEffect::SaveState {
                    id,
                    expired,
                    repositories,
                } => {
                    let statuses = self.instance.statuses();
                    let saved = async move {
                        let saved = place::save_state(statuses, &expired, &repositories).await;
                        saved.inspect_err(|error| {
                            tracing::warn!("cannot save the cluster's state: {:?}", error.why);
                        })
                    };
                    self.calls.push((id, self.running.spawn_boxed(saved)));
                }
                JobEffect::Abort(id) => {
                    let aborted = self.calls.iter().filter(|(own, _)| *own == id);
                    aborted.for_each(|(_, task)| task.abort());
                }
                JobEffect::Report(request) => {
                    if let Request::Backups(BackupRequest::Copied { id, result }) = &*request
                        && let Err(CopyFailure::Source(why) | CopyFailure::Target(why)) = result
                    {
                        tracing::warn!("the backup {id} failed: {why:?}");
                    }
                    // If the result is not accepted, it is reported again after the next poll.
                    let _ = self.instance.ask(*request).await;
                }
            }
        }
    }
}
