//! The agent's state for the HTTP API: all that runs here, and a bounded number of completed
//! frameworks, executors and tasks.
//!
//! It is computed from the agent's own journal, so it is also correct after a restart. Readers lock
//! it only briefly, so that they do not delay the agent.

use crate::container::share::Share;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;
use tepui_core::agent::Write;
use tepui_core::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, TaskId};
use tepui_core::model::{AgentInfo, ExecutorInfo, FrameworkInfo, TaskInfo, TaskState, TaskStatus};
use tepui_mesos::protobuf;
use tepui_mesos::v1::{self, executor_info::Type};

mod counts;
mod mounts;
mod needs;

pub use counts::Counts;
pub use mounts::with_restored_mounts;

/// How many completed frameworks are kept, as in Mesos.
const COMPLETED_FRAMEWORKS_MAX: usize = 50;

/// How many completed executors are kept for each framework, as in Mesos.
const COMPLETED_EXECUTORS_MAX: usize = 150;

/// How many completed tasks are kept for each executor, as in Mesos.
const COMPLETED_TASKS_MAX: usize = 200;

/// One task in the agent's history, with its description and its status updates.
#[derive(Clone, Debug)]
pub struct TaskEntry {
    /// The task's description.
    pub info: Arc<TaskInfo>,
    /// The task's status updates, oldest first. Of successive updates with the same state, only the
    /// last is kept.
    pub statuses: Vec<Arc<TaskStatus>>,
    /// How many status updates of the task were received.
    received: usize,
    /// How many status updates of the task the scheduler acknowledged.
    acknowledged: usize,
    /// Whether the task was killed with its framework, without an update.
    killed: bool,
    share: OnceLock<Result<Share, String>>,
    mounts: OnceLock<Vec<v1::NamedVolumeMount>>,
}

impl TaskEntry {
    /// The task's newest state.
    #[must_use]
    pub fn state(&self) -> TaskState {
        if self.killed {
            return TaskState::Killed;
        }
        let newest = self.statuses.last();
        newest.map_or(TaskState::Staging, |status| status.state)
    }

    /// Whether the task ended and all its updates were acknowledged.
    #[must_use]
    pub fn is_completed(&self) -> bool {
        self.state().is_terminal() && self.acknowledged >= self.received
    }
}

/// One run of an executor.
#[derive(Clone, Debug)]
pub struct ExecutorEntry {
    /// The executor's description.
    pub info: Arc<ExecutorInfo>,
    /// The container of this run.
    pub container_id: ContainerId,
    /// Whether this is the agent's own command executor.
    pub command: bool,
    /// The type in the executor's `ExecutorInfo`.
    pub kind: Option<Type>,
    /// The pid of the executor's first process, once that has started.
    pub pid: Option<u32>,
    /// The networks of its container. Empty if it uses the host's.
    pub networks: Vec<v1::NetworkInfo>,
    /// Whether the executor has ever subscribed. Until then its tasks are queued.
    pub subscribed: bool,
    /// Whether the agent has begun to shut the executor down.
    pub terminating: bool,
    /// The executor's tasks, in the order of their ids.
    pub tasks: BTreeMap<TaskId, TaskEntry>,
    /// Tasks that ended and whose updates were all acknowledged, oldest first.
    pub completed_tasks: VecDeque<TaskEntry>,
    needs: OnceLock<needs::Needs>,
}

impl ExecutorEntry {
    /// Whether the framework supplies this executor. All other executors are built into the agent.
    #[must_use]
    pub fn is_custom(&self) -> bool {
        !self.command && self.kind != Some(Type::Default)
    }
}

/// The agent's history of one framework: its description, and its running and completed executors.
#[derive(Clone, Debug, Default)]
pub struct FrameworkEntry {
    /// The framework's `FrameworkInfo`, if the agent received it.
    pub info: Option<Arc<FrameworkInfo>>,
    /// The framework's executors that have not exited yet.
    pub executors: BTreeMap<ExecutorId, ExecutorEntry>,
    /// The executors that have exited, oldest first.
    pub completed_executors: VecDeque<ExecutorEntry>,
    /// Whether the framework was torn down. Then the agent stores no further updates of its tasks.
    torn_down: bool,
    /// The executor of each task in `executors`.
    executor_ids: BTreeMap<TaskId, ExecutorId>,
}

/// What runs on one agent, and what has run there.
#[derive(Clone, Debug)]
pub struct AgentHistory {
    /// The agent's id, once it has one.
    pub agent_id: Option<AgentId>,
    /// The agent's description of itself.
    pub info: Option<Arc<AgentInfo>>,
    /// Whether the agent is registered with the leading master.
    pub registered: bool,
    /// Frameworks that are active on this agent.
    pub frameworks: BTreeMap<FrameworkId, FrameworkEntry>,
    /// Frameworks whose executors have all ended, oldest first.
    pub completed_frameworks: VecDeque<(FrameworkId, FrameworkEntry)>,
    /// The executor of each running container.
    containers: BTreeMap<ContainerId, (FrameworkId, ExecutorId)>,
    /// The counters for metrics, since this process started.
    pub counts: Counts,
    /// When this agent process started.
    pub started_at: SystemTime,
}

impl Default for AgentHistory {
    fn default() -> AgentHistory {
        AgentHistory {
            agent_id: None,
            info: None,
            registered: false,
            frameworks: BTreeMap::new(),
            completed_frameworks: VecDeque::new(),
            containers: BTreeMap::new(),
            counts: Counts::default(),
            started_at: SystemTime::now(),
        }
    }
}

/// A handle to the history, shared between the agent, which updates it, and the HTTP handlers,
/// which read it.
#[derive(Clone, Debug, Default)]
pub struct SharedHistory {
    history: Arc<Mutex<AgentHistory>>,
}

impl SharedHistory {
    /// Locks the history for reading or changing. Do not block or await while holding the lock.
    pub fn lock(&self) -> MutexGuard<'_, AgentHistory> {
        self.history.lock()
    }
}

impl AgentHistory {
    /// Computes the history from the records of a journal.
    #[must_use]
    pub fn replay(writes: &[Write]) -> AgentHistory {
        let mut history = AgentHistory::default();
        for write in writes {
            history.apply(write);
        }
        // Reset the counts after replaying the stored writes, because they must cover only the
        // current agent process.
        history.counts = Counts::default();
        history
    }

    /// Applies one record of the journal.
    pub fn apply(&mut self, write: &Write) {
        self.counts.apply(write);
        match write {
            Write::Started { info, .. } => self.info = Some(Arc::clone(info)),
            Write::Registered { agent_id, .. } => self.agent_id = Some(agent_id.clone()),
            Write::FrameworkSeen { framework_id, info } => {
                self.framework(framework_id).info = Some(Arc::clone(info));
            }
            Write::ExecutorLaunched {
                executor,
                container_id,
                command,
            } => self.open_executor(executor, container_id, *command),
            Write::TaskLaunched {
                framework_id,
                task,
                executor_id,
                ..
            } => self.open_task(framework_id, executor_id, task),
            Write::UpdateReceived {
                framework_id,
                status,
            } => self.add_status(framework_id, status),
            Write::UpdateAcknowledged {
                framework_id,
                task_id,
                ..
            } => self.acknowledge(framework_id, task_id),
            Write::ExecutorTerminating {
                framework_id,
                executor_id,
            } => {
                if let Some(executor) = self.executor_mut(framework_id, executor_id) {
                    executor.terminating = true;
                }
            }
            Write::ExecutorExited {
                framework_id,
                executor_id,
            } => self.close_executor(framework_id, executor_id),
            Write::FrameworkTornDown { framework_id } => self.tear_down(framework_id),
            Write::Snapshot(checkpoint) => self.take_snapshot(checkpoint),
            Write::Retired => {
                self.agent_id = None;
                self.frameworks.clear();
                // When an agent retires, the journal gets no exit records for its executors, so
                // clear their containers here.
                self.containers.clear();
            }
            Write::KillRequested { .. }
            | Write::OperationSettled { .. }
            | Write::OperationAcknowledged { .. }
            | Write::OfCluster { .. }
            | Write::Leaving(_) => {}
        }
    }

    /// Records the pid of a container's first process.
    pub fn set_pid(&mut self, container_id: &ContainerId, pid: u32) {
        let Some((framework_id, executor_id)) = self.containers.get(container_id).cloned() else {
            return;
        };
        if let Some(executor) = self.executor_mut(&framework_id, &executor_id) {
            executor.pid = Some(pid);
        }
    }

    /// Records the networks of a container that does not use the host's network.
    pub fn set_networks(&mut self, container_id: &ContainerId, networks: Vec<v1::NetworkInfo>) {
        let Some((framework_id, executor_id)) = self.containers.get(container_id).cloned() else {
            return;
        };
        if let Some(executor) = self.executor_mut(&framework_id, &executor_id) {
            executor.networks = networks;
        }
    }

    /// Records that an executor has subscribed.
    pub fn set_subscribed(&mut self, f: &FrameworkId, e: &ExecutorId) {
        if let Some(executor) = self.executor_mut(f, e) {
            executor.subscribed = true;
        }
    }

    /// A running executor.
    #[must_use]
    pub fn executor(&self, f: &FrameworkId, e: &ExecutorId) -> Option<&ExecutorEntry> {
        self.frameworks.get(f)?.executors.get(e)
    }

    /// The executor of a running container.
    #[must_use]
    pub fn executor_in(&self, container_id: &ContainerId) -> Option<&ExecutorEntry> {
        let (framework_id, executor_id) = self.containers.get(container_id)?;
        self.executor(framework_id, executor_id)
    }

    fn executor_mut(&mut self, f: &FrameworkId, e: &ExecutorId) -> Option<&mut ExecutorEntry> {
        self.frameworks.get_mut(f)?.executors.get_mut(e)
    }

    fn framework(&mut self, id: &FrameworkId) -> &mut FrameworkEntry {
        if !self.frameworks.contains_key(id) {
            // A completed framework that becomes active again keeps its history.
            let before = self
                .completed_frameworks
                .iter()
                .position(|(old, _)| old == id);
            let entry = before.and_then(|at| self.completed_frameworks.remove(at));
            let entry = entry.map(|(_, entry)| entry).unwrap_or_default();
            self.frameworks.insert(id.clone(), entry);
        }
        self.frameworks.entry(id.clone()).or_default()
    }

    /// An active or completed framework.
    fn any_framework(&mut self, id: &FrameworkId) -> Option<&mut FrameworkEntry> {
        if let Some(framework) = self.frameworks.get_mut(id) {
            return Some(framework);
        }
        let mut over = self.completed_frameworks.iter_mut();
        Some(&mut over.find(|(other, _)| other == id)?.1)
    }

    fn open_executor(
        &mut self,
        executor: &Arc<ExecutorInfo>,
        container_id: &ContainerId,
        command: bool,
    ) {
        let described: v1::ExecutorInfo = protobuf::decode(&executor.verbatim).unwrap_or_default();
        let entry = ExecutorEntry {
            kind: described.r#type,
            info: Arc::clone(executor),
            container_id: container_id.clone(),
            command,
            pid: None,
            networks: Vec::new(),
            subscribed: false,
            terminating: false,
            tasks: BTreeMap::new(),
            completed_tasks: VecDeque::new(),
            needs: OnceLock::new(),
        };
        let whose = (executor.framework_id.clone(), executor.executor_id.clone());
        self.containers.insert(container_id.clone(), whose);
        self.framework(&executor.framework_id)
            .executors
            .insert(executor.executor_id.clone(), entry);
    }

    fn open_task(&mut self, f: &FrameworkId, e: &ExecutorId, task: &Arc<TaskInfo>) {
        let entry = TaskEntry {
            info: Arc::clone(task),
            statuses: Vec::new(),
            received: 0,
            acknowledged: 0,
            killed: false,
            share: OnceLock::new(),
            mounts: OnceLock::new(),
        };
        if let Some(framework) = self.frameworks.get_mut(f)
            && let Some(executor) = framework.executors.get_mut(e)
        {
            let id = &task.task_id;
            executor.change_task(id, |tasks| drop(tasks.insert(id.clone(), entry)));
            framework.executor_ids.insert(id.clone(), e.clone());
        }
    }

    fn add_status(&mut self, framework_id: &FrameworkId, status: &Arc<TaskStatus>) {
        let framework = self.any_framework(framework_id);
        let Some(executor) = framework.and_then(|it| it.executor_of(&status.task_id)) else {
            return;
        };
        let add = |tasks: &mut BTreeMap<TaskId, TaskEntry>| {
            if let Some(task) = tasks.get_mut(&status.task_id) {
                if task.state() == status.state {
                    task.statuses.pop();
                }
                task.statuses.push(Arc::clone(status));
                task.received += 1;
            }
        };
        if status.state.is_terminal() {
            executor.change_task(&status.task_id, add);
        } else {
            // The task stays live, so its executor needs the same resources as before.
            add(&mut executor.tasks);
        }
    }

    fn acknowledge(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        let Some(framework) = self.any_framework(framework_id) else {
            return;
        };
        let Some(executor) = framework.executor_of(task_id) else {
            return;
        };
        let Some(task) = executor.tasks.get_mut(task_id) else {
            return;
        };
        task.acknowledged += 1;
        if task.is_completed() {
            executor.complete(task_id);
            framework.executor_ids.remove(task_id);
        }
    }

    fn close_executor(&mut self, framework_id: &FrameworkId, executor_id: &ExecutorId) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        if let Some(mut executor) = framework.executors.remove(executor_id) {
            self.containers.remove(&executor.container_id);
            for task_id in executor.tasks.keys() {
                framework.executor_ids.remove(task_id);
            }
            if framework.torn_down {
                executor.complete_all();
            }
            push_within(
                &mut framework.completed_executors,
                executor,
                COMPLETED_EXECUTORS_MAX,
            );
        }
        self.close_if_idle(framework_id);
    }

    fn tear_down(&mut self, framework_id: &FrameworkId) {
        if let Some(framework) = self.any_framework(framework_id) {
            framework.torn_down = true;
            let over = framework.completed_executors.iter_mut();
            over.for_each(ExecutorEntry::complete_all);
        }
        self.close_if_idle(framework_id);
    }

    fn close_if_idle(&mut self, framework_id: &FrameworkId) {
        let idle = |framework: &FrameworkEntry| framework.executors.is_empty();
        if !self.frameworks.get(framework_id).is_some_and(idle) {
            return;
        }
        if let Some(framework) = self.frameworks.remove(framework_id) {
            let over = (framework_id.clone(), framework);
            push_within(
                &mut self.completed_frameworks,
                over,
                COMPLETED_FRAMEWORKS_MAX,
            );
        }
    }

    /// Applies the snapshot at the start of a journal. Later snapshots are ignored, because they
    /// only repeat what the history already contains.
    fn take_snapshot(&mut self, checkpoint: &tepui_core::agent::Checkpoint) {
        if !self.frameworks.is_empty() || self.agent_id.is_some() {
            return;
        }
        self.agent_id.clone_from(&checkpoint.agent_id);
        self.info.clone_from(&checkpoint.info);
        for (framework_id, framework) in &checkpoint.frameworks {
            let entry = self.framework(framework_id);
            entry.info.clone_from(&framework.info);
            entry.torn_down = framework.torn_down;
            for executor in framework.executors.values() {
                self.open_executor(&executor.info, &executor.container_id, executor.command);
            }
            for task in framework.tasks.values() {
                if let Some(launched) = &task.launched {
                    self.open_task(framework_id, &launched.executor_id, &launched.info);
                    for status in task.updates.acknowledged() {
                        self.add_status(framework_id, status);
                        self.acknowledge(framework_id, &launched.info.task_id);
                    }
                    for status in task.updates.pending() {
                        self.add_status(framework_id, status);
                    }
                }
            }
        }
    }
}

impl FrameworkEntry {
    /// Finds the executor of a task. Executors that have exited are searched too, because a task's
    /// last updates may arrive or be acknowledged after its executor's exit.
    fn executor_of(&mut self, task_id: &TaskId) -> Option<&mut ExecutorEntry> {
        if let Some(executor_id) = self.executor_ids.get(task_id) {
            return self.executors.get_mut(executor_id);
        }
        let mut exited = self.completed_executors.iter_mut().rev();
        exited.find(|executor| executor.tasks.contains_key(task_id))
    }
}

impl ExecutorEntry {
    /// Moves a task to the completed ones.
    fn complete(&mut self, task_id: &TaskId) {
        if let Some(task) = self.tasks.remove(task_id) {
            push_within(&mut self.completed_tasks, task, COMPLETED_TASKS_MAX);
        }
    }

    /// Completes the tasks of an executor whose framework was torn down. Tasks that were not
    /// terminal yet count as killed, because no update will follow. As in Mesos, tasks that were
    /// already terminal stay in `tasks`, although their last updates will never be acknowledged.
    fn complete_all(&mut self) {
        let tasks = std::mem::take(&mut self.tasks).into_iter();
        let (ended, running): (BTreeMap<_, _>, BTreeMap<_, _>) =
            tasks.partition(|(_, task)| task.state().is_terminal());
        self.tasks = ended;
        self.needs.take();
        for mut task in running.into_values() {
            task.killed = true;
            push_within(&mut self.completed_tasks, task, COMPLETED_TASKS_MAX);
        }
    }
}

fn push_within<T>(list: &mut VecDeque<T>, item: T, most: usize) {
    list.push_back(item);
    if list.len() > most {
        list.pop_front();
    }
}

#[cfg(test)]
mod tests;
