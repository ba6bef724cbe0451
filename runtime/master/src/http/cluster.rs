//! Computes totals by agent, framework and role from a snapshot of the leader's state, for HTTP
//! pages and tools.
//!
//! The totals are computed on a separate thread. Only taking the snapshot uses the master's state
//! machine, and that is very cheap.

use super::roles::RoleSums;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tepui_core::ids::{AgentId, FrameworkId, MasterId};
use tepui_core::model::OperatorState;
use tepui_core::model::{ExecutorInfo, MasterInfo, TaskState};
use tepui_core::resources::{Resources, Role};
use tepui_core_master::leading::{AgentPart, FrameworkPart, Snapshot};

/// A snapshot of the leader's state, with the usage totals of each agent and framework.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// A snapshot of the leading master's state.
    pub snapshot: Snapshot,
    /// The settings that operators have stored in the registry, such as quotas and weights.
    pub settings: OperatorState,
    /// The resource usage totals of each agent, in the same order as the snapshot's agents.
    pub agents: Vec<UsageSums>,
    /// The total usage of each framework, in the order of the snapshot's frameworks.
    pub frameworks: Vec<UsageSums>,
    /// The sums for each role, computed before the snapshot was filtered for a caller. Set only for
    /// a filtered snapshot, which lacks the data to compute them.
    pub roles: Option<BTreeMap<Role, RoleSums>>,
    places: HashMap<AgentId, usize>,
    /// The executors of each framework: the agent's index in the snapshot, and the executor's index
    /// on that agent.
    executors: HashMap<FrameworkId, Vec<(usize, usize)>>,
}

/// Sums of the used and offered resources, and task counts, for one agent or one framework.
#[derive(Clone, Debug, Default)]
pub struct UsageSums {
    /// The resources that tasks and executors use.
    pub used: Resources,
    /// The resources that are currently offered to frameworks.
    pub offered: Resources,
    /// How many tasks are in each state, in the order of [`TaskState::ALL`].
    pub tasks: [usize; TaskState::COUNT],
    /// For an agent, the indexes of its frameworks. For a framework, the indexes of its agents.
    pub others: BTreeSet<usize>,
}

impl UsageSums {
    fn count(&mut self, state: TaskState) {
        self.tasks[place(state)] += 1;
    }
}

/// The index of a state in [`TaskState::ALL`].
#[must_use]
pub fn place(state: TaskState) -> usize {
    let found = TaskState::ALL.iter().position(|other| *other == state);
    found.expect("the list contains every state")
}

/// Adds `part` to `sum`, skipping items that conflict with it. Resources from a single agent never
/// conflict.
pub fn include(sum: &mut Resources, part: &Resources) {
    for item in part.iter() {
        let _ = sum.include(item);
    }
}

impl Cluster {
    /// Wraps a snapshot of the leader's state, and computes the resource usage totals of its agents
    /// and frameworks.
    #[must_use]
    pub fn new(snapshot: Snapshot, settings: OperatorState) -> Cluster {
        let places = snapshot.agents.iter().enumerate();
        let mut cluster = Cluster {
            places: places.map(|(at, agent)| (agent.id.clone(), at)).collect(),
            agents: vec![UsageSums::default(); snapshot.agents.len()],
            frameworks: vec![UsageSums::default(); snapshot.frameworks.len()],
            snapshot,
            settings,
            roles: None,
            executors: HashMap::new(),
        };
        let frameworks = std::mem::take(&mut cluster.snapshot.frameworks);
        for (at, framework) in frameworks.iter().enumerate() {
            cluster.add(at, framework);
        }
        cluster.snapshot.frameworks = frameworks;
        cluster.add_executors();
        cluster
    }

    /// A cluster with a single agent, whose resources are all free.
    #[must_use]
    pub fn of_agent(part: AgentPart, settings: OperatorState) -> Cluster {
        let info = MasterInfo {
            id: MasterId(0),
            address: String::new(),
        };
        let snapshot = Snapshot {
            leader: info,
            elected_at: part.registered_at,
            agents: vec![part],
            agents_recovered: Vec::new(),
            agents_unreachable: Vec::new(),
            agents_gone: Vec::new(),
            frameworks: Vec::new(),
            frameworks_ended: Vec::new(),
            claims: Vec::new(),
        };
        Cluster::new(snapshot, settings)
    }

    /// The executors of a framework, each with its agent.
    pub fn executors_of(
        &self,
        id: &FrameworkId,
    ) -> impl Iterator<Item = (&AgentId, &ExecutorInfo)> {
        let places = self.executors.get(id).into_iter().flatten();
        places.map(|(at, number)| {
            let agent = &self.snapshot.agents[*at];
            (&agent.id, &*agent.executors[*number])
        })
    }

    fn add(&mut self, at: usize, framework: &FrameworkPart) {
        let sums = &mut self.frameworks[at];
        for task in &framework.tasks {
            let agent = self.places.get(&task.info.agent_id).copied();
            sums.count(task.state);
            if task.occupies {
                include(&mut sums.used, &task.info.resources);
            }
            let Some(agent) = agent else { continue };
            let of_agent = &mut self.agents[agent];
            of_agent.count(task.state);
            if task.occupies {
                include(&mut of_agent.used, &task.info.resources);
            }
            of_agent.others.insert(at);
            sums.others.insert(agent);
        }
        for ended in &framework.tasks_ended {
            sums.count(ended.state());
            let Some(agent) = self.places.get(&ended.info().agent_id).copied() else {
                continue;
            };
            self.agents[agent].count(ended.state());
            self.agents[agent].others.insert(at);
            sums.others.insert(agent);
        }
        for offer in &framework.offers {
            let resources = offer.resources.unallocated().allocated_to(&offer.role);
            include(&mut sums.offered, &resources);
            if let Some(agent) = self.places.get(&offer.agent_id) {
                include(&mut self.agents[*agent].offered, &resources);
            }
        }
    }

    fn add_executors(&mut self) {
        let frameworks = self.snapshot.frameworks.iter().enumerate();
        let by_id: HashMap<_, usize> = frameworks
            .filter_map(|(at, framework)| Some((framework.info.id.clone()?, at)))
            .collect();
        for (at, agent) in self.snapshot.agents.iter().enumerate() {
            for (number, executor) in agent.executors.iter().enumerate() {
                let id = executor.framework_id.clone();
                self.executors.entry(id).or_default().push((at, number));
                include(&mut self.agents[at].used, &executor.resources);
                if let Some(framework) = by_id.get(&executor.framework_id) {
                    include(&mut self.frameworks[*framework].used, &executor.resources);
                    self.frameworks[*framework].others.insert(at);
                    self.agents[at].others.insert(*framework);
                }
            }
        }
    }

    /// Whether an agent is active: it is connected, its disk is not full, and no operator has
    /// deactivated it.
    #[must_use]
    pub fn is_active(&self, agent: &AgentPart) -> bool {
        agent.connected && !agent.full && !self.settings.marks.contains_key(&agent.id)
    }

    /// The number of active agents.
    #[must_use]
    pub fn agents_active(&self) -> usize {
        let agents = self.snapshot.agents.iter();
        agents.filter(|agent| self.is_active(agent)).count()
    }

    /// The weight of a role. It is 1 unless an operator set it.
    #[must_use]
    pub fn weight(&self, role: &Role) -> f64 {
        let set = self.settings.weights.get(role);
        set.map_or(1.0, |weight| weight.to_f64())
    }
}
