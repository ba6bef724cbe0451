//! The state machine.
//!
//! Every change to a submission goes through [`Queue::edit`], which stores its progress and updates
//! the indices. A new leader builds the same indices from the stored state.

mod amounts;
mod backfill;
mod cluster;
mod entry;
mod invariants;
mod launch;
mod line;
mod outlook;
mod pass;
mod plans;
mod reads;
mod refusals;
mod requests;
mod restored;
mod storage;
mod strays;
mod suspects;
#[cfg(test)]
mod tests;
mod updates;
mod users;

use crate::{Config, Metrics, Output, SubmissionId, TaskKey};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use cluster::Cluster;
use core::time::Duration;
use entry::Entry;
use line::Line;
use outlook::Need;
use pass::Plan;
use refusals::RefusedMount;
use serde::{Deserialize, Serialize};
use suspects::Suspects;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::DecodeError;
use tepui_workload::attempts::Attempts;
use tepui_workload::{DefaultUser, Kills, KnownVolumes, Pool, SecretVersions};
use users::Users;

type Step = tepui_core::scheduler::replicated::Step<Output>;

/// How many timers or deletions one step handles. If more are due, the next tick follows at once.
const CHORES_PER_STEP: usize = 1_000;
/// A finished submission is kept for at least this long, so that its owner can read the result,
/// and a repeated request finds its key.
const KEPT_MIN: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct MemberKey {
    id: SubmissionId,
    index: u32,
}

impl MemberKey {
    fn of(task: TaskKey) -> MemberKey {
        MemberKey {
            id: task.id,
            index: task.index,
        }
    }
}

/// The queue. See the [crate's documentation](crate) for its guarantees, and for how a scheduler
/// hosts it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Queue {
    config: Config,
    default_user: DefaultUser,
    /// The time of the current or the last step.
    now: Now,
    is_subscribed: bool,
    next_id: SubmissionId,
    table: BTreeMap<SubmissionId, Entry>,
    /// The submissions by their owners and keys.
    keys: BTreeMap<(String, String), SubmissionId>,
    /// The finished submissions, the oldest first.
    history: BTreeSet<(Wall, SubmissionId)>,
    /// The records of forgotten submissions that are still in the store.
    garbage: Vec<MemberKey>,
    /// For members with tasks that the store does not contain: the highest attempt among them.
    strays: BTreeMap<MemberKey, u32>,
    users: Users,
    line: Line,
    cluster: Cluster,
    plan: Plan,
    /// The tasks of running members, by their ranks. Rank 0 has the member's time limit.
    attempts: Attempts<(MemberKey, u32)>,
    kills: Kills,
    secrets: SecretVersions,
    #[serde(default)]
    volumes: KnownVolumes,
    #[serde(default)]
    refusals: BTreeMap<SubmissionId, RefusedMount>,
    metrics: Metrics,
    /// The writes, calls and outputs of the current step.
    step: Step,
    /// When the masters were last restored from a backup.
    #[serde(default)]
    restored_at: Option<Wall>,
}

impl Queue {
    /// Builds the queue from a scheduler's stored entries. It reads the keys below `queue/`.
    ///
    /// # Errors
    /// If an entry cannot be decoded.
    pub fn restore(
        config: &Config,
        default_user: &DefaultUser,
        now: Now,
        entries: &Entries,
    ) -> Result<Queue, DecodeError> {
        let mut queue = Queue {
            config: config.clone(),
            default_user: default_user.clone(),
            now,
            is_subscribed: false,
            next_id: 1,
            table: BTreeMap::new(),
            keys: BTreeMap::new(),
            history: BTreeSet::new(),
            garbage: Vec::new(),
            strays: BTreeMap::new(),
            users: Users::new(config, now.wall),
            line: Line::default(),
            cluster: Cluster::default(),
            plan: Plan::default(),
            attempts: Attempts::default(),
            kills: Kills::default(),
            secrets: SecretVersions::default(),
            volumes: KnownVolumes::default(),
            refusals: BTreeMap::new(),
            metrics: Metrics::default(),
            step: Step::default(),
            restored_at: None,
        };
        queue.load(entries)?;
        Ok(queue)
    }

    /// Handles an event of the scheduler driver, after `pool` has seen it, and after more urgent
    /// work has used its offers. Returns whether the event is a status update with which the caller
    /// has nothing more to do. The caller must kill the tasks of other updates, unless it has
    /// launched them itself.
    pub fn on_event(&mut self, now: Now, event: &Event, pool: &mut Pool) -> bool {
        self.now = now;
        self.kills.on_event(event);
        match event {
            Event::Subscribed { framework_id, .. } => {
                self.is_subscribed = true;
                self.attempts
                    .on_subscribed(framework_id, &mut self.step.calls);
                self.plan.restart(now.mono);
            }
            Event::Disconnected => self.is_subscribed = false,
            Event::Offers(offers) => self.on_offers(offers, pool),
            Event::Update { status } => return self.on_update(status),
            Event::LaunchDropped { task_ids } => {
                for task_id in task_ids {
                    self.on_dropped(task_id);
                }
            }
            Event::Failure {
                agent_id,
                executor_id: None,
                ..
            } => self.cluster.forget(agent_id),
            _ => {}
        }
        false
    }

    /// Sets the masters' secrets. Members start only while all their secrets exist.
    pub fn set_secrets(&mut self, now: Now, secrets: SecretVersions) {
        self.now = now;
        self.secrets = secrets;
        let entries = self.table.values();
        let users = entries.filter(|entry| !entry.submission().template.spec.secrets.is_empty());
        for id in users.map(|entry| entry.id).collect::<Vec<_>>() {
            self.edit(id, |_, _| ());
        }
    }

    /// Sets the named volumes. Members start only while theirs are open, and on their agent.
    pub fn set_volumes(&mut self, now: Now, volumes: KnownVolumes, pool: &mut Pool) {
        self.now = now;
        let before = core::mem::replace(&mut self.volumes, volumes);
        let mut changed = Vec::new();
        for entry in self.table.values() {
            let names = entry.submission().volume_names();
            if before.locate(&names).ok() != self.volumes.locate(&names).ok() {
                changed.push(entry.id);
            }
        }
        for id in changed {
            // The master's verdict and refusals, and any eviction, were about the previous agent.
            self.refusals.remove(&id);
            self.line.set_verdict(id, None);
            if self.plan.head.as_ref().is_some_and(|head| head.id == id) {
                self.drop_head(pool);
            }
            self.index(id);
            self.plan.request_offers(now.mono);
        }
    }

    /// Call this when [`Self::deadline`] is reached. An earlier call is harmless.
    pub fn on_tick(&mut self, now: Now, pool: &mut Pool) {
        self.now = now;
        for _ in 0..CHORES_PER_STEP {
            let Some((key, _)) = self.attempts.pop_overdue(now.mono) else {
                break;
            };
            self.on_overdue(key);
        }
        self.end_due_delays();
        self.review(pool);
    }

    /// Finishes a step, and returns its writes, calls and outputs. Call this before
    /// [`Pool::settle`], and store the writes before the pool's calls are sent.
    pub fn settle(&mut self, now: Now, pool: &mut Pool) -> Step {
        self.now = now;
        if self.history_deadline().is_some_and(|at| at <= now.mono)
            && let Some((_, id)) = self.history.first().copied()
        {
            self.forget(id);
        }
        let rest = self.garbage.len().saturating_sub(CHORES_PER_STEP);
        for key in self.garbage.drain(rest..) {
            storage::put_member(key, None, &mut self.step);
        }
        self.settle_plan(pool);
        self.kills.settle(now, &mut self.step.calls);
        core::mem::take(&mut self.step)
    }

    /// Whether members wait for offers.
    #[must_use]
    pub fn wants_offers(&self) -> bool {
        self.line.ready() > 0 && self.reached_limit().is_none()
    }

    /// When [`Self::on_tick`] must be called next.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let deadlines = [
            (!self.garbage.is_empty()).then_some(self.now.mono),
            self.history_deadline(),
            self.attempts.deadline(),
            self.kills.deadline(),
            self.plan.deadline(),
            self.next_end_of_delay(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// All tasks that may be running.
    pub fn tasks(&self) -> impl Iterator<Item = (TaskId, Option<AgentId>)> {
        let tasks = self.cluster.runs().flat_map(|(_, run)| run.tasks.values());
        tasks.map(|task| (task.id.clone(), Some(task.agent.id.clone())))
    }

    /// When the oldest finished submission is dropped. `None` while there is space for it.
    fn history_deadline(&self) -> Option<Time> {
        let is_short = self.metrics.bytes > self.config.bytes_max / 4 * 3;
        if self.history.len() <= self.config.history && !is_short {
            return None;
        }
        let (finished, _) = self.history.first()?;
        Some(self.now.mono + between(self.now.wall, after(*finished, KEPT_MIN)))
    }

    /// The limit that keeps members from starting, if any: what it counts, and its value.
    fn reached_limit(&self) -> Option<(&'static str, u64)> {
        if self.metrics.bytes >= self.config.bytes_max {
            Some(("stored bytes", self.config.bytes_max))
        } else if self.cluster.tasks() >= self.config.tasks_max {
            Some(("running tasks", self.config.tasks_max as u64))
        } else if self.cluster.task_bytes() >= self.config.task_bytes_max() {
            let max = self.config.task_bytes_max();
            Some(("bytes in the definitions of running tasks", max))
        } else {
            None
        }
    }

    /// Adds a submission to the table and the indices.
    fn insert(&mut self, entry: Entry) {
        let id = entry.id;
        let submission = entry.submission();
        if let Some(key) = &submission.key {
            self.keys
                .insert((submission.owner.clone(), key.clone()), id);
        }
        self.history
            .extend(entry.progress.finished.map(|at| (at, id)));
        self.metrics.bytes += entry.bytes;
        self.metrics.waiting += u64::from(entry.counts().waiting);
        self.table.insert(id, entry);
        self.count_user_bytes(id, 0);
        self.index(id);
    }

    /// Changes a submission, stores its progress, and updates the indices.
    fn edit<T>(&mut self, id: SubmissionId, change: impl FnOnce(&mut Entry, &mut Step) -> T) -> T {
        let now = self.now.wall;
        let entry = self.table.get_mut(&id).expect("the submission exists");
        let before = entry.progress;
        let bytes_before = entry.unfinished_bytes();
        self.metrics.bytes -= entry.bytes;
        self.metrics.waiting -= u64::from(entry.counts().waiting);
        let value = change(entry, &mut self.step);
        let counts = entry.counts();
        self.metrics.bytes += entry.bytes;
        self.metrics.waiting += u64::from(counts.waiting);

        let owner = &entry.accepted.submission.owner;
        match before.finished {
            None if counts.is_finished() => {
                entry.progress.finished = Some(now);
                entry.suspects = Suspects::default();
                self.history.insert((now, id));
                self.users.user(owner).open -= 1;
                self.step.emit(Output::Finished { id, counts });
            }
            Some(at) if !counts.is_finished() => {
                entry.progress.finished = None;
                self.history.remove(&(at, id));
                self.users.open(owner, now, &mut self.step);
            }
            _ => {}
        }
        if entry.progress != before {
            storage::put_progress(id, Some(&entry.progress), &mut self.step);
        }
        self.count_user_bytes(id, bytes_before);
        self.index(id);
        value
    }

    /// Updates the total of a submission's owner, in which the submission had `before` bytes.
    fn count_user_bytes(&mut self, id: SubmissionId, before: u64) {
        let entry = &self.table[&id];
        let after = entry.unfinished_bytes();
        if after == before {
            return;
        }
        let owner = &entry.submission().owner;
        let was_full = self.is_user_full(owner);
        let user = self.users.user(owner);
        user.bytes = user.bytes - before + after;
        if self.is_user_full(owner) != was_full {
            let entries = self.table.values();
            let own = entries.filter(|other| other.submission().owner == *owner);
            for id in own.map(|other| other.id).collect::<Vec<_>>() {
                self.index(id);
            }
        }
    }

    /// Whether a user's members must wait, so that their records leave space for other users.
    fn is_user_full(&self, name: &str) -> bool {
        self.users.bytes_of(name) >= self.config.bytes_per_user_max()
    }

    fn index(&mut self, id: SubmissionId) {
        let entry = &self.table[&id];
        if entry.progress.finished.is_some() {
            self.refusals.remove(&id);
            return self.line.remove(id);
        }
        if self.line.set(entry, self.may_start(entry), self.now) {
            self.plan.request_offers(self.now.mono);
        }
        if let Ok(Some(agent_id)) = self.volumes.locate(&entry.submission().volume_names()) {
            let class = self.line.class_mut(id).expect("the submission is listed");
            class.pin(agent_id);
        }
    }

    fn may_start(&self, entry: &Entry) -> bool {
        let names = entry.submission().template.spec.secrets.names();
        entry.startable() > 0
            && !self.is_held(entry)
            && self.secrets.has_all(names)
            && self
                .volumes
                .locate(&entry.submission().volume_names())
                .is_ok()
            && self.why_refused(entry.id).is_none()
            && !self.is_user_full(&entry.submission().owner)
    }

    /// What the next member of an unfinished submission needs. `None` until its class is compiled.
    fn need(&self, id: SubmissionId) -> Option<Need<'_>> {
        let class = self.line.class(id)?;
        Some(Need {
            amounts: class.amounts,
            hosts: class.hosts,
            census: class.census.as_ref()?,
            closed: self.cluster.closed(),
            avoided: &self.table[&id].suspects.avoided,
        })
    }
}

fn after(time: Wall, duration: Duration) -> Wall {
    let millis = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    Wall(time.0.saturating_add(millis))
}

/// Zero if `end` is not after `start`.
fn between(start: Wall, end: Wall) -> Duration {
    Duration::from_millis(end.0.saturating_sub(start.0).max(0).unsigned_abs())
}

/// When a time limit ends an attempt that starts at `start`. The result is rounded up to a second,
/// so that attempts that start together also count as ending together.
fn end_of_limit(start: Wall, limit: Duration) -> Wall {
    let end = after(start, limit).0;
    Wall(end.saturating_add(999).div_euclid(1000) * 1000)
}
