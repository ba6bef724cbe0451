//! Sends random operator requests, and undoes them later. When all faults are healed, reverts
//! everything that these requests have changed.

use super::operators::Want;
use super::{Planned, Run};
use crate::node::{NodeIndex, Role};
use crate::scenario::{MaintenanceWindow, Rate, Target, Workload};
use crate::time::SimTime;
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::operator::{Amount, Request};
use tepui_core::model::{DrainConfig, ResourceOperation};
use tepui_core::resources::{
    Disk, Reservation, ReservationType, Resource, ResourceKind, Resources, Role as CoreRole,
    Scalar, Value, Volume,
};

impl Run<'_> {
    /// Makes one random request, and plans the request that undoes it.
    pub(super) fn random_request(&mut self, kind: &str, rate: &Rate, lasts: Duration) {
        let target = rate.of.clone().unwrap_or(Target::Random(1, Role::Agent));
        let nodes = match kind {
            "quota" | "weight" | "preemptible" | "revoke_host" | "delete_token" => Vec::new(),
            _ => self.resolve(&target),
        };
        let nodes: Vec<NodeIndex> = nodes.into_iter().take(1).collect();
        let agents = self.agent_ids(&nodes);
        let undo_at = self.world.now + lasts;
        if kind == "maintenance" || !agents.is_empty() {
            self.spell_request(kind, &nodes, lasts);
        }
        match (kind, agents.first().cloned()) {
            ("quota", _) => self.random_quota(undo_at),
            ("preemptible", _) => self.random_mark(undo_at),
            ("revoke_host" | "delete_token", _) => self.random_access(kind, undo_at),
            ("weight", _) => {
                if let Some(role) = self.random_role() {
                    let weight = 1 + self.world.streams.faults.below(8);
                    let weight = weight as f64 / 2.0;
                    let step = format!("operator: {{ weights: {{ {role:?}: {weight} }} }}");
                    self.spell(&step, &[], None);
                    self.set_weight(&role, weight);
                }
            }
            ("maintenance", _) => {
                let now = self.world.now;
                for node in nodes {
                    if !self.operators.schedule.contains_key(&node) {
                        self.schedule(&[node], MaintenanceWindow::default());
                        self.plan(now + lasts / 2, Planned::Down(node));
                        self.plan(undo_at, Planned::Up(node));
                    }
                }
            }
            ("mark_gone", Some(agent_id)) => {
                self.order(Want::Ask(Request::MarkAgentGone { agent_id }));
            }
            ("deactivate", Some(agent_id)) => {
                let request = Request::DeactivateAgent {
                    agent_id: agent_id.clone(),
                };
                self.order(Want::Ask(request));
                self.plan(undo_at, Planned::Reactivate(agent_id));
            }
            ("drain", Some(agent_id)) => {
                let seconds = self.world.streams.faults.below(5);
                let config = DrainConfig {
                    max_grace_period: seconds.checked_sub(1).map(Duration::from_secs),
                    mark_gone: false,
                };
                let request = Request::DrainAgent {
                    agent_id: agent_id.clone(),
                    config,
                };
                self.order(Want::Ask(request));
                self.plan(undo_at, Planned::Reactivate(agent_id));
            }
            ("reserve", Some(agent_id)) => self.random_reservation(&agent_id, undo_at),
            _ => {}
        }
    }

    /// Reserves disk space and creates a volume on it. These are two separate requests, which may
    /// arrive in the wrong order. The same applies to the two requests that undo them.
    fn random_reservation(&mut self, agent_id: &AgentId, undo_at: SimTime) {
        let Some(role) = self.random_role() else {
            return;
        };
        let faults = &mut self.world.streams.faults;
        let id = format!("operators-{}", faults.below(1 << 32));
        let size = Scalar::from_units(8 << faults.below(4));
        let mut kind = ResourceKind::plain("disk");
        kind.reservations.push(Reservation {
            kind: ReservationType::Dynamic,
            role: CoreRole::new(&role).expect("scenarios are checked"),
            principal: None,
            labels: Vec::new(),
        });
        let single = |kind: &ResourceKind| {
            let item = Resource::new(kind.clone(), Value::Scalar(size));
            Resources::new([item]).expect("it is one item")
        };
        let resources = single(&kind);
        kind.disk = Some(Disk {
            volume: Some(Volume::new(&id, "data")),
            source: None,
        });
        let volumes = single(&kind);
        let source = Resources::EMPTY;
        let reserve = ResourceOperation::Reserve {
            source,
            resources: resources.clone(),
        };
        let create = ResourceOperation::Create {
            volumes: volumes.clone(),
        };
        for operation in [reserve, create] {
            let agent_id = agent_id.clone();
            self.order(Want::Ask(Request::Operate {
                agent_id,
                operation,
            }));
        }
        let destroy = ResourceOperation::Destroy { volumes };
        let unreserve = ResourceOperation::Unreserve { resources };
        for operation in [destroy, unreserve] {
            self.plan(undo_at, Planned::Unmake(agent_id.clone(), operation));
        }
    }

    fn random_role(&mut self) -> Option<String> {
        let roles: BTreeSet<&String> = self
            .plan
            .scenario
            .workload
            .iter()
            .map(|entry| match entry {
                Workload::Service(s) => &s.framework.role,
                Workload::Batch(b) => &b.framework.role,
                Workload::Execute(e) => &e.framework.role,
                Workload::Reserver(r) => &r.framework.role,
                Workload::Scheduler(s) => &s.framework.role,
                Workload::Replicated(r) => &r.framework.role,
                Workload::Apps(apps) => &apps.role,
                Workload::Jobs(jobs) => &jobs.role,
                Workload::Append(_) => unreachable!("a log has no frameworks"),
                Workload::Outside(_) => unreachable!("a plan has no such entry"),
            })
            .filter(|role| *role != "*")
            .collect();
        let place = self.world.streams.faults.below(roles.len().max(1) as u64);
        roles.into_iter().nth(place as usize).cloned()
    }

    fn random_mark(&mut self, undo_at: SimTime) {
        let Some(role) = self.random_role() else {
            return;
        };
        let step = |is_set: bool| format!("operator: {{ preemptible: {{ {role:?}: {is_set} }} }}");
        self.spell(&step(true), &[], None);
        self.spell_undo(&step(false), &[], undo_at);
        self.set_preemptible(&role, true);
        self.plan(undo_at, Planned::NoMark(role));
    }

    fn random_quota(&mut self, undo_at: SimTime) {
        let Some(role) = self.random_role() else {
            return;
        };
        let faults = &mut self.world.streams.faults;
        let guaranteed = faults.below(9);
        let limit = guaranteed + faults.below(9);
        let is_limited = faults.chance(1, 2);
        let cpus = |value: u64| {
            let name = String::from("cpus");
            let value = value as f64;
            Amount { name, value }
        };
        let guarantees = if guaranteed == 0 {
            None
        } else {
            Some(cpus(guaranteed))
        };
        let limits = is_limited.then(|| cpus(limit));
        self.spell_quota(&role, [guarantees.as_ref(), limits.as_ref()], undo_at);
        self.set_quota(&role, Vec::from_iter(guarantees), Vec::from_iter(limits));
        self.plan(undo_at, Planned::NoQuota(role));
    }

    /// Sends the planned follow-up request `what` for an earlier random operator request, such as
    /// reactivating an agent.
    pub(super) fn undo_request(&mut self, what: Planned) {
        if self.healing {
            return;
        }
        match what {
            Planned::Down(node) => self.take_down(&[node]),
            Planned::Up(node) => self.take_up(&[node]),
            Planned::Reactivate(agent_id) => {
                self.order(Want::Ask(Request::ReactivateAgent { agent_id }));
            }
            Planned::Revoke(step) => self.change_access(&step),
            Planned::NoQuota(role) => self.set_quota(&role, Vec::new(), Vec::new()),
            Planned::NoMark(role) => self.set_preemptible(&role, false),
            Planned::Unmake(agent_id, operation) => {
                self.order(Want::Ask(Request::Operate {
                    agent_id,
                    operation,
                }));
            }
            other => unreachable!("{other:?} is not an operator action"),
        }
    }

    /// Called when everything is healed. Ends maintenance, reactivates agents and removes quota.
    pub(super) fn undo_operator_changes(&mut self) {
        if !self.plan.scenario.has_random_requests() {
            return;
        }
        self.cancel_procedures(true);
        // Drop the requests that were not sent yet, except for those that undo something.
        let undoes = |want: &Want| {
            want.comes_after() && !matches!(want, Want::Ask(Request::StartMaintenance { .. }))
        };
        let orders = &mut self.operators.orders;
        orders.retain(|_, order| order.asked.is_some() || undoes(&order.what));
        for order in orders.values() {
            if let Want::Ask(
                Request::DrainAgent { agent_id, .. } | Request::DeactivateAgent { agent_id },
            ) = &order.what
            {
                self.operators.aside.insert(agent_id.clone());
            }
        }
        for node in self.world.indices() {
            // An agent that was shut down permanently restarts, and registers as a new agent.
            let node_state = &mut self.world.nodes[node.slot()];
            if node_state.role == Role::Agent && std::mem::take(&mut node_state.left) {
                self.world.start(node);
            }
        }
        let down: Vec<NodeIndex> = self.operators.down.iter().copied().collect();
        for node in down {
            self.take_up(&[node]);
        }
        for agent_id in self.operators.aside.clone() {
            self.order(Want::Ask(Request::ReactivateAgent { agent_id }));
        }
        for role in self.operators.quotas.clone() {
            self.set_quota(&role, Vec::new(), Vec::new());
        }
        self.watch_orphans();
    }
}
