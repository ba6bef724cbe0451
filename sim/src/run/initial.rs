//! Starts a run from the state of an existing cluster.
//!
//! The state is written to the simulated disks and hosts. The master, the agents and the scheduler
//! then start as if their processes had restarted, and recover the state with their own code.

use super::{Planned, Run};
use crate::node::{NodeIndex, Role};
use crate::world::World;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ballot::Ballot;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::replicated::{Part, Transaction, Value};
use tepui_core::model::OperatorState;
use tepui_core::model::{
    AgentInfo, DrainState, ExecutorInfo, FrameworkInfo, MachineMode, MasterInfo, TaskInfo,
};
use tepui_core::resources::Resources;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::{self, Format};
use tepui_core_master::leading;
use tepui_core_master::log::{self, Incarnation, Position};
use tepui_core_master::registry::{
    Batch, Operation, Outcome, Registry, SchedulerChange, Term, snapshot,
};

/// How many entries are stored per transaction. Storing all at once could exceed the size limit of
/// a transaction.
const ENTRIES_AT_ONCE: usize = 256;

const LOOK_EVERY: Duration = Duration::from_millis(20);
/// How long the schedulers wait for all agents before they start anyway, for example because of a
/// fault.
const AGENTS_AWAITED_MAX: Duration = Duration::from_secs(60);

/// A cluster at the beginning of a run.
#[derive(Clone, Debug, Default)]
pub struct InitialState {
    /// The initial time of all wall clocks.
    pub wall: Wall,
    /// The master's settings.
    pub settings: leading::Config,
    /// Quotas, weights, preemptible roles, maintenance and drains.
    pub operator: OperatorState,
    /// The agents that run.
    pub agents: Vec<InitialAgent>,
    /// The agents that are marked as unreachable, and since when. They never return.
    pub unreachable: Vec<(Arc<AgentInfo>, Wall)>,
    /// The agents that are marked as gone, and since when.
    pub gone: Vec<(AgentId, Wall)>,
    /// The only scheduler that runs. The tasks of other frameworks run without theirs.
    pub scheduler: Option<InitialScheduler>,
}

/// An agent of an [`InitialState`].
#[derive(Clone, Debug)]
pub struct InitialAgent {
    /// The agent's description, including its id.
    pub info: AgentInfo,
    /// The agent's dynamic reservations and volumes.
    pub kept: Resources,
    /// The agent's running containers.
    pub containers: Vec<InitialContainer>,
}

/// A container that runs.
#[derive(Clone, Debug)]
pub struct InitialContainer {
    /// The framework that owns the container, with its id.
    pub framework: Arc<FrameworkInfo>,
    /// The container's executor, or `None` if it runs a single command.
    pub executor: Option<Arc<ExecutorInfo>>,
    /// The container's tasks (at least one), each with the last result of its health check.
    pub tasks: Vec<(Arc<TaskInfo>, Option<bool>)>,
}

/// A replicated scheduler of an [`InitialState`].
#[derive(Clone, Debug)]
pub struct InitialScheduler {
    /// The name of the scheduler's entry in the scenario's workload.
    pub name: String,
    /// The scheduler's framework id.
    pub framework_id: FrameworkId,
    /// The entries that the scheduler has stored in the masters' log.
    pub entries: Entries,
}

/// An [`InitialState`] with the first records of the master's disk, which all seeds share.
#[derive(Clone, Debug)]
pub(super) struct Initial {
    pub state: InitialState,
    snapshot: log::Write,
    journal: log::Write,
}

/// The nonce of the agent at `index`. Agents are numbered from 1 in the order in which they are
/// admitted.
fn nonce(index: usize) -> u64 {
    index as u64 + 1
}

impl InitialState {
    fn agent_operations(&self) -> Vec<Operation> {
        let running = self.agents.iter().map(|agent| Arc::new(agent.info.clone()));
        let unreachable = self.unreachable.iter().map(|(info, _)| Arc::clone(info));
        // Admit the gone agents too, because only an admitted agent can be marked as gone. The
        // registry then keeps only the agent's id.
        let gone = self.gone.iter().filter_map(|(id, _)| {
            let mut info = self.agents.first()?.info.clone();
            info.id = Some(id.clone());
            Some(Arc::new(info))
        });
        let mut operations = Vec::new();
        for (index, info) in running.chain(unreachable).chain(gone).enumerate() {
            let nonce = nonce(index);
            operations.push(Operation::AdmitAgent { info, nonce });
        }
        for (info, at) in &self.unreachable {
            let marked = |agent_id| Operation::MarkUnreachable { agent_id, at: *at };
            operations.extend(info.id.clone().map(marked));
        }
        for (agent_id, at) in self.gone.iter().cloned() {
            operations.push(Operation::MarkGone { agent_id, at });
        }
        operations
    }

    fn operator_operations(&self) -> Vec<Operation> {
        let OperatorState {
            quotas,
            weights,
            schedule,
            machines,
            marks,
            preemptible,
        } = self.operator.clone();
        let down = machines
            .into_iter()
            .filter(|(_, machine)| machine.mode == MachineMode::Down);
        let mut operations = vec![
            Operation::UpdateQuota {
                quotas: quotas.into_iter().collect(),
            },
            Operation::UpdateWeights {
                weights: weights.into_iter().collect(),
            },
            Operation::UpdateSchedule { windows: schedule },
            Operation::StartMaintenance {
                machines: down.map(|(id, _)| id).collect(),
            },
        ];
        operations.extend(
            preemptible
                .into_iter()
                .map(|role| Operation::SetPreemptible {
                    role,
                    preemptible: true,
                }),
        );
        for (agent_id, mark) in marks {
            let Some(drain) = mark.drain else {
                operations.push(Operation::DeactivateAgent { agent_id });
                continue;
            };
            operations.push(Operation::DrainAgent {
                agent_id: agent_id.clone(),
                config: drain.config,
            });
            if drain.state == DrainState::Drained {
                operations.push(Operation::MarkDrained { agent_id });
            }
        }
        operations
    }
}

impl InitialScheduler {
    fn operations(&self) -> Vec<Operation> {
        let mut changes = vec![SchedulerChange::Elect(Term {
            number: 1,
            instance: 0,
            address: self.name.clone(),
            framework_id: self.framework_id.clone(),
        })];
        let write = |(key, value): (&String, &Arc<[u8]>)| (key.clone(), Some(Value(value.clone())));
        let writes: Vec<_> = self.entries.iter().map(write).collect();
        for (number, writes) in (1..).zip(writes.chunks(ENTRIES_AT_ONCE)) {
            let writes = writes.to_vec();
            changes.push(SchedulerChange::Write(Part {
                term: 1,
                number,
                bytes: wire::encode(&Transaction { writes }).into(),
                is_last: true,
            }));
        }
        let operation = |change| Operation::ChangeScheduler {
            name: self.name.clone(),
            change,
        };
        changes.into_iter().map(operation).collect()
    }
}

impl Initial {
    /// Builds the initial records of the master's disk.
    ///
    /// # Errors
    /// If the registry rejects a part of the state.
    pub(super) fn new(state: InitialState, master: &MasterInfo) -> Result<Initial, String> {
        let ballot = Ballot {
            round: 1,
            proposer: master.id,
        };
        let mut operations = vec![Operation::SetLeader {
            master: master.clone(),
            ballot,
        }];
        operations.extend(state.agent_operations());
        operations.extend(state.operator_operations());
        operations.extend(
            state
                .scheduler
                .iter()
                .flat_map(InitialScheduler::operations),
        );
        let mut registry = Registry::default();
        let outcome = registry.apply(&Batch {
            expected_version: 0,
            ballot,
            operations,
        });
        let Outcome::Effective(results) = outcome else {
            unreachable!("the first batch records its leader");
        };
        for result in results {
            result.map_err(|why| why.to_string())?;
        }
        let stored = snapshot::encode(&registry, &Format::PRESENT);
        let through = Position(1);
        let founded = log::rescue::found(
            master.clone(),
            1,
            Incarnation(1),
            through,
            ballot,
            Wall(0),
            stored,
        );
        let (snapshot, journal) = founded.map_err(|why| why.to_string())?;
        Ok(Initial {
            state,
            snapshot,
            journal,
        })
    }

    /// Writes the state to the simulated disks and hosts. Call this before any node starts.
    /// `agents` are the nodes of the state's agents.
    pub fn load(&self, world: &mut World, agents: &[NodeIndex]) {
        world.observer.lacks_history = true;
        world.load_master(world.masters()[0], &self.snapshot, &self.journal);
        if let Some(scheduler) = &self.state.scheduler {
            let mut groups = world.groups.iter_mut();
            if let Some(group) = groups.find(|group| group.name() == scheduler.name) {
                group.add_framework(scheduler.framework_id.clone());
            }
        }
        for (index, (agent, node)) in self.state.agents.iter().zip(agents).enumerate() {
            world.load_agent(*node, agent, nonce(index));
            for container in &agent.containers {
                world.load_container(*node, container);
            }
        }
    }
}

impl Run<'_> {
    /// Starts the schedulers once all agents have re-registered. Before that, a scheduler would
    /// consider the tasks on the remaining agents missing, and would choose among too few offers.
    pub(super) fn start_schedulers(&mut self) {
        let is_late = self.world.now >= crate::time::SimTime::ZERO + AGENTS_AWAITED_MAX;
        if self.agents_registered().is_err() && !is_late {
            return self.plan(self.world.now + LOOK_EVERY, Planned::Schedulers);
        }
        for node in self.world.indices() {
            if self.world.node(node).role == Role::Framework {
                self.world.start(node);
            }
        }
    }
}
