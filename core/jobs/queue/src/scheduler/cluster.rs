//! The queue's picture of the cluster: what each agent last offered, and what members use there.
//!
//! Offers last for one step, and the master does not repeat declined ones for a while. Promised
//! starts and gangs depend on all agents, so the queue remembers the offers. The picture can be
//! outdated, because other frameworks take capacity. So it only decides what to wait for: tasks are
//! always placed on real offers.

use super::MemberKey;
use super::amounts::Amounts;
use crate::SubmissionId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::time::{Time, Wall};
use tepui_workload::Agent;

/// How many hosts one search of the picture examines. The master offers the others again anyway,
/// only later.
const EXAMINED_MAX: usize = 1_000;
/// For this long after an offer, the master may lack the answer to it. Another offer of the agent
/// then has only what has become free since.
const ANSWER_TIME: Duration = Duration::from_millis(50);

/// A task that has not ended. Each one is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) id: TaskId,
    pub(super) agent: Arc<Agent>,
    /// The task's resources, without revocable ones.
    pub(super) amounts: Amounts,
    /// The framework that has launched the task.
    #[serde(default)]
    pub(super) framework_id: Option<FrameworkId>,
    /// Whether the task was reported as running. For rank 0, the member's record says so instead,
    /// which saves a write.
    #[serde(default)]
    pub(super) has_started: bool,
}

/// The attempt of a running member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Run {
    /// The tasks that have not ended, by rank.
    pub(super) tasks: BTreeMap<u32, Task>,
    /// The size of each task's definition.
    pub(super) task_bytes: u64,
    pub(super) launched: Wall,
    /// When the time limit ends the run.
    pub(super) ends: Option<Wall>,
    /// The run may be evicted for submissions with an id up to this one.
    pub(super) evictable_up_to: Option<SubmissionId>,
    /// Whether the tasks are about to end. Their amounts then count in [`Host::ending`].
    pub(super) is_ending: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Host {
    pub(super) agent: Arc<Agent>,
    /// What was left of the last offer.
    pub(super) free: Amounts,
    /// Whether `free` comes from an offer. Otherwise it is zero.
    pub(super) is_known: bool,
    /// What should be free too, but was not in the last offer. Tasks may have released it since.
    released: Amounts,
    /// What tasks use that are about to end.
    pub(super) ending: Amounts,
    /// What the other tasks use.
    pub(super) staying: Amounts,
    /// The evictable part of `staying`, by submission and [`Run::evictable_up_to`].
    pub(super) evictable: BTreeMap<(SubmissionId, SubmissionId), Amounts>,
    /// The most that the queue has had on the host at one time, in offers and tasks together.
    most: Amounts,
    /// Whether the last offer announced maintenance.
    pub(super) is_closed: bool,
    pub(super) tasks: usize,
    /// When `free` or `released` was last set.
    seen: Time,
    /// When the last offer arrived.
    offered: Time,
}

impl Host {
    /// What is free, or will be in a moment.
    pub(super) fn available(&self) -> Amounts {
        let sum = self.free + self.released + self.ending;
        if self.is_known {
            // An offer can overtake the last update of a task. The sum then counts that task twice.
            sum.smallest(self.most - self.staying)
        } else {
            sum
        }
    }

    /// What the tasks use that may be evicted for a submission.
    pub(super) fn evictable_for(&self, id: SubmissionId) -> Amounts {
        let all = self.evictable.iter();
        all.filter(|((own, up_to), _)| *own != id && id <= *up_to)
            .fold(Amounts::default(), |sum, (_, amounts)| sum + *amounts)
    }

    /// Adds or subtracts a task of submission `id` that is not ending.
    fn count_staying(
        &mut self,
        id: SubmissionId,
        evictable_up_to: Option<SubmissionId>,
        change: impl Fn(Amounts) -> Amounts,
    ) {
        self.staying = change(self.staying);
        if let Some(up_to) = evictable_up_to {
            let sum = change(self.evictable.remove(&(id, up_to)).unwrap_or_default());
            if !sum.is_zero() {
                self.evictable.insert((id, up_to), sum);
            }
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cluster {
    /// The agents that have available capacity, or tasks of the queue.
    hosts: BTreeMap<AgentId, Host>,
    /// The hosts that have available capacity, by their available CPUs.
    by_capacity: BTreeSet<(i64, AgentId)>,
    runs: BTreeMap<MemberKey, Run>,
    /// The runs with a time limit that are not ending yet.
    by_end: BTreeSet<(Wall, MemberKey)>,
    /// The evictable runs that are not ending yet, by their launches.
    evictable: BTreeSet<(Wall, MemberKey)>,
    tasks: usize,
    /// The size of the definitions of all tasks.
    task_bytes: u64,
    /// The agents that take no new tasks, as the master has last reported. Most send no offers.
    closed: BTreeSet<AgentId>,
}

impl Cluster {
    fn edit_host(&mut self, agent: &Arc<Agent>, change: impl FnOnce(&mut Host)) {
        let host = self.hosts.entry(agent.id.clone()).or_insert_with(|| Host {
            agent: Arc::clone(agent),
            free: Amounts::default(),
            released: Amounts::default(),
            ending: Amounts::default(),
            staying: Amounts::default(),
            evictable: BTreeMap::new(),
            most: Amounts::default(),
            is_known: false,
            is_closed: false,
            tasks: 0,
            seen: Time::ZERO,
            offered: Time::ZERO,
        });
        self.by_capacity
            .remove(&(host.available().cpu_milli, agent.id.clone()));
        change(host);
        host.most = host.most.largest(host.free + host.staying);
        if !host.available().is_zero() {
            self.by_capacity
                .insert((host.available().cpu_milli, agent.id.clone()));
        } else if host.tasks == 0 {
            self.hosts.remove(&agent.id);
        }
    }

    /// Records an agent's offer. Returns whether it has more than the previous one.
    pub(super) fn see(
        &mut self,
        agent: &Arc<Agent>,
        free: Amounts,
        is_closed: bool,
        now: Time,
    ) -> bool {
        let mut has_grown = false;
        self.edit_host(agent, |host| {
            has_grown = !host.free.covers(free);
            if !host.is_known {
                // There is no recent offer to compare with, so assume that nothing counts twice.
                host.most = host.most.largest(free + host.staying + host.ending);
            }
            // Offers with the same time are for different roles.
            let may_be_partial = host.offered < now && now < host.offered + ANSWER_TIME;
            host.released = if may_be_partial {
                host.free + host.released - free
            } else {
                Amounts::default()
            };
            host.agent = Arc::clone(agent);
            host.free = free;
            host.is_known = true;
            host.offered = now;
            host.is_closed = is_closed;
            host.seen = now;
        });
        has_grown
    }

    /// Assumes that an agent has nothing free, until its next offer.
    pub(super) fn forget(&mut self, agent_id: &AgentId) {
        let Some(agent) = self.hosts.get(agent_id).map(|host| Arc::clone(&host.agent)) else {
            return;
        };
        self.edit_host(&agent, |host| {
            host.free = Amounts::default();
            host.is_known = false;
            host.released = Amounts::default();
        });
    }

    /// Calls [`Self::forget`] for the agents that have sent no offer after `time`.
    pub(super) fn forget_until(&mut self, time: Time) {
        let ids = self.by_capacity.iter().map(|(_, agent_id)| agent_id);
        let silent = ids.filter(|agent_id| self.hosts[*agent_id].seen <= time);
        for agent_id in silent.cloned().collect::<Vec<_>>() {
            self.forget(&agent_id);
        }
    }

    /// Replaces the agents that take no new tasks. Returns whether they have changed.
    pub(super) fn set_closed(&mut self, agents: &[AgentId]) -> bool {
        let is_same = agents.len() == self.closed.len()
            && agents.iter().all(|agent_id| self.closed.contains(agent_id));
        if !is_same {
            self.closed = agents.iter().cloned().collect();
        }
        !is_same
    }

    pub(super) fn closed(&self) -> &BTreeSet<AgentId> {
        &self.closed
    }

    pub(super) fn add_run(&mut self, key: MemberKey, run: Run) {
        assert!(!run.is_ending, "a new run is not ending");
        for task in run.tasks.values() {
            self.edit_host(&task.agent, |host| {
                host.free = host.free - task.amounts;
                host.count_staying(key.id, run.evictable_up_to, |sum| sum + task.amounts);
                host.tasks += 1;
            });
        }
        self.tasks += run.tasks.len();
        self.task_bytes += run.task_bytes * run.tasks.len() as u64;
        self.by_end.extend(run.ends.map(|ends| (ends, key)));
        if run.evictable_up_to.is_some() {
            self.evictable.insert((run.launched, key));
        }
        let earlier = self.runs.insert(key, run);
        assert!(earlier.is_none(), "a member has one attempt at a time");
    }

    /// Marks a task as started. Returns the task if that has changed it.
    pub(super) fn set_started(&mut self, key: MemberKey, rank: u32) -> Option<&Task> {
        let task = self.runs.get_mut(&key)?.tasks.get_mut(&rank)?;
        if task.has_started {
            return None;
        }
        task.has_started = true;
        Some(task)
    }

    pub(super) fn set_end(&mut self, key: MemberKey, ends: Wall) {
        let Some(run) = self.runs.get_mut(&key).filter(|run| !run.is_ending) else {
            return;
        };
        if let Some(earlier) = run.ends.replace(ends) {
            self.by_end.remove(&(earlier, key));
        }
        self.by_end.insert((ends, key));
    }

    /// Counts the run's resources as free in a moment.
    pub(super) fn set_ending(&mut self, key: MemberKey) {
        let Some(run) = self.runs.get_mut(&key).filter(|run| !run.is_ending) else {
            return;
        };
        run.is_ending = true;
        if let Some(ends) = run.ends {
            self.by_end.remove(&(ends, key));
        }
        self.evictable.remove(&(run.launched, key));
        let evictable_up_to = run.evictable_up_to;
        for task in run.tasks.values().cloned().collect::<Vec<_>>() {
            self.edit_host(&task.agent, |host| {
                host.count_staying(key.id, evictable_up_to, |sum| sum - task.amounts);
                host.ending = host.ending + task.amounts;
            });
        }
    }

    /// Removes a task that has ended, and its run if it was the last one. The other tasks of a gang
    /// end with it, so they count as ending.
    pub(super) fn remove_task(&mut self, key: MemberKey, rank: u32, now: Time) -> Option<Task> {
        self.set_ending(key);
        let run = self.runs.get_mut(&key)?;
        let task = run.tasks.remove(&rank)?;
        self.task_bytes -= run.task_bytes;
        if run.tasks.is_empty() {
            self.runs.remove(&key);
        }
        self.tasks -= 1;
        self.edit_host(&task.agent, |host| {
            host.ending = host.ending - task.amounts;
            host.released = host.released + task.amounts;
            host.tasks -= 1;
            host.seen = now;
        });
        Some(task)
    }

    pub(super) fn host(&self, agent_id: &AgentId) -> Option<&Host> {
        self.hosts.get(agent_id)
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.hosts.values()
    }

    /// Hosts with at least `cpu_milli` available, the largest first.
    pub(super) fn with_capacity(&self, cpu_milli: i64) -> impl Iterator<Item = &Host> {
        let largest = self.by_capacity.iter().rev().take(EXAMINED_MAX);
        let enough = largest.take_while(move |(room, _)| *room >= cpu_milli);
        enough.map(|(_, agent_id)| &self.hosts[agent_id])
    }

    pub(super) fn hosts_with_capacity(&self) -> usize {
        self.by_capacity.len()
    }

    pub(super) fn run(&self, key: MemberKey) -> Option<&Run> {
        self.runs.get(&key)
    }

    pub(super) fn runs(&self) -> impl ExactSizeIterator<Item = (&MemberKey, &Run)> {
        self.runs.iter()
    }

    /// The runs that their time limits will end, the earliest first.
    pub(super) fn by_end(&self) -> impl Iterator<Item = (Wall, MemberKey)> {
        self.by_end.iter().copied()
    }

    pub(super) fn has_evictable(&self) -> bool {
        !self.evictable.is_empty()
    }

    /// The runs that may be evicted for a submission, the youngest first.
    pub(super) fn evictable_for(&self, id: SubmissionId) -> impl Iterator<Item = MemberKey> {
        let keys = self.evictable.iter().rev().map(|(_, key)| *key);
        keys.filter(move |key| self.is_evictable_for(*key, id))
    }

    pub(super) fn is_evictable_for(&self, key: MemberKey, id: SubmissionId) -> bool {
        let up_to = self.runs.get(&key).and_then(|run| run.evictable_up_to);
        key.id != id && up_to.is_some_and(|up_to| id <= up_to)
    }

    pub(super) fn tasks(&self) -> usize {
        self.tasks
    }

    pub(super) fn task_bytes(&self) -> u64 {
        self.task_bytes
    }
}
