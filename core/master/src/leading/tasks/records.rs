//! The records of tasks, from their launch to their end. Only this file changes them.

mod invariants;

use super::super::Config;
use super::history::History;
use super::parts::{Parts, reuse};
use super::recent::Recent;
use super::task::{Arrival, Ended, Kill, Refused, Task};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use core::ops;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, Arena, FrameworkIndex, Table, TaskIndex};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::agent::TaskReport;
use tepui_core::model::{ExecutorInfo, TaskState, TaskStatus};
use tepui_core::placement::group_of;
use tepui_core::time::Wall;

/// The maximum number of [`Refused`] tasks that are kept for each framework.
const REFUSED_MAX: usize = 1_000;

/// The maximum number of agents in `pending_queries`, and of tasks for each of them.
const PENDING_QUERIES_MAX: usize = 1_000;

/// The maximum number of kill requests that the leader stores for agents that have not returned
/// yet. Further requests are dropped, as if they had been lost in transit.
const EARLY_KILLS_MAX: usize = 65_536;

/// The tasks of one framework.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Own {
    by_id: BTreeMap<TaskId, TaskIndex>,
    /// Tasks whose agents are unreachable, in the order in which they were lost.
    out_of_sight: BTreeMap<u64, TaskIndex>,
    ended: VecDeque<Arc<Ended>>,
    refused: VecDeque<Refused>,
    /// The tasks that end together, by the value of their label.
    #[serde(default)]
    groups: BTreeMap<String, BTreeSet<TaskIndex>>,
}

/// The leader's records of all tasks, indexed by framework and by agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tasks {
    arena: Arena<TaskId, Task>,
    parts: Parts,
    #[serde(skip)]
    recent: Recent,
    /// How many tasks are in each state.
    tally: [usize; TaskState::COUNT],
    of_framework: Table<FrameworkId, Own>,
    on_agent: Table<AgentId, BTreeSet<TaskIndex>>,
    /// Tasks on agents that are unreachable, by agent.
    out_of_sight: BTreeMap<AgentId, BTreeSet<TaskIndex>>,
    out_of_sight_next: u64,
    /// Kill requests for tasks that no agent has reported yet, because agents are still missing
    /// after the election. Each kill is sent when the task's agent returns, so that schedulers need
    /// not repeat it.
    early_kills: BTreeMap<(FrameworkId, TaskId), Kill>,
    /// Tasks without a record that schedulers have asked about while their agents were away. If
    /// such an agent returns without the task, the scheduler is told that the task is gone.
    #[serde(rename = "in_doubt")]
    pending_queries: BTreeMap<AgentId, BTreeSet<(FrameworkId, TaskId)>>,
    /// The maximum number of terminated tasks that the leader remembers for each framework.
    ended_max: usize,
    /// For each framework, how many tasks on unreachable agents are kept.
    out_of_sight_max: usize,
    /// The tasks that mount named volumes.
    #[serde(default)]
    mounting: BTreeSet<TaskIndex>,
}

impl Tasks {
    pub fn new(config: &Config) -> Tasks {
        Tasks {
            arena: Arena::default(),
            parts: Parts::default(),
            recent: Recent::default(),
            tally: [0; TaskState::COUNT],
            of_framework: Table::default(),
            on_agent: Table::default(),
            out_of_sight: BTreeMap::new(),
            out_of_sight_next: 0,
            early_kills: BTreeMap::new(),
            pending_queries: BTreeMap::new(),
            ended_max: config.max_completed_tasks_per_framework,
            out_of_sight_max: config.max_unreachable_tasks_per_framework,
            mounting: BTreeSet::new(),
        }
    }

    /// How many tasks are in each state.
    pub const fn tally(&self) -> [usize; TaskState::COUNT] {
        self.tally
    }

    pub fn iter(&self) -> impl Iterator<Item = (TaskIndex, &Task)> {
        self.arena.iter()
    }

    pub fn find(&self, framework: FrameworkIndex, id: &TaskId) -> Option<TaskIndex> {
        if let Some(slot) = self.recent.guess(id)
            && let Some((index, task)) = self.arena.in_slot(slot)
            && task.framework == framework
            && task.info.task_id == *id
        {
            return Some(index);
        }
        self.of_framework[framework].by_id.get(id).copied()
    }

    /// The tasks of a framework, by id.
    pub fn of_framework(&self, framework: FrameworkIndex) -> impl Iterator<Item = TaskIndex> {
        self.of_framework[framework].by_id.values().copied()
    }

    /// All tasks of the group that this task is in, if any.
    pub fn group(&self, index: TaskIndex) -> Option<&BTreeSet<TaskIndex>> {
        let task = &self.arena[index];
        let groups = &self.of_framework[task.framework].groups;
        groups.get(group_of(&task.info)?)
    }

    /// The tasks that mount named volumes.
    pub fn mounting(&self) -> impl Iterator<Item = &Task> {
        self.mounting.iter().map(|index| &self.arena[*index])
    }

    /// The tasks on an agent that is registered.
    pub fn on_agent(&self, agent: AgentIndex) -> &BTreeSet<TaskIndex> {
        &self.on_agent[agent]
    }

    /// The tasks on an agent that is unreachable.
    pub fn out_of_sight(&self, agent: &AgentId) -> impl Iterator<Item = TaskIndex> {
        self.out_of_sight.get(agent).into_iter().flatten().copied()
    }

    /// A framework's ended tasks that are still kept, oldest first.
    pub fn ended(&self, framework: FrameworkIndex) -> &VecDeque<Arc<Ended>> {
        &self.of_framework[framework].ended
    }

    /// Tasks that were rejected instead of launched, or that their agent did not have.
    pub fn refused(&self, framework: FrameworkIndex) -> &VecDeque<Refused> {
        &self.of_framework[framework].refused
    }

    /// Adds a task that is on an agent.
    pub fn insert(
        &mut self,
        framework: FrameworkIndex,
        agent: AgentIndex,
        arrival: Arrival,
        at: Wall,
    ) -> TaskIndex {
        let task_id = arrival.info.task_id.clone();
        self.tally[arrival.state as usize] += 1;
        let index = self.arena.insert(Task {
            info: arrival.info,
            framework,
            agent: Some(agent),
            state: arrival.state,
            reported: arrival.reported,
            awaiting: arrival.awaiting,
            charged: arrival.charged,
            only_reported: arrival.only_reported,
            is_launched: !arrival.only_reported,
            changed_at: at,
            healthy: None,
            history: History::default(),
            kill: None,
            lost_as: None,
        });
        self.recent.note(&task_id, index.slot(), self.arena.len());
        let own = &mut self.of_framework.row(framework).by_id;
        let before = own.insert(task_id, index);
        assert!(before.is_none(), "a framework's task ids are unique");
        if let Some(name) = group_of(&self.arena[index].info) {
            let groups = &mut self.of_framework.row(framework).groups;
            groups.entry(String::from(name)).or_default().insert(index);
        }
        if !self.arena[index].info.mounts.is_empty() {
            self.mounting.insert(index);
        }
        self.on_agent.row(agent).insert(index);
        index
    }

    /// Saves memory by replacing parts of a task's description with equal shared copies: the agent
    /// id and the executor from the leader's record of the agent, and the resources of other tasks.
    pub fn share_parts(
        &mut self,
        index: TaskIndex,
        agent_id: &AgentId,
        executor: Option<&Arc<ExecutorInfo>>,
    ) {
        let info = Arc::make_mut(&mut self.arena[index].info);
        if info.agent_id == *agent_id {
            info.agent_id = agent_id.clone();
        }
        reuse(
            &mut info.executor,
            executor.filter(|own| !own.resources.has_volumes()),
        );
        self.parts.share(&mut info.resources);
    }

    /// Saves memory: makes the ids in a status share their text with the task's description.
    pub fn share_ids(&self, index: TaskIndex, status: &mut Arc<TaskStatus>) {
        let info = &self.arena[index].info;
        // Skip a status that is shared. In the simulator the agent holds the same `Arc`, and
        // cloning the status would use more memory than sharing the ids saves.
        let Some(status) = Arc::get_mut(status) else {
            return;
        };
        if status.task_id == info.task_id {
            status.task_id = info.task_id.clone();
        }
        reuse(&mut status.agent_id, Some(&info.agent_id));
        let executor = info.executor.as_ref();
        reuse(
            &mut status.executor_id,
            executor.map(|own| &own.executor_id),
        );
    }

    /// Changes a task's state. The caller has checked that the transition is legal. Returns the
    /// previous state, or `None` if the state is unchanged.
    pub fn set_state(&mut self, index: TaskIndex, to: TaskState, at: Wall) -> Option<TaskState> {
        let task = &mut self.arena[index];
        let from = task.state;
        assert!(from.may_become_at_master(to), "{from} never becomes {to}");
        if from == to {
            return None;
        }
        task.state = to;
        task.changed_at = at;
        if to.is_terminal() {
            task.kill = None;
        }
        self.tally[from as usize] -= 1;
        self.tally[to as usize] += 1;
        Some(from)
    }

    /// Notes whether the allocator counts the task's resources as used.
    pub fn set_charged(&mut self, index: TaskIndex, charged: bool) {
        self.arena[index].charged = charged;
    }

    /// Stores a status update that an agent sent and that is forwarded to the framework. Returns
    /// whether the update should be reported as a notice; see [`History::note`].
    pub fn take_update(&mut self, index: TaskIndex, status: &Arc<TaskStatus>) -> bool {
        let task = &mut self.arena[index];
        task.reported = status.state;
        task.awaiting = status.update_id;
        task.only_reported = false;
        task.healthy = status.healthy;
        task.history.note(status)
    }

    /// Stores the task's state and its unacknowledged update, as its agent reported them when it
    /// re-registered.
    pub fn take_report(&mut self, index: TaskIndex, report: &TaskReport) {
        let task = &mut self.arena[index];
        task.reported = report.state;
        task.awaiting = report.unacknowledged;
        task.only_reported = false;
        if let Some(status) = &report.status
            && status.explains_end()
            && status.task_id == task.info.task_id
        {
            task.history.note_ahead(status);
        }
    }

    /// Restores the health and the history of a task that is new to this leader, from the last
    /// status in its agent's report.
    pub fn restore(&mut self, index: TaskIndex, status: &Arc<TaskStatus>) {
        let task = &mut self.arena[index];
        task.healthy = status.healthy;
        if status.explains_end() {
            task.history.note_ahead(status);
        } else {
            task.history.note(status);
        }
    }

    /// Adds a status that this master generated to the task's history, for display.
    pub fn note(&mut self, index: TaskIndex, status: &Arc<TaskStatus>) {
        self.arena[index].history.note(status);
    }

    /// Records that the framework received this state from the master, not from the task's agent.
    /// Such a state needs no acknowledgement.
    pub fn set_reported(&mut self, index: TaskIndex, state: TaskState) {
        let task = &mut self.arena[index];
        task.reported = state;
        task.awaiting = None;
    }

    /// Notes that the framework has acknowledged the task's oldest pending update.
    pub fn acknowledge(&mut self, index: TaskIndex) {
        self.arena[index].awaiting = None;
    }

    /// Records a kill request for a task, so that it is sent again when the task's agent
    /// re-registers.
    pub fn keep_kill(&mut self, index: TaskIndex, kill: Kill) {
        self.arena[index].kill = Some(kill);
    }

    /// The kill to repeat, if the agent has not reported yet that the task is being killed.
    pub fn kill_to_repeat(&mut self, index: TaskIndex) -> Option<Kill> {
        let task = &mut self.arena[index];
        if task.state.is_terminal() || task.state == TaskState::Killing {
            task.kill = None;
        }
        task.kill
    }

    /// Remembers a request to kill a task that no agent has reported yet, so that the task can be
    /// killed if an agent reports it later.
    pub fn keep_early_kill(&mut self, framework: &FrameworkId, task: &TaskId, kill: Kill) {
        let key = (framework.clone(), task.clone());
        self.early_kills.insert(key, kill);
        if self.early_kills.len() > EARLY_KILLS_MAX {
            self.early_kills.pop_first();
        }
    }

    pub fn take_early_kill(&mut self, framework: &FrameworkId, task: &TaskId) -> Option<Kill> {
        let key = (framework.clone(), task.clone());
        self.early_kills.remove(&key)
    }

    /// Remembers that a framework has asked about a task without a record, whose agent is away.
    pub fn add_pending_query(&mut self, agent: &AgentId, framework: &FrameworkId, task: &TaskId) {
        let there = self.pending_queries.entry(agent.clone()).or_default();
        there.insert((framework.clone(), task.clone()));
        if there.len() > PENDING_QUERIES_MAX {
            there.pop_first();
        }
        if self.pending_queries.len() > PENDING_QUERIES_MAX {
            self.pending_queries.pop_first();
        }
    }

    pub fn pending_queries(&self) -> &BTreeMap<AgentId, BTreeSet<(FrameworkId, TaskId)>> {
        &self.pending_queries
    }

    /// Removes and returns the tasks in `pending_queries` of this agent.
    pub fn take_pending_queries(&mut self, agent: &AgentId) -> BTreeSet<(FrameworkId, TaskId)> {
        self.pending_queries.remove(agent).unwrap_or_default()
    }

    /// Removes the link between a task and its agent, because the agent is unreachable or being
    /// removed. Returns that agent.
    pub fn detach(&mut self, index: TaskIndex) -> Option<AgentIndex> {
        let task = &mut self.arena[index];
        assert!(!task.charged, "resources are given back first");
        let agent = task.agent.take()?;
        self.on_agent.row(agent).remove(&index);
        Some(agent)
    }

    /// Puts a task back on its agent, which was unreachable.
    pub fn attach(&mut self, index: TaskIndex, agent: AgentIndex) {
        self.forget_unreachable(index);
        let task = &mut self.arena[index];
        assert!(task.agent.is_none(), "a task sits on one agent");
        task.agent = Some(agent);
        self.on_agent.row(agent).insert(index);
    }

    /// Keeps a task whose agent is unreachable. If the framework has too many such tasks, returns
    /// the oldest one, which the caller must remove.
    pub fn keep_out_of_sight(&mut self, index: TaskIndex) -> Option<TaskIndex> {
        let place = self.out_of_sight_next;
        self.out_of_sight_next += 1;
        let task = &mut self.arena[index];
        task.lost_as = Some(place);
        let lost = self.out_of_sight.entry(task.info.agent_id.clone());
        lost.or_default().insert(index);
        let lost = &mut self.of_framework.row(task.framework).out_of_sight;
        lost.insert(place, index);
        if lost.len() <= self.out_of_sight_max {
            return None;
        }
        lost.pop_first().map(|(_, oldest)| oldest)
    }

    /// Removes a task from the records of tasks on unreachable agents.
    fn forget_unreachable(&mut self, index: TaskIndex) {
        let task = &mut self.arena[index];
        if let Some(place) = task.lost_as.take() {
            let own = self.of_framework.row(task.framework);
            own.out_of_sight.remove(&place);
        }
        if let Some(lost) = self.out_of_sight.get_mut(&task.info.agent_id) {
            lost.remove(&index);
            if lost.is_empty() {
                self.out_of_sight.remove(&task.info.agent_id);
            }
        }
    }

    /// Removes a task that has already been detached from its agent. The task is added to its
    /// framework's list of ended tasks, so that it can still be displayed.
    pub fn remove(&mut self, index: TaskIndex, at: Wall) {
        self.forget_unreachable(index);
        let task = self.arena.remove(index);
        let task = task.expect("a detached task is still there");
        assert!(task.agent.is_none(), "a task is taken from its agent first");
        self.tally[task.state as usize] -= 1;
        self.mounting.remove(&index);
        let own = self.of_framework.row(task.framework);
        own.by_id.remove(&task.info.task_id);
        if let Some(name) = group_of(&task.info)
            && let Some(group) = own.groups.get_mut(name)
        {
            group.remove(&index);
            if group.is_empty() {
                own.groups.remove(name);
            }
        }
        own.ended.push_back(Arc::new(Ended {
            info: task.info,
            state: task.state,
            is_told: task.reported.is_terminal(),
            at,
            history: task.history,
        }));
        while own.ended.len() > self.ended_max {
            own.ended.pop_front();
        }
    }

    /// Remembers the final state that was sent for a task without a record. The scheduler may have
    /// sent a kill or a question about it already, and the answer must not contradict that state.
    pub fn keep_refused(&mut self, framework: FrameworkIndex, refused: Refused) {
        let all = &mut self.of_framework.row(framework).refused;
        all.push_back(refused);
        if all.len() > REFUSED_MAX {
            all.pop_front();
        }
    }

    /// Deletes the task records of a framework that was removed. Returns the history of its
    /// terminated tasks.
    pub fn forget_framework(&mut self, framework: FrameworkIndex) -> VecDeque<Arc<Ended>> {
        let own = self.of_framework.take(framework);
        assert!(own.by_id.is_empty(), "tasks end before their framework");
        own.ended
    }
}

impl ops::Index<TaskIndex> for Tasks {
    type Output = Task;
    fn index(&self, index: TaskIndex) -> &Task {
        &self.arena[index]
    }
}
