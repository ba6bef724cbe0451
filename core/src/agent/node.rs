//! The agent's state, and how its handlers emit effects.

use super::executor_run::{ExecutorRun, ExecutorState};
use super::limit::TaskLoad;
use super::link::Registration;
use super::live_tasks::LiveTasks;
use super::pings::Pings;
use super::{Checkpoint, Config, Context, Effect, Recovered, Write};
use crate::ballot::Ballot;
use crate::durable::Parked;
use crate::ids::{
    AgentId, ContainerId, ExecutorId, FrameworkId, OperationUuid, Peer, TaskId, UpdateId,
};
use crate::message::agent::ToMaster;
use crate::model::{AgentInfo, DrainConfig, TaskState};
use crate::resources::Resources;
use crate::rng::Rng;
use crate::time::{Now, Time, Wall};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The maximum number of effects that one input can cause, which is the size of a driver's outbox.
/// The worst case is an executor that exits with as many tasks as [`Config::tasks_max`] allows by
/// default.
pub const EFFECTS_MAX: usize = 1 << 17;

/// The phases of an agent's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// Has not handled any input yet.
    Starting,
    /// Waits for executors to reconnect. The agent registers with a master only after that.
    Recovering,
    /// The agent registers with the leader and runs tasks.
    Serving,
    /// The agent is shutting down permanently and waits for its containers to exit.
    Ending {
        /// Whether to unregister from the master at the end.
        unregister: bool,
    },
    /// The agent has exited or failed.
    Ended,
}

/// The agent's timers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Timer {
    /// The timer that starts the agent.
    Start,
    /// Fires when the next step of the agent's registration is due, or when the master has sent no
    /// ping for too long.
    Registration,
    /// Checks whether an unresponsive master is still the leader.
    Leader,
    /// The time limit for executors to reconnect after the agent's restart.
    Recovery,
    /// The time limit for an executor's registration, shutdown or destruction.
    Executor(ContainerId),
    /// Resends a task's status update that has not been acknowledged yet.
    Update(FrameworkId, TaskId),
    /// The time at which an operation's unacknowledged outcome is sent again.
    Operation(OperationUuid),
}

/// The leader's request to drain the agent. The leader repeats it whenever the agent re-registers,
/// so it is not persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    /// The operator's settings for the drain.
    pub config: DrainConfig,
    /// When the agent first received the drain request.
    pub since: Wall,
}

/// The agent's state machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AgentNode {
    pub(super) config: Config,
    pub(super) rng: Rng,
    pub(super) info: Arc<AgentInfo>,
    pub(super) boot_id: String,
    pub(super) live_containers: Vec<ContainerId>,
    pub(super) lost_in_recovery: usize,
    pub(super) stage: Stage,
    pub(super) checkpoint: Checkpoint,
    pub(super) parked: Parked<Effect>,
    pub(super) writes_since_snapshot: u64,
    /// When the number of writes since the last snapshot reaches this value, the agent checks again
    /// whether the journal is too long.
    pub(super) look_after_writes: u64,
    pub(super) registration: Registration,
    pub(super) pings: Pings,
    /// When [`Checkpoint::used_at`] may next be written.
    pub(super) next_use_at: Time,
    pub(super) runs: BTreeMap<ContainerId, ExecutorRun>,
    pub(super) executor_peers: BTreeMap<Peer, ContainerId>,
    /// Status updates that were sent and not acknowledged yet: for each task, the update's id and
    /// how many times it was resent.
    pub(super) flights: BTreeMap<(FrameworkId, TaskId), (UpdateId, u32)>,
    /// Operations whose outcome was sent and not acknowledged yet, with how often it was sent
    /// again.
    pub(super) operation_flights: BTreeMap<OperationUuid, u32>,
    /// The configured resources, with the reservations and volumes made at run time.
    pub(super) total: Resources,
    pub(super) timers: Timers,
    pub(super) drain: Option<Drain>,
    /// The live tasks that a leader has preempted, with the messages for their statuses.
    #[serde(default)]
    pub(super) preempted: BTreeMap<(FrameworkId, TaskId), String>,
    /// Whether the disk has too little free space for new tasks.
    pub(super) full: bool,
    /// The revocable resources that were last reported to the leader.
    pub(super) revocable: Resources,
    pub(super) last: Time,
    /// The highest load about which the agent has warned.
    #[serde(default)]
    pub(super) reported_load: TaskLoad,
    /// An index of `checkpoint`. `None` between decoding an agent and its next input.
    #[serde(skip)]
    pub(super) live_tasks: Option<LiveTasks>,
}

pub(super) type Timers = crate::timers::Timers<Timer>;

impl AgentNode {
    /// Creates an agent that starts with an empty work directory, and so has no state to recover.
    #[must_use]
    pub fn new(config: Config, rng: Rng, info: AgentInfo, now: Now, boot_id: &str) -> AgentNode {
        let recovered = Recovered {
            boot_id: String::from(boot_id),
            ..Recovered::default()
        };
        AgentNode::recover(config, rng, info, now, recovered)
    }

    /// An agent rebuilt from its journal. It starts with its first input. `info.id` is ignored, as
    /// the journal contains the id.
    ///
    /// # Panics
    /// If [`Config::validate`] rejects `config`.
    #[must_use]
    pub fn recover(
        config: Config,
        rng: Rng,
        info: AgentInfo,
        now: Now,
        recovered: Recovered,
    ) -> AgentNode {
        let valid = config.validate();
        assert!(
            valid.is_ok(),
            "{valid:?}: validate what was changed from the defaults"
        );
        let checkpoint = Checkpoint::replay(&recovered.writes);
        let registration = Registration::new(&config, &rng);
        let mut timers = Timers::default();
        timers.set(Timer::Start, now.mono);
        let total = info.resources.unallocated();
        AgentNode {
            config,
            rng,
            info: Arc::new(AgentInfo { id: None, ..info }),
            boot_id: recovered.boot_id,
            live_containers: recovered.live_containers,
            lost_in_recovery: 0,
            stage: Stage::Starting,
            live_tasks: Some(LiveTasks::build(&checkpoint)),
            checkpoint,
            parked: Parked::default(),
            writes_since_snapshot: recovered.writes.len() as u64,
            look_after_writes: 0,
            registration,
            pings: Pings::default(),
            next_use_at: now.mono,
            runs: BTreeMap::new(),
            executor_peers: BTreeMap::new(),
            flights: BTreeMap::new(),
            operation_flights: BTreeMap::new(),
            total,
            timers,
            drain: None,
            preempted: BTreeMap::new(),
            full: false,
            revocable: Resources::EMPTY,
            last: now.mono,
            reported_load: TaskLoad::Normal,
        }
    }

    /// The agent's timeouts and limits.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The agent's id, once a master has admitted it.
    #[must_use]
    pub fn agent_id(&self) -> Option<&AgentId> {
        self.checkpoint.agent_id.as_ref()
    }

    /// The ballot of the leader that the agent is registered with now.
    #[must_use]
    pub fn registered_with(&self) -> Option<Ballot> {
        let registered = self.registration.registered();
        registered.map(|_| self.checkpoint.ballot)
    }

    /// The state that survives a restart, once its writes are durable.
    #[must_use]
    pub fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// All tasks that are live or have unacknowledged updates, with their latest states.
    pub fn tasks(&self) -> impl Iterator<Item = (&FrameworkId, &TaskId, TaskState)> {
        let tasks = self.checkpoint.tasks();
        tasks.map(|(framework, id, task)| (framework, id, task.updates.latest()))
    }

    /// Returns the agent's drain in progress. Returns `None` if there is no drain, or if no tasks
    /// and executors are left.
    #[must_use]
    pub fn drain(&self) -> Option<Drain> {
        if self.checkpoint.frameworks.is_empty() {
            return None;
        }
        self.drain
    }

    /// An executor's current run and its state.
    #[must_use]
    pub fn executor_run(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Option<(&ContainerId, ExecutorState)> {
        let record = self.checkpoint.executor(framework_id, executor_id)?;
        let run = self.runs.get(&record.container_id)?;
        Some((&record.container_id, run.state))
    }

    /// The revocable resources that the agent offers: resources that tasks have requested but do
    /// not use.
    #[must_use]
    pub fn revocable(&self) -> &Resources {
        &self.revocable
    }

    /// Whether the agent still waits for executors of its previous run.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        matches!(self.stage, Stage::Starting | Stage::Recovering)
    }

    /// Whether the agent has ended and handles no more inputs.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.stage == Stage::Ended
    }

    pub(super) fn live_tasks(&self) -> &LiveTasks {
        let index = self.live_tasks.as_ref();
        index.expect("the index is built before an input is handled")
    }

    /// The live tasks of one executor, in the order of their launch.
    pub(super) fn live_tasks_of(&self, f: &FrameworkId, e: &ExecutorId) -> Vec<TaskId> {
        let live = self.live_tasks().of(&self.checkpoint, f, e);
        live.cloned().collect()
    }

    pub(super) fn has_live_task(&self, f: &FrameworkId, e: &ExecutorId) -> bool {
        let mut live = self.live_tasks().of(&self.checkpoint, f, e);
        live.next().is_some()
    }

    /// Applies a write to the in-memory checkpoint, and emits `Effect::Persist` so that the driver
    /// stores the write on disk.
    pub(super) fn persist(&mut self, write: Write, cx: &mut Context<'_>) {
        if let Some(index) = &mut self.live_tasks {
            index.apply(&write, &self.checkpoint);
        }
        self.checkpoint.apply(&write);
        self.writes_since_snapshot += 1;
        let sequence = self.parked.issue();
        cx.push(Effect::Persist { sequence, write });
    }

    /// Emits an effect once all writes so far are durable.
    pub(super) fn emit_when_durable(&mut self, effect: Effect, cx: &mut Context<'_>) {
        if let Some(effect) = self.parked.park(effect) {
            cx.push(effect);
        }
    }

    /// Sends a message to the leader, if the agent is registered with one.
    pub(super) fn send_to_master(&mut self, message: ToMaster, cx: &mut Context<'_>) {
        if let Some(peer) = self.registration.registered() {
            self.emit_when_durable(Effect::ToMaster { peer, message }, cx);
        }
    }
}
