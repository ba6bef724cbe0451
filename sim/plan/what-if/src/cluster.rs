//! The simulated cluster: the master's own allocator, with an agent for each machine.
//!
//! Running tasks only count as used resources, so the work depends on the tasks that need a place.
//! A clone continues from the same state, so that many losses share what happened before them.

use super::Settings;
use super::change::{QuotaChange, WeightChange};
use super::plan::Plan;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::allocator::{AgentIndex, Allocator, FrameworkIndex, Options};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::Quota;
use tepui_core::placement::{Devices, Dimension, Free, Mix, Policy, Shape};
use tepui_core::resources::{Quantities, Role, Scalar};
use tepui_core::rng::{Rng, SplitMix64};
use tepui_core::time::Time;
use tepui_plan::PlanError;
use tepui_plan::cluster::roles::Roles;
use tepui_plan::cluster::{Rules, Tenant, offered};

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The change that adds the task has not happened yet.
    ToCome,
    Waiting,
    /// The task is running on the machine with this index.
    Runs(usize),
    /// The task belonged to a per-host daemon, so it stopped when its machine was lost, and is not
    /// placed elsewhere.
    Ended,
}

#[derive(Clone, Debug)]
pub(super) struct Cluster {
    pub(super) plan: Arc<Plan>,
    pub(super) allocator: Allocator,
    /// The weights and quotas that were accepted.
    pub(super) roles: Roles,
    /// Only the constraints in these rules are used, because the allocator itself enforces
    /// reservations and limits.
    pub(super) rules: Rules,
    /// The placement rules for each entry of the plan's `requests`.
    pub(super) tenants: Arc<[Tenant]>,
    /// The free resources of each machine, for all roles together; `None` if it is lost, or not
    /// added yet.
    pub(super) free: Vec<Option<Free>>,
    /// The state of each task of the plan.
    pub(super) standings: Vec<Standing>,
    /// The waiting tasks of each framework.
    pub(super) waiting: Vec<Vec<usize>>,
    /// The running tasks, counted by shape. Some policies use these counts to decide in which order
    /// agents are offered.
    pub(super) mix: Mix,
    pub(super) policy: Policy,
    pub(super) random: SplitMix64,
    pub(super) now: Time,
    /// The number of simulation steps that have been performed, but not yet deducted from a budget.
    pub(super) steps: u64,
}

pub(super) fn broken(why: impl std::fmt::Display) -> PlanError {
    PlanError::Mismatch(format!("the cluster cannot be simulated: {why}"))
}

/// The amount of a resource, in the planner's units.
pub(super) fn amount(quantities: &Quantities, resource: Dimension) -> i64 {
    offered::amount(resource, quantities.milli(resource.name()))
}

impl Cluster {
    /// The cluster with the running tasks of the snapshot. No offers were made yet.
    pub(super) fn start(plan: &Arc<Plan>, settings: &Settings) -> Result<Cluster, PlanError> {
        let options = Options {
            agent_order: settings.agent_order,
            ..Options::default()
        };
        let machines = &plan.empty.machines;
        let rules = Rules::new(machines, &Roles::default(), &plan.empty.constraints);
        let tenants = plan.requests.iter().map(|one| rules.tenant(&one.demand));
        let mut cluster = Cluster {
            plan: plan.clone(),
            allocator: Allocator::new(options, Rng::from_seed(settings.seed, "allocator")),
            roles: Roles::default(),
            tenants: tenants.collect(),
            rules,
            free: vec![None; machines.len()],
            standings: vec![Standing::ToCome; plan.units.len()],
            waiting: vec![Vec::new(); plan.frameworks.len()],
            mix: Mix::default(),
            policy: settings.policy,
            random: SplitMix64::new(settings.seed),
            now: Time::ZERO,
            steps: 500 * machines.len() as u64 + 100 * plan.units.len() as u64,
        };
        for (number, role) in plan.frameworks.iter().enumerate() {
            // Give frameworks random IDs. The allocator breaks ties between equal shares by ID, and
            // real frameworks subscribe in any order.
            let id = format!("{:x}-{number}", cluster.random.draw());
            let id = FrameworkId::new(&id).expect("numbers are an id");
            let index = FrameworkIndex::nth(number);
            let roles = std::slice::from_ref(role);
            let added = cluster.allocator.add_framework(index, id, roles, roles);
            let activated = added.and_then(|()| cluster.allocator.activate_framework(index));
            activated.map_err(broken)?;
        }
        (0..plan.present).try_for_each(|machine| cluster.add_agent(machine))?;
        for (number, unit) in plan.units.iter().enumerate() {
            match unit.home {
                Some(home) if unit.fits_home => cluster.run(number, home),
                _ if unit.to_come => {}
                _ => cluster.wait(number),
            }
        }
        Ok(cluster)
    }

    pub(super) fn add_agent(&mut self, machine: usize) -> Result<(), PlanError> {
        let plan = &self.plan;
        let agent = AgentIndex::nth(machine);
        let used = plan
            .used
            .get(machine)
            .into_iter()
            .flatten()
            .map(|(framework, resources)| {
                let role = plan.frameworks[*framework].clone();
                (FrameworkIndex::nth(*framework), role, resources.clone())
            });
        let total = plan.totals[machine].clone();
        let used = used.collect::<Vec<_>>();
        let id = AgentId::new(&format!("machine-{machine}")).expect("it is an id");
        let added = self.allocator.add_agent(agent, id, total, &used);
        added.map_err(broken)?;
        self.free[machine] = Some(plan.empty.machines[machine].free());
        if plan.empty.machines[machine].closed {
            self.allocator.deactivate_agent(agent).map_err(broken)?;
        }
        Ok(())
    }

    /// Records the task `unit` as running on `machine`. The allocator must already have allocated
    /// the task's resources.
    pub(super) fn run(&mut self, unit: usize, (machine, devices): (usize, Devices)) {
        let number = self.plan.units[unit].request;
        let free = self.free[machine].as_mut().expect("it was offered");
        free.take(self.tenants[number].shape(), devices);
        self.rules.add(machine, &self.tenants[number]);
        self.mix.add(Shape::of(&self.plan.requests[number].amounts));
        self.standings[unit] = Standing::Runs(machine);
    }

    pub(super) fn wait(&mut self, unit: usize) {
        let request = &self.plan.requests[self.plan.units[unit].request];
        self.waiting[request.framework].push(unit);
        self.standings[unit] = Standing::Waiting;
    }

    /// Removes machines from the cluster. Their tasks start waiting, except for those of per-host
    /// daemons, which just stop.
    pub(super) fn lose(&mut self, machines: &[usize]) -> Result<(), PlanError> {
        for machine in machines {
            let removed = self.allocator.remove_agent(AgentIndex::nth(*machine));
            removed.map_err(broken)?;
            self.free[*machine] = None;
        }
        let plan = self.plan.clone();
        for (number, unit) in plan.units.iter().enumerate() {
            if let Standing::Runs(machine) = self.standings[number]
                && self.free[machine].is_none()
            {
                self.rules.remove(machine, &self.tenants[unit.request]);
                let amounts = &plan.requests[unit.request].amounts;
                self.mix.remove(&Shape::of(amounts));
                match unit.ends {
                    true => self.standings[number] = Standing::Ended,
                    false => self.wait(number),
                }
            }
        }
        Ok(())
    }

    /// Sets a role's weight. Returns the master's reason if it would reject the weight.
    pub(super) fn set_weight(&mut self, change: &WeightChange) -> Result<(), String> {
        let role = Role::new(&change.role).map_err(|why| why.to_string())?;
        let weight = Scalar::from_milli(change.weight_milli).map_err(|why| why.to_string())?;
        let set = self.allocator.set_weight(&role, weight);
        set.map_err(|why| why.to_string())?;
        let settings = self.roles.0.entry(role.as_str().into()).or_default();
        settings.weight_milli = change.weight_milli;
        Ok(())
    }

    /// Sets a role's quota. The error is the reason for which a master would reject it. With
    /// `force`, the quota is accepted even if the cluster is smaller than the guarantees, or the
    /// role already uses more than the limits.
    pub(super) fn set_quota(&mut self, change: &QuotaChange, force: bool) -> Result<(), String> {
        let role = Role::new(&change.role).map_err(|why| why.to_string())?;
        if role.parent().is_some() {
            return Err(format!("a nested role such as {role} has no quota"));
        }
        let mut quota = Quota::default();
        for (resource, amount) in &change.guarantees {
            let milli = offered::scalar_milli(*resource, *amount);
            quota.guarantees.add_milli(&resource.name().into(), milli);
        }
        for (resource, amount) in &change.limits {
            let limit = Scalar::from_milli(offered::scalar_milli(*resource, *amount))
                .map_err(|why| why.to_string())?;
            quota.limits.set(resource.name(), limit);
        }
        if !quota.limits.contains(&quota.guarantees) {
            return Err("it guarantees more than its limits allow".to_owned());
        }
        if !force {
            self.check_quota(&role, change)?;
        }
        let settings = self.roles.0.entry(role.as_str().into()).or_default();
        settings.guarantees.clone_from(&change.guarantees);
        settings.limits.clone_from(&change.limits);
        let set = self.allocator.set_quotas(&[(role, quota)]);
        set.map_err(|why| why.to_string())
    }

    fn check_quota(&self, role: &Role, change: &QuotaChange) -> Result<(), String> {
        let consumed = self.allocator.consumed(role);
        let others = self
            .roles
            .0
            .iter()
            .filter(|(name, _)| ***name != change.role);
        let guarantees: Vec<&BTreeMap<_, _>> = others
            .map(|(_, settings)| &settings.guarantees)
            .chain([&change.guarantees])
            .collect();
        for resource in offered::SCALARS {
            let used = amount(&consumed, resource);
            if change.limits.get(&resource).is_some_and(|max| used > *max) {
                let used = resource.shown(used);
                return Err(format!("role {role} already uses {used} {resource}"));
            }
            let sum: i64 = guarantees.iter().filter_map(|one| one.get(&resource)).sum();
            let total = amount(self.allocator.totals(), resource);
            if sum > total {
                let sum = resource.shown(sum);
                let total = resource.shown(total);
                return Err(format!(
                    "guarantees of {sum} {resource} exceed the cluster's {total}"
                ));
            }
        }
        Ok(())
    }
}
