//! Simulates operators. They send requests to the current leader, and repeat them until there is a
//! final answer.

use super::procedures::ProcedureStep;
use super::{Planned, Run, wording};
use crate::machine::{SimNode, Spec};
use crate::node::NodeIndex;
use crate::replicated::ClusterEvent;
use crate::replicated::Finding;
use crate::scenario::{OperatorStep, Target};
use crate::time::SimTime;
use crate::world::Delivery;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ballot::Ballot;
use tepui_core::ids::AgentId;
use tepui_core::message::operator::{
    Amount, Answer, QuotaConfig, Refusal, Request, RequestId, WeightConfig,
};
use tepui_core::model::{AgentInfo, Unavailability};
use tepui_core::procedure::{Kind, ProcedureId};

/// How long an operator waits before it repeats a request that has no final answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long an operator's step in a scenario waits for running agents to appear in the leader's
/// registry.
const REGISTRATION_TAKES: Duration = Duration::from_secs(10);

/// An operator request that is retried until there is a final response.
#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) what: Want,
    /// The id of the last request that was sent for this order.
    pub(super) asked: Option<RequestId>,
    /// The leader to which the last request was sent, and its ballot.
    of: Option<(NodeIndex, Ballot)>,
}

#[derive(Clone, Debug)]
pub(super) enum Want {
    /// Sends this same request in every attempt.
    Ask(Request),
    /// Updates the maintenance schedule. Each attempt sends the schedule that is current at that
    /// time.
    Schedule,
    /// Requests the end of maintenance for these machines, and then starts their agents.
    Up(Vec<NodeIndex>),
}

/// What a request changes. Some requests must wait for earlier requests with the same subject.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    Agent(AgentId),
    Maintenance,
    Quota(String),
    Mark(String),
    Access,
    Procedure(ProcedureId),
    Other,
}

impl Want {
    fn subject(&self) -> Subject {
        match self {
            Want::Schedule | Want::Up(_) | Want::Ask(Request::StartMaintenance { .. }) => {
                Subject::Maintenance
            }
            Want::Ask(
                Request::DrainAgent { agent_id, .. }
                | Request::DeactivateAgent { agent_id }
                | Request::ReactivateAgent { agent_id }
                | Request::MarkAgentGone { agent_id },
            ) => Subject::Agent(agent_id.clone()),
            Want::Ask(Request::UpdateQuota { configs, .. }) => {
                Subject::Quota(configs[0].role.clone())
            }
            Want::Ask(Request::SetPreemptible { role, .. }) => Subject::Mark(role.clone()),
            Want::Ask(Request::ChangeAccess(_)) => Subject::Access,
            Want::Ask(Request::StartProcedure { start, .. }) => {
                Subject::Procedure(start.id.clone())
            }
            Want::Ask(Request::CancelProcedure { id, .. }) => Subject::Procedure(id.clone()),
            Want::Ask(_) => Subject::Other,
        }
    }

    /// Whether this request undoes an earlier one or depends on it. Then it must wait until the
    /// earlier one is answered.
    pub(super) fn comes_after(&self) -> bool {
        match self {
            Want::Schedule | Want::Up(_) => true,
            Want::Ask(Request::StartMaintenance { .. } | Request::ReactivateAgent { .. }) => true,
            Want::Ask(Request::UpdateQuota { configs, .. }) => {
                configs[0].guarantees.is_empty() && configs[0].limits.is_empty()
            }
            Want::Ask(Request::ChangeAccess(_) | Request::SetPreemptible { .. }) => true,
            Want::Ask(Request::CancelProcedure { .. }) => true,
            Want::Ask(_) => false,
        }
    }
}

/// The open requests of operators, and what operators have changed.
#[derive(Debug, Default)]
pub(super) struct Operators {
    last: u64,
    pub(super) orders: BTreeMap<u64, Order>,
    pub(super) next_order: u64,
    /// The maintenance schedule that operators request.
    pub(super) schedule: BTreeMap<NodeIndex, Unavailability>,
    /// What must be undone when all faults are healed: deactivated or drained agents, machines that
    /// are down, and roles with quota.
    pub(super) aside: BTreeSet<AgentId>,
    pub(super) down: BTreeSet<NodeIndex>,
    pub(super) quotas: BTreeSet<String>,
    /// The agents that steps have drained, and not reactivated.
    pub(super) drained: BTreeSet<NodeIndex>,
    /// The procedures that steps have started.
    pub(super) procedures: Vec<ProcedureStep>,
    /// The results of the steps whose plan has started no procedure.
    pub(super) unstarted: Vec<Finding>,
}

impl Run<'_> {
    /// Checks that all requests of operators have a final answer.
    pub(super) fn operators_are_done(&self) -> Result<(), String> {
        // Also wait for drains to complete. With `heal: false`, the run could otherwise end before
        // a drain has killed any task.
        let is_early = !self.plan.scenario.liveness.heal;
        let is_used = |node: &&NodeIndex| !self.world.node(**node).host.containers.is_empty();
        if is_early && let Some(node) = self.operators.drained.iter().find(is_used) {
            return Err(format!("{} is not drained yet", self.names(&[*node])));
        }
        match self.operators.orders.values().next() {
            None => self.procedures_are_done(),
            Some(order) => {
                let such_as = match &order.what {
                    Want::Ask(request) => wording::request(request),
                    Want::Schedule => "update maintenance schedule".to_owned(),
                    Want::Up(nodes) => format!("stop maintenance {}", self.names(nodes)),
                };
                let open = self.operators.orders.len();
                Err(format!(
                    "{open} requests of operators are open, such as {such_as}"
                ))
            }
        }
    }

    /// Executes a step that sends an operator request. Returns `false` if the step's target selects
    /// no node. `since` is the time of the first attempt that found no node.
    pub(super) fn on_operator_step(&mut self, step: &OperatorStep, since: Option<SimTime>) -> bool {
        match step {
            OperatorStep::Quota(quota) => {
                let guarantee = amounts(&quota.guarantee);
                let limit = amounts(&quota.limit);
                self.set_quota(&quota.role, guarantee, limit);
                true
            }
            OperatorStep::Weights(weights) => {
                for (role, weight) in weights {
                    self.set_weight(role, *weight);
                }
                true
            }
            OperatorStep::Preemptible(roles) => {
                for (role, preemptible) in roles {
                    self.set_preemptible(role, *preemptible);
                }
                true
            }
            OperatorStep::Drain(target, config) => {
                let config = *config;
                self.order_for(target, since, |agent_id| Request::DrainAgent {
                    agent_id,
                    config,
                })
            }
            OperatorStep::DrainStartFirst(target, options) => {
                self.drain_start_first(target, *options, since)
            }
            OperatorStep::DrainRoutedFirst(target, config, options) => {
                self.drain_routed_first(target, *config, *options, since)
            }
            OperatorStep::Rebalance(moves, options) => self.rebalance(moves, *options, since),
            OperatorStep::RemoveHost(target, options) => self.remove_host(target, *options),
            OperatorStep::CancelOperations { reactivate } => {
                self.cancel_procedures(*reactivate);
                true
            }
            OperatorStep::Deactivate(target) => self.order_for(target, since, |agent_id| {
                Request::DeactivateAgent { agent_id }
            }),
            OperatorStep::Reactivate(target) => self.order_for(target, since, |agent_id| {
                Request::ReactivateAgent { agent_id }
            }),
            OperatorStep::MarkGone(target) => self.order_for(target, since, |agent_id| {
                Request::MarkAgentGone { agent_id }
            }),
            OperatorStep::Maintenance(target, window) => self.with_nodes(target, |run, nodes| {
                run.operators.schedule.clear();
                run.schedule(&nodes, *window);
            }),
            OperatorStep::MachinesDown(target) => {
                self.with_nodes(target, |run, nodes| run.take_down(&nodes))
            }
            OperatorStep::MachinesUp(target) => {
                self.with_nodes(target, |run, nodes| run.take_up(&nodes))
            }
            OperatorStep::JoinHost(_)
            | OperatorStep::RevokeHost(_)
            | OperatorStep::CreateToken(_)
            | OperatorStep::DeleteToken(_) => {
                self.change_access(step);
                true
            }
        }
    }

    /// Calls `act` with the nodes of a target. Returns `false` if the target selects no node.
    fn with_nodes(&mut self, target: &Target, act: impl FnOnce(&mut Self, Vec<NodeIndex>)) -> bool {
        let nodes = self.resolve(target);
        let found = !nodes.is_empty();
        if found {
            act(self, nodes);
        }
        found
    }

    /// The target's agents that are in the leader's registry. Returns `None` if there are none, or
    /// if the step is still waiting for other agents to register.
    pub(super) fn registered_agents(
        &mut self,
        target: &Target,
        since: Option<SimTime>,
    ) -> Option<Vec<(NodeIndex, AgentId)>> {
        let nodes = self.resolve(target);
        let ids = self.registered(&nodes);
        let missing: Vec<NodeIndex> = nodes
            .iter()
            .zip(&ids)
            .filter(|(_, id)| id.is_none())
            .map(|(node, _)| *node)
            .collect();
        let may_register = since.is_none_or(|since| self.world.now < since + REGISTRATION_TAKES)
            && missing.iter().any(|node| self.world.node(*node).is_up());
        if missing.len() == nodes.len() || may_register {
            return None;
        }
        if !missing.is_empty() {
            let names = self.names(&missing);
            self.announce(&format!("left out, because not registered: {names}"));
        }
        let agents = nodes.into_iter().zip(ids);
        Some(agents.filter_map(|(node, id)| Some((node, id?))).collect())
    }

    /// Sends a request for each of [`Self::registered_agents`]. Returns whether it sent any.
    fn order_for(
        &mut self,
        target: &Target,
        since: Option<SimTime>,
        request: impl Fn(AgentId) -> Request,
    ) -> bool {
        let Some(agents) = self.registered_agents(target, since) else {
            return false;
        };
        for (node, agent_id) in agents {
            let request = request(agent_id);
            match request {
                Request::DrainAgent { .. } => drop(self.operators.drained.insert(node)),
                Request::ReactivateAgent { .. } => drop(self.operators.drained.remove(&node)),
                _ => {}
            }
            self.order(Want::Ask(request));
        }
        true
    }

    /// The ids of these agents in the leader's registry. Unregistered agents are omitted.
    pub(super) fn agent_ids(&self, nodes: &[NodeIndex]) -> Vec<AgentId> {
        self.registered(nodes).into_iter().flatten().collect()
    }

    /// For each node, its id in the leader's registry.
    fn registered(&self, nodes: &[NodeIndex]) -> Vec<Option<AgentId>> {
        let Some(registry) = self.leader().and_then(|leader| self.world.registry(leader)) else {
            return vec![None; nodes.len()];
        };
        let unreachable = registry
            .unreachable()
            .iter()
            .map(|(id, u)| (id, &u.admission));
        let known: Vec<_> = registry.admitted().iter().chain(unreachable).collect();
        let find = |node: &NodeIndex| {
            let own = self.agent_info(*node)?;
            let is_own = |info: &AgentInfo| info.hostname == own.hostname && info.port == own.port;
            let found = known.iter().find(|(_, admission)| is_own(&admission.info));
            found.map(|(id, _)| AgentId::clone(id))
        };
        nodes.iter().map(find).collect()
    }

    pub(super) fn agent_info(&self, node: NodeIndex) -> Option<&AgentInfo> {
        match &self.world.node(node).spec {
            Spec::Agent(spec) => Some(&spec.info),
            _ => None,
        }
    }

    pub(super) fn set_quota(&mut self, role: &str, guarantees: Vec<Amount>, limits: Vec<Amount>) {
        if guarantees.is_empty() && limits.is_empty() {
            self.operators.quotas.remove(role);
        } else {
            self.operators.quotas.insert(role.to_owned());
        }
        let configs = vec![QuotaConfig {
            role: role.to_owned(),
            guarantees,
            limits,
        }];
        let force = true;
        self.order(Want::Ask(Request::UpdateQuota { configs, force }));
    }

    pub(super) fn set_weight(&mut self, role: &str, weight: f64) {
        let role = role.to_owned();
        let weights = vec![WeightConfig { role, weight }];
        self.order(Want::Ask(Request::UpdateWeights { weights }));
    }

    pub(super) fn set_preemptible(&mut self, role: &str, preemptible: bool) {
        let role = role.to_owned();
        self.order(Want::Ask(Request::SetPreemptible { role, preemptible }));
    }

    pub(super) fn order(&mut self, what: Want) {
        if let Want::Ask(Request::StartProcedure { order, .. }) = &what
            && order.kind() != Kind::Rebalance
        {
            self.operators
                .aside
                .extend(order.agents().into_iter().cloned());
        }
        let number = self.operators.next_order;
        self.operators.next_order += 1;
        let order = Order {
            what,
            asked: None,
            of: None,
        };
        self.operators.orders.insert(number, order);
        self.ask(number);
    }

    /// Sends the leader the request for the operator's order `number`, unless the order has to
    /// wait. Also schedules the next attempt.
    pub(super) fn ask(&mut self, number: u64) {
        let Some(order) = self.operators.orders.get(&number) else {
            return;
        };
        let request = match &order.what {
            Want::Ask(request) => request.clone(),
            Want::Schedule => self.wanted_schedule(),
            Want::Up(nodes) => {
                let machines = self.machines_of(nodes);
                Request::StopMaintenance { machines }
            }
        };
        let now = self.world.now;
        let subject = order.what.subject();
        let mut earlier = self.operators.orders.range(..number);
        let leadership = self.world.observer.leading;
        // A resource operation is not idempotent: repeating it would execute it twice. So it is
        // resent only to a new leader.
        let is_once = matches!(order.what, Want::Ask(Request::Operate { .. }));
        let is_awaited = is_once && order.asked.is_some() && order.of == leadership;
        let waits = is_awaited
            || order.what.comes_after()
                && earlier.any(|(_, order)| order.what.subject() == subject);
        if !waits && let Some(leader) = self.leader() {
            self.operators.last += 1;
            let id = RequestId(self.operators.last);
            self.announce(&format!("an operator asks: {}", wording::request(&request)));
            let order = self
                .operators
                .orders
                .get_mut(&number)
                .expect("looked up above");
            (order.asked, order.of) = (Some(id), leadership);
            let delivery = Delivery::Operator { id, request };
            self.world.plan_local(now, leader, delivery);
        }
        self.plan(now + RETRY_INTERVAL, Planned::Operator(number));
    }

    /// Called when a master answers an operator's request.
    pub(super) fn on_operator_answer(&mut self, id: RequestId, answer: &Result<Answer, Refusal>) {
        let orders = &self.operators.orders;
        let mut found = orders.iter().filter(|(_, order)| order.asked == Some(id));
        let Some((number, order)) = found.next().map(|(n, order)| (*n, order.clone())) else {
            return;
        };
        let later = match answer {
            Ok(_) => false,
            Err(Refusal::NotLeading { .. } | Refusal::Busy(_)) => true,
            // An agent cannot be reactivated while it drains, so retry until the drain ends.
            Err(Refusal::Invalid(why)) => {
                why.contains("still in the DRAINING") && self.may_end(&order.what)
            }
            Err(_) => false,
        };
        if later {
            if let Some(order) = self.operators.orders.get_mut(&number) {
                order.of = None;
            }
            return;
        }
        self.operators.orders.remove(&number);
        if let Want::Ask(request) = &order.what {
            let event = ClusterEvent::Answered(request, answer);
            self.world.inform_of_cluster(event, None);
        }
        match order.what {
            Want::Up(nodes) => {
                self.are_up(&nodes);
                if answer.is_err() {
                    // The machines were never down, so only the maintenance schedule must be
                    // updated.
                    self.order(Want::Schedule);
                }
            }
            Want::Ask(Request::DrainAgent { agent_id, .. })
            | Want::Ask(Request::DeactivateAgent { agent_id }) => {
                self.operators.aside.insert(agent_id);
            }
            Want::Ask(Request::ReactivateAgent { agent_id }) => {
                self.operators.aside.remove(&agent_id);
            }
            Want::Ask(_) | Want::Schedule => {}
        }
    }

    /// Whether the drain of an agent can still complete. Once the faults are healed, a drain is
    /// considered hopeless if the agent has lost its disk, because the agent then has a new id.
    fn may_end(&self, want: &Want) -> bool {
        let Want::Ask(Request::ReactivateAgent { agent_id }) = want else {
            return false;
        };
        !self.healing
            || self.world.indices().any(|node| {
                let machine = self.world.node(node).machine.as_ref();
                matches!(machine, Some(SimNode::Agent(agent))
                    if agent.checkpoint().agent_id.as_ref() == Some(agent_id))
            })
    }

    /// Marks machines as in use again after their maintenance, and starts their agents.
    fn are_up(&mut self, nodes: &[NodeIndex]) {
        for node in nodes {
            self.operators.schedule.remove(node);
            self.operators.down.remove(node);
            self.world.nodes[node.slot()].left = false;
            self.world.start(*node);
        }
    }
}

fn amounts(amounts: &BTreeMap<String, f64>) -> Vec<Amount> {
    let each = amounts.iter().map(|(name, value)| Amount {
        name: name.clone(),
        value: *value,
    });
    each.collect()
}
