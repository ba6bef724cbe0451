use super::{
    Agent, AgentState, AgentWait, Amounts, Claim, Duplicate, Event, Framework, FrameworkState,
    Master, Measured, Offer, Release, Role, Tally, Task, TaskState, Tasks, Window,
};
use crate::risks::Reserve;
use crate::time::Moment;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

/// How many events the timeline keeps.
const EVENTS: usize = 20_000;

/// Facts about the cluster as a whole.
#[derive(Clone, Debug, Default)]
pub struct About {
    /// The cluster's name, as its operator chose it; often empty.
    pub name: Arc<str>,
    /// The colour of the header, as in `#9b0808`, to tell clusters apart; often empty.
    pub colour: Arc<str>,
    pub version: Arc<str>,
    /// The id of the master that answers.
    pub here: Arc<str>,
    /// The address that agents use to reach this master, as in `10.0.0.1:5050`.
    pub address: Arc<str>,
    /// The leader's id, or `None` if there is no leader.
    pub leader: Option<Arc<str>>,
    /// When the leader was elected or, if there is no leader, when the cluster lost it.
    pub elected_at: Moment,
    /// How many masters must answer before a change is durable.
    pub quorum: u32,
    /// Whether every caller must use TLS and authenticate.
    pub is_secure: bool,
    /// Whether it was restored with `--trial`.
    pub is_trial: bool,
    /// When the cluster's CA, or a certificate above it, expires. `None` if there is no CA.
    pub ca_expires: Option<Moment>,
}

impl About {
    /// The URL scheme of the masters: `http` or `https`.
    #[must_use]
    pub const fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }
}

/// Sums over all agents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Total resources, excluding agents that are missing, unreachable or gone.
    pub total: Amounts,
    pub free: Amounts,
    pub offered: Amounts,
    /// Resources that are held for claims, and are neither free nor in an offer.
    pub held: Amounts,
    /// Free resources on agents that receive no tasks, because they are disabled or out of contact.
    pub aside: Amounts,
    /// Free resources on active agents that have no CPU or no memory left for another task.
    pub stranded: Amounts,
}

/// The minimum free amounts for which Mesos makes an offer: 0.01 CPUs and 32 MiB of memory. Both
/// constants are in thousandths.
const CPUS_MIN: i64 = 10;
const MEM_MIN: i64 = 32_000;

impl Totals {
    /// Adds the agent's amounts.
    fn add(&mut self, agent: &Agent) {
        self.total += agent.total;
        self.free += agent.free;
        if agent.state != AgentState::InUse {
            self.aside += agent.free;
        } else if agent.free.cpus < CPUS_MIN || agent.free.mem < MEM_MIN {
            self.stranded += agent.free;
        }
    }

    /// Subtracts what [`Totals::add`] added for the same agent.
    fn remove(&mut self, agent: &Agent) {
        let mut only = Totals::default();
        only.add(agent);
        self.total -= only.total;
        self.free -= only.free;
        self.aside -= only.aside;
        self.stranded -= only.stranded;
    }
}

/// The cluster. See the [module](super) for how it is kept up to date.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub about: About,
    /// The position of the newest change in the cluster's history, as in `1.2:48211`.
    pub at: Arc<str>,
    /// When the cluster's newest change, the one at position `at`, was received.
    pub as_of: Moment,
    pub masters: Vec<Master>,
    pub host_names: Arc<super::HostNames>,
    /// Planned and current maintenance, the earliest first.
    pub maintenance: Vec<Window>,
    /// The names under which the masters store the state of each scheduler, such as
    /// `service/marathon`.
    pub schedulers: Vec<String>,
    /// Those of them whose frameworks were not removed. They should be running.
    pub expected_schedulers: Vec<String>,
    /// The releases of masters and agents, by address. Nodes that never responded are absent.
    pub releases: HashMap<Arc<str>, Release>,
    pub reserve: Reserve,
    /// The notes about the messages that the leader sends.
    pub notify_notes: Vec<crate::problems::Fault>,
    /// One message for each libmesos scheduler that is being refused, with the reason.
    pub refused_drivers: Vec<String>,
    pub agent_wait: Option<AgentWait>,
    pub duplicates: Vec<Duplicate>,
    /// The roles that an operator has marked as preemptible. A mark also covers child roles.
    pub marked: BTreeSet<tepui_core::resources::Role>,
    /// The operations about hosts, the oldest first.
    pub operations: Vec<crate::view::OperationRow>,
    pub(super) claims: Vec<Claim>,
    pub(super) held_on: HashMap<Arc<str>, Amounts>,
    pub(super) agents: BTreeMap<Arc<str>, Agent>,
    /// Each agent's host name, cached because task lists need it for every row.
    pub(super) hosts: HashMap<Arc<str>, Arc<str>>,
    /// The latest measured resource usage, by agent id. Agents without a measurement are absent.
    pub(super) measured: HashMap<Arc<str>, Measured>,
    pub(super) agent_states: [u32; AgentState::ALL.len()],
    pub(super) frameworks: BTreeMap<Arc<str>, Framework>,
    pub(super) roles: BTreeMap<Arc<str>, Role>,
    pub(super) offers: HashMap<Arc<str>, Offer>,
    pub(super) offered_on: HashMap<Arc<str>, Amounts>,
    /// The number of outstanding offers, by framework id.
    pub(super) held: HashMap<Arc<str>, usize>,
    pub(super) tasks: Tasks,
    /// The framework id and task id of each finished task that was found by searching the agents'
    /// sandboxes, oldest first.
    pub(super) recalled: VecDeque<(Arc<str>, Arc<str>)>,
    pub(super) timeline: VecDeque<Event>,
    pub(super) totals: Totals,
}

/// Read-only queries about the cluster's state.
impl Cluster {
    /// The measured usage of all tasks and executors on an agent, if available.
    #[must_use]
    pub fn really_used_on(&self, agent_id: &str) -> Option<Amounts> {
        let mut sum = Amounts::ZERO;
        for used in self.measured.get(agent_id)?.values() {
            sum += *used;
        }
        Some(sum)
    }

    /// The measured usage of a task, if available. It includes other tasks of the same executor.
    #[must_use]
    pub fn really_used_by(&self, task: &Task) -> Option<Amounts> {
        if !task.occupies {
            return None;
        }
        let measured = self.measured.get(&task.agent_id)?;
        let ids = (task.framework_id.clone(), Arc::from(task.executor()));
        measured.get(&ids).copied()
    }

    #[must_use]
    pub fn agent(&self, id: &str) -> Option<&Agent> {
        self.agents.get(id)
    }

    #[must_use]
    pub const fn agents(&self) -> &BTreeMap<Arc<str>, Agent> {
        &self.agents
    }

    /// How many agents are in a state for which `is` returns true.
    #[must_use]
    pub fn count_agents(&self, is: impl Fn(AgentState) -> bool) -> u32 {
        let states = AgentState::ALL.into_iter().filter(|state| is(*state));
        states.map(|state| self.agent_states[state as usize]).sum()
    }

    /// The agents whose tasks have an unknown state.
    pub fn silent_agents(&self) -> impl Iterator<Item = &Agent> {
        let count = self.count_agents(AgentState::is_silent) as usize;
        let silent = self.agents.values().filter(|agent| agent.state.is_silent());
        silent.take(count)
    }

    /// The task's agent, if the task may still be running and the agent is unresponsive.
    #[must_use]
    pub fn silent_agent_of(&self, task: &Task) -> Option<&Agent> {
        if !task.state.is_live() || self.count_agents(AgentState::is_silent) == 0 {
            return None;
        }
        let agent = self.agent(&task.agent_id)?;
        agent.state.is_silent().then_some(agent)
    }

    /// The number of tasks in each state. Tasks on unresponsive agents count as unknown.
    #[must_use]
    pub fn task_counts(&self) -> BTreeMap<TaskState, u32> {
        let tally = self.tasks.tally();
        let mut counts = BTreeMap::from(TaskState::ALL.map(|state| (state, tally.of(state))));
        for agent in self.silent_agents() {
            let there = self.tasks.tally_of_agent(&agent.id);
            for state in TaskState::ALL.into_iter().filter(|state| state.is_live()) {
                *counts.entry(state).or_default() -= there.of(state);
                *counts.entry(TaskState::Unknown).or_default() += there.of(state);
            }
        }
        counts.retain(|_, count| *count > 0);
        counts
    }

    #[must_use]
    pub fn framework(&self, id: &str) -> Option<&Framework> {
        self.frameworks.get(id)
    }

    #[must_use]
    pub const fn frameworks(&self) -> &BTreeMap<Arc<str>, Framework> {
        &self.frameworks
    }

    #[must_use]
    pub const fn roles(&self) -> &BTreeMap<Arc<str>, Role> {
        &self.roles
    }

    #[must_use]
    pub const fn offers(&self) -> &HashMap<Arc<str>, Offer> {
        &self.offers
    }

    #[must_use]
    pub const fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// The events in the cluster's timeline, oldest first.
    #[must_use]
    pub const fn timeline(&self) -> &VecDeque<Event> {
        &self.timeline
    }

    #[must_use]
    pub const fn totals(&self) -> &Totals {
        &self.totals
    }

    /// The sum of the outstanding offers for one agent.
    #[must_use]
    pub fn offered_on(&self, agent_id: &str) -> Amounts {
        self.offered_on.get(agent_id).copied().unwrap_or_default()
    }

    /// How many offers a framework has not answered.
    #[must_use]
    pub fn offers_held(&self, framework_id: &str) -> usize {
        self.held.get(framework_id).copied().unwrap_or(0)
    }

    /// The resources allocated to tasks and executors on one agent.
    #[must_use]
    pub fn used_on(&self, agent: &Agent) -> Amounts {
        if !agent.state.has_capacity() {
            return Amounts::ZERO;
        }
        agent
            .total
            .without(&agent.free)
            .without(&self.offered_on(&agent.id))
            .without(&self.held_on(&agent.id))
    }

    /// A framework's name, or its id if it has no name or is unknown.
    #[must_use]
    pub fn framework_name<'a>(&'a self, id: &'a Arc<str>) -> &'a Arc<str> {
        let name = self.frameworks.get(id).map(|framework| &framework.name);
        name.filter(|name| !name.is_empty()).unwrap_or(id)
    }

    /// An agent's host, or its id if it is unknown.
    #[must_use]
    pub fn hostname<'a>(&'a self, agent_id: &'a Arc<str>) -> &'a Arc<str> {
        let hostname = self.hosts.get(agent_id);
        hostname
            .filter(|hostname| !hostname.is_empty())
            .unwrap_or(agent_id)
    }

    /// Counts of the tasks of one framework.
    #[must_use]
    pub fn tally(&self, framework_id: &str) -> Tally {
        self.tasks.tally_of_framework(framework_id)
    }
}

/// Methods that update the model of the cluster.
impl Cluster {
    /// Adds an agent, or replaces the one with the same id.
    pub fn put_agent(&mut self, agent: Agent) {
        let measured = self.measured.remove_entry(&agent.id);
        self.remove_agent(&agent.id.clone());
        self.measured.extend(measured);
        self.agent_states[agent.state as usize] += 1;
        if agent.state.has_capacity() {
            self.totals.add(&agent);
        }
        self.hosts.insert(agent.id.clone(), agent.hostname.clone());
        self.agents.insert(agent.id.clone(), agent);
    }

    /// Like [`Self::put_agent`], for an agent whose state was read at a different time than the
    /// cluster's offers. `offered` is the sum of the agent's offers when its state was read. The
    /// agent's `free` is adjusted by the difference between `offered` and the offers stored here,
    /// so that [`Self::used_on`] stays correct.
    pub fn put_agent_with_offered(&mut self, mut agent: Agent, offered: Amounts) {
        agent.free += offered;
        agent.free = agent.free.without(&self.offered_on(&agent.id));
        self.put_agent(agent);
    }

    pub fn remove_agent(&mut self, id: &str) -> Option<Agent> {
        let agent = self.agents.remove(id)?;
        self.hosts.remove(id);
        self.measured.remove(id);
        self.agent_states[agent.state as usize] -= 1;
        if agent.state.has_capacity() {
            self.totals.remove(&agent);
        }
        Some(agent)
    }

    /// Replaces the measured resource usage of an agent. Unknown agents are ignored.
    pub fn put_measured(&mut self, agent_id: &Arc<str>, measured: Option<Measured>) {
        match measured {
            Some(measured) if self.agents.contains_key(agent_id) => {
                self.measured.insert(Arc::clone(agent_id), measured)
            }
            _ => self.measured.remove(agent_id),
        };
    }

    /// Adds a framework, or replaces the one with the same id.
    pub fn put_framework(&mut self, framework: Framework) {
        self.frameworks.insert(framework.id.clone(), framework);
    }

    /// Removes a framework with its tasks and offers.
    pub fn remove_framework(&mut self, id: &str) -> Option<Framework> {
        let tasks = self.tasks.of_framework(id).map(|task| task.id.clone());
        for task in tasks.collect::<Vec<_>>() {
            self.tasks.remove(id, &task);
        }
        let offers = self
            .offers
            .values()
            .filter(|offer| &*offer.framework_id == id);
        for offer in offers.map(|offer| offer.id.clone()).collect::<Vec<_>>() {
            self.remove_offer(&offer);
        }
        self.frameworks.remove(id)
    }

    /// Adds a task, or replaces the one with the same framework and id.
    pub fn put_task(&mut self, task: Task) {
        self.tasks.put(task);
    }

    pub fn remove_task(&mut self, framework_id: &str, task_id: &str) -> Option<Task> {
        self.tasks.remove(framework_id, task_id)
    }

    /// Adds an offer, or replaces the one with the same id.
    pub fn put_offer(&mut self, offer: Offer) {
        self.remove_offer(&offer.id.clone());
        self.totals.offered += offer.resources;
        *self.offered_on.entry(offer.agent_id.clone()).or_default() += offer.resources;
        *self.held.entry(offer.framework_id.clone()).or_default() += 1;
        self.offers.insert(offer.id.clone(), offer);
    }

    /// Removes an offer that has ended, and counts its resources as free until its agent is read
    /// again. Otherwise they would look used, and a plan could be refused for lack of room.
    pub fn end_offer(&mut self, id: &str) -> Option<Offer> {
        let offer = self.remove_offer(id)?;
        if let Some(mut agent) = self.agents.get(&offer.agent_id).cloned() {
            agent.free += offer.resources;
            self.put_agent(agent);
        }
        Some(offer)
    }

    /// Adds an offer that was made after its agent was read, and takes it from what is free there.
    pub fn begin_offer(&mut self, offer: Offer) {
        if let Some(mut agent) = self.agents.get(&offer.agent_id).cloned() {
            agent.free = agent.free.without(&offer.resources);
            self.put_agent(agent);
        }
        self.put_offer(offer);
    }

    pub fn remove_offer(&mut self, id: &str) -> Option<Offer> {
        let offer = self.offers.remove(id)?;
        self.totals.offered -= offer.resources;
        if let Some(sum) = self.offered_on.get_mut(&offer.agent_id) {
            *sum -= offer.resources;
            if sum.is_zero() {
                self.offered_on.remove(&offer.agent_id);
            }
        }
        if let Some(held) = self.held.get_mut(&offer.framework_id) {
            *held -= 1;
            if *held == 0 {
                self.held.remove(&offer.framework_id);
            }
        }
        Some(offer)
    }

    /// Replaces all roles at once, because their amounts depend on each other.
    pub fn set_roles(&mut self, roles: impl IntoIterator<Item = Role>) {
        let roles = roles.into_iter().map(|mut role| {
            // JSON cannot represent infinity or NaN.
            if !role.weight.is_finite() {
                role.weight = 1.0;
            }
            (role.name.clone(), role)
        });
        self.roles = roles.collect();
    }

    /// Appends an event to the timeline, dropping the oldest if it is full.
    pub fn happened(&mut self, event: Event) {
        if self.timeline.len() >= EVENTS {
            self.timeline.pop_front();
        }
        self.timeline.push_back(event);
    }

    /// How many frameworks have not ended.
    #[must_use]
    pub fn frameworks_live(&self) -> usize {
        let live = self.frameworks.values();
        live.filter(|framework| framework.state != FrameworkState::Ended)
            .count()
    }
}
