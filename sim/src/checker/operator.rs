//! Checks that completed requests of operators stay in effect, even after another master has become
//! the leader.

use super::Broken;
use super::words::or_none;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::AgentId;
use tepui_core::message::operator::{Amount, Answer, QuotaConfig, Request, RequestId};
use tepui_core::model::{MachineId, MachineMode, Offer, ResourceOperation};
use tepui_core::resources::Role;
use tepui_core_master::registry::Registry;

/// Why a completed operator request has excluded an agent from new tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aside {
    Deactivated,
    Drained,
    Gone,
}

/// What a request changes. If two pending requests have the same subject, the checker cannot tell
/// which takes effect last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Agent(AgentId),
    Quota(String),
    Weight(String),
    Mark(String),
    Machine(MachineId),
}

/// Tracks the requests of operators, and checks that their effects, such as quotas, weights and
/// reservations, are not lost later.
#[derive(Debug, Default)]
pub struct OperatorChecker {
    /// Requests that the current leader has received and not answered yet.
    open: BTreeMap<RequestId, Request>,
    aside: BTreeMap<AgentId, Aside>,
    /// Whether a cancelled procedure may reactivate agents. It does so after its answer, and even
    /// if another operator has deactivated them meanwhile.
    may_reactivate: bool,
    down: BTreeSet<MachineId>,
    quotas: BTreeMap<String, QuotaConfig>,
    weights: BTreeMap<String, f64>,
    /// Whether each role was reported as preemptible.
    marks: BTreeMap<String, bool>,
    /// Reservations and volumes that agents have reported as created.
    made: Vec<ResourceOperation>,
    /// The version of the registry when it was last checked. `None` if it must be checked again,
    /// because a request was answered.
    looked_at: Option<u64>,
}

impl OperatorChecker {
    /// Called when a master receives a request. Until the response, the request may or may not have
    /// taken effect, so the state that it may change is not checked.
    pub fn on_request(&mut self, id: RequestId, request: &Request) {
        match request {
            Request::ReactivateAgent { agent_id }
                if self.aside.get(agent_id) != Some(&Aside::Gone) =>
            {
                self.aside.remove(agent_id);
            }
            Request::CancelProcedure {
                reactivate: true, ..
            } => {
                self.may_reactivate = true;
                self.aside.retain(|_, aside| *aside != Aside::Deactivated);
            }
            Request::StopMaintenance { machines } => {
                self.down.retain(|machine| !machines.contains(machine));
            }
            Request::UpdateQuota { configs, .. } => {
                for config in configs {
                    self.quotas.remove(&config.role);
                }
            }
            Request::UpdateWeights { weights } => {
                for config in weights {
                    self.weights.remove(&config.role);
                }
            }
            Request::SetPreemptible { role, .. } => {
                self.marks.remove(role);
            }
            Request::SetQuota { role, .. } | Request::RemoveQuota { role, .. } => {
                self.quotas.remove(role);
            }
            Request::MarkAgentGone { .. }
            | Request::DrainAgent { .. }
            | Request::DeactivateAgent { .. }
            | Request::ReactivateAgent { .. }
            | Request::UpdateMaintenanceSchedule { .. }
            | Request::StartMaintenance { .. }
            | Request::Teardown { .. }
            | Request::RemoveScheduler { .. }
            | Request::ChangeAccess(_)
            | Request::StartProcedure { .. }
            | Request::CancelProcedure { .. }
            | Request::Operate { .. }
            | Request::KillTask { .. }
            | Request::RescindOffers { .. }
            | Request::ForgetFilters { .. } => {}
        }
        self.open.insert(id, request.clone());
    }

    /// Called when another master becomes the leader. Requests that the previous leader received
    /// will never be answered.
    pub fn on_leader(&mut self) {
        self.open.clear();
        self.looked_at = None;
    }

    /// Called when an agent reports that an operation is done.
    pub fn on_made(&mut self, operation: &ResourceOperation) {
        if !self.made.contains(operation) {
            self.made.push(operation.clone());
        }
    }

    /// Called when an operator receives the answer that a request is done.
    ///
    /// # Errors
    /// If the request was an operation, and no agent has reported it as done.
    pub fn on_done(&self, id: RequestId, answer: Answer) -> Result<(), Broken> {
        let Some(Request::Operate { operation, .. }) = self.open.get(&id) else {
            return Ok(());
        };
        let is_made = answer != Answer::Accepted || self.made.contains(operation);
        Broken::unless(is_made, "operators.done-is-kept", || {
            format!(
                "{id} is reported as done, but no agent has performed its {}",
                operation.name()
            )
        })
    }

    /// Called when a request is answered.
    pub fn on_answer(&mut self, id: RequestId, is_done: bool) {
        let Some(request) = self.open.remove(&id) else {
            return;
        };
        let crossed: BTreeSet<Subject> = self.open.values().flat_map(subjects).collect();
        let is_sure = subjects(&request).iter().all(|s| !crossed.contains(s));
        if !is_done || !is_sure {
            return;
        }
        self.looked_at = None;
        match request {
            Request::DeactivateAgent { .. } if self.may_reactivate => {}
            Request::DeactivateAgent { agent_id } => {
                self.aside.entry(agent_id).or_insert(Aside::Deactivated);
            }
            Request::DrainAgent { agent_id, .. } => {
                let aside = self.aside.entry(agent_id).or_insert(Aside::Drained);
                if *aside == Aside::Deactivated {
                    *aside = Aside::Drained;
                }
            }
            Request::MarkAgentGone { agent_id } => {
                self.aside.insert(agent_id, Aside::Gone);
            }
            Request::StartMaintenance { machines } => self.down.extend(machines),
            Request::UpdateQuota { configs, .. } => {
                let configs = configs.into_iter();
                let by_role = configs.map(|config| (config.role.clone(), config));
                self.quotas.extend(by_role);
            }
            Request::UpdateWeights { weights } => {
                let by_role = weights.into_iter().map(|c| (c.role, c.weight));
                self.weights.extend(by_role);
            }
            Request::SetPreemptible { role, preemptible } => {
                self.marks.insert(role, preemptible);
            }
            Request::SetQuota { .. }
            | Request::RemoveQuota { .. }
            | Request::ReactivateAgent { .. }
            | Request::UpdateMaintenanceSchedule { .. }
            | Request::StopMaintenance { .. }
            | Request::Teardown { .. }
            | Request::RemoveScheduler { .. }
            | Request::ChangeAccess(_)
            | Request::StartProcedure { .. }
            | Request::CancelProcedure { .. }
            | Request::Operate { .. }
            | Request::KillTask { .. }
            | Request::RescindOffers { .. }
            | Request::ForgetFilters { .. } => {}
        }
    }

    /// Whether there are no effects of requests to check.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.aside.is_empty()
            && self.down.is_empty()
            && self.quotas.is_empty()
            && self.weights.is_empty()
            && self.marks.is_empty()
    }

    /// Called when a master makes an offer.
    ///
    /// # Errors
    /// If a completed request has excluded the agent from offers, or has taken its machine down.
    pub fn on_offer(&self, offer: &Offer) -> Result<(), Broken> {
        let name = "operators.set-aside-is-not-offered";
        let aside = self.aside.get(&offer.agent_id);
        Broken::unless(aside.is_none(), name, || {
            let agent = &offer.agent_id;
            let aside = aside.expect("checked above");
            format!("{agent} is offered, though an operator was told that it is {aside:?}")
        })?;
        let machine = MachineId {
            hostname: offer.hostname.clone(),
            ip: String::new(),
        };
        Broken::unless(!self.down.contains(&machine), name, || {
            format!("{machine} is offered, though an operator was told that it is down")
        })
    }

    /// Called when a master launches something on an agent.
    ///
    /// # Errors
    /// If a completed request has excluded the agent from new tasks.
    pub fn on_launch(&self, agent_id: &AgentId) -> Result<(), Broken> {
        let aside = self.aside.get(agent_id);
        Broken::unless(aside.is_none(), "operators.set-aside-is-not-used", || {
            let aside = aside.expect("checked above");
            format!("something is launched on {agent_id}, which is {aside:?}")
        })
    }

    /// Called after the leader has handled an input, to check its registry.
    ///
    /// # Errors
    /// If the effect of a completed request is missing.
    pub fn on_registry(&mut self, registry: &Registry) -> Result<(), Broken> {
        if self.looked_at == Some(registry.version()) {
            return Ok(());
        }
        self.looked_at = Some(registry.version());
        // The registry drops the records of removed agents, including the effects of operator
        // requests on them.
        self.aside.retain(|id, _| {
            registry.admitted().contains_key(id)
                || registry.unreachable().contains_key(id)
                || registry.gone().contains_key(id)
        });
        for (id, aside) in &self.aside {
            let state = registry.operator();
            let mark = state.marks.get(id);
            let is_gone = registry.gone().contains_key(id);
            let kept = match aside {
                _ if is_gone => true,
                Aside::Gone => false,
                Aside::Drained => mark.is_some_and(|mark| mark.drain.is_some()),
                Aside::Deactivated => mark.is_some(),
            };
            Broken::unless(kept, "operators.done-is-kept", || {
                format!("{id} was reported as {aside:?}, but the registry does not record that")
            })?;
        }
        for machine in &self.down {
            let mode = registry.operator().machines.get(machine).map(|m| m.mode);
            let kept = mode == Some(MachineMode::Down);
            Broken::unless(kept, "operators.done-is-kept", || {
                let mode = or_none(mode.map(|mode| format!("{mode:?}")));
                format!("{machine} was reported as down, but its mode is {mode}")
            })?;
        }
        self.check_roles(registry)
    }

    fn check_roles(&self, registry: &Registry) -> Result<(), Broken> {
        let state = registry.operator();
        let role = |name: &str| Role::new(name).expect("the registry accepted it");
        for (name, config) in &self.quotas {
            let quota = state.quotas.get(&role(name));
            let guaranteed = |amount: &Amount| {
                let milli = quota.map_or(0, |quota| quota.guarantees.milli(&amount.name));
                milli == milli_of(amount)
            };
            let limited = |amount: &Amount| {
                let milli = quota.and_then(|quota| quota.limits.milli(&amount.name));
                milli == Some(milli_of(amount))
            };
            let kept =
                config.guarantees.iter().all(guaranteed) && config.limits.iter().all(limited);
            Broken::unless(kept, "operators.done-is-kept", || {
                format!("the quota of {name} was reported as set, but is not stored")
            })?;
        }
        for (name, is_marked) in &self.marks {
            let kept = state.preemptible.contains(&role(name)) == *is_marked;
            Broken::unless(kept, "operators.done-is-kept", || {
                format!("preemptible was reported as {is_marked} for {name}, but is not stored")
            })?;
        }
        for (name, weight) in &self.weights {
            let stored = state.weights.get(&role(name)).map(|weight| weight.milli());
            let kept = stored == Some((weight * 1000.0).round() as i64);
            Broken::unless(kept, "operators.done-is-kept", || {
                let stored = or_none(stored.map(|milli| milli as f64 / 1000.0));
                format!(
                    "the weight of {name} was reported as {weight}, but the stored weight is \
                         {stored}"
                )
            })?;
        }
        Ok(())
    }
}

fn milli_of(amount: &Amount) -> i64 {
    (amount.value * 1000.0).round() as i64
}

fn subjects(request: &Request) -> Vec<Subject> {
    match request {
        Request::MarkAgentGone { agent_id }
        | Request::DrainAgent { agent_id, .. }
        | Request::DeactivateAgent { agent_id }
        | Request::ReactivateAgent { agent_id } => vec![Subject::Agent(agent_id.clone())],
        Request::StartMaintenance { machines } | Request::StopMaintenance { machines } => {
            machines.iter().cloned().map(Subject::Machine).collect()
        }
        Request::UpdateQuota { configs, .. } => {
            let roles = configs.iter().map(|config| config.role.clone());
            roles.map(Subject::Quota).collect()
        }
        Request::SetQuota { role, .. } | Request::RemoveQuota { role, .. } => {
            vec![Subject::Quota(role.clone())]
        }
        Request::UpdateWeights { weights } => {
            let roles = weights.iter().map(|config| config.role.clone());
            roles.map(Subject::Weight).collect()
        }
        Request::SetPreemptible { role, .. } => vec![Subject::Mark(role.clone())],
        Request::UpdateMaintenanceSchedule { .. }
        | Request::Teardown { .. }
        | Request::RemoveScheduler { .. }
        | Request::ChangeAccess(_)
        | Request::StartProcedure { .. }
        | Request::CancelProcedure { .. }
        | Request::Operate { .. }
        | Request::KillTask { .. }
        | Request::RescindOffers { .. }
        | Request::ForgetFilters { .. } => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(number: u32) -> AgentId {
        AgentId::new(&format!("a-S{number}")).expect("a good id")
    }

    #[test]
    fn what_is_done_is_sure_until_it_may_have_changed() {
        let mut checker = OperatorChecker::default();
        let agent_id = agent(1);
        let deactivate = Request::DeactivateAgent {
            agent_id: agent_id.clone(),
        };
        let reactivate = Request::ReactivateAgent {
            agent_id: agent_id.clone(),
        };
        checker.on_request(RequestId(1), &deactivate);
        assert!(checker.on_launch(&agent_id).is_ok());
        checker.on_answer(RequestId(1), true);
        assert!(checker.on_launch(&agent_id).is_err());
        checker.on_request(RequestId(2), &reactivate);
        assert!(checker.on_launch(&agent_id).is_ok());
        checker.on_request(RequestId(3), &deactivate);
        checker.on_answer(RequestId(3), true);
        let found = checker.on_launch(&agent_id);
        assert!(
            found.is_ok(),
            "the reactivation may come after it: {found:?}"
        );
        checker.on_leader();
        checker.on_request(RequestId(4), &deactivate);
        checker.on_answer(RequestId(4), false);
        assert!(checker.on_launch(&agent_id).is_ok(), "it was refused");
    }

    #[test]
    fn a_mark_that_the_registry_lost_is_found() {
        let mut checker = OperatorChecker::default();
        let registry = Registry::default();
        let machine = MachineId {
            hostname: String::from("agent-1"),
            ip: String::new(),
        };
        let machines = vec![machine];
        checker.on_request(RequestId(1), &Request::StartMaintenance { machines });
        assert!(checker.on_registry(&registry).is_ok());
        checker.on_answer(RequestId(1), true);
        assert!(checker.on_registry(&registry).is_err());
    }
}
