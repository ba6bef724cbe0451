//! The data that the mirror reads from the leader between two of its inputs. Reading only clones
//! references and small values; another thread converts them.

use super::changes::Changed;
use super::copy::{self, Interner, amounts, moment};
use crate::http::masters::Masters;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_api::model::{Agent, AgentState, Amounts, Cluster};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, TaskId};
use tepui_core::model::OperatorState;
use tepui_core::model::{AgentInfo, AgentMark, FrameworkInfo, MachineMode, Offer};
use tepui_core::time::Wall;
use tepui_core_master::MasterNode;
use tepui_core_master::leading::{
    AgentPart, AgentWait, Conflict, FrameworkPart, KnownTask, Leading, MaintenanceStatus,
    OfferMemory, Snapshot,
};
use tepui_core_master::registry::Unreachable;

/// How many agents, frameworks and tasks are read at once. The node does nothing else meanwhile.
const READ_MAX: usize = 200;

/// The most tasks on missing agents that are shown.
const MISSING_TASKS_MAX: usize = 10_000;

/// The complete state from which the mirror is filled.
#[derive(Debug)]
pub struct FullState {
    /// The leader's state.
    pub snapshot: Snapshot,
    /// Agents that are unreachable.
    pub unreachable: Vec<Unreachable>,
    /// Agents that are gone, since when, and their descriptions if this master has them.
    pub gone: Vec<(AgentId, Wall, Option<Arc<AgentInfo>>)>,
    /// The parts of the state that rarely change.
    pub settings: Settings,
}

/// The parts of the state that rarely change.
#[derive(Debug)]
pub struct Settings {
    /// The settings that operators have made, such as quotas, weights and the maintenance schedule.
    pub operator: OperatorState,
    /// The progress of maintenance.
    pub maintenance: MaintenanceStatus,
    /// The cluster's current set of masters.
    pub masters: Masters,
    /// The hosts that have joined a secure cluster.
    pub hosts: crate::security::Hosts,
    /// Each master's position in the log.
    pub positions: Vec<u64>,
    /// The frameworks that have not ended.
    pub frameworks: BTreeSet<FrameworkId>,
    /// The completed frameworks that the leader still keeps.
    pub ended: BTreeSet<FrameworkId>,
    /// For each framework that belongs to a replicated scheduler: the name of that scheduler.
    pub schedulers: BTreeMap<FrameworkId, String>,
    /// The names of those schedulers whose frameworks were not removed.
    pub expected_schedulers: Vec<String>,
    /// The deadline until which the leader waits for missing agents.
    pub agent_wait: Option<AgentWait>,
    /// Conflicts in which a second host runs an agent on a copy of another agent's work directory.
    pub conflicts: Vec<Conflict>,
    /// The tasks on missing agents that schedulers have asked about.
    pub missing_tasks: Vec<(AgentId, FrameworkId, TaskId)>,
}

/// The leader's information about one agent, which depends on the agent's state.
#[derive(Debug)]
pub enum AgentFact {
    /// The agent is registered. `is_down` tells whether its machine is down for maintenance.
    Active {
        part: Box<AgentPart>,
        mark: Option<AgentMark>,
        is_down: bool,
        offered: Amounts,
    },
    /// The agent has been unreachable since this time.
    Unreachable(AgentId, Wall),
    /// The agent has been gone since this time.
    Gone(AgentId, Wall),
    /// The agent was removed.
    Removed(AgentId),
}

impl AgentFact {
    /// Applies this change to the mirror.
    pub fn put(self, cluster: &mut Cluster, strings: &mut Interner) {
        let (id, state, since) = match self {
            AgentFact::Active {
                part,
                mark,
                is_down,
                offered,
            } => {
                let agent = copy::agent(&part, mark.as_ref(), is_down, strings);
                return cluster.put_agent_with_offered(agent, offered);
            }
            AgentFact::Removed(id) => {
                cluster.remove_agent(id.as_str());
                return;
            }
            AgentFact::Unreachable(id, at) => (id, AgentState::Unreachable, at),
            AgentFact::Gone(id, at) => (id, AgentState::Gone, at),
        };
        let known = cluster
            .agent(id.as_str())
            .cloned()
            .unwrap_or_else(|| copy::gone(id.as_str(), since, strings));
        cluster.put_agent(Agent {
            state,
            since: moment(since),
            free: Amounts::ZERO,
            ..known
        });
    }
}

/// What the master knows about one active or completed framework.
#[derive(Debug)]
pub enum FrameworkFact {
    /// An active framework. The string is its name if it is a replicated scheduler.
    Active(Box<FrameworkPart>, Option<Box<OfferMemory>>, Option<String>),
    /// A completed framework.
    Ended(Arc<FrameworkInfo>),
}

/// One batch of changed agents, frameworks and tasks, read from the leader to update the web UI's
/// copy of the cluster.
#[derive(Debug, Default)]
pub struct Facts {
    /// The agents that have changed in this batch.
    pub agents: Vec<AgentFact>,
    /// The frameworks that changed since the previous batch.
    pub frameworks: Vec<FrameworkFact>,
    /// The tasks that have changed. An entry's last element is `None` if the leader no longer has a
    /// record of the task.
    pub tasks: Vec<(FrameworkId, TaskId, Option<KnownTask>)>,
}

impl Settings {
    /// Reads the settings. `None` if this master is not the leader.
    pub fn read(node: &MasterNode) -> Option<Settings> {
        let leading = node.leading()?;
        let masters = Masters::of(node);
        let missing = leading.tasks_on_missing_agents().take(MISSING_TASKS_MAX);
        Some(Settings {
            agent_wait: leading.agent_wait(),
            conflicts: leading.conflicts().cloned().collect(),
            missing_tasks: missing
                .map(|(agent, framework, task)| (agent.clone(), framework.clone(), task.clone()))
                .collect(),
            operator: node.registry().operator().clone(),
            maintenance: leading.maintenance_status(),
            hosts: Arc::clone(&node.registry().access().hosts),
            positions: positions(node, &masters),
            masters,
            frameworks: leading
                .known_frameworks()
                .map(|(id, _)| id.clone())
                .collect(),
            ended: leading.ended_frameworks().cloned().collect(),
            schedulers: schedulers(node),
            expected_schedulers: expected_schedulers(node),
        })
    }
}

fn expected_schedulers(node: &MasterNode) -> Vec<String> {
    let removed = node.registry().frameworks().removed();
    let mut all = schedulers(node);
    all.retain(|id, _| !removed.contains(id));
    all.into_values().collect()
}

fn schedulers(node: &MasterNode) -> BTreeMap<FrameworkId, String> {
    let records = node.registry().schedulers().iter();
    let records = records.filter(|(name, _)| *name != tepui_core_master::STORE_NAME);
    let named = records.map(|(name, record)| (record.term().framework_id.clone(), name.clone()));
    named.collect()
}

/// Each master's position in the log, as last reported to this master.
pub fn positions(node: &MasterNode, masters: &Masters) -> Vec<u64> {
    let log = node.log();
    let masters = masters.masters.iter();
    let position = |id: MasterId| match id == log.me() {
        true => log.learned_through().0,
        false => log.learned_by(id).0,
    };
    masters
        .map(|master| position(MasterId(master.id)))
        .collect()
}

impl FullState {
    /// Reads the whole state. `None` if the node does not lead.
    pub fn read(node: &MasterNode) -> Option<FullState> {
        let registry = node.registry();
        let gone = registry.gone().iter();
        Some(FullState {
            snapshot: node.leading()?.snapshot(),
            unreachable: registry.unreachable().values().cloned().collect(),
            gone: gone
                .map(|(id, at)| (id.clone(), *at, node.gone_agent(id).cloned()))
                .collect(),
            settings: Settings::read(node)?,
        })
    }
}

impl Facts {
    /// Reads one batch of the objects in `changed`, and removes them from it. `None` if this master
    /// is not the leader.
    pub fn read(node: &MasterNode, changed: &mut Changed) -> Option<Facts> {
        let leading = node.leading()?;
        let mut facts = Facts::default();
        while facts.agents.len() + facts.frameworks.len() + facts.tasks.len() < READ_MAX {
            if let Some(id) = changed.frameworks.pop_first() {
                facts.frameworks.extend(framework(node, leading, &id));
            } else if let Some((framework_id, task_id)) = changed.tasks.pop_first() {
                let known = leading.known_task(&framework_id, &task_id);
                facts.tasks.push((framework_id, task_id, known));
            } else if let Some(id) = changed.agents.pop_first() {
                facts.agents.push(agent(node, leading, id));
            } else {
                break;
            }
        }
        Some(facts)
    }
}

fn framework(node: &MasterNode, leading: &Leading, id: &FrameworkId) -> Option<FrameworkFact> {
    match leading.known_framework(id) {
        Some(part) => {
            let offers = leading.offer_memory(id).cloned().map(Box::new);
            Some(FrameworkFact::Active(
                Box::new(part),
                offers,
                schedulers(node).remove(id),
            ))
        }
        None => leading.framework_info(id).map(FrameworkFact::Ended),
    }
}

fn agent(node: &MasterNode, leading: &Leading, id: AgentId) -> AgentFact {
    let registry = node.registry();
    if let Some(part) = leading.known_agent(&id) {
        let operator = registry.operator();
        return AgentFact::Active {
            mark: operator.marks.get(&id).copied(),
            is_down: is_down(operator, &part),
            part: Box::new(part),
            offered: offered(leading, &id),
        };
    }
    if let Some(unreachable) = registry.unreachable().get(&id) {
        return AgentFact::Unreachable(id, unreachable.since);
    }
    match registry.gone().get(&id) {
        Some(at) => AgentFact::Gone(id, *at),
        None => AgentFact::Removed(id),
    }
}

fn offered(leading: &Leading, id: &AgentId) -> Amounts {
    let mut sum = Amounts::ZERO;
    for offer in leading.offers_of(id) {
        sum += amounts(&offer.resources);
    }
    sum
}

/// Whether the machine of an agent is down for maintenance.
pub fn is_down(operator: &OperatorState, part: &AgentPart) -> bool {
    let machine = operator.machine_of(&part.info.hostname, &part.info.ip);
    machine.is_some_and(|(_, machine)| machine.mode == MachineMode::Down)
}

/// The offers that have not been answered, and when each was made. `None` if the node does not
/// lead.
pub fn offers(node: &MasterNode) -> Option<Vec<(Arc<Offer>, Wall)>> {
    let offers = node.leading()?.offers_with_times();
    Some(offers.map(|(offer, at)| (Arc::clone(offer), at)).collect())
}
