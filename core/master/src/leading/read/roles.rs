//! Read-only views of the roles and of the settings that operators have configured, such as quotas
//! and maintenance.

use super::super::Leading;
use super::super::tasks::role_of;
use crate::registry::OperatorState;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::FrameworkId;
use tepui_core::model::{InverseOfferStatus, MachineId, MachineMode, Quota};
use tepui_core::resources::{Quantities, Resource, Role, Scalar, Value};

/// A role that has a framework, a reservation, a weight or a quota, or a child role with one of
/// these. Amounts include those of child roles. For ranges and sets, the amount is the number of
/// their elements.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoleView {
    /// The role's name.
    pub role: Role,
    /// The role's weight; 1 by default.
    pub weight: Scalar,
    /// The frameworks that are subscribed to the role or use resources in it.
    pub frameworks: Vec<FrameworkId>,
    /// The role's quota; by default without guarantees and limits.
    pub quota: Quota,
    /// What counts towards the quota: resources in use that are not revocable, and reserved ones.
    pub consumed: Quantities,
    /// Resources in use.
    pub allocated: Quantities,
    /// Offered resources.
    pub offered: Quantities,
    /// Reserved resources.
    pub reserved: Quantities,
}

/// The machines that are being drained for maintenance, and those that are already down.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MaintenanceStatus {
    /// Machines that frameworks are asked to leave, with the frameworks' answers.
    pub draining: Vec<(MachineId, Vec<InverseOfferStatus>)>,
    /// Machines that are down.
    pub down: Vec<MachineId>,
}

/// The amounts of one role, without its child roles.
#[derive(Default)]
struct Sums {
    frameworks: BTreeSet<FrameworkId>,
    unreserved: Quantities,
    allocated: Quantities,
    offered: Quantities,
    reserved: Quantities,
}

/// Adds a resource. For ranges and sets, the amount is the number of their elements.
fn add(sum: &mut Quantities, item: &Resource) {
    let units = match &item.value {
        Value::Scalar(scalar) => return sum.add_milli(&item.kind.name, scalar.milli()),
        Value::Ranges(ranges) => ranges.count(),
        Value::Set(set) => set.as_slice().len() as u64,
    };
    let milli = i64::try_from(units)
        .unwrap_or(i64::MAX)
        .saturating_mul(1000);
    sum.add_milli(&item.kind.name, milli);
}

impl Leading {
    /// What operators have configured, as it is in the registry: quotas, weights, the maintenance
    /// schedule, the machines' modes, and marks on agents.
    #[must_use]
    pub const fn operator_state(&self) -> &OperatorState {
        self.operator.state()
    }

    /// The status of scheduled maintenance: the frameworks' answers to inverse offers, and the
    /// machines that are down.
    #[must_use]
    pub fn maintenance_status(&self) -> MaintenanceStatus {
        let state = self.operator.state();
        let mut status = MaintenanceStatus::default();
        let mut answers: BTreeMap<&MachineId, Vec<InverseOfferStatus>> = BTreeMap::new();
        if !state.machines.is_empty() {
            for (index, agent) in self.agents.iter() {
                let machine = state.machine_of(&agent.info.hostname, &agent.info.ip);
                if let Some((id, _)) = machine {
                    let theirs = self.inverse.answers(index).cloned();
                    answers.entry(id).or_default().extend(theirs);
                }
            }
        }
        for (id, machine) in &state.machines {
            match machine.mode {
                MachineMode::Down => status.down.push(id.clone()),
                MachineMode::Draining => {
                    let answers = answers.remove(id).unwrap_or_default();
                    status.draining.push((id.clone(), answers));
                }
            }
        }
        status
    }

    /// All roles, by name. Iterates once over all agents, tasks and offers.
    #[must_use]
    pub fn roles(&self) -> Vec<RoleView> {
        let sums = self.role_sums();
        let state = self.operator.state();
        let mut known: BTreeSet<Role> = BTreeSet::new();
        let named = sums
            .keys()
            .chain(state.weights.keys())
            .chain(state.quotas.keys());
        for role in named {
            let mut next = Some(role.clone());
            // Each step goes one level up, so the loop ends after as many steps as the role has
            // levels.
            while let Some(role) = next.filter(|role| !known.contains(role)) {
                next = role.parent();
                known.insert(role);
            }
        }
        let views = known.into_iter().map(|role| {
            let mut view = RoleView {
                weight: state
                    .weights
                    .get(&role)
                    .copied()
                    .unwrap_or(Scalar::from_units(1)),
                quota: state.quotas.get(&role).cloned().unwrap_or_default(),
                frameworks: Vec::new(),
                consumed: Quantities::ZERO,
                allocated: Quantities::ZERO,
                offered: Quantities::ZERO,
                reserved: Quantities::ZERO,
                role,
            };
            // Child roles are sorted after their parent, but others may be in between: `a`, `a-b`,
            // `a/c`.
            let alike = sums
                .range(&view.role..)
                .take_while(|(role, _)| role.as_str().starts_with(view.role.as_str()));
            for (role, sums) in alike.filter(|(role, _)| view.role.covers(role)) {
                if *role == view.role {
                    view.frameworks = sums.frameworks.iter().cloned().collect();
                }
                view.allocated.add(&sums.allocated);
                view.offered.add(&sums.offered);
                view.reserved.add(&sums.reserved);
                view.consumed.add(&sums.unreserved);
                view.consumed.add(&sums.reserved);
            }
            view
        });
        views.collect()
    }

    fn role_sums(&self) -> BTreeMap<Role, Sums> {
        let mut sums: BTreeMap<Role, Sums> = BTreeMap::new();
        for (_, framework) in self.frameworks.iter() {
            for role in &framework.info.roles {
                let entry = sums.entry(role.clone()).or_default();
                entry.frameworks.insert(framework.id.clone());
            }
        }
        for (_, offered) in self.offers.iter() {
            let entry = sums.entry(offered.offer.role.clone()).or_default();
            for item in &offered.offer.resources {
                add(&mut entry.offered, item);
            }
        }
        for (index, agent) in self.agents.iter() {
            for item in &agent.total {
                if let Some(role) = item.kind.reserved_role() {
                    add(&mut sums.entry(role.clone()).or_default().reserved, item);
                }
            }
            let tasks = self
                .tasks
                .on_agent(index)
                .iter()
                .map(|task| &self.tasks[*task])
                .filter(|task| task.charged)
                .map(|task| (task.framework, &task.info.resources));
            let executors = agent
                .executors
                .iter()
                .filter(|(_, e)| e.charged)
                .map(|(key, e)| (key.0, &e.info.resources));
            for (framework, resources) in tasks.chain(executors) {
                let framework = &self.frameworks[framework];
                let role = role_of(resources, &framework.info);
                let entry = sums.entry(role).or_default();
                entry.frameworks.insert(framework.id.clone());
                for item in resources {
                    add(&mut entry.allocated, item);
                    if item.kind.reservations.is_empty() && !item.kind.revocable {
                        add(&mut entry.unreserved, item);
                    }
                }
            }
        }
        sums
    }
}
