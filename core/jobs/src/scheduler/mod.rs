//! The state machine.
//!
//! The stored state is one [`JobStatus`] for each job. Every change to one goes through
//! [`Jobs::edit`], which writes what changed and updates the indices: when each job needs attention
//! (`agenda`), which runs wait for offers (`queue`), and which tasks exist (`tasks`). A new leader
//! builds the same indices from the stored state, so it needs nothing from the old one.
//!
//! The queue of submitted work (`submissions`) shares the framework, the offers and the store. It
//! sees each event after the jobs, so scheduled jobs go first.

mod agenda;
mod claims;
mod early;
mod edit;
mod graph;
mod invariants;
mod launch;
mod leftovers;
mod plans;
mod queue;
mod reads;
mod releases;
mod requests;
mod rights;
mod spec;
mod storage;
mod tasks;
#[cfg(test)]
mod tests;
mod updates;

pub use reads::Metrics;
pub use storage::stored_default_size;

use crate::api::status::Revision;
use crate::schedule::Zones;
use crate::{Answer, Config, Done, Intent, JobName, JobStatus, Output, Request, Run};
use agenda::Agenda;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use edit::{Edit, EditContext, ParentResult};
use graph::Children;
use leftovers::Leftovers;
use queue::Queue;
use releases::Releases;
use serde::{Deserialize, Serialize};
use tasks::Tasks;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::invariant::Invariant;
use tepui_core::message::directives::Directives;
use tepui_core::model::ClaimStatus;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::DecodeError;
use tepui_workload::{Kills, KnownVolumes, Pool, RequestResults};

type Step = tepui_core::scheduler::replicated::Step<Output>;
type Table = BTreeMap<JobName, Arc<JobStatus>>;

/// How many jobs or tasks one tick handles. If more are due, the next tick follows at once.
const TIMERS_PER_TICK: usize = 1_000;

/// The scheduler of jobs. See the [crate's documentation](crate) for its guarantees.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Jobs {
    config: Config,
    /// The time of the current or the last step.
    now: Now,
    /// When the current subscription began.
    subscribed: Option<Wall>,
    /// The framework of the latest subscription.
    framework_id: Option<FrameworkId>,
    table: Table,
    /// The size of all histories, as counted against the store's limit.
    history_bytes: u64,
    children: Children,
    #[serde(skip)]
    zones: Zones,
    agenda: Agenda,
    queue: Queue,
    tasks: Tasks,
    leftovers: Leftovers,
    submissions: tepui_queue::Queue,
    pool: Pool,
    kills: Kills,
    metrics: Metrics,
    /// Results of this step that the children have not received yet.
    results: VecDeque<ParentResult>,
    /// The writes and outputs of `restore`. They are sent with the first step.
    restored: Step,
    /// When the masters were last restored from a backup.
    #[serde(default)]
    restored_at: Option<Wall>,
    /// The revision of the latest definition.
    revision: Revision,
    request_results: RequestResults<Done>,
    releases: Releases,
}

impl tepui_core::scheduler::replicated::Recordable for Jobs {}

impl Replicated for Jobs {
    type Config = Config;
    type Request = Request;
    type Answer = Answer;
    type Output = Output;

    fn restore(
        config: &Config,
        now: Now,
        term: u64,
        rng: Rng,
        entries: &Entries,
    ) -> Result<Jobs, DecodeError> {
        let mut jobs = Jobs {
            config: config.clone(),
            now,
            subscribed: None,
            framework_id: None,
            table: Table::new(),
            history_bytes: 0,
            children: Children::default(),
            zones: Zones::default(),
            agenda: Agenda::default(),
            queue: Queue::default(),
            tasks: Tasks::default(),
            leftovers: Leftovers::default(),
            submissions: tepui_queue::Queue::restore(&config.queue, &config.user, now, entries)?,
            pool: Pool::new(rng),
            kills: Kills::default(),
            metrics: Metrics::default(),
            results: VecDeque::new(),
            restored: Step::default(),
            restored_at: None,
            revision: Revision { term, number: 0 },
            request_results: RequestResults::restore(entries)?,
            releases: Releases::restore(entries)?,
        };
        jobs.load(entries)?;
        Ok(jobs)
    }

    fn on_event(&mut self, now: Now, event: &Event, step: &mut Step) {
        self.begin_step(now, step);
        self.pool.on_event(now, event);
        if self.config.is_trial {
            return self.end_step(step);
        }
        self.kills.on_event(event);
        if matches!(event, Event::Offers(_)) {
            self.place(step);
        }
        let is_of_submission = self.submissions.on_event(now, event, &mut self.pool);
        match event {
            Event::Subscribed { framework_id, .. } => {
                self.subscribed = Some(now.wall);
                self.framework_id = Some(framework_id.clone());
                self.prepare_claims(step);
                (self.tasks.attempts).on_subscribed(framework_id, &mut step.calls);
            }
            Event::Disconnected => self.subscribed = None,
            Event::Update { status } if !is_of_submission => self.on_update(status, step),
            Event::LaunchDropped { task_ids } => {
                for task_id in task_ids {
                    self.on_dropped(task_id, step);
                }
            }
            // Nothing is left to do. `Reconciled` does not matter, because the scheduler stores
            // each launch before it sends it, and so knows all its tasks without reconciliation.
            Event::Reconciled
            | Event::Offers(_)
            | Event::Update { .. }
            | Event::Rescind { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. } => {}
        }
        self.end_step(step);
    }

    fn on_region(&mut self, region: Option<&str>) {
        self.pool.set_region(region);
    }

    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Step) {
        self.begin_step(now, step);
        self.pool.on_claims(statuses);
        // The states of the claims decide which runs may claim.
        self.queue.note_change();
        self.end_step(step);
    }

    fn on_directives(&mut self, now: Now, directives: &Directives, step: &mut Step) {
        self.releases.on_handovers(&directives.handovers, step);
        let volumes = KnownVolumes(directives.volumes.clone());
        if volumes == *self.queue.volumes() {
            return;
        }
        self.begin_step(now, step);
        self.submissions
            .set_volumes(now, volumes.clone(), &mut self.pool);
        if self.queue.set_volumes(volumes) {
            self.pool.wake();
        }
        self.end_step(step);
    }

    fn on_request(&mut self, now: Now, request: Request, step: &mut Step) -> Answer {
        self.now = now;
        let secrets = match request {
            Request::Apply(apply) => return self.apply(now, apply, step),
            Request::Adopt { id, posts } => {
                return self.adopt(id, posts, step).map(|()| Done::Recorded);
            }
            Request::RefuseHandover { id, refusal } => {
                self.releases.finish(id, Some(refusal), step);
                None
            }
            Request::Secrets(versions) => Some(versions),
            Request::ChangedSecrets(changes) => Some(self.queue.secrets.updated(&changes)),
            Request::StoreSettings { term, size } => {
                storage::put_settings(term, size, step);
                None
            }
        };
        self.begin_step(now, step);
        if let Some(versions) = secrets {
            self.set_secrets(versions);
        }
        self.end_step(step);
        Ok(Done::Recorded)
    }

    fn grows_state(request: &Request) -> bool {
        match request {
            Request::Apply(apply) => matches!(
                apply.intent,
                Intent::Post(_) | Intent::Queue(tepui_queue::Request::Submit(_))
            ),
            Request::Adopt { posts, .. } => !posts.is_empty(),
            _ => false,
        }
    }

    fn on_tick(&mut self, now: Now, step: &mut Step) {
        self.begin_step(now, step);
        if self.config.is_trial {
            return self.end_step(step);
        }
        for _ in 0..TIMERS_PER_TICK {
            let Some(name) = self.agenda.pop_due(now.wall) else {
                break;
            };
            self.edit(&name, step, |_| ());
        }
        for _ in 0..TIMERS_PER_TICK {
            let Some(task_id) = self.tasks.pop_overdue(now.mono) else {
                break;
            };
            self.on_overdue(&task_id, step);
        }
        self.leftovers.expire(now.mono, step);
        self.submissions.on_tick(now, &mut self.pool);
        self.end_step(step);
    }

    fn deadline(&self) -> Option<Time> {
        if self.config.is_trial {
            return self.pool.deadline();
        }
        let is_unsent = !self.restored.writes.is_empty() || !self.restored.outputs.is_empty();
        let deadlines = [
            is_unsent.then_some(self.now.mono),
            self.agenda.deadline(self.now),
            self.tasks.deadline(),
            self.leftovers.deadline(),
            self.submissions.deadline(),
            self.pool.deadline(),
            self.kills.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let of_jobs = self.tasks.live().chain(self.leftovers.tasks());
        of_jobs.chain(self.submissions.tasks()).collect()
    }

    const INVARIANTS: &'static [Invariant<Jobs>] = invariants::INVARIANTS;
}

impl Jobs {
    fn begin_step(&mut self, now: Now, step: &mut Step) {
        self.now = now;
        step.writes.append(&mut self.restored.writes);
        step.outputs.append(&mut self.restored.outputs);
    }

    /// Passes the step's results to the jobs' children, so that both are stored together. Then
    /// sends the calls to the master.
    fn end_step(&mut self, step: &mut Step) {
        if self.config.is_trial {
            // This declines all offers, and makes no claim.
            return self.pool.settle(self.now, false, &mut step.calls);
        }
        while let Some(result) = self.results.pop_front() {
            let children: Vec<JobName> = self.children.of(&result.parent).cloned().collect();
            for child in children {
                self.edit(&child, step, |edit| edit.mark(&result));
            }
        }
        let mut of_queue = self.submissions.settle(self.now, &mut self.pool);
        step.writes.extend(of_queue.writes);
        step.calls.append(&mut of_queue.calls);
        step.outputs
            .extend(of_queue.outputs.into_iter().map(Output::Queue));
        self.update_claims();
        let wants_offers = self.queue.wants_offers() || self.submissions.wants_offers();
        self.pool.settle(self.now, wants_offers, &mut step.calls);
        self.kills.settle(self.now, &mut step.calls);
    }

    /// Changes one job, stores it and updates the indices. Returns `None` if the job does not
    /// exist. The job is first advanced to the current time, so that the results of past scheduled
    /// times are based on the state before the change.
    fn edit<T>(
        &mut self,
        name: &JobName,
        step: &mut Step,
        change: impl FnOnce(&mut Edit<'_>) -> T,
    ) -> Option<T> {
        let history = self
            .config
            .history_of_each(self.table.len(), self.history_bytes);
        let shared = self.table.get_mut(name)?;
        let job_before = Arc::clone(&shared.job);
        let before = shared.state.clone();
        let queue = &self.queue;
        let pool = &self.pool;
        let now = self.now;
        let mut edit = Edit {
            status: Arc::make_mut(shared),
            context: EditContext {
                config: &self.config,
                now: now.wall,
                subscribed: self.subscribed,
                framework_id: self.framework_id.as_ref(),
                is_blocked: self.leftovers.blocks(name),
                history,
                volumes: queue.volumes(),
                why_no_offer: &|| queue.explain(name, pool, now),
            },
            step,
            metrics: &mut self.metrics,
            results: &mut self.results,
            history_bytes: &mut self.history_bytes,
        };
        edit.advance();
        let value = change(&mut edit);
        edit.advance();
        if !Arc::ptr_eq(&job_before, &edit.status.job) {
            edit.status.state.revision = self.revision.advance();
        }

        let status = Arc::clone(shared);
        if !Arc::ptr_eq(&job_before, &status.job) {
            self.children.unlink(&job_before);
            self.children.link(&status.job);
            storage::put_job(&status.job, step);
        }
        if before != status.state {
            storage::put_state(&status, step);
        }
        for run in &before.runs {
            let mut current = status.runs().iter().filter_map(Run::current);
            if let Some(old) = run.current()
                && current.all(|attempt| attempt.task_id != old.task_id)
            {
                self.tasks.forget(&old.task_id);
                // The run no longer counts on its agent, so the job's constraints may now allow
                // that agent again.
                if run.counted_agent.is_some() {
                    self.pool.wake();
                }
            }
        }
        self.index(&status);
        let has_spent = before.spent != status.state.spent;
        let wake = edit::next_wake(&status, now.wall, has_spent);
        self.agenda.set(name, wake);
        Some(value)
    }

    /// Adds the job's runs to the queue, and its tasks to the task table.
    fn index(&mut self, status: &JobStatus) {
        let is_blocked = self.leftovers.blocks(&status.job.name);
        let ready = edit::ready_runs(status, self.now.wall, is_blocked);
        if self.queue.set(&status.job, ready, self.now) {
            self.pool.wake();
        }
        for run in status.runs() {
            if let Some((task_id, agent_id)) = self.tasks.track(&status.job, run, self.now.mono) {
                self.kills.add(task_id, Some(agent_id), self.now.mono);
            }
        }
    }
}
