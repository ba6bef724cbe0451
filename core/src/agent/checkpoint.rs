//! The agent's persistent state.
//!
//! Status updates of all frameworks are kept, also of those without checkpointing: a power failure
//! must not lose an update that the agent has acknowledged to the executor.

use super::updates::Stream;
use crate::ballot::Ballot;
use crate::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, OperationUuid, TaskId};
use crate::message::agent::{AgentRun, OperationReport};
use crate::model::{AgentInfo, ExecutorInfo, FrameworkInfo, TaskInfo};
use crate::resources::Resources;
use crate::time::Wall;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The state that survives a restart.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The agent's id, assigned by the master that admitted the agent.
    pub agent_id: Option<AgentId>,
    /// The agent's latest description of itself.
    pub info: Option<Arc<AgentInfo>>,
    /// Counts the starts of the agent's process.
    pub run: AgentRun,
    /// A random number, drawn at the agent's first start, by which masters recognize the agent even
    /// before it has an id.
    pub nonce: Option<u64>,
    /// Identifies the host's boot during the agent's last run. If the host was rebooted since then,
    /// no container is alive.
    pub boot_id: String,
    /// The highest ballot among all leaders with which this agent has registered.
    pub ballot: Ballot,
    /// Frameworks with tasks or executors on this agent.
    pub frameworks: BTreeMap<FrameworkId, FrameworkRecord>,
    /// Number of tasks launched so far; orders tasks by their launch.
    pub launches: u64,
    /// The agent's dynamic reservations and persistent volumes, which were created at run time.
    pub kept: Resources,
    /// Operations on resources, such as reservations, whose outcomes no master has acknowledged
    /// yet.
    pub operations: BTreeMap<OperationUuid, Arc<OperationReport>>,
    /// The cluster that the agent belongs to; zero if unknown.
    #[serde(default)]
    pub cluster: u64,
    /// When the agent was last registered while it had persistent volumes.
    #[serde(default)]
    pub used_at: Wall,
    /// Whether a leader has refused this work directory as a copy, and none has accepted it since.
    #[serde(default)]
    pub is_duplicate: bool,
    /// The agent's previous id, kept until the agent receives a new one.
    #[serde(default)]
    pub former_id: Option<AgentId>,
    /// Whether the last drain was to end with the agent marked gone. This outlasts the agent's id,
    /// until it receives a new one.
    #[serde(default)]
    pub is_leaving: bool,
}

/// One framework's tasks and executors on this agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FrameworkRecord {
    /// The framework's description; `None` if the agent has not received one.
    pub info: Option<Arc<FrameworkInfo>>,
    /// Executors whose containers have not exited.
    pub executors: BTreeMap<ExecutorId, ExecutorRecord>,
    /// Tasks that are live or have unacknowledged updates. They are boxed because a `BTreeMap` node
    /// allocates space for eleven entries, and many frameworks have only one task on an agent.
    pub tasks: BTreeMap<TaskId, Box<TaskRecord>>,
    /// Whether the framework was torn down and the agent only waits for its executors to exit.
    pub torn_down: bool,
}

/// One run of an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExecutorRecord {
    /// The executor's description.
    pub info: Arc<ExecutorInfo>,
    /// Identifies this run of the executor.
    pub container_id: ContainerId,
    /// Whether the executor is the agent's own command executor.
    pub command: bool,
    /// Whether the agent has started to shut the executor down.
    pub terminating: bool,
}

/// The record that a kill was requested for a task that has not terminated yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillRecord {
    /// Time between SIGTERM and SIGKILL, if the scheduler set one.
    pub grace: Option<Duration>,
}

/// A task that the agent accepted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Launched {
    /// The task's description.
    pub info: Arc<TaskInfo>,
    /// The executor that runs the task.
    pub executor_id: ExecutorId,
    /// The id of the group's first task, if the task belongs to a group.
    pub group: Option<TaskId>,
    /// The task's place in the order of launches.
    pub order: u64,
}

/// What the agent stores about one task: its launch, any kill request, and its status updates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TaskRecord {
    /// The record of the task's launch. `None` if the task was rejected, in which case only its
    /// terminal update is stored.
    pub launched: Option<Launched>,
    /// Set once a kill was requested.
    pub kill: Option<KillRecord>,
    /// The task's status updates.
    pub updates: Stream,
    /// If the kill is a preemption, the message for the task's last status.
    #[serde(default)]
    pub preemption: Option<String>,
}

impl TaskRecord {
    /// Whether the task may still run.
    #[must_use]
    pub fn is_live(&self) -> bool {
        !self.updates.latest().is_terminal()
    }

    /// Whether the task may still run, and belongs to this executor.
    pub(super) fn is_live_on(&self, executor_id: &ExecutorId) -> bool {
        let launched = self.launched.as_ref();
        self.is_live() && launched.is_some_and(|launched| launched.executor_id == *executor_id)
    }
}

impl Checkpoint {
    /// Returns the stored record of a framework's task, if there is one.
    #[must_use]
    pub fn task(&self, framework: &FrameworkId, task: &TaskId) -> Option<&TaskRecord> {
        Some(self.frameworks.get(framework)?.tasks.get(task)?)
    }

    /// Looks up the record of a framework's executor.
    #[must_use]
    pub fn executor(
        &self,
        framework: &FrameworkId,
        executor: &ExecutorId,
    ) -> Option<&ExecutorRecord> {
        self.frameworks.get(framework)?.executors.get(executor)
    }

    /// All tasks, by framework and id.
    pub fn tasks(&self) -> impl Iterator<Item = (&FrameworkId, &TaskId, &TaskRecord)> {
        self.frameworks
            .iter()
            .flat_map(|(framework_id, framework)| {
                framework
                    .tasks
                    .iter()
                    .map(move |(task_id, task)| (framework_id, task_id, &**task))
            })
    }

    /// The number of tasks of all frameworks. This runs for every launch, so it adds up the
    /// frameworks' counts instead of iterating over the tasks.
    #[must_use]
    pub fn task_count(&self) -> usize {
        let frameworks = self.frameworks.values();
        frameworks.map(|framework| framework.tasks.len()).sum()
    }

    /// All executors, by framework and id.
    pub fn executors(&self) -> impl Iterator<Item = (&FrameworkId, &ExecutorId, &ExecutorRecord)> {
        self.frameworks
            .iter()
            .flat_map(|(framework_id, framework)| {
                framework
                    .executors
                    .iter()
                    .map(move |(executor_id, executor)| (framework_id, executor_id, executor))
            })
    }
}
